//! Minimum data rate for clients that send a message, so that stalled clients do not occupy memory and connections.
//!
//! Each client has a time credit: waiting for it consumes the credit, and each received byte adds to it, up to the
//! longest allowed pause. This is the scheme of Postfix's `smtpd_per_request_deadline` and `smtpd_min_data_rate`. A
//! client that sends single bytes runs out of credit like one that stops; a slow link does not. Time that the server
//! itself needs (waiting for store memory) is not counted.

use std::time::Duration;

/// Minimum data rate: half of the 1 KB/s of the worst mobile links, and the default of Postfix.
pub const BYTES_PER_SECOND_MIN: u32 = 500;
/// Longest pause within a message. TCP doubles the time between retransmissions, so that a client whose link was lost
/// for 30 s continues within 60 s. RFC 5321 4.5.3.2 sets minimum timeouts for clients, and for a server that waits for
/// a command, but none for a server that waits for message data.
pub const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The time credit of a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Progress {
    left: Duration,
}

impl Default for Progress {
    fn default() -> Self {
        Self { left: PAUSE_MAX }
    }
}

impl Progress {
    /// The remaining credit: the timeout for the next byte.
    #[must_use]
    pub const fn patience(&self) -> Duration {
        self.left
    }

    /// Subtracts waiting time, and adds credit for received bytes.
    pub fn waited(&mut self, waited: Duration, bytes: usize) {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        let earned = Duration::from_secs(1) * bytes / BYTES_PER_SECOND_MIN;
        self.left = (self.left.saturating_sub(waited) + earned).min(PAUSE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How long a client with this data rate stays connected, in seconds; an hour or more means forever.
    fn lasts(bytes: usize, seconds: u64) -> u64 {
        let (mut progress, every, mut lasted) = (Progress::default(), Duration::from_secs(seconds), 0);
        while progress.patience() >= every && lasted < 3600 {
            progress.waited(every, bytes);
            lasted += seconds;
        }
        lasted
    }

    #[test]
    fn slow_link_keeps_credit_and_single_bytes_do_not() {
        assert!(lasts(1000, 1) >= 3600, "1 KB/s");
        assert!(lasts(16 * 1024, 16) >= 3600, "1 KB/s under TLS: whole records");
        assert!(lasts(30_000, 59) >= 3600, "pauses of a minute, with enough between them");
        assert!(lasts(1, 1) <= 61, "single bytes");
        assert!(lasts(100, 30) <= 90, "single lines");
    }

    #[test]
    fn credit_is_limited_to_longest_pause() {
        let mut progress = Progress::default();
        progress.waited(Duration::from_secs(1), 7_000_000);
        assert_eq!(progress.patience(), PAUSE_MAX);
        progress.waited(Duration::from_secs(3600), usize::MAX);
        assert_eq!(progress.patience(), PAUSE_MAX);
    }
}
