//! clamd, rspamd and opendkim change what happens to mail.

use std::process::Command;

use anyhow::ensure;
use securanet_tests::{
    dialogue::Dialogue,
    filters::{Filter, MALWARE, gtube},
    messages::{id_of, message, transaction, with_attachment},
    real_ports::wait,
    server::{DOMAIN, Server, address},
};

use super::{
    mailboxes::{LOCAL, await_output, copy, expect, find, outcome, policy, send, text},
    world::{OTHER, PERMITTED, RSA, World, in_network, results_in, verdicts},
};

pub(crate) const CLAMD: &str =
    "[[filter]]\nname = 'virus'\nkind = 'clamd'\naddress = '127.0.0.1:3310'\ntest_text = 'TEST-MALWARE-4f1c'\n";
pub(crate) const RSPAMD: &str = "[[filter]]\nname = 'spam'\nkind = 'rspamd'\naddress = '127.0.0.1:11333'\n";
pub(crate) const OPENDKIM: &str = "[[filter]]\nname = 'dkim'\nkind = 'milter'\naddress = '127.0.0.1:8891'\n";
const RSPAMD_MILTER: &str = "[[filter]]\nname = 'proxy'\nkind = 'milter'\naddress = '127.0.0.1:11332'\n";

/// rspamd learns only from a message with enough words.
pub(crate) const ORDINARY: &str = "Please review the attached minutes before Thursday because the project committee wants every open question answered";

/// An archive with one file whose content is a Python expression.
fn zip(content: &str) -> Vec<u8> {
    zip_of(&format!("{{'a': {content}}}"))
}

/// An archive with the files in a Python dictionary of names and contents.
pub(crate) fn zip_of(files: &str) -> Vec<u8> {
    let script = format!(
        "import io, sys, zipfile\nb = io.BytesIO()\nwith zipfile.ZipFile(b, 'w', 8) as z:\n \
         for name, content in ({files}).items(): z.writestr(name, content)\n\
         sys.stdout.buffer.write(b.getvalue())"
    );
    Command::new("/usr/bin/python3").args(["-c", &script]).output().unwrap().stdout
}

/// An Excel 97 file (MS-CFB, MS-XLS) with one empty sheet of this type: 0 is a worksheet, 1 a macro sheet.
fn workbook(sheet_type: u8) -> Vec<u8> {
    const END: u32 = 0xffff_fffe;
    const NONE: u32 = u32::MAX;
    let words = |words: &[u32]| words.iter().flat_map(|word| word.to_le_bytes()).collect::<Vec<u8>>();
    let padded = |mut bytes: Vec<u8>, length, fill| {
        bytes.resize(length, fill);
        bytes
    };
    let entry = |name: &str, kind: u8, child: u32, (sector, size): (u32, u32)| {
        let units = padded(name.bytes().flat_map(|byte| [byte, 0]).collect(), 64, 0);
        let length = u8::try_from(2 * name.len() + 2).unwrap();
        [units, vec![length, 0, kind, 1], words(&[NONE, NONE, child]), vec![0; 36], words(&[sector, size, 0])].concat()
    };
    let signature = [0xe011_cfd0, 0xe11a_b1a1, 0, 0, 0, 0, 0x0003_003e, 0x0009_fffe, 6, 0, 0];
    // Sector 0 is the allocation table, 1 the directory, and 2 to 9 are the stream.
    let header = [words(&signature), words(&[1, 1, 0, 4096, END, 0, END, 0, 0])].concat();
    let table = words(&[0xffff_fffd, END, 3, 4, 5, 6, 7, 8, 9, END]);
    let directory = [entry("Root Entry", 5, 1, (END, 0)), entry("Workbook", 2, NONE, (2, 4096))].concat();
    let sheet = vec![0x85, 0, 9, 0, 0, 0, 0, 0, 0, sheet_type, 1, 0, b'A', 0x0a, 0, 0, 0];
    let stream = [padded(vec![9, 8, 16, 0, 0, 6, 5], 20, 0), sheet].concat();
    [padded(header, 512, 0xff), padded(table, 512, 0xff), padded(directory, 512, 0), padded(stream, 4096, 0)].concat()
}

/// Waits until all filters check mail.
pub(crate) fn await_filters(server: &Server) -> anyhow::Result<()> {
    wait("the filters work", || {
        let sent = text(ORDINARY);
        send(server, LOCAL, &["bob"], &sent)?;
        Ok(find(server, "bob", &sent)?.is_some_and(|(_, copy)| !copy.contains("not checked")))
    })
}

