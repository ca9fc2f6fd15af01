//! Commands, queries and replies of the directory group (group 0): domains, accounts, addresses, lists, credentials,
//! policies.

use serde::{Deserialize, Serialize};

use crate::{
    AccountId, Address, AppPasswordId, DomainId, DomainName, Epoch, GroupId, TenantId, UnixMillis,
    changes::{ChangesAnswer, ChangesQuery},
    dkim::{DkimAlgorithm, DkimKey, DkimState, PrivateKey, Selector},
    level::Level,
    lifecycle::{EnrolmentSecret, Lifecycle, LifecycleCommand},
    nodes::{Authority, JoinToken, Node, NodeFacts, NodeName, NodeState, SiteName},
    placement::{PlacementAnswer, PlacementCommand, PlacementQuery},
    policy::{self, PolicyError, Scope},
    properties::{Messages, Properties},
    protection::{ProtectionAnswer, ProtectionCommand, ProtectionQuery},
    sending::{Grant, RelayGrant, SenderPermission},
    source::{SourceAnswer, SourceCommand, SourceQuery},
    sts::StsPolicyRow,
    tls_report::{TlsCounts, TlsReport},
};

/// Limits for an account or a domain; `None` is no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Quota {
    /// Bytes of messages.
    pub bytes_max: Option<u64>,
    /// Number of messages.
    pub messages_max: Option<u64>,
}

/// RFC 5803 SCRAM-SHA-256 verifier.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramVerifier {
    /// At least 16 random bytes.
    pub salt: Vec<u8>,
    /// At least 15,000.
    pub iterations: u32,
    /// RFC 5802 StoredKey.
    pub stored_key: [u8; 32],
    /// RFC 5802 ServerKey.
    pub server_key: [u8; 32],
}

/// Password verifiers. The node that sets the password computes them; the password itself is never stored. No `Debug`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verifiers {
    /// argon2id in PHC string format.
    pub argon2id: String,
    /// SCRAM verifier, unless the domain's policy disables it.
    pub scram: Option<ScramVerifier>,
}

impl std::fmt::Debug for Verifiers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Verifiers(..)")
    }
}

/// An app password for one device or client program, argon2id only.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AppPassword {
    /// Its number within the account.
    pub id: AppPasswordId,
    /// The owner's label for it.
    pub label: String,
    /// When it was created.
    pub created: UnixMillis,
    /// Its verifiers.
    pub verifiers: Verifiers,
}

/// Status of an account.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AccountStatus {
    /// The user can log in, and the account receives mail.
    Active,
    /// No login, and mail is refused (550 5.2.1). Stored mail is kept.
    Suspended,
}

/// A local domain.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Domain {
    /// Its id.
    pub id: DomainId,
    /// Its tenant; it does not change.
    pub tenant: TenantId,
    /// Its name.
    pub name: DomainName,
    /// Recipient of mail for unknown local parts.
    pub catch_all: Option<Address>,
    /// Limit for the sum of its accounts; soft, because sums are collected every 10 s.
    pub quota: Quota,
}

/// An account's entry in the directory, without credentials.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Account {
    /// Its id.
    pub id: AccountId,
    /// Its tenant.
    pub tenant: TenantId,
    /// Its domain.
    pub domain: DomainId,
    /// Its main address, which is also its login name.
    pub address: Address,
    /// Its owner's name.
    pub display_name: String,
    /// Its status.
    pub status: AccountStatus,
    /// Its quota.
    pub quota: Quota,
    /// The shard group that stores its mailboxes.
    pub group: GroupId,
    /// Number of times the account has moved between groups.
    pub epoch: Epoch,
    /// Raised by each change to credentials or status. Sessions and cached logins with a lower version end.
    pub credential_version: u64,
    /// When it was created.
    pub created: UnixMillis,
}

/// Another address of an account or list, or a local address that forwards to an external one.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Alias {
    /// The address.
    pub address: Address,
    /// The target: the address of a local account, alias or list, or an external address.
    pub target: Address,
}

