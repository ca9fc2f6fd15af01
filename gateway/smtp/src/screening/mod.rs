//! Acts on the findings of a received message: refuses it, or commits its copies to INBOX, Junk and the quarantine.
//!
//! The quarantine is committed first. If the rest then fails, the client sends the message again, and the quarantine
//! recognises it.

mod division;
pub(crate) mod judge;
mod quarantine;
#[cfg(test)]
mod tests;

use std::{net::IpAddr, time::Duration};

use securanet_gateway::{
    clock,
    mail::{
        inspection::{Finding, Heading, Report, Rule},
        local_delivery::SPAM_FIELD,
        notice::Notice,
    },
    model::{
        GroupId, ReversePath, SpecialUse,
        level::Level,
        protection::Activity,
        screening::{Action, Decision, GROUP, JUNK_FOLDER, Record},
    },
    protection::{Protection, Scopes, Settings},
};

use self::{
    division::Division,
    judge::{Judge, Ruling, Verdict},
};
use crate::{
    commit::{Commit, Committed},
    envelope::{Envelope, Recipient},
    grammar::Reply,
    incoming::Stored,
    plan::MessageInfo,
    submission::submitter::Submitter,
};

/// The client waits for the notice about its malware.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(5);

/// One received message.
pub(crate) struct Screening<'a> {
    pub(crate) commit: &'a Commit<'a>,
    pub(crate) protection: &'a Protection,
    pub(crate) envelope: &'a Envelope,
    pub(crate) peer: IpAddr,
    pub(crate) report: &'a Report,
    /// Findings for single recipients: a milter has refused them after the client's 250.
    pub(crate) refusals: &'a [(String, Finding)],
}

