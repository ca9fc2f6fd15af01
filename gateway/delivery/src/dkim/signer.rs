//! Selection of the DKIM keys for a message.
//!
//! A domain's signature makes receivers trust the From field. So it is used only for mail whose From was checked on
//! receipt: mail submitted by an account or an authorized device (forwarded or not), and DSNs of this server. Other
//! forwarded mail, and mail that an account redirects for its author, may have a forged From. It is signed with the
//! domain of the address that forwards or redirects it, or not at all if that signature would seem to confirm the From.
//!
//! If a domain has no keys, the nearest parent domain with keys signs (relaxed alignment, RFC 7489 3.1.1). Keys are
//! cached until the directory group changes.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use securanet_gateway::{
    mail::signing::SigningKey,
    model::{
        DomainName, ReversePath, StoreError,
        dkim::{DkimAlgorithm, DkimKey, DkimState},
        outbound::{ItemView, Origin},
        queries,
        request::Topic,
    },
    store::{Content, client::StoreClient},
};
use tokio::sync::watch;

use super::{DomainKey, SignError, open, signature};
use crate::outgoing::{Outgoing, Plan};

/// Number of domains in the cache; beyond it the cache is cleared.
const DOMAINS_MAX: usize = 10_000;
/// Number of parent domains that are searched for keys.
const PARENTS_MAX: usize = 4;

type Keys = Arc<[Arc<DomainKey>]>;

/// Signs outgoing messages. Cheap to share.
pub struct Signer {
    client: StoreClient,
    directory: Mutex<Known>,
}

struct Known {
    changes: watch::Receiver<u64>,
    /// Number of cache resets, so that a response from before a reset is not cached.
    forgotten: u64,
    keys: HashMap<DomainName, Keys>,
}

impl Known {
    /// Clears the cache if the directory group has changed; returns the number of resets.
    fn refresh(&mut self) -> u64 {
        if self.changes.has_changed().unwrap_or(true) {
            self.changes.mark_unchanged();
            self.keys.clear();
            self.forgotten += 1;
        }
        self.forgotten
    }
}

impl Signer {
    /// A signer with the keys of this store's directory group.
    #[must_use]
    pub fn new(client: StoreClient) -> Self {
        let changes = client.store().watch(Topic::Directory);
        Self { client, directory: Mutex::new(Known { changes, forgotten: 0, keys: HashMap::new() }) }
    }

    /// The DKIM-Signature fields for an item converted by a plan, with their CRLFs; empty if no local domain signs for
    /// it. If the message or a key prevents signing, the message is sent without a signature, and the log has the
    /// cause.
    ///
    /// # Errors
    /// Errors of the store while reading the message or the directory group.
    pub async fn sign(
        &self,
        item: &ItemView,
        content: &Arc<dyn Content>,
        plan: &Arc<Plan>,
    ) -> Result<Vec<u8>, StoreError> {
        self.front(item, content, plan, "", "").await
    }

    /// The same after an ARC set, if the item is forwarded with its `results`. `unsubscribe` follows and is signed, unless
    /// the message has or forbids such fields.
    pub(crate) async fn front(
        &self,
        item: &ItemView,
        content: &Arc<dyn Content>,
        plan: &Arc<Plan>,
        results: &str,
        unsubscribe: &str,
    ) -> Result<Vec<u8>, StoreError> {
        match self.signed(item, Outgoing::new(content.clone(), plan.clone(), Vec::new()), results, unsubscribe).await {
            Ok(fields) => Ok(fields),
            Err(SignError::Store(error)) => Err(error),
            Err(error @ SignError::Key(_)) => {
                tracing::error!(
                    mail = item.trace_id,
                    %error,
                    "DKIM signing failed, message sent unsigned; replace the key with `securanet dkim`"
                );
                Ok(Vec::new())
            }
            Err(error @ SignError::HeaderTooLong) => {
                tracing::warn!(mail = item.trace_id, %error, "DKIM signing skipped, message sent unsigned");
                Ok(Vec::new())
            }
        }
    }

    async fn signed(
        &self,
        item: &ItemView,
        outgoing: Outgoing,
        results: &str,
        unsubscribe: &str,
    ) -> Result<Vec<u8>, SignError> {
        let mut opened = open(outgoing).await?;
        let added =
            if !unsubscribe.is_empty() && opened.lacks("List-Unsubscribe") { unsubscribe.as_bytes() } else { &[] };
        opened.header.splice(..0, added.iter().copied());
        let keys = match answerable(item, opened.author_domain()) {
            Some(domain) => self.keys_for(&domain).await?,
            None => Keys::default(),
        };
        let of_forwarder = match &item.origin {
            Origin::Forward(by) if !results.is_empty() => self.keys_for(by.domain()).await?,
            _ => Keys::default(),
        };
        // RFC 8617 has only RSA.
        let sealing = of_forwarder.iter().find(|key| key.key.algorithm() == DkimAlgorithm::RsaSha256);
        let seal = sealing.map(|key| (&**key, results, item.queued.seconds()));
        let signatures = if keys.is_empty() && seal.is_none() { Vec::new() } else { opened.sign(&keys, seal).await? };
        Ok([&signatures, added].concat())
    }

    /// Whether mail of a domain is signed.
    ///
    /// # Errors
    /// Errors of the store, and unreadable keys.
    pub(crate) async fn signs(&self, domain: &DomainName) -> Result<bool, SignError> {
        self.keys_for(domain).await.map(|keys| !keys.is_empty())
    }

