//! One filter in one transaction. It connects when it first needs to, and each of its steps has the filter's timeout.

use std::sync::Arc;

use securanet_gateway::{
    inspection::{Finding, Rule, Stage, one_line},
    model::{screening::Action, sending::Network},
};
use tokio::{
    sync::OwnedSemaphorePermit,
    time::{Instant, timeout_at},
};

use super::{
    Filter, FilterKind, Outcome, Transaction,
    link::{Failure, connect},
};
use crate::{
    clamd::Clamd,
    metric,
    milter::{Milter, Step},
    rspamd::Rspamd,
};

enum Client {
    Clamd(Clamd),
    Rspamd(Rspamd),
    Milter(Box<Milter>),
}

struct Open {
    client: Client,
    _permits: [Option<OwnedSemaphorePermit>; 2],
}

pub(super) struct Run {
    filter: Arc<Filter>,
    open: Option<Open>,
    /// The stages that a milter has seen on its connection.
    pub(super) stages_sent: usize,
    /// `Some` when the filter needs no more of the transaction.
    result: Option<Result<Outcome, Failure>>,
}

impl Run {
    pub(super) const fn new(filter: Arc<Filter>) -> Self {
        Self { filter, open: None, stages_sent: 0, result: None }
    }

    /// Whether the submitter or a recipient of these stages is in its scope.
    pub(super) fn covers(&self, transaction: &Transaction, stages: &[Stage]) -> bool {
        let recipients = stages.iter().filter_map(|stage| match stage {
            Stage::Recipient(_, domain) => domain.as_ref(),
            Stage::Mail | Stage::Data(_) => None,
        });
        self.filter.settings.covers(transaction.opening.user.iter().map(|(_, domain)| domain).chain(recipients))
    }

    /// Passes the last stage to a milter, after those that it has not seen. A finding refuses that stage.
    pub(super) async fn stage(&mut self, transaction: &Transaction) -> Option<Finding> {
        if self.filter.settings.kind != FilterKind::Milter {
            return None;
        }
        if self.result.is_none() {
            let deadline = Instant::now() + self.filter.settings.timeout;
            match self.catch_up(transaction, deadline).await {
                Ok(Step::Continue) => {}
                Ok(Step::RefuseRecipient(finding)) => return Some(finding),
                Ok(Step::Done(outcome)) => self.end(Ok(outcome)),
                Err(failure) => self.end(Err(failure)),
            }
        }
        let refuses = |finding: &&Finding| matches!(finding.rule, Rule::Fixed(Action::Defer | Action::Reject, _));
        match self.result.as_ref()? {
            Ok(outcome) => outcome.findings.iter().find(refuses).cloned(),
            Err(failure) => self.unchecked(failure),
        }
    }

    pub(super) fn pause(&mut self) {
        (self.open, self.stages_sent) = (None, 0);
    }

    /// Passes content on; `is_last`: also waits for the result.
    pub(super) async fn write(&mut self, transaction: &Transaction, bytes: &[u8], is_last: bool) {
        if self.result.is_some() {
            return;
        }
        let deadline = Instant::now() + self.filter.settings.timeout;
        let written = async {
            if let Step::Done(outcome) = self.catch_up(transaction, deadline).await? {
                return Ok(Some(outcome));
            }
            let Some(Open { client, .. }) = &mut self.open else { return Ok(None) };
            in_time(deadline, client.write(bytes, is_last)).await
        };
        if let Some(result) = written.await.transpose() {
            self.end(result);
        }
    }

    /// Its line for X-Filter-Result, and its outcome.
    pub(super) fn into_result(mut self) -> (String, Outcome) {
        let name = &self.filter.settings.name;
        match self.result.take().unwrap_or_else(|| Err(Failure::invalid("no result"))) {
            Ok(outcome) => {
                let is_found = |finding: &Finding| {
                    !matches!(finding.rule, Rule::Score(_) | Rule::Fixed(Action::Deliver, _)) || finding.is_abuse
                };
                metric::filtered(name, if outcome.findings.iter().any(is_found) { "fail" } else { "pass" });
                (format!("{name}; {}", outcome.findings.first().map_or("pass", |first| &first.result)), outcome)
            }
            Err(failure) => {
                metric::filtered(name, "not_checked");
                let findings = Vec::from_iter(self.unchecked(&failure));
                (
                    format!("{name}; not checked: {}", one_line(&failure.to_string())),
                    Outcome { findings, changes: Vec::new() },
                )
            }
        }
    }

