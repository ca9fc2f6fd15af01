//! Parsed TXT records, and the keys that were fetched for one message in the form of mail-auth's cache.

use std::{borrow::Borrow, hash::Hash, sync::Arc, time::Instant};

use mail_auth::{DnsError, Error, ResolverCache, Txt};
use quick_cache::sync::Cache;

use crate::Resolver;

/// Concurrent queries of one fetch; the keys of all DKIM signatures that count are queried at once.
const QUERIES_MAX: usize = 10;
/// Records that a parser remembers, and the size of their texts; a key of 4,096 bits has 760 bytes.
const REMEMBERED_MAX: usize = 1000;
const REMEMBERED_BYTES_MAX: usize = 1024;

/// There is no record of the expected kind.
const MISSING: Txt = Txt::Error(Error::Dns(DnsError::InvalidRecordType));

fn failed() -> Txt {
    Txt::Error(Error::Dns(DnsError::Resolver(String::new())))
}

/// The TXT records of one name.
type Texts = Vec<Vec<u8>>;

/// Chooses and parses the record of a name. A result is used again as long as the texts are the same.
pub(super) struct Parser<T> {
    parse: fn(&[Vec<u8>]) -> Option<T>,
    remembered: Cache<Box<str>, Arc<(Texts, T)>>,
}

impl<T: Clone> Parser<T> {
    pub(super) fn new(parse: fn(&[Vec<u8>]) -> Option<T>) -> Self {
        Self { parse, remembered: Cache::new(REMEMBERED_MAX) }
    }

    pub(super) fn record(&self, name: &str, texts: Texts) -> Option<T> {
        if let Some(known) = self.remembered.get(name).filter(|known| known.0 == texts) {
            return Some(known.1.clone());
        }
        let record = (self.parse)(&texts)?;
        if texts.iter().map(|text| size_of_val(text) + text.len()).sum::<usize>() <= REMEMBERED_BYTES_MAX {
            self.remembered.insert(name.into(), Arc::new((texts, record.clone())));
        }
        Some(record)
    }
}

/// The records by their absolute name, in lower case. Other names count as not checked.
pub(super) struct Records(Vec<(Box<str>, Txt)>);

impl Records {
    /// Fetches the records of absolute names.
    pub(super) async fn fetch(dns: &impl Resolver, mut names: Vec<String>, parser: &Parser<Txt>) -> Self {
        names.iter_mut().for_each(|name| *name = name.to_lowercase());
        names.sort_unstable();
        names.dedup();
        let mut fetched = Vec::with_capacity(names.len());
        for names in names.chunks(QUERIES_MAX) {
            let lookups: Vec<_> = names.iter().map(|name| dns.text_records(name.trim_end_matches('.'))).collect();
            for (name, texts) in names.iter().zip(futures::future::join_all(lookups).await) {
                let record = texts.map_or_else(|_| failed(), |texts| parser.record(name, texts).unwrap_or(MISSING));
                fetched.push((name.as_str().into(), record));
            }
        }
        Self(fetched)
    }
}

impl ResolverCache<Box<str>, Txt> for Records {
    /// Never `None`, which would cause a query.
    fn get<Q: Hash + Eq + ?Sized>(&self, name: &Q) -> Option<Txt>
    where
        Box<str>: Borrow<Q>,
    {
        Some(self.0.iter().find(|(own, _)| own.borrow() == name).map_or_else(failed, |(_, record)| record.clone()))
    }

    fn remove<Q: Hash + Eq + ?Sized>(&self, _: &Q) -> Option<Txt>
    where
        Box<str>: Borrow<Q>,
    {
        None
    }

    fn insert(&self, _: Box<str>, _: Txt, _: Instant) {}
}
