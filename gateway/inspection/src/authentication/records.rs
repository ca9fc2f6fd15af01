//! TXT records that were fetched for one message, in the form of mail-auth's cache.

use std::{borrow::Borrow, hash::Hash, sync::Arc, time::Instant};

use mail_auth::{DnsError, Error, ResolverCache, Txt, dmarc::Dmarc};
use quick_cache::sync::Cache;

use crate::Resolver;

/// Concurrent queries for one message.
const QUERIES_MAX: usize = 10;
/// Records that a parser remembers, and the size of their texts; a key of 4,096 bits has 760 bytes.
const REMEMBERED_MAX: usize = 1000;
const REMEMBERED_BYTES_MAX: usize = 1024;

/// There is no record of the expected kind.
const MISSING: Txt = Txt::Error(Error::Dns(DnsError::InvalidRecordType));

fn failed() -> Txt {
    Txt::Error(Error::Dns(DnsError::Resolver(String::new())))
}

/// A parsed record.
#[derive(Clone)]
pub(super) struct Record {
    pub(super) txt: Txt,
    /// The tags for a report, if it is a DMARC record that requests reports.
    pub(super) report_tags: Option<Arc<str>>,
}

impl From<Txt> for Record {
    fn from(txt: Txt) -> Self {
        Self { txt, report_tags: None }
    }
}

/// The TXT records of one name.
type Texts = Vec<Vec<u8>>;

/// Chooses and parses the record of a name. A result is used again as long as the texts are the same.
pub(super) struct Parser {
    parse: fn(&[Vec<u8>]) -> Option<Record>,
    remembered: Cache<Box<str>, Arc<(Texts, Record)>>,
}

impl Parser {
    pub(super) fn new(parse: fn(&[Vec<u8>]) -> Option<Record>) -> Self {
        Self { parse, remembered: Cache::new(REMEMBERED_MAX) }
    }

    fn record(&self, name: &str, texts: Texts) -> Record {
        if let Some(known) = self.remembered.get(name).filter(|known| known.0 == texts) {
            return known.1.clone();
        }
        let Some(record) = (self.parse)(&texts) else { return MISSING.into() };
        if texts.iter().map(|text| size_of_val(text) + text.len()).sum::<usize>() <= REMEMBERED_BYTES_MAX {
            self.remembered.insert(name.into(), Arc::new((texts, record.clone())));
        }
        record
    }
}

/// The records by their absolute name, in lower case.
pub(super) struct Records {
    fetched: Vec<(Box<str>, Record)>,
    /// Other names count as having no record; otherwise as not checked.
    is_complete: bool,
}

impl Records {
    /// Fetches the records of absolute names.
    pub(super) async fn fetch(dns: &impl Resolver, mut names: Vec<String>, parser: &Parser) -> Self {
        names.iter_mut().for_each(|name| *name = name.to_lowercase());
        names.sort_unstable();
        names.dedup();
        let mut fetched = Vec::with_capacity(names.len());
        for names in names.chunks(QUERIES_MAX) {
            let lookups: Vec<_> = names.iter().map(|name| dns.text_records(name.trim_end_matches('.'))).collect();
            for (name, texts) in names.iter().zip(futures::future::join_all(lookups).await) {
                let record = texts.map_or_else(|_| failed().into(), |texts| parser.record(name, texts));
                fetched.push((name.as_str().into(), record));
            }
        }
        Self { fetched, is_complete: false }
    }

    /// Declares that no other record can change the result.
    pub(super) fn complete(self) -> Self {
        Self { is_complete: true, ..self }
    }

    /// The domain whose DMARC record this is, and the record as it was fetched.
    pub(super) fn owner_of(&self, dmarc: &Dmarc) -> Option<(&str, &Record)> {
        let is_same = |record: &Record| matches!(&record.txt, Txt::Dmarc(own) if std::ptr::eq(&**own, dmarc));
        let (name, record) = self.fetched.iter().find(|(_, record)| is_same(record))?;
        Some((name.strip_prefix("_dmarc.")?.strip_suffix('.')?, record))
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Txt> {
        self.fetched.iter().map(|(_, record)| &record.txt)
    }
}

impl ResolverCache<Box<str>, Txt> for Records {
    /// Never `None`, which would cause a query.
    fn get<Q: Hash + Eq + ?Sized>(&self, name: &Q) -> Option<Txt>
    where
        Box<str>: Borrow<Q>,
    {
        Some(match self.fetched.iter().find(|(own, _)| own.borrow() == name) {
            Some((_, record)) => record.txt.clone(),
            None if self.is_complete => MISSING,
            None => failed(),
        })
    }

    fn remove<Q: Hash + Eq + ?Sized>(&self, _: &Q) -> Option<Txt>
    where
        Box<str>: Borrow<Q>,
    {
        None
    }

    fn insert(&self, _: Box<str>, _: Txt, _: Instant) {}
}
