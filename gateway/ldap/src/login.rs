//! What a login needs from a source: the user's DN, the attempts until a lockout, and the meaning of a bind's result.
//!
//! Domain controllers do not replicate the count of failed attempts; only the PDC emulator knows all of them. All else
//! replicates with a delay, so a bind uses the DN that its own server has just shown.

use std::{sync::Arc, time::Duration};

use securanet_gateway::{
    clock,
    model::{
        UnixMillis,
        source::{EntryId, Server, SourceKind},
    },
    source::{AttemptsLeft, BindOutcome, LoginEntry, SourceFault, Step},
};
use tokio::time::{Instant, timeout};

use crate::{
    access, entry, fault,
    grammar::{
        request::Search,
        response::{Outcome, RawEntry},
    },
    schema::Field,
    servers::{Domain, SERVER_TIMEOUT, Servers, ServiceLookup, Slot},
};

const FINE_GRAINED_POLICY: &str = "msDS-ResultantPSO";
const FAILURES: &str = "badPwdCount";
const OF_USER: [&str; 5] = [access::CONTROL, FAILURES, "badPasswordTime", "lockoutTime", FINE_GRAINED_POLICY];
/// After a wrong password that has left no count, no unknown one is sent for twice the usual observation window.
const UNCOUNTED_FOR: Duration = Duration::from_secs(3600);

/// When Active Directory locks an account.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct LockoutPolicy {
    /// Failed attempts; 0: never.
    threshold: u32,
    /// Time after the last failed attempt at which the count is 0 again.
    window_millis: u64,
    /// Duration of a lockout; 0: until an administrator ends it.
    duration_millis: u64,
}

impl LockoutPolicy {
    pub(crate) const OF_DOMAIN: [&str; 3] = ["lockoutThreshold", "lockOutObservationWindow", "lockoutDuration"];
    const FINE_GRAINED: [&str; 3] = ["msDS-LockoutThreshold", "msDS-LockoutObservationWindow", "msDS-LockoutDuration"];
    /// For a policy that the service account may not read, which is the default for fine-grained ones: a strict one.
    const UNREADABLE: Self = Self { threshold: 3, window_millis: 30 * 60_000, duration_millis: 30 * 60_000 };

    pub(crate) fn read(entry: &RawEntry, [threshold, window, duration]: [&str; 3]) -> Self {
        // Durations are negative, in units of 100 ns.
        let millis = |name| entry.get::<i64>(name).map(|ticks| ticks.unsigned_abs() / 10_000);
        let read = || {
            Some(Self {
                threshold: entry.get(threshold)?,
                window_millis: millis(window)?,
                duration_millis: millis(duration)?,
            })
        };
        read().unwrap_or(Self::UNREADABLE)
    }

    /// The error names an attribute whose value is not understood.
    fn attempts_left(self, user: &RawEntry, now: UnixMillis) -> Result<u32, &'static str> {
        let age_millis = |name: &'static str| match user.texts(name).next() {
            None | Some("0") => Ok(None),
            Some(text) => entry::time(text).map(|at| Some(now.millis_since(at))).ok_or(name),
        };
        if age_millis("lockoutTime")?.is_some_and(|age| self.duration_millis == 0 || age < self.duration_millis) {
            return Ok(0);
        }
        let is_reset = age_millis("badPasswordTime")?.is_some_and(|age| age > self.window_millis);
        // A controller has no count until the user's first logon there.
        let failures = match user.texts(FAILURES).next() {
            Some(text) if !is_reset => text.parse().map_err(|_| FAILURES)?,
            Some(_) | None => 0,
        };
        // An account that is not locked accepts its password, whatever the count.
        Ok(self.threshold.saturating_sub(failures).max(1))
    }
}

/// The result of the searches before a bind.
pub(crate) struct Lookup {
    pub(crate) entry: Option<LoginEntry>,
    /// Whether failed attempts can be counted now, or need not be.
    pub(crate) is_counted: bool,
    /// Why the attempts of this user cannot be read.
    pub(crate) fault: Option<SourceFault>,
}

