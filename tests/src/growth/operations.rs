//! Measures what clients do: deliveries by SMTP, SELECT and FETCH by IMAP.
//!
//! Operations choose accounts and messages at random, so that most of them read rows that are not in the server's caches yet.

use std::time::{Duration, Instant};

use anyhow::ensure;

use super::{
    Row,
    store::{LARGE, Store, account},
};
use crate::{dialogue::Dialogue, random::Random};

/// Messages of a FETCH for many.
const PAGE: usize = 100;

/// An operation of clients.
struct Operation {
    name: &'static str,
    /// How often it is done in each round.
    times: usize,
    run: fn(&mut Clients<'_>) -> anyhow::Result<Duration>,
}

const fn operation(
    name: &'static str,
    times: usize,
    run: fn(&mut Clients<'_>) -> anyhow::Result<Duration>,
) -> Operation {
    Operation { name, times, run }
}

const OPERATIONS: [Operation; 8] = [
    operation("deliver to a small account", 50, |clients| clients.store.deliver_to_next(&mut clients.smtp)),
    operation("deliver to the large account", 50, |clients| clients.store.deliver(&mut clients.smtp, LARGE)),
    operation("SELECT in a small account", 50, |clients| clients.select(Mailbox::Small)),
    operation("SELECT in the large account", 50, |clients| clients.select(Mailbox::Large)),
    operation("FETCH of one message in a small account", 50, |clients| clients.fetch_one(Mailbox::Small)),
    operation("FETCH of one message in the large account", 50, |clients| clients.fetch_one(Mailbox::Large)),
    operation("FETCH of 100 envelopes in a small account", 50, |clients| clients.fetch_page(Mailbox::Small)),
    operation("FETCH of 100 envelopes in the large account", 50, |clients| clients.fetch_page(Mailbox::Large)),
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mailbox {
    /// That of any small account.
    Small,
    Large,
}

/// The connections to one store.
struct Clients<'s> {
    store: &'s Store,
    smtp: Dialogue,
    small: Vec<Dialogue>,
    large: Dialogue,
    random: Random,
}

/// Does all operations in both stores, in turns; measures the memory at the end, too.
pub(super) fn measure(stores: [&Store; 2], rounds: usize) -> anyhow::Result<Vec<Row>> {
    let [tenth, whole] = stores;
    let mut both = [Clients::connect(tenth)?, Clients::connect(whole)?];
    let mut times = OPERATIONS.each_ref().map(|_| [Vec::new(), Vec::new()]);
    for _ in 0..rounds {
        for (operation, times) in OPERATIONS.iter().zip(&mut times) {
            // One after the other: the speed of a disk may change from one second to the next.
            for _ in 0..operation.times {
                for (clients, times) in both.iter_mut().zip(times.iter_mut()) {
                    times.push((operation.run)(clients)?.as_secs_f64() * 1000.0);
                }
            }
        }
    }
    let mut rows: Vec<Row> =
        OPERATIONS.iter().zip(times).map(|(operation, times)| Row::new(operation.name, "ms", times)).collect();
    let [tenth, whole] = stores.map(|store| store.server.peak_memory_bytes());
    let mebibytes = [tenth?, whole?].map(|bytes| vec![bytes as f64 / f64::from(1 << 20)]);
    rows.push(Row::new("most memory during all of these", "MiB", mebibytes));
    Ok(rows)
}

impl<'s> Clients<'s> {
    fn connect(store: &'s Store) -> anyhow::Result<Self> {
        let small: anyhow::Result<_> = (0..store.readers).map(|reader| store.imap(&account(reader))).collect();
        Ok(Self { store, smtp: store.smtp()?, small: small?, large: store.imap(LARGE)?, random: Random::new(5) })
    }

    /// A session, and the number of messages that its mailbox had at the beginning.
    fn session(&mut self, mailbox: Mailbox) -> (&mut Dialogue, usize) {
        let reader = self.random.below(self.small.len());
        match mailbox {
            Mailbox::Small => (&mut self.small[reader], self.store.sizes.messages),
            Mailbox::Large => (&mut self.large, self.store.sizes.large),
        }
    }

    fn select(&mut self, mailbox: Mailbox) -> anyhow::Result<Duration> {
        let (imap, messages) = self.session(mailbox);
        let (lines, took) = timed(imap, "SELECT INBOX")?;
        let exists = lines.iter().find_map(|line| line.strip_prefix("* ")?.strip_suffix(" EXISTS")?.parse().ok());
        ensure!(exists >= Some(messages), "SELECT reported {exists:?} messages instead of {messages}");
        Ok(took)
    }

    fn fetch_one(&mut self, mailbox: Mailbox) -> anyhow::Result<Duration> {
        self.fetch(mailbox, 1, "BODY.PEEK[]")
    }

    fn fetch_page(&mut self, mailbox: Mailbox) -> anyhow::Result<Duration> {
        self.fetch(mailbox, PAGE, "UID FLAGS INTERNALDATE RFC822.SIZE ENVELOPE")
    }

    /// Fetches `count` messages that follow each other, or all if there are fewer.
    fn fetch(&mut self, mailbox: Mailbox, count: usize, items: &str) -> anyhow::Result<Duration> {
        let draw = self.random.below(usize::MAX);
        let (imap, messages) = self.session(mailbox);
        let count = count.min(messages);
        let first = 1 + draw % (messages - count + 1);
        let (lines, took) = timed(imap, &format!("FETCH {first}:{} ({items})", first + count - 1))?;
        let fetched = lines.iter().filter(|line| line.contains(" FETCH (")).count();
        ensure!(fetched == count, "FETCH returned {fetched} messages instead of {count}");
        Ok(took)
    }
}

/// Runs a command; returns its responses and the time until the last one.
fn timed(imap: &mut Dialogue, command: &str) -> anyhow::Result<(Vec<String>, Duration)> {
    // The command itself need not report messages that were delivered since the last one.
    imap.imap_ok("NOOP")?;
    let begun = Instant::now();
    let lines = imap.imap_ok(command)?;
    Ok((lines, begun.elapsed()))
}
