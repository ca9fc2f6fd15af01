//! The demo's processes: starts, monitors and stops them.

use std::{
    ffi::OsString,
    fs,
    io::Write,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Stdio,
    time::{Duration, Instant},
};

use anyhow::{Context, bail};
use rustix::process::{Pid, Signal, kill_process};
use tokio::{
    process::{Child, Command},
    signal::unix::{SignalKind, signal},
    time::{sleep, timeout},
};

use super::{files::DemoNode, guide::shell_line};
use crate::config::environment;

/// Time for a node to become ready. The last one waits for its replicas.
const START_PATIENCE: Duration = Duration::from_secs(60);
/// Time for a node to drain and stop.
const STOP_PATIENCE: Duration = Duration::from_secs(50);
/// Interval at which processes are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The running processes.
pub(super) struct Processes {
    directory: PathBuf,
    /// The path of this program when the demo started: a build may replace the file.
    program: PathBuf,
    /// Address to which outbound mail is sent; none: to the recipients' servers.
    sink: Option<SocketAddr>,
    running: Vec<(DemoNode, Child)>,
    /// Nodes whose process has ended. The user may start them by hand, and then must stop them too.
    ended: Vec<DemoNode>,
}

impl Processes {
    pub(super) fn new(directory: &Path, sink: Option<SocketAddr>) -> anyhow::Result<Self> {
        let program = std::env::current_exe()?;
        Ok(Self { directory: directory.to_owned(), program, sink, running: Vec::new(), ended: Vec::new() })
    }

    /// This program.
    pub(super) fn program(&self) -> &Path {
        &self.program
    }

    /// The command that starts a node, also for the user. It contains the sink, so that no mail leaves this machine.
    pub(super) fn start_command(&self, node: DemoNode) -> Vec<OsString> {
        let mut words = vec![self.program.clone().into(), "run".into()];
        words.extend(self.sink.into_iter().flat_map(|sink| ["--sink".into(), sink.to_string().into()]));
        words.extend(["--config".into(), node.file(&self.directory).into()]);
        words
    }

    /// Starts a node.
    pub(super) fn spawn(&mut self, node: DemoNode) -> anyhow::Result<()> {
        self.forget_ready(node);
        let log = node.log(&self.directory);
        let log = fs::OpenOptions::new().create(true).append(true).open(&log);
        let log = log.with_context(|| format!("{}", node.log(&self.directory).display()))?;
        let words = self.start_command(node);
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]);
        for variable in environment::names() {
            command.env_remove(variable);
        }
        // Its own process group: the terminal sends Ctrl-C only to the demo, which then stops the nodes.
        command.process_group(0).kill_on_drop(true);
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child = command.spawn().with_context(|| format!("{} cannot be started", node.name))?;
        self.running.push((node, child));
        Ok(())
    }

    /// The file that a node writes when it is ready: a store in its data directory, a gateway beside its admin token.
    fn ready_files(&self, node: DemoNode) -> [PathBuf; 2] {
        let folder = node.folder(&self.directory);
        [folder.join("data/addresses.json"), folder.join("addresses.json")]
    }

    fn is_ready(&self, node: DemoNode) -> bool {
        self.ready_files(node).iter().any(|file| file.exists())
    }

    fn forget_ready(&self, node: DemoNode) {
        self.ready_files(node).iter().for_each(|file| drop(fs::remove_file(file)));
    }

    /// Waits until a started node is ready.
    pub(super) async fn await_ready(&mut self, node: DemoNode) -> anyhow::Result<()> {
        let log = node.log(&self.directory).display().to_string();
        let start = Instant::now();
        while !self.is_ready(node) {
            let found = self.running.iter_mut().find(|(running, _)| *running == node);
            let (_, child) = found.with_context(|| format!("{} was not started", node.name))?;
            if let Some(status) = child.try_wait()? {
                bail!("{} stopped ({status}); see {log}", node.name);
            }
            if start.elapsed() > START_PATIENCE {
                bail!("{} is not ready after {START_PATIENCE:?}; see {log}", node.name);
            }
            sleep(CHECK_INTERVAL).await;
        }
        Ok(())
    }

    /// The process id of a node.
    pub(super) fn id(&self, node: DemoNode) -> u32 {
        let found = self.running.iter().find(|(running, _)| *running == node);
        found.and_then(|(_, child)| child.id()).unwrap_or(0)
    }

    /// Monitors the processes until a signal arrives, then stops them.
    pub(super) async fn until_stopped(mut self) -> anyhow::Result<()> {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        // Sent when the terminal is closed.
        let mut hangup = signal(SignalKind::hangup())?;
        loop {
            tokio::select! {
                _ = interrupt.recv() => break,
                _ = terminate.recv() => break,
                _ = hangup.recv() => break,
                () = sleep(CHECK_INTERVAL) => self.check()?,
            }
        }
        say("stopping");
        for (_, child) in &self.running {
            let id = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
            // Fails only for a process that has just ended.
            id.map(|id| kill_process(id, Signal::TERM).ok());
        }
        for (node, child) in &mut self.running {
            if timeout(STOP_PATIENCE, child.wait()).await.is_err() {
                say(&format!("{} did not stop in time and was killed; acknowledged mail is safe", node.name));
            }
        }
        for node in self.ended.iter().filter(|node| self.is_ready(**node)) {
            say(&format!("{} was started by hand and still runs: stop it in its terminal", node.name));
        }
        Ok(())
    }

    /// Reports processes that have ended.
    fn check(&mut self) -> anyhow::Result<()> {
        let mut at = 0;
        while let Some((node, child)) = self.running.get_mut(at) {
            let node = *node;
            let Some(status) = child.try_wait()? else {
                at += 1;
                continue;
            };
            self.running.remove(at);
            self.forget_ready(node);
            self.ended.push(node);
            let again = shell_line(&self.start_command(node));
            say(&format!("{} stopped ({status}). To start it again in another terminal:\n\n  {again}\n", node.name));
        }
        Ok(())
    }
}

/// Prints without panicking if the user has closed the terminal.
fn say(text: &str) {
    drop(writeln!(std::io::stdout(), "{text}"));
}
