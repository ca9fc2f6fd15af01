//! DMARC reports, from their first result until they are sent. One that cannot be sent is deleted after three days.

use securanet_model::{
    DomainName, UnixMillis,
    directory::DirectoryRefusal,
    dmarc_report::{DmarcCounts, DmarcReport, REPORTS_MAX},
};

use super::{Failure, counters};
use crate::{
    EngineError,
    recent::{Kind, Recent},
    tx::{ReadView, Tx},
};

const HOUR_MILLIS: u64 = 3_600_000;
const DAY_MILLIS: u64 = 24 * HOUR_MILLIS;
const DUE_MAX: usize = 100;

const REPORTS: Recent<DmarcReport> = Recent::new(Kind::DmarcReports as u8, 3 * DAY_MILLIS, REPORTS_MAX);

pub(super) fn get(view: &ReadView<'_>, day: u32, domain: &DomainName) -> Result<Option<DmarcReport>, EngineError> {
    REPORTS.get(view, &key(day, domain))
}

pub(super) fn add(tx: &mut Tx<'_>, clock: UnixMillis, id: &[u8; 16], all: &[DmarcCounts]) -> Result<(), EngineError> {
    if !counters::is_new(tx, clock, id)? {
        return Ok(());
    }
    for counts in all {
        let mut report = get(&tx.view(), counts.day, &counts.domain)?.unwrap_or_else(|| DmarcReport {
            // Gateways have an hour for their last counts.
            due: end(counts.day).plus_millis(HOUR_MILLIS),
            counts: DmarcCounts { rows: Vec::new(), ..counts.clone() },
        });
        counts.rows.iter().for_each(|(row, messages)| report.counts.add(row, *messages));
        REPORTS.put(tx, clock, &key(counts.day, &counts.domain), &report)?;
    }
    REPORTS.trim(tx, clock, all.len())
}

pub(super) fn due(view: &ReadView<'_>, now: UnixMillis) -> Result<Vec<(u32, DomainName)>, EngineError> {
    let mut due = Vec::new();
    // The first fields of a report.
    REPORTS.visit(view, &[], |_, (time, day, domain): (UnixMillis, u32, DomainName)| {
        due.extend((time <= now).then_some((day, domain)));
        end(day) <= now && due.len() < DUE_MAX
    })?;
    Ok(due)
}

pub(super) fn take(tx: &mut Tx<'_>, clock: UnixMillis, day: u32, domain: &DomainName) -> Result<(), Failure> {
    let report = get(&tx.view(), day, domain)?.filter(|report| report.due <= clock);
    let report = report.ok_or_else(|| DirectoryRefusal::NotFound(format!("due DMARC report for {domain}")))?;
    if clock.millis_since(end(day)) > 3 * DAY_MILLIS {
        return Ok(remove(tx, day, domain)?);
    }
    Ok(REPORTS.put(tx, clock, &key(day, domain), &DmarcReport { due: clock.plus_millis(HOUR_MILLIS), ..report })?)
}

pub(super) fn remove(tx: &mut Tx<'_>, day: u32, domain: &DomainName) -> Result<(), EngineError> {
    REPORTS.remove(tx, &key(day, domain))
}

fn end(day: u32) -> UnixMillis {
    UnixMillis::new((u64::from(day) + 1) * DAY_MILLIS)
}

fn key(day: u32, domain: &DomainName) -> Vec<u8> {
    [&day.to_be_bytes(), domain.as_str().as_bytes()].concat()
}
