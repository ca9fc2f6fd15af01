//! Runs each simulation in a process of its own: global state of a process (such as the counter from which tokio draws
//! the seed of each runtime) would make the second run of a seed differ from the first.
//!
//! The process is the running test again, with the run in an environment variable; it prints the outcome.

use std::{
    env,
    fmt::Write,
    process::{Command, Output, Stdio},
    thread,
};

use crate::{
    run::{Outcome, run_here},
    trace::Recording,
    world::Scenario,
};

const RUN: &str = "SECURANET_SIM_RUN";

/// Starts the running test again for each seed.
pub(crate) struct Apart {
    test: String,
}

impl Apart {
    /// Must be the first call of a test. In a process that was started for a seed, it runs that seed and returns `None`.
    pub(crate) fn for_this_test(scenario: Scenario) -> Option<Self> {
        if let Ok(run) = env::var(RUN) {
            run_requested(scenario, &run);
            return None;
        }
        Some(Self { test: thread::current().name().expect("the thread of a test has its name").to_owned() })
    }

    /// Runs a seed in a process of its own. A process that prints no outcome counts as a broken promise.
    pub(crate) fn run(&self, seed: u64, recording: Recording) -> Outcome {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", &self.test, "--nocapture"]).env(RUN, format!("{seed} {}", recording as u8));
        read_outcome(seed, recording, &command.stdin(Stdio::null()).output().unwrap())
    }
}

fn read_outcome(seed: u64, recording: Recording, output: &Output) -> Outcome {
    let text = String::from_utf8_lossy(&output.stdout);
    let mut outcome = Outcome { seed, ..Outcome::default() };
    for line in text.lines() {
        let Some((kind, rest)) = line.split_once(": ") else { continue };
        match kind {
            "broken" => outcome.broken.push(rest.to_owned()),
            "event" if recording == Recording::Kept => outcome.kept.push(rest.to_owned()),
            "event" => println!("{rest}"),
            "hash" => outcome.hash = rest.to_owned(),
            "events" => outcome.events = rest.parse().unwrap(),
            "millis" => outcome.millis = rest.parse().unwrap(),
            "count" => {
                let (times, what) = rest.split_once(' ').unwrap();
                outcome.counts.insert(what.to_owned(), times.parse().unwrap());
            }
            _ => {}
        }
    }
    if !output.status.success() && outcome.broken.is_empty() || outcome.hash.is_empty() {
        let errors = String::from_utf8_lossy(&output.stderr);
        outcome.broken.push(format!("the process ended with {}: {text}{errors}", output.status));
    }
    outcome
}

/// Runs the seed that the value of the environment variable names, and prints the outcome.
fn run_requested(scenario: Scenario, run: &str) {
    let (seed, recording) = run.split_once(' ').unwrap();
    let recording = match recording {
        "0" => Recording::Ours,
        "1" => Recording::All,
        "2" => Recording::Kept,
        _ => Recording::Printed,
    };
    let outcome = run_here(scenario, seed.parse().unwrap(), recording);
    let mut text = String::from("\n");
    outcome.kept.iter().for_each(|event| writeln!(text, "event: {}", event.replace('\n', " ")).unwrap());
    outcome.counts.iter().for_each(|(what, times)| writeln!(text, "count: {times} {what}").unwrap());
    outcome.broken.iter().for_each(|broken| writeln!(text, "broken: {}", broken.replace('\n', " ")).unwrap());
    let Outcome { hash, events, millis, .. } = &outcome;
    writeln!(text, "events: {events}\nmillis: {millis}\nhash: {hash}").unwrap();
    print!("{text}");
}

#[test]
fn process_that_runs_no_test_breaks_a_promise() {
    let outcome = Apart { test: "no_such_test".to_owned() }.run(0, Recording::Ours);
    assert!(outcome.broken.len() == 1 && outcome.broken[0].contains("running 0 tests"), "{:?}", outcome.broken);
}
