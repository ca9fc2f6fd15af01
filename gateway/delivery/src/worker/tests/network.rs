//! A simulated network: sets the behaviour of each destination and records what it received.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use securanet_gateway::{
    model::{
        RecipientAddress, ReversePath,
        outbound::{Notify, Outcome},
    },
    store::BoxFuture,
};
use tokio::time::sleep;

use super::super::{
    gate::Gate,
    network::{Network, SmtpSession},
};
use crate::{
    client::{ByteStream, Envelope, OpenFailure, RecipientOutcome, Sent, Stage, Verdict},
    dns::DnsFailure,
    outgoing::Path,
    route::{Hop, RouteFailure, Times, TlsDemand},
};

/// The behaviour of a destination.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Behavior {
    /// Accepts everything.
    Accept,
    /// Accepts the message, but takes this long to receive the body.
    AcceptSlowly(Duration),
    /// Accepts the message and takes this long to reply to the final dot.
    AnswerSlowly(Duration),
    /// Accepts one message and then closes the connection.
    AcceptThenClose,
    /// Accepts the message and closes the connection instead of replying to the final dot.
    CloseAfterDot,
    /// Replies 450.
    Defer,
    /// Replies 452 to recipients with the local part `full` and accepts the others.
    DeferFull,
    /// Replies that the sender is greylisted.
    Greylist,
    /// Replies to each connection that there were too many.
    LimitRate,
    /// Has two addresses. The first one loses the connection in the middle of the message.
    LoseFirstAddress,
    /// Replies 550.
    Reject,
    /// The host refuses connections.
    RefuseConnection,
    /// The host does not respond; the connection times out after half a minute.
    Timeout,
    /// The host accepts the connection and sends no greeting for five minutes.
    Hang,
    /// DNS resolution fails locally.
    NoResolver,
    /// The domain exists but has neither an MX host nor an address.
    NoMailHost,
    /// Accepts everything but does not support SMTPUTF8.
    Ascii,
    /// Accepts everything but does not offer TLS.
    NoTls,
    /// Its own policy requires TLS, which its host does not offer.
    Strict,
    /// Its own policy allows none of its hosts, which accept everything.
    Barred,
    /// The host name comes from unsigned DNS; the host accepts everything.
    Unproven,
    /// Has these hosts, in this order.
    Hosts(&'static [&'static str]),
    /// The route lookup takes this long; the hosts accept everything.
    SlowDns(Duration),
}

type Behaviors = dyn Fn(&str) -> Behavior + Send + Sync;

pub(super) struct FakeNetwork {
    behaviors: Mutex<Arc<Behaviors>>,
    seen: Arc<Seen>,
}

#[derive(Default)]
struct Seen {
    taken: Mutex<Vec<Vec<String>>>,
    /// The host that accepted each of these messages.
    taken_by: Mutex<Vec<String>>,
    /// For each accepted message: whether SMTPUTF8 was given, and the content.
    content: Mutex<Vec<(bool, String)>>,
    /// NOTIFY of each recipient that was offered.
    notify: Mutex<Vec<Notify>>,
    opened: AtomicUsize,
    probed: AtomicUsize,
    interrupted: AtomicUsize,
}

impl FakeNetwork {
    pub(super) fn new(behaviors: impl Fn(&str) -> Behavior + Send + Sync + 'static) -> Self {
        Self { behaviors: Mutex::new(Arc::new(behaviors)), seen: Arc::default() }
    }

    /// Changes the behaviour of the destinations.
    pub(super) fn set_behavior(&self, behaviors: impl Fn(&str) -> Behavior + Send + Sync + 'static) {
        *self.behaviors.lock() = Arc::new(behaviors);
    }

    /// The recipients of each accepted message.
    pub(super) fn taken(&self) -> Vec<Vec<String>> {
        self.seen.taken.lock().clone()
    }

    /// The host that accepted each message.
    pub(super) fn taken_by(&self) -> Vec<String> {
        self.seen.taken_by.lock().clone()
    }

    /// For each accepted message: whether SMTPUTF8 was given, and the content.
    pub(super) fn content(&self) -> Vec<(bool, String)> {
        self.seen.content.lock().clone()
    }

    /// NOTIFY of each recipient that was offered.
    pub(super) fn notify(&self) -> Vec<Notify> {
        self.seen.notify.lock().clone()
    }

    /// Number of connection attempts.
    pub(super) fn opened(&self) -> usize {
        self.seen.opened.load(Ordering::SeqCst)
    }

    /// Number of probes.
    pub(super) fn probed(&self) -> usize {
        self.seen.probed.load(Ordering::SeqCst)
    }

    /// Number of interrupted transactions.
    pub(super) fn interrupted(&self) -> usize {
        self.seen.interrupted.load(Ordering::SeqCst)
    }

    fn of(&self, destination: &str) -> Behavior {
        let behaviors = self.behaviors.lock().clone();
        behaviors(destination)
    }

