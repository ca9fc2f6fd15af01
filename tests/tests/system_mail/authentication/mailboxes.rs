//! Sends mail and finds out where it went.

use std::{net::Ipv4Addr, time::Duration};

use anyhow::{Context, ensure};
use securanet_tests::{
    dialogue::Dialogue,
    imap::found,
    messages::{id_of, message, transaction},
    real_ports::wait,
    server::Server,
};

pub(crate) const LOCAL: Ipv4Addr = Ipv4Addr::LOCALHOST;
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

/// A message of strict.example with this text.
pub(crate) fn text(body: &str) -> String {
    message("s@strict.example", &format!("MIME-Version: 1.0\r\nContent-Type: text/plain\r\n\r\n{body}"))
}

/// Sends a message of s@strict.example by SMTP; returns the last reply, or the first refusal.
pub(crate) fn send(server: &Server, client: Ipv4Addr, to: &[&str], message: &str) -> anyhow::Result<String> {
    let mut smtp = Dialogue::connect_from(client, server.address("smtp"), PATIENCE)?;
    smtp.reply()?;
    smtp.expect("EHLO strict.example", "250")?;
    transaction(&mut smtp, "s@strict.example", to, message)
}

/// The mailbox of an account that has the message, and its copy.
pub(crate) fn find(server: &Server, local: &str, message: &str) -> anyhow::Result<Option<(&'static str, String)>> {
    let mut imap = Dialogue::imap(server.address("imap"), local)?;
    for mailbox in ["INBOX", "Junk", "Spam"] {
        if imap.imap_say(&format!("EXAMINE {mailbox}"))?.1.starts_with("OK") {
            let lines = imap.imap_ok(&format!("UID SEARCH HEADER Message-ID {:?}", id_of(message)))?;
            if let Some(&uid) = found(&lines).first() {
                return Ok(Some((mailbox, String::from_utf8(imap.fetch_message(uid)?)?)));
            }
        }
    }
    Ok(None)
}

/// Waits for an account's copy.
pub(crate) fn copy(server: &Server, local: &str, message: &str) -> anyhow::Result<(&'static str, String)> {
    wait("the message is delivered", || Ok(find(server, local, message)?.is_some()))?;
    find(server, local, message)?.context("the copy is gone")
}

/// Sends a message to Ann; returns her mailbox with it, `quarantine`, or the codes of the refusal.
pub(crate) fn outcome(server: &Server, client: Ipv4Addr, message: &str) -> anyhow::Result<String> {
    let reply = send(server, client, &["ann"], message)?;
    Ok(match find(server, "ann", message)? {
        Some((mailbox, _)) => mailbox.to_owned(),
        None if reply.starts_with("250") => "quarantine".to_owned(),
        None => reply[..reply.len().min(10)].trim_end().to_owned(),
    })
}

#[track_caller]
pub(crate) fn expect(server: &Server, client: Ipv4Addr, message: &str, expected: &str) {
    let found = outcome(server, client, message).unwrap();
    let log = server.log();
    assert!(
        found == expected,
        "{found} for {message:.900}\n{}",
        log.get(log.len().saturating_sub(1500)..).unwrap_or(&log)
    );
}

pub(crate) fn policy(server: &Server, words: &str) -> anyhow::Result<()> {
    server.command(&format!("policy set {words}")).map(drop)
}

/// Waits until the output of a command has all these texts.
pub(crate) fn await_output(server: &Server, words: &[&str], parts: &[&str]) -> anyhow::Result<String> {
    let mut text = String::new();
    let waited = wait("the command shows it", || {
        text = String::from_utf8(server.try_cli(words, "")?.stdout)?;
        Ok(parts.iter().all(|part| text.contains(part)))
    });
    ensure!(waited.is_ok(), "{words:?} lacks one of {parts:?}: {text}");
    Ok(text)
}
