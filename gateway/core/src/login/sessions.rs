//! Tracks open sessions, and ends them when their account changes.
//!
//! One task per process watches the directory. After a change it runs a [`sweep`], which ends the sessions whose
//! credential version, location or existence changed, or whose app password policy now forbids. Changes in quick
//! succession are handled together.

mod sweep;
#[cfg(test)]
mod tests;

use std::{
    collections::HashMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use securanet_model::{
    AccountId, Epoch, GroupId,
    changes::Access,
    directory::{Account, AccountStatus},
};
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};

use self::sweep::Sweep;
use super::credential_cache::CredentialCache;
use crate::{metric, store::client::StoreClient};

/// Changes within this time are handled together.
const BATCH_DELAY: Duration = Duration::from_millis(100);
/// After a sweep the task pauses four times as long as the sweep took, up to this, to leave capacity to others.
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// After this long without a change, expired passwords are removed from the cache and new logins are checked.
const EXPIRY_PERIOD: Duration = Duration::from_secs(30);

/// Maximum number of sessions of one account on one gateway; a mailbox shared by 100 people has about 500. The limit
/// ensures that one account cannot use up the connections of a listener from many addresses.
const SESSIONS_MAX: usize = 2000;

/// The reason for the end of a session whose credentials are still valid.
const MOVED: &str = "moved";

/// The kind of credential that a session was opened with.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Proof {
    /// The account's password, directly or with SCRAM.
    Password,
    /// An app password. The session also ends when policy forbids app passwords.
    AppPassword,
}

/// The account properties that a session depends on.
#[derive(Clone, Copy, PartialEq, Eq)]
struct AccountState {
    account: AccountId,
    credential_version: u64,
    group: GroupId,
    epoch: Epoch,
    proof: Proof,
}

/// Counts the sweeps of a process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
struct SweepNumber(u64);

/// All open sessions of this process.
#[derive(Default)]
pub(crate) struct OpenSessions {
    by_account: Mutex<HashMap<AccountId, Vec<Registered>>>,
    /// Locked after `by_account`.
    progress: Mutex<Progress>,
    /// Requests another sweep.
    again: Notify,
}

#[derive(Clone, Copy, Default)]
struct Progress {
    /// The directory's change counter when the last sweep began.
    swept: u64,
    next: SweepNumber,
}

/// A login in the registry. Dropping a login locks the registry, so what is searched under that lock is copied here.
struct Registered {
    state: AccountState,
    /// The first sweep that began after the login. An earlier one may have read an older state of the account.
    first_sweep: SweepNumber,
    login: Weak<OpenLogin>,
}

/// The sessions of one account with the same properties.
pub(crate) struct OpenLogin {
    state: AccountState,
    ended: watch::Sender<bool>,
    /// It has ended only because the account is in another shard.
    has_moved: AtomicBool,
    registry: Arc<OpenSessions>,
    sessions: AtomicUsize,
}

/// One session.
pub(crate) struct Session(Arc<OpenLogin>);

impl OpenSessions {
    /// Registers a session of an account that was read when the directory's change counter was `seen`; `None` if the
    /// account has too many.
    pub(crate) fn open(self: &Arc<Self>, account: &Account, proof: Proof, seen: u64) -> Option<Session> {
        let session = Session(self.login(account, proof, seen));
        let before = session.0.sessions.fetch_add(1, Ordering::AcqRel);
        (before < SESSIONS_MAX).then_some(session)
    }

    fn login(self: &Arc<Self>, account: &Account, proof: Proof, seen: u64) -> Arc<OpenLogin> {
        let state = AccountState::of(account, proof);
        let mut by_account = self.by_account.lock();
        let entries = by_account.entry(account.id).or_default();
        let same = entries.iter().find(|entry| entry.state == state);
        if let Some(login) = same.and_then(|entry| entry.login.upgrade()) {
            return login;
        }
        let ended = watch::Sender::new(false);
        let sessions = AtomicUsize::new(0);
        let login =
            Arc::new(OpenLogin { state, ended, has_moved: AtomicBool::new(false), registry: self.clone(), sessions });
        let progress = *self.progress.lock();
        entries.push(Registered { state, first_sweep: progress.next, login: Arc::downgrade(&login) });
        // The account may have changed, and been swept, between reading and registering it.
        if progress.swept > seen {
            self.again.notify_one();
        }
        login
    }

    /// Begins a sweep at this value of the directory's change counter.
    fn begin_sweep(&self, swept: u64) -> SweepNumber {
        let mut progress = self.progress.lock();
        let number = progress.next;
        *progress = Progress { swept, next: SweepNumber(number.0 + 1) };
        number
    }

