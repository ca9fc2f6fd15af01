//! Adds the counts of this process to the directory group and sends the due TLS reports, once a minute. Reports that an
//! operator makes due are sent within seconds.
//!
//! A report is taken in the directory group before it is sent, and settled afterwards. If the gateway fails in between,
//! another one sends the report with the same id. A report by mail goes to the outbound queue and is sent regardless of
//! the destination's TLS requirements. A report over HTTPS is retried for 24 hours (RFC 8460 5.4). If a domain no
//! longer requests reports, none is sent.

use std::{io::Write, path::Path, sync::Arc, time::Duration};

use flate2::{Compression, write::GzEncoder};
use futures::{StreamExt, stream};
use jiff::Timestamp;
use securanet_gateway::{
    clock,
    listener::connection::Shutdown,
    model::{
        Address, Command, DomainName, GroupId, Reply, ReversePath, StoreError, TenantId, UnixMillis,
        directory::{DirectoryCommand, DirectoryReply},
        outbound::{
            Acceptance, EnvelopeOptions, Notify, Origin, Outbound, OutboundCommand, OutboundRecipient, OutboundReply,
        },
        queries, record,
        request::Topic,
        tls_report::{TLS_COMMAND_DOMAINS_MAX, TlsCounts, TlsReport},
    },
    store::client::StoreClient,
};
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout};

use super::{
    https::{HttpsUri, Poster},
    json::{self, Heading},
    message::ReportMessage,
    settings::{Names, TlsReportSettings},
    tally::Tally,
    txt::{self, Endpoint},
};
use crate::{dkim::Signer, dns::Dns, metric, route::Router, settings::SettingsError, tls::TlsClient};

/// Interval between two runs. A process that crashes loses the counts of this time.
const PASS_EVERY: Duration = Duration::from_secs(60);
/// Pause between a change of the directory group and the search for due reports. It limits the searches while there are many
/// changes.
const CHANGE_PAUSE: Duration = Duration::from_secs(3);
/// Time limit for the last run at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Reports per run.
const REPORTS_PER_PASS: u32 = 100;
/// Concurrent reports, and concurrent DNS queries.
const AT_ONCE: usize = 8;
/// Approximate size limit of a command in bytes.
const COMMAND_BYTES: usize = 128 * 1024;
/// RFC 8460 5.4: how long sending is retried.
const TRIED_MILLIS: u64 = 24 * 3_600_000;
/// First pause between two attempts; it doubles.
const PAUSE_SECONDS: u64 = 15 * 60;
const PAUSE_SECONDS_MAX: u64 = 4 * 3600;
/// The tenant that owns messages to remote domains, as long as there is only one tenant.
const TENANT: TenantId = TenantId::new(1);

/// Collects counts and sends reports for one process.
pub struct TlsReporter {
    client: StoreClient,
    poster: Poster,
    tally: Arc<Tally>,
    names: Names,
    signer: Signer,
    id: [u8; 16],
}

impl TlsReporter {
    /// `hostname` is the name of this mail system; `dns` and `router` are those of outbound mail; `roots` is a PEM file
    /// of certificate authorities for web servers, by default those of the system.
    ///
    /// # Errors
    /// [`SettingsError`] if a name in the settings is invalid.
    pub fn new(
        settings: &TlsReportSettings,
        hostname: &str,
        tally: Arc<Tally>,
        client: StoreClient,
        (dns, router, roots): (Dns, &Router, Option<&Path>),
    ) -> Result<Self, SettingsError> {
        let names = settings.names(hostname)?;
        let id = uuid::Uuid::new_v4().into_bytes();
        let poster = Poster { tls: TlsClient::new(roots)?, dns, reach: router.reach() };
        let signer = Signer::new(client.clone());
        Ok(Self { client, poster, tally, names, signer, id })
    }

    /// Runs until the node drains, then stores the last counts.
    pub async fn run(self, shutdown: Shutdown) {
        tokio::select! {
            () = shutdown.draining() => {}
            () = self.run_repeatedly() => {}
        }
        timeout(DRAIN_TIMEOUT, self.store_counts()).await.ok();
    }

