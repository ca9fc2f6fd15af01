//! Quarantined messages, and the daily notices about them.
//!
//! A message is stored as the commands that would have delivered it. A release applies them and deletes the message in
//! one change, so each copy is always in exactly one place.

use securanet_model::{
    AccountId, BlobId, UnixMillis,
    delivery::{FanOut, QueueCommand, QueueReply},
    outbound::{Acceptance, OutboundCommand, OutboundReply},
    screening::{
        Copies, QUARANTINE_BYTES_MAX, QUARANTINE_MILLIS, Quarantined, ROWS_MAX, ScreeningAnswer, ScreeningReply,
        Unannounced,
    },
};

use crate::{
    EngineError,
    keys::{Key, Table},
    queue,
    reachability::{self, Owner},
    recent::{Kind, Recent},
    tx::{ReadView, Tx},
};

const DAY_MILLIS: u64 = 86_400_000;
/// A message counts with at least this size, which limits their number.
const CHARGE_BYTES_MIN: u64 = 16 * 1024;
/// Messages that one notice lists, and notices in one answer.
const LISTED_MAX: usize = 100;
const NOTICES_MAX: usize = 20;

/// By id.
pub(super) const MESSAGES: Recent<Quarantined> = Recent::new(Kind::Quarantine as u8, QUARANTINE_MILLIS, u64::MAX);
/// By account and id: account, id and time of a message that was in no notice yet.
const UNANNOUNCED: Recent<(AccountId, u64, UnixMillis)> = Recent::new(Kind::Unannounced as u8, u64::MAX, u64::MAX);
/// By account: the time of its last notice.
const ANNOUNCED: Recent<UnixMillis> = Recent::new(Kind::Announced as u8, DAY_MILLIS, u64::MAX);

pub(super) fn add(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    message: &Quarantined,
    copies: &Copies,
) -> Result<ScreeningReply, EngineError> {
    let id = message.id;
    if tx.contains(&copies_key(&tx.view(), id))? {
        return Ok(ScreeningReply::Done);
    }
    let size_bytes = size_bytes(&tx.view())?.saturating_add(charge(message));
    if size_bytes > QUARANTINE_BYTES_MAX {
        return Ok(ScreeningReply::Full);
    }
    tx.put_record(tx.key(Table::Quarantine), &size_bytes);
    tx.put_record(copies_key(&tx.view(), id), copies);
    MESSAGES.put(tx, clock, &id.to_be_bytes(), message)?;
    blobs(copies).for_each(|blob| reachability::add(tx, blob, Owner::Quarantined(id)));
    for account in accounts(copies) {
        UNANNOUNCED.put(tx, clock, &notice_key(account, id), &(account, id, message.record.at))?;
    }
    Ok(ScreeningReply::Done)
}

/// Deletes a message and returns its copies.
pub(super) fn take(tx: &mut Tx<'_>, id: u64) -> Result<Option<Copies>, EngineError> {
    let key = copies_key(&tx.view(), id);
    let message = MESSAGES.get(&tx.view(), &id.to_be_bytes())?;
    let (Some(copies), Some(message)) = (tx.get_record::<Copies>(&key)?, message) else { return Ok(None) };
    let size_bytes = size_bytes(&tx.view())?.saturating_sub(charge(&message));
    tx.put_record(tx.key(Table::Quarantine), &size_bytes);
    tx.delete(key);
    MESSAGES.remove(tx, &id.to_be_bytes())?;
    blobs(&copies).for_each(|blob| reachability::remove(tx, blob, Owner::Quarantined(id)));
    accounts(&copies).try_for_each(|account| UNANNOUNCED.remove(tx, &notice_key(account, id)))?;
    Ok(Some(copies))
}

pub(super) fn release(tx: &mut Tx<'_>, clock: UnixMillis, id: u64) -> Result<ScreeningReply, EngineError> {
    let Some(copies) = take(tx, id)? else { return Ok(ScreeningReply::NotFound) };
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    let mut items = Vec::new();
    let accounts = count(accounts(&copies).count());
    let mut recipients = 0;
    for Acceptance { fan_out, outbound } in copies.acceptances {
        for fan_out in fan_out {
            let Some(item) = enqueue(tx, clock, fan_out)? else { return Ok(ScreeningReply::Full) };
            items.push(item);
        }
        recipients += outbound.iter().map(|message| message.recipients.len()).sum::<usize>();
        let acceptance = Box::new(Acceptance { fan_out: Vec::new(), outbound });
        let accept = OutboundCommand::AcceptWithFields(acceptance, copies.fields.clone());
        if !matches!(queue::outbound::apply(tx, clock, &accept)?, OutboundReply::Accepted(_)) {
            return Ok(ScreeningReply::Full);
        }
    }
    Ok(ScreeningReply::Released { items, accounts, outbound: count(recipients) })
}

