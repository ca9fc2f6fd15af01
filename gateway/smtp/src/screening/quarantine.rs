//! Commits the quarantined copies of a message.

use securanet_gateway::{
    mail::inspection::Heading,
    model::{
        StoreError, TenantId,
        content::Ingested,
        screening::{Action, Copies, Quarantined, ScreeningCommand, ScreeningReply},
    },
};

use super::{Screening, division::Division, judge::Verdict};
use crate::{
    envelope::Recipient,
    grammar::Reply,
    plan::{self, MessageInfo},
    store_error,
};

impl Screening<'_> {
    /// The reply for these copies. If the quarantine is full, malware is rejected and other mail is deferred.
    pub(super) async fn quarantine(
        &self,
        messages: &[(TenantId, Ingested)],
        info: MessageInfo<'_>,
        division: &mut Division,
        heading: &Heading,
    ) -> Reply {
        let Some((_, first)) = messages.first() else { return store_error::no_commit() };
        let part = &mut division.quarantined;
        let message = Quarantined {
            id: self.quarantine_id(first, &part.recipients),
            record: self.record(heading, part.decisions.clone()),
            author: heading.author.clone(),
            subject: heading.subject.clone(),
            size_bytes: first.message.size_bytes,
        };
        let envelope = self.envelope.with_recipients(std::mem::take(&mut part.recipients));
        let copies = Copies {
            acceptances: plan::acceptances(&envelope, messages, info),
            fields: info.outbound_fields.to_owned(),
        };
        let id = message.id;
        let store = &self.commit.smtp.store;
        let reply = match store.quarantine_for(&envelope.parties()).await {
            Ok(group) => store.screening(group, ScreeningCommand::Quarantine(Box::new((message, copies)))).await,
            Err(error) => Err(error),
        };
        match reply {
            Ok(ScreeningReply::Done) => {
                part.decisions.iter_mut().for_each(|decision| decision.result += &format!("; quarantine id {id:016x}"));
                self.commit.queued()
            }
            Ok(_) | Err(StoreError::NeedsUpgrade { .. }) => {
                tracing::error!(
                    mail = self.commit.id,
                    "quarantine is full or needs an upgrade of all nodes; see `securanet quarantine list`"
                );
                let Some(cause) = division.quarantine_cause.take() else { return store_error::no_commit() };
                let action = if cause.finding.is_abuse { Action::Reject } else { Action::Defer };
                for decision in &mut part.decisions {
                    decision.action = action;
                    decision.policy = "the quarantine is full".to_owned();
                }
                Verdict { action, ..cause }.reply()
            }
            Err(error) => {
                part.decisions.clear();
                self.commit.failed(&error)
            }
        }
    }

    /// The same for a duplicate submission. As for mailboxes, a message without a Message-ID is never a duplicate.
    fn quarantine_id(&self, message: &Ingested, recipients: &[Recipient]) -> u64 {
        let mut hasher = blake3::Hasher::new_derive_key("securanet-mail 1 quarantine");
        hasher.update(if message.message_id.is_some() { &message.duplicate_key.0 } else { self.commit.id.as_bytes() });
        let names = recipients.iter().map(|recipient| recipient.rcpt.recipient.to_string());
        for name in names.chain([self.envelope.mail.sender.to_string()]) {
            hasher.update(name.as_bytes()).update(&[0]);
        }
        let mut id = [0; 8];
        hasher.finalize_xof().fill(&mut id);
        u64::from_be_bytes(id)
    }
}
