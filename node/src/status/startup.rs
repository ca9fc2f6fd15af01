//! The state of this process for its probes: what the start is waiting for, then the node, until it has stopped.

use std::{fmt, sync::Arc};

use metrics_exporter_prometheus::PrometheusHandle;
use parking_lot::Mutex;
use securanet_admin::{Node, Probed};
use securanet_raft::{GroupStatus, Groups};

use super::readiness::entries_behind;

/// A step of the start that may take long.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    /// Before the steps below.
    Settings,
    /// Opening the store's databases.
    Databases,
    /// Opening the logs of the groups.
    Logs,
    /// Receiving the directory group, which a new member of a cluster gets from the others.
    Directory,
    /// Opening the listeners.
    Listeners,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Settings => "reading settings",
            Self::Databases => "opening the databases of the store",
            Self::Logs => "opening the logs of the groups",
            Self::Directory => "waiting for the directory group (group 0)",
            Self::Listeners => "opening the listeners",
        })
    }
}

/// The state. Clones share it.
#[derive(Clone)]
pub(crate) struct Startup(Arc<Mutex<State>>);

enum State {
    Starting(Step),
    /// The node is not a member of its cluster yet, for this reason.
    Waiting(String),
    /// The groups apply what is in their logs, and the start waits for it.
    Replaying(Groups),
    Started(Arc<dyn Node>),
    /// The databases must be closed by now, so nothing here may refer to them.
    Stopped,
}

impl Startup {
    /// The state at the beginning.
    pub(crate) fn new() -> Self {
        Self(Arc::new(Mutex::new(State::Starting(Step::Settings))))
    }

    /// The start has reached this step.
    pub(crate) fn reached(&self, step: Step) {
        *self.0.lock() = State::Starting(step);
    }

    /// The start waits for other nodes. A new reason is logged.
    pub(crate) fn waits(&self, why: String) {
        let before = std::mem::replace(&mut *self.0.lock(), State::Waiting(why.clone()));
        if !matches!(before, State::Waiting(before) if before == why) {
            tracing::info!("{why}");
        }
    }

    /// The start waits until these groups have replayed their logs.
    pub(crate) fn replays(&self, groups: &Groups) {
        *self.0.lock() = State::Replaying(groups.clone());
    }

    /// The node has started.
    pub(crate) fn finished(&self, node: Arc<dyn Node>) {
        *self.0.lock() = State::Started(node);
    }

    /// The node has stopped, or its start has failed.
    pub(crate) fn stopped(&self) {
        *self.0.lock() = State::Stopped;
    }

    /// The started node; the error says what its start is waiting for.
    fn node(&self) -> Result<Arc<dyn Node>, String> {
        // Cloned, so that a slow response does not delay the start.
        let groups = match &*self.0.lock() {
            State::Starting(step) => return Err(format!("starting: {step}")),
            State::Waiting(why) => return Err(format!("starting: {why}")),
            State::Started(node) => return Ok(node.clone()),
            State::Stopped => return Err("stopped".to_owned()),
            State::Replaying(groups) => groups.clone(),
        };
        Err(format!("starting: {}", replay(&groups.status())))
    }
}

/// Names the groups that have not replayed their logs.
fn replay(groups: &[GroupStatus]) -> String {
    let waiting = || groups.iter().filter(|group| !group.replayed);
    let names: Vec<String> = waiting().map(|group| group.group.to_string()).collect();
    let entries: u64 = waiting().map(entries_behind).sum();
    match names.as_slice() {
        [] => Step::Directory.to_string(),
        [group] => format!("replay of group {group}, {entries} log entries left"),
        groups => format!("replay of groups {}, {entries} log entries left", groups.join(", ")),
    }
}

/// What the probes need.
pub(crate) struct ProbedProcess {
    /// Its state.
    pub(crate) startup: Startup,
    /// Its metrics.
    pub(crate) metrics: PrometheusHandle,
}

impl Probed for ProbedProcess {
    fn started(&self) -> Result<(), String> {
        self.startup.node().map(drop)
    }

    fn ready(&self) -> Result<(), String> {
        self.startup.node()?.ready()
    }

    fn metrics(&self) -> String {
        // The node updates some of them for each scrape.
        self.startup.node().map_or_else(|_| self.metrics.render(), |node| node.metrics())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::readiness::tests::status;

    #[test]
    fn start_names_the_groups_that_replay() {
        let replaying = |group, applied| GroupStatus { replayed: false, applied: Some(applied), ..status(group) };
        assert_eq!(replay(&[status(0), replaying(3, 1000)]), "replay of group 3, 4000 log entries left");
        let both = [replaying(1, 4000), status(2), replaying(3, 4900)];
        assert_eq!(replay(&both), "replay of groups 1, 3, 1100 log entries left");
        assert_eq!(replay(&[status(0)]), "waiting for the directory group (group 0)");
    }

    #[test]
    fn start_names_its_step_until_the_process_stops() {
        let startup = Startup::new();
        let state = || startup.node().map(drop).expect_err("not started");
        assert_eq!(state(), "starting: reading settings");
        startup.reached(Step::Databases);
        assert_eq!(state(), "starting: opening the databases of the store");
        startup.stopped();
        assert_eq!(state(), "stopped");
    }
}
