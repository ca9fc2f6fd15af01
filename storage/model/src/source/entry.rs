//! What the directory stores about an entry of a source.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::SourceName;
use crate::{
    Address, UnixMillis,
    directory::{Account, Forwarding, Verifiers},
};

/// Size of an entry's id: a GUID has 16 bytes, its text 36.
pub const ENTRY_ID_BYTES_MAX: usize = 64;
/// Addresses of one entry, and its X500 names and login names likewise. Exchange Online allows 300.
pub const ENTRY_NAMES_MAX: usize = 500;
/// Size of an X500 name or a login name.
pub const ENTRY_NAME_BYTES_MAX: usize = 512;

/// The id of an entry (`objectGUID`, `entryUUID`). It stays when the entry is renamed, moved, deleted and restored.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct EntryId(Vec<u8>);

impl EntryId {
    /// An id; `None` if it is empty or longer than [`ENTRY_ID_BYTES_MAX`].
    #[must_use]
    pub fn new(bytes: &[u8]) -> Option<Self> {
        (1..=ENTRY_ID_BYTES_MAX).contains(&bytes.len()).then(|| Self(bytes.to_vec()))
    }

    /// The value of the attribute.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for EntryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// The link from an account to its entry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Link {
    /// The source.
    pub source: SourceName,
    /// The entry.
    pub entry: EntryId,
    /// Further login names, in lower case: the UPN, `corp\ann` and `ann`.
    pub login_names: Vec<String>,
    /// The state of the user.
    pub state: UserState,
    /// Whether the mailbox has moved to Exchange: new mail is relayed there, and stored mail stays readable.
    pub is_on_exchange: bool,
    /// Decides about logins while the source does not respond.
    pub cached: Option<CachedVerifier>,
}

/// The state of a user in the source.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum UserState {
    /// May log in.
    Enabled,
    /// Disabled, expired, or no longer among the chosen entries: no login; a policy decides about mail.
    Disabled,
    /// A shared, room or equipment mailbox that is disabled by design: no login, and always mail.
    Shared,
    /// Deleted in the source: like `Disabled`, until the account is removed.
    Missing,
}

/// The hash of a password that the source has accepted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CachedVerifier {
    /// argon2id of the base64 of the password as it was typed.
    pub verifiers: Verifiers,
    /// When the source accepted it.
    pub stored: UnixMillis,
    /// When the password had been set, by the source; 0 if it does not say.
    pub password_set: UnixMillis,
}

/// The addresses of an entry, and what they lead to.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EntryValues {
    /// Its addresses in local domains, the main one first. Only a contact may have none.
    pub addresses: Vec<Address>,
    /// Earlier main addresses that the source no longer has. They stay aliases until another entry takes them.
    pub former_addresses: Vec<Address>,
    /// `X500:` addresses and `legacyExchangeDN`, in lower case.
    pub legacy_names: Vec<String>,
    /// What it is.
    pub kind: EntryKind,
}

impl EntryValues {
    /// Present and former addresses.
    pub fn all_addresses(&self) -> impl Iterator<Item = &Address> {
        self.addresses.iter().chain(&self.former_addresses)
    }

    /// The address by which lists and forwardings refer to it.
    #[must_use]
    pub fn target(&self) -> Option<&Address> {
        match &self.kind {
            EntryKind::Contact(target) => Some(target),
            _ => self.addresses.first(),
        }
    }
}

/// What an entry is here.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum EntryKind {
    /// An account.
    User(User),
    /// A distribution list.
    List,
    /// Aliases of this address.
    Contact(Address),
    /// Addresses that are delivered or expanded on Exchange.
    Elsewhere,
    /// Addresses whose mail is deferred: those of a mailbox that is being moved, of a group that can be expanded on
    /// neither side, and those in conflict.
    Moving,
}

/// The values of an account.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct User {
    /// The owner's name.
    pub display_name: String,
    /// See [`Link::login_names`].
    pub login_names: Vec<String>,
    /// Its state.
    pub state: UserState,
    /// See [`Link::is_on_exchange`].
    pub is_on_exchange: bool,
    /// When its password was set; a change ends its sessions.
    pub password_set: UnixMillis,
}

/// The values of an entry that refer to other entries or need its shard. They are written after all [`EntryValues`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Relations {
    /// Of an account.
    User {
        /// Its quota; `None` leaves one that an operator has set.
        quota_bytes: Option<u64>,
        /// Its forwarding; `None` leaves one that an operator has set.
        forwarding: Option<Forwarding>,
        /// Accounts that may send on its behalf.
        delegates: Vec<Address>,
    },
    /// Of a list.
    List {
        /// Gets its bounces.
        owner: Option<Address>,
        /// Its members.
        members: Vec<Address>,
        /// A sender must meet each of these: its own, and those of nested lists. From `Level::SENDER_RULES` on, runs write
        /// [`super::SenderRules`] instead.
        restrictions: Vec<Restriction>,
    },
}

/// Only authenticated senders may send to a list.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Restriction {
    /// Only these addresses and the members of these lists; `None`: all.
    pub senders: Option<Vec<Address>>,
}

/// An entry as the directory has it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StoredEntry {
    /// Its id.
    pub id: EntryId,
    /// The linked account.
    pub account: Option<Account>,
    /// `None` for an account that an operator has linked and no run has written.
    pub values: Option<EntryValues>,
    /// `None` until they are written.
    pub relations: Option<Relations>,
    /// When its values were written last.
    pub changed: UnixMillis,
}