/// An account's forwarding.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Forwarding {
    /// 1 to [`crate::limits::FORWARDING_TARGETS_MAX`] addresses, distinct, local or external.
    pub to: Vec<Address>,
    /// Whether a copy is stored in the account's own mailbox.
    pub keep: bool,
}

/// A distribution list.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct List {
    /// Its address.
    pub address: Address,
    /// Local address that gets the list's bounces (RFC 5321 3.9.2).
    pub owner: Option<Address>,
    /// Members in order, distinct; local or external addresses.
    pub members: Vec<Address>,
}

/// Credentials of an account, for a login. No `Debug` of secrets.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Credentials {
    /// The account.
    pub account: Account,
    /// Its password's verifiers, if it has a password.
    pub password: Option<Verifiers>,
    /// Its app passwords; empty if policy disables them.
    pub app_passwords: Vec<AppPassword>,
}

/// A change to the directory.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DirectoryCommand {
    /// Sets the cluster's id, secrets and number of shards, once; a second command with other values is refused.
    Initialise {
        /// A UUID.
        cluster: [u8; 16],
        /// Key from which tenants' hash keys are derived.
        content_key: [u8; 32],
        /// Key from which salts for unknown users are derived.
        login_key: [u8; 32],
        /// Groups 1 to this one are shards.
        shards: u32,
    },
    /// Adds a domain.
    CreateDomain {
        /// Its tenant.
        tenant: TenantId,
        /// Its name.
        name: DomainName,
    },
    /// Changes a domain.
    UpdateDomain {
        /// The domain.
        name: DomainName,
        /// New catch-all address: `Some(None)` removes it, `None` leaves it.
        catch_all: Option<Option<Address>>,
        /// New quota.
        quota: Option<Quota>,
    },
    /// Removes a domain that has no accounts, aliases or lists.
    DeleteDomain {
        /// The domain.
        name: DomainName,
    },
    /// Adds an account; the directory chooses its id and its shard. The sender of this command then creates the
    /// mailboxes with [`crate::account::AccountCommand::Provision`] in that shard.
    CreateAccount {
        /// Its main address.
        address: Address,
        /// Its owner's name.
        display_name: String,
        /// Its password's verifiers; `None`: login is not possible yet.
        password: Option<Verifiers>,
        /// Its quota.
        quota: Quota,
    },
    /// Changes an account's name, status or quota; `None` leaves a field unchanged.
    UpdateAccount {
        /// The account.
        account: AccountId,
        /// New name.
        display_name: Option<String>,
        /// New status.
        status: Option<AccountStatus>,
        /// New quota.
        quota: Option<Quota>,
    },
    /// Removes an account and all references to its address: from aliases, list members and owners, and catch-alls. Its
    /// shard removes the mailboxes.
    DeleteAccount {
        /// The account.
        account: AccountId,
    },
    /// Sets or removes the password.
    SetPassword {
        /// The account.
        account: AccountId,
        /// New verifiers.
        password: Option<Verifiers>,
    },
    /// Adds an app password.
    AddAppPassword {
        /// The account.
        account: AccountId,
        /// The owner's label for it.
        label: String,
        /// Its verifiers.
        verifiers: Verifiers,
    },
    /// Removes an app password.
    RemoveAppPassword {
        /// The account.
        account: AccountId,
        /// The app password.
        id: AppPasswordId,
    },
    /// Adds an alias whose target must exist and be local. Replaced by [`Self::CreateAliasAnywhere`]; kept because logs
    /// of the first release contain it, and each release must apply a log with the same result.
    CreateAlias(Alias),
    /// Removes an alias and all references to its address, as [`Self::DeleteAccount`] does.
    DeleteAlias {
        /// The alias.
        address: Address,
    },
    /// Adds a list, or replaces the members and owner of an existing one; all must exist and be local. Replaced by
    /// [`Self::PutListAnywhere`]; kept for logs of the first release.
    PutList(List),
    /// Removes a list and all references to its address, as [`Self::DeleteAccount`] does.
    DeleteList {
        /// The list.
        address: Address,
    },
    /// Sets a policy; `None` removes the value, and that of the wider scope applies.
    SetPolicy {
        /// Its key.
        key: String,
        /// Its scope.
        scope: Scope,
        /// Its value.
        value: Option<String>,
    },
    /// Allows an account to send as another local address, or as any address of a local domain. Repeating the command
    /// changes nothing. Deleting the account, address or domain deletes the grant.
    GrantSending(Grant),
    /// Revokes such a grant.
    RevokeSending(Grant),
    /// Allows devices to submit mail without login, or replaces the relay grant of this name.
    PutRelay(RelayGrant),
    /// Deletes a relay grant.
    DeleteRelay {
        /// Its name.
        name: String,
    },
    /// Adds a DKIM key for a domain, in state [`DkimState::Published`].
    PutDkimKey {
        /// The local domain whose mail it signs.
        domain: DomainName,
        /// Its selector in the DNS; not in use yet.
        selector: Selector,
        /// Its signature algorithm.
        algorithm: DkimAlgorithm,
        /// The key.
        private: PrivateKey,
    },
    /// Changes the state of a key. Activating a key retires the domain's active key of the same algorithm.
    SetDkimState {
        /// The domain.
        domain: DomainName,
        /// The key's selector.
        selector: Selector,
        /// Its new state.
        state: DkimState,
    },
    /// Deletes a key.
    DeleteDkimKey {
        /// The domain.
        domain: DomainName,
        /// The key's selector.
        selector: Selector,
    },
    /// Stores the MTA-STS policy of an external domain and replaces an older one. Watchers of the directory are not
    /// notified.
    PutStsPolicy(StsPolicyRow),
    /// Adds a gateway's TLS counts for external domains; at most [`crate::tls_report::TLS_COMMAND_DOMAINS_MAX`].
    /// Expired days are deleted. Watchers are not notified.
    CountTls(Vec<TlsCounts>),
    /// Claims a TLS report that is due, to send it within ten minutes; refused if it is not due. Watchers are not
    /// notified.
    TakeTlsReport {
        /// The reported day.
        day: u32,
        /// The recipient domain.
        domain: DomainName,
        /// The claiming process.
        by: [u8; 16],
    },
    /// Records the result of sending a claimed report; refused if another process has claimed it since. Watchers are
    /// not notified.
    SettleTlsReport {
        /// The reported day.
        day: u32,
        /// The recipient domain.
        domain: DomainName,
        /// The process that claimed it.
        by: [u8; 16],
        /// The destinations that have received it.
        done: Vec<String>,
        /// Seconds until the remaining destinations are tried again; `None`: no further attempt.
        again_after: Option<u32>,
    },
    /// Makes reports due now, even if they were sent before; at most [`crate::tls_report::TLS_COMMAND_DOMAINS_MAX`].
    SendTlsReports {
        /// The reported day.
        day: u32,
        /// The recipient domains.
        domains: Vec<DomainName>,
    },
    /// Sets or removes an account's forwarding. It is deleted with the account; a deleted target address is removed
    /// from it.
    SetForwarding {
        /// The account.
        account: AccountId,
        /// The new forwarding; `None` removes it.
        forwarding: Option<Forwarding>,
    },
    /// Adds an alias; its target must exist or be external.
    CreateAliasAnywhere(Alias),
    /// Adds a list, or replaces the members and owner of an existing one. Members must exist or be external; the owner
    /// must exist.
    PutListAnywhere(List),
    /// Stores the cluster's certificate authority, once; another one is refused.
    SetAuthority(Authority),
    /// Adds the cluster's first node; refused if there already is another node.
    FoundCluster(NodeFacts),
    /// Stores a join token; expired tokens are deleted.
    PutJoinToken(JoinToken),
    /// Adds a node and consumes its join token. Until the token expires, the same node may repeat the command with the
    /// same key, in case it did not receive the reply.
    Join {
        /// SHA-256 of the token's secret.
        token: [u8; 32],
        /// SHA-256 of the node's public key.
        key: [u8; 32],
        /// The new node.
        facts: NodeFacts,
    },
    /// Updates a node's site, address and roles. Its name cannot change, nor whether it is a store.
    UpdateNode(NodeFacts),
    /// Changes a node's state. The last active store must stay active.
    SetNodeState {
        /// The node.
        name: NodeName,
        /// Its new state.
        state: NodeState,
    },
    /// Like `CreateAccount`, in a shard whose home is this site.
    CreateAccountIn {
        /// A site with stores.
        site: SiteName,
        /// Its main address.
        address: Address,
        /// Its owner's name.
        display_name: String,
        /// Its password's verifiers; `None`: login is not possible yet.
        password: Option<Verifiers>,
        /// Its quota.
        quota: Quota,
    },
    /// Changes enrolment secrets, short-lived gateways or stop permits.
    Lifecycle(LifecycleCommand),
    /// Changes sources, links or synchronised entries.
    Source(SourceCommand),
    /// Changes counters, bans, restrictions of accounts or DMARC reports.
    Protection(Box<ProtectionCommand>),
    /// Adds one member to an existing list, or removes one; the other members stay as they are at that moment. Adding a
    /// member again changes nothing. Removing an address that is no member is refused.
    SetListMember {
        /// The list.
        list: Address,
        /// The member; a new one must exist or be external.
        member: Address,
        /// Whether it is added.
        is_member: bool,
    },
    /// Changes placements or shards.
    Placement(PlacementCommand),
}

