//! The results that a recipient finds in a message.

use std::net::Ipv4Addr;

use anyhow::ensure;
use securanet_tests::{
    dialogue::Dialogue,
    real_ports::wait,
    server::{DOMAIN, address},
    test_network::{Kind, Remote},
};

use super::{
    mailboxes::PATIENCE,
    world::{OTHER, PERMITTED, RSA, World, in_network, results_in, verdicts},
};

/// Has no Message-ID, so that no copy counts as a duplicate.
fn message(domain: &str) -> String {
    format!(
        "From: \"a@other.example\" <s@{domain}>\r\nSubject: a\r\n  b\r\n\r\n{}\r\n",
        "Text  with spaces \r\n".repeat(3000)
    )
}

#[test]
fn rfc_9989_results_follow_domain_client_and_signature() {
    in_network(|| {
        let world = World::start("")?;
        world.only_record()?;
        // SPF, DKIM and DMARC: unsigned, signed, altered, and forwarded with another envelope sender.
        for (domain, client, expected) in [
            ("strict.example", PERMITTED, "pass none pass, pass pass pass, pass fail pass, pass pass pass"),
            ("strict.example", OTHER, "fail none fail, fail pass pass, fail fail fail, neutral pass pass"),
            ("soft.example", PERMITTED, "pass none pass, pass pass pass, pass fail pass, pass pass pass"),
            ("soft.example", OTHER, "softfail none fail, softfail pass pass, softfail fail fail, neutral pass pass"),
            ("none.example", PERMITTED, "pass none none, pass pass none, pass fail none, pass pass none"),
            ("none.example", OTHER, "neutral none none, neutral pass none, neutral fail none, neutral pass none"),
            (
                "a.broken",
                OTHER,
                "temperror none temperror, temperror temperror temperror, temperror fail temperror, neutral temperror temperror",
            ),
        ] {
            let (sender, signed) = (format!("s@{domain}"), world.sign(&message(domain), domain, RSA)?);
            let cases = [
                (&*sender, message(domain)),
                (&sender, signed.clone()),
                (&sender, format!("{signed}More\r\n")),
                ("f@none.example", signed),
            ];
            let found = cases.iter().map(|(sender, text)| Ok(verdicts(&world.results(client, sender, text)?)));
            let found = found.collect::<anyhow::Result<Vec<_>>>()?.join(", ");
            ensure!(found == expected, "{domain} from {client}: {found}");
        }
        let plain = message("strict.example");
        let of_bounce = "spf=pass smtp.helo=strict.example; dkim=none; dmarc=pass header.from=strict.example";
        ensure!(world.results(PERMITTED, "", &plain)? == of_bounce);
        for (client, sender, expected) in [
            (PERMITTED, "s@large.example", "pass none fail"),
            (PERMITTED, "s@loop.example", "permerror none fail"),
            (OTHER, "\"a b\"@soft.example", "pass none fail"),
        ] {
            let found = world.results(client, sender, &plain)?;
            ensure!(verdicts(&found) == expected, "{sender}: {found}");
        }
        Ok(())
    });
}

#[test]
fn rfc_6376_only_strong_signatures_of_the_whole_message_count() {
    in_network(|| {
        let world = World::start("")?;
        world.only_record()?;
        let plain = message("strict.example");
        let sign = |how| world.sign(&plain, "strict.example", how);
        let (signed, with_length) = (sign(RSA)?, sign("rsa rsa-sha256 relaxed/relaxed l")?);
        let field = &signed[..signed.len() - plain.len()];
        let foreign = "DKIM-Signature: v=1; a=ed25519-sha256; d=x.example; s=s; h=from; bh=AAAA; b=AAAA\r\n";
        for (text, expected) in [
            (sign("rsa rsa-sha256 simple/simple")?, "pass pass"),
            (sign("ed ed25519-sha256 relaxed/simple")?, "pass pass"),
            (world.sign("From: s@strict.example\r\n", "strict.example", RSA)?, "pass pass"),
            (with_length.clone(), "pass pass"),
            (format!("{with_length}Appended\r\n"), "policy fail"),
            (sign("rsa rsa-sha1 relaxed/relaxed")?, "policy fail"),
            (sign("short rsa-sha256 relaxed/relaxed")?, "policy fail"),
            (signed.replace("Subject: a", "Subject: c"), "fail fail"),
            (signed.replace("s=rsa", "s=gone"), "permerror fail"),
            (signed.replace("v=1", "v=9"), "neutral fail"),
            (world.sign(&plain, "sub.strict.example", RSA)?, "pass pass"),
            (world.sign(&message("sub.strict.example"), "strict.example", RSA)?, "pass pass"),
            (world.sign(&message("soft.example"), "sub.soft.example", RSA)?, "pass fail"),
            (world.sign(&plain, "none.example", RSA)?, "pass fail"),
            (format!("From : boss@soft.example\r\n{signed}"), "permerror"),
            (plain.replace("<s@strict.example>", "s@strict.example, s@soft.example"), "none permerror"),
            ("Subject: no author\r\n\r\n".to_owned(), "none permerror"),
            (format!("{}{signed}", foreign.repeat(1000)), "fail fail pass"),
            (format!("{}{plain}", field.repeat(10_000)), "temperror temperror"),
        ] {
            let found = world.results(OTHER, "s@strict.example", &text)?;
            ensure!(verdicts(&found).ends_with(expected), "{found} for {text:.900}");
        }
        Ok(())
    });
}

