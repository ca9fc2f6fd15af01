//! A skip is recorded, and fails in CI unless it is allowed by name.

use std::{fs, process::Command};

use securanet_tests::{
    restart::{is_child, run_body, run_child},
    skip,
};

#[test]
fn only_whole_names_are_listed() {
    for (list, expected) in [
        ("system_mail::mx::mail_is_sent", true),
        ("mx::mail_is_sent", true),
        ("other  mail_is_sent\nlast", true),
        ("", false),
        ("is_sent", false),
        ("mail_is", false),
        ("system_mail mx", false),
        ("relay::mail_is_sent", false),
    ] {
        assert_eq!(skip::is_listed("system_mail::mx::mail_is_sent", list), expected, "{list:?}");
    }
}

#[test]
fn skip_is_recorded_and_fails_in_ci_unless_it_is_allowed() {
    if is_child() {
        return run_body(|| skip::report("no\tsuch\nprogram"));
    }
    let test = "repository::skips::skip_is_recorded_and_fails_in_ci_unless_it_is_allowed";
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("skipped");
    let cases =
        [("", "", true), ("false", "", true), ("true", "", false), ("true", "other", false), ("true", test, true)];
    for (ci, allowed, passes) in cases {
        let mut child = Command::new("env");
        child.env("CI", ci).env("SECURANET_SKIPS_ALLOWED", allowed).env("SECURANET_SKIPPED", &file);
        assert_eq!(run_child(child).is_ok(), passes, "CI={ci}, allowed: {allowed}");
    }
    assert_eq!(fs::read_to_string(file).unwrap(), format!("{test}\tno such program\n").repeat(cases.len()));
}