impl DirectoryCommand {
    pub(crate) fn properties(&self) -> Properties<'_> {
        match self {
            Self::SetPolicy { key, .. } => Properties::new(policy::level(key), Messages::None),
            Self::Lifecycle(command) => command.properties(),
            Self::Source(command) => command.properties(),
            Self::Protection(command) => command.properties(),
            Self::Placement(command) => command.properties(),
            Self::SetListMember { .. } => Properties::new(Level::LIST_MEMBERS, Messages::None),
            Self::Initialise { .. }
            | Self::CreateDomain { .. }
            | Self::UpdateDomain { .. }
            | Self::DeleteDomain { .. }
            | Self::CreateAccount { .. }
            | Self::UpdateAccount { .. }
            | Self::DeleteAccount { .. }
            | Self::SetPassword { .. }
            | Self::AddAppPassword { .. }
            | Self::RemoveAppPassword { .. }
            | Self::CreateAlias(..)
            | Self::DeleteAlias { .. }
            | Self::PutList(..)
            | Self::DeleteList { .. }
            | Self::GrantSending(..)
            | Self::RevokeSending(..)
            | Self::PutRelay(..)
            | Self::DeleteRelay { .. }
            | Self::PutDkimKey { .. }
            | Self::SetDkimState { .. }
            | Self::DeleteDkimKey { .. }
            | Self::PutStsPolicy(..)
            | Self::CountTls(..)
            | Self::TakeTlsReport { .. }
            | Self::SettleTlsReport { .. }
            | Self::SendTlsReports { .. }
            | Self::SetForwarding { .. }
            | Self::CreateAliasAnywhere(..)
            | Self::PutListAnywhere(..)
            | Self::SetAuthority(..)
            | Self::FoundCluster(..)
            | Self::PutJoinToken(..)
            | Self::Join { .. }
            | Self::UpdateNode(..)
            | Self::SetNodeState { .. }
            | Self::CreateAccountIn { .. } => Properties::new(Level::FIRST, Messages::None),
        }
    }
}

