//! A test that starts itself again passes only if its body ran to its end in the child process.

use std::{process::Command, thread};

use securanet_tests::restart::{is_child, run_body, run_child, test_name};

fn run_again() -> Result<(), String> {
    run_child(Command::new("env")).map_err(|error| error.to_string())
}

#[test]
fn body_that_ends_in_the_child_passes() {
    if is_child() {
        return run_body(|| assert_eq!(test_name(), "restarts::body_that_ends_in_the_child_passes"));
    }
    assert_eq!(run_again(), Ok(()));
}

#[test]
fn body_that_panics_in_the_child_fails() {
    if is_child() {
        return run_body(|| panic!("this panic is expected"));
    }
    assert!(run_again().unwrap_err().contains("ended with exit status: 101"));
}

#[test]
fn child_that_returns_before_the_body_fails() {
    if !is_child() {
        assert!(run_again().unwrap_err().contains("did not run the body"));
    }
}

#[test]
fn name_of_no_test_fails() {
    let renamed = thread::Builder::new().name("no_such_test".to_owned()).spawn(run_again).unwrap();
    assert_eq!(renamed.join().unwrap().unwrap_err(), "the child process did not run the body of no_such_test");
}
