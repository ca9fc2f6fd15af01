//! Compromised accounts, and the restrictions of passwords.

use std::thread;

use anyhow::ensure;
use securanet_tests::{
    dialogue::Dialogue,
    mock_smtp::{Behaviour, MockSmtpServer},
    real_ports::wait,
    server::{Options, PASSWORD, Server, address},
    wall_clock::WallClock,
};

use super::cluster::{Login, PATIENCE, gateways, login, options};

fn submit(gateway: &Server, local: &str, id: &str) -> anyhow::Result<()> {
    Dialogue::submission(gateway.address("submission"), local)?.submit(
        local,
        "x@mock.example",
        &format!("{id}@a.example"),
    )
}

fn has_notice(server: &Server, local: &str) -> anyhow::Result<bool> {
    let mut imap = Dialogue::imap(server.address("imap"), local)?;
    imap.imap_ok("EXAMINE INBOX")?;
    Ok(imap.imap_ok("SEARCH SUBJECT compromised")?.concat().contains(" 1"))
}

#[test]
fn account_sends_at_most_its_limit_through_three_gateways() -> anyhow::Result<()> {
    let (remote, store) = (MockSmtpServer::start(|_| Behaviour::Accept), Server::start_store(&["ann", "bob"])?);
    store.command("policy set protection.messages_per_hour 60")?;
    let gateways = gateways(&store, &options(&remote.route()));
    let attempts = std::env::var("SECURANET_FLOOD").map_or(Ok(600), |number| number.parse())?;
    let flood = |client: usize| {
        let (mut open, mut accepted) = (None, 0);
        for number in (client..attempts).step_by(6) {
            let connect = || Dialogue::submission(gateways[client % 3].address("submission"), "ann").unwrap();
            let mut smtp = open.take().unwrap_or_else(connect);
            match smtp.submit("ann", "x@mock.example", &format!("{number}@a.example")) {
                Ok(()) => (open, accepted) = (Some(smtp), accepted + 1),
                Err(_) => open = smtp.expect("RSET", "250").ok().map(|_| smtp),
            }
        }
        accepted
    };
    let accepted: usize = thread::scope(|scope| {
        let clients: Vec<_> = (0..6).map(|client| scope.spawn(move || flood(client))).collect();
        (0..9).for_each(|number| submit(&gateways[number % 3], "bob", &format!("bob{number}")).unwrap());
        clients.into_iter().map(|client| client.join().unwrap()).sum()
    });
    ensure!((60..=66).contains(&accepted), "{accepted} messages");
    remote.await_received(accepted + 9, PATIENCE);
    ensure!(remote.received().len() == accepted + 9);
    Ok(())
}

#[test]
fn suspected_account_is_held_until_it_is_released_or_secured() -> anyhow::Result<()> {
    let remote = MockSmtpServer::start(|_| Behaviour::Accept);
    let server = Server::start_with(options(&remote.route()), &["ann", "bob", "postmaster"])?;
    let (ann, bob) = (address("ann"), address("bob"));
    server.command("policy set protection.unusual_recipients_per_hour 3")?;
    server.command("policy set protection.networks_per_hour 3")?;
    for number in 0..4 {
        submit(&server, "ann", &format!("early{number}"))?;
        login(&server, &format!("198.18.{number}.1"), "bob", PASSWORD);
    }
    wait("both accounts are suspected", || Ok(server.log().matches("account seems compromised").count() == 2))?;
    for local in ["ann", "bob", "postmaster"] {
        wait("the notice arrives", || has_notice(&server, local))?;
    }
    submit(&server, "ann", "held-ann")?;
    submit(&server, "bob", "held-bob")?;
    submit(&server, "postmaster", "other")?;
    let is_sent = |id: &str| remote.received().iter().any(|message| message.text.contains(id));
    wait("other mail is sent", || Ok(is_sent("other@")))?;
    ensure!(!is_sent("held-"));
    server.command(&format!("account release {ann}"))?;
    wait("released mail is sent", || Ok(is_sent("held-ann")))?;

    let phone = server.command(&format!("password app-add {bob} phone"))?;
    server.command(&format!("forward set {bob} --to thief@mock.example"))?;
    let mut session = Dialogue::imap(server.address("imap"), "bob")?;
    let found = server.command(&format!("account secure {bob}"))?;
    ensure!(["thief@mock.example (changed", "held messages: 1"].iter().all(|part| found.contains(part)), "{found}");
    ensure!(session.line()?.starts_with("* BYE"));
    for password in [PASSWORD, phone.split_whitespace().last().unwrap()] {
        ensure!(login(&server, "198.18.0.1", "bob", password) == Login::Wrong);
    }
    server.cli(&["password", "set", &bob], &format!("{PASSWORD}\n"))?;
    submit(&server, "bob", "afterwards")?;
    wait("new mail is sent", || Ok(is_sent("afterwards")))?;
    ensure!(!is_sent("held-bob"));
    Ok(())
}

