//! Results, ARC seals and List-Unsubscribe on mail that leaves again, and ARC on mail that arrives.

use anyhow::{Context, ensure};
use securanet_tests::{
    contacts::LISTENERS,
    mock_smtp::{Behaviour, MockSmtpServer},
    real_ports::{program, wait},
    server::{DOMAIN, address, must},
};

use super::{
    mailboxes::{LOCAL, PATIENCE, copy, expect, outcome, policy, send, text},
    world::{OTHER, PERMITTED, World, in_network, results_in, tool},
};

#[test]
fn rfc_8617_forwarded_mail_has_the_real_results_and_a_seal_that_dkimpy_verifies() {
    in_network(|| {
        let remote = MockSmtpServer::start(|_| Behaviour::Accept);
        let world = World::start(&remote.route())?;
        let (server, id) = (&world.server, format!("mail.{DOMAIN}"));
        server.cli(&["dkim", "add", DOMAIN], "")?;
        let records = server.cli(&["domain", "dns", DOMAIN], "")?;
        server.cli(&["dkim", "activate", DOMAIN], "")?;
        server.cli(&["forward", "set", &address("ann"), "--to", "ann@mock.example"], "")?;
        let forged = format!("Authentication-Results: {id}; dmarc=forged\r\n{}", text("Text"));
        let sealed = world.seal(&text("Text"), "none.example")?;
        let records = records + &world.published;
        for (number, sent) in [forged, sealed].iter().enumerate() {
            ensure!(send(server, PERMITTED, &["ann"], sent)?.starts_with("250"));
            remote.await_received(number + 1, PATIENCE);
            let forwarded = &remote.received()[number].text;
            ensure!(results_in(forwarded, &id).contains("dmarc=pass") && !forwarded.contains("forged"), "{forwarded}");
            ensure!(forwarded.contains(&format!("ARC-Seal: i={};", number + 1)), "{forwarded}");
            ensure!(tool(&["verify-arc", &records], forwarded)? == "pass", "{forwarded}");
            ensure!(tool(&["verify-arc", &records], &format!("{forwarded}More\r\n"))? == "fail");
        }
        Ok(())
    });
}

#[test]
fn rfc_8617_only_a_valid_seal_of_a_trusted_forwarder_overrides_dmarc() {
    in_network(|| {
        let world = World::start("")?;
        let (server, sealed) = (&world.server, |domain| world.seal(&text("Text"), domain));
        let sent = sealed("none.example")?;
        expect(server, OTHER, &sent, "Junk");
        ensure!(copy(server, "ann", &sent)?.1.contains("arc=pass"));
        policy(server, "filter.trusted_sealers none.example")?;
        wait("the sealer is trusted", || Ok(outcome(server, OTHER, &sealed("none.example")?)? == "INBOX"))?;
        expect(server, OTHER, &sealed("soft.example")?, "Junk");
        let altered = sealed("none.example")? + "More\r\n";
        expect(server, OTHER, &altered, "Junk");
        ensure!(copy(server, "ann", &altered)?.1.contains("arc=fail"));
        Ok(())
    });
}

#[test]
fn rfc_8058_external_member_leaves_a_list_with_one_click() {
    in_network(|| {
        let remote = MockSmtpServer::start(|_| Behaviour::Accept);
        let mut world = World::start(&remote.route())?;
        let (server, list) = (&mut world.server, address("team"));
        server.cli(&["list", "set", &list, &address("bob"), "x@mock.example", "y@mock.example"], "")?;
        send(server, LOCAL, &["team"], &text("Text"))?;
        remote.await_received(1, PATIENCE);
        remote.await_idle(PATIENCE);
        ensure!(remote.received()[0].text.contains("List-Unsubscribe: <mailto:"));
        server.terminate()?;
        server.set_config(&(remote.route() + LISTENERS));
        server.restart()?;
        let sent = text("Text");
        send(server, LOCAL, &["team"], &sent)?;
        ensure!(!copy(server, "bob", &sent)?.1.contains("List-Unsubscribe"));
        remote.await_received(3, PATIENCE);
        let of_x =
            remote.received().into_iter().rfind(|one| one.to == ["<x@mock.example>"]).context("no own copy")?.text;
        ensure!(of_x.contains("List-Unsubscribe-Post: List-Unsubscribe=One-Click\r\n"));
        let link = of_x.lines().find_map(|line| line.strip_prefix("List-Unsubscribe: <https://")?.strip_suffix('>'));
        let path = link.and_then(|link| link.split_once('/')).context("no link")?.1;
        let open = |path: &str, words: &[&str]| {
            let url = format!("https://127.0.0.1:{}/{path}", server.port("https"));
            must(program("curl", &[&["-ks", "--noproxy", "*", &url], words].concat()), "")?;
            server.cli(&["list", "list"], "")
        };
        let click = ["--data", "List-Unsubscribe=One-Click"];
        ensure!(open(path, &[])?.contains("x@mock") && open(&format!("{path}A"), &click)?.contains("x@mock"));
        let members = open(path, &click)?;
        ensure!(!members.contains("x@mock") && members.contains("y@mock"), "{members}");
        Ok(())
    });
}
