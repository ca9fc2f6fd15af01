//! `securanet account move` and the commands around it, on a single node.

use anyhow::{Context, ensure};
use securanet_tests::{
    dialogue::Dialogue,
    server::{Server, address},
};
use serde_json::{Value, json};

#[test]
fn account_moves_to_another_shard_with_its_mail() -> anyhow::Result<()> {
    let server = Server::start(&["ann"])?;
    let ann = address("ann");
    let json = |words: &str| anyhow::Ok(serde_json::from_str::<Value>(&server.command(&format!("{words} --json"))?)?);
    let message = b"Subject: before\r\n\r\nHello\r\n";
    let status = "STATUS INBOX (UIDVALIDITY UIDNEXT MESSAGES)";
    let mut imap = Dialogue::imap(server.address("imap"), "ann")?;
    imap.append("INBOX", message)?;
    let before = imap.imap_ok(status)?;
    let source = json(&format!("account show {ann}"))?["group"].as_u64().context("its shard")?;
    let target: usize = if source == 1 { 2 } else { 1 };
    let words = format!("account move {ann} --to-shard {target}");

    let declined = server.try_cli(&words.split(' ').collect::<Vec<_>>(), "n\n")?;
    ensure!(!declined.status.success() && server.command(&format!("{words} --dry-run"))?.contains("would move"));
    assert_eq!(json("move list --all")?, json!({ "moves": [] }));

    server.command(&format!("{words} --wait --yes"))?;
    let shown = json(&format!("account show {ann}"))?;
    assert_eq!((&shown["group"], &shown["placement"]), (&json!(target), &json!("default")));
    let mut imap = Dialogue::imap(server.address("imap"), "ann")?;
    assert_eq!(imap.imap_ok(status)?, before);
    imap.imap_ok("SELECT INBOX")?;
    ensure!(imap.fetch_message(1)?.ends_with(message));
    assert_eq!(json("move list")?, json!({ "moves": [] }));
    assert_eq!(json("shard list")?["shards"][target - 1]["accounts"], 1);
    assert_eq!(json("status")?["capacity"]["moves"]["unfinished"], 0);
    ensure!(server.command(&format!("{words} --yes"))?.contains("already in that shard"));
    server.command("placement check default")?;
    Ok(())
}
