//! Protection from break-ins: counters that gateways share, bans, and restrictions of accounts. All of it is in the
//! directory group, from [`crate::level::Level::PROTECTION`] on.

mod counter;

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

pub use self::counter::{Activity, Counter, FEEDS, Window};
use crate::{
    AccountId, Address, AppPasswordId, DomainId, DomainName, KeyedHash, UnixMillis,
    directory::{DirectoryCommand, Verifiers},
    dmarc_report::{DmarcCounts, DmarcReport},
    level::Level,
    nodes::Node,
    policy::Scope,
    properties::{Messages, Properties},
    sending::Network,
};

/// Bans in a cluster; further ones are merged into networks.
pub const BANS_MAX: u64 = 100_000;
/// Longest ban: a year.
pub const BAN_SECONDS_MAX: u32 = 365 * 86_400;
/// Counters of one kind; above it, those that were changed least recently are deleted.
pub const COUNTERS_MAX: u64 = 100_000;
/// Entries of each list of a [`Batch`], and of an answer.
pub const ROWS_MAX: usize = 5000;

/// A protocol with logins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Service {
    /// IMAP.
    Imap,
    /// POP3.
    Pop3,
    /// Submission.
    Smtp,
    /// CardDAV, and other services of the HTTPS listener.
    Carddav,
    /// LDAP.
    Ldap,
}

impl Service {
    const NAMED: [(Self, &'static str); 5] = [
        (Self::Imap, "imap"),
        (Self::Pop3, "pop3"),
        (Self::Smtp, "smtp"),
        (Self::Carddav, "carddav"),
        (Self::Ldap, "ldap"),
    ];
}

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Self::NAMED[*self as usize].1)
    }
}

impl FromStr for Service {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::NAMED.iter().find(|(_, name)| name.eq_ignore_ascii_case(text.trim()));
        let unknown = || format!("unknown protocol {text:?}: use imap, pop3, smtp, carddav or ldap");
        found.map(|(service, _)| *service).ok_or_else(unknown)
    }
}

/// A network whose connections are refused.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Ban {
    /// The network.
    pub network: Network,
    /// When the ban began.
    pub since: UnixMillis,
    /// When it ends. The row stays longer, so that the next ban is longer.
    pub until: UnixMillis,
    /// Bans of this network so far, including this one.
    pub times: u32,
    /// The reason, at most 200 bytes.
    pub reason: String,
    /// It has replaced the bans within its network.
    pub is_merged: bool,
}

impl Ban {
    /// The length of a ban without a given one, after so many bans: an hour, then four times as long, up to 30 days.
    #[must_use]
    pub fn default_millis(times: u32) -> u64 {
        const HOUR_MILLIS: u64 = 3_600_000;
        (HOUR_MILLIS << (2 * times.min(5))).min(720 * HOUR_MILLIS)
    }
}

/// What a gateway has counted since its last batch.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Batch {
    /// The same when the batch is sent again; it is added once.
    pub id: [u8; 16],
    /// Amounts to add.
    pub counts: Vec<(Counter, u32)>,
    /// Networks to ban, with the reasons; each ban of a network is longer than the one before.
    pub bans: Vec<(Network, String)>,
    /// App passwords that were used.
    pub used: Vec<(AccountId, AppPasswordId)>,
}

/// Restrictions of an app password.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct AppPasswordRule {
    /// The permitted protocols; empty: all.
    pub services: Vec<Service>,
    /// When it expires.
    pub expires: Option<UnixMillis>,
    /// When it was last used, to an hour.
    pub last_used: Option<UnixMillis>,
}

/// What happens to an account that seems to be compromised.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Measure {
    /// Only a notice is sent.
    Notify,
    /// Its queued mail is held.
    Hold,
    /// Its logins are refused too.
    Block,
}

/// A sign that an account is compromised.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Suspicion {
    /// When it was found.
    pub since: UnixMillis,
    /// The sign, at most 200 bytes.
    pub reason: String,
    /// The measure that was taken.
    pub measure: Measure,
}

/// The restrictions of an account, and the times of changes that an intruder would make.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Restrictions {
    /// The current suspicion.
    pub suspicion: Option<Suspicion>,
    /// When an administrator last ended one. Earlier activity is no sign any more.
    pub cleared: UnixMillis,
    /// A password of its source is refused unless it was set after this time.
    pub source_password_after: Option<UnixMillis>,
    /// When its forwarding was last changed.
    pub forwarding_changed: Option<UnixMillis>,
    /// When it last got a permission to send as another address.
    pub grants_changed: Option<UnixMillis>,
    /// Its app passwords that have restrictions or were used.
    pub app_passwords: Vec<(AppPasswordId, AppPasswordRule)>,
}

impl Restrictions {
    /// The rule of an app password.
    #[must_use]
    pub fn app_password(&self, id: AppPasswordId) -> AppPasswordRule {
        self.app_passwords.iter().find(|(of, _)| *of == id).map(|(_, rule)| rule.clone()).unwrap_or_default()
    }
}

