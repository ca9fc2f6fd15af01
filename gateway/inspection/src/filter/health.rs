//! Whether a filter works. It is tested at the start and every five minutes. After a failed test, or five failed messages in
//! a row, mail no longer waits for it, and one test at a time finds out when it works again.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::{sync::Notify, time::timeout};

use super::{Filter, FilterKind, link::Failure};
use crate::{clamd, metric, milter, rspamd};

const FAILURES_MAX: u32 = 5;
const TEST_INTERVAL: Duration = Duration::from_secs(300);
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Health {
    state: Mutex<State>,
    went_down: Notify,
}

#[derive(Default)]
struct State {
    failures: u32,
    /// The cause, while the filter is down.
    outage: Option<String>,
    /// Problems with which it still checks mail: of its signatures, and of its training.
    warnings: [Option<String>; 2],
}

impl Filter {
    /// The cause, while the filter is down.
    pub(super) fn outage(&self) -> Option<String> {
        self.health.state.lock().outage.clone()
    }

    /// Counts the result of a message.
    pub(super) fn note(&self, failure: Option<&Failure>) {
        let mut state = self.health.state.lock();
        match failure {
            None => state.failures = 0,
            Some(Failure::Message(_) | Failure::Limit(_)) => {}
            Some(Failure::Filter(cause)) => {
                state.failures += 1;
                if state.failures >= FAILURES_MAX && state.outage.is_none() {
                    self.set_outage(&mut state, Some(cause.clone()));
                    self.health.went_down.notify_one();
                }
            }
        }
    }

    pub(super) fn note_training(&self, problem: Option<String>) {
        self.health.state.lock().warnings[1] = problem;
    }

    pub(super) fn problems(&self) -> Vec<String> {
        let state = self.health.state.lock();
        let name = &self.settings.name;
        let effect = if self.settings.defers() { "deferred" } else { "accepted unchecked" };
        let outage = state.outage.iter().map(|cause| {
            format!("filter {name} at {} does not work, mail is {effect}: {cause}", self.settings.address)
        });
        outage.chain(state.warnings.iter().flatten().map(|warning| format!("filter {name}: {warning}"))).collect()
    }

    pub(super) async fn watch(&self) {
        loop {
            let tested = timeout(self.settings.timeout, self.test()).await;
            let tested = tested.unwrap_or_else(|_| Err(Failure::timeout()));
            let pause = if tested.is_ok() { TEST_INTERVAL } else { PROBE_INTERVAL };
            {
                let mut state = self.health.state.lock();
                self.set_outage(&mut state, tested.as_ref().err().map(Failure::to_string));
                state.failures = 0;
                state.warnings[0] = tested.ok().flatten();
            }
            drop(timeout(pause, self.health.went_down.notified()).await);
        }
    }

    /// A warning, if the filter works.
    async fn test(&self) -> Result<Option<String>, Failure> {
        let address = &self.settings.address;
        let text = self.settings.test_text.as_deref();
        match self.settings.kind {
            FilterKind::Clamd => clamd::test(address, text).await,
            FilterKind::Rspamd => rspamd::test(address, text).await.map(|()| None),
            FilterKind::Milter => milter::Milter::open(&self.settings).await.map(|_| None),
        }
    }

    fn set_outage(&self, state: &mut State, outage: Option<String>) {
        let filter = &self.settings.name;
        match (&state.outage, &outage) {
            (None, Some(cause)) => tracing::error!(filter, cause, "filter does not work; check it and its address"),
            (Some(_), None) => tracing::info!(filter, "filter works again"),
            _ => {}
        }
        metric::filter_down(filter, outage.is_some());
        state.outage = outage;
    }
}