impl From<LifecycleCommand> for DirectoryCommand {
    fn from(command: LifecycleCommand) -> Self {
        Self::Lifecycle(command)
    }
}

/// Reply to a change to the directory.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DirectoryReply {
    /// Done, without further data.
    Done,
    /// The domain after the change.
    Domain(Domain),
    /// The account after the change.
    Account(Account),
    /// The app password's number.
    AppPassword(AppPasswordId),
    /// The change was refused; nothing was changed.
    Refused(DirectoryRefusal),
    /// The node after the change.
    Node(Node),
}

impl DirectoryReply {
    pub(crate) const fn is_refusal(&self) -> bool {
        match self {
            Self::Refused(..) => true,
            Self::Done | Self::Domain(..) | Self::Account(..) | Self::AppPassword(..) | Self::Node(..) => false,
        }
    }
}

/// Reason for refusing a change to the directory. Nothing was changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum DirectoryRefusal {
    /// `Initialise` with values other than the cluster's.
    #[error("this cluster is already initialised")]
    AlreadyInitialised,
    /// Any other command before `Initialise`.
    #[error("this cluster is not initialised yet")]
    NotInitialised,
    /// The address or domain exists already.
    #[error("{0} exists already")]
    Exists(String),
    /// No such domain, account, alias or list.
    #[error("there is no {0}")]
    NotFound(String),
    /// The domain of an address is not local.
    #[error("{0} is not a local domain: add it first with `securanet domain add {0}`")]
    ForeignDomain(DomainName),
    /// The address is external, which is not allowed for a list's owner, a catch-all or a send-as grant.
    #[error("{0} is external: give an address of a local domain, or leave it out")]
    Outside(Address),
    /// The alias, list or forwarding would form a loop.
    #[error("{0} would form a loop")]
    Loop(Address),
    /// The domain still has addresses.
    #[error("domain {name} still has {addresses} addresses: delete them first")]
    NotEmpty {
        /// The domain.
        name: DomainName,
        /// Number of its addresses.
        addresses: u64,
    },
    /// A limit of [`crate::limits`].
    #[error("at most {limit} {what}")]
    TooMany {
        /// What is limited.
        what: String,
        /// The limit.
        limit: u64,
    },
    /// The policy does not exist, or the value is invalid.
    #[error(transparent)]
    Policy(PolicyError),
    /// An invalid value.
    #[error("{0}")]
    Invalid(String),
    /// The join token is unknown, used or expired.
    #[error("join token is unknown, used or expired: create another one with `securanet node token`")]
    Token,
    /// A node with this name exists.
    #[error(
        "node {0} exists already: choose another name, or, if that node has lost its disk, create a token with \
         `securanet node replace {0}`"
    )]
    NodeExists(NodeName),
    /// The change is not allowed for this node.
    #[error("node {name}: {why}")]
    Node {
        /// The node.
        name: NodeName,
        /// The reason.
        why: String,
    },
}

