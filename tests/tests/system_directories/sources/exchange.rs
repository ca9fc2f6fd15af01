//! One domain with mailboxes here and on Exchange.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::ensure;
use securanet_tests::{
    dialogue::Dialogue,
    real_ports::{program, wait},
    server::{Options, Server, must, run},
    sources::{Directory, WINDOWS_PASSWORD, user_dn, with_directories},
    test_network::Authority,
    wall_clock::WallClock,
};

use super::{
    gateway::*,
    postfix::{ADDRESS, Exchange, UNLISTED, route},
};

const OPTIONS: &str =
    "--server 127.0.0.1 --route exchange --exchange-network 127.0.0.25 --second-name here.corp.example";
const OUTSIDE: &str = "s@remote.example";
/// The ledger fails if no message arrives for this long.
const STALL: Duration = Duration::from_secs(120);

/// The company, and the subjects that each user must have.
struct Company {
    exchange: Exchange,
    /// The users whose mailbox is here, with their passwords.
    here: BTreeMap<u32, &'static str>,
    ledger: BTreeMap<u32, Vec<String>>,
}

impl Company {
    fn record(&mut self, users: impl IntoIterator<Item = u32>, subject: &str) {
        users.into_iter().for_each(|number| self.ledger.entry(number).or_default().push(subject.to_owned()));
    }

    /// Each user, and a stranger at each system, sends to all users and to the outermost of the nested groups.
    fn all_send_to_all(&mut self, nodes: &[Server], round: &str) -> anyhow::Result<()> {
        let all: Vec<String> = (1..=50).map(user).collect();
        for number in 1..=52 {
            let node = &nodes[number as usize % nodes.len()];
            let (mut smtp, from) = match (number, self.here.get(&number)) {
                (51, _) => (Dialogue::smtp(node.address("smtp"), "EHLO")?, OUTSIDE.to_owned()),
                (52, _) => (self.exchange.connect()?, OUTSIDE.to_owned()),
                (_, Some(password)) => (submission(node, &user(number), password)?.0, user(number)),
                (_, None) => (self.exchange.connect()?, user(number)),
            };
            let subjects = ["all", "group"].map(|to| format!("{round} {number} {to}"));
            send(&mut smtp, &from, &all, &subjects[0])?;
            send(&mut smtp, &from, &["everybody@corp.example".to_owned()], &subjects[1])?;
            self.record(1..=50, &subjects[0]);
            self.record(1..=6, &subjects[1]);
        }
        self.check(&nodes[0])
    }

    /// Waits until each user has exactly the recorded messages, in both systems together.
    fn check(&self, node: &Server) -> anyhow::Result<()> {
        for (number, expected) in &self.ledger {
            let mut imap = self.here.get(number).map(|password| session(node, &user(*number), password)).transpose()?;
            let (mut progress, mut found) = (Instant::now(), Vec::new());
            while found.len() < expected.len() && progress.elapsed() < STALL {
                sleep(Duration::from_millis(if found.is_empty() { 10 } else { 500 }));
                let mut all = self.exchange.mailbox(&format!("user{number}"));
                all.extend(imap.as_mut().map(headers).transpose()?.unwrap_or_default());
                let subject =
                    |text: &String| text.lines().find_map(|line| line.strip_prefix("Subject: ")).map(str::to_owned);
                let subjects: Vec<_> = all.iter().filter_map(subject).collect();
                progress = if subjects.len() > found.len() { Instant::now() } else { progress };
                found = subjects;
            }
            let [have, want] = [&found, expected].map(|subjects| subjects.iter().collect::<BTreeSet<_>>());
            let different: Vec<_> = have.symmetric_difference(&want).collect();
            ensure!(
                different.is_empty() && found.len() == expected.len(),
                "user{number} has {} of {}: {different:?}",
                found.len(),
                expected.len()
            );
        }
        let failed = status(node)?["groups"].as_array().unwrap().iter().any(|group| group["outbound"]["failed"] != 0);
        ensure!(!failed && !self.exchange.server.log().contains("status=bounced"), "mail has bounced");
        Ok(())
    }