impl Servers {
    /// Searches a user's entry. The steps do not depend on whether it exists.
    pub(crate) async fn look_up(&self, id: &EntryId, dns: &ServiceLookup) -> Result<Lookup, SourceFault> {
        let search = self.search_for(id);
        let (entries, domain) = self.search(&search).await?;
        let mut user = self.only(entries)?;
        let mut policy = self.policy_of(user.as_ref(), &domain).await?;
        let mut is_counted = true;
        if policy.threshold > 0 && !domain.is_pdc {
            let at_pdc = self.search_at_pdc(&search, &domain, dns).await;
            is_counted = at_pdc.is_some();
            if let Some(found) = self.only(at_pdc.unwrap_or_default())? {
                if user.is_none() {
                    policy = self.policy_of(Some(&found), &domain).await?;
                }
                user = Some(found);
            }
        }
        if policy.threshold > 0 || domain.lockout.threshold == 0 && user.is_none() {
            self.note_pdc((!is_counted).then(|| no_pdc(&domain)));
        }
        let has_global_catalog =
            self.source.kind == SourceKind::ActiveDirectory && self.source.servers.iter().any(fault::is_global_catalog);
        let attempts_left = match &user {
            // The user's fine-grained policy is hidden too, so the domain's threshold says nothing.
            Some(user) if access::is_unreadable(user, self.source.kind) => Err(access::CONTROL),
            Some(user) if has_global_catalog && user.values(FAILURES).next().is_none() => Err(FAILURES),
            _ if policy.threshold == 0 => Ok(AttemptsLeft::Unlimited),
            Some(user) if is_counted && self.is_count_hidden(id, user) => Err(FAILURES),
            Some(user) if is_counted => policy.attempts_left(user, clock::now()).map(AttemptsLeft::Known),
            Some(_) | None => Ok(AttemptsLeft::Unknown),
        };
        let unreadable = user.as_ref().zip(attempts_left.err());
        let fault = unreadable.map(|(user, attribute)| fault::unreadable_at(&self.source, &user.dn, attribute));
        self.note_unreadable(FAILURES, id, fault.clone());
        let entry = user.map(|user| LoginEntry {
            password_set: entry::password_set(&user, &self.schema),
            attempts_left: attempts_left.unwrap_or(AttemptsLeft::Unknown),
            dn: user.dn,
        });
        Ok(Lookup { entry, is_counted, fault })
    }

    /// Sends a password, once, to the first server that knows the user and the last change of the password. Another one
    /// would call the correct password wrong.
    pub(crate) async fn check_password(
        &self,
        id: &EntryId,
        entry: &LoginEntry,
        password: &[u8],
    ) -> Result<BindOutcome, SourceFault> {
        let search = self.search_for(id);
        let pdc = self.pdc_by_dns.lock().clone();
        for slot in self.slots.iter().chain(pdc.as_deref()) {
            let Ok((entries, _)) = self.search_at(slot, &search).await else { continue };
            let is_current = |user: &RawEntry| entry::password_set(user, &self.schema) >= entry.password_set;
            let Some(user) = self.only(entries)?.filter(is_current) else { continue };
            let Some(outcome) = self.bind_at(slot, &user.dn, password).await else { continue };
            return match meaning(&outcome?)? {
                BindOutcome::Wrong => self.explain_wrong(slot, id, &user).await,
                outcome => Ok(outcome),
            };
        }
        Err(self.no_server())
    }

    /// Sends a password with this name to the first server that can be reached.
    pub(crate) async fn bind(&self, dn: &str, password: &[u8]) -> Result<BindOutcome, SourceFault> {
        for slot in &self.slots {
            if let Some(outcome) = self.bind_at(slot, dn, password).await {
                return meaning(&outcome?);
            }
        }
        Err(self.no_server())
    }

    /// "Invalid credentials" is also the response for a user who has just moved, and OpenLDAP's for a locked one.
    async fn explain_wrong(&self, slot: &Slot, id: &EntryId, before: &RawEntry) -> Result<BindOutcome, SourceFault> {
        let found = self.search_at(slot, &self.search_for(id)).await;
        // The refusal stands: a fault would let the cached verifier accept the password.
        let Ok((entries, _)) = found else { return Ok(BindOutcome::Locked) };
        let Some(user) = self.only(entries)?.filter(|user| user.dn == before.dn) else {
            return Err(SourceFault::new(Step::Password, format!("{} has just moved", before.dn), "try again"));
        };
        if self.source.kind == SourceKind::ActiveDirectory && user.values(FAILURES).next().is_none() {
            let mut uncounted = self.uncounted.lock();
            uncounted.retain(|_, at| at.elapsed() < UNCOUNTED_FOR);
            uncounted.insert(id.clone(), Instant::now());
        }
        let is_locked = user.values(access::LOCKED_SINCE).next().is_some();
        Ok(if is_locked { BindOutcome::Locked } else { BindOutcome::Wrong })
    }

