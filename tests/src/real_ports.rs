//! For tests that run the server as installed, on its real ports: such a test runs a second time in network, mount and
//! process namespaces of its own, which end with it. This needs root.

use std::{
    path::Path,
    process::{Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::ensure;

use crate::{
    restart,
    server::{PASSWORD, address, must, run},
};

const PATIENCE: Duration = Duration::from_secs(60);

/// A command with its arguments.
#[must_use]
pub fn program(name: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(name);
    command.args(arguments);
    command
}

/// Whether a command can be run and succeeds.
#[must_use]
pub fn succeeds(mut command: Command) -> bool {
    command.stdout(Stdio::null()).stderr(Stdio::null()).status().is_ok_and(|status| status.success())
}

/// Why a test that needs these programs cannot run on this machine.
#[must_use]
pub fn obstacle(programs: &[&str]) -> Option<String> {
    if !succeeds(program("unshare", &["--net", "--mount", "--pid", "--fork", "true"])) {
        return Some("namespaces need root".to_owned());
    }
    let missing = |name: &&&str| !succeeds(program("sh", &["-c", &format!("command -v {name}")]));
    programs.iter().find(missing).map(|name| format!("{name} is not installed"))
}

/// Runs the current test again in the namespaces, with its directory in an environment variable. There it must call
/// [`restart::run_body`].
///
/// # Errors
/// When it fails there, or its body has not run.
pub fn run_again(variable: &str, directory: &Path) -> anyhow::Result<()> {
    let mut unshare = program("unshare", &["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    unshare.env(variable, directory);
    restart::run_child(unshare)
}

/// Waits until a condition holds.
///
/// # Errors
/// When it does not hold in time, or with the error of the condition.
pub fn wait(what: &str, mut condition: impl FnMut() -> anyhow::Result<bool>) -> anyhow::Result<()> {
    let start = Instant::now();
    while !condition()? {
        ensure!(start.elapsed() < PATIENCE, "timed out until {what}");
        sleep(Duration::from_millis(50));
    }
    Ok(())
}

/// Waits for the message with this number in the INBOX of a test account, and gives it.
///
/// # Errors
/// When it is not there in time.
pub fn message(local: &str, number: u32) -> anyhow::Result<String> {
    let mut message = String::new();
    wait("the message is there", || {
        let mut curl =
            program("curl", &["--silent", "--insecure", "--user", &format!("{}:{PASSWORD}", address(local))]);
        curl.arg(format!("imaps://127.0.0.1/INBOX/;MAILINDEX={number}"));
        let output = run(curl, "")?;
        message = String::from_utf8_lossy(&output.stdout).into_owned();
        Ok(output.status.success() && !message.is_empty())
    })?;
    Ok(message)
}

/// Opens the loopback interface of the namespace.
///
/// # Errors
/// When that fails.
pub fn open_loopback() -> anyhow::Result<()> {
    must(program("ip", &["link", "set", "lo", "up"]), "").map(drop)
}
