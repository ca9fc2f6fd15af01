//! Asks sources whether the users of linked accounts may still log in, independently of any synchronisation.
//!
//! App passwords, remembered passwords and open sessions never reach the source, so each gateway asks about the accounts
//! that are in use on it, all of a source together. A gateway without users asks nothing.
//!
//! Only a statement of the source ends a session. For its outages, and for other gateways, a withdrawal is stored in place
//! of the account's cached verifier, as one that matches no password and was stored at time 0. Each release takes that for
//! an expired verifier, so it needs no level.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use futures::{StreamExt, stream::FuturesUnordered};
use parking_lot::Mutex;
use securanet_model::{
    AccountId, StoreError, UnixMillis,
    directory::{DirectoryReply, Verifiers},
    queries,
    source::{CachedVerifier, EntryId, Link, Source, SourceCommand, SourceName},
};
use tokio::{sync::watch, time::Instant};

use crate::{
    keyed_semaphore::KeyedSemaphore,
    metric,
    source::{Sources, UserAccess},
    store::client::StoreClient,
};

/// Time from one round of a source to the next. With two hung servers before the one that responds, and some seconds for
/// the searches, a withdrawal takes effect within a minute.
const ROUND_PERIOD: Duration = Duration::from_secs(35);
/// A login relies on a response up to this age.
const RESPONSE_AGE_MAX: Duration = Duration::from_secs(45);
/// Pause after a round in which a source has not responded. Its servers are skipped for longer, so most cost nothing.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// An account stays in the rounds for this long after its last session, so that clients that poll need no search of
/// their own.
const WATCHED_AFTER_USE: Duration = Duration::from_secs(20 * 60);
/// Users in one request. A failure loses only the rest of the round, and the first ones do not wait for the last.
const USERS_PER_REQUEST: usize = 1500;
/// Time limit of a write to the directory; a login does not wait for an election.
const WRITE_TIMEOUT: Duration = Duration::from_secs(3);

/// The verifier of a link, unless it stands for a withdrawal.
pub(super) fn verifier(link: &Link) -> Option<&CachedVerifier> {
    link.cached.as_ref().filter(|_| !is_withdrawal_stored(link))
}

/// Whether the last statement of the source that a gateway has stored is that the user is disabled or missing.
#[must_use]
pub fn is_withdrawal_stored(link: &Link) -> bool {
    link.cached.as_ref().is_some_and(|cached| cached.stored == UnixMillis::default())
}

/// Tells the sessions of an account that its user's access was withdrawn.
#[derive(Clone)]
pub(super) struct Withdrawal(watch::Receiver<bool>);

impl Withdrawal {
    /// Resolves when that has happened. Cancel-safe.
    pub(super) async fn happened(&self) {
        if self.0.clone().wait_for(|is_withdrawn| *is_withdrawn).await.is_err() {
            // The link has changed, which ends the sessions as a change of the account.
            std::future::pending::<()>().await;
        }
    }
}

/// The linked accounts that are in use on this gateway.
#[derive(Default)]
struct Users(HashMap<AccountId, User>);

struct User {
    source: SourceName,
    entry: EntryId,
    /// The last response of the source, and when it was requested.
    response: Option<(UserAccess, Instant)>,
    /// The last login, or the last round in which it had a session.
    used: Instant,
    is_withdrawn: watch::Sender<bool>,
}

impl Users {
    /// The user of an account that logs in.
    fn of(&mut self, account: AccountId, link: &Link) -> &mut User {
        let new = || User {
            source: link.source.clone(),
            entry: link.entry.clone(),
            response: None,
            used: Instant::now(),
            is_withdrawn: watch::Sender::new(false),
        };
        let user = self.0.entry(account).or_insert_with(new);
        if user.source != link.source || user.entry != link.entry {
            *user = new();
        }
        user.used = Instant::now();
        user
    }

    /// Forgets the accounts that are no longer in use, and returns the others of a source.
    fn in_use(&mut self, source: &SourceName) -> Vec<(AccountId, EntryId)> {
        self.0.retain(|_, user| {
            if user.is_withdrawn.receiver_count() > 0 {
                user.used = Instant::now();
            }
            user.used.elapsed() < WATCHED_AFTER_USE
        });
        let of_source = self.0.iter().filter(|(_, user)| user.source == *source);
        of_source.map(|(account, user)| (*account, user.entry.clone())).collect()
    }
}

