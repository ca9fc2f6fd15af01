//! Checks of mail: SPF, DKIM, DMARC and ARC, recorded in `Authentication-Results` (RFC 8601); types of attachments; and
//! external [`filter`]s.
//!
//! The header is collected and the body is hashed while a message arrives; DNS is queried after its end. A check that
//! cannot be completed has the result `temperror`, never `pass` or `fail`. Checks report findings and take no action.

mod attachments;
mod authentication;
mod author;
mod clamd;
pub mod dmarc_report;
pub mod filter;
mod findings;
mod forged;
pub mod fuzz;
mod message;
pub mod metric;
mod milter;
mod relay;
mod resolver;
mod results;
mod rspamd;
pub mod sender;
pub mod spf;

use std::{net::IpAddr, sync::Arc, time::Duration};

use securanet_dns::Dns;
use securanet_gateway::{
    clock,
    mail::inspection::{Arrival, Heading, Inspection, Inspector, Outsider, Report},
    model::{
        DomainName, ReversePath,
        dmarc_report::{Disposition, DmarcCounts},
        policy::filter::{AUTHSERV_ID, BLOCKED_TYPES, DMARC_REPORTS, GREYLIST},
        screening::Action,
    },
    protection::Scopes,
    store::BoxFuture,
};
use tokio::{sync::Semaphore, time::Instant};

use self::{
    attachments::Attachments,
    authentication::{Checked, Verifier},
    dmarc_report::Tally,
    forged::ForgedResults,
    message::{Collector, Message},
    relay::{Client, Host},
    resolver::{Guarded, Limited},
    results::{Entry, Method},
};
pub use self::{
    relay::is_public,
    resolver::{Resolver, Temporary},
};

/// Time for SPF and for the DKIM keys, and for these and DMARC together.
const IDENTIFIERS_TIME_MAX: Duration = Duration::from_secs(13);
const TIME_MAX: Duration = Duration::from_secs(19);

/// The checks of a gateway. Cheap to clone.
#[derive(Clone)]
pub struct Checks(Arc<Shared>);

/// The settings of a gateway for authentication.
#[derive(Clone, Debug)]
pub struct Names {
    /// The name in the results, unless the policy `filter.authserv_id` has one.
    pub id: DomainName,
    /// Whether the name of the cluster's oldest gateway replaces it.
    pub is_default: bool,
    /// Other names under which results are forged, besides those of the cluster's gateways.
    pub others: Vec<DomainName>,
}

struct Shared {
    dns: Guarded,
    verifier: Verifier,
    /// `None` if mail is not authenticated.
    names: Option<Names>,
    large_headers: Arc<Semaphore>,
    tally: Tally,
}

impl Checks {
    /// `id`: the name in the results. Incoming results with it, or with one of `other_names`, are removed.
    ///
    /// # Errors
    /// The cause, if the verifier cannot be created.
    pub fn new(dns: Dns, id: DomainName, other_names: Vec<DomainName>) -> Result<Self, String> {
        Self::with_names(dns, Some(Names { id, is_default: false, others: other_names }))
    }

    /// Without names, mail is not authenticated, and no results are removed.
    ///
    /// # Errors
    /// The cause, if the verifier cannot be created.
    pub fn with_names(dns: Dns, names: Option<Names>) -> Result<Self, String> {
        let large_headers = Arc::new(Semaphore::new(message::LARGE_HEADERS_MAX));
        let dns = Guarded::new(dns);
        let verifier = Verifier::new()?;
        Ok(Self(Arc::new(Shared { dns, verifier, names, large_headers, tally: Tally::default() })))
    }
}

impl Names {
    /// The authserv-id, then the other names.
    fn all(&self, arrival: &Arrival) -> Arc<[DomainName]> {
        let of_policy = Some(arrival.settings.value(&AUTHSERV_ID, Scopes::default())).filter(|id| !id.is_empty());
        let first = of_policy.and_then(|id| DomainName::parse(id).ok());
        let oldest = arrival.gateways.first().filter(|_| self.is_default);
        first.iter().chain(oldest).chain([&self.id]).chain(&self.others).chain(&arrival.gateways).cloned().collect()
    }
}

impl Inspector for Checks {
    fn begin(&self, arrival: Arrival) -> Box<dyn Inspection> {
        let names = self.0.names.as_ref().map(|names| names.all(&arrival));
        let id = names.as_ref().map(|names| names[0].clone()).filter(|_| !arrival.is_submitted);
        let collector = Collector::new(self.0.large_headers.clone(), id.is_some());
        let attachments = arrival.settings.is_set(&BLOCKED_TYPES).then(Attachments::new);
        let forged = names.map(ForgedResults::new);
        Box::new(Running { shared: self.0.clone(), arrival, id, forged, collector, attachments })
    }

    fn heading(&self, header: &[u8]) -> Heading {
        author::heading(header)
    }

    fn count(&self, mut message: DmarcCounts, action: Action) {
        let disposition = match action {
            Action::Deliver | Action::Mark => Disposition::None,
            Action::Junk | Action::Quarantine => Disposition::Quarantine,
            Action::Reject => Disposition::Reject,
            // It is counted when it is sent again.
            Action::Defer => return,
        };
        // A stricter action has another cause than DMARC.
        message.rows.iter_mut().for_each(|(row, _)| row.disposition = disposition.min(row.requested));
        self.0.tally.add(message);
    }
}