/// Start and length of a page of a list. A page may be shorter than requested, because rows can be large; an empty page
/// ends the list. Addresses are sorted by domain, then by local part.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Page {
    /// The canonical text of the previous page's last row; `None`: the first page.
    pub after: Option<String>,
    /// At most this many rows (1 to 1000).
    pub rows_max: u32,
}

/// A query to the directory.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DirectoryQuery {
    /// The cluster's id and keys.
    Cluster,
    /// Recipients of mail for this address: [`Resolution`].
    Resolve(Address),
    /// Recipients of mail for `postmaster` without a domain (RFC 5321 4.5.1).
    ResolvePostmaster,
    /// Credentials by login name: a main address, or an alias of exactly one account.
    Credentials(String),
    /// One account by id.
    AccountById(AccountId),
    /// One account by any of its addresses.
    AccountByAddress(Address),
    /// One domain.
    Domain(DomainName),
    /// Domains, sorted by name.
    Domains(Page),
    /// Accounts of a domain, or all, sorted by address.
    Accounts(Option<DomainName>, Page),
    /// Aliases, sorted by address.
    Aliases(Page),
    /// Lists, sorted by address.
    Lists(Page),
    /// One list.
    List(Address),
    /// The value of a policy for an account, a domain or the cluster, and the scope in which it is set.
    Policy(String, Scope),
    /// All policies that are set.
    Policies,
    /// Whether an account may send as an address.
    SenderPermission(AccountId, Address),
    /// An account's grants to send as other addresses.
    SendingGrants(AccountId),
    /// All relay grants, sorted by name.
    RelayGrants,
    /// The keys of a domain, private ones included, sorted by selector.
    DkimKeys(DomainName),
    /// The MTA-STS policy last fetched for an external domain; it may have expired.
    StsPolicy(DomainName),
    /// One TLS report.
    TlsReport {
        /// The reported day.
        day: u32,
        /// The recipient domain.
        domain: DomainName,
    },
    /// TLS reports that are due, longest due first.
    TlsReportsDue {
        /// The time of the query.
        now: UnixMillis,
        /// At most this many (1 to 1,000).
        rows_max: u32,
    },
    /// The recipient domains of a day's TLS reports, sorted.
    TlsReportDomains {
        /// The reported day.
        day: u32,
        /// The last one of the previous page.
        after: Option<DomainName>,
        /// At most this many (1 to 1,000).
        rows_max: u32,
    },
    /// An account's forwarding.
    Forwarding(AccountId),
    /// Accounts with forwarding, sorted by account number; a page starts after that number.
    Forwardings(Page),
    /// All nodes, including removed ones, sorted by name.
    Nodes,
    /// The cluster's certificate authority with its key; not available to gateways.
    Authority,
    /// The unused join tokens.
    JoinTokens,
    /// Short-lived gateways and stopped stores.
    Lifecycle,
    /// The enrolment secrets, including revoked ones.
    EnrolmentSecrets,
    /// Sources, links and synchronised entries.
    Source(SourceQuery),
    /// Counters, bans, restrictions of accounts and DMARC reports.
    Protection(ProtectionQuery),
    /// What has changed.
    Changes(ChangesQuery),
    /// About placements and shards.
    Placement(PlacementQuery),
}