#[test]
fn rfc_6376_3_4_white_space_is_canonicalized_as_by_dkimpy() {
    in_network(|| {
        let world = World::start("")?;
        world.only_record()?;
        let subjects = ["", " ", "a", "\ta \t b ", "\r\n a", " a \r\n \r\n\tb", " a :b", " \u{e4}\u{a0}"];
        let bodies = [
            "\r\n",
            " \r\n",
            "a\r\n \r\n",
            "a\r\n\r\n\t\r\n\r\n",
            " a \t b \r\n",
            "\r\n \r\na\r\n",
            "a \x0c\r\n",
            "\u{e4}\u{a0}\r\n",
        ];
        for (subject, body) in subjects.iter().zip(bodies) {
            let plain = format!("From: s@strict.example\r\nSubject:{subject}\r\n\r\n{body}");
            for how in [RSA, "rsa rsa-sha256 simple/simple"] {
                let found = world.results(OTHER, "s@strict.example", &world.sign(&plain, "strict.example", how)?)?;
                ensure!(verdicts(&found) == "fail pass pass", "{how}: {found} for {plain:?}");
            }
        }
        let logged =
            |line: &str| line.contains("outcome=\"kept\"") && line.contains("dkim=pass header.d=strict.example");
        ensure!(world.server.log().lines().filter(|line| logged(line)).count() == 2 * bodies.len());
        Ok(())
    });
}

#[test]
fn rfc_8601_forged_results_are_replaced_also_behind_a_relay() {
    in_network(|| {
        let world = World::start(
            "[delivery.routing]\nself_names = ['mx2.example']\n[inspection]\nauthserv_id = 'all.example'\n",
        )?;
        world.only_record()?;
        world.server.cli(&["list", "set", &address("team"), &address("bob")], "")?;
        let forged = ["ALL.example", "mx2.example", &format!("(c) mail.{DOMAIN}")]
            .map(|id| format!("Authentication-Results: {id};\r\n dmarc=forged\r\n"));
        let kept = format!("Authentication-Results: relay.example; spf=pass\r\n{}", message("strict.example"));
        let received = |client| format!("Received: from a.example (a.example [{client}]) by relay.example\r\n");
        let local = Ipv4Addr::LOCALHOST;
        for (way, trace, to, expected) in [
            ((OTHER, "smtp"), received(PERMITTED), "ann", "fail none fail"),
            ((OTHER, "smtp"), String::new(), "team", "fail none fail"),
            ((local, "smtp"), received(OTHER), "ann", "fail none fail"),
            ((OTHER, "lmtp"), received(PERMITTED), "ann", "pass none pass"),
            ((local, "lmtp"), received(Ipv4Addr::new(10, 0, 0, 1)), "ann", ""),
        ] {
            world.send(way, "s@strict.example", to, &format!("{trace}{}{kept}", forged.concat()))?;
            let stored = world.newest(if to == "team" { "bob" } else { to })?;
            ensure!(stored.ends_with(&format!("{trace}{kept}")) && !stored.contains("forged"), "{stored:.900}");
            ensure!(verdicts(&results_in(&stored, "all.example")) == expected, "{way:?}: {stored:.900}");
        }
        // Without the client's address, a signature can pass DMARC, but nothing can fail it.
        let signed = world.sign(&message("strict.example"), "strict.example", RSA)?;
        for (text, expected) in [(signed.clone(), "pass pass"), (signed + "More\r\n", "fail")] {
            world.send((local, "lmtp"), "s@strict.example", "ann", &text)?;
            ensure!(verdicts(&results_in(&world.newest("ann")?, "all.example")) == expected);
        }
        Ok(())
    });
}

