//! Counters that gateways share, bans, restrictions of accounts, and DMARC reports.

mod bans;
mod counters;
mod dmarc_reports;
pub(super) mod restrictions;
#[cfg(test)]
mod tests;

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{
    Address, UnixMillis,
    directory::{DirectoryCommand, DirectoryReply, Domain},
    protection::{Changes, Cursor, ProtectionAnswer, ProtectionCommand, ProtectionQuery, ROWS_MAX, Settings},
};

use super::{Failure, Outcome, accounts, lists, nodes, policies, source};
use crate::{
    EngineError,
    keys::Table,
    tx::{ReadView, Tx},
};

pub(super) fn apply(tx: &mut Tx<'_>, clock: UnixMillis, command: &ProtectionCommand) -> Outcome {
    use ProtectionCommand as C;
    match command {
        C::Count(batch) => counters::add(tx, clock, batch)?,
        C::Ban(network, seconds, reason) => bans::add(tx, clock, *network, *seconds, reason)?,
        C::Unban(network) => bans::end(tx, clock, *network)?,
        C::Suspect(account, measure, reason) => restrictions::suspect(tx, clock, *account, *measure, reason)?,
        C::Release(account) => restrictions::clear(tx, clock, *account, None)?,
        C::Secure(account) => restrictions::secure(tx, clock, *account)?,
        C::AddAppPassword(account, label, verifiers, rule) => {
            return restrictions::add_app_password(tx, clock, *account, label, verifiers, rule);
        }
        C::Unsubscribe { list, member } => unsubscribe(tx, list, member)?,
        C::CountDmarc(id, counts) => dmarc_reports::add(tx, clock, id, counts)?,
        C::TakeDmarcReport(day, domain) => dmarc_reports::take(tx, clock, *day, domain)?,
        C::SettleDmarcReport(day, domain) => dmarc_reports::remove(tx, *day, domain)?,
    }
    Ok(DirectoryReply::Done)
}

pub(super) fn answer(view: &ReadView<'_>, query: &ProtectionQuery) -> Result<ProtectionAnswer, EngineError> {
    use ProtectionAnswer as A;
    use ProtectionQuery as Q;
    Ok(match query {
        Q::Changes(cursor) => A::Changes(changes(view, *cursor)?),
        Q::Settings => A::Settings(settings(view)?),
        Q::Restrictions(id) => {
            let version = accounts::get(view, *id)?.map_or(u64::MAX, |account| account.credential_version);
            A::Restrictions(restrictions::get(view, *id)?, version)
        }
        Q::Suspects => A::Suspects(restrictions::suspects(view)?),
        Q::List(address) => {
            let is_managed = source::managed_address(view, address)?.is_some();
            A::List(lists::get(view, address)?.map(|list| (list.owner, is_managed)))
        }
        Q::DmarcReportsDue(now) => A::DmarcReportsDue(dmarc_reports::due(view, *now)?),
        Q::DmarcReport(day, domain) => A::DmarcReport(dmarc_reports::get(view, *day, domain)?),
        Q::HiddenClients(since) => A::HiddenClients(counters::hidden_clients(view, *since)?),
    })
}

fn unsubscribe(tx: &mut Tx<'_>, list: &Address, member: &Address) -> Result<(), Failure> {
    source::check_not_managed(&tx.view(), &DirectoryCommand::DeleteList { address: list.clone() })?;
    Ok(lists::remove_member(tx, list, member)?)
}

fn changes(view: &ReadView<'_>, mut cursor: Cursor) -> Result<Changes, EngineError> {
    let bans = bans::BANS.read(view, &mut cursor.bans, ROWS_MAX)?;
    let mut counters = Vec::new();
    for (feed, cursor) in cursor.counters.iter_mut().enumerate() {
        if counters.len() < ROWS_MAX {
            counters.extend(counters::of_feed(feed).read(view, cursor, ROWS_MAX - counters.len())?);
        }
    }
    Ok(Changes { more: bans.len() == ROWS_MAX || counters.len() == ROWS_MAX, counters, bans, cursor })
}

fn settings(view: &ReadView<'_>) -> Result<Settings, EngineError> {
    let mut policies = policies::all(view)?;
    policies.retain(|(key, ..)| {
        key.starts_with("filter.") || key.starts_with("protection.") || key == "submission.recipients_per_hour"
    });
    let mut domains = Vec::new();
    view.visit_records(&view.key(Table::Domain).range(), Direction::Forward, |_, domain: Domain| {
        domains.push((domain.name, domain.id));
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(Settings { policies, domains, nodes: nodes::all(view)? })
}