#[test]
fn clamd_finds_malware_in_each_encoding_and_its_limits_are_not_clean() {
    in_network(|| {
        let _clamd = Filter::start("clamd", None);
        let world = World::start(CLAMD)?;
        let (server, archive) = (&world.server, |content: &[u8]| with_attachment("application/zip", "a.zip", content));
        let mut encrypted = zip("'Text' * 99");
        let directory = encrypted.windows(4).position(|bytes| bytes == b"PK\x01\x02").unwrap();
        (encrypted[6], encrypted[directory + 8]) = (1, 1);
        let nested: String =
            (0..1000).map(|at| format!("Content-Type: multipart/mixed; boundary=b{at}x\r\n\r\n--b{at}x\r\n")).collect();
        for (sent, expected) in [
            (text("Text"), "INBOX"),
            (text(MALWARE), "550 5.7.1"),
            (with_attachment("application/pdf", "a.pdf", MALWARE.as_bytes()), "550 5.7.1"),
            (archive(&zip(&format!("'{MALWARE}' * 9"))), "550 5.7.1"),
            (
                message("s@strict.example", &format!("Content-Type: message/rfc822\r\n\r\n{}", text(MALWARE))),
                "550 5.7.1",
            ),
            (archive(&encrypted), "quarantine"),
            (with_attachment("application/vnd.ms-excel", "a.xls", &workbook(0)), "INBOX"),
            (with_attachment("application/vnd.ms-excel", "a.xls", &workbook(1)), "quarantine"),
            (archive(&zip("'a' * 22 * 10**7")), "quarantine"),
            (message("s@strict.example", &format!("{nested}\r\nText")), "quarantine"),
            (text("Text"), "INBOX"),
        ] {
            expect(server, PERMITTED, &sent, expected);
        }
        server.cli(&["alias", "add", &address("postmaster"), &address("bob")], "")?;
        let (mut smtp, ann) = (Dialogue::submission(server.address("submission"), "ann")?, address("ann"));
        let reply = transaction(&mut smtp, &ann, &["bob"], &message(&ann, &format!("\r\n{MALWARE}")))?;
        ensure!(reply.starts_with("550 5.7.1"), "{reply}");
        let notice = world.newest("bob")?;
        ensure!(notice.contains(&format!("Submitted by: {ann}")) && notice.contains("127.0.0.1"), "{notice}");
        Ok(())
    });
}

#[test]
fn attachment_of_a_blocked_type_is_found_by_name_and_by_content() {
    in_network(|| {
        let world = World::start("")?;
        let program = [&b"MZ"[..], &[0; 58], &[64, 0, 0, 0], b"PE\0\0"].concat();
        let sent = |name, content| with_attachment("image/png", name, content);
        expect(&world.server, PERMITTED, &sent("a.exe", &program), "INBOX");
        policy(&world.server, "filter.blocked_types .EXE,js")?;
        wait("the rule applies", || Ok(outcome(&world.server, PERMITTED, &sent("a.png", &program))? == "quarantine"))?;
        expect(&world.server, PERMITTED, &sent("a.pdf.Js", b"Text"), "quarantine");
        expect(&world.server, PERMITTED, &sent("js.txt", b"Text"), "INBOX");
        Ok(())
    });
}

#[test]
fn rspamd_scores_mail_and_learns_from_moves() {
    in_network(|| {
        let _filters = ["redis", "rspamd"].map(|program| Filter::start(program, None));
        let password = tempfile::NamedTempFile::new()?;
        std::fs::write(&password, "training\n")?;
        let world =
            World::start(&format!("{RSPAMD}controller = '127.0.0.1:11334'\npassword_file = {:?}\n", password.path()))?;
        let server = &world.server;
        await_filters(server)?;
        for (first, expected) in [('X', "550 5.7.1"), ('Y', "Junk"), ('Z', "Junk")] {
            expect(server, PERMITTED, &text(&gtube(first)), expected);
        }
        let offer = "Cheap watches and miracle pills shipped discreetly today claim your exclusive winner bonus before midnight";
        let mut imap = Dialogue::imap(server.address("imap"), "ann")?;
        for (body, from, to) in [(offer, "INBOX", "Junk"), (ORDINARY, "Junk", "INBOX")] {
            imap.imap_ok(&format!("SELECT {from}"))?;
            for word in ["first", "second", "third"] {
                imap.append(from, text(&format!("{body} {word}")).as_bytes())?;
                imap.imap_ok(&format!("MOVE * {to}"))?;
            }
        }
        let trained = |class| format!("securanet_filter_trained_total{{filter=\"spam\",class=\"{class}\"}} 3\n");
        wait("rspamd is trained", || {
            let metrics = server.api()?.request("GET", "/metrics", None)?.1;
            Ok(metrics.contains(&trained("spam")) && metrics.contains(&trained("ham")))
        })?;
        policy(server, "filter.spam_reject_score 0")?;
        let (spam, ham) = (text(&format!("{offer} fourth")), text(&format!("{ORDINARY} fourth")));
        expect(server, PERMITTED, &spam, "Junk");
        await_output(server, &["trace", id_of(&spam)], &["junk for", "BAYES_SPAM", "filter.spam_junk_score"])?;
        expect(server, PERMITTED, &ham, "INBOX");
        ensure!(copy(server, "ann", &ham)?.1.contains("BAYES_HAM"));
        Ok(())
    });
}

