//! Forwarding of queued messages for local addresses that forward their mail.
//!
//! Each forwarded message has a key of the recipient's place in the queue, so a repeated attempt is accepted only once.

use securanet_gateway::{
    mail::{
        local_delivery::{ForwardedRecipient, LoopCheck, forwarded_options, forwarding_key, sender_to_look_up},
        srs::Srs,
    },
    model::{
        Command, Reply, StoreError,
        content::Ingested,
        limits::RECIPIENTS_MAX,
        outbound::{Acceptance, Origin, Outbound, OutboundCommand, OutboundReply, Taken},
        queries,
    },
};

use super::{
    job::Verdict,
    local::{Delivery, Found, unexpected_reply, window_full},
};

/// The result of forwarding.
pub(super) enum Sent {
    /// The message was forwarded.
    On,
    /// There was no target, or all of them have already forwarded the message.
    Nowhere,
    /// Forwarding is not possible now.
    Later(Verdict),
}

impl Delivery<'_> {
    /// Forwards the message.
    pub(super) async fn send_on(&mut self, taken: &Taken, found: &Found) -> Result<Sent, StoreError> {
        let onward = &found.onward;
        if onward.is_empty() {
            return Ok(Sent::Nowhere);
        }
        let sender = self.job.head.view.sender.clone();
        // A remote sender with a local sender address is still remote.
        let submitted = self.job.head.view.origin != Origin::Local;
        let is_local = match sender_to_look_up(&sender, submitted) {
            Some(address) => self.is_local(address.domain()).await?,
            None => false,
        };
        let srs = self.srs().await?;
        let now = self.core.now();
        let mut alike: Vec<Vec<ForwardedRecipient>> = Vec::new();
        let routes = self.core.client.exchange_routes_for(onward, self.is_submitted()).await?;
        for to in ForwardedRecipient::all((onward.clone(), routes), &sender, is_local, &srs, now) {
            match alike.iter_mut().find(|others| others[0].sender == to.sender && others[0].by == to.by) {
                Some(others) => others.push(to),
                None => alike.push(vec![to]),
            }
        }
        let mut sent = Sent::Nowhere;
        for to in alike {
            let ingested = self.message(to[0].tenant).await?;
            if matches!(to[0].origin(), Origin::Forward(by) if LoopCheck::of(&ingested).has_forwarded(&by)) {
                continue;
            }
            for to in to.chunks(RECIPIENTS_MAX) {
                let outbound = self.outbound(taken, &ingested, to, found.targets());
                let acceptance = Acceptance { fan_out: Vec::new(), outbound: vec![outbound] };
                let command = match self.job.head.fields.as_str() {
                    "" => OutboundCommand::Accept(Box::new(acceptance)),
                    fields => OutboundCommand::AcceptWithFields(Box::new(acceptance), fields.to_owned()),
                };
                match self.commit(self.job.handle.group, Command::Outbound(command)).await? {
                    Reply::Outbound(OutboundReply::Accepted(_)) => sent = Sent::On,
                    Reply::Outbound(OutboundReply::WindowFull(group)) => return Ok(Sent::Later(window_full(group))),
                    other => return Err(unexpected_reply(&other)),
                }
            }
        }
        Ok(sent)
    }

    fn outbound(&self, taken: &Taken, ingested: &Ingested, to: &[ForwardedRecipient], targets: usize) -> Outbound {
        let view = &self.job.head.view;
        let texts: Vec<String> = to.iter().map(|to| to.to.canonical()).collect();
        let by = to[0].by.canonical();
        let key_of = std::iter::once(by.as_str()).chain(texts.iter().map(String::as_str));
        let recipient =
            |to: &ForwardedRecipient| to.outbound(taken.recipient.notify, taken.recipient.original.clone(), targets);
        Outbound {
            message: ingested.message.clone(),
            sender: to[0].sender.clone(),
            recipients: to.iter().map(recipient).collect(),
            options: forwarded_options(view.options.clone(), to[0].through_list),
            origin: to[0].origin(),
            message_id: view.message_id.clone(),
            trace_id: view.trace_id.clone(),
            hold_until: None,
            duplicate_key: Some(forwarding_key(self.job.handle.group, taken.place, key_of)),
        }
    }

    async fn is_local(&self, domain: &securanet_gateway::model::DomainName) -> Result<bool, StoreError> {
        Ok(self.core.client.read_nearby(queries::domain(domain.clone())).await?.is_some())
    }

    async fn srs(&self) -> Result<Srs, StoreError> {
        Ok(Srs::new(&self.core.client.read_cluster().await?.login_key))
    }
}