impl User {
    /// Records a response, unless that of a later request is known. Returns whether it withdraws access for the first time.
    fn record(&mut self, access: UserAccess, requested: Instant) -> bool {
        if self.response.is_some_and(|(_, known)| known > requested) {
            return false;
        }
        self.response = Some((access, requested));
        if access == UserAccess::Granted && *self.is_withdrawn.borrow() {
            // The sessions from before keep the old channel, and still end.
            self.is_withdrawn = watch::Sender::new(false);
        }
        access.is_withdrawn() && !self.is_withdrawn.send_replace(true)
    }

    fn is_granted_recently(&self) -> bool {
        self.response.is_some_and(|(access, at)| access == UserAccess::Granted && at.elapsed() < RESPONSE_AGE_MAX)
    }
}

/// What this gateway knows about the access of linked users.
pub(super) struct AccessWatch {
    client: StoreClient,
    sources: Sources,
    /// The PHC string that stands for a withdrawal.
    unmatchable: String,
    users: Mutex<Users>,
    /// The connections of one client share a search.
    turns: KeyedSemaphore<AccountId>,
}

impl AccessWatch {
    pub(super) fn new(client: StoreClient, sources: Sources, unmatchable: String) -> Self {
        Self { client, sources, unmatchable, users: Mutex::default(), turns: KeyedSemaphore::new(1) }
    }

    /// The access of a user whose correct password has not been sent to the source. If that does not respond, its last
    /// statement holds.
    pub(super) async fn check(&self, source: &Source, account: AccountId, link: &Link) -> UserAccess {
        let is_stored = is_withdrawal_stored(link);
        let _turn = self.turns.acquire(account).await;
        if self.users.lock().of(account, link).is_granted_recently() && !is_stored {
            return UserAccess::Granted;
        }
        let requested = Instant::now();
        let response = self.sources.client.user_access(source, std::slice::from_ref(&link.entry)).await;
        let Ok(&[access]) = response.as_deref() else {
            let last = self.users.lock().of(account, link).response;
            return if is_stored { UserAccess::Disabled } else { last.map_or(UserAccess::Granted, |(last, _)| last) };
        };
        self.record(account, &link.entry, access, requested);
        if access != UserAccess::Unreadable && access.is_withdrawn() != is_stored {
            self.store(account, access).await;
        }
        access
    }

    /// Records that the source has accepted a password that was sent at this time.
    pub(super) fn accepted(&self, account: AccountId, link: &Link, sent: Instant) {
        self.users.lock().of(account, link).record(UserAccess::Granted, sent);
    }

    /// Watches an account for a new session.
    pub(super) fn watch(&self, account: AccountId, link: &Link) -> Withdrawal {
        Withdrawal(self.users.lock().of(account, link).is_withdrawn.subscribe())
    }

    /// Asks all sources again and again, each at its own pace, so that a hung one delays no other; never returns.
    pub(super) async fn run(&self) {
        let mut updates = self.sources.known.updates();
        let mut rounds = FuturesUnordered::new();
        let mut running = HashSet::new();
        loop {
            let known = self.sources.known.last();
            for source in known.sources.iter().filter(|source| running.insert(source.name.clone())) {
                rounds.push(self.round_and_pause(source.clone()));
            }
            tokio::select! {
                Some(name) = rounds.next() => {
                    running.remove(&name);
                }
                // The sender is a part of `self`.
                _ = updates.changed() => {}
            }
        }
    }

    async fn round_and_pause(&self, source: Source) -> SourceName {
        tokio::time::sleep_until(self.round(&source).await).await;
        source.name
    }

    /// Asks a source about all its users that are in use. Returns the time of its next round.
    async fn round(&self, source: &Source) -> Instant {
        let users = self.users.lock().in_use(&source.name);
        let mut withdrawn = Vec::new();
        let mut next = Instant::now() + ROUND_PERIOD;
        for some in users.chunks(USERS_PER_REQUEST) {
            let entries: Vec<_> = some.iter().map(|(_, entry)| entry.clone()).collect();
            let requested = Instant::now();
            // The client reports its own faults.
            let Ok(responses) = self.sources.client.user_access(source, &entries).await else {
                next = Instant::now() + RETRY_PAUSE;
                break;
            };
            for ((account, entry), access) in some.iter().zip(responses) {
                withdrawn.extend(self.record(*account, entry, access, requested).then_some((*account, access)));
            }
        }
        let stores = async {
            for (account, access) in withdrawn {
                self.store(account, access).await;
            }
        };
        // Logins store what is left.
        drop(tokio::time::timeout_at(next, stores).await);
        next
    }

