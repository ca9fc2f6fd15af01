//! Wrong and jumping wall clocks (libfaketime; monotonic clocks stay right): mail is accepted, or refused temporarily
//! with a reason in the log; no acknowledged message is lost; dates and retries stay correct.

use std::{
    process::Command,
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    thread::{self, sleep},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use securanet_tests::{
    cluster::{
        node::Role,
        sites::{Place, Plan, Sites},
    },
    dialogue::Dialogue,
    sent_messages::SentMessages,
    server::{Options, PASSWORD, Server, address, must},
    wall_clock::WallClock,
};
use serde_json::Value;

/// Longer than any step takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);
/// No server listens there, and unreachable destinations are not remembered.
const NOBODY: &str = "[delivery.worker]\nunreachable_seconds = 0\n[[delivery.routing.routes]]\nname = \"nobody\"\n\
                      recipient_domains = [\"remote.example\"]\nhosts = [\"[127.0.0.1]:1\"]\n";

fn start(clock: &WallClock) -> Server {
    let options = Options { config: NOBODY.to_owned(), wrapper: clock.wrapper(), ..Options::default() };
    Server::start_with(options, &["ann", "bob"]).unwrap()
}

fn message(id: &str) -> String {
    format!("From: s@remote.example\r\nSubject: {id}\r\nMessage-ID: <{id}>\r\n\r\nbody of {id}\r\n")
}

/// Seconds since 1970, by the machine's own clock.
fn now() -> i64 {
    i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()).unwrap()
}

/// The difference between the last message's internal date and the machine's clock, in seconds.
fn last_date_offset(server: &Server, local: &str) -> i64 {
    let mut imap = Dialogue::imap(server.address("imap"), local).unwrap();
    imap.imap_ok("EXAMINE INBOX").unwrap();
    let row = imap.imap_ok("FETCH * (INTERNALDATE)").unwrap().join(" ");
    let date = row.split_once("INTERNALDATE \"").unwrap().1.split('"').next().unwrap().trim().replacen('-', " ", 2);
    let mut command = Command::new("date");
    command.args(["--date", &date, "+%s"]);
    must(command, "").unwrap().trim().parse::<i64>().unwrap() - now()
}

fn assert_near(found: i64, expected: i64, what: &str) {
    assert!((found - expected).abs() < 30, "{what}: {found} s from the machine's clock, not {expected} s");
}

fn submit(server: &Server, id: &str) {
    let mut smtp = Dialogue::smtp(server.address("submission"), "EHLO").unwrap();
    let secret = STANDARD.encode(format!("\0{}\0{PASSWORD}", address("ann")));
    smtp.expect(&format!("AUTH PLAIN {secret}"), "235").unwrap();
    smtp.expect(&format!("MAIL FROM:<{}>", address("ann")), "250").unwrap();
    smtp.expect("RCPT TO:<r@remote.example>", "250").unwrap();
    smtp.expect("DATA", "354").unwrap();
    let text = message(id).replace("s@remote.example", &address("ann"));
    let reply = smtp.send_data(text.as_bytes()).unwrap();
    assert!(reply.starts_with("250"), "{reply}");
}

/// The number of delivery attempts of a message, and the time of the next one, in seconds from the machine's clock.
fn tried(server: &Server, id: &str) -> (u64, i64) {
    let text = server.cli(&["trace", &format!("<{id}>"), "--json"], "").unwrap();
    let recipient = &serde_json::from_str::<Vec<Value>>(&text).unwrap()[0]["recipients"][0];
    let due = recipient["due_unix_millis"].as_i64().unwrap_or(0) / 1000 - now();
    (recipient["attempts"].as_u64().unwrap(), due)
}

fn await_tried(server: &Server, id: &str, times: u64) -> i64 {
    let start = Instant::now();
    loop {
        match tried(server, id) {
            (found, due) if found == times && due > -1_000_000 => return due,
            other => assert!(start.elapsed() < PATIENCE, "{id}: {other:?}, not {times} tries\n{}", server.log()),
        }
        sleep(Duration::from_millis(100));
    }
}

/// A metric's largest value over its labels.
fn metric(server: &Server, name: &str) -> f64 {
    let mut command = Command::new("curl");
    command.args(["-sS", "--max-time", "40", &format!("http://{}/metrics", server.address("admin"))]);
    let text = must(command, "").unwrap();
    let values =
        text.lines().filter(|line| line.starts_with(name)).filter_map(|line| line.rsplit(' ').next()?.parse().ok());
    values.fold(f64::MIN, f64::max)
}

fn await_true(what: &str, server: &Server, mut is_so: impl FnMut() -> bool) {
    let start = Instant::now();
    while !is_so() {
        assert!(start.elapsed() < PATIENCE, "{what}\n{}", server.log());
        sleep(Duration::from_millis(100));
    }
}

