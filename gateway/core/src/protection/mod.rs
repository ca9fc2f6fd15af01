//! Protection from break-ins: limits that all gateways enforce together, bans, and measures for compromised accounts.
//!
//! Each gateway has a copy of the shared counters and bans, and decides from memory. It sends its own counts to the
//! directory group at most every five seconds ([`sharing`]). Without a majority there, the copy stays in force and the
//! gateway counts alone.

mod bans;
mod counters;
mod hidden_clients;
mod logins;
pub mod measures;
mod new_shards;
mod queries;
mod records;
mod settings;
mod sharing;
mod signs;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use securanet_model::{
    AccountId, AppPasswordId, DomainId, DomainName, UnixMillis,
    policy::protection::{MESSAGES_PER_HOUR, RECIPIENTS_PER_HOUR},
    protection::{Activity, Counter},
};
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};

pub(crate) use self::logins::{Familiarity, LoginGuard};
pub use self::settings::{Scopes, Settings};
use self::{
    bans::Bans,
    counters::{Counters, Room},
    hidden_clients::Arrivals,
    records::Recorder,
    settings::SettingsCache,
};
use crate::{clock, store::client::StoreClient};

/// How long a client waits for this gateway's next share of a limit: a few exchanges.
const SHARE_PATIENCE: Duration = Duration::from_secs(30);

/// The protection of one gateway.
pub struct Protection {
    client: StoreClient,
    hostname: DomainName,
    settings: SettingsCache,
    state: Mutex<State>,
    recorder: Recorder,
}

#[derive(Default)]
struct State {
    counters: Counters,
    /// Counters for whose next share clients wait. An entry is removed and notified when a reservation of its counter ends,
    /// and after each exchange: so the logins and messages of other accounts do not wake these clients.
    waiting: BTreeMap<Counter, Arc<Notify>>,
    bans: Bans,
    arrivals: Arrivals,
    /// App passwords whose use is not reported yet.
    used: BTreeSet<(AccountId, AppPasswordId)>,
    /// Accounts to examine for signs, with the time of their last activity.
    active: HashMap<AccountId, (Option<DomainId>, Instant)>,
    /// Whether the last exchange has succeeded.
    is_sharing: bool,
    node_addresses: Vec<IpAddr>,
}

/// One unit of a limit, which is free again when it is dropped without [`Reservation::count`].
pub(crate) struct Reservation {
    protection: Arc<Protection>,
    counter: Counter,
}

impl Protection {
    /// The protection of the gateway with this host name. It shares nothing unless [`Self::run`] runs.
    #[must_use]
    pub fn new(client: StoreClient, hostname: DomainName) -> Arc<Self> {
        let settings = SettingsCache::new(client.clone());
        let recorder = Recorder::default();
        Arc::new(Self { client, hostname, settings, state: Mutex::default(), recorder })
    }

    /// Exchanges counters, examines accounts, and stores records; never returns.
    pub async fn run(&self) {
        tokio::join!(self.share(), self.examine(), self.recorder.run(&self.client), new_shards::follow(&self.client));
    }

    /// The current policies and domains; the last known ones while the directory does not respond.
    pub async fn settings(&self) -> Arc<Settings> {
        self.settings.current().await
    }

    /// Begins to read the settings if they are outdated, so that their query runs beside others. It has a timeout, and
    /// [`Self::settings`] waits for it.
    pub fn prefetch_settings(self: &Arc<Self>) {
        if self.settings.is_due() {
            let protection = Arc::clone(self);
            tokio::spawn(async move { drop(protection.settings().await) });
        }
    }

    /// Counts a message or a recipient of an account, unless that exceeds its limit at all gateways together.
    pub async fn admit(self: &Arc<Self>, account: AccountId, domain: DomainId, activity: Activity) -> bool {
        let policy = if activity == Activity::Messages { &MESSAGES_PER_HOUR } else { &RECIPIENTS_PER_HOUR };
        match self.settings().await.number(policy, Scopes::of(account, domain)) {
            0 => true,
            limit => self.reserve(Counter::Sent(account, activity), limit).await.map(Reservation::count).is_some(),
        }
    }

    /// Counts an activity that may be a sign of a compromised account.
    pub fn note(&self, account: AccountId, domain: Option<DomainId>, activity: Activity) {
        let mut state = self.state.lock();
        let now = clock::now();
        state.counters.add(Counter::Sent(account, activity), now);
        if activity == Activity::ExternalRecipients {
            state.counters.add(Counter::UsualRecipients(account), now);
        }
        state.active.insert(account, (domain, Instant::now()));
    }

    /// When mail with these properties was first seen by any gateway; now if it is new.
    #[must_use]
    pub fn first_seen(&self, properties: &[&str]) -> UnixMillis {
        let counter = Counter::Greylisted(self.settings.last().tag(properties));
        let now = clock::now();
        let counters = &mut self.state.lock().counters;
        counters.mark(counter.clone(), now);
        counters.window(&counter).map_or(UnixMillis::default(), |window| window.first)
    }

    /// The host names of the cluster's gateways, that of the oldest first.
    #[must_use]
    pub fn gateway_names(&self) -> Vec<DomainName> {
        self.state.lock().counters.gateways(clock::now())
    }

    /// Reserves one unit of a limit; `None` if it is reached. Waits if only this gateway's share of it is used up.
    async fn reserve(self: &Arc<Self>, counter: Counter, limit: u64) -> Option<Reservation> {
        let reserving = async {
            loop {
                let changed = {
                    let mut state = self.state.lock();
                    let gateways = if state.is_sharing { self.settings.last().gateways() } else { 1 };
                    match state.counters.reserve(&counter, limit, gateways, clock::now()) {
                        Room::Reserved => return true,
                        Room::LimitReached => return false,
                        Room::Later => state.waiting.entry(counter.clone()).or_default().clone().notified_owned(),
                    }
                };
                changed.await;
            }
        };
        let is_reserved = timeout(SHARE_PATIENCE, reserving).await.unwrap_or(false);
        is_reserved.then(|| Reservation { protection: self.clone(), counter })
    }
}

impl Reservation {
    fn count(self) {
        self.protection.state.lock().counters.add(self.counter.clone(), clock::now());
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut state = self.protection.state.lock();
        state.counters.release(&self.counter);
        if let Some(waiting) = state.waiting.remove(&self.counter) {
            waiting.notify_waiters();
        }
    }
}
