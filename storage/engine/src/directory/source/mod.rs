//! Sources, linked accounts and synchronised entries ([`securanet_model::source`]).
//!
//! Invariants: a link and the row of its entry name each other; each address of an entry has an owner row, and only a
//! run changes it.

mod entries;
mod links;
mod local;
mod relations;
pub(super) mod routing;
mod rows;
pub(super) mod senders;
mod sources;

use securanet_model::{
    AccountId, Address, UnixMillis,
    directory::{DirectoryCommand, DirectoryRefusal, DirectoryReply},
    source::{MailSender, SourceAnswer, SourceCommand, SourceName, SourceQuery, SyncChange},
};

pub(super) use self::{
    links::{cache_verifier, forget_account, link_of, receives_mail},
    local::aliases_of,
    sources::must_exist,
};
use super::{Failure, Outcome, accounts, addresses, placement};
use crate::{
    EngineError,
    tx::{ReadView, Tx},
};

pub(super) fn apply(tx: &mut Tx<'_>, clock: UnixMillis, command: &SourceCommand) -> Outcome {
    use SourceCommand as C;
    match command {
        C::Put(source) => sources::put(tx, source)?,
        C::Delete(name) => sources::delete(tx, name)?,
        C::Link { account, source, entry, login_names } => {
            links::link(tx, clock, *account, source, entry, login_names)?;
        }
        C::Release(source, entry) => entries::release(tx, source, entry)?,
        C::CacheVerifier { account, credential_version, cached } => {
            links::cache_verifier(tx, *account, *credential_version, cached.as_ref())?;
        }
        C::ClaimBind(account, by) => links::claim_bind(tx, clock, *account, *by)?,
        C::ReleaseBind(account, by) => links::release_bind(tx, *account, *by)?,
        C::Report { source, subject, problem } => sources::report(tx, clock, source, subject, problem.as_ref())?,
        C::RequestSync { source, allow_removals } => sources::request_sync(tx, source, *allow_removals)?,
        C::StopSync(source) => sources::stop_sync(tx, source)?,
        C::TakeLease(source, by) => sources::take_lease(tx, clock, source, *by)?,
        C::Publish(source, unit) => sources::publish(tx, source, unit.as_deref())?,
        C::TrustRoute(source, route) => sources::trust_route(tx, source, route.as_deref())?,
        C::Sync(source, by, change) => {
            sources::check_lease(&tx.view(), source, *by)?;
            synchronise(tx, clock, source, change)?;
        }
    }
    Ok(DirectoryReply::Done)
}

fn synchronise(tx: &mut Tx<'_>, clock: UnixMillis, source: &SourceName, change: &SyncChange) -> Result<(), Failure> {
    match change {
        SyncChange::PutValues(id, values) => entries::put(tx, clock, (source, id), values),
        SyncChange::PutRelations(id, wanted) => relations::put(tx, (source, id), wanted),
        SyncChange::PutSenderRules(id, rules) => senders::put(tx, (source, id), rules.as_ref()),
        SyncChange::Locate(id, name) => placement::rules::locate(tx, source, id, name.as_deref()),
        SyncChange::Remove(id) => entries::release(tx, source, id),
        SyncChange::Finish(request, report) => sources::finish(tx, source, *request, report),
    }
}

pub(super) fn answer(view: &ReadView<'_>, query: &SourceQuery) -> Result<SourceAnswer, EngineError> {
    use SourceAnswer as A;
    use SourceQuery as Q;
    Ok(match query {
        Q::Sources => A::Sources(sources::all(view)?),
        Q::State(source) => A::State(Box::new(sources::state(view, source)?)),
        Q::Login(name) => A::Login(Box::new(links::by_login(view, name)?)),
        Q::Link(account) => A::Link(link_of(view, *account)?),
        Q::Entries(source, after) => A::Entries(entries::page(view, source, after.as_ref())?),
        Q::Existing(wanted) => A::Existing(existing(view, wanted)?),
        Q::Recipient { address, sender } => {
            let sender = MailSender { address: sender.clone(), is_authenticated: sender.is_some() };
            A::Recipient(routing::admission(view, address, &sender)?.rule)
        }
        Q::Admission(address, sender) => A::Admission(routing::admission(view, address, sender)?),
        Q::SenderRules(source, after) => A::SenderRules(senders::page(view, source, after.as_ref())?),
        Q::Routes(wanted) => A::Routes(routing::routes(view, wanted, &sources::all(view)?)?),
        Q::RoutesOfSubmitted(wanted) => A::Routes(routing::routes_of_submitted(view, wanted)?),
        Q::TrustedRoute(source) => A::TrustedRoute(sources::trusted_route(view, source)?),
        Q::Local(after) => local::page(view, after.as_ref()).map(|(entries, next)| A::Local(entries, next))?,
        Q::Publication(source) => {
            A::Publication(view.get_record(&rows::of_text(view, rows::Kind::Publication, source.as_str()))?)
        }
    })
}

fn existing(view: &ReadView<'_>, wanted: &[Address]) -> Result<Vec<(Address, Option<AccountId>)>, EngineError> {
    let mut found = Vec::new();
    for address in wanted {
        if let Some(row) = addresses::exact(view, address)? {
            found.push((address.clone(), accounts::behind(view, address, row)?.map(|account| account.id)));
        }
    }
    Ok(found)
}

/// Refuses an operator's change to something that a source manages.
pub(super) fn check_not_managed(view: &ReadView<'_>, command: &DirectoryCommand) -> Result<(), Failure> {
    use DirectoryCommand as C;
    let managed = match command {
        C::DeleteAlias { address } | C::DeleteList { address } => managed_address(view, address)?,
        C::PutList(list) | C::PutListAnywhere(list) => managed_address(view, &list.address)?,
        C::SetListMember { list, .. } => managed_address(view, list)?,
        C::SetPassword { account, password: Some(_) } => {
            link_of(view, *account)?.map(|link| ("the password".to_owned(), link.source))
        }
        _ => None,
    };
    managed.map_or(Ok(()), |(what, source)| Err(invalid(format!("{what} comes from source {source}: change it there"))))
}

pub(super) fn managed_address(
    view: &ReadView<'_>,
    address: &Address,
) -> Result<Option<(String, SourceName)>, EngineError> {
    Ok(rows::owner(view, address)?.map(|owner| (address.to_string(), owner.source)))
}

fn invalid(text: impl Into<String>) -> Failure {
    DirectoryRefusal::Invalid(text.into()).into()
}
