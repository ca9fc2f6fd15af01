//! SIGKILL during concurrent deliveries, repeated many times (promises P1, P2, P3).
//!
//! `SECURANET_KILL_ROUNDS` sets the number of kills (default 30).

use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    thread,
    time::Duration,
};

use securanet_tests::{dialogue::Dialogue, sent_messages::SentMessages, server::Server};

const CLIENTS: u64 = 32;
const ACCOUNTS: [&str; 4] = ["ann", "bob", "cid", "dan"];

fn rounds() -> u64 {
    std::env::var("SECURANET_KILL_ROUNDS").ok().and_then(|text| text.parse().ok()).unwrap_or(30)
}

/// Small messages are stored in the log; every fourth has a part that is large enough for a blob.
fn message(id: &str, number: u64) -> String {
    let line = format!("line of {id} with some text to be found again later\r\n");
    let lines = if number.is_multiple_of(4) { 700 } else { 20 };
    format!("From: s@remote.example\r\nSubject: {id}\r\nMessage-ID: <{id}>\r\n\r\n{}", line.repeat(lines))
}

/// The time of the kill in a round, from a fixed seed.
fn moment(round: u64) -> Duration {
    let mixed = (round + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    Duration::from_millis(20 + (mixed >> 32) % 350)
}

fn deliver_until_dead(
    server: &Server,
    sent_messages: &SentMessages,
    client: u64,
    round: u64,
    numbers: &AtomicU64,
    stop: &AtomicBool,
) {
    let local = ACCOUNTS[usize::try_from(client).unwrap() % ACCOUNTS.len()];
    let Ok(mut smtp) = Dialogue::smtp(server.address("smtp"), "EHLO") else { return };
    while !stop.load(Ordering::Relaxed) {
        let number = numbers.fetch_add(1, Ordering::Relaxed);
        let id = format!("kill-{round}-{number}@remote.example");
        sent_messages.attempt(&id);
        match smtp.deliver("s@remote.example", &[local], &message(&id, number)) {
            Ok(reply) if reply.starts_with("250") => sent_messages.acknowledge(&id),
            Ok(_) => {}
            Err(_) => return,
        }
    }
}

fn append_until_dead(
    server: &Server,
    sent_messages: &SentMessages,
    client: u64,
    round: u64,
    numbers: &AtomicU64,
    stop: &AtomicBool,
) {
    let local = ACCOUNTS[usize::try_from(client).unwrap() % ACCOUNTS.len()];
    let Ok(mut imap) = Dialogue::imap(server.address("imap"), local) else { return };
    while !stop.load(Ordering::Relaxed) {
        let number = numbers.fetch_add(1, Ordering::Relaxed);
        let id = format!("append-{round}-{number}@remote.example");
        sent_messages.attempt(&id);
        match imap.append("INBOX", message(&id, number).as_bytes()) {
            Ok(reply) if reply.starts_with("OK") => sent_messages.acknowledge(&id),
            Ok(_) => {}
            Err(_) => return,
        }
    }
}

type Load = fn(&Server, &SentMessages, u64, u64, &AtomicU64, &AtomicBool);

fn kill_over_and_over(load: Load) {
    let mut server = Server::start(&ACCOUNTS).unwrap();
    let sent_messages = SentMessages::default();
    let numbers = AtomicU64::new(0);
    for round in 0..rounds() {
        let stop = AtomicBool::new(false);
        let pid = server.process_id();
        thread::scope(|scope| {
            for client in 0..CLIENTS {
                let (server, sent_messages, numbers, stop) = (&server, &sent_messages, &numbers, &stop);
                scope.spawn(move || load(server, sent_messages, client, round, numbers, stop));
            }
            thread::sleep(moment(round));
            let killed = std::process::Command::new("kill").args(["-KILL", &pid.to_string()]).status().unwrap();
            assert!(killed.success());
            stop.store(true, Ordering::Relaxed);
        });
        server.restart().unwrap();
        if round % 10 == 9 {
            sent_messages.check(&server, &ACCOUNTS);
        }
    }
    sent_messages.check(&server, &ACCOUNTS);
    assert!(
        sent_messages.count() as u64 > rounds(),
        "only {} were acknowledged, too few for this test",
        sent_messages.count()
    );
    println!("{} acknowledged of {} sent", sent_messages.count(), numbers.load(Ordering::Relaxed));
}

#[test]
fn p1_p2_p3_deliveries_survive_sigkill() {
    kill_over_and_over(deliver_until_dead);
}

#[test]
fn p1_p2_p3_appends_survive_sigkill() {
    kill_over_and_over(append_until_dead);
}
