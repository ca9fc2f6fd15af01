//! `securanet domain check`

use anyhow::ensure;
use securanet_tests::server::DOMAIN;

use crate::{
    mailboxes::await_output,
    world::{in_network, serve, server},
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
