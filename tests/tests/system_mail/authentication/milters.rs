//! Milters change mail as they do with Postfix. The real ones run with the configurations of the manual.

use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    thread,
    time::Duration,
};

use anyhow::{Context, ensure};
use securanet_tests::{
    dialogue::Dialogue,
    filters::{Milters, gtube},
    messages::{id_of, message, transaction, with_attachment},
    server::{DOMAIN, Options, Server, address},
    test_network::{add_address, can_use_namespace, unpack},
};

use super::{
    filters::await_filters,
    mailboxes::{LOCAL, PATIENCE, await_output, copy, expect, find, send, text},
    world::{OTHER, PERMITTED, RSA, World, in_network},
};

const MANUAL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../node/src/manual/milters.md");

/// Runs the current test in its own network, after the programs are fetched.
fn with_programs(body: fn() -> anyhow::Result<()>) {
    if can_use_namespace() && std::path::Path::new("/etc/debian_version").exists() {
        drop(unpack("milters"));
    }
    in_network(body);
}

/// Starts a set of milters and a server, with the files in a section of the manual.
fn start(heading: &str, set: &str, ports: &[u16]) -> anyhow::Result<(Milters, World)> {
    let page = std::fs::read_to_string(MANUAL)?;
    let section = page.split("\n## ").find(|section| section.starts_with(heading)).context("no such section")?;
    let parts: Vec<_> = section.split("```").collect();
    let mut files = Vec::new();
    for [before, block] in parts.as_chunks().0 {
        files.push((before.rsplit('`').nth(1).context("no path")?, block.split_once('\n').context("no text")?.1));
    }
    let milters = Milters::start(set, &files[1..], ports);
    let world = World::start(files[0].1)?;
    await_filters(&world.server)?;
    Ok((milters, world))
}

/// Sends a message by LMTP, as a relay does; returns the replies after the data.
fn relay(server: &Server, to: &[&str], sent: &str) -> anyhow::Result<Vec<String>> {
    let mut lmtp = Dialogue::connect_from(OTHER, server.address("lmtp"), PATIENCE)?;
    lmtp.reply()?;
    lmtp.expect("LHLO relay.example", "250")?;
    let first = transaction(&mut lmtp, "s@strict.example", to, sent);
    [first].into_iter().chain(to[1..].iter().map(|_| lmtp.reply())).collect()
}

fn received(from: &str, protocol: &str) -> String {
    format!(
        "Received: from {from}\r\n\tby relay.example (Postfix) with {protocol} id 1; Mon, 1 Dec 2025 08:00:00 +0000\r\n"
    )
}

#[test]
fn opendmarc_reads_the_result_of_opendkim_and_the_client_of_a_relay() {
    with_programs(|| {
        let (_milters, world) = start("opendkim and opendmarc", "dkim", &[8891, 8893])?;
        let server = &world.server;
        world.only_record()?;
        let signed = world.sign(&text(&"Text\r\n".repeat(30_000)), "strict.example", RSA)?;
        expect(server, OTHER, &signed, "INBOX");
        let stored = copy(server, "ann", &signed)?.1;
        ensure!(stored.contains("dmarc=pass (p=reject dis=none)") && stored.ends_with(&signed), "{stored:.2000}");
        let forged = format!("Authentication-Results: mail.{DOMAIN}; dkim=pass header.d=strict.example\r\n");
        expect(server, OTHER, &(forged + &text("Text")), "550 5.7.1");
        for (from, expected) in [("a (a [192.0.2.1])", "250"), ("a (a [192.0.2.2])", "550"), ("somewhere", "550")] {
            let replies = relay(server, &["ann"], &(received(from, "ESMTP") + &text("Text")))?;
            ensure!(replies[0].starts_with(expected), "{from}: {replies:?}");
        }
        let lines = format!(" {}\r\n", "x".repeat(900));
        for header in [format!("X-One:{}", lines.repeat(80)), format!("X-Many:{lines}").repeat(80)] {
            expect(server, PERMITTED, &(header + &text("Text")), "quarantine");
        }
        expect(server, PERMITTED, &text("Text"), "INBOX");
        Ok(())
    });
}

#[test]
fn spamass_milter_replaces_the_body_of_spam_once() {
    with_programs(|| {
        let (_milters, world) = start("SpamAssassin", "spamassassin", &[8894])?;
        let (server, ham, spam) = (&world.server, text("Text"), text(&gtube('X')));
        expect(server, PERMITTED, &ham, "INBOX");
        ensure!(copy(server, "ann", &ham)?.1.contains("X-Spam-Status: No"));
        // The report has a random boundary, and the second attempt is still a duplicate.
        (0..2).for_each(|_| expect(server, PERMITTED, &spam, "Junk"));
        let stored = copy(server, "ann", &spam)?.1;
        ensure!(stored.contains("Content-Type: message/rfc822") && stored.contains(&gtube('X')), "{stored}");
        let status = Dialogue::imap(server.address("imap"), "ann")?.imap_ok("STATUS Junk (MESSAGES)")?.concat();
        ensure!(status.contains("(MESSAGES 1)"), "{status}");
        expect(server, PERMITTED, &format!("X-Spam-Flag: YES\r\n{}", text(&gtube('X'))), "Junk");
        Ok(())
    });
}

