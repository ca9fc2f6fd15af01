//! How far counters jump when a group is rebuilt from one replica, or restored from a copy.
//!
//! The lost tail of the log may have issued numbers that are still in use elsewhere. A counter that jumps further than
//! any log can have counted does not issue them again. But the same copy may be restored twice, and a fixed jump would
//! then issue the numbers of the first restore again. Only the clock differs between the two, so the jump follows it.

use securanet_model::UnixMillis;

/// The fixed jump of 64-bit counters: more than any retained log can count, as logs are retained for a day.
const FIXED_LARGE: u64 = 1 << 32;
/// The fixed jump of 32-bit counters, whose numbers are only issued by manual actions.
const FIXED_SMALL: u32 = 1 << 16;
/// More than any counter issues in a millisecond. Until the year 2248 the numbers stay below 2^53, which programs that
/// read JSON represent exactly.
const NUMBERS_PER_MILLISECOND: u64 = 1 << 10;
/// Eight years. A copy that seems older had a wrong clock, which must not use up a 32-bit counter.
const AGE_SECONDS_MAX: u32 = 1 << 28;

/// The jump of one recovery.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Jump {
    /// Greater than every number that a 64-bit counter can have issued until now, whichever copy it came from.
    floor: u64,
    age_seconds: u32,
}

impl Jump {
    /// The same at any time.
    pub(crate) const FIXED: Self = Self { floor: 0, age_seconds: 0 };

    /// For a copy whose last log entry has the time `copied`.
    pub(crate) fn by_clock(copied: UnixMillis, now: UnixMillis) -> Self {
        let age_seconds = u32::try_from(now.seconds().saturating_sub(copied.seconds())).unwrap_or(u32::MAX);
        Self { floor: now.get().saturating_mul(NUMBERS_PER_MILLISECOND), age_seconds: age_seconds.min(AGE_SECONDS_MAX) }
    }

    /// The new value of a 64-bit counter.
    pub(crate) const fn large(self, counter: u64) -> u64 {
        if self.floor > counter { self.floor } else { counter.saturating_add(FIXED_LARGE) }
    }

    /// The distance for a 32-bit counter, which has room for only one number in each second.
    pub(crate) const fn small_distance(self) -> u32 {
        FIXED_SMALL + self.age_seconds
    }

    /// The time since the copy's last log entry.
    pub(crate) const fn age_seconds(self) -> u32 {
        self.age_seconds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_clock_neither_shortens_a_jump_nor_uses_up_a_counter() {
        let now = UnixMillis::new(1_800_000_000_000);
        let counter = Jump::by_clock(now, now).large(7);
        assert!(counter < 1 << 53);
        let behind = Jump::by_clock(now, UnixMillis::new(1_000));
        assert_eq!(behind.large(counter), counter + FIXED_LARGE);
        assert_eq!(behind.small_distance(), FIXED_SMALL);
        assert_eq!(Jump::by_clock(UnixMillis::new(0), now).age_seconds(), AGE_SECONDS_MAX);
    }
}
