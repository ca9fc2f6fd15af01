//! Filters that hang or reply wrongly never make a message count as clean.

use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    thread,
    time::{Duration, Instant},
};

use anyhow::ensure;
use securanet_tests::{
    dialogue::Dialogue,
    filters::Filter,
    messages::{id_of, transaction},
    real_ports::wait,
    sent_messages::SentMessages,
    server::Server,
};

use super::{
    filters::{CLAMD, OPENDKIM, ORDINARY, RSPAMD, await_filters},
    mailboxes::{LOCAL, await_output, copy, expect, find, send, text},
    world::{PERMITTED, World, in_network},
};

/// Sends six messages at once; returns each with its reply, and the longest time for one.
fn load(server: &Server, ledger: &SentMessages) -> (Vec<(String, String)>, Duration) {
    let one = || {
        let sent = text(ORDINARY);
        let id = id_of(&sent).trim_matches(['<', '>']);
        ledger.attempt(id);
        let reply = send(server, PERMITTED, &["ann"], &sent).unwrap();
        if reply.starts_with("250") {
            ledger.acknowledge(id);
        }
        (sent, reply)
    };
    let start = Instant::now();
    (thread::scope(|scope| [(); 6].map(|()| scope.spawn(one)).map(|one| one.join().unwrap()).into()), start.elapsed())
}

#[test]
fn stopped_filters_check_nothing_and_lose_nothing() {
    in_network(|| {
        let config = [CLAMD, RSPAMD, OPENDKIM].map(|filter| format!("{filter}timeout = 4\nlisteners = ['smtp']\n"));
        let world = World::start(&config.concat())?;
        let [redis, rspamd, clamd, opendkim] =
            ["redis", "rspamd", "clamd", "opendkim"].map(|program| Filter::start(program, None));
        let (server, ledger) = (&world.server, SentMessages::default());
        for (program, name) in [(&clamd, "virus"), (&rspamd, "spam"), (&redis, "spam"), (&opendkim, "dkim")] {
            await_filters(server)?;
            program.signal("-STOP");
            for round in 0..2 {
                let (replies, time) = load(server, &ledger);
                eprintln!("{name}, round {round}: {time:?}");
                for (sent, reply) in replies.iter().filter(|(_, reply)| !reply.starts_with("451 4.7.1")) {
                    let (_, copy) = copy(server, "ann", sent)?;
                    ensure!(name == "spam" && copy.contains("X-Filter-Result: spam; not checked"), "{reply}: {copy}");
                }
            }
            await_output(server, &["status"], &[&format!("filter {name} at")])?;
            let sent = text("Text");
            let reply = transaction(&mut Dialogue::smtp(server.address("lmtp"), "LHLO")?, "", &["bob"], &sent)?;
            ensure!(reply.starts_with("250") && !copy(server, "bob", &sent)?.1.contains("X-Filter-Result"));
            program.signal("-CONT");
        }
        await_filters(server)?;
        world.dns.pause();
        eprintln!("DNS: {:?}", load(server, &ledger).1);
        world.dns.resume();
        await_filters(server)?;
        wait("mail is accepted again", || {
            Ok(load(server, &ledger).0.iter().all(|(_, reply)| reply.starts_with("250")))
        })?;
        ledger.check(server, &["ann"]);
        Ok(())
    });
}

/// Serves each connection to a port in a thread.
fn serve(port: u16, each: fn(TcpStream) -> std::io::Result<()>) {
    let listener = TcpListener::bind((LOCAL, port)).unwrap();
    thread::spawn(move || listener.incoming().flatten().for_each(|tcp| drop(thread::spawn(move || each(tcp)))));
}