    fn hops(&self, destination: &str) -> Vec<Hop> {
        let addresses = |name: &str| match self.of(name) {
            Behavior::LoseFirstAddress => vec!["192.0.2.1:25".parse().unwrap(), "192.0.2.2:25".parse().unwrap()],
            _ => vec!["192.0.2.1:25".parse().unwrap()],
        };
        let hop = |name: &str| Hop {
            is_name_confirmed: self.of(name) != Behavior::Unproven,
            tls: if self.of(name) == Behavior::Strict { TlsDemand::Encrypted } else { TlsDemand::Opportunistic },
            ..Hop::new(name.to_owned(), addresses(name))
        };
        match self.of(destination) {
            Behavior::Hosts(names) => names.iter().map(|name| hop(name)).collect(),
            _ => vec![hop(destination)],
        }
    }

    async fn reach(&self, hop: &Hop) -> Result<Behavior, OpenFailure> {
        let act = self.of(&hop.name);
        match act {
            Behavior::LimitRate => {
                let greeting = "421 4.7.0 too many connections from your address";
                let failure = OpenFailure::of_test(&hop.name, Stage::Greeting, greeting);
                Err(OpenFailure { answer_is_remote: true, status: (4, 7, 0), ..failure })
            }
            Behavior::RefuseConnection => Err(OpenFailure::of_test(&hop.name, Stage::Connect, "connection refused")),
            Behavior::Timeout => {
                sleep(Duration::from_secs(30)).await;
                Err(OpenFailure::of_test(&hop.name, Stage::Connect, "timed out"))
            }
            Behavior::Hang => {
                sleep(Duration::from_secs(300)).await;
                Err(OpenFailure::of_test(&hop.name, Stage::Greeting, "no word for 300 s"))
            }
            Behavior::NoTls | Behavior::Strict if hop.tls.is_demanded() => {
                Err(OpenFailure::of_test(&hop.name, Stage::StartTls, "not offered"))
            }
            act => Ok(act),
        }
    }
}

impl Network for FakeNetwork {
    /// Only recipients with the local part `routed` have a route.
    fn destination_of(&self, _: &ReversePath, recipient: &RecipientAddress) -> String {
        if recipient.to_string().starts_with("routed@") { "route:one".to_owned() } else { recipient.host() }
    }

    fn times(&self, _: &str) -> Option<Times> {
        None
    }

    fn route<'a>(&'a self, destination: &'a str, _: bool) -> BoxFuture<'a, Result<Vec<Hop>, RouteFailure>> {
        Box::pin(async move {
            if self.of(destination) == Behavior::NoResolver {
                return Err(DnsFailure::ResolverUnavailable("no answer".to_owned()).into());
            }
            if self.of(destination) == Behavior::Barred {
                return Err(RouteFailure::Tls { destination: destination.to_owned(), why: "not listed".to_owned() });
            }
            if self.of(destination) == Behavior::NoMailHost {
                return Err(DnsFailure::NoMailHost(destination.to_owned()).into());
            }
            if let Behavior::SlowDns(time) = self.of(destination) {
                sleep(time).await;
            }
            Ok(self.hops(destination))
        })
    }

    fn route_without_policy<'a>(
        &'a self,
        destination: &'a str,
        _: bool,
    ) -> BoxFuture<'a, Result<Vec<Hop>, RouteFailure>> {
        Box::pin(async move {
            let mut hops = self.hops(destination);
            hops.iter_mut().for_each(|hop| hop.tls = TlsDemand::Opportunistic);
            Ok(hops)
        })
    }

    fn open<'a>(&'a self, hop: &'a Hop) -> BoxFuture<'a, Result<Box<dyn SmtpSession>, OpenFailure>> {
        self.seen.opened.fetch_add(1, Ordering::SeqCst);
        Box::pin(async move {
            let act = self.reach(hop).await?;
            let remote = Remote {
                act,
                name: hop.name.clone(),
                other_addresses: hop.addresses[1..].to_vec(),
                seen: self.seen.clone(),
                used: 0,
                lost: AtomicBool::new(false),
            };
            Ok(Box::new(remote) as Box<dyn SmtpSession>)
        })
    }

    fn probe<'a>(&'a self, hop: &'a Hop) -> BoxFuture<'a, Result<(), OpenFailure>> {
        self.seen.probed.fetch_add(1, Ordering::SeqCst);
        Box::pin(async move { self.reach(hop).await.map(drop) })
    }
}

struct Remote {
    act: Behavior,
    name: String,
    other_addresses: Vec<SocketAddr>,
    seen: Arc<Seen>,
    used: usize,
    lost: AtomicBool,
}

/// Counts a transaction as interrupted unless it is completed.
struct UnderWay(Option<Arc<Seen>>);

impl Drop for UnderWay {
    fn drop(&mut self) {
        if let Some(seen) = &self.0 {
            seen.interrupted.fetch_add(1, Ordering::SeqCst);
        }
    }
}

fn outcome(outcome: Outcome, status: (u8, u16, u16), answer: &str) -> Verdict {
    Verdict::Settled(RecipientOutcome {
        outcome,
        status,
        host: Some("mx [192.0.2.1]:25".to_owned()),
        tls: None,
        answer: answer.to_owned(),
        answer_is_remote: true,
    })
}

