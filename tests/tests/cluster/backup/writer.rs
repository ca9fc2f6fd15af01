//! The writer in a store, as an operator on a gateway sees it.

use std::{fs, time::SystemTime};

use anyhow::{Context, ensure};
use securanet_backup::BackupKey;
use securanet_tests::{
    dialogue::Dialogue,
    probes::wait_until,
    server::{Options, Server},
};
use serde_json::{Value, json};

const BACKUP: &str = "[backup]\nstores = [\"store-1\"]\nurl = \"copies\"\ninterval = \"1s\"\n";

fn json_of(node: &Server, words: &str) -> anyhow::Result<Value> {
    Ok(serde_json::from_str(&node.command(words)?)?)
}

/// The message of a command that must fail.
fn refusal(node: &Server, words: &[&str]) -> anyhow::Result<String> {
    let output = node.try_cli(words, "")?;
    ensure!(!output.status.success(), "{words:?}: {output:?}");
    Ok(String::from_utf8(output.stderr)?)
}

fn await_problem(node: &Server, text: &str) {
    wait_until(text, || {
        json_of(node, "status --json").is_ok_and(|status| status["problems"].to_string().contains(text))
    });
}

/// Delivers a message as soon as the gateway reaches the store; returns a time after its acknowledgement.
fn deliver(gateway: &Server, subject: &str) -> anyhow::Result<u64> {
    wait_until("the message is accepted", || {
        let message = format!("Subject: {subject}\r\n\r\ntext\r\n");
        let reply = Dialogue::smtp(gateway.address("smtp"), "EHLO")
            .and_then(|mut smtp| smtp.deliver("s@remote.example", &["ann"], &message));
        reply.is_ok_and(|reply| reply.starts_with("250"))
    });
    Ok(u64::try_from(SystemTime::UNIX_EPOCH.elapsed()?.as_millis())?)
}

/// Mail flows without the key, and without the directory; the writer starts by itself when both are there.
fn configure(store: &mut Server, gateway: &Server) -> anyhow::Result<()> {
    store.set_config(BACKUP);
    store.terminate()?;
    store.restart()?;
    let checked = store.try_cli(&["check-config"], "")?;
    ensure!(checked.status.success() && String::from_utf8_lossy(&checked.stderr).contains("key_file"), "{checked:?}");
    await_problem(gateway, "backup of store-1 fails: backup.key_file");
    deliver(gateway, "without a key")?;
    ensure!(refusal(gateway, &["backup", "run"])?.contains("securanet backup init"));

    let copies = store.folder().join("copies");
    let unmounted = store.folder().join("unmounted");
    fs::create_dir(&copies)?;
    store.command("backup init --yes")?;
    fs::rename(&copies, &unmounted)?;
    await_problem(gateway, "copies");
    deliver(gateway, "without a directory")?;
    ensure!(!copies.exists(), "the writer has created the mount point");
    Ok(fs::rename(&unmounted, &copies)?)
}

/// Backs up a new message, and checks status and metrics.
fn back_up(store: &Server, gateway: &Server) -> anyhow::Result<()> {
    let delivered = deliver(gateway, "backed up")?;
    ensure!(gateway.command("backup run")?.contains("backup of store-1: restorable until"));
    let backup = &json_of(gateway, "status --json")?["backup"];
    ensure!(backup["writers"][0]["restorable_until_unix_millis"].as_u64() >= Some(delivered), "{backup}");
    ensure!(backup["problems"] == json!([]), "{backup}");
    ensure!(gateway.command("status")?.contains("ago); not immutable (a directory)"));
    let (_, metrics) = store.api()?.request("GET", "/metrics", None)?;
    let name = "securanet_backup_restorable_timestamp_seconds{store=\"store-1\"} ";
    let seconds: f64 = metrics.lines().find_map(|line| line.strip_prefix(name)).context("no metric")?.parse()?;
    ensure!(seconds * 1000.0 >= delivered as f64, "{seconds}");
    Ok(())
}

#[test]
fn backup_starts_after_its_faults_and_continues_after_restarts() -> anyhow::Result<()> {
    let mut store = Server::start_store(&["ann"])?;
    let gateway = store.start_gateway("g", Options::default())?;
    wait_until("the status is known", || {
        gateway.command("status").is_ok_and(|status| status.contains("\nbackup: none is configured\n"))
    });
    ensure!(refusal(&gateway, &["backup", "run"])?.contains("no backup is configured"));
    configure(&mut store, &gateway)?;
    back_up(&store, &gateway)?;

    deliver(&gateway, "before the stop")?;
    store.terminate()?;
    await_problem(&gateway, "backup of store-1 fails: it does not respond");
    store.restart()?;
    deliver(&gateway, "before the crash")?;
    store.restart()?;
    back_up(&store, &gateway)?;
    let listed = &json_of(&store, "backup list --json")?["clusters"][0];
    ensure!(listed["gaps"] == json!([]) && listed["chains"].as_array().map(Vec::len) == Some(1), "{listed}");

    gateway.command("backup run --full")?;
    ensure!(json_of(&store, "backup list --json")?["clusters"][0]["chains"].as_array().map(Vec::len) == Some(2));
    ensure!(refusal(&gateway, &["backup", "run", "--full"])?.contains("only one full backup"));

    store.command("policy set cluster.paused true")?;
    await_problem(&gateway, "securanet backup resume");
    ensure!(!json_of(&gateway, "status --json")?["warnings"].to_string().contains("pause"), "it is said once");
    ensure!(refusal(&gateway, &["backup", "run"])?.contains("backups are paused"));
    ensure!(store.command("backup resume")?.starts_with("resumed"));
    ensure!(store.command("backup resume")?.contains("not paused"));

    fs::write(store.folder().join("backup.key"), BackupKey::generate()?.text().as_bytes())?;
    back_up(&store, &gateway)?;
    ensure!(store.log().contains("backup chain ended"), "the new key is not used: {}", store.log());
    Ok(())
}
