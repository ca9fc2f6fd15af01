//! The keys and records of [`Table::Source`]. The first field of each key is the kind of row.

use securanet_model::{
    AccountId, Address, DomainId, DomainName, UnixMillis,
    source::{EntryId, EntryValues, Relations, SourceName},
};
use serde::{Deserialize, Serialize};

use crate::{
    EngineError,
    keys::{Key, Table},
    tx::ReadView,
};

/// The kinds of rows, with the other fields of their keys and their values.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    /// `source text`: its settings.
    Source = 0,
    /// `source text`: its state.
    State = 1,
    /// `source text 0 | entry id`: an [`EntryRow`].
    Entry = 2,
    /// `account u64`: its link.
    Link = 3,
    /// `login name text 0 | account u64`: empty.
    LoginName = 4,
    /// `domain text 0 | local part text`: an [`Owner`].
    Owner = 5,
    /// `X500 name text`: the address of its entry.
    LegacyName = 6,
    /// `domain text`: the local domain of which it is a second name.
    SecondName = 7,
    /// `source text 0 | domain u32`: empty; an account of the domain has been linked to the source.
    Domain = 8,
    /// `account u64`: the gateway that sends a password to the source, and the end of its claim.
    BindClaim = 9,
    /// `domain text 0 | local part text`: the restrictions of a list.
    Restrictions = 10,
    /// `source text`: the DN of the OU in which local accounts are published.
    Publication = 11,
    /// `source text 0 | entry id`: the rules for its senders.
    SenderRules = 12,
    /// `source text`: the route of submitted mail to Exchange.
    TrustedRoute = 13,
}

/// An entry. The relations of a list are in the list's own rows.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct EntryRow {
    pub(super) account: Option<AccountId>,
    pub(super) values: Option<EntryValues>,
    pub(super) user_relations: Option<Relations>,
    pub(super) changed: UnixMillis,
}

/// The entry that has an address.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Owner {
    pub(super) source: SourceName,
    pub(super) entry: EntryId,
    pub(super) mailbox: Mailbox,
}

/// Where the mail of an address is delivered.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Mailbox {
    Here,
    OnExchange,
    Moving,
}

pub(super) fn key(view: &ReadView<'_>, kind: Kind) -> Key {
    view.key(Table::Source).u8(kind as u8)
}

pub(super) fn of_text(view: &ReadView<'_>, kind: Kind, text: &str) -> Key {
    key(view, kind).bytes(text.as_bytes())
}

pub(super) fn of_account(view: &ReadView<'_>, kind: Kind, account: AccountId) -> Key {
    key(view, kind).u64(account.get())
}

pub(super) fn of_address(view: &ReadView<'_>, kind: Kind, address: &Address) -> Key {
    key(view, kind).address(address)
}

/// The prefix of a source's rows of a kind.
pub(super) fn of_source(view: &ReadView<'_>, kind: Kind, source: &SourceName) -> Key {
    key(view, kind).text(source.as_str())
}

pub(super) fn of_entry(view: &ReadView<'_>, source: &SourceName, id: &EntryId) -> Key {
    of_source(view, Kind::Entry, source).bytes(id.as_bytes())
}

pub(super) fn of_domain(view: &ReadView<'_>, source: &SourceName, domain: DomainId) -> Key {
    of_source(view, Kind::Domain, source).u32(domain.get())
}

pub(super) fn entry(view: &ReadView<'_>, source: &SourceName, id: &EntryId) -> Result<Option<EntryRow>, EngineError> {
    view.get_record(&of_entry(view, source, id))
}

pub(super) fn owner(view: &ReadView<'_>, address: &Address) -> Result<Option<Owner>, EngineError> {
    view.get_record(&of_address(view, Kind::Owner, address))
}

pub(super) fn second_name(view: &ReadView<'_>, name: &DomainName) -> Result<Option<DomainName>, EngineError> {
    view.get_record(&of_text(view, Kind::SecondName, name.as_str()))
}