#[test]
fn rspamd_and_opendkim_as_milters_agree_with_our_results() {
    in_network(|| {
        let world = World::start(&format!("{OPENDKIM}{RSPAMD_MILTER}"))?;
        let key = world.key("rsa");
        let _filters = ["redis", "rspamd", "opendkim"].map(|program| Filter::start(program, Some(&key)));
        let server = &world.server;
        await_filters(server)?;
        ensure!(send(server, PERMITTED, &["ann"], &text(&gtube('X')))?.starts_with("554 5.7.1"));
        let marked = text(&gtube('Y'));
        send(server, PERMITTED, &["ann"], &marked)?;
        ensure!(copy(server, "ann", &marked)?.1.contains("X-Spam: Yes\r\n"));
        // opendkim signs for this client.
        let plain = text("Text");
        send(server, [127, 0, 0, 7].into(), &["bob"], &plain)?;
        let signed = copy(server, "bob", &plain)?.1;
        expect(server, OTHER, &signed[signed.find("DKIM-Signature").unwrap()..], "INBOX");
        world.only_record()?;
        for domain in ["strict.example", "soft.example", "none.example", "a.broken"] {
            for client in [PERMITTED, OTHER] {
                let sender = format!("s@{domain}");
                let plain = || message(&sender, "\r\nText");
                let signed = || world.sign(&plain(), domain, RSA);
                let forwarder = "f@none.example";
                for (sender, sent) in [
                    (&*sender, plain()),
                    (&sender, signed()?),
                    (&sender, signed()? + "More\r\n"),
                    (forwarder, signed()?),
                ] {
                    world.send((client, "smtp"), sender, "ann", &sent)?;
                    compare(&copy(server, "ann", &sent)?.1, &rspamd_symbols(client, sender, &sent)?)?;
                }
            }
        }
        Ok(())
    });
}

fn rspamd_symbols(client: std::net::Ipv4Addr, sender: &str, message: &str) -> anyhow::Result<String> {
    let mut curl = Command::new("curl");
    curl.args(["-s", "--noproxy", "*", "--data-binary", "@-", "http://127.0.0.1:11333/checkv2"]);
    curl.args([format!("-HIP: {client}"), format!("-HFrom: {sender}"), "-HHelo: strict.example".to_owned()]);
    let reply: serde_json::Value = serde_json::from_str(&securanet_tests::server::must(curl, message)?)?;
    Ok(reply["symbols"].as_object().into_iter().flatten().map(|(name, _)| format!("{name} ")).collect())
}

/// Compares our results in a copy with opendkim's field and with rspamd's symbols.
fn compare(copy: &str, symbols: &str) -> anyhow::Result<()> {
    let ours = verdicts(&results_in(copy, &format!("mail.{DOMAIN}")));
    let [spf, dkim, dmarc] = ours.split(' ').collect::<Vec<_>>()[..] else { anyhow::bail!("{copy}") };
    let symbol = |result: &str, fail: &str, error: &str| match result {
        "pass" => "ALLOW".to_owned(),
        "none" => "NA".to_owned(),
        "fail" => fail.to_owned(),
        "temperror" => error.to_owned(),
        other => other.to_uppercase(),
    };
    let of_dmarc = symbol(dmarc, "POLICY_", "DNSFAIL").replace("ALLOW", "POLICY_ALLOW");
    let agrees = symbols.contains(&format!("R_SPF_{} ", symbol(spf, "FAIL", "DNSFAIL")))
        && symbols.contains(&format!("DMARC_{of_dmarc}"))
        && (dmarc == "pass") == symbols.contains("DMARC_POLICY_ALLOW");
    ensure!(agrees, "{ours}, but rspamd has {symbols}");
    // Without the key, the others do not compare the body hash.
    if dmarc == "temperror" {
        return Ok(());
    }
    ensure!(
        symbols.contains(&format!("R_DKIM_{} ", symbol(dkim, "REJECT", "TEMPFAIL"))),
        "{ours}, but rspamd has {symbols}"
    );
    ensure!(results_in(copy, "opendkim.example").starts_with(&format!("dkim={dkim}")), "{copy}");
    Ok(())
}
