//! The quarantine, the records of messages that were not simply delivered, and the jobs that train the spam filter.

mod quarantine;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod training;

use securanet_model::{
    UnixMillis,
    screening::{ROWS_MAX, Record, ScreeningAnswer, ScreeningCommand, ScreeningQuery, ScreeningReply},
};

use crate::{
    EngineError, queue,
    recent::{Kind, Recent},
    tx::{ReadView, Tx},
};

/// As long as the outbound queue keeps finished messages.
const RECORD_MILLIS: u64 = 7 * 86_400_000;
const RECORDS_MAX: u64 = 1_000_000;

/// By log id.
const RECORDS: Recent<Record> = Recent::new(Kind::Records as u8, RECORD_MILLIS, RECORDS_MAX);
/// Log ids by `Message-ID | 0 | log id`.
const BY_MESSAGE_ID: Recent<String> = Recent::new(Kind::RecordsByMessageId as u8, RECORD_MILLIS, RECORDS_MAX);

/// Applies a command. After a refusal the caller must roll back `tx`.
pub(crate) fn apply(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    command: &ScreeningCommand,
) -> Result<ScreeningReply, EngineError> {
    use ScreeningCommand as C;
    let done = |()| ScreeningReply::Done;
    match command {
        C::Record(records) => record(tx, clock, records).map(done),
        C::Quarantine(message) => quarantine::add(tx, clock, &message.0, &message.1),
        C::Release(id) => quarantine::release(tx, clock, *id),
        C::Delete(id) => Ok(quarantine::take(tx, *id)?.map_or(ScreeningReply::NotFound, |_| ScreeningReply::Done)),
        C::Expire => quarantine::expire(tx, clock).map(done),
        C::Announce(account, until, notice) => quarantine::announce(tx, clock, *account, *until, notice.as_deref()),
        C::TakeTraining => training::take(tx, clock).map(ScreeningReply::Taken),
        C::SettleTraining(job) => training::settle(tx, job).map(done),
    }
}

/// Answers a query.
pub(crate) fn answer(view: &ReadView<'_>, query: &ScreeningQuery) -> Result<ScreeningAnswer, EngineError> {
    use ScreeningAnswer as A;
    use ScreeningQuery as Q;
    Ok(match query {
        Q::Records(id) => A::Records(records(view, id)?),
        Q::List(cursor) => {
            let mut cursor = *cursor;
            A::Quarantined(quarantine::MESSAGES.read(view, &mut cursor, ROWS_MAX)?, cursor)
        }
        Q::Show(id) => A::Quarantined(Vec::from_iter(quarantine::MESSAGES.get(view, &id.to_be_bytes())?), 0),
        Q::Due(now) => quarantine::due(view, *now)?,
        Q::TrainingDue(now) => A::TrainingDue(!training::due(view, *now)?.is_empty()),
        Q::Progress(items) => {
            let (pending, held) = queue::progress(view, items)?;
            A::Progress { pending, held }
        }
    })
}

fn record(tx: &mut Tx<'_>, clock: UnixMillis, records: &[Record]) -> Result<(), EngineError> {
    for record in records.iter().take(ROWS_MAX) {
        RECORDS.put(tx, clock, record.trace_id.as_bytes(), record)?;
        if let Some(message_id) = &record.message_id {
            BY_MESSAGE_ID.put(tx, clock, format!("{message_id}\0{}", record.trace_id).as_bytes(), &record.trace_id)?;
        }
    }
    RECORDS.trim(tx, clock, records.len())?;
    BY_MESSAGE_ID.trim(tx, clock, records.len())
}

fn records(view: &ReadView<'_>, id: &str) -> Result<Vec<Record>, EngineError> {
    let prefix = format!("{id}\0");
    let mut ids = vec![id.to_ascii_lowercase()];
    BY_MESSAGE_ID.visit(view, prefix.as_bytes(), |key, trace_id: String| {
        let matches = key.starts_with(prefix.as_bytes());
        ids.extend(matches.then_some(trace_id));
        matches && ids.len() < ROWS_MAX
    })?;
    ids.iter().filter_map(|id| RECORDS.get(view, id.as_bytes()).transpose()).collect()
}