    fn unchecked(&self, failure: &Failure) -> Option<Finding> {
        // Another attempt would exceed the limit again.
        let action = if matches!(failure, Failure::Limit(_)) { Action::Quarantine } else { Action::Defer };
        let (settings, rule) = (&self.filter.settings, Rule::Fixed(action, "when_unavailable"));
        let reply = Some((451, (7, 1), "Message could not be checked, try again later".to_owned()));
        settings
            .defers()
            .then(|| Finding { reply, ..Finding::new(&settings.name, &format!("not checked: {failure}"), rule) })
    }

    fn end(&mut self, result: Result<Outcome, Failure>) {
        self.filter.note(result.as_ref().err());
        (self.open, self.result) = (None, Some(result));
    }

    /// Connects if necessary, and passes the stages that a milter has not seen.
    async fn catch_up(&mut self, transaction: &Transaction, deadline: Instant) -> Result<Step, Failure> {
        if self.open.is_none() {
            self.open = Some(self.connect(transaction, deadline).await?);
        }
        while let Some(stage) = transaction.stages.get(self.stages_sent) {
            self.stages_sent += 1;
            let is_wanted =
                !matches!(stage, Stage::Recipient(..)) || self.covers(transaction, std::slice::from_ref(stage));
            let Some(Open { client: Client::Milter(milter), .. }) = self.open.as_mut().filter(|_| is_wanted) else {
                continue;
            };
            match in_time(deadline, milter.stage(transaction, stage)).await? {
                Step::Continue => {}
                // The client already has the reply for an earlier recipient.
                Step::RefuseRecipient(finding) if self.stages_sent < transaction.stages.len() => {
                    return Ok(Step::Done(Outcome { findings: vec![finding], changes: Vec::new() }));
                }
                step => return Ok(step),
            }
        }
        Ok(Step::Continue)
    }

    async fn connect(&self, transaction: &Transaction, deadline: Instant) -> Result<Open, Failure> {
        let (filter, settings) = (&self.filter, &self.filter.settings);
        let check_outage = || filter.outage().map_or(Ok(()), |cause| Err(Failure::Message(cause)));
        check_outage()?;
        let of_client = filter.of_clients.acquire(Network::around(transaction.opening.peer.ip(), (32, 64)).address());
        let permits = async { [of_client.await, filter.connections.clone().acquire_owned().await.ok()] };
        let permits = timeout_at(deadline, permits).await;
        let permits = permits.map_err(|_| Failure::Message("all connections to the filter are in use".to_owned()))?;
        check_outage()?;
        let opening = async {
            let link = connect(&settings.address).await?;
            let mut client = match settings.kind {
                FilterKind::Clamd => Client::Clamd(Clamd::begin(link, &settings.name).await?),
                FilterKind::Rspamd => {
                    Client::Rspamd(Rspamd::begin(link, &settings.name, transaction, &filter.thresholds).await?)
                }
                FilterKind::Milter => Client::Milter(Box::new(Milter::negotiate(link, &settings.name).await?)),
            };
            // clamd decodes attachments only if the first lines look like mail. Milters expect no such field.
            if settings.kind != FilterKind::Milter {
                client.write(&transaction.received, false).await?;
            }
            Ok(client)
        };
        Ok(Open { client: in_time(deadline, opening).await?, _permits: permits })
    }
}

impl Client {
    /// The outcome, after the last bytes or as soon as the filter has decided.
    async fn write(&mut self, bytes: &[u8], is_last: bool) -> Result<Option<Outcome>, Failure> {
        match self {
            Self::Clamd(clamd) => clamd.write(bytes, is_last).await,
            Self::Rspamd(rspamd) => rspamd.write(bytes, is_last).await,
            Self::Milter(milter) => milter.write(bytes, is_last).await,
        }
    }
}

async fn in_time<T>(deadline: Instant, step: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    timeout_at(deadline, step).await.unwrap_or_else(|_| Err(Failure::Filter("timeout".to_owned())))
}