    fn accounts(&self) -> Vec<AccountId> {
        self.by_account.lock().keys().copied().collect()
    }

    /// The accounts with a login between the previous sweep and this one.
    fn accounts_opened_before(&self, sweep: SweepNumber) -> Vec<AccountId> {
        let by_account = self.by_account.lock();
        let opened = by_account.iter().filter(|(_, entries)| entries.iter().any(|entry| entry.first_sweep == sweep));
        opened.map(|(id, _)| *id).collect()
    }

    /// Whether a login since the last sweep may have missed a change. A replica reports one when it catches up, but one
    /// that is cut off serves the old state for some seconds and never reports.
    fn has_unchecked_login(&self) -> bool {
        let Progress { swept, next } = *self.progress.lock();
        swept > 0 && !self.accounts_opened_before(next).is_empty()
    }

    /// Whether the account has a session that depends on the app password policy.
    fn has_by_app_password(&self, id: AccountId) -> bool {
        self.by_account.lock().get(&id).into_iter().flatten().any(|entry| entry.state.proof == Proof::AppPassword)
    }

    /// Ends the sessions of an account that no longer match it; `None`: the account was deleted. They leave the
    /// registry, so that no later session joins them.
    fn end_unless(&self, id: AccountId, access: Option<Access>, sweep: SweepNumber) {
        let mut broken = Vec::new();
        if let Some(entries) = self.by_account.lock().get_mut(&id) {
            entries.retain(|entry| {
                let reason = entry.state.broken_by(access).filter(|_| entry.first_sweep <= sweep);
                broken.extend(reason.map(|reason| (entry.login.clone(), reason)));
                reason.is_none()
            });
        }
        for (login, reason) in broken {
            let Some(login) = login.upgrade() else { continue };
            login.has_moved.store(reason == MOVED, Ordering::Release);
            login.ended.send_replace(true);
            metric::logins_ended(reason);
            tracing::info!(account = %id, reason, "account changed, open sessions closed");
        }
    }
}

impl Session {
    /// Whether it must end only because the account is in another shard.
    pub(crate) fn has_moved(&self) -> bool {
        self.0.has_moved.load(Ordering::Acquire)
    }

    /// Resolves when the session must end.
    pub(crate) async fn ended(&self) {
        // The sender exists as long as `self`.
        let _ = self.0.ended.subscribe().wait_for(|ended| *ended).await;
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.0.sessions.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Drop for OpenLogin {
    fn drop(&mut self) {
        let mut by_account = self.registry.by_account.lock();
        let Some(entries) = by_account.get_mut(&self.state.account) else { return };
        entries.retain(|entry| entry.login.strong_count() > 0);
        if entries.is_empty() {
            by_account.remove(&self.state.account);
        }
    }
}

impl AccountState {
    const fn of(account: &Account, proof: Proof) -> Self {
        Self {
            account: account.id,
            credential_version: account.credential_version,
            group: account.group,
            epoch: account.epoch,
            proof,
        }
    }

    /// Why a session with these properties must end, if it must.
    fn broken_by(&self, access: Option<Access>) -> Option<&'static str> {
        let Some(access) = access else { return Some("deleted") };
        if access.status != AccountStatus::Active {
            Some("suspended")
        } else if access.credential_version != self.credential_version {
            Some("credentials")
        } else if self.proof == Proof::AppPassword && !access.allows_app_passwords {
            Some("policy")
        } else {
            (access.group != self.group || access.epoch != self.epoch).then_some(MOVED)
        }
    }
}

/// Watches the directory until the cache is dropped. `changes` is created before the first login, so that no change is
/// missed.
pub(crate) async fn watch(
    client: StoreClient,
    mut changes: watch::Receiver<u64>,
    logins: Arc<OpenSessions>,
    credential_cache: Weak<CredentialCache>,
) {
    let mut cursor = None;
    loop {
        let ended = tokio::select! {
            changed = changes.changed() => changed.is_err(),
            () = logins.again.notified() => false,
            () = tokio::time::sleep(EXPIRY_PERIOD) => {
                let Some(credential_cache) = credential_cache.upgrade() else { return };
                credential_cache.expire(Instant::now());
                if !logins.has_unchecked_login() {
                    continue;
                }
                false
            }
        };
        if ended {
            return;
        }
        tokio::time::sleep(BATCH_DELAY).await;
        let index = *changes.borrow_and_update();
        let Some(credential_cache) = credential_cache.upgrade() else { return };
        let number = logins.begin_sweep(index);
        let began = Instant::now();
        cursor =
            Sweep { client: &client, logins: &logins, credential_cache: &credential_cache, number }.run(cursor).await;
        tokio::time::sleep((began.elapsed() * 4).min(PAUSE_MAX)).await;
    }
}