pub(super) fn expire(tx: &mut Tx<'_>, clock: UnixMillis) -> Result<(), EngineError> {
    for (_, key) in MESSAGES.expired(&tx.view(), clock, ROWS_MAX)? {
        take(tx, u64::from_be_bytes(key.try_into().unwrap_or_default()))?;
    }
    Ok(())
}

pub(super) fn announce(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    account: AccountId,
    until: UnixMillis,
    notice: Option<&FanOut>,
) -> Result<ScreeningReply, EngineError> {
    if !is_due(&tx.view(), account, clock)? {
        return Ok(ScreeningReply::NotFound);
    }
    if let Some(notice) = notice
        && enqueue(tx, clock, notice.clone())?.is_none()
    {
        return Ok(ScreeningReply::Full);
    }
    for (id, _) in unannounced(&tx.view(), account, 100 * LISTED_MAX)?.into_iter().filter(|(_, at)| *at <= until) {
        UNANNOUNCED.remove(tx, &notice_key(account, id))?;
    }
    ANNOUNCED.put(tx, clock, &account.get().to_be_bytes(), &clock)?;
    ANNOUNCED.trim(tx, clock, 1)?;
    Ok(ScreeningReply::Done)
}

pub(super) fn due(view: &ReadView<'_>, now: UnixMillis) -> Result<ScreeningAnswer, EngineError> {
    let mut notices = Vec::new();
    let mut first = 0_u64;
    while let Some(account) = next_account(view, first)?.filter(|_| notices.len() < NOTICES_MAX) {
        first = account.get().saturating_add(1);
        if is_due(view, account, now)? {
            let ids = unannounced(view, account, LISTED_MAX + 1)?;
            let listed =
                ids.iter().take(LISTED_MAX).filter_map(|(id, _)| MESSAGES.get(view, &id.to_be_bytes()).transpose());
            notices.push(Unannounced {
                account,
                messages: listed.collect::<Result<_, _>>()?,
                more: ids.len() > LISTED_MAX,
            });
        }
    }
    let has_expired = !MESSAGES.expired(view, now, 1)?.is_empty();
    Ok(ScreeningAnswer::Due { has_expired, notices, size_bytes: size_bytes(view)? })
}

fn next_account(view: &ReadView<'_>, first: u64) -> Result<Option<AccountId>, EngineError> {
    let mut found = None;
    UNANNOUNCED.visit(view, &first.to_be_bytes(), |_, account| found.replace(account).is_some())?;
    Ok(found.filter(|account: &AccountId| account.get() < u64::MAX))
}

fn is_due(view: &ReadView<'_>, account: AccountId, now: UnixMillis) -> Result<bool, EngineError> {
    Ok(ANNOUNCED.get(view, &account.get().to_be_bytes())?.is_none_or(|last| now.millis_since(last) >= DAY_MILLIS))
}

fn unannounced(view: &ReadView<'_>, account: AccountId, max: usize) -> Result<Vec<(u64, UnixMillis)>, EngineError> {
    let mut found = Vec::new();
    UNANNOUNCED.visit(view, &account.get().to_be_bytes(), |_, (of, id, at): (AccountId, u64, UnixMillis)| {
        found.extend((of == account).then_some((id, at)));
        of == account && found.len() < max
    })?;
    Ok(found)
}

/// The item in the queue of local deliveries, unless that is full.
fn enqueue(tx: &mut Tx<'_>, clock: UnixMillis, fan_out: FanOut) -> Result<Option<u64>, EngineError> {
    let reply = queue::apply(tx, clock, &QueueCommand::FanOut(fan_out))?;
    Ok(if let QueueReply::Queued(item) = reply { Some(item) } else { None })
}

fn blobs(copies: &Copies) -> impl Iterator<Item = &BlobId> {
    copies.acceptances.iter().flat_map(Acceptance::messages).flat_map(|message| &message.blobs).map(|blob| &blob.id)
}

fn accounts(copies: &Copies) -> impl Iterator<Item = AccountId> {
    let fan_outs = copies.acceptances.iter().flat_map(|acceptance| &acceptance.fan_out);
    fan_outs.flat_map(|fan_out| &fan_out.targets).flat_map(|target| &target.to).map(|to| to.account.id)
}

fn charge(message: &Quarantined) -> u64 {
    message.size_bytes.max(CHARGE_BYTES_MIN)
}

fn size_bytes(view: &ReadView<'_>) -> Result<u64, EngineError> {
    Ok(view.get_record(&view.key(Table::Quarantine))?.unwrap_or(0))
}

fn copies_key(view: &ReadView<'_>, id: u64) -> Key {
    view.key(Table::Quarantine).u64(id)
}

fn notice_key(account: AccountId, id: u64) -> Vec<u8> {
    [account.get().to_be_bytes(), id.to_be_bytes()].concat()
}