/// A change. The reply is `Done` unless stated otherwise.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ProtectionCommand {
    /// Adds the counts of a gateway.
    Count(Batch),
    /// Bans a network for so many seconds, with a reason; `None`: longer than the last time.
    Ban(Network, Option<u32>, String),
    /// Ends a ban.
    Unban(Network),
    /// Records a suspicion, with its reason.
    Suspect(AccountId, Measure, String),
    /// Ends a suspicion, and accepts the password of the account's source again.
    Release(AccountId),
    /// Ends the suspicion and all sessions, and revokes all passwords.
    Secure(AccountId),
    /// Adds an app password with a label and restrictions; the reply has its number.
    AddAppPassword(AccountId, String, Verifiers, AppPasswordRule),
    /// Removes a member from a list.
    Unsubscribe {
        /// The list.
        list: Address,
        /// The member.
        member: Address,
    },
    /// Adds results to DMARC reports; the id is that of a [`Batch`].
    CountDmarc([u8; 16], Vec<DmarcCounts>),
    /// Claims the report of a day and a domain for an hour; refused if it is not due.
    TakeDmarcReport(u32, DomainName),
    /// Deletes a report that was sent.
    SettleDmarcReport(u32, DomainName),
}

impl ProtectionCommand {
    pub(crate) fn properties(&self) -> Properties<'_> {
        match self {
            Self::Count(batch) if batch.counts.iter().any(|count| matches!(count.0, Counter::HiddenClients(_))) => {
                Properties::new(Level::HIDDEN_CLIENTS, Messages::None)
            }
            Self::Count(..)
            | Self::Ban(..)
            | Self::Unban(..)
            | Self::Suspect(..)
            | Self::Release(..)
            | Self::Secure(..)
            | Self::AddAppPassword(..)
            | Self::Unsubscribe { .. }
            | Self::CountDmarc(..)
            | Self::TakeDmarcReport(..)
            | Self::SettleDmarcReport(..) => Properties::new(Level::PROTECTION, Messages::None),
        }
    }
}

impl ProtectionCommand {
    /// Whether watchers of the directory are notified.
    #[must_use]
    pub const fn notifies(&self) -> bool {
        match self {
            Self::Count(_) | Self::CountDmarc(..) | Self::TakeDmarcReport(..) | Self::SettleDmarcReport(..) => false,
            Self::Ban(..)
            | Self::Unban(_)
            | Self::Suspect(..)
            | Self::Release(_)
            | Self::Secure(_)
            | Self::AddAppPassword(..)
            | Self::Unsubscribe { .. } => true,
        }
    }
}

impl From<ProtectionCommand> for DirectoryCommand {
    fn from(command: ProtectionCommand) -> Self {
        Self::Protection(Box::new(command))
    }
}

/// How far a reader has read the changes of each kind of counter, and of the bans.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Cursor {
    /// For counters.
    pub counters: [u64; FEEDS],
    /// For bans.
    pub bans: u64,
}

/// Counters and bans that have changed.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Changes {
    /// The counters.
    pub counters: Vec<(Counter, Window)>,
    /// The bans, also ended ones.
    pub bans: Vec<Ban>,
    /// For the next query.
    pub cursor: Cursor,
    /// Whether the page is full.
    pub more: bool,
}

/// What gateways need for each message and each login.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Settings {
    /// The values that are set for the policies `filter.*` and `protection.*`, and `submission.recipients_per_hour`.
    pub policies: Vec<(String, Scope, String)>,
    /// The local domains.
    pub domains: Vec<(DomainName, DomainId)>,
    /// The nodes.
    pub nodes: Vec<Node>,
}

/// A query.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ProtectionQuery {
    /// Changes after a cursor.
    Changes(Cursor),
    /// Policies, domains and nodes.
    Settings,
    /// The restrictions of an account.
    Restrictions(AccountId),
    /// Accounts whose mail is held, or which are blocked.
    Suspects,
    /// A list without its members.
    List(Address),
    /// DMARC reports that are due at this time; at most 100.
    DmarcReportsDue(UnixMillis),
    /// The DMARC report of a day and a domain.
    DmarcReport(u32, DomainName),
    /// The addresses of [`Counter::HiddenClients`] that were counted in the slot of this time or later; at most 100.
    HiddenClients(UnixMillis),
}

/// Answer to a [`ProtectionQuery`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ProtectionAnswer {
    /// To `Changes`.
    Changes(Changes),
    /// To `Settings`.
    Settings(Settings),
    /// To `Restrictions`, with the account's credential version.
    Restrictions(Restrictions, u64),
    /// To `Suspects`.
    Suspects(Vec<(Address, Suspicion)>),
    /// To `List`: its owner, and whether a source manages its members.
    List(Option<(Option<Address>, bool)>),
    /// To `DmarcReportsDue`: days and domains.
    DmarcReportsDue(Vec<(u32, DomainName)>),
    /// To `DmarcReport`.
    DmarcReport(Option<DmarcReport>),
    /// To `HiddenClients`.
    HiddenClients(Vec<Network>),
}

/// A keyed hash of a login name or another text.
pub type Tag = KeyedHash;