#[test]
fn server_with_wrong_clock_accepts_mail() {
    for offset in [600, -600] {
        let clock = WallClock::new(offset).unwrap();
        let mut server = start(&clock);
        for restarted in [false, true] {
            let id = format!("wrong-{restarted}@client.example");
            let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
            let reply = smtp.deliver("s@remote.example", &["bob"], &message(&id)).unwrap();
            assert!(reply.starts_with("250"), "{reply}");
            assert_near(last_date_offset(&server, "bob"), offset, "internal date");
            let mut imap = Dialogue::imap(server.address("imap"), "bob").unwrap();
            assert!(imap.append("INBOX", message("appended").as_bytes()).unwrap().starts_with("OK"));
            imap.imap_ok("SELECT INBOX").unwrap();
            imap.imap_ok("STORE 1 +FLAGS (\\Flagged)").unwrap();
            let mut pop3 = Dialogue::pop3(server.address("pop3"), "bob").unwrap();
            pop3.pop3_ok("DELE 1").unwrap();
            pop3.pop3_ok("QUIT").unwrap();
            let queued = format!("queued-{restarted}@client.example");
            submit(&server, &queued);
            assert_near(await_tried(&server, &queued, 1), offset + 900, "first retry");
            server.restart().unwrap();
        }
        assert!(!server.log().contains("clock was set back"), "a wrong clock alone causes no alarm");
    }
}

/// The number of accepted and refused messages.
#[derive(Default)]
struct Replies {
    kept: AtomicU64,
    refused: AtomicU64,
}

impl Replies {
    fn take(&self) -> (u64, u64) {
        (self.kept.swap(0, Ordering::SeqCst), self.refused.swap(0, Ordering::SeqCst))
    }

    /// The numbers of one second, without messages that were sent before.
    fn in_a_second(&self) -> (u64, u64) {
        sleep(Duration::from_secs(2));
        self.take();
        sleep(Duration::from_secs(1));
        self.take()
    }

    fn send(&self, server: &Server, sent_messages: &SentMessages, sender: u64, stop: &AtomicBool) {
        let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
        let local = if sender.is_multiple_of(2) { "ann" } else { "bob" };
        for number in 0.. {
            if stop.load(Ordering::Relaxed) {
                return;
            }
            let id = format!("jump-{sender}-{number}@client.example");
            sent_messages.attempt(&id);
            let reply = smtp.deliver("s@remote.example", &[local], &message(&id)).unwrap();
            if reply.starts_with("250") {
                sent_messages.acknowledge(&id);
                self.kept.fetch_add(1, Ordering::SeqCst);
            } else {
                assert!(reply.starts_with("451 4.3.0 Temporary server error"), "{reply}");
                self.refused.fetch_add(1, Ordering::SeqCst);
            }
            sleep(Duration::from_millis(10));
        }
    }
}

fn assert_kept(output: &Replies, what: &str) {
    let (kept, refused) = output.in_a_second();
    assert!(kept > 0 && refused == 0, "{what}: {kept} kept, {refused} refused");
}

fn assert_refused(output: &Replies, what: &str) {
    let (kept, refused) = output.in_a_second();
    assert!(kept == 0 && refused > 0, "{what}: {kept} kept, {refused} refused");
}

const AHEAD: &str = "securanet_group_clock_ahead_seconds";
const ALARM: &str = "node clock was set back, mail is refused with 451";