    async fn run_repeatedly(&self) {
        let mut directory = self.client.store().watch(Topic::Directory);
        let mut passes = interval_at(Instant::now() + PASS_EVERY, PASS_EVERY);
        passes.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = passes.tick() => self.store_counts().await,
                Ok(()) = directory.changed() => sleep(CHANGE_PAUSE).await,
            }
            directory.mark_unchanged();
            self.send_due().await;
        }
    }

    /// Sends the due reports.
    async fn send_due(&self) {
        let due = match self.client.read(queries::tls_reports_due(clock::now(), REPORTS_PER_PASS)).await {
            Ok(due) => due,
            other => {
                tracing::debug!(?other, "query for due TLS reports failed, retrying");
                return;
            }
        };
        let sending = due.into_iter().map(|(day, domain)| async move {
            if let Err(error) = self.send(day, &domain).await {
                tracing::warn!(%domain, day, %error, "TLS report postponed");
            }
        });
        stream::iter(sending).buffer_unordered(AT_ONCE).collect::<()>().await;
    }

    /// Adds the counts of domains that request reports to the directory group's counts.
    async fn store_counts(&self) {
        let asking = stream::iter(self.tally.take()).map(|counts| async move {
            // If the DNS does not respond, the request is checked again when the report is due.
            let wanted = self.endpoints(&counts.domain).await.is_none_or(|endpoints| !endpoints.is_empty());
            wanted.then_some(counts)
        });
        let asking: Vec<Option<TlsCounts>> = asking.buffer_unordered(AT_ONCE).collect().await;
        for counts in in_commands(asking.into_iter().flatten().collect()) {
            match self.client.directory(DirectoryCommand::CountTls(counts.clone())).await {
                Ok(DirectoryReply::Done) => {}
                // The counts may have been stored; a repetition could count them twice.
                Err(StoreError::Unavailable(why)) => tracing::warn!(why, "TLS session counts may be lost"),
                Ok(other) => tracing::error!(?other, "TLS session counts rejected; please report this bug"),
                Err(error) => {
                    tracing::warn!(%error, "TLS session counts not stored, retrying");
                    counts.iter().for_each(|counts| self.tally.add(counts));
                }
            }
        }
    }

    /// The report URIs of a domain; `None` if the DNS does not respond.
    async fn endpoints(&self, domain: &DomainName) -> Option<Vec<(String, Endpoint)>> {
        let records = self.poster.dns.texts(&format!("_smtp._tls.{domain}")).await;
        records.ok().map(|records| txt::endpoints(&records))
    }

    async fn send(&self, day: u32, domain: &DomainName) -> Result<(), StoreError> {
        let take = DirectoryCommand::TakeTlsReport { day, domain: domain.clone(), by: self.id };
        if self.client.directory(take).await? != DirectoryReply::Done {
            return Ok(());
        }
        let Some(report) = self.client.read(queries::tls_report(day, domain.clone())).await? else { return Ok(()) };
        let (done, again_after) = self.send_to_all(&report).await;
        let settle = DirectoryCommand::SettleTlsReport { day, domain: domain.clone(), by: self.id, done, again_after };
        self.client.directory(settle).await.map(drop)
    }

    /// Sends a report to all its URIs. Returns those that have received it, and the retry interval for the rest.
    async fn send_to_all(&self, report: &TlsReport) -> (Vec<String>, Option<u32>) {
        let domain = &report.counts.domain;
        let mut done = report.done.clone();
        let mut is_left = false;
        match self.endpoints(domain).await {
            None => is_left = true,
            Some(endpoints) => {
                for (uri, endpoint) in endpoints.iter().filter(|(uri, _)| !report.done.contains(uri)) {
                    match self.send_to(report, endpoint).await {
                        Ok(()) => {
                            tracing::info!(%domain, day = report.counts.day, to = uri, "TLS report sent");
                            metric::tls_report("sent");
                            done.push(uri.clone());
                        }
                        Err(why) => {
                            tracing::warn!(%domain, day = report.counts.day, to = uri, why, "TLS report failed");
                            metric::tls_report("failed");
                            is_left = true;
                        }
                    }
                }
            }
        }
        let again_after = if is_left { again_after(report.tried, clock::now()) } else { None };
        (done, again_after)
    }

    async fn send_to(&self, report: &TlsReport, endpoint: &Endpoint) -> Result<(), String> {
        let day = json::begin(report.counts.day).to_zoned(jiff::tz::TimeZone::UTC).strftime("%Y-%m-%d").to_string();
        let id = format!("{day}.{}.{}", report.counts.domain, report.serial);
        let heading = Heading { organization: &self.names.organization, contact: &self.names.contact, id: &id };
        let packed = pack(&json::report(&heading, &report.counts)).map_err(|error| error.to_string())?;
        match endpoint {
            Endpoint::Https { host, port, path } => {
                self.poster.post(HttpsUri { host, port: *port, path }, packed).await
            }
            Endpoint::Mail(to) => {
                let domain = &report.counts.domain;
                let report_message = ReportMessage {
                    from: &self.names.from,
                    submitter: &self.names.submitter,
                    to,
                    domain,
                    day: report.counts.day,
                    id: &id,
                    packed: &packed,
                    now: Timestamp::now(),
                };
                self.warn_unsigned().await;
                self.enqueue(&report_message, to).await.map_err(|error| error.to_string())
            }
        }
    }

    /// A receiver ignores reports without a DKIM signature of the author's domain (RFC 8460 3). They are sent anyway,
    /// because a smarthost may sign them.
    async fn warn_unsigned(&self) {
        let author = self.names.from.domain();
        if let Ok(false) = self.signer.signs(author).await {
            tracing::warn!(
                %author,
                "TLS report sent without a DKIM signature, receivers may ignore it; create keys for the author's domain \
                 (`securanet dkim add`), or set delivery.tls_reports.from to an address of a domain with keys"
            );
        }
    }

    /// Puts a report into the outbound queue of a group, chosen by the domain name.
    async fn enqueue(&self, report_message: &ReportMessage<'_>, to: &Address) -> Result<(), StoreError> {
        let Some(cluster) = self.client.read(queries::cluster()).await? else {
            return Err(StoreError::Internal("the directory group has no cluster record".to_owned()));
        };
        let sum: u32 = report_message.domain.as_str().bytes().map(u32::from).sum();
        let group = GroupId::new(1 + sum % cluster.shards.max(1));
        let mut sink = self.client.store().put_in(group, None, TENANT, Vec::new(), None, false).await?;
        sink.write(report_message.text().as_bytes()).await?;
        let message = sink.finish().await?.message;
        let recipient = OutboundRecipient {
            address: to.clone().into(),
            destination: to.domain().as_str().to_owned(),
            notify: Notify::Never,
            original: None,
        };
        let outbound = Outbound {
            message,
            // A report never causes a DSN.
            sender: ReversePath::Null,
            recipients: vec![recipient],
            options: EnvelopeOptions { utf8: to.needs_utf8(), ..EnvelopeOptions::default() },
            origin: Origin::TlsReport,
            message_id: Some(report_message.message_id()),
            trace_id: uuid::Uuid::now_v7().simple().to_string(),
            hold_until: None,
            duplicate_key: None,
        };
        let acceptance = Acceptance { fan_out: Vec::new(), outbound: vec![outbound] };
        let command = Command::Outbound(OutboundCommand::Accept(Box::new(acceptance)));
        match self.client.execute(group, vec![command]).await?.replies.pop() {
            Some(Reply::Outbound(OutboundReply::Accepted { .. })) => Ok(()),
            other => Err(StoreError::Unavailable(format!("the outbound queue rejected the report: {other:?}"))),
        }
    }
}

