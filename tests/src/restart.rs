//! Runs the current test again in a child process, usually in namespaces of its own.
//!
//! A test binary that is given an unknown name runs nothing and succeeds. So the name is always that of the running test,
//! and the child must leave a receipt once the test's body has ended.

use std::{env, fs, io::Write, process::Command, thread};

use anyhow::{Context, ensure};

/// Environment variable of the child: the file for the receipt.
const RECEIPT: &str = "SECURANET_TEST_RECEIPT";

/// The name of the running test, with its modules: the test harness gives it to the test's thread.
///
/// # Panics
/// In a thread without a name.
#[must_use]
pub fn test_name() -> String {
    thread::current().name().expect("only the thread of a test has its name").to_owned()
}

/// Appends the test binary and the name of the running test to a command such as `unshare --net`, and runs it. There the
/// test must pass its body to [`run_body`].
///
/// # Errors
/// When the child fails, or has not run the body to its end.
pub fn run_child(mut wrapper: Command) -> anyhow::Result<()> {
    let name = test_name();
    let receipt = tempfile::Builder::new().prefix("securanet-receipt-").tempfile()?;
    wrapper.arg(env::current_exe()?).args(["--exact", &name, "--nocapture"]).env(RECEIPT, receipt.path());
    let status = wrapper.status().with_context(|| format!("{wrapper:?}"))?;
    ensure!(status.success(), "{name} ended with {status} in {wrapper:?}");
    ensure!(fs::read_to_string(receipt.path())? == name, "the child process did not run the body of {name}");
    Ok(())
}

/// Whether this process was started by [`run_child`].
#[must_use]
pub fn is_child() -> bool {
    env::var_os(RECEIPT).is_some()
}

/// In the child: runs the body of the test, and then writes the receipt.
///
/// # Panics
/// When the body panics, or this process was not started by [`run_child`].
pub fn run_body(body: impl FnOnce()) {
    let path = env::var_os(RECEIPT).expect("the process was started by run_child");
    // Opened first, because the body may mount something over its folder.
    let mut receipt = fs::File::create(path).expect("the file for the receipt");
    body();
    receipt.write_all(test_name().as_bytes()).expect("the receipt");
}
