//! Adds the batches of gateways to the shared counters, each batch once.

use securanet_model::{
    UnixMillis,
    protection::{Batch, COUNTERS_MAX, Counter, FEEDS, ROWS_MAX, Window},
    record,
    sending::Network,
};

use super::{super::nodes::too_many, Failure, bans, restrictions};
use crate::{
    EngineError,
    recent::{Kind, Recent},
    tx::{ReadView, Tx},
};

/// The ids of the batches of the last hour.
const BATCHES: Recent<()> = Recent::new(Kind::Batches as u8, 3_600_000, 100_000);

/// Load balancers have few addresses, and the status names only some.
const HIDING_MAX: usize = 100;

pub(super) const fn of_feed(feed: usize) -> Recent<(Counter, Window)> {
    Recent::new(Kind::Counters as u8 + feed.to_le_bytes()[0], Counter::PERIOD_MILLIS[feed], COUNTERS_MAX)
}

/// Records the id of a batch; returns whether it is new.
pub(super) fn is_new(tx: &mut Tx<'_>, clock: UnixMillis, id: &[u8; 16]) -> Result<bool, EngineError> {
    let is_new = BATCHES.get(&tx.view(), id)?.is_none();
    BATCHES.put(tx, clock, id, &())?;
    BATCHES.trim(tx, clock, 1)?;
    Ok(is_new)
}

pub(super) fn add(tx: &mut Tx<'_>, clock: UnixMillis, batch: &Batch) -> Result<(), Failure> {
    if batch.counts.len().max(batch.bans.len()).max(batch.used.len()) > ROWS_MAX {
        return Err(too_many("entries of a batch", ROWS_MAX).into());
    }
    if !is_new(tx, clock, &batch.id)? {
        return Ok(());
    }
    for (counter, amount) in &batch.counts {
        let rows = of_feed(counter.feed());
        let key = record::encode(counter);
        let mut window = rows.get(&tx.view(), &key)?.map(|(_, window)| window).unwrap_or_default();
        window.add(counter, clock, *amount);
        rows.put(tx, clock, &key, &(counter.clone(), window))?;
    }
    for (network, reason) in &batch.bans {
        if !bans::is_active(&tx.view(), clock, *network)? {
            bans::add(tx, clock, *network, None, reason)?;
        }
    }
    batch.used.iter().try_for_each(|(account, id)| restrictions::note_use(tx, clock, *account, *id))?;
    Ok((0..FEEDS).try_for_each(|feed| of_feed(feed).trim(tx, clock, batch.counts.len()))?)
}

/// Sets a counter to 0.
pub(super) fn reset(tx: &mut Tx<'_>, clock: UnixMillis, counter: Counter) -> Result<(), EngineError> {
    let rows = of_feed(counter.feed());
    let key = record::encode(&counter);
    match rows.get(&tx.view(), &key)? {
        Some(_) => rows.put(tx, clock, &key, &(counter, Window::default())),
        None => Ok(()),
    }
}

/// The addresses that hide clients, counted in the slot of this time or later.
pub(super) fn hidden_clients(view: &ReadView<'_>, since: UnixMillis) -> Result<Vec<Network>, EngineError> {
    let any = Counter::HiddenClients(Network::around([0; 4].into(), (0, 0)));
    // A key begins with the record's version and the counter's variant.
    let variant = &record::encode(&any)[..2];
    let mut found = Vec::new();
    of_feed(any.feed()).visit(view, variant, |_, (counter, window): (Counter, Window)| {
        let Counter::HiddenClients(network) = counter else { return false };
        let first = counter.slot(since);
        if window.slots(first).any(|(slot, count)| slot >= first && count > 0) {
            found.push(network);
        }
        found.len() < HIDING_MAX
    })?;
    Ok(found)
}