/// A local account that an address resolves to.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LocalRecipient {
    /// The account.
    pub account: AccountId,
    /// Its tenant.
    pub tenant: TenantId,
    /// Its domain.
    pub domain: DomainId,
    /// Its shard.
    pub group: GroupId,
    /// Its epoch.
    pub epoch: Epoch,
    /// Its main address.
    pub address: Address,
    /// Folder from the subaddress, if policy allows it.
    pub folder: Option<String>,
    /// Owner of the list that led here. It becomes the sender of this copy, unless the sender is null (RFC 5321 3.9.2).
    pub list_owner: Option<Address>,
}

/// An external address, or one on Exchange, to which mail for a local address is forwarded.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ForwardingTarget {
    /// The external address.
    pub address: Address,
    /// The forwarding address: the account's main address, the alias or the list. It equals `address` if the recipient
    /// itself is on Exchange.
    pub by: Address,
    /// The tenant of `by`, to which the content belongs.
    pub tenant: TenantId,
    /// The group that queues the message: the account's, or one derived from the address. The directory group while
    /// the restricted placement of `by` has no shard: the mail must be deferred.
    pub group: GroupId,
    /// Whether a list with an owner led here: the sender's DSN requests are then not forwarded (RFC 3461 5.2.7.3).
    pub through_list: bool,
    /// Owner of that list, who gets its bounces (RFC 5321 3.9.2); without an owner the sender gets them.
    pub list_owner: Option<Address>,
}

/// The recipients behind a local address; at least one.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Destinations {
    /// Distinct active accounts.
    pub accounts: Vec<LocalRecipient>,
    /// Distinct external addresses.
    pub onward: Vec<ForwardingTarget>,
}

impl From<Vec<LocalRecipient>> for Destinations {
    fn from(accounts: Vec<LocalRecipient>) -> Self {
        Self { accounts, onward: Vec::new() }
    }
}

