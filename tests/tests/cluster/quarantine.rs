//! The quarantine while gateways and stores are killed.

use std::{sync::Mutex, thread};

use anyhow::ensure;
use securanet_tests::{
    dialogue::Dialogue,
    messages::{id_of, quarantined, transaction, with_attachment},
    real_ports::wait,
    server::{Options, Server},
};

#[test]
fn one_copy_remains_if_a_gateway_or_store_is_killed() -> anyhow::Result<()> {
    let mut store = Server::start_store(&["ann"])?;
    store.command("policy set filter.blocked_types js")?;
    let mut gateway = store.start_gateway("gateway", Options::default())?;
    let acknowledged = Mutex::new(Vec::new());
    for round in 0..4 {
        let (smtp, api) = (gateway.address("smtp"), store.api()?);
        let sending = || -> anyhow::Result<()> {
            let mut smtp = Dialogue::smtp(smtp, "EHLO")?;
            for size in [10, 100_000].into_iter().cycle() {
                let sent = with_attachment("text/plain", "a.js", &vec![b'a'; size]);
                ensure!(transaction(&mut smtp, "", &["ann"], &sent)?.starts_with("250"));
                acknowledged.lock().unwrap().push(id_of(&sent).to_owned());
                let list: serde_json::Value = serde_json::from_str(&api.request("GET", "/v1/quarantine", None)?.1)?;
                if let Some(id) = list["messages"][2]["id"].as_str() {
                    api.request("POST", &format!("/v1/quarantine/{id}/release"), None)?;
                }
            }
            Ok(())
        };
        let wanted = acknowledged.lock().unwrap().len() + 8;
        thread::scope(|scope| {
            let senders = [scope.spawn(sending), scope.spawn(sending)];
            let reached = wait("mail is accepted", || {
                Ok(acknowledged.lock().unwrap().len() >= wanted || senders.iter().all(|one| one.is_finished()))
            });
            if round % 2 == 0 {
                store.kill();
            }
            gateway.kill();
            reached
        })?;
        if round % 2 == 0 {
            store.restart()?;
        }
        gateway.restart()?;
    }
    for id in quarantined(&store)? {
        store.try_cli(&["quarantine", "release", &id], "")?;
    }
    let (mut imap, acknowledged) = (Dialogue::imap(gateway.address("imap"), "ann")?, acknowledged.into_inner()?);
    wait("each message is delivered", || {
        imap.imap_ok("EXAMINE INBOX")?;
        let ids = imap.imap_ok("UID FETCH 1:* BODY.PEEK[HEADER.FIELDS (MESSAGE-ID)]")?.concat();
        ensure!(acknowledged.iter().all(|id| ids.matches(id).count() < 2), "{ids}");
        Ok(acknowledged.iter().all(|id| ids.contains(id)))
    })?;
    ensure!(acknowledged.len() >= 8 && store.cli(&["scrub"], "")?.contains(" 0 findings"));
    Ok(())
}