#[test]
fn status_names_wrong_ports_missing_signatures_and_endless_replies() {
    in_network(|| {
        let _clamd = Filter::start("clamd", None);
        serve(11333, |mut tcp| {
            tcp.read_exact(&mut [0; 4])?;
            tcp.write_all(b"HTTP/1.1 200 OK\r\n\r\n{\"symbols\":")?;
            loop {
                tcp.write_all(&[b'['; 65536])?;
            }
        });
        let config = [&CLAMD.replace("4f1c", "other"), RSPAMD, &OPENDKIM.replace("8891", "3310")];
        let world = World::start(&config.map(|filter| format!("{filter}domains = ['other.example']\n")).concat())?;
        let server = &world.server;
        await_output(server, &["status"], &["load signatures", "filter spam at", "filter dkim at"])?;
        server.cli(&["domain", "add", "other.example"], "")?;
        server.cli(&["alias", "add", "a@other.example", "ann@test.example"], "")?;
        ensure!(send(server, LOCAL, &["a@other.example"], &text("Text"))?.starts_with("451 4.7.1"));
        expect(server, LOCAL, &text("Text"), "INBOX");
        Ok(())
    });
}

/// A milter that refuses Bob, and acts on the first word of the body.
fn scripted_milter(mut tcp: TcpStream) -> std::io::Result<()> {
    let packet = |data: &[u8]| [&u32::try_from(data.len()).unwrap().to_be_bytes(), data].concat();
    let mut body = String::new();
    loop {
        let mut length = [0; 4];
        tcp.read_exact(&mut length)?;
        let mut data = vec![0; u32::from_be_bytes(length) as usize];
        tcp.read_exact(&mut data)?;
        if data[0] == b'B' {
            body = String::from_utf8_lossy(&data[1..]).trim().to_owned();
        }
        let reply = match (data[0], body.as_str()) {
            (b'O', _) => packet(b"O\0\0\0\x06\0\0\0\x31\0\0\0\0"),
            (b'D' | b'A' | b'Q', _) => continue,
            (b'R', _) if data.starts_with(b"R<bob@") => packet(b"y550 5.1.1 Unknown\r\n250 injected\0"),
            (b'E', "change") => {
                [&b"m\0\0\0\x01subject\0Changed\0"[..], b"m\0\0\0\x01To\0\0", b"hX-A\0b\0", b"c"].map(packet).concat()
            }
            (b'E', "quarantine") => [packet(b"qsuspicious\0"), packet(b"a")].concat(),
            (b'E', "long") => vec![0xff; 8],
            (b'E', "unknown") => packet(b"?"),
            (b'E', "close") => return Ok(()),
            _ => packet(b"c"),
        };
        tcp.write_all(&reply)?;
    }
}

#[test]
fn milter_changes_headers_refuses_recipients_and_quarantines() {
    in_network(|| {
        serve(8891, scripted_milter);
        // The store is another process, so that the changes cross the connection to it.
        let store = Server::start_store(&["ann", "bob"])?;
        let options = securanet_tests::server::Options {
            config: format!("{OPENDKIM}[inspection]\nenabled = false\n"),
            ..Default::default()
        };
        let (gateway, changed) = (&store.start_gateway("gateway", options)?, text("change"));
        for (sent, expected) in [
            (&text("long"), "451 4.7.1"),
            (&text("unknown"), "451 4.7.1"),
            (&text("close"), "451 4.7.1"),
            (&text("quarantine"), "quarantine"),
            (&changed, "INBOX"),
        ] {
            expect(gateway, LOCAL, sent, expected);
        }
        let expected = changed.replace("Subject: Minutes", "subject: Changed").replace("To: ann@test.example\r\n", "");
        let (_, stored) = copy(gateway, "ann", &changed)?;
        ensure!(stored.ends_with(&expected.replace("\r\n\r\n", "\r\nX-A: b\r\n\r\n")), "{stored}");
        let (mut smtp, sent) = (Dialogue::smtp(gateway.address("smtp"), "EHLO")?, text("Text"));
        smtp.expect("MAIL FROM:<>", "250")?;
        smtp.expect("RCPT TO:<bob@test.example>", "550 5.1.1")?;
        smtp.expect("RCPT TO:<ann@test.example>", "250")?;
        smtp.expect("DATA", "354")?;
        ensure!(smtp.send_data(sent.as_bytes())?.starts_with("250"));
        ensure!(find(gateway, "ann", &sent)?.is_some() && find(gateway, "bob", &sent)?.is_none());
        Ok(())
    });
}
