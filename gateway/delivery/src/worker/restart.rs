//! Restarts a group's task after a panic, because without it the group's mail would stay in the queue unnoticed.
//!
//! A panic is a bug. It is logged as an error and counted. The pause before the next start doubles, so that a repeated
//! panic does not use up the CPU.

use std::{any::Any, panic::AssertUnwindSafe, time::Duration};

use futures::FutureExt;
use securanet_gateway::{listener::connection::Shutdown, model::GroupId};
use tokio::time::{Instant, sleep};

use crate::metric;

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The name of a task in logs and metrics, and its group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Task {
    pub(crate) name: &'static str,
    pub(crate) group: GroupId,
}

/// Runs a task and restarts it after each panic, until it returns.
pub(crate) async fn restart_on_panic<T, F>(task: Task, shutdown: &Shutdown, mut begin: impl FnMut() -> F) -> T
where
    F: Future<Output = T>,
{
    let mut pause = PAUSE_MIN;
    loop {
        let began = Instant::now();
        let panic = match AssertUnwindSafe(begin()).catch_unwind().await {
            Ok(ended) => return ended,
            Err(panic) => panic,
        };
        metric::task_panicked(task.name);
        let Task { name, group } = task;
        let why = words(&*panic);
        tracing::error!(
            task = name,
            %group,
            why,
            "outbound delivery task panicked, restarting; please report this bug"
        );
        if began.elapsed() > PAUSE_MAX {
            pause = PAUSE_MIN;
        }
        tokio::select! {
            () = sleep(pause) => {}
            () = shutdown.draining(), if !shutdown.is_draining() => {}
        }
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

fn words(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("unknown")
}
