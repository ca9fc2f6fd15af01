//! Decides how many bytes of a snapshot are in flight, and how large its chunks are.
//!
//! The window starts with what the link's measured rate carries in half a second. It doubles with each round trip
//! while chunks are stored without delay, and shrinks when they wait in a queue, where they would delay heartbeats.

use std::{collections::VecDeque, time::Duration};

use tokio::time::Instant;

/// Half a second at 128 kbit/s.
const BYTES_MIN: usize = 8 * 1024;
/// Four megabytes carry 100 Mbit/s over a round trip of 320 ms.
const BYTES_MAX: usize = 4 * 1024 * 1024;
/// The window never starts above this, nor shrinks below its start: the measurement of a fast link is inexact.
const START_BYTES_MAX: usize = 512 * 1024;
/// Chunks that fill the window.
const CHUNKS: usize = 4;
/// Chunks in flight, however small they are.
pub(super) const CHUNKS_MAX: usize = 2 * CHUNKS;
/// A chunk that takes this much longer than the fastest one has waited in a queue.
const QUEUED: Duration = Duration::from_millis(250);

/// The chunks in flight on one stream.
pub(super) struct Window {
    bytes: usize,
    start_bytes: usize,
    /// When each chunk was sent, and its bytes.
    in_flight: VecDeque<(Instant, usize)>,
    fastest: Duration,
}

impl Window {
    pub(super) fn new(bytes_per_second: u64) -> Self {
        let bytes = usize::try_from(bytes_per_second / 2).unwrap_or(usize::MAX).clamp(BYTES_MIN, START_BYTES_MAX);
        Self { bytes, start_bytes: bytes, in_flight: VecDeque::new(), fastest: Duration::MAX }
    }

    pub(super) const fn chunk_bytes(&self) -> usize {
        self.bytes / CHUNKS
    }

    pub(super) fn bytes_in_flight(&self) -> usize {
        self.in_flight.iter().map(|(_, bytes)| bytes).sum()
    }

    pub(super) fn is_full(&self) -> bool {
        self.in_flight.len() >= CHUNKS_MAX || self.bytes_in_flight() >= self.bytes
    }

    pub(super) fn note_sent(&mut self, bytes: usize, now: Instant) {
        self.in_flight.push_back((now, bytes));
    }

    /// Notes that the receiver has stored the oldest chunk.
    pub(super) fn note_stored(&mut self, now: Instant) {
        let Some((sent, bytes)) = self.in_flight.pop_front() else { return };
        let took = now.duration_since(sent);
        self.fastest = self.fastest.min(took);
        let next = if took - self.fastest < QUEUED { self.bytes + bytes } else { self.bytes.saturating_sub(bytes / 2) };
        self.bytes = next.clamp(self.start_bytes, BYTES_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The window after 500 chunks on a link with this rate and a round trip of 300 ms.
    fn settled(bytes_per_second: u64) -> usize {
        let mut window = Window::new(bytes_per_second);
        let mut now = Instant::now();
        let mut free_at = now;
        let mut replies = VecDeque::new();
        for _ in 0..500 {
            while !window.is_full() {
                let bytes = window.chunk_bytes();
                window.note_sent(bytes, now);
                free_at = free_at.max(now) + Duration::from_micros(bytes as u64 * 1_000_000 / bytes_per_second);
                replies.push_back(free_at + Duration::from_millis(300));
            }
            now = replies.pop_front().unwrap();
            window.note_stored(now);
        }
        window.bytes
    }

    #[test]
    fn window_follows_the_rate_of_the_link() {
        assert!(settled(16_000) < 24_000, "{}", settled(16_000));
        assert!((300_000..1_500_000).contains(&settled(1_000_000)), "{}", settled(1_000_000));
        assert_eq!(settled(100_000_000), BYTES_MAX);
    }
}
