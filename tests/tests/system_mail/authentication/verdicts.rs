//! The classes of clamd's findings, the rules of rspamd's administrator, and what follows from a finding of spam.

use std::fs;

use anyhow::{Context, ensure};
use securanet_tests::{
    dialogue::Dialogue,
    filters::{Filter, MALWARE, gtube},
    messages::{id_of, message, transaction, with_attachment},
    mock_smtp::{Behaviour, MockSmtpServer, Stage},
    real_ports::wait,
    server::{Server, address},
};

use super::{
    filters::{CLAMD, ORDINARY, RSPAMD, await_filters, zip_of},
    mailboxes::{PATIENCE, await_output, copy, expect, find, outcome, policy, send, text},
    world::{OTHER, PERMITTED, World, in_network},
};

#[test]
fn clamd_decodes_attachments_after_any_header_and_has_classes_of_findings() {
    in_network(|| {
        let signatures = ["Html.Phishing.Bank-1", "PUA.Win.Tool.Test-1", "Sanesecurity.Junk.1"];
        let row =
            |name: &str| format!("{name}:0:*:{}\n", name.bytes().map(|byte| format!("{byte:02x}")).collect::<String>());
        let rows = signatures.map(row).concat();
        let more = "DetectPUA yes\nStreamMaxLength 3M\n";
        let _clamd = Filter::start_with("clamd", &[("signatures/classes.ndb", &rows), ("more.conf", more)]);
        let world = World::start(CLAMD)?;
        let (server, attached) = (&world.server, |content: &[u8]| with_attachment("application/pdf", "a.pdf", content));
        let infected = || attached(format!("one two {MALWARE}").as_bytes());
        let padding = format!("X-Campaign: a\r\n{}", format!(" {}\r\n", "a".repeat(70)).repeat(60));
        for (sent, expected) in [
            (format!("{padding}{}", infected()), "550 5.7.1"),
            (infected().replace("From:", "FROM:").replace("MIME-Version:", "MIME-VERSION:"), "550 5.7.1"),
            (attached(signatures[0].as_bytes()), "Junk"),
            (attached(signatures[1].as_bytes()), "Junk"),
            (attached(signatures[2].as_bytes()), "Junk"),
            (attached(&zip_of("{str(n): str(n) * 9 for n in range(10010)}")), "quarantine"),
            (text(&"Text\r\n".repeat(600_000)), "quarantine"),
        ] {
            expect(server, PERMITTED, &sent, expected);
        }
        policy(server, "filter.unwanted_program reject")?;
        wait("the policy applies", || {
            Ok(outcome(server, PERMITTED, &attached(signatures[1].as_bytes()))? == "550 5.7.1")
        })?;
        expect(server, PERMITTED, &attached(signatures[0].as_bytes()), "Junk");
        // Only malware is a sign of a break-in, which the postmaster learns.
        let (mut smtp, ann) = (Dialogue::submission(server.address("submission"), "ann")?, address("ann"));
        let reply = transaction(&mut smtp, &ann, &["bob"], &message(&ann, &format!("\r\n{}", signatures[1])))?;
        ensure!(reply.starts_with("550 5.7.1") && !server.log().contains("malware submitted"), "{reply}");
        Ok(())
    });
}

#[test]
fn clamd_that_decodes_no_mail_fails_its_test() {
    in_network(|| {
        let _clamd = Filter::start_with("clamd", &[("more.conf", "ScanMail no\n")]);
        await_output(&World::start(CLAMD)?.server, &["status"], &["set ScanMail yes"]).map(drop)
    });
}

/// Mail with the subject `Minutes` gets points by its recipient; each sender has one kind of rule.
const RULES: [(&str, &str); 6] = [
    ("own/override.d/options.inc", "max_message = 200000;"),
    (
        "own/override.d/multimap.conf",
        r#"enabled = true;
        MANY { type = "rcpt"; map = ["ann@test.example", "postmaster@test.example"]; score = 20; }
        FRIEND { type = "from"; map = ["friend@strict.example"]; score = 0.1; }
        SOME { type = "from"; map = ["some@strict.example", "lenient@strict.example"]; score = -11; }
        ALLOW { type = "from"; map = ["allowed@strict.example"]; action = "accept"; prefilter = true; }
        HOLD { type = "from"; map = ["held@strict.example"]; action = "quarantine"; }
        DROP { type = "from"; map = ["dropped@strict.example"]; action = "discard"; }
        OWN { type = "from"; map = ["own@strict.example"]; action = "phishing"; }
        DENY { type = "from"; map = ["denied@strict.example"]; action = "reject"; }"#,
    ),
    (
        "own/override.d/actions.conf",
        r#"reject = 15; add_header = 6; greylist = 4; quarantine { flags = ["no_threshold"]; }
        discard { flags = ["no_threshold"]; } phishing { flags = ["no_threshold"]; }"#,
    ),
    (
        "own/override.d/force_actions.conf",
        r#"rules { FRIENDS { action = "no action"; expression = "FRIEND"; require_action = ["reject"]; } }"#,
    ),
    (
        "own/override.d/settings.conf",
        r#"office { from = "office@strict.example"; want_spam = yes; }
        lenient { from = "lenient@strict.example"; apply { actions { "add header" = 14; } } }
        nothing { from = "unscanned@strict.example"; apply { symbols_enabled = ["NO_SUCH_SYMBOL"]; } }"#,
    ),
    (
        "own/override.d/whitelist.conf",
        r#"rules { PARTNER { valid_spf = true; domains = ["none.example"]; score = -30; } }"#,
    ),
];

