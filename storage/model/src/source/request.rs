//! Commands, queries and answers about sources.

use serde::{Deserialize, Serialize};

use super::{
    Admission, CachedVerifier, EntryId, EntryValues, Link, MailSender, ProblemSubject, Relations, SenderRules, Source,
    SourceName, SourceState, StoredEntry, SyncReport,
};
use crate::{
    AccountId, Address,
    contacts::LocalEntry,
    directory::{Credentials, DirectoryCommand},
    level::Level,
    outbound::WorkerId,
    properties::{Messages, Properties},
};

/// A change to sources, links or synchronised entries.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SourceCommand {
    /// Adds a source, or replaces its settings.
    Put(Box<Source>),
    /// Removes a source without entries.
    Delete(SourceName),
    /// Links an account to an entry, and removes its own password.
    Link {
        /// The account.
        account: AccountId,
        /// The source.
        source: SourceName,
        /// The entry.
        entry: EntryId,
        /// See [`Link::login_names`].
        login_names: Vec<String>,
    },
    /// Forgets an entry. An account and its aliases stay, without a link; all other addresses are removed.
    Release(SourceName, EntryId),
    /// Stores or removes a cached verifier, unless the account's credentials have changed. Watchers are not notified.
    CacheVerifier {
        /// The account.
        account: AccountId,
        /// Its credential version at the time of the bind.
        credential_version: u64,
        /// The verifier.
        cached: Option<CachedVerifier>,
    },
    /// Reserves the permission to send a password of an account to its source, so that gateways count failed attempts
    /// one after the other. Refused while another gateway has it. Watchers are not notified.
    ClaimBind(AccountId, WorkerId),
    /// Returns that permission. Watchers are not notified.
    ReleaseBind(AccountId, WorkerId),
    /// Reports a problem for so many seconds, or without a text that it is solved. Watchers are not notified.
    Report {
        /// The source.
        source: SourceName,
        /// What it is about.
        subject: ProblemSubject,
        /// Cause and remedy, and the seconds.
        problem: Option<(String, u32)>,
    },
    /// Requests a full run, and continuous synchronisation after it.
    RequestSync {
        /// The source.
        source: SourceName,
        /// Whether this run may remove any number of entries.
        allow_removals: bool,
    },
    /// Ends continuous synchronisation, and takes the lease from its holder.
    StopSync(SourceName),
    /// Takes or renews the lease to synchronise; refused while another gateway has it. Watchers are not notified.
    TakeLease(SourceName, WorkerId),
    /// A change by the gateway that has the lease; refused if another one has taken it since.
    Sync(SourceName, WorkerId, Box<SyncChange>),
    /// Sets the OU in which local accounts are published as contacts; `None` ends the publication.
    Publish(SourceName, Option<String>),
    /// Sets or removes the route on which submitted mail is sent to Exchange.
    TrustRoute(SourceName, Option<String>),
}

/// A change by a run. Each is applied completely or not at all, and may be repeated.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SyncChange {
    /// Creates or changes the account, list, aliases or elsewhere addresses of an entry.
    PutValues(EntryId, EntryValues),
    /// Changes its members, forwarding, permissions and quota.
    PutRelations(EntryId, Relations),
    /// Like [`SourceCommand::Release`].
    Remove(EntryId),
    /// Ends a run that began after this request. Watchers are not notified.
    Finish(u64, SyncReport),
    /// Sets or removes the rules for its senders.
    PutSenderRules(EntryId, Option<SenderRules>),
    /// Sets or removes its distinguished name. If the source has rules for placements, a new account needs it.
    Locate(EntryId, Option<String>),
}

impl SyncChange {
    const fn properties(&self) -> Properties<'_> {
        match self {
            Self::Locate(..) => Properties::new(Level::PLACEMENTS, Messages::None),
            Self::PutSenderRules(..) => Properties::new(Level::SENDER_RULES, Messages::None),
            Self::PutValues(..) | Self::PutRelations(..) | Self::Remove(..) | Self::Finish(..) => {
                Properties::new(Level::SOURCES, Messages::None)
            }
        }
    }
}

impl SourceCommand {
    /// The lowest level at which the directory group may have this command in its log.
    #[must_use]
    pub fn level(&self) -> Level {
        self.properties().level
    }