#[test]
fn clock_jump_loses_no_mail_and_is_logged() {
    let clock = WallClock::new(0).unwrap();
    let mut server = start(&clock);
    let (sent_messages, output, stop) = (SentMessages::default(), Replies::default(), AtomicBool::new(false));
    thread::scope(|scope| {
        let (server, sent_messages, output, stop) = (&server, &sent_messages, &output, &stop);
        for sender in 0..4 {
            scope.spawn(move || output.send(server, sent_messages, sender, stop));
        }
        assert_kept(output, "a right clock");
        clock.set(600).unwrap();
        assert_kept(output, "10 minutes ahead");
        assert_near(last_date_offset(server, "ann"), 600, "internal date");
        assert!(!server.log().contains(ALARM));

        // Set back: the groups' clocks do not go back.
        clock.set(0).unwrap();
        assert_refused(output, "10 minutes back");
        await_true("the alarm", server, || server.log().contains(ALARM));
        await_true("the metric", server, || metric(server, AHEAD) > 500.0);
        let status = server.cli(&["status"], "").unwrap();
        assert!(status.contains("accepts no changes from node") && status.contains("set the clock"), "{status}");
        let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
        imap.imap_ok("SELECT INBOX").unwrap();
        imap.fetch_message(1).unwrap();
        let (_, refused) = imap.imap_say("STORE 1 +FLAGS (\\Flagged)").unwrap();
        assert!(refused.starts_with("NO [UNAVAILABLE]"), "{refused}");

        // Less behind than a request may wait: no reason to refuse mail.
        clock.set(585).unwrap();
        assert_kept(output, "15 seconds behind");
        clock.set(1200).unwrap();
        assert_kept(output, "20 minutes ahead");
        imap.imap_ok("STORE 1 +FLAGS (\\Flagged)").unwrap();
        await_true("the metric", server, || metric(server, AHEAD) < 1.0);
        stop.store(true, Ordering::Relaxed);
    });
    sent_messages.check(&server, &["ann", "bob"]);

    // The server starts with a clock that is behind, and waits for it.
    clock.set(0).unwrap();
    server.restart().unwrap();
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    let late = message("late@client.example");
    sent_messages.attempt("late@client.example");
    let reply = smtp.deliver("s@remote.example", &["ann"], &late).unwrap();
    assert!(reply.starts_with("451 4.3.0"), "{reply}");
    clock.set(1200).unwrap();
    let reply = smtp.deliver("s@remote.example", &["ann"], &late).unwrap();
    assert!(reply.starts_with("250"), "{reply}");
    sent_messages.acknowledge("late@client.example");
    sent_messages.check(&server, &["ann", "bob"]);
}

#[test]
fn retries_stay_on_schedule_when_the_clock_jumps() {
    let clock = WallClock::new(0).unwrap();
    let server = start(&clock);
    submit(&server, "hours@client.example");
    assert_near(await_tried(&server, "hours@client.example", 1), 900, "first retry");
    clock.set(600).unwrap();
    sleep(Duration::from_secs(3));
    assert_eq!(tried(&server, "hours@client.example").0, 1, "tried too early");
    clock.set(960).unwrap();
    assert_near(await_tried(&server, "hours@client.example", 2), 960 + 7200, "second retry");
    clock.set(0).unwrap();
    sleep(Duration::from_secs(3));
    let (times, due) = tried(&server, "hours@client.example");
    assert_eq!(times, 2, "tried too often");
    assert_near(due, 960 + 7200, "second retry");
}

/// Requests of gateways carry deadlines by the gateways' own clocks.
#[test]
fn gateway_with_wrong_clock_refuses_temporarily_until_it_is_set() {
    let store = Server::start_store(&["ann"]).unwrap();
    let clock = WallClock::new(0).unwrap();
    let options = Options { wrapper: clock.wrapper(), ..Options::default() };
    let gateway = store.start_gateway("gateway-1", options).unwrap();
    await_true("the gateway takes mail", &gateway, || {
        let mut smtp = Dialogue::smtp(gateway.address("smtp"), "EHLO").unwrap();
        smtp.say("MAIL FROM:<s@remote.example>").unwrap().starts_with("250")
    });
    let sent_messages = SentMessages::default();
    for (round, offset) in [0, 600, 0, -600, 0].into_iter().enumerate() {
        clock.set(offset).unwrap();
        let id = format!("gateway-{round}@client.example");
        sent_messages.attempt(&id);
        let begun = Instant::now();
        let mut smtp = Dialogue::smtp(gateway.address("smtp"), "EHLO").unwrap();
        let reply = smtp.deliver("s@remote.example", &["ann"], &message(&id)).unwrap();
        if reply.starts_with("250") {
            sent_messages.acknowledge(&id);
        }
        assert!(
            reply.starts_with(if offset == 0 { "250" } else { "451 4.3.0" }),
            "{offset}: {reply}\n{}",
            gateway.log()
        );
        assert!(begun.elapsed() < Duration::from_secs(35), "{offset}: {:?}", begun.elapsed());
    }
    for output in ["the clock of its sender is ahead", "the clock of its sender is behind"] {
        assert!(gateway.log().contains(output), "{output}");
    }
    // When the clock is set right, a request that waits is refused temporarily at once.
    clock.set(-600).unwrap();
    let mut smtp = Dialogue::smtp(gateway.address("smtp"), "EHLO").unwrap();
    let recipient = format!("RCPT TO:<{}>", address("ann"));
    for (line, beginning) in [("MAIL FROM:<s@remote.example>", "250"), (&recipient, "250"), ("DATA", "354")] {
        smtp.expect(line, beginning).unwrap();
    }
    let waiting = thread::spawn(move || smtp.send_data(message("set@client.example").as_bytes()));
    sleep(Duration::from_secs(3));
    clock.set(0).unwrap();
    let begun = Instant::now();
    let reply = waiting.join().unwrap().unwrap();
    assert!(
        reply.starts_with("451 4.3.0") && begun.elapsed() < Duration::from_secs(3),
        "{:?}: {reply}",
        begun.elapsed()
    );
    sent_messages.check_at(&gateway, &store, &["ann"]);
}

