//! TXT records that were fetched for one message, in the form of mail-auth's cache.

use std::{borrow::Borrow, collections::HashMap, hash::Hash, time::Instant};

use mail_auth::{DnsError, Error, ResolverCache, Txt, dmarc::Dmarc};

use crate::Resolver;

/// Concurrent queries for one message.
const QUERIES_MAX: usize = 10;

/// The records by their absolute name, in lower case.
pub(super) struct Records(HashMap<Box<str>, Txt>);

fn failed() -> Txt {
    Txt::Error(Error::Dns(DnsError::Resolver(String::new())))
}

/// There is no record of the expected kind.
pub(super) const MISSING: Txt = Txt::Error(Error::Dns(DnsError::InvalidRecordType));

impl Records {
    /// Fetches the records of absolute names; `choose` parses those of one name.
    pub(super) async fn fetch(dns: &impl Resolver, mut names: Vec<String>, choose: fn(&[Vec<u8>]) -> Txt) -> Self {
        names.iter_mut().for_each(|name| *name = name.to_lowercase());
        names.sort_unstable();
        names.dedup();
        let mut records = HashMap::new();
        for names in names.chunks(QUERIES_MAX) {
            let lookups: Vec<_> = names.iter().map(|name| dns.text_records(name.trim_end_matches('.'))).collect();
            for (name, texts) in names.iter().zip(futures::future::join_all(lookups).await) {
                records.insert(name.as_str().into(), texts.map_or_else(|_| failed(), |texts| choose(&texts)));
            }
        }
        Self(records)
    }

    /// The domain whose DMARC record this is.
    pub(super) fn owner_of(&self, record: &Dmarc) -> Option<&str> {
        let (name, _) =
            self.0.iter().find(|(_, txt)| matches!(txt, Txt::Dmarc(own) if std::ptr::eq(&**own, record)))?;
        name.strip_prefix("_dmarc.")?.strip_suffix('.')
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Txt> {
        self.0.values()
    }
}

impl ResolverCache<Box<str>, Txt> for Records {
    /// Never `None`, which would cause a query.
    fn get<Q: Hash + Eq + ?Sized>(&self, name: &Q) -> Option<Txt>
    where
        Box<str>: Borrow<Q>,
    {
        Some(self.0.get(name).cloned().unwrap_or_else(failed))
    }

    fn remove<Q: Hash + Eq + ?Sized>(&self, _: &Q) -> Option<Txt>
    where
        Box<str>: Borrow<Q>,
    {
        None
    }

    fn insert(&self, _: Box<str>, _: Txt, _: Instant) {}
}