/// Like [`outcome`], for an envelope sender.
fn outcome_of(server: &Server, sender: &str) -> anyhow::Result<String> {
    let sent = text(ORDINARY).replace("s@strict.example", sender);
    let mut smtp = Dialogue::connect_from(PERMITTED, server.address("smtp"), PATIENCE)?;
    smtp.reply()?;
    smtp.expect("EHLO strict.example", "250")?;
    let reply = transaction(&mut smtp, sender, &["ann"], &sent)?;
    Ok(match find(server, "ann", &sent)? {
        Some((_, copy)) if copy.contains("not checked") => "not checked".to_owned(),
        Some((mailbox, _)) => mailbox.to_owned(),
        None if reply.starts_with("250") => "quarantine".to_owned(),
        None => reply[..3].to_owned(),
    })
}

#[test]
fn rspamd_rules_decide_and_postmaster_gets_spam_in_junk() {
    in_network(|| {
        let _filters = [Filter::start("redis", None), Filter::start_with("rspamd", &RULES)];
        let world = World::start(RSPAMD)?;
        let server = &world.server;
        await_filters(server)?;
        for (sender, expected) in [
            ("s@strict.example", "550"),
            ("some@strict.example", "Junk"),
            ("friend@strict.example", "INBOX"),
            ("allowed@strict.example", "INBOX"),
            ("office@strict.example", "INBOX"),
            ("lenient@strict.example", "INBOX"),
            ("unscanned@strict.example", "INBOX"),
            ("s@none.example", "INBOX"),
            ("held@strict.example", "quarantine"),
            ("dropped@strict.example", "quarantine"),
            ("own@strict.example", "quarantine"),
        ] {
            let found = outcome_of(server, sender)?;
            ensure!(found == expected, "{sender}: {found}\n{}", server.log());
        }
        ensure!(server.log().contains("MANY=20.0 SOME=-11.0"), "{}", server.log());
        server.cli(&["alias", "add", &address("postmaster"), &address("bob")], "")?;
        for sent in [text(ORDINARY), text(&gtube('X'))] {
            ensure!(send(server, PERMITTED, &["postmaster"], &sent)?.starts_with("250"));
            ensure!(copy(server, "bob", &sent)?.0 == "Junk");
        }
        let (mut smtp, report) = (Dialogue::smtp(server.address("smtp"), "EHLO")?, text(ORDINARY));
        for (command, reply) in [("MAIL FROM:<>", "250"), ("RCPT TO:<Postmaster>", "250"), ("DATA", "354")] {
            smtp.expect(command, reply)?;
        }
        ensure!(smtp.send_data(report.as_bytes())?.starts_with("250"));
        ensure!(!server.log().contains("BROKEN_HEADERS"), "{}", server.log());
        for _ in 0..5 {
            let large = text(&"Text\r\n".repeat(50_000));
            ensure!(send(server, PERMITTED, &["bob"], &large)?.starts_with("250"));
            ensure!(copy(server, "bob", &large)?.1.contains("max_message"), "{}", server.log());
        }
        policy(server, "filter.spam_reject_score 0")?;
        wait("the policy applies", || Ok(outcome_of(server, "s@strict.example")? == "Junk"))?;
        ensure!(outcome_of(server, "denied@strict.example")? == "550");
        Ok(())
    });
}

#[test]
fn forged_mail_whose_forwarding_is_refused_causes_no_bounce_and_is_not_lost() {
    in_network(|| {
        let remote = MockSmtpServer::start(|_| Behaviour::Reply(Stage::Dot, "550 5.7.1 Not wanted"));
        let world = World::start(&remote.route())?;
        let server = &world.server;
        server.cli(&["forward", "set", &address("ann"), "--to", "ann@mock.example"], "")?;
        server.cli(&["forward", "set", &address("bob"), "--to", "bob@mock.example", "--no-copy"], "")?;
        let forged = || message("s@soft.example", "\r\nText");
        let (kept, only_forwarded) = (forged(), forged());
        ensure!(send(server, OTHER, &["ann"], &kept)?.starts_with("250") && copy(server, "ann", &kept)?.0 == "Junk");
        ensure!(send(server, OTHER, &["bob"], &only_forwarded)?.starts_with("250"));
        wait("both have ended", || {
            Ok(["it has a local copy", "quarantined; no DSN"].iter().all(|text| server.log().contains(text)))
        })?;
        let list = server.cli(&["quarantine", "list"], "")?;
        let is_id = |word: &&str| word.len() == 16 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
        let ids: Vec<_> = list.split_whitespace().filter(is_id).collect();
        ensure!(ids.len() == 1 && list.contains("Minutes"), "{list}");
        ensure!(server.log().lines().all(|line| !line.contains("DSN sent") || line.contains("no DSN sent")));
        await_output(server, &["quarantine", "show", ids[0]], &["Not wanted", &OTHER.to_string(), "s@soft.example"])?;
        remote.set_behaviour(|_| Behaviour::Accept);
        server.cli(&["quarantine", "release", ids[0]], "")?;
        remote.await_received(1, PATIENCE);
        let released = remote.received().pop().context("nothing was released")?;
        ensure!(released.to == ["<bob@mock.example>"] && released.text.contains(id_of(&only_forwarded)));
        Ok(())
    });
}

#[test]
fn manual_has_the_filters_that_the_tests_use() {
    let page = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../node/src/manual/filters.md")).unwrap();
    for filter in [CLAMD, RSPAMD] {
        let lines: Vec<_> = filter.lines().filter(|line| !line.starts_with("test_text")).collect();
        assert!(page.contains(&lines.join("\n").replace('\'', "\"")), "{filter}");
    }
}
