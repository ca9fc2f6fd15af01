//! The delay and the cost of refusals on submission listeners.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures::future::join_all;
use securanet_gateway::{
    mail::inspection::{Filtered, Filtering, Filters, Finding, Opening, Stage},
    store::BoxFuture,
};
use tokio::time::{Instant, sleep};

use crate::{
    auth::{EHLO, PLAIN},
    server::{Client, Server},
};

const INTERVAL: Duration = Duration::from_millis(50);
const MAIL: &str = "C: MAIL FROM:<ann@example.org>\nS: 250 *";
const OVER_LIMIT: &str = "C: MAIL FROM:<ann@example.org>\nS: 450 4.7.1 *";
const FORGED: &str = "C: MAIL FROM:<bob@example.org>";
const UNKNOWN: &str = "C: RCPT TO:<unknown@example.org>\nS: 550 5.1.1 *";

/// Sessions of ann that have run a dialogue.
async fn sessions(server: &mut Server, count: usize, dialogue: &str) -> Vec<Client> {
    let mut clients: Vec<_> = (0..count).map(|_| server.connect()).collect();
    for client in &mut clients {
        client.hold(&format!("{EHLO}C: AUTH PLAIN {PLAIN}\nS: 235 *\n{dialogue}")).await;
    }
    clients
}

/// The time in which all clients run a dialogue in parallel.
async fn time_of(clients: &mut [Client], dialogue: &str) -> Duration {
    let began = Instant::now();
    join_all(clients.iter_mut().map(|client| client.hold(dialogue))).await;
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn account_gets_twenty_refusals_a_second_in_all_sessions_together() {
    let mut server = Server::submission();
    server.store.script().policies.insert("submission.messages_per_hour", "40");
    server.store.script().policies.insert("submission.recipients_per_hour", "40");
    let mut clients = sessions(&mut server, 40, "").await;
    let rcpt = "C: RCPT TO:<joe@elsewhere.example>";
    for (dialogue, seconds) in [
        (format!("{FORGED}\nS: 550 5.7.1 *"), 2),
        (format!("{MAIL}\n{rcpt}\nS: 250 *"), 0),
        (UNKNOWN.to_owned(), 2),
        (format!("{rcpt}\nS: 450 4.7.1 *"), 2),
        (format!("C: RSET\nS: 250 *\n{OVER_LIMIT}"), 2),
    ] {
        assert_eq!(time_of(&mut clients, &dialogue).await, Duration::from_secs(seconds), "{dialogue}");
    }
}

#[tokio::test(start_paused = true)]
async fn delayed_refusals_do_not_delay_accepted_commands_or_other_clients() {
    let mut server = Server::submission();
    let (mut flood, mut own) = (sessions(&mut server, 40, "").await, sessions(&mut server, 1, "").await);
    time_of(&mut flood, FORGED).await;
    sleep(INTERVAL).await;
    assert_eq!(time_of(&mut own, MAIL).await, Duration::ZERO);
    assert_eq!(time_of(&mut [server.connect()], &format!("{EHLO}{FORGED}\nS: 530 *")).await, INTERVAL);
}

#[tokio::test(start_paused = true)]
async fn refusals_of_incoming_mail_are_not_delayed() {
    let dialogue = format!("S: 220 *\nC: HELO a\nS: 250 *\nC: MAIL FROM:<>\nS: 250 *\n{UNKNOWN}");
    assert_eq!(time_of(&mut [Server::smtp().connect()], &dialogue).await, Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn delay_ends_when_the_password_changes_or_the_node_drains() {
    let ends: [fn(&Server); 2] = [|server| server.store.change_password(), |server| server.drain.begin()];
    for end in ends {
        let mut server = Server::submission();
        let mut clients = sessions(&mut server, 100, "").await;
        time_of(&mut clients, FORGED).await;
        sleep(INTERVAL).await;
        end(&server);
        assert!(time_of(&mut clients, "S: 550 *\nS: 421 *\nS: EOF").await < Duration::from_secs(1));
    }
}

/// Counts the transactions that have freed their connections.
#[derive(Clone, Default)]
struct Pauses(Arc<AtomicUsize>);

impl Filters for Pauses {
    fn begin(&self, _: Opening) -> Option<Box<dyn Filtering>> {
        Some(Box::new(self.clone()))
    }
}

impl Filtering for Pauses {
    fn stage(&mut self, _: Stage) -> BoxFuture<'_, Option<Finding>> {
        Box::pin(async { None })
    }

    fn pause(&mut self) {
        std::mem::take(&mut self.0).fetch_add(1, Ordering::Relaxed);
    }

    fn write<'a>(&'a mut self, _: &'a [u8]) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, Filtered> {
        Box::pin(async { Filtered::default() })
    }
}

#[tokio::test(start_paused = true)]
async fn delayed_sessions_free_their_connections_to_milters() {
    let (mut server, pauses) = (Server::submission(), Pauses::default());
    server.filters = Some(Arc::new(pauses.clone()));
    let mut clients = sessions(&mut server, 100, "").await;
    time_of(&mut clients, &format!("{MAIL}\nC: RCPT TO:<unknown@example.org>")).await;
    sleep(Duration::from_secs(2) + INTERVAL / 2).await;
    assert!(pauses.0.load(Ordering::Relaxed) >= 60, "40 sessions have their reply, and the others are delayed");
}

#[tokio::test(start_paused = true)]
async fn policies_are_cached_until_the_directory_changes() {
    let mut server = Server::submission();
    server.store.script().policies.insert("submission.messages_per_hour", "1");
    let mut clients = sessions(&mut server, 1, &format!("{MAIL}\nC: RSET\nS: 250 *")).await;
    let (queries, _) = server.queries();
    clients[0].hold(OVER_LIMIT).await;
    assert_eq!(server.queries().0, queries + 1, "only the sender is looked up");
    server.store.script().policies.insert("submission.messages_per_hour", "2");
    server.store.directory_changed();
    clients[0].hold(MAIL).await;
}