    /// Returns whether the response withdraws access for the first time.
    fn record(&self, account: AccountId, entry: &EntryId, access: UserAccess, requested: Instant) -> bool {
        let mut users = self.users.lock();
        let Some(user) = users.0.get_mut(&account).filter(|user| user.entry == *entry) else { return false };
        let had_sessions = user.is_withdrawn.receiver_count() > 0;
        let is_new = user.record(access, requested);
        if is_new && had_sessions {
            metric::logins_ended(if access == UserAccess::Missing { "deleted" } else { "suspended" });
            tracing::info!(%account, source = %user.source, ?access, "access withdrawn in the source, open sessions closed");
        }
        is_new
    }

    /// Stores or removes a withdrawal. After a failure, the next login of the account tries again.
    async fn store(&self, account: AccountId, access: UserAccess) {
        let cached = access.is_withdrawn().then(|| CachedVerifier {
            verifiers: Verifiers { argon2id: self.unmatchable.clone(), scram: None },
            stored: UnixMillis::default(),
            password_set: UnixMillis::default(),
        });
        let write = async {
            let Some(found) = self.client.read(queries::account_by_id(account)).await? else {
                return Ok(DirectoryReply::Done);
            };
            let credential_version = found.credential_version;
            self.client.directory(SourceCommand::CacheVerifier { account, credential_version, cached }.into()).await
        };
        match tokio::time::timeout(WRITE_TIMEOUT, write).await.unwrap_or(Err(StoreError::Busy)) {
            Ok(DirectoryReply::Refused(refusal)) => tracing::debug!(%refusal, %account, "state of a user not stored"),
            Ok(_) => {}
            Err(error) => tracing::warn!(%error, %account, "state of a user not stored"),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use securanet_model::source::UserState;

    use super::*;

    const ANN: AccountId = AccountId::new(1);

    fn link(entry: &str) -> Link {
        Link {
            source: "corp".parse().unwrap(),
            entry: EntryId::new(entry.as_bytes()).unwrap(),
            login_names: Vec::new(),
            state: UserState::Enabled,
            is_on_exchange: false,
            cached: None,
        }
    }

    fn session(user: &User) -> Withdrawal {
        Withdrawal(user.is_withdrawn.subscribe())
    }

    fn has_ended(session: &Withdrawal) -> bool {
        session.happened().now_or_never().is_some()
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_withdrawal_ends_sessions_and_only_those_before_it() {
        for (access, ends) in [
            (UserAccess::Granted, false),
            (UserAccess::Unreadable, false),
            (UserAccess::Disabled, true),
            (UserAccess::Missing, true),
        ] {
            let mut users = Users::default();
            let user = users.of(ANN, &link("a"));
            let before = session(user);
            assert_eq!(user.record(access, Instant::now()), ends);
            assert!(!user.record(access, Instant::now()), "a withdrawal is stored once");
            user.record(UserAccess::Granted, Instant::now());
            assert_eq!((has_ended(&before), has_ended(&session(user))), (ends, false), "{access:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn late_or_old_response_grants_nothing() {
        let (mut users, early) = (Users::default(), Instant::now());
        let user = users.of(ANN, &link("a"));
        user.record(UserAccess::Granted, early);
        assert!(user.is_granted_recently());
        tokio::time::advance(RESPONSE_AGE_MAX).await;
        assert!(!user.is_granted_recently());
        user.record(UserAccess::Disabled, Instant::now());
        user.record(UserAccess::Granted, Instant::now() - Duration::from_secs(1));
        assert!(!user.is_granted_recently() && has_ended(&session(user)));
        user.record(UserAccess::Granted, Instant::now());
        assert!(!users.of(ANN, &link("b")).is_granted_recently(), "the response was about another entry");
    }

    #[tokio::test(start_paused = true)]
    async fn account_is_watched_while_it_is_in_use() {
        let (mut users, link) = (Users::default(), link("a"));
        let open = session(users.of(ANN, &link));
        users.of(AccountId::new(2), &link);
        assert_eq!(users.in_use(&link.source).len(), 2);
        tokio::time::advance(WATCHED_AFTER_USE).await;
        assert_eq!(users.in_use(&link.source), [(ANN, link.entry.clone())]);
        drop(open);
        tokio::time::advance(WATCHED_AFTER_USE).await;
        assert!(users.in_use(&link.source).is_empty());
    }
}
