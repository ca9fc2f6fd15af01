//! What other servers require of our mail: `securanet domain check`, signatures, and their refusals.

use anyhow::ensure;
use securanet_tests::{
    dialogue::Dialogue,
    filters::Filter,
    mock_smtp::{Behaviour, MockSmtpServer, Stage},
    server::DOMAIN,
};

use super::{
    filters::{OPENDKIM, await_filters},
    mailboxes::{PATIENCE, await_output, copy, send},
    world::{OTHER, in_network, results_in, serve, server},
};

#[test]
fn records_of_domain_dns_pass_and_each_problem_is_named() {
    in_network(|| {
        let server = server("")?;
        let check = |words: &[&str]| {
            let output = server.try_cli(&[&["domain", "check", DOMAIN], words].concat(), "")?;
            anyhow::Ok((output.status.code(), String::from_utf8(output.stdout)?))
        };
        let host = format!("mail.{DOMAIN}. A 192.0.2.25\n");
        let dns = serve(&host, "25.2.0.192.in-addr PTR other.example.\n");
        let (status, text) = check(&[])?;
        let problems = [
            "SPF 192.0.2.25: there is no SPF",
            "PTR 192.0.2.25: no PTR",
            "securanet dkim add",
            "no valid record at _dmarc.",
        ];
        ensure!(status == Some(1) && problems.iter().all(|problem| text.contains(problem)), "{text}");
        drop(dns);

        server.cli(&["dkim", "add", DOMAIN], "")?;
        let records = host + &server.cli(&["domain", "dns", DOMAIN], "")?;
        let dns = serve(&records.replace("; p=", "; p=AAAA"), "");
        let text = check(&[])?.1;
        ensure!(
            text.matches("another key is published").count() == 2 && text.contains("securanet dkim activate"),
            "{text}"
        );
        drop(dns);

        let _dns = serve(&records, &format!("25.2.0.192.in-addr PTR mail.{DOMAIN}.\n"));
        server.cli(&["dkim", "activate", DOMAIN], "")?;
        let (status, text) = check(&[])?;
        ensure!(status == Some(0) && text.lines().count() == 5, "{text}");
        ensure!(check(&["--address", "2001:db8::1"])?.1.contains("the result is fail: add ip6:2001:db8::1"));
        Ok(())
    });
}

#[test]
fn status_names_a_domain_whose_records_are_missing() {
    in_network(|| {
        let _dns = serve(&format!("mail.{DOMAIN}. A 192.0.2.25\n"), "");
        let server = server("")?;
        // Reserved names are not checked.
        server.cli(&["domain", "add", "corp.world"], "")?;
        let status = await_output(&server, &["status"], &["securanet domain check corp.world"])?;
        ensure!(!status.contains(&format!("check {DOMAIN}")), "{status}");
        Ok(())
    });
}

#[test]
fn opendkim_verifies_our_signature_and_trace_explains_the_refusal_of_a_provider() {
    in_network(|| {
        let remote = MockSmtpServer::start(|_| Behaviour::Accept);
        let server = server(&format!("{}{OPENDKIM}listeners = ['smtp']\n", remote.route()))?;
        server.cli(&["dkim", "add", DOMAIN], "")?;
        let _dns = serve(&server.cli(&["domain", "dns", DOMAIN], "")?, "");
        let _opendkim = Filter::start("opendkim", None);
        server.cli(&["dkim", "activate", DOMAIN], "")?;
        await_filters(&server)?;
        let mut smtp = Dialogue::submission(server.address("submission"), "ann")?;
        smtp.submit("ann", "x@mock.example", "1@test.example")?;
        remote.await_received(1, PATIENCE);
        let signed = &remote.received()[0].text;
        send(&server, OTHER, &["bob"], signed)?;
        let (mailbox, stored) = copy(&server, "bob", signed)?;
        ensure!(mailbox == "INBOX" && results_in(&stored, "opendkim.example").contains("dkim=pass"), "{stored}");

        remote.set_behaviour(|_| Behaviour::Reply(Stage::Dot, "550 5.7.515 Access denied"));
        remote.await_idle(PATIENCE);
        smtp.submit("ann", "x@mock.example", "2@test.example")?;
        await_output(&server, &["trace", "<2@test.example>"], &["large senders need SPF, DKIM and DMARC"]).map(drop)
    });
}