/// Result of resolving an address.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Resolution {
    /// Not a local domain: only clients that may relay may send there.
    Foreign,
    /// 550 5.1.1
    Unknown,
    /// 550 5.2.1: the address belongs to one account, which is suspended.
    Suspended,
    /// Accounts and external addresses, at least one, together at most [`crate::limits::GROUP_MEMBERS_MAX`]. Suspended
    /// members of a list are left out.
    Local(Destinations),
    /// 451 4.3.5: more recipients than that, or nesting deeper than [`crate::limits::ALIAS_DEPTH_MAX`], at this list,
    /// alias or account. The mail is not delivered until an operator corrects it. This happens if list members were
    /// external and their domain became local with a catch-all that has many recipients.
    TooMany(Address),
}

/// The cluster's id and keys. No `Debug`, because of the keys.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// A UUID.
    pub id: [u8; 16],
    /// Key from which tenants' hash keys are derived.
    pub content_key: [u8; 32],
    /// Key from which salts for unknown users are derived.
    pub login_key: [u8; 32],
    /// Groups 1 to this one are shards.
    pub shards: u32,
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Cluster {{ id: {}, shards: {} }}", uuid::Uuid::from_bytes(self.id), self.shards)
    }
}

/// Answer to a [`DirectoryQuery`]. `None` if the object does not exist.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DirectoryAnswer {
    /// To `Cluster`; `None` before `Initialise`.
    Cluster(Option<Cluster>),
    /// To `Resolve` and `ResolvePostmaster`.
    Resolution(Resolution),
    /// To `Credentials`.
    Credentials(Option<Box<Credentials>>),
    /// To `AccountById` and `AccountByAddress`.
    Account(Option<Account>),
    /// To `Domain`.
    Domain(Option<Domain>),
    /// To `Domains`.
    Domains(Vec<Domain>),
    /// To `Accounts`.
    Accounts(Vec<Account>),
    /// To `Aliases`.
    Aliases(Vec<Alias>),
    /// To `Lists`.
    Lists(Vec<List>),
    /// To `List`.
    List(Option<List>),
    /// To `Policy`: the value and the scope in which it is set; scope `None`: the default. An unknown key has no value.
    Policy(Option<(String, Option<Scope>)>),
    /// To `Policies`: key, scope, value.
    Policies(Vec<(String, Scope, String)>),
    /// To `SenderPermission`.
    SenderPermission(SenderPermission),
    /// To `SendingGrants`.
    SendingGrants(Vec<Grant>),
    /// To `RelayGrants`.
    RelayGrants(Vec<RelayGrant>),
    /// To `DkimKeys`; empty for a domain that is not local.
    DkimKeys(Vec<DkimKey>),
    /// To `StsPolicy`.
    StsPolicy(Option<StsPolicyRow>),
    /// To `TlsReport`.
    TlsReport(Option<Box<TlsReport>>),
    /// To `TlsReportsDue`: days and domains.
    TlsReportsDue(Vec<(u32, DomainName)>),
    /// To `TlsReportDomains`.
    TlsReportDomains(Vec<DomainName>),
    /// To `Forwarding`.
    Forwarding(Option<Forwarding>),
    /// To `Forwardings`.
    Forwardings(Vec<(Account, Forwarding)>),
    /// To `Nodes`.
    Nodes(Vec<Node>),
    /// To `Authority`.
    Authority(Option<Authority>),
    /// To `JoinTokens`.
    JoinTokens(Vec<JoinToken>),
    /// To `Lifecycle`.
    Lifecycle(Lifecycle),
    /// To `EnrolmentSecrets`.
    EnrolmentSecrets(Vec<EnrolmentSecret>),
    /// To `Source`.
    Source(SourceAnswer),
    /// To `Protection`.
    Protection(Box<ProtectionAnswer>),
    /// To `Changes`.
    Changes(ChangesAnswer),
    /// To `Placement`.
    Placement(PlacementAnswer),
}