#[test]
fn hold_covers_forwarded_mail_and_ends_with_its_account() -> anyhow::Result<()> {
    let remote = MockSmtpServer::start(|_| Behaviour::Accept);
    let server = Server::start_with(options(&remote.route()), &["ann", "bob", "cid", "dan"])?;
    let forward = |local: &str| server.command(&format!("forward set {} --to {local}@mock.example", address(local)));
    let receive = |local: &str, id: &str| {
        let message = format!("Message-ID: <{id}@remote.example>\r\n\r\nsecret\r\n");
        let reply = Dialogue::smtp(server.address("smtp"), "EHLO")?.deliver("s@remote.example", &[local], &message)?;
        ensure!(reply.starts_with("250"), "{reply}");
        Ok(())
    };
    let is_sent = |id: &str| remote.received().iter().any(|message| message.text.contains(id));
    server.command("policy set protection.networks_per_hour 3")?;
    ["ann", "bob", "cid", "dan"].into_iter().try_for_each(|local| forward(local).map(drop))?;
    let suspects = ["ann", "bob", "cid"];
    for (local, number) in suspects.into_iter().flat_map(|local| (0..4).map(move |number| (local, number))) {
        login(&server, &format!("198.18.{number}.1"), local, PASSWORD);
    }
    wait("three are suspected", || Ok(server.log().matches("account seems compromised").count() == 3))?;
    receive("ann", "held-ann")?;
    receive("bob", "held-bob")?;
    receive("dan", "other")?;
    wait("other mail is forwarded", || Ok(is_sent("other@")))?;
    ensure!(!is_sent("held-"));
    let found = server.command(&format!("account secure {}", address("bob")))?;
    ensure!(found.matches("bob@mock.example").count() >= 2 && !found.contains("held messages: 0"), "{found}");
    server.command(&format!("account release {}", address("ann")))?;
    wait("released mail is forwarded", || Ok(is_sent("held-ann")))?;

    server.command(&format!("account remove {} --yes", address("cid")))?;
    server.add_account("cid")?;
    forward("cid")?;
    receive("ann", "later-ann")?;
    receive("cid", "later-cid")?;
    wait("new mail is forwarded", || Ok(is_sent("later-ann") && is_sent("later-cid")))?;
    ensure!(!is_sent("held-bob"));
    Ok(())
}

#[test]
fn unknown_recipients_can_block_an_account() -> anyhow::Result<()> {
    let server = Server::start_with(options(""), &["ann"])?;
    server.command("policy set protection.unknown_recipients_per_hour 2")?;
    server.command("policy set protection.compromise_action block")?;
    let mut smtp = Dialogue::submission(server.address("submission"), "ann")?;
    smtp.expect(&format!("MAIL FROM:<{}>", address("ann")), "250")?;
    (0..3).try_for_each(|number| {
        smtp.expect(&format!("RCPT TO:<{}>", address(&format!("a{number}"))), "550").map(drop)
    })?;
    wait("logins are refused", || Ok(login(&server, "198.18.0.1", "ann", PASSWORD) != Login::Accepted))?;
    server.command(&format!("account release {}", address("ann")))?;
    wait("logins work again", || Ok(login(&server, "198.18.0.1", "ann", PASSWORD) == Login::Accepted))
}

#[test]
fn app_password_has_protocols_an_expiry_and_a_last_use() -> anyhow::Result<()> {
    let clock = WallClock::new(0)?;
    let server = Server::start_with(Options { wrapper: clock.wrapper(), ..options("") }, &["ann"])?;
    let add = |words| {
        let output = server.command(&format!("password app-add {} {words}", address("ann")))?;
        anyhow::Ok(output.split_whitespace().last().unwrap().to_owned())
    };
    let (phone, printer) = (add("phone --protocol IMAP,carddav --expires-in-days 1")?, add("printer --protocol smtp")?);
    let list = || server.command(&format!("password app-list {}", address("ann")));
    let (unused, result) = (list()?, |password| login(&server, "198.18.0.1", "ann", password));
    ensure!([&phone, &printer, PASSWORD].map(result) == [Login::Accepted, Login::Wrong, Login::Accepted]);
    wait("the use is listed", || Ok(list()? != unused))?;
    server.command("policy set protection.require_app_password true")?;
    wait("the main password is refused", || Ok(result(PASSWORD) == Login::Wrong))?;
    ensure!(result(&phone) == Login::Accepted && Dialogue::pop3(server.address("pop3"), "ann").is_err());
    ensure!(server.command(&format!("password remove {}", address("ann")))?.contains("app passwords remain"));
    ensure!(result(&phone) == Login::Accepted);
    clock.set(86_500)?;
    ensure!(result(&phone) == Login::Wrong);
    Ok(())
}