    /// The active keys of a domain, or of its nearest parent domain with keys.
    async fn keys_for(&self, domain: &DomainName) -> Result<Keys, SignError> {
        let mut name = domain.clone();
        for _ in 0..=PARENTS_MAX {
            let keys = self.keys_of(&name).await?;
            if !keys.is_empty() {
                return Ok(keys);
            }
            let Some(parent) = parent(&name) else { break };
            name = parent;
        }
        Ok(Arc::new([]))
    }

    async fn keys_of(&self, domain: &DomainName) -> Result<Keys, SignError> {
        let asked = {
            let mut directory = self.directory.lock();
            let asked = directory.refresh();
            if let Some(keys) = directory.keys.get(domain) {
                return Ok(keys.clone());
            }
            asked
        };
        let stored = self.client.read_nearby(queries::dkim_keys(domain.clone())).await?;
        let active = stored.into_iter().filter(|key| key.state == DkimState::Active);
        let keys: Keys = active.map(opened).collect::<Result<Vec<_>, _>>()?.into();
        let mut directory = self.directory.lock();
        if directory.refresh() == asked {
            if directory.keys.len() >= DOMAINS_MAX {
                directory.keys.clear();
            }
            directory.keys.insert(domain.clone(), keys.clone());
        }
        Ok(keys)
    }
}

fn opened(key: DkimKey) -> Result<Arc<signature::DomainKey>, SignError> {
    let opened = SigningKey::open(key.algorithm, &key.private)?;
    Ok(Arc::new(DomainKey { domain: key.domain, selector: key.selector, key: opened }))
}

/// The parent domain; `None` if it would have a single label.
fn parent(domain: &DomainName) -> Option<DomainName> {
    let (_, rest) = domain.as_str().split_once('.')?;
    if rest.contains('.') { DomainName::parse(rest).ok() } else { None }
}

/// The domain whose keys may sign a message.
fn answerable(item: &ItemView, author: Option<DomainName>) -> Option<DomainName> {
    let by = match (&item.origin, &item.sender) {
        (Origin::Report | Origin::Local | Origin::TlsReport, _) => return author,
        _ if item.options.author_checked => return author,
        (Origin::Elsewhere, _) => return None,
        (Origin::Forward(by), _) | (Origin::Account(_) | Origin::Relay(_), ReversePath::Address(by)) => by.domain(),
        (Origin::Account(_) | Origin::Relay(_), _) => return None,
    };
    let related = author.is_none_or(|author| are_related(&author, by));
    if related { None } else { Some(by.clone()) }
}

/// Whether the signature of one domain could count for the other by relaxed alignment: one includes the other, or they
/// have a common parent domain that may have keys.
fn are_related(one: &DomainName, other: &DomainName) -> bool {
    let last_two = |domain: &DomainName| {
        let labels: Vec<_> = domain.as_str().rsplit('.').take(2).map(str::to_owned).collect();
        labels
    };
    last_two(one) == last_two(other)
}

#[cfg(test)]
mod tests {
    use securanet_gateway::model::{AccountId, Address, UnixMillis, outbound::EnvelopeOptions};

    use super::*;

    fn name(text: &str) -> DomainName {
        DomainName::parse(text).unwrap()
    }

    fn item(origin: Origin) -> ItemView {
        ItemView {
            item: 1,
            queued: UnixMillis::new(0),
            sender: ReversePath::Null,
            options: EnvelopeOptions {
                author_checked: !matches!(origin, Origin::Forward(_)),
                ..EnvelopeOptions::default()
            },
            origin,
            message_id: None,
            trace_id: String::new(),
            size_bytes: 0,
            recipients: Vec::new(),
        }
    }

    #[test]
    fn only_a_checked_from_gets_the_signature_of_its_domain() {
        let forward = Origin::Forward(Address::parse("ann@example.org").unwrap());
        let cases = [
            (Origin::Account(AccountId::new(1)), Some("example.org"), Some("example.org")),
            (Origin::Account(AccountId::new(1)), None, None),
            (Origin::Report, Some("mx.example.org"), Some("mx.example.org")),
            (Origin::TlsReport, Some("mx.example.org"), Some("mx.example.org")),
            (Origin::Relay("printers".to_owned()), Some("example.org"), Some("example.org")),
            (forward.clone(), Some("remote.example"), Some("example.org")),
            (forward.clone(), Some("example.org"), None),
            (forward.clone(), Some("sub.example.org"), None),
            (forward.clone(), None, None),
        ];
        for (origin, author, expect) in cases {
            assert_eq!(answerable(&item(origin.clone()), author.map(name)), expect.map(name), "{origin:?} {author:?}");
        }
        let mut redirected = item(Origin::Account(AccountId::new(1)));
        redirected.options.author_checked = false;
        assert_eq!(answerable(&redirected, Some(name("remote.example"))), None, "null sender");
        redirected.sender = ReversePath::Address(Address::parse("ann@example.org").unwrap());
        for (author, expect) in
            [("remote.example", Some("example.org")), ("example.org", None), ("a.example.org", None)]
        {
            assert_eq!(answerable(&redirected, Some(name(author))), expect.map(name), "redirected for {author}");
        }
        let mut submitted = item(forward);
        submitted.options.author_checked = true;
        assert_eq!(answerable(&submitted, Some(name("example.org"))), Some(name("example.org")), "submitted here");
    }

    #[test]
    fn parents_end_above_the_last_two_labels() {
        assert_eq!(parent(&name("mx.eu.example.org")), Some(name("eu.example.org")));
        assert_eq!(parent(&name("eu.example.org")), Some(name("example.org")));
        assert_eq!(parent(&name("example.org")), None);
    }
}
