//! Gateways and their store in separate processes: mail is received, read and sent, and each process may fail.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    thread::{self, sleep},
    time::{Duration, Instant},
};

use securanet_tests::{
    dialogue::Dialogue,
    mock_smtp::{Behaviour, MockSmtpServer, Stage},
    sent_messages::SentMessages,
    server::{Options, Server, address},
};

/// Longer than any step takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(90);
/// P4: the maximum time until another gateway delivers a failed gateway's mail.
const TAKEOVER: Duration = Duration::from_secs(10);

/// Routes mail for mock.example to this test server.
fn sending_to(remote: &MockSmtpServer) -> Options {
    let config = format!("[delivery.worker]\nunreachable_seconds = 0\n{}", remote.route());
    Options { config, ..Options::default() }
}

fn not_delivering() -> Options {
    Options { config: "[delivery]\nenabled = false\n".to_owned(), ..Options::default() }
}

fn submit(gateway: &Server, id: &str) {
    let mut smtp = Dialogue::submission(gateway.address("submission"), "ann").unwrap();
    smtp.submit("ann", "bob@mock.example", id).unwrap();
}

/// Small messages are stored in the log; every fourth has a part that is large enough for a blob.
fn message(id: &str, number: u64) -> String {
    let line = format!("line of {id} with some text to be found again later\r\n");
    let lines = if number.is_multiple_of(4) { 700 } else { 20 };
    format!("From: s@remote.example\r\nSubject: {id}\r\nMessage-ID: <{id}>\r\n\r\n{}", line.repeat(lines))
}

fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let start = Instant::now();
    while !holds() {
        assert!(start.elapsed() < PATIENCE, "timeout: {what}");
        sleep(Duration::from_millis(20));
    }
}

#[test]
fn gateways_receive_show_and_send_mail_without_storing_it() {
    let remote = MockSmtpServer::start(|_| Behaviour::Accept);
    let store = Server::start_store(&["ann"]).unwrap();
    let one = store.start_gateway("gateway-1", sending_to(&remote)).unwrap();
    let two = store.start_gateway("gateway-2", not_delivering()).unwrap();
    // A client waits for notifications at the other gateway.
    let mut watching = Dialogue::imap(two.address("imap"), "ann").unwrap();
    watching.imap_ok("SELECT INBOX").unwrap();
    watching.send(b"i IDLE\r\n").unwrap();
    assert!(watching.line().unwrap().starts_with('+'));
    let mut smtp = Dialogue::smtp(one.address("smtp"), "EHLO").unwrap();
    for (number, id) in ["small@remote.example", "large@remote.example"].into_iter().enumerate() {
        let text = message(id, 1 - number as u64);
        let reply = smtp.deliver("s@remote.example", &["ann"], &text).unwrap();
        assert!(reply.starts_with("250"), "{reply}");
    }
    wait_until("the other gateway notifies its client", || watching.line().unwrap().contains("2 EXISTS"));
    let mut imap = Dialogue::imap(two.address("imap"), "ann").unwrap();
    imap.imap_ok("SELECT INBOX").unwrap();
    for (uid, id) in [(1, "small@remote.example"), (2, "large@remote.example")] {
        let fetched = String::from_utf8(imap.fetch_message(uid).unwrap()).unwrap();
        assert!(fetched.ends_with(&message(id, 2 - u64::from(uid))), "{fetched}");
    }
    let reply = imap.append("INBOX", message("appended@remote.example", 4).as_bytes()).unwrap();
    assert!(reply.starts_with("OK"), "{reply}");
    submit(&two, "out@test.example");
    remote.await_received(1, PATIENCE);
    assert!(remote.received()[0].text.contains("Subject: out@test.example"));
    // The gateways have stored nothing of the message.
    for gateway in [&one, &two] {
        let mut found: Vec<_> = std::fs::read_dir(gateway.folder()).unwrap().map(|f| f.unwrap().file_name()).collect();
        found.sort();
        let names: Vec<_> =
            found.iter().filter_map(|name| name.to_str()).filter(|name| !name.ends_with(".pem")).collect();
        assert_eq!(names, ["addresses.json", "admin-token", "cluster", "log", "node.toml"]);
    }
    // The CLI works on any gateway.
    assert!(one.cli(&["account", "list"], "").unwrap().contains("ann@"));
    assert!(one.cli(&["status"], "").unwrap().contains("cluster"));
    // The cluster can be changed only on stores: a stolen key of a gateway must not admit nodes.
    for words in [&["node", "token"][..], &["node", "replace", "gateway-2"], &["node", "drain", "gateway-2"]] {
        let refused = one.try_cli(words, "").unwrap();
        let output = String::from_utf8_lossy(&refused.stderr).into_owned();
        assert!(!refused.status.success() && output.contains("run this command on a store"), "{words:?}: {output}");
    }
    one.cli(&["node", "drain", "gateway-1"], "").unwrap();
}

