//! A DNS cache with limits for memory and time.
//!
//! The owner of a domain decides how large its answers are (up to 64 KiB over TCP), so the limit counts bytes.
//!
//! The resolver's own cache is not used, because a retry after "no such domain" must ignore cached negative answers but
//! keep positive ones.

use std::time::Duration;

use quick_cache::{Weighter, sync::Cache};
use tokio::time::Instant;

use super::{
    answer::{Kind, Known, Value},
    settings::DnsSettings,
};

/// TTL of a negative answer without an SOA record, which RFC 2308 5 requires.
const NEGATIVE_TTL_DEFAULT: Duration = Duration::from_secs(60);
/// Minimum TTL, so that a bulk message does not cause a query for each recipient.
const TTL_MIN: Duration = Duration::from_secs(5);

/// Maximum number of cached failures; only few destinations have broken servers.
const FAILURES_MAX: usize = 2_000;

/// Size of a typical answer with its name. The cache may use `cache_entries_max` times this size.
const ENTRY_SIZE_BYTES: u64 = 512;

/// An answer and its expiry.
#[derive(Clone)]
struct Entry {
    until: Instant,
    known: Known,
    size_bytes: u64,
}

/// Counts answers by their size.
#[derive(Clone)]
struct SizeBytes;

impl Weighter<(String, Kind), Entry> for SizeBytes {
    fn weight(&self, _: &(String, Kind), entry: &Entry) -> u64 {
        entry.size_bytes
    }
}

/// The memory of an answer including its name and rounded allocations.
fn size_bytes(name: &str, known: &Known) -> u64 {
    let value = |value: &Value| match value {
        Value::Mx(_, host) | Value::Service(host) | Value::Pointer(host) => host.len() + 64,
        Value::Address(_) => 32,
        Value::Tlsa(tlsa) => tlsa.data.len() + 64,
        Value::Text(text) => text.len() + 64,
    };
    let values: usize = known.iter().flat_map(|records| &records.values).map(value).sum();
    (values + name.len() + 200) as u64
}

pub(super) struct Memory {
    entries: Cache<(String, Kind), Entry, SizeBytes>,
    /// Recent failures, with their cause.
    failures: Cache<(String, Kind), (Instant, String, bool)>,
    failure_ttl: Duration,
    positive_ttl_max: Duration,
    negative_ttl_max: Duration,
}

impl Memory {
    pub(super) fn new(settings: &DnsSettings) -> Self {
        let entries_max = settings.cache_entries_max.max(1);
        Self {
            entries: Cache::with_weighter(entries_max, entries_max as u64 * ENTRY_SIZE_BYTES, SizeBytes),
            failures: Cache::new(FAILURES_MAX),
            failure_ttl: settings.failure_ttl,
            positive_ttl_max: settings.positive_ttl_max,
            negative_ttl_max: settings.negative_ttl_max,
        }
    }

    /// The cached answer, if it is still valid; negative answers only with `absences`.
    pub(super) fn get(&self, name: &str, kind: Kind, absences: bool) -> Option<Known> {
        let Entry { until, known, .. } = self.entries.get(&(name.to_owned(), kind))?;
        (until > Instant::now() && (absences || known.is_ok())).then_some(known)
    }

    pub(super) fn put(&self, name: &str, kind: Kind, known: &Known, ttl: Option<Duration>) {
        let (ttl, ttl_max) = match known {
            Ok(_) => (ttl.unwrap_or(TTL_MIN), self.positive_ttl_max),
            Err(_) => (ttl.unwrap_or(NEGATIVE_TTL_DEFAULT), self.negative_ttl_max),
        };
        let until = Instant::now() + ttl.max(TTL_MIN).min(ttl_max);
        let entry = Entry { until, known: known.clone(), size_bytes: size_bytes(name, known) };
        self.entries.insert((name.to_owned(), kind), entry);
    }

    /// The cause of a recent failure, and whether DNSSEC validation failed.
    pub(super) fn failure(&self, name: &str, kind: Kind) -> Option<(String, bool)> {
        let (until, why, is_bogus) = self.failures.get(&(name.to_owned(), kind))?;
        (until > Instant::now()).then_some((why, is_bogus))
    }

    pub(super) fn put_failure(&self, name: &str, kind: Kind, why: &str, is_bogus: bool) {
        let until = Instant::now() + self.failure_ttl;
        self.failures.insert((name.to_owned(), kind), (until, why.to_owned(), is_bogus));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::{super::answer::Records, *};

    #[tokio::test]
    async fn large_answers_take_no_more_memory_than_many_small_ones() {
        let settings = DnsSettings { cache_entries_max: 20_000, ..DnsSettings::default() };
        let memory = Memory::new(&settings);
        let values = vec![Value::Text(vec![b'x'; 60_000])];
        let known: Known = Ok(Arc::new(Records { values, secure: false, owner: String::new() }));
        for number in 0..1000 {
            memory.put(&format!("{number}.example"), Kind::Txt, &known, Some(Duration::from_secs(3600)));
        }
        let held = (0..1000).filter(|number| memory.get(&format!("{number}.example"), Kind::Txt, true).is_some());
        let held = held.count() as u64;
        assert!((1..=20_000 * ENTRY_SIZE_BYTES / 60_000).contains(&held), "{held} answers of 60 KB");
    }
}
