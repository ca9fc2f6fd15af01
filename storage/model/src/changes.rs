//! What has changed in the directory group, so that readers need not query every account after each change. From
//! [`crate::level::Level::CHANGES`] on.
//!
//! The group numbers its changes and stores the last [`CHANGES_MAX`]. A reader keeps a [`Cursor`]. If the changes since
//! are not all known, it gets a new cursor, and then reads everything that it depends on.

use serde::{Deserialize, Serialize};

use crate::{
    AccountId, Address, Epoch, GroupId,
    contacts::LocalEntry,
    directory::{Account, AccountStatus},
};

/// Changes that the group stores. One answer has all of their accounts, in some hundred kilobytes.
pub const CHANGES_MAX: u64 = 10_000;
/// Accounts in one [`ChangesQuery::AccessOf`].
pub const ACCOUNTS_MAX: usize = 5000;
/// The policy that ends the sessions of app passwords.
pub const APP_PASSWORDS_POLICY: &str = "account.app_passwords";

/// The number of the last change that a reader knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Cursor(u64);

impl Cursor {
    /// The cursor after the change with this number.
    #[must_use]
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// The number.
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0
    }
}

/// The properties of an account that its open sessions depend on.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Access {
    /// Its status.
    pub status: AccountStatus,
    /// Its credential version.
    pub credential_version: u64,
    /// Its shard.
    pub group: GroupId,
    /// Its epoch.
    pub epoch: Epoch,
    /// Whether policy allows its app passwords.
    pub allows_app_passwords: bool,
}

impl Access {
    /// Those of an account.
    #[must_use]
    pub const fn of(account: &Account, allows_app_passwords: bool) -> Self {
        let Account { status, credential_version, group, epoch, .. } = *account;
        Self { status, credential_version, group, epoch, allows_app_passwords }
    }
}

/// An account and its present properties; `None` if it does not exist.
pub type AccountAccess = (AccountId, Option<Access>);

/// What a card of the company address list stands for.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CardOwner {
    /// An account.
    Account(AccountId),
    /// The list with this address.
    List(Address),
}

/// The owner of a card and its present entry, without aliases; `None` if it does not exist or a source manages it.
pub type OwnedEntry = (CardOwner, Option<LocalEntry>);

/// The changes after a cursor.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Changed<T> {
    /// What has changed. `None`: anything may have, because the reader has no cursor, its changes are no longer stored,
    /// the group was recovered, or one change affects many accounts.
    pub rows: Option<Vec<T>>,
    /// For the next query.
    pub cursor: Cursor,
    /// Whether further changes follow this cursor.
    pub has_more: bool,
}

/// A query.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ChangesQuery {
    /// All accounts that have changed.
    Access(Option<Cursor>),
    /// The first [`ACCOUNTS_MAX`] of these accounts, changed or not.
    AccessOf(Vec<AccountId>),
    /// A page of the accounts and lists that have changed.
    Entries(Option<Cursor>),
}

/// Answer to a [`ChangesQuery`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ChangesAnswer {
    /// To `Access`.
    Access(Changed<AccountAccess>),
    /// To `AccessOf`.
    AccessOf(Vec<AccountAccess>),
    /// To `Entries`.
    Entries(Changed<OwnedEntry>),
}
