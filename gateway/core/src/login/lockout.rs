//! Decides which passwords are sent to a source, so that mail clients never lock a Windows account. Pure functions.

use std::time::Duration;

use securanet_model::{UnixMillis, source::CachedVerifier};

use crate::source::{AttemptsLeft, LoginEntry};

/// With so many attempts left, unknown passwords are no longer sent freely.
const ATTEMPTS_GUARDED: u32 = 2;
/// Active Directory accepts the previous password for this long after a change.
const OLD_PASSWORD_PERIOD: Duration = Duration::from_secs(3600);
/// A verifier of this age is renewed by the next login.
const RENEW_AFTER: Duration = Duration::from_secs(12 * 3600);

/// How a password compares with the cached verifier of its account.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Comparison {
    /// The password matches it.
    pub(super) matches: bool,
    /// There is one, and the password in the source has not changed since.
    pub(super) is_current: bool,
}

impl Comparison {
    pub(super) fn new(cached: Option<&CachedVerifier>, matches: bool, entry: &LoginEntry) -> Self {
        Self { matches, is_current: cached.is_some_and(|cached| cached.password_set == entry.password_set) }
    }
}

/// What happens to a password.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Decision {
    /// It is sent: it cannot lock the account.
    Send,
    /// It is sent if the count is still the same while no other gateway sends one.
    SendInTurn,
    /// It is not sent, because too few attempts are left.
    Withhold,
    /// It is not sent, because the account is locked already.
    Locked,
    /// It is not sent, because the attempts cannot be counted now.
    Postpone,
}

pub(super) const fn decide(attempts_left: AttemptsLeft, password: Comparison) -> Decision {
    match attempts_left {
        AttemptsLeft::Unlimited => Decision::Send,
        AttemptsLeft::Unknown if password.matches => Decision::Send,
        AttemptsLeft::Unknown => Decision::Postpone,
        AttemptsLeft::Known(0) => Decision::Locked,
        AttemptsLeft::Known(_) if password.matches && password.is_current => Decision::Send,
        AttemptsLeft::Known(left) if left > ATTEMPTS_GUARDED => Decision::SendInTurn,
        // The last attempt is reserved for the user's own Windows logon.
        AttemptsLeft::Known(ATTEMPTS_GUARDED) if !password.is_current => Decision::SendInTurn,
        AttemptsLeft::Known(_) => Decision::Withhold,
    }
}

/// Whether a password that the source has accepted becomes the cached verifier.
pub(super) fn is_cached(cached: Option<&CachedVerifier>, matches: bool, entry: &LoginEntry, now: UnixMillis) -> bool {
    let age = |time| Duration::from_millis(now.millis_since(time));
    let is_outdated = cached.is_some_and(|cached| cached.password_set != entry.password_set);
    if age(entry.password_set) < OLD_PASSWORD_PERIOD {
        // Only a password that differs from the one before the change is known to be the new one.
        return is_outdated && !matches;
    }
    !matches || is_outdated || cached.is_none_or(|cached| age(cached.stored) >= RENEW_AFTER)
}

#[cfg(test)]
mod tests {
    use securanet_model::directory::Verifiers;

    use super::*;

    const HOUR: u64 = 3_600_000;

    #[test]
    fn last_attempts_are_reserved() {
        use {AttemptsLeft::*, Decision::*};
        // The known password; another one; the password before a change; any after a change or without a verifier.
        let passwords = [(true, true), (false, true), (true, false), (false, false)];
        for (left, expected) in [
            (Unlimited, [Send, Send, Send, Send]),
            (Known(3), [Send, SendInTurn, SendInTurn, SendInTurn]),
            (Known(2), [Send, Withhold, SendInTurn, SendInTurn]),
            (Known(1), [Send, Withhold, Withhold, Withhold]),
            (Known(0), [Locked, Locked, Locked, Locked]),
            (Unknown, [Send, Postpone, Send, Postpone]),
        ] {
            let decided = passwords.map(|(matches, is_current)| decide(left, Comparison { matches, is_current }));
            assert_eq!(decided, expected, "{left:?}");
        }
    }

    #[test]
    fn previous_password_is_never_cached() {
        let at = |hours: u64| UnixMillis::new(hours * HOUR);
        // Hours at which the password was set; of the verifier's password and of its creation; whether it matches.
        for (set, cached, matches, expected) in [
            (99, None, false, true),
            (100, None, false, false),
            (100, Some((1, 90)), true, false),
            (100, Some((1, 90)), false, true),
            (100, Some((100, 100)), false, false),
            (1, Some((1, 89)), true, false),
            (1, Some((1, 88)), true, true),
            (1, Some((1, 99)), false, true),
            (50, Some((1, 99)), true, true),
        ] {
            let entry = LoginEntry { dn: String::new(), password_set: at(set), attempts_left: AttemptsLeft::Unlimited };
            let verifier = cached.map(|(set, stored)| CachedVerifier {
                verifiers: Verifiers { argon2id: String::new(), scram: None },
                stored: at(stored),
                password_set: at(set),
            });
            assert_eq!(is_cached(verifier.as_ref(), matches, &entry, at(100)), expected, "{set} {cached:?} {matches}");
        }
    }
}