    /// For a day, neither the controller nor Exchange responds.
    fn day_of_outage(&mut self, nodes: &mut [Server], controller: &Directory, clock: &WallClock) -> anyhow::Result<()> {
        controller.signal("STOP")?;
        let route_to_exchange = |kind: &str| {
            let line = format!("route replace {kind} table local");
            must(program("ip", &line.split(' ').collect::<Vec<_>>()), "")
        };
        route_to_exchange(&format!("unreachable {ADDRESS}"))?;
        for hours in [0, 4, 24] {
            // Running nodes would take the step for a wrong clock.
            nodes.iter_mut().for_each(Server::kill);
            clock.set(hours * 3600)?;
            nodes.iter_mut().try_for_each(Server::begin)?;
            wait("the nodes accept mail", || {
                Ok(nodes.iter().all(Server::is_ready) && rcpt(&nodes[1], &user(2))?.starts_with("250"))
            })?;
            let subject = format!("outage {hours}");
            let mut smtp = Dialogue::smtp(nodes[1].address("smtp"), "EHLO")?;
            send(&mut smtp, OUTSIDE, &(1..50).map(user).collect::<Vec<_>>(), &subject)?;
            self.record(1..50, &subject);
            let mut imap = session(&nodes[1], &user(2), WINDOWS_PASSWORD)?;
            wait("mail for users here continues", || Ok(headers(&mut imap)?.concat().contains(&subject)))?;
        }
        expect_login(&nodes[1], &user(50), WINDOWS_PASSWORD, LATER)?;
        ensure!(!self.exchange.mailbox("user21").concat().contains("outage"));
        controller.signal("CONT")?;
        route_to_exchange(&format!("local {ADDRESS} dev lo"))?;
        wait("the queue is empty", || {
            nodes[0].try_cli(&["queue", "retry", "--all"], "")?;
            Ok(self.exchange.mailbox("user49").concat().matches("Subject: outage").count() == 3)
        })?;
        wait("the controller is used again", || Ok(nodes[1].log().contains("source available again")))
    }

    fn move_here(&mut self, controller: &Directory, node: &Server, number: u32) -> anyhow::Result<()> {
        let target = format!("SMTP:user{number}@here.corp.example");
        controller.set(&user_dn(number), &[("msExchMailboxGuid", ""), ("targetAddress", &target)])?;
        self.here.insert(number, WINDOWS_PASSWORD);
        wait("the user has mailboxes", || Ok(node.try_cli(&["account", "show", &user(number)], "")?.status.success()))
    }
}

#[test]
fn each_message_arrives_once_through_moves_and_outages() {
    with_directories(|| {
        let (controller, authority, clock) = (Directory::controller()?, Authority::new(), WallClock::new(0)?);
        let mut nodes =
            three_sites(&Options { config: route(&authority), wrapper: clock.wrapper(), ..Options::default() })?;
        add_source(&nodes[0], &controller, OPTIONS)?;
        nodes[0].cli(&["source", "sync", "corp"], "")?;
        let exchange = Exchange::start(&controller, &authority, nodes[0].port("smtp"), false)?;
        let here = (2..=50).step_by(2).map(|number| (number, WINDOWS_PASSWORD)).collect();
        let mut company = Company { exchange, here, ledger: BTreeMap::new() };
        company.all_send_to_all(&nodes, "first")?;
        (1..20).step_by(2).try_for_each(|number| company.move_here(&controller, &nodes[0], number))?;
        company.all_send_to_all(&nodes, "second")?;

        nodes[2].kill();
        controller.set(&user_dn(50), &[("userAccountControl", "514")])?;
        controller.set_password(&user_dn(48), "Next.Pa55")?;
        controller.set(&user_dn(46), &[("proxyAddresses", "SMTP:married@corp.example|smtp:user46@corp.example")])?;
        wait("the changes have arrived", || Ok(rcpt(&nodes[0], "married@corp.example")?.starts_with("250")))?;
        expect_login(&nodes[1], &user(50), WINDOWS_PASSWORD, DISABLED)?;
        expect_login(&nodes[1], &user(48), WINDOWS_PASSWORD, REFUSED)?;
        company.ledger.remove(&50);
        company.here.insert(48, "Next.Pa55");

        company.day_of_outage(&mut nodes[..2], &controller, &clock)?;
        company.check(&nodes[1])?;
        ensure!(
            !controller.search(&["-b", DOMAIN_DN, "(lockoutTime>=1)", "dn"])?.contains("dn:"),
            "an account is locked"
        );
        Ok(())
    });
}

/// The reply to RCPT from an address.
fn rcpt_from(from: Ipv4Addr, server: &Server, to: &str) -> anyhow::Result<String> {
    let mut smtp = Dialogue::connect_from(from, server.address("smtp"), STALL)?;
    smtp.reply()?;
    smtp.expect("EHLO ex1.corp.example", "250")?;
    smtp.expect("MAIL FROM:<user3@corp.example>", "250")?;
    smtp.say(&format!("RCPT TO:<{to}>"))
}