fn is_full(recipient: &str) -> bool {
    recipient.starts_with("full@")
}

fn mailbox_full() -> Verdict {
    outcome(Outcome::TemporaryAnswer, (4, 2, 2), "452 4.2.2 mailbox full")
}

/// A permanent failure that the client detects itself.
fn cannot(status: (u8, u16, u16), why: &str) -> Verdict {
    match outcome(Outcome::Permanent, status, why) {
        Verdict::Settled(reports) => Verdict::Settled(RecipientOutcome { answer_is_remote: false, ..reports }),
        other => other,
    }
}

impl SmtpSession for Remote {
    fn path(&self) -> Path {
        Path { eight_bit_mime: true, smtp_utf8: self.act != Behavior::Ascii }
    }

    fn name(&self) -> &str {
        &self.name
    }

    fn other_addresses(&self) -> &[SocketAddr] {
        &self.other_addresses
    }

    fn peer(&self) -> (String, String) {
        ("mx [192.0.2.1]:25".to_owned(), "none".to_owned())
    }

    fn send<'a>(
        &'a mut self,
        envelope: &'a Envelope<'a>,
        content: &'a mut dyn ByteStream,
        gate: Gate,
    ) -> BoxFuture<'a, Sent> {
        Box::pin(async move {
            let count = envelope.recipients.len();
            let all = |verdict: Verdict| Sent { verdicts: vec![verdict; count], stale: false };
            self.used += 1;
            self.seen.notify.lock().extend(envelope.recipients.iter().map(|recipient| recipient.notify));
            if self.act == Behavior::AcceptThenClose && self.used > 1 {
                self.lost.store(true, Ordering::SeqCst);
                let lost = outcome(Outcome::TemporaryConnection, (4, 4, 2), "connection closed");
                return Sent { stale: true, ..all(lost) };
            }
            match self.act {
                Behavior::Defer => {
                    return all(outcome(Outcome::TemporaryAnswer, (4, 2, 1), "450 4.2.1 come back later"));
                }
                Behavior::Greylist => return all(outcome(Outcome::TemporaryAnswer, (4, 2, 0), "450 4.2.0 Greylisted")),
                Behavior::LoseFirstAddress if !self.other_addresses.is_empty() => {
                    self.lost.store(true, Ordering::SeqCst);
                    let lost = outcome(Outcome::TemporaryConnection, (4, 4, 2), "connection lost");
                    return all(lost);
                }
                Behavior::Ascii if envelope.needs_utf8() => return all(cannot((5, 6, 7), "no SMTPUTF8 here")),
                Behavior::Reject => return all(outcome(Outcome::Permanent, (5, 1, 1), "550 5.1.1 no such user")),
                _ => {}
            }
            let mut under_way = UnderWay(Some(self.seen.clone()));
            let mut bytes = Vec::new();
            while let Some(piece) = content.next().await.unwrap() {
                bytes.extend_from_slice(&piece);
            }
            if let Behavior::AcceptSlowly(time) = self.act {
                sleep(time).await;
            }
            let is_full =
                |at: &usize| self.act == Behavior::DeferFull && is_full(&envelope.recipients[*at].address.to_string());
            let accepted: Vec<usize> = (0..count).filter(|at| !is_full(at)).collect();
            if accepted.is_empty() {
                return all(mailbox_full());
            }
            let may = gate.pass(accepted.clone()).await;
            if may.contains(&false) {
                self.lost.store(true, Ordering::SeqCst);
                let held_back = outcome(Outcome::NotTried { again_after: 1 }, (4, 3, 0), "held back");
                let verdict = |may: &bool| if *may { held_back.clone() } else { Verdict::Forbidden };
                return Sent { verdicts: may.iter().map(verdict).collect(), stale: false };
            }
            under_way.0 = None;
            let recipients = accepted.iter().map(|&at| envelope.recipients[at].address.to_string());
            self.seen.taken.lock().push(recipients.collect());
            self.seen.taken_by.lock().push(self.name.clone());
            let text = String::from_utf8(bytes).unwrap();
            self.seen.content.lock().push((envelope.needs_utf8(), text));
            match self.act {
                Behavior::AnswerSlowly(time) => sleep(time).await,
                Behavior::CloseAfterDot => {
                    self.lost.store(true, Ordering::SeqCst);
                    return all(Verdict::Uncertain("closed after the final dot".to_owned()));
                }
                _ => {}
            }
            let delivered = outcome(Outcome::Delivered { notifies: false }, (2, 0, 0), "250 2.0.0 queued");
            let verdict = |at: usize| if accepted.contains(&at) { delivered.clone() } else { mailbox_full() };
            Sent { verdicts: (0..count).map(verdict).collect(), stale: false }
        })
    }

    fn is_reusable(&self) -> bool {
        !self.lost.load(Ordering::SeqCst)
    }

    fn close(self: Box<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }
}
