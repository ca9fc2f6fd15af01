//! Jobs that train the spam filter. They are written with the move that causes them, and kept for three days.

use securanet_model::{
    AccountId, EmailId, UnixMillis,
    account::AccountRef,
    screening::{TRAINING_PER_DAY_MAX, Training},
};

use crate::{
    EngineError,
    recent::{Kind, Recent},
    tx::{ReadView, Tx},
};

const DAY_MILLIS: u64 = 86_400_000;
const CLAIM_MILLIS: u64 = 600_000;
const TAKEN_MAX: usize = 20;

/// By account and email: the job, when it was created, and when it is due. A claim makes it the newest row.
const JOBS: Recent<(Training, UnixMillis, UnixMillis)> = Recent::new(Kind::Training as u8, 3 * DAY_MILLIS, 100_000);
/// By account: a day, and the number of its jobs.
const DAYS: Recent<(u64, u32)> = Recent::new(Kind::TrainingDays as u8, DAY_MILLIS, u64::MAX);

/// Adds jobs, up to the account's limit for the day.
pub(crate) fn add(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    account: AccountRef,
    is_spam: bool,
    emails: impl Iterator<Item = EmailId>,
) -> Result<(), EngineError> {
    let today = clock.get() / DAY_MILLIS;
    let day_key = account.id.get().to_be_bytes();
    let before = DAYS.get(&tx.view(), &day_key)?.filter(|(day, _)| *day == today).map_or(0, |(_, jobs)| jobs);
    let mut jobs = before;
    for (_, email) in (before..TRAINING_PER_DAY_MAX).zip(emails) {
        JOBS.put(tx, clock, &key(account.id, email), &(Training { account, email, is_spam }, clock, clock))?;
        jobs += 1;
    }
    DAYS.put(tx, clock, &day_key, &(today, jobs))?;
    DAYS.trim(tx, clock, 1)?;
    JOBS.trim(tx, clock, (jobs - before) as usize)
}

/// Jobs that are due, each with the time of its creation.
pub(super) fn due(view: &ReadView<'_>, now: UnixMillis) -> Result<Vec<(Training, UnixMillis)>, EngineError> {
    let oldest = JOBS.read(view, &mut 0, 50 * TAKEN_MAX)?.into_iter();
    Ok(oldest.filter(|(.., due)| *due <= now).map(|(job, created, _)| (job, created)).take(TAKEN_MAX).collect())
}

pub(super) fn take(tx: &mut Tx<'_>, clock: UnixMillis) -> Result<Vec<Training>, EngineError> {
    let mut taken = Vec::new();
    for (job, created) in due(&tx.view(), clock)? {
        let key = key(job.account.id, job.email);
        if clock.millis_since(created) > 3 * DAY_MILLIS {
            JOBS.remove(tx, &key)?;
        } else {
            JOBS.put(tx, clock, &key, &(job, created, clock.plus_millis(CLAIM_MILLIS)))?;
            taken.push(job);
        }
    }
    JOBS.trim(tx, clock, 0)?;
    Ok(taken)
}

pub(super) fn settle(tx: &mut Tx<'_>, job: &Training) -> Result<(), EngineError> {
    let key = key(job.account.id, job.email);
    match JOBS.get(&tx.view(), &key)? {
        Some((stored, ..)) if stored == *job => JOBS.remove(tx, &key),
        _ => Ok(()),
    }
}

fn key(account: AccountId, email: EmailId) -> Vec<u8> {
    [account.get().to_be_bytes(), email.get().to_be_bytes()].concat()
}
