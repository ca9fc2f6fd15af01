//! The quarantine: notices, release and deletion.

use anyhow::ensure;
use securanet_tests::{
    filters::{Filter, MALWARE},
    messages::{id_of, quarantined},
    real_ports::wait,
};

use super::{
    filters::CLAMD,
    mailboxes::{LOCAL, await_output, copy, find, outcome, policy, send, text},
    world::{OTHER, RSA, World, in_network, tool},
};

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