impl Screening<'_> {
    pub(crate) async fn run(&self, stored: Stored, info: MessageInfo<'_>) -> Committed {
        let is_supported = self.is_supported();
        let outbound_fields = if is_supported && self.envelope.submitter.is_none() { info.fields } else { "" };
        let info = MessageInfo { outbound_fields, ..info };
        let Some(rulings) = self.rulings().await else {
            let committed = self.commit.run(self.envelope, stored, info).await;
            self.count(&committed, Action::Deliver).await;
            return committed;
        };
        // Stores of the previous release find Junk only by its usual name.
        let junk_folder = if is_supported { JUNK_FOLDER } else { SpecialUse::Junk.default_name() };
        let mut division = Division::new(&self.envelope.recipients, &rulings, self.commit.separate(), junk_folder);
        let heading =
            self.commit.smtp.inspector.as_ref().map(|one| one.heading(&self.report.header)).unwrap_or_default();
        let mut replies = vec![None; self.envelope.recipients.len()];
        division
            .refused
            .positions
            .iter()
            .zip(&division.refusals)
            .for_each(|(at, verdict)| replies[*at] = Some(verdict.reply()));
        if replies.contains(&None) {
            let marked_fields = format!("{outbound_fields}{SPAM_FIELD}");
            let outbound_fields = if division.forwards_spam && is_supported { &marked_fields } else { outbound_fields };
            self.accept(stored, MessageInfo { outbound_fields, ..info }, &mut division, &heading, &mut replies).await;
        }
        let mut replies: Vec<Reply> = replies.into_iter().flatten().collect();
        if !self.commit.separate() {
            replies = Vec::from_iter(replies.into_iter().max_by_key(Reply::code));
        }
        let committed = Committed { replies, message_id: heading.message_id.as_ref().map(|id| format!("<{id}>")) };
        self.count(&committed, division.action()).await;
        let decisions =
            [division.refused, division.quarantined, division.delivered].map(|part| part.decisions).concat();
        if !decisions.is_empty() {
            self.protection.record_for(self.envelope.parties(), self.record(&heading, decisions));
        }
        committed
    }

    /// Commits the copies that are not refused, and sets the replies of their recipients. A part that fails loses its
    /// decisions.
    async fn accept(
        &self,
        stored: Stored,
        info: MessageInfo<'_>,
        division: &mut Division,
        heading: &Heading,
        replies: &mut [Option<Reply>],
    ) {
        let messages = match self.commit.finish(stored).await {
            Ok(messages) => messages,
            Err(reply) => {
                division.delivered.decisions.clear();
                division.quarantined.decisions.clear();
                return replies.iter_mut().filter(|own| own.is_none()).for_each(|own| *own = Some(reply.clone()));
            }
        };
        if !division.quarantined.recipients.is_empty() {
            let reply = self.quarantine(&messages, info, division, heading).await;
            division.quarantined.positions.iter().for_each(|at| replies[*at] = Some(reply.clone()));
            if !reply.is_positive() && !self.commit.separate() {
                return division.delivered.decisions.clear();
            }
        }
        let part = &mut division.delivered;
        if part.recipients.is_empty() {
            return;
        }
        let envelope = self.envelope.with_recipients(std::mem::take(&mut part.recipients));
        let own =
            self.commit.deliver(&envelope, messages, MessageInfo { spam: Some(&division.spam), ..info }).await.replies;
        if !own.iter().any(Reply::is_positive) {
            part.decisions.clear();
        }
        for (at, reply) in part.positions.iter().zip(own) {
            replies[*at] = replies[*at].take().filter(|earlier| !earlier.is_positive()).or(Some(reply));
        }
    }

    /// The rulings for the copies of each recipient; `None` if all copies are simply delivered.
    async fn rulings(&self) -> Option<Vec<Vec<Ruling>>> {
        let report = self.report;
        let is_unidentified = report.outsider.as_ref().is_some_and(|outsider| outsider.is_unidentified);
        let has_attachments = !report.attachment_types.is_empty() || report.attachments_unchecked.is_some();
        if report.findings.is_empty() && self.refusals.is_empty() && !is_unidentified && !has_attachments {
            return None;
        }
        let settings = self.protection.settings().await;
        let of_recipient = |recipient: &Recipient| {
            let own = self.report_with_refusals(recipient);
            let report = own.as_ref().unwrap_or(report);
            let judge = Judge { settings: &settings, report, is_submitted: self.envelope.submitter.is_some() };
            let ruling = |scopes| {
                judge.ruling(scopes, judge::accepts_spam(self.envelope, recipient), || self.known_millis(recipient))
            };
            self.scopes(&settings, recipient).into_iter().map(ruling).collect()
        };
        let rulings: Vec<Vec<Ruling>> = self.envelope.recipients.iter().map(of_recipient).collect();
        rulings.iter().flatten().any(|ruling| ruling.otherwise.is_some()).then_some(rulings)
    }

    /// The report for a recipient that milters have refused.
    fn report_with_refusals(&self, recipient: &Recipient) -> Option<Report> {
        let address = (!self.refusals.is_empty()).then(|| recipient.rcpt.recipient.to_string())?;
        let mut own = self.refusals.iter().filter(|(refused, _)| *refused == address).peekable();
        own.peek()?;
        let mut report = self.report.clone();
        report.findings.extend(own.map(|(_, finding)| finding.clone()));
        Some(report)
    }

    /// Whose policies apply to each copy: those of the submitter, or else of the account or the forwarding address.
    fn scopes(&self, settings: &Settings, recipient: &Recipient) -> Vec<Scopes> {
        if let Some(submitter) = &self.envelope.submitter {
            let of_domain = || settings.scopes_of_domain(submitter.address().domain().as_str());
            let scopes = submitter.account().map_or_else(of_domain, |account| Scopes::of(account.id, account.domain));
            return vec![scopes; recipient.accepted.target_count().max(1)];
        }
        let accounts = recipient.accepted.accounts().iter().map(|account| Scopes::of(account.account, account.domain));
        let onward =
            recipient.accepted.onward().iter().map(|onward| settings.scopes_of_domain(onward.by.domain().as_str()));
        accounts.chain(onward).collect()
    }

    /// The sender's domain counts, not its address: large providers retry from other addresses.
    fn known_millis(&self, recipient: &Recipient) -> u64 {
        let sender = match &self.envelope.mail.sender {
            ReversePath::Address(address) => address.domain().to_string(),
            ReversePath::Null | ReversePath::Literal(_) => self.peer.to_string(),
        };
        let first = self.protection.first_seen(&[&sender, &recipient.rcpt.recipient.to_string().to_lowercase()]);
        clock::now().millis_since(first)
    }

    /// Counts the message for a DMARC report, or as abuse of its submitter.
    async fn count(&self, committed: &Committed, action: Action) {
        let is_final = committed.replies.iter().any(|reply| reply.is_positive() || reply.is_permanent());
        if let (Some(inspector), Some(row), true) = (&self.commit.smtp.inspector, &self.report.dmarc, is_final) {
            inspector.count(row.clone(), action);
        }
        let abuse = || self.report.findings.iter().filter(|finding| finding.is_abuse);
        let Some(submitter) = self.envelope.submitter.as_ref().filter(|_| abuse().next().is_some()) else { return };
        submitter.account().inspect(|account| self.protection.note(account.id, Some(account.domain), Activity::Spam));
        if let Some(malware) = abuse().find(|finding| matches!(finding.rule, Rule::Content(_))) {
            Box::pin(self.report_malware(submitter, &malware.result)).await;
        }
    }

    async fn report_malware(&self, submitter: &Submitter, result: &str) {
        let peer = self.peer;
        let id = self.commit.id;
        tracing::warn!(mail = id, by = %submitter, %peer, result, "malware submitted");
        let notice = Notice {
            id: format!("malware {submitter} {peer} {}", clock::now().seconds() / 3600),
            domain: submitter.address().domain().clone(),
            subject: "Malware was submitted",
            text: format!(
                "A message with {result} was rejected.\n\nSubmitted by: {submitter}\nFrom address: {peer}\nLog id: {id}\n\n\
                 Check that device. Further messages from it in this hour cause no notice.\n"
            ),
        };
        if !matches!(tokio::time::timeout(NOTICE_TIMEOUT, notice.send(&self.commit.smtp.store, None)).await, Ok(Ok(())))
        {
            tracing::warn!(mail = id, "notice about malware not sent");
        }
    }

    fn record(&self, heading: &Heading, decisions: Vec<Decision>) -> Record {
        let trace_id = self.commit.id.to_owned();
        let message_id = heading.message_id.clone();
        Record {
            trace_id,
            message_id,
            at: clock::now(),
            sender: self.envelope.mail.sender.clone(),
            client: self.peer,
            decisions,
        }
    }

    /// Whether all groups know Junk and the header fields of outbound mail.
    fn is_supported(&self) -> bool {
        let store = &self.commit.smtp.store;
        // A shard that is being added has a low level at first, but gets no mail before it has the directory's.
        if store.store().level(GroupId::DIRECTORY) >= Level::PLACEMENTS && store.supports_screening(GROUP) {
            return true;
        }
        let groups = store.store().levels().groups().len().max(1);
        (0..).take(groups).all(|group| store.supports_screening(GroupId::new(group)))
    }
}

/// The record of a command that a filter has refused.
pub(crate) fn record_of(verdict: &Verdict, id: String, envelope: &Envelope, peer: IpAddr, to: Vec<String>) -> Record {
    let count = u32::try_from(to.len()).unwrap_or(u32::MAX);
    let decisions = vec![Decision { recipients: to.into_iter().take(20).collect(), count, ..verdict.decision() }];
    Record {
        trace_id: id,
        message_id: None,
        at: clock::now(),
        sender: envelope.mail.sender.clone(),
        client: peer,
        decisions,
    }
}
