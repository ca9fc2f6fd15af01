//! Refusals at RCPT for addresses that a source manages, and for domains that are shared with Exchange.
//!
//! | condition | reply |
//! |---|---|
//! | recipient that does not accept this sender | 550 5.7.1 |
//! | mailbox on neither side or just moved here; group that cannot be expanded; address in conflict | 451 4.2.1 |
//! | from Exchange, for a mailbox that the source places on Exchange | 550 5.4.6 |
//! | from Exchange, and the source does not respond | 451 4.4.3 |
//! | unknown here, and rejected by Exchange or sent by it | 550 5.1.1 |
//! | unknown here, and Exchange does not reply | 451 4.4.1 |
//!
//! Mail from Exchange is never relayed back to the address that it was sent to, so it cannot loop.

use std::{net::IpAddr, time::Duration};

use quick_cache::sync::Cache;
use securanet_gateway::{
    mail::name::lookup_form,
    model::{
        Address, Freshness, ReversePath, StoreError,
        directory::Destinations,
        limits::DIRECTORY_LAG_MILLIS,
        sending::CertificateDigest,
        source::{Admission, EntryId, MailSender, RecipientRule, SourceName},
    },
    source::Sources,
    store::client::StoreClient,
};
use tokio::time::Instant;

use crate::{
    grammar::{MailFrom, Reply},
    submission::submitter::Submitter,
};

/// Results of verifications that are cached, about 10 MB.
const VERIFIED_MAX: usize = 100_000;
/// How long Exchange's acceptance of an address is cached, and how long its rejection.
const ACCEPTED_FOR: Duration = Duration::from_secs(3 * 24 * 3600);
const REJECTED_FOR: Duration = Duration::from_secs(3600);

/// The client that names a recipient.
pub(crate) struct Client {
    sender: MailSender,
    is_exchange: bool,
}

impl Client {
    pub(crate) fn new(mail: &MailFrom, submitter: Option<&Submitter>, is_exchange: bool) -> Self {
        let address = match (submitter, &mail.sender) {
            (Some(submitter), _) => Some(submitter.address().clone()),
            (None, ReversePath::Address(sender)) => Some(sender.clone()),
            (None, ReversePath::Null | ReversePath::Literal(_)) => None,
        };
        // Exchange applies the restrictions of its recipients to mail from outside itself.
        Self { sender: MailSender { address, is_authenticated: submitter.is_some() || is_exchange }, is_exchange }
    }
}

/// What becomes of a recipient.
pub(crate) enum Decision {
    Accept,
    /// Some recipients behind the address do not accept the sender; these are the others.
    AcceptFor(Destinations),
    Refuse(Reply),
}

/// The rules of one listener.
pub(crate) struct Coexistence {
    store: StoreClient,
    sources: Sources,
    /// By address: whether Exchange has accepted it, and until when that counts.
    verified: Cache<String, (bool, Instant)>,
}

impl Coexistence {
    pub(crate) fn new(store: StoreClient, sources: Sources) -> Self {
        Self { store, sources, verified: Cache::new(VERIFIED_MAX) }
    }

    /// Whether any address may be on Exchange, after the last change of the directory.
    pub(crate) async fn exists(&self) -> Result<bool, StoreError> {
        Ok(self.sources.known.current().await?.has_exchange())
    }

    /// The same as far as it is known.
    pub(crate) fn has_route(&self) -> bool {
        self.sources.known.last().has_exchange()
    }

    /// Whether a client is the Exchange of a source.
    pub(crate) fn is_client(&self, peer: IpAddr, certificate: Option<&CertificateDigest>) -> bool {
        self.sources.known.last().sources.iter().any(|source| source.exchange.is_client(peer, certificate))
    }

    /// Whether there is any source, after the last change of the directory.
    pub(crate) async fn has_sources(&self) -> Result<bool, StoreError> {
        Ok(!self.sources.known.current().await?.sources.is_empty())
    }

