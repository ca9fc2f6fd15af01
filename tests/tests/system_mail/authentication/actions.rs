//! What happens to mail because of its authentication results.

use anyhow::ensure;
use securanet_tests::{
    dialogue::Dialogue,
    messages::{id_of, message},
    real_ports::wait,
    server::address,
};

use super::{
    mailboxes::{LOCAL, await_output, copy, expect, outcome, policy, send, text},
    world::{OTHER, PERMITTED, RSA, World, in_network},
};

#[test]
fn default_actions_follow_the_dmarc_policy_and_signs_of_forwarding() {
    in_network(|| {
        let world = World::start("")?;
        let (server, of) = (&world.server, |from| message(from, "\r\nText"));
        for (client, message, expected) in [
            (PERMITTED, text("Text"), "INBOX"),
            (OTHER, world.sign(&text("Text"), "strict.example", RSA)?, "INBOX"),
            (OTHER, text("Text"), "550 5.7.26"),
            (OTHER, world.sign(&text("Text"), "none.example", RSA)?, "Junk"),
            (OTHER, format!("List-Id: <a.none.example>\r\n{}", text("Text")), "Junk"),
            (OTHER, of("s@soft.example"), "Junk"),
            (OTHER, of("s@none.example"), "INBOX"),
            (OTHER, of("s@a.broken"), "INBOX"),
            (OTHER, of("Boss (x) <boss@TEST.example>"), "Junk"),
            (OTHER, of("team: boss@test.example;"), "Junk"),
            (OTHER, of("=?utf-8?q?boss=40test.example?= <boss@nottest.example>"), "INBOX"),
            (OTHER, of("a@none.example, b@loop.example"), "Junk"),
            (OTHER, format!("From: a@none.example\r\n{}", of("a@none.example")), "Junk"),
            (OTHER, of("").replacen("From: \r\n", "", 1), "Junk"),
            // A colleague on a relay that signs nothing.
            (LOCAL, of("boss@test.example"), "INBOX"),
        ] {
            expect(server, client, &message, expected);
        }
        let rejected = text("Text");
        send(server, OTHER, &["ann"], &rejected)?;
        await_output(server, &["trace", id_of(&rejected)], &["reject for", "dmarc: fail", "filter.dmarc_reject"])?;
        ensure!(server.log().contains("filter.dmarc_reject"));
        for (setting, from, expected) in [
            ("filter.dns_error defer", "s@a.broken", "451 4.7.0"),
            ("filter.exempt_domains Soft.example", "s@soft.example", "INBOX"),
            ("filter.exempt_networks 192.0.2.0/24", "s@strict.example", "INBOX"),
        ] {
            policy(server, setting)?;
            wait(setting, || Ok(outcome(server, OTHER, &of(from))? == expected))?;
        }
        Ok(())
    });
}

#[test]
fn each_copy_follows_the_policy_of_its_recipient() {
    in_network(|| {
        let world = World::start("")?;
        let (server, bob) = (&world.server, address("bob"));
        ensure!(send(server, OTHER, &["ann", "bob"], &text("Text"))?.starts_with("550 5.7.26"));
        policy(server, &format!("filter.dmarc_reject junk --account {bob}"))?;
        policy(server, &format!("filter.junk_in_inbox true --account {bob}"))?;
        let mut imap = Dialogue::imap(server.address("imap"), "ann")?;
        imap.imap_ok("RENAME Junk Spam")?;
        imap.imap_ok("CREATE news")?;
        let mut sent = String::new();
        wait("Bob's policies apply", || {
            sent = text("Text");
            Ok(send(server, OTHER, &["ann+news", "bob"], &sent)?.starts_with("250")
                && copy(server, "bob", &sent)?.0 == "INBOX")
        })?;
        ensure!(copy(server, "bob", &sent)?.1.contains("X-Spam-Flag: YES\r\n"));
        ensure!(copy(server, "ann", &sent)?.0 == "Spam");
        imap.imap_ok("DELETE Spam")?;
        expect(server, OTHER, &message("s@soft.example", "\r\nText"), "Junk");
        ensure!(imap.imap_ok("LIST \"\" Junk")?.concat().contains("\\Junk"));
        Ok(())
    });
}

#[test]
fn greylisting_defers_only_unidentified_clients_and_accepts_a_retry_from_another_address() {
    in_network(|| {
        let world = World::start("")?;
        let (server, sent) = (&world.server, || message("s@none.example", "\r\nText"));
        expect(server, OTHER, &sent(), "INBOX");
        policy(server, "filter.greylist 2s")?;
        wait("the client is deferred", || Ok(outcome(server, OTHER, &sent())? == "451 4.7.1"))?;
        ensure!(send(server, PERMITTED, &["bob"], &sent())?.starts_with("250"));
        let another = [192, 0, 2, 3].into();
        securanet_tests::test_network::add_address(another);
        wait("the retry is accepted", || Ok(outcome(server, another, &sent())? == "INBOX"))
    });
}