#[test]
fn mail_for_exchange_is_relayed_unchanged_and_never_loops() {
    with_directories(|| {
        let (controller, authority) = (Directory::controller()?, Authority::new());
        let server = Server::start_with(Options { config: route(&authority), ..Options::default() }, &[])?;
        add_source(&server, &controller, OPTIONS)?;
        server.cli(&["source", "sync", "corp"], "")?;
        let exchange = Exchange::start(&controller, &authority, server.port("smtp"), false)?;
        let old = |number| {
            format!(
                "IMCEAEX-_o=Corp_ou=Exchange+20Administrative+20Group+20+28FYDIBOHF23SPDLT+29_cn=Recipients_cn=user{number}-old@corp.example"
            )
        };
        send(
            &mut Dialogue::smtp(server.address("smtp"), "EHLO")?,
            OUTSIDE,
            &["p.number1@corp.example".to_owned(), old(2), old(3)],
            "outside",
        )?;
        send(&mut exchange.connect()?, &user(1), &[old(2)], "inside")?;
        let mut imap = session(&server, &user(2), WINDOWS_PASSWORD)?;
        wait("all have arrived", || {
            Ok(headers(&mut imap)?.len() == 2
                && ["user1", "user3"].iter().all(|name| exchange.mailbox(name).len() == 1))
        })?;
        let relayed = exchange.mailbox("user1").concat();
        ensure!(
            relayed.starts_with("Return-Path: <s@remote.example>\nX-Original-To: p.number1@corp.example"),
            "{relayed}"
        );
        ensure!(
            relayed.matches("Delivered-To").count() == 1
                && relayed.contains("with ESMTPS")
                && !relayed.contains("X-MS-"),
            "{relayed}"
        );
        ensure!(
            headers(&mut imap)?
                .iter()
                .all(|header| header.contains("X-MS-Exchange-Organization") == header.contains("Subject: inside"))
        );

        // The DSN for a sender on Exchange takes the route too.
        let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO")?;
        for line in ["MAIL FROM:<user5@corp.example>", "RCPT TO:<user2@corp.example> NOTIFY=SUCCESS"] {
            smtp.expect(line, "250")?;
        }
        smtp.expect("DATA", "354")?;
        smtp.send_data(b"Subject: report\r\n\r\nx\r\n")?;
        wait("the DSN has arrived", || Ok(exchange.mailbox("user5").concat().contains("Action: delivered")))?;

        ensure!(rcpt(&server, UNLISTED)?.starts_with("550 5.1.1"));
        ensure!(rcpt_from(ADDRESS, &server, &user(1))?.starts_with("550 5.4.6"));
        ensure!(problems(&server)?.concat().contains("Exchange sends mail for user1@corp.example here"));
        controller.set(&user_dn(1), &[("mail", ""), ("proxyAddresses", ""), ("msExchMailboxGuid", "")])?;
        wait("mail is deferred during the move", || Ok(rcpt(&server, &user(1))?.starts_with("451 4.2.1")))?;
        ensure!(problems(&server)?.is_empty());
        controller.signal("STOP")?;
        ensure!(
            rcpt_from(ADDRESS, &server, &user(3))?.starts_with("451 4.4.3")
                && rcpt(&server, &user(3))?.starts_with("250")
        );
        ensure!(
            server
                .cli(&["source", "routing", "corp"], "")?
                .contains("-AddressSpaces 'corp.example','here.corp.example'")
        );
        Ok(())
    });
}