struct Running {
    shared: Arc<Shared>,
    arrival: Arrival,
    /// The authserv-id, if the message is authenticated.
    id: Option<DomainName>,
    forged: Option<ForgedResults>,
    collector: Collector,
    attachments: Option<Attachments>,
}

impl Running {
    /// Returns what to store instead of these bytes, if that differs.
    fn store(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        self.attachments.iter_mut().for_each(|attachments| attachments.push(bytes));
        self.forged.as_mut().filter(|forged| !forged.is_in_body()).map(|forged| forged.filter(bytes))
    }
}

impl Inspection for Running {
    fn read(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        // A signature may cover a field that is removed.
        self.collector.push(bytes);
        self.store(bytes)
    }

    fn read_repaired(&mut self, bytes: &[u8], received: &[u8]) -> Option<Vec<u8>> {
        self.collector.push_repaired(bytes, received);
        self.store(bytes)
    }

    fn finish(self: Box<Self>) -> (Vec<u8>, BoxFuture<'static, Report>) {
        let Self { shared, arrival, id, mut forged, collector, attachments } = *self;
        let rest = forged.as_mut().map(ForgedResults::finish).unwrap_or_default();
        if let Some(fields) = forged.map(|forged| forged.removed()).filter(|fields| *fields > 0) {
            tracing::info!(mail = arrival.id, fields, "Authentication-Results with our name removed");
        }
        let (attachment_types, attachments_unchecked) = attachments.map(Attachments::finish).unwrap_or_default();
        let checks = async move {
            let message = collector.finish();
            let report = match id {
                Some(id) => shared.report(&arrival, &id, &message).await,
                None => Report::default(),
            };
            Report { attachment_types, attachments_unchecked, header: message.header, ..report }
        };
        (rest, Box::pin(checks))
    }
}

impl Shared {
    async fn report(&self, arrival: &Arrival, id: &DomainName, message: &Message) -> Report {
        let client = match arrival.is_relayed {
            true => relay::client(&message.header),
            false => {
                Client::Outside(Host { address: arrival.peer, name: None, helo: arrival.helo.clone(), login: None })
            }
        };
        // Mail that began within the organisation has nothing to check.
        if matches!(client, Client::User(_) | Client::Internal(_)) && !message.is_signed() {
            return Report::default();
        }
        let began = Instant::now();
        let [first, second] = [IDENTIFIERS_TIME_MAX, TIME_MAX].map(|time| Limited::new(&self.dns, began + time));
        let spf = async {
            match &client {
                Client::Outside(host) => Some(check_spf(&first, host.address, &host.helo, &arrival.sender).await),
                Client::NotUnderstood => Some(Entry::of_unknown_client()),
                Client::User(_) | Client::Internal(_) => None,
            }
        };
        let checked = self.verifier.check(message, spf, (&first, &second)).await;
        checked.entries.iter().for_each(metric::checked);
        let report = match &client {
            Client::Outside(host) if relay::is_public(host.address) => {
                self.judge(arrival, host.address, &checked, &second).await
            }
            Client::NotUnderstood => {
                tracing::warn!(mail = arrival.id, relay = %arrival.peer, "Received field not understood, SPF not checked");
                // A report would name the relay as the source.
                Report { dmarc: None, ..self.judge(arrival, arrival.peer, &checked, &second).await }
            }
            // A private address is a device of the organisation, or a load balancer that hides the client.
            Client::Outside(_) | Client::User(_) | Client::Internal(_) => Report::default(),
        };
        let results = Some(results::summary(&checked.entries));
        Report { fields: results::field(id, checked.entries), results, ..report }
    }

    /// The report on a message from outside, without its fields.
    async fn judge(&self, arrival: &Arrival, address: IpAddr, checked: &Checked, dns: &impl Resolver) -> Report {
        let is_unidentified = !arrival.is_relayed
            && arrival.settings.is_set(&GREYLIST)
            && !checked.has_identifier()
            && spf::confirmed_names(dns, address).await.is_ok_and(|names| names.is_empty());
        let is_reported = arrival.settings.value(&DMARC_REPORTS, Scopes::default()) == "true";
        Report {
            findings: checked.findings(arrival, self.dns.is_down()),
            outsider: Some(Outsider {
                address,
                author: checked.author.clone(),
                sealer: checked.sealer.clone(),
                is_unidentified,
            }),
            score: checked.score(),
            dmarc: is_reported.then(|| checked.report_row(address, clock::now())).flatten(),
            ..Report::default()
        }
    }
}

/// The null sender is checked by the client's name (RFC 7208 2.4).
async fn check_spf(dns: &impl Resolver, address: IpAddr, helo: &str, sender: &ReversePath) -> Entry {
    let (local, domain, property) = match sender {
        ReversePath::Address(sender) => (sender.local(), sender.domain().as_str(), "smtp.mailfrom"),
        ReversePath::Null => ("", helo, "smtp.helo"),
        ReversePath::Literal(_) => ("", "", "smtp.mailfrom"),
    };
    let outcome = spf::Check::new(dns, spf::Client { address, helo, local, domain }).run().await;
    Entry::new(Method::Spf, outcome.verdict).about(property, domain)
}
