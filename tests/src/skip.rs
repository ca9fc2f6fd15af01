//! Reports that a test, or a part of it, cannot run on this machine.
//!
//! Such a test passes, and nextest hides its output. So the report is also appended to the file in `SECURANET_SKIPPED`,
//! which make prints at the end. With `CI=true` the test fails, unless `SECURANET_SKIPS_ALLOWED` names it.

use std::{env, fs, io::Write};

use crate::restart::test_name;

/// Reports a skip of the running test. Must be called in the test's thread.
///
/// # Panics
/// When the skip is not allowed, or cannot be recorded.
pub fn report(reason: &str) {
    let test = format!("{}::{}", binary_name(), test_name());
    let line = format!("{test}\t{}\n", reason.split_whitespace().collect::<Vec<_>>().join(" "));
    eprint!("skipped: {line}");
    if let Some(path) = env::var_os("SECURANET_SKIPPED") {
        // One write, so that the lines of tests that run at the same time are not mixed.
        let file = fs::OpenOptions::new().create(true).append(true).open(path);
        file.and_then(|mut file| file.write_all(line.as_bytes())).expect("the file in SECURANET_SKIPPED");
    }
    let is_ci = env::var("CI").is_ok_and(|value| value == "true");
    let allowed = env::var("SECURANET_SKIPS_ALLOWED").unwrap_or_default();
    assert!(
        !is_ci || is_listed(&test, &allowed),
        "{test} is skipped in CI and not in SECURANET_SKIPS_ALLOWED: {reason}"
    );
}

/// Whether a list that is separated by spaces has `BINARY::TEST`, with or without its binary and modules.
#[must_use]
pub fn is_listed(test: &str, list: &str) -> bool {
    let is_named = |name| test.strip_suffix(name).is_some_and(|before| before.is_empty() || before.ends_with("::"));
    list.split_whitespace().any(is_named)
}

/// The name of this test binary, without cargo's hash.
fn binary_name() -> String {
    let path = env::current_exe().expect("a test has a path");
    let file = path.file_name().expect("a test has a file").to_string_lossy();
    file.rsplit_once('-').map_or(&*file, |(name, _)| name).to_owned()
}
