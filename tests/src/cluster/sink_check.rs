//! Checks the mail that the sink received: every acknowledged message, and duplicates only of messages whose delivery
//! result was unknown (RFC 1047). The server counts those as uncertain, and holds them until no reply can arrive any
//! more.

use std::{
    collections::{BTreeMap, BTreeSet},
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context, bail, ensure};
use serde_json::Value;

use super::{load::Workload, node::Node, sent_messages::SendResult};
use crate::mock_smtp::{Behaviour, ReceivedMessage};

/// More than any run queues.
const QUEUE_LIMIT: &str = "1000000";
/// A client waits this long for the reply to the final dot (RFC 5321 4.5.3.2.6); uncertain messages are not sent again
/// before.
const HOLD: Duration = Duration::from_secs(600);
/// Longer than the hold plus the first retry: a message that is uncertain for the second time waits for both.
const AHEAD: Duration = Duration::from_secs(16 * 60);
const PAUSE: Duration = Duration::from_millis(300);

/// Runs the check; sets the clocks ahead to end the holds of uncertain messages. Returns the number of uncertain
/// messages and of duplicates.
pub(super) fn check(workload: &Workload<'_>, patience: Duration) -> anyhow::Result<(usize, usize)> {
    let store = workload.sites.stores().next().context("a store")?;
    // From here on no delivery becomes uncertain.
    workload.sink.set_behaviour(|_| Behaviour::Accept);
    let in_doubt = await_delivery(workload, store, patience, is_in_doubt)?;
    if workload.sites.clocks.can_be_set() {
        workload.sites.clocks.advance(AHEAD)?;
        await_delivery(workload, store, patience, |_| false)?;
    } else if in_doubt > 0 {
        println!("{in_doubt} uncertain messages stay in the queue: the plan of this cluster has no clocks");
    }
    let mut taken = BTreeMap::<String, Vec<ReceivedMessage>>::new();
    for message in workload.sink.received() {
        taken.entry(header(&message.text)?).or_default().push(message);
    }
    let unknown = taken.keys().find(|id| !workload.submitted.knows(id));
    ensure!(unknown.is_none(), "{unknown:?} was delivered and never submitted");
    taken.retain(|_, copies| copies.len() > 1);
    for (id, copies) in &taken {
        repeated(workload, store, id, copies)?;
    }
    Ok((in_doubt, taken.len()))
}

/// Waits until all acknowledged messages were delivered and the queue is empty except for messages that `may_stay`;
/// returns the number of those.
fn await_delivery(
    workload: &Workload<'_>,
    store: &Node,
    patience: Duration,
    may_stay: impl Fn(&Value) -> bool,
) -> anyhow::Result<usize> {
    let start = Instant::now();
    loop {
        // The queue is read before the sink's messages: what has left the queue must be there.
        let queue: Vec<Value> = match store.cli(&["queue", "list", "--json", "--limit", QUEUE_LIMIT], "") {
            Ok(queue) => serde_json::from_str(&queue)?,
            // Leaders change because the clocks have just jumped.
            Err(_) if start.elapsed() < patience => {
                sleep(PAUSE);
                continue;
            }
            Err(error) => return Err(error),
        };
        let (stay, open): (Vec<&Value>, Vec<&Value>) = queue.iter().partition(|item| may_stay(item));
        let mut there: BTreeSet<String> = stay.iter().map(|item| bare(&item["message_id"]).to_owned()).collect();
        for message in workload.sink.received() {
            there.insert(header(&message.text)?);
        }
        let mails = workload.submitted.mails();
        let acknowledged = mails.iter().filter(|(_, mail)| mail.result == SendResult::Acknowledged);
        let missing: Vec<&String> = acknowledged.map(|(id, _)| id).filter(|id| !there.contains(*id)).collect();
        if missing.is_empty() && open.is_empty() {
            return Ok(stay.len());
        }
        if start.elapsed() > patience {
            bail!(
                "P2: acknowledged mail was not delivered: {missing:?}; the queue still has {}: {:?}",
                open.len(),
                open.first()
            );
        }
        sleep(PAUSE);
    }
}

/// Whether an attempt is open whose result is not known yet.
fn is_in_doubt(item: &Value) -> bool {
    let recipients = item["recipients"].as_array().into_iter().flatten();
    recipients.into_iter().any(|one| one["state"] == "sending" || one["uncertain"].as_u64() > Some(0))
}

/// Checks a message that was received more than once: each duplicate was held long enough and is counted as uncertain.
fn repeated(workload: &Workload<'_>, store: &Node, id: &str, copies: &[ReceivedMessage]) -> anyhow::Result<()> {
    for pair in copies.windows(2) {
        let interval = workload.sites.clocks.between(pair[0].at, pair[1].at);
        ensure!(
            interval >= HOLD,
            "P2: {id} was sent again after {interval:.1?}: it must be held until no reply can arrive any more"
        );
    }
    let items: Vec<Value> = serde_json::from_str(&store.cli(&["trace", id, "--json"], "")?)?;
    let recipients = items.iter().flat_map(|item| item["recipients"].as_array().into_iter().flatten());
    let counted: u64 = recipients.filter_map(|one| one["uncertain"].as_u64()).sum();
    let count = copies.len();
    ensure!(count as u64 <= 1 + counted, "P2: {id} was delivered {count} times, {counted} counted as uncertain");
    Ok(())
}

fn bare(id: &Value) -> &str {
    id.as_str().unwrap_or_default().trim_matches(['<', '>'])
}

fn header(text: &str) -> anyhow::Result<String> {
    let id = text.lines().find_map(|line| line.strip_prefix("Message-ID: <")?.strip_suffix('>'));
    id.map(str::to_owned).with_context(|| format!("no Message-ID in {text:?}"))
}