#[test]
fn suspended_account_is_logged_out_at_every_gateway_within_seconds() {
    let store = Server::start_store(&["ann"]).unwrap();
    let gateway = store.start_gateway("gateway-1", not_delivering()).unwrap();
    let mut imap = Dialogue::imap(gateway.address("imap"), "ann").unwrap();
    imap.imap_ok("SELECT INBOX").unwrap();
    let start = Instant::now();
    store.cli(&["account", "suspend", &address("ann")], "").unwrap();
    let output = start.elapsed();
    let bye = imap.line().unwrap();
    assert!(bye.starts_with("* BYE"), "{bye}");
    assert!(start.elapsed() - output < Duration::from_secs(2), "after {:?}", start.elapsed() - output);
    assert!(Dialogue::imap(gateway.address("imap"), "ann").is_err(), "a cached password still logs in");
}

#[test]
fn p4_mail_of_a_failed_gateway_is_taken_over() {
    let remote = MockSmtpServer::start(|_| Behaviour::Hang(Stage::Data, Duration::from_secs(300)));
    let store = Server::start_store(&["ann"]).unwrap();
    let mut one = store.start_gateway("gateway-1", sending_to(&remote)).unwrap();
    submit(&one, "taken-over@test.example");
    wait_until("the first one is at DATA", || remote.transactions() == 1);
    let _two = store.start_gateway("gateway-2", sending_to(&remote)).unwrap();
    // The other gateway has seen the lease of the first one.
    sleep(Duration::from_secs(3));
    assert_eq!(remote.transactions(), 1, "two gateways deliver the same message");
    remote.set_behaviour(|_| Behaviour::Accept);
    let killed = Instant::now();
    one.kill();
    remote.await_received(1, PATIENCE);
    let took = killed.elapsed();
    println!("taken over after {took:?}");
    assert!(took < TAKEOVER, "P4: taken over after {took:?}");
    wait_until("the queue is empty", || store.command("queue list --json").unwrap().trim() == "[]");
    assert_eq!(remote.received().len(), 1, "P2: it was delivered twice");
}

fn deliver_until_stopped(
    gateway: &Server,
    sent_messages: &SentMessages,
    local: &str,
    numbers: &AtomicU64,
    stop: &AtomicBool,
) {
    while !stop.load(Ordering::Relaxed) {
        // A gateway may close a connection that has waited too long; the client can connect again.
        let mut smtp = Dialogue::smtp(gateway.address("smtp"), "EHLO").expect("the gateway lives");
        while !stop.load(Ordering::Relaxed) {
            let number = numbers.fetch_add(1, Ordering::Relaxed);
            let id = format!("restart-{number}@remote.example");
            sent_messages.attempt(&id);
            match smtp.deliver("s@remote.example", &[local], &message(&id, number)) {
                Ok(reply) if reply.starts_with("250") => sent_messages.acknowledge(&id),
                Ok(_) => {}
                Err(_) => break,
            }
        }
    }
}