    pub(crate) fn properties(&self) -> Properties<'_> {
        match self {
            Self::TrustRoute(..) => Properties::new(Level::SENDER_RULES, Messages::None),
            Self::Sync(_, _, change) => change.properties(),
            Self::Put(..)
            | Self::Delete(..)
            | Self::Link { .. }
            | Self::Release(..)
            | Self::CacheVerifier { .. }
            | Self::ClaimBind(..)
            | Self::ReleaseBind(..)
            | Self::Report { .. }
            | Self::RequestSync { .. }
            | Self::StopSync(..)
            | Self::TakeLease(..)
            | Self::Publish(..) => Properties::new(Level::SOURCES, Messages::None),
        }
    }

    /// Whether it changes anything that gateways cache.
    #[must_use]
    pub fn notifies(&self) -> bool {
        match self {
            Self::Put(_)
            | Self::Delete(_)
            | Self::Link { .. }
            | Self::Release(..)
            | Self::RequestSync { .. }
            | Self::StopSync(_)
            | Self::Publish(..)
            | Self::TrustRoute(..) => true,
            Self::Sync(_, _, change) => !matches!(**change, SyncChange::Finish(..)),
            Self::CacheVerifier { .. }
            | Self::ClaimBind(..)
            | Self::ReleaseBind(..)
            | Self::Report { .. }
            | Self::TakeLease(..) => false,
        }
    }
}

impl From<SourceCommand> for DirectoryCommand {
    fn from(command: SourceCommand) -> Self {
        Self::Source(command)
    }
}

/// A query about sources.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SourceQuery {
    /// All sources with their secrets, sorted by name.
    Sources,
    /// The state of a source.
    State(SourceName),
    /// Credentials and link by any login name.
    Login(String),
    /// The link of an account.
    Link(AccountId),
    /// A page of the entries of a source after this one, sorted by id; an empty page is the last.
    Entries(SourceName, Option<EntryId>),
    /// Those of the addresses that exist.
    Existing(Vec<Address>),
    /// What applies to mail for a local address.
    Recipient {
        /// The address.
        address: Address,
        /// The sender, if it is authenticated.
        sender: Option<Address>,
    },
    /// For each address, the route to its mailbox on Exchange.
    Routes(Vec<Address>),
    /// A page of the accounts and lists that no source manages, after this address.
    Local(Option<Address>),
    /// The OU in which local accounts are published.
    Publication(SourceName),
    /// What applies to one sender's mail for a local address. From [`Level::SENDER_RULES`] on, like all that follow.
    Admission(Address, MailSender),
    /// A page of the rules for senders after this entry, sorted by id; an empty page is the last.
    SenderRules(SourceName, Option<EntryId>),
    /// Like [`Self::Routes`], for mail that was submitted here. The answer is [`SourceAnswer::Routes`].
    RoutesOfSubmitted(Vec<Address>),
    /// The route on which submitted mail is sent to Exchange.
    TrustedRoute(SourceName),
}

/// The answer to a [`SourceQuery`] of the same name.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SourceAnswer {
    /// The sources.
    Sources(Vec<Source>),
    /// The default if the source does not exist.
    State(Box<SourceState>),
    /// What a login needs.
    Login(Box<LoginData>),
    /// `None` if the account is not linked.
    Link(Option<Link>),
    /// The page.
    Entries(Vec<StoredEntry>),
    /// The addresses, each with the account that it leads to.
    Existing(Vec<(Address, Option<AccountId>)>),
    /// The rule.
    Recipient(RecipientRule),
    /// `None` for an address that is not on Exchange.
    Routes(Vec<Option<String>>),
    /// The page, and the address after which the next one begins.
    Local(Vec<LocalEntry>, Option<Address>),
    /// `None` if nothing is published.
    Publication(Option<String>),
    /// The rule, and the recipients that accept the sender.
    Admission(Admission),
    /// The page.
    SenderRules(Vec<(EntryId, SenderRules)>),
    /// `None` if submitted mail takes the same route as all other mail.
    TrustedRoute(Option<String>),
}

/// What a login needs while sources exist.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LoginData {
    /// The account with this name.
    pub credentials: Option<Credentials>,
    /// Its link.
    pub link: Option<Link>,
    /// The sources with accounts in the name's domain; all of them for a name without a local domain.
    pub sources: Vec<SourceName>,
}

/// What applies to mail for a local address.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RecipientRule {
    /// Nothing special.
    Normal,
    /// It does not accept this sender.
    SenderRefused,
    /// Its mailbox is on Exchange.
    Elsewhere(SourceName, EntryId),
    /// Its mail is deferred; see [`super::EntryKind::Moving`].
    Moving,
    /// It is unknown here, and policy says to verify it at the Exchange behind this route.
    Unlisted(String),
}
