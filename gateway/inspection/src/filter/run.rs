//! One filter in one transaction. It connects when it first needs to.
//!
//! Each step of clamd and rspamd has the filter's timeout. A milter has it for each packet, and the caller limits its step.

use std::sync::Arc;

use securanet_gateway::{
    mail::inspection::{Edits, Finding, RefusedRecipient, Rule, Stage, one_line},
    model::screening::Action,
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
    milter::{Milter, Step, header::Header, requests::Requests},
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

/// A part of a message. A milter gets the header and then the bytes of the body; other filters get all as bytes.
#[derive(Clone, Copy)]
pub(super) enum Piece<'a> {
    Header(&'a Header),
    Bytes { bytes: &'a [u8], is_last: bool },
}

pub(super) struct Run {
    filter: Arc<Filter>,
    open: Option<Open>,
    /// The stages that a milter has seen on its connection.
    pub(super) stages_sent: usize,
    /// The recipients that a milter has accepted on its connection, and those that it refused after the client's 250.
    recipients_accepted: usize,
    pub(super) late_refusals: Vec<(String, Finding)>,
    /// `Some` when the filter needs no more of the transaction.
    result: Option<Result<Outcome, Failure>>,
    requests: Requests,
    /// It has no result, because an earlier milter has refused the message.
    is_omitted: bool,
}

impl Run {
    pub(super) fn new(filter: Arc<Filter>) -> Self {
        Self {
            filter,
            open: None,
            stages_sent: 0,
            recipients_accepted: 0,
            late_refusals: Vec::new(),
            result: None,
            requests: Requests::default(),
            is_omitted: false,
        }
    }

    pub(super) fn name(&self) -> &str {
        &self.filter.settings.name
    }

    pub(super) fn is_milter(&self) -> bool {
        self.filter.settings.kind == FilterKind::Milter
    }

    /// Whether it has yet to decide.
    pub(super) const fn is_open(&self) -> bool {
        self.result.is_none()
    }

    pub(super) fn may_add_recipients(&self) -> bool {
        matches!(&self.open, Some(Open { client: Client::Milter(milter), .. }) if milter.may_add_recipients())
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
    pub(super) async fn stage(&mut self, transaction: &Transaction, until: Instant) -> Option<Finding> {
        if !self.is_milter() {
            return None;
        }
        if self.is_open() {
            match self.catch_up(transaction, until).await {
                Ok(Step::Continue) => {}
                Ok(Step::RefuseRecipient(finding)) => return Some(finding),
                Ok(Step::Done(outcome)) => self.end(Ok(outcome)),
                Err(failure) => self.end(Err(failure)),
            }
        }
        self.refusal()
    }

    /// The finding with which it rejects or defers the message.
    pub(super) fn refusal(&self) -> Option<Finding> {
        let refuses = |finding: &Finding| matches!(finding.rule, Rule::Fixed(Action::Defer | Action::Reject, _));
        match self.result.as_ref()? {
            Ok(outcome) => outcome.findings.iter().find(|finding| refuses(finding)).cloned(),
            Err(failure) => self.unchecked(failure).filter(refuses),
        }
    }

    /// Reports a recipient that the server has refused, if a milter is connected.
    pub(super) async fn note_refused(&mut self, transaction: &Transaction, refused: &RefusedRecipient, until: Instant) {
        let Some(Open { client: Client::Milter(milter), .. }) = &mut self.open else { return };
        match in_time(until, milter.refused(transaction, refused)).await {
            Ok(Step::Continue | Step::RefuseRecipient(_)) => {}
            Ok(Step::Done(outcome)) => self.end(Ok(outcome)),
            Err(failure) => self.end(Err(failure)),
        }
    }

    /// Closes the connection; the next one repeats the stages.
    pub(super) fn pause(&mut self) {
        if self.open.take().is_some() {
            self.stages_sent = 0;
            self.recipients_accepted = 0;
            self.late_refusals.clear();
        }
    }

    /// Forgets all that the filter has said.
    pub(super) fn restart(&mut self) {
        *self = Self::new(self.filter.clone());
    }

    /// Passes content on; with the last bytes it also waits for the result. `until` limits the time of a milter.
    pub(super) async fn write(&mut self, transaction: &Transaction, piece: Piece<'_>, until: Instant) {
        if !self.is_open() {
            return;
        }
        let deadline = if self.is_milter() { until } else { Instant::now() + self.filter.settings.timeout };
        let written = async {
            if let Step::Done(outcome) = self.catch_up(transaction, deadline).await? {
                return Ok(Some(outcome));
            }
            let Some(Open { client, .. }) = &mut self.open else { return Ok(None) };
            in_time(deadline, client.write(transaction, piece)).await
        };
        if let Some(result) = written.await.transpose() {
            self.end(result);
        }
    }

    /// Ends it without a result of the filter, unless it has one.
    pub(super) fn fail(&mut self, failure: &Failure) {
        if self.is_open() {
            self.end(Err(failure.clone()));
        }
    }

    pub(super) fn omit(&mut self) {
        self.is_omitted = self.is_open();
        self.open = None;
    }

    pub(super) fn take_requests(&mut self) -> Requests {
        std::mem::take(&mut self.requests)
    }

    /// Keeps the message from its recipients, because the changes that the milter has requested cannot be made. The milter
    /// works, so `when_unavailable` does not apply.
    pub(super) fn withhold(&mut self, obstacle: &Failure) {
        let rule = Rule::Fixed(obstacle.action(), Edits::NOT_MADE);
        let finding = Finding::new(self.name(), &format!("changes not made: {obstacle}"), rule);
        if let Some(Ok(outcome)) = &mut self.result {
            outcome.findings.insert(0, finding);
        }
    }

    /// Its line for X-Filter-Result, and its outcome.
    pub(super) fn into_result(mut self) -> Option<(String, Outcome)> {
        if self.is_omitted {
            return None;
        }
        let name = &self.filter.settings.name;
        Some(match self.result.take().unwrap_or_else(|| Err(Failure::invalid("no result"))) {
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
        })
    }

    fn unchecked(&self, failure: &Failure) -> Option<Finding> {
        let settings = &self.filter.settings;
        let rule = Rule::Fixed(failure.action(), "when_unavailable");
        let reply = Some((451, (7, 1), "Message could not be checked, try again later".to_owned()));
        settings
            .defers()
            .then(|| Finding { reply, ..Finding::new(&settings.name, &format!("not checked: {failure}"), rule) })
    }

    fn end(&mut self, result: Result<Outcome, Failure>) {
        self.filter.note(result.as_ref().err());
        if let (Some(Open { client: Client::Milter(milter), .. }), Ok(_)) = (self.open.take(), &result) {
            self.requests = milter.requests;
        }
        self.result = Some(result);
    }

    /// Connects if necessary, and passes the stages that a milter has not seen.
    async fn catch_up(&mut self, transaction: &Transaction, deadline: Instant) -> Result<Step, Failure> {
        if self.open.is_none() {
            let deadline = deadline.min(Instant::now() + self.filter.settings.timeout);
            self.open = Some(Self::connect(&self.filter, transaction, deadline).await?);
        }
        while let Some(stage) = transaction.stages.get(self.stages_sent) {
            self.stages_sent += 1;
            let is_wanted = match stage {
                Stage::Recipient(..) => self.covers(transaction, std::slice::from_ref(stage)),
                // A milter expects no message without a recipient.
                Stage::Data(_) if self.recipients_accepted == 0 && !self.late_refusals.is_empty() => {
                    return Ok(Step::Done(Outcome::default()));
                }
                Stage::Mail | Stage::Data(_) => true,
            };
            let Some(Open { client: Client::Milter(milter), .. }) = self.open.as_mut().filter(|_| is_wanted) else {
                continue;
            };
            match (in_time(deadline, milter.stage(transaction, stage)).await?, stage) {
                (Step::Continue, Stage::Recipient(..)) => self.recipients_accepted += 1,
                (Step::Continue, _) => {}
                // The client already has the reply for an earlier recipient.
                (Step::RefuseRecipient(finding), Stage::Recipient(address, _))
                    if self.stages_sent < transaction.stages.len() =>
                {
                    self.late_refusals.push((address.clone(), finding));
                }
                (step, _) => return Ok(step),
            }
        }
        Ok(Step::Continue)
    }

    async fn connect(filter: &Filter, transaction: &Transaction, deadline: Instant) -> Result<Open, Failure> {
        let name = &filter.settings.name;
        let address = &filter.settings.address;
        let check_outage = || filter.outage().map_or(Ok(()), |cause| Err(Failure::Message(cause)));
        check_outage()?;
        let of_client = filter.of_clients.acquire(transaction.peer_network());
        let permits = async { [of_client.await, filter.connections.clone().acquire_owned().await.ok()] };
        let permits = timeout_at(deadline, permits).await;
        let permits = permits.map_err(|_| Failure::Message("all connections to the filter are in use".to_owned()))?;
        check_outage()?;
        let opening = async {
            let mut client = match filter.settings.kind {
                FilterKind::Clamd => Client::Clamd(Clamd::begin(connect(address).await?, name).await?),
                FilterKind::Rspamd => {
                    Client::Rspamd(Rspamd::begin(connect(address).await?, name, transaction, address).await?)
                }
                FilterKind::Milter => return Ok(Client::Milter(Box::new(Milter::open(&filter.settings).await?))),
            };
            // clamd decodes attachments only if the first lines look like mail.
            client.write(transaction, Piece::Bytes { bytes: &transaction.received, is_last: false }).await?;
            Ok(client)
        };
        Ok(Open { client: in_time(deadline, opening).await?, _permits: permits })
    }
}

impl Client {
    /// The outcome, after the last bytes or as soon as the filter has decided.
    async fn write(&mut self, transaction: &Transaction, piece: Piece<'_>) -> Result<Option<Outcome>, Failure> {
        match (self, piece) {
            (Self::Clamd(clamd), Piece::Bytes { bytes, is_last }) => clamd.write(bytes, is_last).await,
            (Self::Rspamd(rspamd), Piece::Bytes { bytes, is_last }) => rspamd.write(bytes, is_last).await,
            (Self::Milter(milter), Piece::Bytes { bytes, is_last }) => milter.body(transaction, bytes, is_last).await,
            (Self::Milter(milter), Piece::Header(header)) => milter.header(transaction, header).await,
            (Self::Clamd(_) | Self::Rspamd(_), Piece::Header(_)) => Ok(None),
        }
    }
}

async fn in_time<T>(deadline: Instant, step: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    timeout_at(deadline, step).await.unwrap_or_else(|_| Err(Failure::timeout()))
}