#[test]
fn p1_p2_gateway_survives_restarts_of_its_store_without_losing_mail() {
    const ACCOUNTS: [&str; 4] = ["ann", "bob", "cid", "dan"];
    let mut store = Server::start_store(&ACCOUNTS).unwrap();
    let gateway = store.start_gateway("gateway-1", not_delivering()).unwrap();
    let process = gateway.process_id();
    let (sent_messages, numbers) = (SentMessages::default(), AtomicU64::new(0));
    let stop = AtomicBool::new(false);
    let rounds = std::env::var("SECURANET_STORE_KILLS").ok().and_then(|text| text.parse().ok()).unwrap_or(5);
    thread::scope(|scope| {
        for client in 0..16 {
            let (gateway, sent_messages, numbers, stop) = (&gateway, &sent_messages, &numbers, &stop);
            scope.spawn(move || deliver_until_stopped(gateway, sent_messages, ACCOUNTS[client % 4], numbers, stop));
        }
        for round in 0..rounds {
            let before = sent_messages.count();
            wait_until("mail flows", || sent_messages.count() >= before + 50);
            store.kill();
            sleep(Duration::from_millis(100 + 400 * (round % 3)));
            store.restart().unwrap();
        }
        let before = sent_messages.count();
        wait_until("mail flows again", || sent_messages.count() >= before + 50);
        stop.store(true, Ordering::Relaxed);
    });
    assert_eq!(gateway.process_id(), process);
    assert!(
        gateway.log().matches("store lost").count() as u64 >= rounds,
        "the gateway never lost its store:\n{}",
        gateway.log()
    );
    sent_messages.check_at(&gateway, &store, &ACCOUNTS);
    println!("{} acknowledged of {} sent", sent_messages.count(), numbers.load(Ordering::Relaxed));
}

#[test]
fn node_of_another_cluster_is_refused_with_the_reason() {
    let ours = Server::start_store(&["ann"]).unwrap();
    let theirs = Server::start_store(&["ann"]).unwrap();
    let mut gateway = ours.start_gateway("gateway-1", not_delivering()).unwrap();
    Dialogue::imap(gateway.address("imap"), "ann").unwrap();
    // The certificate of the other cluster, with the name of a node of this one.
    let foreign = theirs.start_gateway("gateway-1", not_delivering()).unwrap();
    for file in ["certificate.pem", "key.pem", "authority.pem"] {
        let place = |of: &Server| of.folder().join("cluster").join(file);
        std::fs::copy(place(&foreign), place(&gateway)).unwrap();
    }
    gateway.restart().unwrap();
    wait_until("the gateway logs the reason", || gateway.log().contains("connect it to its own cluster"));
    wait_until("the store logs the reason", || ours.log().contains("connection from peer refused"));
    let mut smtp = Dialogue::smtp(gateway.address("smtp"), "EHLO").unwrap();
    let reply = smtp.say("MAIL FROM:<s@remote.example>").unwrap();
    assert!(reply.starts_with("451"), "{reply}");
    assert!(gateway.cli(&["status"], "").unwrap().contains("!! store 127.0.0.1"));
}

#[test]
fn store_prints_the_dns_records_of_its_gateway() {
    let store = Server::start_store(&["ann"]).unwrap();
    let dns = |node: &Server| node.cli(&["domain", "dns", securanet_tests::server::DOMAIN], "");
    let refusal = dns(&store).unwrap_err().to_string();
    assert!(refusal.contains("no gateway has sent its settings"), "{refusal}");

    let config = "[delivery]\negress_addresses = ['192.0.2.10']\n\
                  [[listener]]\nname = 'public'\nprotocol = 'imap'\naddress = '127.0.0.1:0'\nadvertise = ':143'\n";
    let gateway = store.start_gateway("front", Options { config: config.to_owned(), ..Options::default() }).unwrap();
    wait_until("the gateway connects", || dns(&store).is_ok());
    let records = dns(&store).unwrap();
    assert_eq!(records, dns(&gateway).unwrap());
    for part in ["IN TXT \"v=spf1 ip4:192.0.2.10 -all\"", "_imap._tcp.test.example. IN SRV 10 1 143 "] {
        assert!(records.contains(part), "{part} is not in {records}");
    }
}
