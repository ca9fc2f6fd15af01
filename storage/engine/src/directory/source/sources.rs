//! The settings of sources, the lease to synchronise them, and their problems.

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{
    Address, UnixMillis,
    directory::DirectoryRefusal,
    outbound::WorkerId,
    record,
    source::{
        Problem, ProblemSubject, REPORT_LINES_MAX, SERVERS_MAX, SOURCE_BYTES_MAX, SOURCES_MAX, SYNC_LEASE_MILLIS,
        Source, SourceName, SourceState, SyncReport,
    },
};

use super::{
    super::{Failure, domains, nodes::too_many, placement},
    invalid,
    rows::{self, Kind},
};
use crate::{
    EngineError,
    tx::{ReadView, Tx},
};

/// Size of a source's state: its report and its problems.
const STATE_BYTES_MAX: usize = 1024 * 1024;
/// Size of the DN of an OU.
const UNIT_BYTES_MAX: usize = 1024;
/// As in the node's configuration.
const ROUTE_BYTES_MAX: usize = 64;

pub(super) fn all(view: &ReadView<'_>) -> Result<Vec<Source>, EngineError> {
    let mut sources = Vec::new();
    view.visit_records(&rows::key(view, Kind::Source).range(), Direction::Forward, |_, source| {
        sources.push(source);
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(sources)
}

fn get(view: &ReadView<'_>, name: &SourceName) -> Result<Option<Source>, EngineError> {
    view.get_record(&rows::of_text(view, Kind::Source, name.as_str()))
}

pub(in super::super) fn must_exist(view: &ReadView<'_>, name: &SourceName) -> Result<Source, Failure> {
    get(view, name)?.ok_or_else(|| DirectoryRefusal::NotFound(format!("source {name}")).into())
}

pub(super) fn put(tx: &mut Tx<'_>, source: &Source) -> Result<(), Failure> {
    if !(1..=SERVERS_MAX).contains(&source.servers.len()) {
        return Err(invalid(format!("a source has 1 to {SERVERS_MAX} servers")));
    }
    if record::encode(source).len() > SOURCE_BYTES_MAX {
        return Err(too_many("bytes in the settings and certificates of a source", SOURCE_BYTES_MAX).into());
    }
    match get(&tx.view(), &source.name)? {
        Some(before) => remove_second_names(tx, &before),
        None if all(&tx.view())?.len() >= SOURCES_MAX => return Err(too_many("sources", SOURCES_MAX).into()),
        None => {}
    }
    for (second, domain) in &source.exchange.second_names {
        if domains::get(&tx.view(), domain)?.is_none() {
            return Err(DirectoryRefusal::ForeignDomain(domain.clone()).into());
        }
        if domains::get(&tx.view(), second)?.is_some() || rows::second_name(&tx.view(), second)?.is_some() {
            return Err(DirectoryRefusal::Exists(format!("domain {second}")).into());
        }
        tx.put_record(rows::of_text(&tx.view(), Kind::SecondName, second.as_str()), domain);
    }
    tx.put_record(rows::of_text(&tx.view(), Kind::Source, source.name.as_str()), source);
    Ok(())
}

pub(super) fn delete(tx: &mut Tx<'_>, name: &SourceName) -> Result<(), Failure> {
    let source = must_exist(&tx.view(), name)?;
    let entries = rows::of_source(&tx.view(), Kind::Entry, name).range();
    if !tx.view().scan(&entries, Direction::Forward, 1)?.is_empty() {
        return Err(invalid(format!("source {name} still has entries: repeat the request")));
    }
    remove_second_names(tx, &source);
    placement::rules::forget_source(tx, name)?;
    let domains = rows::of_source(&tx.view(), Kind::Domain, name).range();
    for (key, _) in tx.view().scan(&domains, Direction::Forward, usize::MAX)? {
        tx.delete(key);
    }
    if trusted_route(&tx.view(), name)?.is_some() {
        trust_route(tx, name, None)?;
    }
    for kind in [Kind::Source, Kind::State, Kind::Publication] {
        tx.delete(rows::of_text(&tx.view(), kind, name.as_str()));
    }
    Ok(())
}

fn remove_second_names(tx: &mut Tx<'_>, source: &Source) {
    for second in source.exchange.second_names.keys() {
        tx.delete(rows::of_text(&tx.view(), Kind::SecondName, second.as_str()));
    }
}

pub(super) fn state(view: &ReadView<'_>, name: &SourceName) -> Result<SourceState, EngineError> {
    Ok(view.get_record(&rows::of_text(view, Kind::State, name.as_str()))?.unwrap_or_default())
}

fn change_state(tx: &mut Tx<'_>, name: &SourceName, change: impl FnOnce(&mut SourceState)) -> Result<(), Failure> {
    must_exist(&tx.view(), name)?;
    let mut state = state(&tx.view(), name)?;
    change(&mut state);
    let value = record::encode(&state);
    if value.len() > STATE_BYTES_MAX {
        return Err(too_many("bytes in the report and the problems of a source", STATE_BYTES_MAX).into());
    }
    tx.put(rows::of_text(&tx.view(), Kind::State, name.as_str()), value);
    Ok(())
}

pub(super) fn publish(tx: &mut Tx<'_>, name: &SourceName, unit: Option<&str>) -> Result<(), Failure> {
    must_exist(&tx.view(), name)?;
    let key = rows::of_text(&tx.view(), Kind::Publication, name.as_str());
    match unit {
        Some(unit) if unit.len() > UNIT_BYTES_MAX => return Err(too_many("bytes in a DN", UNIT_BYTES_MAX).into()),
        Some(unit) => tx.put_record(key, unit),
        None => tx.delete(key),
    }
    Ok(())
}

pub(super) fn trust_route(tx: &mut Tx<'_>, name: &SourceName, route: Option<&str>) -> Result<(), Failure> {
    must_exist(&tx.view(), name)?;
    let key = rows::of_text(&tx.view(), Kind::TrustedRoute, name.as_str());
    match route {
        Some(route) if route.len() > ROUTE_BYTES_MAX => {
            return Err(too_many("bytes in the name of a route", ROUTE_BYTES_MAX).into());
        }
        Some(route) => tx.put_record(key, route),
        None => tx.delete(key),
    }
    Ok(())
}

pub(super) fn trusted_route(view: &ReadView<'_>, name: &SourceName) -> Result<Option<String>, EngineError> {
    view.get_record(&rows::of_text(view, Kind::TrustedRoute, name.as_str()))
}

pub(super) fn request_sync(tx: &mut Tx<'_>, name: &SourceName, allow_removals: bool) -> Result<(), Failure> {
    change_state(tx, name, |state| {
        state.requested = state.requested.saturating_add(1);
        state.allow_removals = allow_removals;
    })
}

pub(super) fn stop_sync(tx: &mut Tx<'_>, name: &SourceName) -> Result<(), Failure> {
    change_state(tx, name, |state| *state = SourceState::default())
}

/// Forgets the loops of addresses whose entry has changed.
pub(super) fn forget_loops(tx: &mut Tx<'_>, name: &SourceName, addresses: &[Address]) -> Result<(), Failure> {
    change_state(tx, name, |state| {
        addresses.iter().for_each(|address| drop(state.problems.remove(&ProblemSubject::Loop(address.canonical()))));
    })
}

pub(super) fn take_lease(tx: &mut Tx<'_>, clock: UnixMillis, name: &SourceName, by: WorkerId) -> Result<(), Failure> {
    let state = state(&tx.view(), name)?;
    if state.requested == 0 || state.lease.is_some_and(|(holder, until)| holder != by && clock < until) {
        return Err(lease_is_taken(name));
    }
    change_state(tx, name, |state| state.lease = Some((by, clock.plus_millis(SYNC_LEASE_MILLIS))))
}

/// An expired lease is good until another gateway takes it.
pub(super) fn check_lease(view: &ReadView<'_>, name: &SourceName, by: WorkerId) -> Result<(), Failure> {
    if state(view, name)?.lease.is_some_and(|(holder, _)| holder == by) { Ok(()) } else { Err(lease_is_taken(name)) }
}

fn lease_is_taken(name: &SourceName) -> Failure {
    invalid(format!("another gateway synchronises source {name}"))
}

pub(super) fn finish(tx: &mut Tx<'_>, name: &SourceName, request: u64, report: &SyncReport) -> Result<(), Failure> {
    change_state(tx, name, |state| {
        state.completed = state.completed.max(request);
        state.allow_removals &= state.completed < state.requested;
        state.report = report.clone();
    })
}

pub(super) fn report(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    name: &SourceName,
    subject: &ProblemSubject,
    problem: Option<&(String, u32)>,
) -> Result<(), Failure> {
    change_state(tx, name, |state| {
        state.problems.retain(|_, problem| clock < problem.until);
        let since = state.problems.remove(subject).map_or(clock, |before| before.since);
        if let Some((text, seconds)) = problem.filter(|_| state.problems.len() < REPORT_LINES_MAX) {
            let until = clock.plus_millis(u64::from(*seconds) * 1000);
            state.problems.insert(subject.clone(), Problem { text: text.clone(), since, until });
        }
    })
}
