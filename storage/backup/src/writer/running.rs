//! The writer's thread.

use std::{
    sync::{Arc, mpsc},
    thread,
    time::{Duration, Instant},
};

use super::{Control, Writer};
use crate::{BackupError, destination::Destination};

/// Delivery comes first, but even a busy machine gives this thread a tenth of a core.
const NICENESS: i32 = 10;
/// A file server that does not respond cannot be interrupted, and must not keep the node from stopping.
const STOP_PATIENCE: Duration = Duration::from_secs(5);
/// Time between two looks at the size of the log.
const LOG_CHECK: Duration = Duration::from_secs(1);

/// A writer that runs until this is stopped or dropped.
pub struct Running {
    control: Arc<Control>,
    destination: Arc<dyn Destination>,
    /// Disconnected when the thread has ended.
    ended: mpsc::Receiver<()>,
}

impl Running {
    /// Starts the thread.
    ///
    /// # Errors
    /// [`BackupError::Local`] if the system refuses it.
    pub fn start(mut writer: Writer) -> Result<Self, BackupError> {
        let (alive, ended) = mpsc::channel();
        let running = Self { control: writer.control().clone(), destination: writer.destination().clone(), ended };
        let work = move || {
            // On Linux this concerns only the thread. If it fails, the process is nicer already.
            rustix::process::setpriority_process(Some(rustix::thread::gettid()), NICENESS).ok();
            loop {
                let pause = writer.step();
                if wait(&writer, pause).is_err() {
                    break;
                }
            }
            drop(writer);
            drop(alive);
        };
        let spawned = thread::Builder::new().name("backup".to_owned()).spawn(work);
        spawned.map_err(|error| BackupError::Local(format!("backup thread not started: {error}")))?;
        Ok(running)
    }

    /// Stops the writer, and waits some seconds for its thread.
    pub fn stop(self) {
        self.interrupt();
        if self.ended.recv_timeout(STOP_PATIENCE) == Err(mpsc::RecvTimeoutError::Timeout) {
            tracing::warn!("backup destination does not respond, stopping without it");
        }
    }

    fn interrupt(&self) {
        self.control.stop();
        self.destination.cancel();
    }
}

/// Waits for the pause to end, for a request, or for much new log.
fn wait(writer: &Writer, pause: Duration) -> Result<(), BackupError> {
    let start = Instant::now();
    loop {
        writer.control().sleep(pause.saturating_sub(start.elapsed()).min(LOG_CHECK), true)?;
        if start.elapsed() >= pause || writer.control().has_requests() || writer.is_log_waiting() {
            return Ok(());
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.interrupt();
    }
}
