//! Checks of incoming mail: SPF, DKIM and DMARC, recorded in `Authentication-Results` (RFC 8601).
//!
//! The header is collected and the body is hashed while a message arrives; DNS is queried after its end. A check that
//! cannot be completed has the result `temperror`, never `pass` or `fail`. No result changes what happens to a message.

mod authentication;
mod forged;
pub mod fuzz;
mod message;
pub mod metric;
mod relay;
mod resolver;
mod results;
pub mod sender;
pub mod spf;

use std::{sync::Arc, time::Duration};

use securanet_dns::Dns;
use securanet_gateway::{
    inspection::{Arrival, Inspection, Inspector, Report},
    model::{DomainName, ReversePath},
    store::BoxFuture,
};
use tokio::{sync::Semaphore, time::Instant};

pub use self::resolver::{Resolver, Temporary};
use self::{
    authentication::Verifier,
    forged::ForgedResults,
    message::{Collector, Message},
    resolver::{Guarded, Limited},
    results::{Entry, Method},
};

/// Time for SPF and for the DKIM keys, and for these and DMARC together.
const IDENTIFIERS_TIME_MAX: Duration = Duration::from_secs(13);
const TIME_MAX: Duration = Duration::from_secs(19);

/// The checks of a gateway. Cheap to clone.
#[derive(Clone)]
pub struct Checks(Arc<Shared>);

struct Shared {
    dns: Guarded,
    verifier: Verifier,
    /// The authserv-id, then the other names under which results are forged.
    names: Arc<[DomainName]>,
    large_headers: Arc<Semaphore>,
}

impl Checks {
    /// `id`: the name in the results. Incoming results with it, or with one of `other_names`, are removed.
    ///
    /// # Errors
    /// The cause, if the verifier cannot be created.
    pub fn new(dns: Dns, id: DomainName, other_names: Vec<DomainName>) -> Result<Self, String> {
        Ok(Self(Arc::new(Shared {
            dns: Guarded::new(dns),
            verifier: Verifier::new()?,
            names: [id].into_iter().chain(other_names).collect(),
            large_headers: Arc::new(Semaphore::new(message::LARGE_HEADERS_MAX)),
        })))
    }
}

impl Inspector for Checks {
    fn begin(&self, arrival: Arrival) -> Box<dyn Inspection> {
        let (forged, collector) =
            (ForgedResults::new(self.0.names.clone()), Collector::new(self.0.large_headers.clone()));
        Box::new(Running { shared: self.0.clone(), arrival, forged, collector })
    }
}

struct Running {
    shared: Arc<Shared>,
    arrival: Arrival,
    forged: ForgedResults,
    collector: Collector,
}

impl Inspection for Running {
    fn read(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        // A signature may cover a field that is removed.
        self.collector.push(bytes);
        (!self.forged.is_in_body()).then(|| self.forged.filter(bytes))
    }

    fn finish(self: Box<Self>) -> (Vec<u8>, BoxFuture<'static, Report>) {
        let Self { shared, arrival, mut forged, collector } = *self;
        let rest = forged.finish();
        if forged.removed() > 0 {
            tracing::info!(
                mail = arrival.id,
                fields = forged.removed(),
                "Authentication-Results with our name removed"
            );
        }
        (rest, Box::pin(async move { shared.report(&arrival, &collector.finish()).await }))
    }
}

impl Shared {
    async fn report(&self, arrival: &Arrival, message: &Message) -> Report {
        let client = match arrival.is_relayed {
            true => relay::client(&message.header),
            false => Some((arrival.peer, arrival.helo.clone())),
        };
        // Mail that began within the organisation has nothing to check.
        if client.is_none() && !message.is_signed() {
            return Report::default();
        }
        let began = Instant::now();
        let [first, second] = [IDENTIFIERS_TIME_MAX, TIME_MAX].map(|time| Limited::new(&self.dns, began + time));
        let spf = async {
            let (address, helo) = client.as_ref()?;
            Some(check_spf(&first, *address, helo, &arrival.sender).await)
        };
        let entries = self.verifier.check(message, spf, (&first, &second)).await;
        entries.iter().for_each(metric::checked);
        tracing::info!(mail = arrival.id, results = results::summary(&entries), "message authenticated");
        Report { fields: results::field(&self.names[0], entries) }
    }
}

/// The null sender is checked by the client's name (RFC 7208 2.4).
async fn check_spf(dns: &impl Resolver, address: std::net::IpAddr, helo: &str, sender: &ReversePath) -> Entry {
    let (local, domain, property) = match sender {
        ReversePath::Address(sender) => (sender.local(), sender.domain().as_str(), "smtp.mailfrom"),
        ReversePath::Null => ("", helo, "smtp.helo"),
        ReversePath::Literal(_) => ("", "", "smtp.mailfrom"),
    };
    let outcome = spf::Check::new(dns, spf::Client { address, helo, local, domain }).run().await;
    Entry::new(Method::Spf, outcome.verdict).about(property, domain)
}