#[test]
fn amavis_rejects_attachments_and_changes_recipients() {
    with_programs(|| {
        let (_milters, world) = start("Amavis", "amavis", &[8895])?;
        let server = &world.server;
        expect(server, PERMITTED, &text("Text"), "INBOX");
        expect(server, PERMITTED, &with_attachment("application/octet-stream", "a.exe", b"Text"), "554 5.7.0");
        let invalid = message("s@strict.example", "Subject: Second\r\n\r\nText");
        expect(server, PERMITTED, &invalid, "INBOX");
        let stored = copy(server, "ann", &invalid)?.1;
        ensure!(stored.contains("X-Amavis-Alert: BAD HEADER") && stored.contains("ann+bad-header@"), "{stored}");
        Ok(())
    });
}

/// A milter that refuses the recipient `carl`, and adds a field with the commands that it got. At the end it sends each line of
/// the body that begins with its version as a packet, with `|` for NUL and `~` for LF. Version 2 closes the connection for any
/// other offer; version 6 requests macros and refused recipients.
fn scripted(mut tcp: TcpStream, version: u8) -> std::io::Result<()> {
    let (mut seen, mut body) = (String::new(), String::new());
    loop {
        let mut length = [0; 4];
        tcp.read_exact(&mut length)?;
        let mut data = vec![0; u32::from_be_bytes(length) as usize];
        tcp.read_exact(&mut data)?;
        let mut reply =
            |data: &[u8]| tcp.write_all(&[&u32::try_from(data.len()).unwrap().to_be_bytes(), data].concat());
        let printable: String =
            data.iter().map(|&byte| if byte.is_ascii_graphic() { byte.into() } else { '|' }).collect();
        seen += &format!("\n {printable:.200}");
        match data[0] {
            b'O' if version == 6 => reply(b"O\0\0\0\x06\0\0\x01\xff\0\0\x08\0\0\0\0\x05i {daemon_name}\0")?,
            b'O' if data[4] == 2 => reply(b"O\0\0\0\x02\0\0\0\x3f\0\0\0\0")?,
            b'O' | b'Q' => return Ok(()),
            b'D' => {}
            b'R' if data.starts_with(b"R<carl@") => reply(b"y550-5.7.2 Not here\r\n550 5.7.2 Ask elsewhere\0")?,
            b'E' => {
                reply(format!("hX-Seen-{version}\0{seen}\0").as_bytes())?;
                for line in body.lines().filter_map(|line| line.strip_prefix(&format!("{version}:"))) {
                    if line == "p" {
                        thread::sleep(Duration::from_secs(1));
                    }
                    reply(line.replace('|', "\0").replace('~', "\n").as_bytes())?;
                }
                reply(b"c")?;
            }
            b'B' => {
                body += &String::from_utf8_lossy(&data[1..]);
                reply(b"c")?;
            }
            _ => reply(b"c")?,
        }
    }
}

/// A store, and a gateway with the scripted milters of versions 6 and 2.
fn start_scripted() -> anyhow::Result<[Server; 2]> {
    [PERMITTED, OTHER].into_iter().for_each(add_address);
    let mut config = "[inspection]\nenabled = false\n".to_owned();
    for version in [6, 2] {
        let listener = TcpListener::bind((LOCAL, 0))?;
        let address = listener.local_addr()?;
        config += &format!("[[filter]]\nname = 'v{version}'\nkind = 'milter'\naddress = '{address}'\ntimeout = 3\n");
        let serve = move |tcp| drop(thread::spawn(move || scripted(tcp, version)));
        thread::spawn(move || listener.incoming().flatten().for_each(serve));
    }
    let store = Server::start_store(&["ann", "bob", "carl"])?;
    let gateway = store.start_gateway("gateway", Options { config, ..Options::default() })?;
    Ok([store, gateway])
}

/// The commands that a scripted milter got for an account's copy.
fn seen(server: &Server, local: &str, sent: &str, version: u8) -> anyhow::Result<String> {
    let stored = copy(server, local, sent)?.1.replace("\r\n ", " ");
    let start = format!("X-Seen-{version}:");
    Ok(stored.lines().find(|line| line.starts_with(&start)).context("no field of the milter")?.to_owned())
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    parts.iter().for_each(|part| assert!(text.contains(part), "{part} is not in {text}"));
}