/// The retry interval of a report that was first tried at `tried`; `None` after the last attempt.
fn again_after(tried: Option<UnixMillis>, now: UnixMillis) -> Option<u32> {
    let tried_for = tried.map_or(0, |tried| now.millis_since(tried));
    if tried_for >= TRIED_MILLIS {
        return None;
    }
    u32::try_from((tried_for / 1000).clamp(PAUSE_SECONDS, PAUSE_SECONDS_MAX)).ok()
}

/// Splits counts into commands of limited size.
fn in_commands(counts: Vec<TlsCounts>) -> Vec<Vec<TlsCounts>> {
    let mut commands: Vec<Vec<TlsCounts>> = Vec::new();
    let mut bytes = 0;
    for counts in counts {
        let more = record::encode(&counts).len();
        match commands.last_mut() {
            Some(last) if last.len() < TLS_COMMAND_DOMAINS_MAX && bytes + more <= COMMAND_BYTES => {
                bytes += more;
                last.push(counts);
            }
            _ => {
                bytes = more;
                commands.push(vec![counts]);
            }
        }
    }
    commands
}

fn pack(json: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut packer = GzEncoder::new(Vec::new(), Compression::default());
    packer.write_all(json)?;
    packer.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rfc_8460_5_4_sending_is_retried_for_a_day_with_growing_pauses() {
        let began = UnixMillis::new(1_700_000_000_000);
        let (mut now, mut pauses) = (began, Vec::new());
        while let Some(seconds) = again_after(Some(began), now) {
            pauses.push(seconds / 60);
            now = now.plus_millis(u64::from(seconds) * 1000);
        }
        assert_eq!(pauses, [15, 15, 30, 60, 120, 240, 240, 240, 240, 240]);
        assert!(now.millis_since(began) >= TRIED_MILLIS);
    }

    #[test]
    fn counts_are_split_into_commands_of_limited_size() {
        let counts = |at: usize| TlsCounts::new(1, DomainName::parse(&format!("d{at}.example")).unwrap());
        let commands = in_commands((0..450).map(counts).collect());
        assert_eq!(commands.iter().map(Vec::len).collect::<Vec<_>>(), [200, 200, 50]);
    }
}
