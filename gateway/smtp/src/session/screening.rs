//! Passes MAIL, RCPT and DATA to the filters, and counts submitted mail against the limits of all gateways.

use std::{convert::Infallible, net::SocketAddr, time::Duration};

use securanet_gateway::{
    mail::inspection::{Circumstances, Filtering, Opening, RefusedRecipient, Stage},
    model::protection::Activity,
    store::client::request_id,
};

use super::{
    conversation::Conversation,
    state::{Greeted, State},
};
use crate::{
    envelope::{Accepted, Envelope},
    grammar::{Body, ForwardPath, MailFrom, RcptTo, Reply},
    screening::{self, judge::Verdict},
    submission::rate_limited,
};

/// A session that waits longer, for a command or for a limit, keeps no connection to a milter: there are only a few.
const FILTER_PATIENCE: Duration = Duration::from_secs(2);

impl Conversation {
    /// Checks a transaction that MAIL has begun; a refusal ends it.
    pub(super) async fn screen_mail(&mut self, state: State, reply: Reply) -> (State, Reply) {
        let State::Transaction(mut transaction) = state else { return (state, reply) };
        let envelope = &mut transaction.envelope;
        let helo = transaction.client.name.as_str();
        envelope.filtering = self.smtp.filters.as_ref().and_then(|filters| {
            filters.begin(Opening {
                listener: self.listener.name.clone(),
                peer: SocketAddr::new(self.peer, self.ends.0),
                local: self.ends.1,
                helo: helo.to_owned(),
                tls: self.io.tls().map(|tls| (tls.version.to_owned(), tls.cipher.clone())),
                sender: envelope.mail.sender.clone(),
                user: envelope.submitter.as_ref().map(|by| (by.address().to_string(), by.address().domain().clone())),
            })
        });
        if let Some(filtering) = &mut envelope.filtering {
            filtering.prepare(self.circumstances(&envelope.mail));
        }
        let refusal = match self.admit_activity(envelope, Activity::Messages).await {
            true => self.pass(envelope, Stage::Mail).await,
            false => Some(rate_limited("messages")),
        };
        match refusal {
            Some(refusal) => (Greeted::idle(transaction.client), refusal),
            None => (State::Transaction(transaction), reply),
        }
    }

    /// At MAIL, so that the limits and the inspection do not wait for a round trip of their own.
    pub(super) fn prefetch_settings(&self) {
        if let Some(protection) = &self.smtp.protection {
            protection.prefetch_settings();
        }
    }

    fn circumstances(&self, mail: &MailFrom) -> Circumstances {
        let mut circumstances = Circumstances::default();
        circumstances.is_relayed = self.is_relay();
        circumstances.message_size_bytes_max = Some(self.smtp.settings.message_size_bytes_max);
        let parameters = &mut circumstances.parameters;
        parameters.extend(mail.size_bytes.map(|bytes| format!("SIZE={bytes}")));
        parameters.extend((mail.body == Body::EightBitMime).then(|| "BODY=8BITMIME".to_owned()));
        parameters.extend(mail.utf8.then(|| "SMTPUTF8".to_owned()));
        circumstances
    }

    /// Checks a recipient after it was resolved.
    pub(super) async fn screen_recipient(
        &mut self,
        envelope: &mut Envelope,
        rcpt: &RcptTo,
        admitted: Result<Accepted, Reply>,
    ) -> Result<Accepted, Reply> {
        if let (Some(filtering), Err(reply)) = (&mut envelope.filtering, &admitted) {
            let address = rcpt.recipient.to_string();
            let text = reply.text().to_owned();
            filtering.note_refused(RefusedRecipient { address, status: reply.status(), text }).await;
        }
        let accepted = admitted.inspect_err(|reply| {
            if reply.status() == "5.1.1" {
                self.note(envelope, Activity::UnknownRecipients);
            }
        })?;
        if !self.admit_activity(envelope, Activity::Recipients).await {
            return Err(rate_limited("recipients"));
        }
        if envelope.filtering.is_some() {
            let domain =
                if let ForwardPath::Address(address) = &rcpt.recipient { Some(address.domain().clone()) } else { None };
            let stage = Stage::Recipient(rcpt.recipient.to_string(), domain);
            self.pass_for(envelope, stage, Some(&accepted)).await.map_or(Ok(()), Err)?;
        }
        if matches!(accepted, Accepted::Remote { .. }) {
            self.note(envelope, Activity::ExternalRecipients);
        }
        Ok(accepted)
    }

    /// Passes a command to the filters; returns the reply if one refuses it.
    pub(super) async fn pass(&mut self, envelope: &mut Envelope, stage: Stage) -> Option<Reply> {
        self.pass_for(envelope, stage, None).await
    }

    /// `recipient`: that of RCPT, which is not in the envelope yet.
    async fn pass_for(&mut self, envelope: &mut Envelope, stage: Stage, recipient: Option<&Accepted>) -> Option<Reply> {
        let verdict = Verdict::of_filter(envelope.filtering.as_mut()?.stage(stage.clone()).await?);
        let all = || envelope.recipients.iter().map(|recipient| recipient.rcpt.recipient.to_string()).collect();
        let (id, to) = match stage {
            Stage::Mail => (request_id().to_string(), Vec::new()),
            Stage::Recipient(address, _) => (request_id().to_string(), vec![address]),
            Stage::Data(id) => (id, all()),
        };
        let reply = verdict.reply();
        // Without a Message-ID, only this id finds the record.
        let reply = reply.clone().with_text(format!("{} (id {id})", reply.text()));
        if let Some(protection) = &self.smtp.protection {
            let parties = recipient.map_or_else(|| envelope.parties(), |one| envelope.parties_among([one]));
            protection.record_for(parties, screening::record_of(&verdict, id, envelope, self.peer, to));
        }
        Some(reply)
    }

    /// Whether the account is below its limit. It may wait for this gateway's next share of the limit.
    async fn admit_activity(&mut self, envelope: &mut Envelope, activity: Activity) -> bool {
        let account = envelope.submitter.as_ref().and_then(|submitter| submitter.account());
        let (Some(protection), Some(account)) = (&self.smtp.protection, account) else { return true };
        tokio::select! {
            biased;
            is_admitted = protection.admit(account.id, account.domain, activity) => is_admitted,
            never = pause_later(envelope.filtering.as_mut()) => match never {},
        }
    }

    fn note(&self, envelope: &Envelope, activity: Activity) {
        let account = envelope.submitter.as_ref().and_then(|submitter| submitter.account());
        if let (Some(protection), Some(account)) = (&self.smtp.protection, account) {
            protection.note(account.id, Some(account.domain), activity);
        }
    }
}

/// Frees the connections to milters once the session has waited for a while; never returns.
pub(super) async fn pause_filters(state: &mut State) -> Infallible {
    let filtering = if let State::Transaction(open) = state { open.envelope.filtering.as_mut() } else { None };
    pause_later(filtering).await
}

async fn pause_later(filtering: Option<&mut Box<dyn Filtering>>) -> Infallible {
    if let Some(filtering) = filtering {
        tokio::time::sleep(FILTER_PATIENCE).await;
        filtering.pause();
    }
    std::future::pending().await
}