#[test]
fn certificate_is_renewed_after_two_thirds_of_its_lifetime() {
    let store = Server::start_store(&["ann"]).unwrap();
    let clock = WallClock::new(0).unwrap();
    let options = Options { wrapper: clock.wrapper(), ..Options::default() };
    let mut gateway = store.start_gateway("gateway-1", options).unwrap();
    let certificate = gateway.folder().join("cluster/certificate.pem");
    let first = std::fs::read_to_string(&certificate).unwrap();
    let renewed = "cluster certificate renewed";
    // A certificate is valid for 90 days.
    for (days, new) in [(55, false), (65, true)] {
        clock.set(days * 86_400).unwrap();
        gateway.restart().unwrap();
        let there = |gateway: &Server| gateway.log().contains(renewed);
        if new {
            await_true("the certificate is renewed", &gateway, || there(&gateway));
        } else {
            sleep(Duration::from_secs(3));
        }
        assert_eq!(there(&gateway), new, "after {days} days");
        assert_eq!(std::fs::read_to_string(&certificate).unwrap() != first, new, "after {days} days");
    }
    // The new certificate is valid.
    clock.set(0).unwrap();
    gateway.restart().unwrap();
    Dialogue::imap(gateway.address("imap"), "ann").unwrap();
}

#[test]
fn store_with_wrong_clock_leads_no_group_until_it_is_set() {
    let place = |(node, site): (&str, &str)| Place::new(node, site, Role::Both);
    let sites = Sites::start(&Plan {
        places: [("a", "east"), ("b", "west"), ("c", "south")].map(place).to_vec(),
        accounts: vec!["ann".to_owned()],
        seed: 1,
        clocks: true,
        ..Plan::default()
    })
    .unwrap();
    let status = |asked: &str| {
        let said = sites.node(asked).unwrap().cli(&["status", "--json"], "").unwrap();
        serde_json::from_str::<serde_json::Value>(&said).unwrap()
    };
    let led_by = |node: &str| {
        let of = |group: &&serde_json::Value| group["leader"] == node;
        status("b")["groups"].as_array().unwrap().iter().filter(of).count()
    };
    let wait = |what: &str, holds: &dyn Fn() -> bool| {
        let start = Instant::now();
        while !holds() {
            assert!(start.elapsed() < PATIENCE, "not in time: {what}: {:#}", status("b")["problems"]);
            sleep(Duration::from_millis(100));
        }
    };
    wait("each store leads the groups of its site", &|| ["a", "b", "c"].iter().all(|node| led_by(node) >= 2));

    sites.clocks.set("a", 600).unwrap();
    let jumped = Instant::now();
    wait("it leads no group", &|| led_by("a") == 0);
    println!("its groups have other leaders after {:.1?}", jumped.elapsed());
    let log = |node: &str| sites.node(node).unwrap().log();
    wait("its log reports the wrong clock", &|| {
        log("a").contains("writes stopped and leaderships transferred; correct the clock (NTP)")
    });
    wait("the other nodes report the wrong clock", &|| {
        status("c")["problems"].to_string().contains("node a: its clock is ")
    });
    let output = status("c")["problems"].to_string();
    assert!(output.contains("s ahead of the other nodes' clocks"), "{output}");
    let mut smtp = Dialogue::smtp(sites.node("b").unwrap().address("smtp").unwrap(), "EHLO").unwrap();
    for number in 0..10 {
        let reply = smtp.deliver("s@remote.example", &["ann"], &message(&format!("right-{number}"))).unwrap();
        assert!(reply.starts_with("250"), "{reply}");
    }
    // Groups that have adopted the time of a clock that was ahead are reported only after that clock is right again.
    assert!(
        !output.contains("accepts no changes from node b") && !output.contains("accepts no changes from node c"),
        "{output}"
    );

    sites.clocks.set("a", 0).unwrap();
    wait("it leads its groups again", &|| led_by("a") >= 2);
    wait("the status shows no problems", &|| status("b")["problems"].as_array().is_some_and(Vec::is_empty));
    for node in ["a", "b", "c"] {
        let mut imap = Dialogue::imap(sites.node(node).unwrap().address("imap").unwrap(), "ann").unwrap();
        let selected = imap.imap_ok("SELECT INBOX").unwrap();
        assert!(selected.iter().any(|line| line == "* 10 EXISTS"), "{node}: {selected:?}");
    }
}