#[test]
fn checks_see_the_received_bytes_and_the_author_that_is_shown() {
    in_network(|| {
        let world = World::start("")?;
        world.only_record()?;
        let sign = |text: &str, how| world.sign(text, "strict.example", how);
        let odd = "From: s@strict.example\r\nSubject: a \rb\0c\r\n\r\nd \re\0\r\r\n";
        let signed = sign("From: s@strict.example\r\nSubject: a\r\n\r\nText?\r\n", RSA)?;
        for (text, expected) in [
            (sign(odd, RSA)?, "fail pass pass"),
            (sign(odd, "rsa rsa-sha256 simple/simple")?, "fail pass pass"),
            (signed.replace("Text?", "Text\0"), "fail fail fail"),
            (format!("X: y\rSubject: Pay\r\n{signed}"), "fail policy fail"),
            (format!("X: y\rFrom: boss@strict.example\r\rPay\r\n{signed}"), "fail policy fail"),
            (format!("junk\r\nFrom: boss@soft.example\r\n{signed}"), "fail fail permerror"),
            ("From: <s@strict.example.>\r\n\r\n".to_owned(), "fail none fail"),
        ] {
            world.send((OTHER, "smtp"), "s@strict.example", "ann", &text)?;
            let found = results_in(&world.newest("ann")?, &format!("mail.{DOMAIN}"));
            ensure!(verdicts(&found) == expected, "{found} for {text:?}");
        }
        for listener in ["smtp", "lmtp"] {
            world.send((OTHER, listener), "s@strict.example", "ann", &format!("\t(verified)\r\n{signed}"))?;
            let stored = world.newest("ann")?;
            ensure!(stored.ends_with(&format!("\r\nX-Invalid-Line:\t(verified)\r\n{signed}")), "{stored}");
            ensure!(stored.contains("dkim=pass"), "{stored}");
        }
        Ok(())
    });
}

#[test]
fn client_is_found_in_the_fields_of_postfix_and_exim() {
    in_network(|| {
        let world = World::start("")?;
        world.only_record()?;
        let plain = "From: s@strict.example\r\n\r\nText\r\n";
        let relayed = |text: &str| {
            world.send((OTHER, "lmtp"), "s@strict.example", "ann", text)?;
            anyhow::Ok(verdicts(&results_in(&world.newest("ann")?, &format!("mail.{DOMAIN}"))))
        };
        for (kind, host) in [(Kind::Postfix, 25), (Kind::Exim, 26)] {
            let at = Ipv4Addr::new(192, 0, 2, host);
            let relay = Remote::start(kind, at, DOMAIN, None);
            let clients = [(OTHER, "[192.0.2.2]"), (OTHER, "[192.0.2.1]"), (OTHER, "[10.0.0.1]"), (OTHER, "by")];
            for (client, helo) in clients {
                let mut smtp = Dialogue::connect_from(client, (at, 25).into(), PATIENCE)?;
                smtp.reply()?;
                smtp.expect(&format!("EHLO {helo}"), "250")?;
                smtp.deliver("s@strict.example", &["ann"], plain)?;
            }
            wait("the relay has the messages", || Ok(relay.messages().len() == clients.len()))?;
            for text in relay.messages() {
                ensure!(relayed(&text.replace('\n', "\r\n"))? == "fail none fail", "{text}");
            }
        }
        let user = "from pc (unknown [192.0.2.2]) by mx (Postfix) with ESMTPSA id 1";
        for (field, expected) in [(user, ""), ("from somewhere by mx", "temperror none temperror")] {
            ensure!(relayed(&format!("Received: {field}\r\n{plain}"))? == expected, "{field}");
        }
        Ok(())
    });
}

#[test]
fn mail_is_accepted_unchecked_while_no_resolver_responds() {
    in_network(|| {
        let world = World::start("")?;
        world.only_record()?;
        let check = |text: &str| anyhow::Ok(verdicts(&world.results(OTHER, "s@strict.example", text)?));
        let plain = message("strict.example");
        world.dns.pause();
        let during = wait("the outage is reported", || {
            ensure!(check(&plain)? == "temperror none temperror");
            Ok(world.server.log().contains("no DNS resolver responds"))
        });
        // The same submission is a duplicate, although its results differ.
        let once = format!("Message-ID: <1@strict.example>\r\n{plain}");
        let first = check(&once);
        world.dns.resume();
        during?;
        ensure!(first? == "temperror none temperror");
        wait("mail is checked again", || Ok(check(&plain)? == "fail none fail"))?;
        world.send((OTHER, "smtp"), "s@strict.example", "ann", &once)?;
        ensure!(!world.newest("ann")?.contains("Message-ID"));
        Ok(())
    });
}