    /// A missing count may be unset, but not after a wrong password.
    fn is_count_hidden(&self, id: &EntryId, user: &RawEntry) -> bool {
        user.values(FAILURES).next().is_none()
            && self.uncounted.lock().get(id).is_some_and(|at| at.elapsed() < UNCOUNTED_FOR)
    }

    fn search_for(&self, id: &EntryId) -> Search {
        let fixed: &[&str] = match self.source.kind {
            SourceKind::ActiveDirectory => &OF_USER,
            SourceKind::Ldap => &[access::LOCKED_SINCE],
        };
        let password_set = Some(self.schema.of(Field::PasswordSet)).filter(|name| !name.is_empty());
        let attributes: Vec<_> = fixed.iter().copied().chain(password_set).collect();
        Search::below(&self.source.mapping.base, self.schema.by_id(id), &attributes)
    }

    /// The entry with an id. With several, the password of one user could open the mailbox of another.
    fn only(&self, mut entries: Vec<RawEntry>) -> Result<Option<RawEntry>, SourceFault> {
        if let [first, second, ..] = &entries[..] {
            let cause = format!("{:?} and {:?} have the same {}", first.dn, second.dn, self.schema.of(Field::Id));
            return Err(SourceFault::new(Step::Account, cause, "read the field id from a unique attribute"));
        }
        Ok(entries.pop())
    }

    async fn policy_of(&self, user: Option<&RawEntry>, domain: &Domain) -> Result<LockoutPolicy, SourceFault> {
        match user.and_then(|user| user.get::<String>(FINE_GRAINED_POLICY)) {
            Some(dn) => self.fine_grained_policy(&dn).await,
            None => Ok(domain.lockout),
        }
    }

    async fn fine_grained_policy(&self, dn: &str) -> Result<LockoutPolicy, SourceFault> {
        let (mut entries, _) = self.search(&Search::entry(dn, &LockoutPolicy::FINE_GRAINED)).await?;
        Ok(LockoutPolicy::read(&entries.pop().unwrap_or_default(), LockoutPolicy::FINE_GRAINED))
    }

    /// The PDC emulator is the host that DNS names, or else one of the source's servers.
    async fn search_at_pdc(&self, search: &Search, domain: &Domain, dns: &ServiceLookup) -> Option<Vec<RawEntry>> {
        let last = self.pdc_by_dns.lock().clone();
        for slot in last.as_deref().into_iter().chain(&self.slots) {
            if let Some(entries) = self.search_if_pdc(slot, search).await {
                return Some(entries);
            }
        }
        let (host, addresses) = timeout(SERVER_TIMEOUT, dns(pdc_name(domain))).await.ok()?.into_iter().next()?;
        let is_tried = |slot: &Slot| slot.server.host.eq_ignore_ascii_case(&host);
        if self.slots.iter().any(is_tried) || last.is_some_and(|last| is_tried(&last) && last.addresses == addresses) {
            return None;
        }
        let named = Arc::new(Slot::new(Server { host, ..self.slots.first()?.server.clone() }, addresses));
        *self.pdc_by_dns.lock() = Some(named.clone());
        self.search_if_pdc(&named, search).await
    }

    async fn search_if_pdc(&self, slot: &Slot, search: &Search) -> Option<Vec<RawEntry>> {
        self.search_at(slot, search).await.ok().and_then(|(entries, domain)| domain.is_pdc.then_some(entries))
    }

    fn note_pdc(&self, fault: Option<SourceFault>) {
        let is_failing = fault.is_some();
        if std::mem::replace(&mut *self.pdc_fault.lock(), fault).is_some() != is_failing {
            self.changed.notify_one();
        }
    }
}

fn pdc_name(domain: &Domain) -> String {
    let labels = domain.dn.split(',').filter_map(|part| Some(part.split_once('=')?.1));
    format!("_ldap._tcp.pdc._msdcs.{}", labels.collect::<Vec<_>>().join("."))
}