#[test]
fn group_reaches_members_outside_of_the_base_and_only_submitted_mail_is_trusted() {
    with_directories(|| {
        let (controller, authority) = (Directory::controller()?, Authority::new());
        let trusted = format!(
            "[[delivery.routing.routes]]\nname = 'users'\nrecipient_domains = ['corp.example']\nhosts = ['[{ADDRESS}]:25']\n\
             helo_name = 'trusted.corp.example'\n"
        );
        let server = Server::start_with(Options { config: route(&authority) + &trusted, ..Options::default() }, &[])?;
        let [inner, far, board] =
            ["CN=inner", r"CN=Far\, Away", "CN=board,OU=Company"].map(|name| format!("{name},{DOMAIN_DN}"));
        controller.modify(&format!(
            "dn: {far}\nchangetype: add\nobjectClass: user\nproxyAddresses: SMTP:printer@corp.example\nmsExchMailboxGuid: 1\n\n\
             dn: {inner}\nchangetype: add\nobjectClass: group\nmember: {far}\n\n\
             dn: {board}\nchangetype: add\nobjectClass: group\nmail: board@corp.example\nmsExchRequireAuthToSendTo: TRUE\nmember: {}\n\n\
             dn: CN=project,OU=Company,{DOMAIN_DN}\nchangetype: add\nobjectClass: group\nmail: project@corp.example\n\
             member: {inner}\nmember: {board}\n",
            user_dn(1)
        ))?;
        add_source(&server, &controller, &format!("{OPTIONS} --base OU=Company,{DOMAIN_DN} --trusted-route users"))?;
        ensure!(failure(&server, &["source", "set", "corp", "--route", "users"], "")?.contains("two different routes"));
        server.cli(&["source", "sync", "corp"], "")?;
        let exchange = Exchange::start(&controller, &authority, server.port("smtp"), false)?;
        let project = ["project@corp.example".to_owned()];
        let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO")?;
        for line in ["MAIL FROM:<s@remote.example>", "RCPT TO:<project@corp.example> NOTIFY=SUCCESS"] {
            smtp.expect(line, "250")?;
        }
        smtp.expect("DATA", "354")?;
        smtp.send_data(b"Subject: outside\r\n\r\nx\r\n")?;
        wait("the outsider's message has arrived", || Ok(exchange.mailbox("printer").len() == 1))?;
        send(&mut submission(&server, &user(2), WINDOWS_PASSWORD)?.0, &user(2), &project, "inside")?;
        wait("both have arrived", || {
            Ok(exchange.mailbox("printer").len() == 2 && !exchange.mailbox("user1").is_empty())
        })?;
        ensure!(!exchange.mailbox("user1").concat().contains("Subject: outside"));
        for message in exchange.mailbox("printer") {
            ensure!(message.contains("from trusted.corp.example") == message.contains("Subject: inside"), "{message}");
        }
        let routing = server.cli(&["source", "routing", "corp"], "")?;
        ensure!(
            routing.contains(":2526' -RemoteIPRanges $gateways -AuthMechanism Tls,ExternalAuthoritative"),
            "{routing}"
        );
        Ok(())
    });
}

#[test]
fn unknown_address_is_verified_at_an_exchange_that_rejects_made_up_ones() {
    with_directories(|| {
        let (controller, authority) = (Directory::controller()?, Authority::new());
        let server = Server::start_with(Options { config: route(&authority), ..Options::default() }, &[])?;
        add_source(&server, &controller, OPTIONS)?;
        let set = ["policy", "set", "source.verify_recipients", "true", "--domain", "corp.example"];
        let exchange = Exchange::start(&controller, &authority, server.port("smtp"), false)?;
        ensure!(failure(&server, &set, "")?.contains("advises against recipient filtering on Mailbox servers"));
        drop(exchange);
        let exchange = Exchange::start(&controller, &authority, server.port("smtp"), true)?;
        server.cli(&set, "")?;
        send(&mut Dialogue::smtp(server.address("smtp"), "EHLO")?, OUTSIDE, &[UNLISTED.to_owned()], "verified")?;
        wait("it has arrived", || Ok(exchange.mailbox("printer").len() == 1))?;
        ensure!(rcpt(&server, "typo@corp.example")?.starts_with("550 5.1.1"));
        ensure!(rcpt_from(ADDRESS, &server, UNLISTED)?.starts_with("550 5.1.1"));
        drop(exchange);
        for (address, cached) in [(UNLISTED, "250"), ("typo@corp.example", "550"), ("other@corp.example", "451 4.4.1")]
        {
            ensure!(rcpt(&server, address)?.starts_with(cached), "{address}");
        }
        Ok(())
    });
}

#[test]
fn exchange_is_recognised_by_its_certificate() {
    with_directories(|| {
        let (controller, authority) = (Directory::controller()?, Authority::new());
        let listener =
            "[[listener]]\nname = 'mx'\nprotocol = 'smtp'\naddress = '127.0.0.1:25'\nclient_certificates = true\n";
        let server = Server::start_with(Options { config: route(&authority) + listener, ..Options::default() }, &[])?;
        let [own, other] = ["ex1.corp.example", "pc.corp.example"].map(|name| authority.issue(&[name]));
        let mut openssl = program("openssl", &["x509", "-noout", "-fingerprint", "-sha256", "-in"]);
        openssl.arg(&own.0);
        let printed = must(openssl, "")?;
        let fingerprint = printed.rsplit('=').next().unwrap_or_default();
        add_source(
            &server,
            &controller,
            &format!("--server 127.0.0.1 --route exchange --exchange-certificate {fingerprint}"),
        )?;
        server.cli(&["source", "sync", "corp"], "")?;
        for ((certificate, key), expected) in [(own, "550 5.4.6"), (other, "250 2.1.5")] {
            let mut swaks =
                program("swaks", &["-s", "127.0.0.1", "-f", OUTSIDE, "-t", &user(1), "-q", "RCPT", "--tls"]);
            swaks.arg("--tls-cert").arg(certificate).arg("--tls-key").arg(key);
            let dialogue = String::from_utf8(run(swaks, "")?.stdout)?;
            ensure!(dialogue.contains(expected), "{dialogue}");
        }
        Ok(())
    });
}