    /// Decides about a local address.
    pub(crate) async fn decide(&self, address: &Address, client: &Client) -> Result<Decision, StoreError> {
        // Another spelling of a list's address must not avoid its restrictions.
        let stored = if lookup_form(address).is_some() { Some(self.store.stored_form(address).await?) } else { None };
        let address = stored.as_ref().unwrap_or(address);
        let admission = |as_of| self.store.admission(address, &client.sender, as_of);
        let Admission { rule, remaining } = match admission(Freshness::Within(DIRECTORY_LAG_MILLIS)).await? {
            // A permanent refusal needs a current answer.
            Admission { rule: RecipientRule::SenderRefused, .. } | Admission { remaining: Some(_), .. } => {
                admission(Freshness::Now).await?
            }
            Admission { rule: RecipientRule::Unlisted(_), .. } if client.is_exchange => {
                admission(Freshness::Now).await?
            }
            near => near,
        };
        Ok(match self.refusal(address, rule, client).await {
            Some(reply) => Decision::Refuse(reply),
            None => remaining.map_or(Decision::Accept, Decision::AcceptFor),
        })
    }

    /// Whether no recipient behind an accepted address is left out.
    pub(crate) async fn is_accepted_by_all(&self, address: &Address, client: &Client) -> Result<bool, StoreError> {
        Ok(!self.has_sources().await? || matches!(self.decide(address, client).await?, Decision::Accept))
    }

    async fn refusal(&self, address: &Address, rule: RecipientRule, client: &Client) -> Option<Reply> {
        match rule {
            RecipientRule::Normal => None,
            RecipientRule::SenderRefused => {
                Some(Reply::new(550, (7, 1), "Recipient address rejected: sender may not send to this recipient"))
            }
            RecipientRule::Moving => Some(moving()),
            RecipientRule::Elsewhere(source, entry) if client.is_exchange => {
                Some(self.returned_by_exchange(address, &source, &entry).await)
            }
            RecipientRule::Elsewhere(..) => None,
            RecipientRule::Unlisted(_) if client.is_exchange => Some(unknown()),
            RecipientRule::Unlisted(route) => self.verify(&route, address).await,
        }
    }

    /// The directory may be a minute behind the source, so the source decides.
    async fn returned_by_exchange(&self, address: &Address, name: &SourceName, entry: &EntryId) -> Reply {
        let known = self.sources.known.last();
        let Some(source) = known.get(name) else { return moving() };
        match self.sources.client.is_on_exchange(source, entry).await {
            Ok(false) => moving(),
            Ok(true) => {
                self.sources.client.report_loop(name, address).await;
                Reply::new(550, (4, 6), "Mail loop detected: the directory places this mailbox on the sending server")
            }
            Err(_) => Reply::new(451, (4, 3), "Directory server unavailable, try again later"),
        }
    }

    async fn verify(&self, route: &str, address: &Address) -> Option<Reply> {
        let key = address.canonical();
        if let Some((is_accepted, _)) = self.verified.get(&key).filter(|(_, until)| Instant::now() < *until) {
            return (!is_accepted).then(unknown);
        }
        match self.sources.verifier.accepts(route, address).await {
            Ok(is_accepted) => {
                let time = if is_accepted { ACCEPTED_FOR } else { REJECTED_FOR };
                self.verified.insert(key, (is_accepted, Instant::now() + time));
                (!is_accepted).then(unknown)
            }
            Err(cause) => {
                tracing::info!(route, cause, "recipient not verified at Exchange");
                Some(Reply::new(451, (4, 1), "Recipient address could not be verified, try again later"))
            }
        }
    }
}

fn moving() -> Reply {
    Reply::new(451, (2, 1), "Mailbox is being moved or cannot be resolved, try again later")
}

fn unknown() -> Reply {
    Reply::new(550, (1, 1), "User unknown")
}
