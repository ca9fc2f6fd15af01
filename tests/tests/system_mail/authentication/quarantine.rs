//! The quarantine: notices, release, deletion, and crashes.

use std::{sync::Mutex, thread};

use anyhow::ensure;
use securanet_tests::{
    dialogue::Dialogue,
    filters::{Filter, MALWARE},
    real_ports::wait,
    server::{Options, Server},
};

use super::{
    filters::{CLAMD, with_attachment},
    mailboxes::{LOCAL, await_output, copy, find, id_of, outcome, policy, send, text, transaction},
    world::{OTHER, RSA, World, in_network, tool},
};

fn quarantined(server: &Server) -> anyhow::Result<Vec<String>> {
    let list = server.cli(&["quarantine", "list"], "")?;
    Ok(list.lines().skip(1).filter_map(|line| Some(line.split_whitespace().next()?.to_owned())).collect())
}

#[test]
fn released_message_is_unchanged_and_its_recipients_were_notified() {
    in_network(|| {
        let _clamd = Filter::start("clamd", None);
        let world = World::start(CLAMD)?;
        let server = &world.server;
        policy(server, "filter.malware quarantine")?;
        wait("malware is kept", || Ok(outcome(server, LOCAL, &text(MALWARE))? == "quarantine"))?;
        let first = quarantined(server)?.remove(0);
        wait("Ann has a notice", || Ok(world.newest("ann").is_ok_and(|notice| notice.contains(&first))))?;
        ensure!(
            ["s@strict.example", "Minutes", "Test.Malware"]
                .iter()
                .all(|part| world.newest("ann").unwrap().contains(part))
        );
        server.cli(&["quarantine", "delete", &first], "")?;
        ensure!(!server.try_cli(&["quarantine", "release", &first], "")?.status.success());

        let sent = world.sign(&text(&format!("{MALWARE}\r\n{}", "Text\r\n".repeat(50_000))), "strict.example", RSA)?;
        for _ in 0..2 {
            ensure!(send(server, OTHER, &["ann", "bob"], &sent)?.starts_with("250"));
        }
        let [id] = &quarantined(server)?[..] else { anyhow::bail!("a duplicate is kept") };
        await_output(server, &["trace", id_of(&sent)], &["quarantine for", id, "filter.malware"])?;
        await_output(server, &["quarantine", "show", id], &["Subject: Minutes", "bob@", "192.0.2.2"])?;
        ensure!(find(server, "bob", &sent)?.is_none() && server.cli(&["scrub"], "")?.contains(" 0 findings"));
        let output = server.try_cli(&["quarantine", "release", id], "")?;
        ensure!(String::from_utf8([output.stdout, output.stderr].concat())?.contains("2 of 2 accounts"));
        for local in ["ann", "bob"] {
            let (mailbox, stored) = copy(server, local, &sent)?;
            ensure!(mailbox == "INBOX" && stored.ends_with(&sent) && stored.contains("dkim=pass"));
            ensure!(tool(&["verify", &world.published], &stored)? == "pass");
        }
        ensure!(quarantined(server)?.is_empty());
        Ok(())
    });
}

#[test]
fn one_copy_remains_if_a_gateway_or_store_is_killed() -> anyhow::Result<()> {
    let mut store = Server::start_store(&["ann"])?;
    policy(&store, "filter.blocked_types js")?;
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