fn no_pdc(domain: &Domain) -> SourceFault {
    SourceFault::new(
        Step::Search,
        "the PDC emulator does not respond, so only passwords that were used here before are accepted",
        format!("start it, and add it with --server or let `delivery.dns` resolve {}", pdc_name(domain)),
    )
}

fn meaning(outcome: &Outcome) -> Result<BindOutcome, SourceFault> {
    interpret(outcome).ok_or_else(|| SourceFault::new(Step::Password, outcome.to_string(), "see the server's log"))
}

/// The meaning of a bind's result; `None` for a fault of the server.
pub(crate) fn interpret(outcome: &Outcome) -> Option<BindOutcome> {
    /// `constraintViolation` and `unwillingToPerform` with these texts are the responses of 389DS.
    const OF_389DS: [(&str, BindOutcome); 2] =
        [("Exceed password retry limit", BindOutcome::Locked), ("Account inactivated", BindOutcome::Locked)];
    match outcome.code {
        Outcome::SUCCESS => return Some(BindOutcome::Accepted),
        Outcome::INVALID_CREDENTIALS => {}
        // `inappropriateAuthentication`: the entry has no password.
        48 => return Some(BindOutcome::Wrong),
        _ => return OF_389DS.into_iter().find(|(text, _)| outcome.text.contains(text)).map(|(_, meaning)| meaning),
    }
    let Some((_, data)) = outcome.text.split_once(", data ") else { return Some(BindOutcome::Wrong) };
    match data.split(|c: char| !c.is_ascii_hexdigit()).next()?.to_ascii_lowercase().as_str() {
        "52e" | "525" => Some(BindOutcome::Wrong),
        "775" => Some(BindOutcome::Locked),
        // 52f, 568 and 569 concern one account too, and must not make the server count as failed.
        "533" | "701" | "530" | "531" | "52f" | "568" | "569" => Some(BindOutcome::Disabled),
        "532" | "773" => Some(BindOutcome::Expired),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::tests::raw;

    #[test]
    fn data_code_decides_the_meaning_of_a_refused_bind() {
        use BindOutcome::*;
        let of = |code, text: String| interpret(&Outcome { code, text });
        let data = |data| {
            of(
                49,
                format!("80090308: LdapErr: DSID-0C0903A9, comment: AcceptSecurityContext error, data {data}, v1db1\0"),
            )
        };
        assert_eq!(["52e", "525", "775"].map(data), [Wrong, Wrong, Locked].map(Some));
        assert_eq!(["533", "701", "530", "531"].map(data), [Some(Disabled); 4]);
        assert_eq!(["532", "773"].map(data), [Some(Expired); 2]);
        assert_eq!(["51f", "5e4", ""].map(data), [None; 3]);
        assert_eq!(
            [0, 49, 51, 52, 53].map(|code| of(code, String::new())),
            [Some(Accepted), Some(Wrong), None, None, None]
        );
    }

    #[test]
    fn attempts_are_counted_within_the_observation_window() {
        let policy = raw("", "lockoutThreshold: 5|lockOutObservationWindow: -600000000|lockoutDuration: -1200000000");
        let policy = LockoutPolicy::read(&policy, LockoutPolicy::OF_DOMAIN);
        let failed = "badPasswordTime: 116444736000000000";
        for (user, seconds, left) in [
            (String::new(), 0, 5),
            (format!("{failed}|badPwdCount: 3"), 60, 2),
            (format!("{failed}|badPwdCount: 3"), 61, 5),
            (format!("{failed}|badPwdCount: 9|lockoutTime: 0"), 1, 1),
            (format!("{failed}|badPwdCount: 5|lockoutTime: 116444736000000000"), 119, 0),
            (format!("{failed}|badPwdCount: 5|lockoutTime: 116444736000000000"), 120, 5),
        ] {
            let counted = policy.attempts_left(&raw("", &user), UnixMillis::new(seconds * 1000));
            assert_eq!(counted, Ok(left), "{user} after {seconds} s");
        }
        for name in ["badPwdCount", "badPasswordTime", "lockoutTime"] {
            assert_eq!(policy.attempts_left(&raw("", &format!("{name}: x")), UnixMillis::new(0)), Err(name));
        }
        assert_eq!(LockoutPolicy::read(&RawEntry::default(), LockoutPolicy::FINE_GRAINED), LockoutPolicy::UNREADABLE);
    }
}