#[test]
fn milters_change_body_and_envelope_or_the_message_is_withheld() {
    in_network(|| {
        let [_store, server] = &start_scripted()?;
        let sent = text(
            "6:p\r\n6:p\r\n6:p\r\n6:p\r\n6:bNew~li\r\n6:bne|\r\n6:m|||\x01Subject|Changed|\r\n\
             6:-<ann@test.example>|\r\n6:2bob@test.example|NOTIFY=NEVER|\r\n6:+<archive@far.example>|\r\n6:e<new@strict.example>|",
        );
        ensure!(send(server, PERMITTED, &["ann"], &sent)?.starts_with("250"));
        let stored = copy(server, "bob", &sent)?.1;
        ensure!(stored.ends_with("\r\n\r\nNew\r\nline?\r\n") && find(server, "ann", &sent)?.is_none(), "{stored}");
        assert_contains(&stored, &["Return-Path: <new@strict.example>", "\nSubject: Changed\r\n"]);
        let (first, second) = (seen(server, "bob", &sent, 6)?, seen(server, "bob", &sent, 2)?);
        assert_contains(&first, &["LSubject|Minutes|", "{mail_host}|strict.example|", "{daemon_name}|smtp| E"]);
        assert_contains(&second, &["LSubject|Changed|", "LX-Seen-6|", " BNew||line?|| "]);
        ensure!(first.contains(" T ") && !second.contains(" T "), "only version 6 has DATA: {second}");
        await_output(server, &["queue", "list", "--json"], &["archive@far.example"])?;

        let too_many = format!("6:hX|{}|\r\n", "x".repeat(900)).repeat(80);
        for (script, cause) in [
            ("6:+<unknown@test.example>|", "unknown@test.example"),
            ("2:e<no address>|", "invalid address"),
            ("6:-<ann@test.example>|", "all recipients removed"),
            (&too_many, "changes to the header are too large"),
        ] {
            let sent = text(script);
            expect(server, PERMITTED, &sent, "quarantine");
            await_output(server, &["trace", id_of(&sent)], &[cause])?;
        }

        let (mut smtp, ann) = (Dialogue::submission(server.address("submission"), "ann")?, address("ann"));
        let sent = message(&ann, "\r\n6:bSigned\r\n6:e<bounces@test.example>|\r\n6:+<journal@far.example>|");
        ensure!(transaction(&mut smtp, &ann, &["bob"], &sent)?.starts_with("250"));
        assert_contains(&copy(server, "bob", &sent)?.1, &["Return-Path: <bounces@test.example>", "\r\n\r\nSigned\r\n"]);
        await_output(server, &["queue", "list", "--json"], &["journal@far.example"]).map(drop)
    });
}

#[test]
fn milters_get_the_client_of_a_relay_and_refuse_single_recipients() {
    in_network(|| {
        let [_store, server] = &start_scripted()?;
        let (mut smtp, sent) = (Dialogue::smtp(server.address("smtp"), "EHLO")?, text("Text"));
        smtp.expect("MAIL FROM:<> SIZE=500", "250")?;
        smtp.expect("RCPT TO:<unknown@test.example>", "550")?;
        smtp.send(b"RCPT TO:<carl@test.example>\r\n")?;
        assert_contains(&(smtp.line()? + &smtp.line()?), &["550-5.7.2 Not here", "550 5.7.2 Ask elsewhere"]);
        smtp.expect("RCPT TO:<ann@test.example>", "250")?;
        smtp.expect("DATA", "354")?;
        smtp.send_data(sent.as_bytes())?;
        assert_contains(&seen(server, "ann", &sent, 6)?, &["M<>|SIZE=500|", "{rcpt_mailer}|error| R<unknown@"]);
        ensure!(!seen(server, "ann", &sent, 2)?.contains("unknown@"));

        for (field, expected) in [
            (
                received("pc.example (unknown [10.1.2.3])", "ESMTP"),
                ["10.1.2.3| Hpc.example|", "{client_addr}|10.1.2.3|"],
            ),
            (received("pc.example (unknown [10.1.2.3])", "ESMTPSA"), ["|10.1.2.3|", "{auth_authen}|s@strict.example|"]),
            (received("somewhere", "ESMTP"), ["192.0.2.0| Hunknown|", "{client_addr}|192.0.2.0|"]),
        ] {
            let [of_relay, of_machine] = [(); 2].map(|()| field.clone() + &text("Text"));
            relay(server, &["ann"], &of_relay)?;
            send(server, LOCAL, &["ann"], &of_machine)?;
            for sent in [of_relay, of_machine] {
                assert_contains(&seen(server, "ann", &sent, 2)?, &expected);
            }
        }
        let sent = received("pc.example (unknown [10.1.2.3])", "ESMTPSA") + &text("Text");
        send(server, PERMITTED, &["ann"], &sent)?;
        ensure!(!seen(server, "ann", &sent, 6)?.contains("{auth_authen}"), "only a relay names the client");

        let sent = text("6:-<ann@test.example>|\r\n6:+<bob@test.example>|");
        let replies = relay(server, &["ann", "carl"], &sent)?;
        ensure!(replies[0].starts_with("250") && replies[1].starts_with("550 5.7.2"), "{replies:?}");
        ensure!(find(server, "bob", &sent)?.is_some() && find(server, "carl", &sent)?.is_none());
        Ok(())
    });
}
