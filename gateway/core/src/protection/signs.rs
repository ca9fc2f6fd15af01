//! Finds the signs of a compromised account in the counters, each second for the accounts that were active.

use std::time::Duration;

use securanet_model::{
    AccountId, DomainId, StoreError, UnixMillis,
    policy::{
        self,
        protection::{
            COMPROMISE_ACTION, NETWORKS_PER_HOUR, SPAM_PER_HOUR, UNKNOWN_RECIPIENTS_PER_HOUR,
            UNUSUAL_RECIPIENTS_PER_HOUR,
        },
    },
    protection::{Activity, Counter, Measure, Window},
    queries,
};
use tokio::time::sleep;

use super::{
    Protection, Scopes, Settings,
    counters::{Counters, first_network},
    measures, sharing,
};
use crate::clock;

/// Recipients in an hour are unusual above this many times those of the busiest earlier two and a half days.
const USUAL_FACTOR: u64 = 3;
/// A suspicion that only caused a notice causes another one after this time.
const NOTICE_MILLIS: u64 = 86_400_000;

impl Protection {
    pub(super) async fn examine(&self) {
        loop {
            sleep(Duration::from_secs(1)).await;
            let active: Vec<_> = {
                let active = &mut self.state.lock().active;
                // Until the counts of other gateways for that time have arrived.
                active.retain(|_, (_, at)| at.elapsed() < 3 * sharing::INTERVAL);
                active.iter().map(|(account, (domain, _))| (*account, *domain)).collect()
            };
            for (account, domain) in active.into_iter().filter(|_| self.client.supports_protection()) {
                if let Err(error) = self.examine_account(account, domain).await {
                    tracing::warn!(%account, %error, "account not examined for signs of a break-in");
                }
            }
        }
    }

    async fn examine_account(&self, id: AccountId, domain: Option<DomainId>) -> Result<(), StoreError> {
        let settings = self.settings.last();
        let sign_since = |since, domain| {
            let examined = Examined { counters: &self.state.lock().counters, id, since, now: clock::now() };
            examined.sign(&settings, Scopes::of(id, domain))
        };
        if domain.is_some_and(|domain| sign_since(UnixMillis::default(), domain).is_none()) {
            return Ok(());
        }
        let Some(account) = self.client.read_nearby(queries::account_by_id(id)).await? else {
            return Ok(());
        };
        self.state.lock().active.entry(id).and_modify(|(domain, _)| *domain = Some(account.domain));
        let restrictions = self.client.restrictions(&account).await?;
        let is_known = restrictions.suspicion.is_some_and(|known| {
            known.measure != Measure::Notify || clock::now().millis_since(known.since) < NOTICE_MILLIS
        });
        let Some(sign) = sign_since(restrictions.cleared, account.domain).filter(|_| !is_known) else { return Ok(()) };
        let measure = match settings.value(&COMPROMISE_ACTION, Scopes::of(id, account.domain)) {
            "notify" => Measure::Notify,
            "block" => Measure::Block,
            _ => Measure::Hold,
        };
        measures::take(&self.client, &account, measure, &sign, restrictions.cleared).await
    }
}

/// The counters of an account in the slots that began after `since`.
struct Examined<'c> {
    counters: &'c Counters,
    id: AccountId,
    since: UnixMillis,
    now: UnixMillis,
}

impl Examined<'_> {
    fn sign(&self, settings: &Settings, scopes: Scopes) -> Option<String> {
        let unusual = if is_bulk_sender(settings, scopes) { 0 } else { self.unusual_recipients() };
        let amounts = [
            (self.sent(Activity::Spam), &SPAM_PER_HOUR, "messages with spam or malware"),
            (self.sent(Activity::UnknownRecipients), &UNKNOWN_RECIPIENTS_PER_HOUR, "recipients that do not exist"),
            (self.networks(), &NETWORKS_PER_HOUR, "client networks"),
            (unusual, &UNUSUAL_RECIPIENTS_PER_HOUR, "external recipients"),
        ];
        let found =
            amounts.into_iter().find(|(amount, policy, _)| (1..*amount).contains(&settings.number(policy, scopes)));
        found.map(|(amount, policy, what)| format!("{amount} {what} in an hour ({})", policy.key))
    }

    fn sum(&self, counter: &Counter, window: &Window) -> u64 {
        let slots = window.slots(counter.slot(self.now));
        slots.filter(|(slot, _)| *slot > counter.slot(self.since)).map(|(_, count)| count).sum()
    }

    fn sent(&self, activity: Activity) -> u64 {
        let counter = Counter::Sent(self.id, activity);
        self.counters.window(&counter).map_or(0, |window| self.sum(&counter, window))
    }

    fn networks(&self) -> u64 {
        let is_own = |counter: &Counter| matches!(counter, Counter::ClientNetwork(id, _) if *id == self.id);
        let networks = self.counters.following(Counter::ClientNetwork(self.id, first_network()), self.now, is_own);
        networks.filter(|(counter, window)| self.sum(counter, window) > 0).count() as u64
    }

    /// The external recipients of the hour, or 0 if that is usual for the account.
    fn unusual_recipients(&self) -> u64 {
        let counter = Counter::UsualRecipients(self.id);
        let recipients = self.sent(Activity::ExternalRecipients);
        let last = counter.slot(self.now);
        let hour_began = counter.slot(self.now.minus_millis(3_600_000));
        let earlier = self.counters.window(&counter).into_iter().flat_map(|window| window.slots(last));
        let usual = earlier.filter(|(slot, _)| *slot < hour_began).map(|(_, count)| count).max().unwrap_or(0);
        if recipients > USUAL_FACTOR * usual { recipients } else { 0 }
    }
}

/// Whether an administrator has raised or removed the account's limit of recipients.
fn is_bulk_sender(settings: &Settings, scopes: Scopes) -> bool {
    policy::find("submission.recipients_per_hour")
        .is_some_and(|limit| !(1..=limit.default.parse().unwrap_or(0)).contains(&settings.number(limit, scopes)))
}
