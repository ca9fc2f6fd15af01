//! Creates and runs the delivery of outbound mail.

use std::sync::Arc;

use anyhow::Context;
use securanet_delivery::{
    report::ReportNames,
    tls_report::{Tally, TlsReporter},
    worker::Worker,
};
use securanet_gateway::{
    listener::connection::Shutdown, model::DomainName, protection::Protection, store::client::StoreClient,
};

use crate::{cluster::homes::Homes, config::delivery::Delivery};

impl Delivery {
    /// Creates the worker, and the reporter of TLS results.
    pub(crate) fn worker(
        &self,
        hostname: &DomainName,
        store: StoreClient,
        homes: Option<Arc<Homes>>,
    ) -> anyhow::Result<OutboundDelivery> {
        let tally = self.tls_reports.enabled.then(|| Arc::new(Tally::default()));
        let (dns, router, client) = self.parts(Some(store.clone()), tally.clone())?;
        let hostname = hostname.as_str();
        let reporter = match tally {
            Some(tally) => {
                let means = (dns, &router, self.client.roots.as_deref());
                let reporter = TlsReporter::new(&self.tls_reports, hostname, tally, store.clone(), means);
                Some(reporter.context("delivery.tls_reports")?)
            }
            None => None,
        };
        let names = ReportNames { hostname: hostname.to_owned() };
        let mut worker = Worker::new(store, router, client, names, self.worker.clone());
        if let Some(homes) = homes {
            worker = worker.prefers(move |group| homes.contains(group));
        }
        Ok(OutboundDelivery { worker, reporter })
    }
}

/// The running delivery of outbound mail, and its reports about TLS.
pub(crate) struct OutboundDelivery {
    worker: Worker,
    reporter: Option<TlsReporter>,
}

impl OutboundDelivery {
    /// Adds the protection of the gateway, and the origin of its HTTPS listener for links.
    pub(crate) fn with(self, protection: Arc<Protection>, web_origin: Option<String>) -> Self {
        Self { worker: self.worker.with_protection(protection).with_web_origin(web_origin), ..self }
    }

    /// Runs until the node drains.
    pub(crate) async fn run(self, shutdown: Shutdown) {
        let report = async {
            if let Some(reporter) = self.reporter {
                reporter.run(shutdown.clone()).await;
            }
        };
        tokio::join!(self.worker.run(shutdown.clone()), report);
    }
}
