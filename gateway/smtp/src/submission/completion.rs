//! Processes the header of a submitted message: collects it, checks whether the submitter may send as its author, and
//! returns the completed header.

use std::{sync::Arc, time::Duration};

use securanet_gateway::model::{Address, DomainName, StoreError, UnixMillis, limits, sending::SenderPermission};

use super::{
    header::{Additions, Collector, Facts, Header},
    redirect::Redirect,
    sender_not_allowed,
    submitter::Submitter,
};
use crate::{grammar::Reply, store_error, trace};

/// Timeout of all lookups for one header.
const TIMEOUT: Duration = Duration::from_millis(limits::COMMIT_TIMEOUT_MILLIS);

/// A submitted message whose header is not complete yet.
pub(crate) struct Completion {
    collector: Collector,
    submitter: Arc<Submitter>,
    /// Queue ID, also used for a missing Message-ID.
    id: String,
    at: UnixMillis,
}

/// A completed header.
pub(crate) struct Completed {
    /// The header, and the part of the body that was received with it.
    pub(crate) bytes: Vec<u8>,
    /// The header contains non-ASCII bytes.
    pub(crate) has_eight_bit: bool,
    /// The message is redirected for another author ([`super::redirect`]).
    pub(crate) is_redirected: bool,
}

impl Completion {
    pub(crate) fn new(submitter: Arc<Submitter>, id: String, at: UnixMillis) -> Self {
        Self { collector: Collector::default(), submitter, id, at }
    }

    /// Adds message data; returns the completed header once it was received.
    ///
    /// # Errors
    /// The reply that refuses the message.
    pub(crate) async fn push(&mut self, bytes: &[u8]) -> Result<Option<Completed>, Reply> {
        match self.collector.push(bytes)? {
            Some(header) => self.complete(&header).await.map(Some),
            None => Ok(None),
        }
    }

    /// Ends a message that consists of a header only.
    ///
    /// # Errors
    /// The reply that refuses the message.
    pub(crate) async fn finish(mut self) -> Result<Completed, Reply> {
        let header = std::mem::take(&mut self.collector).finish();
        self.complete(&header).await
    }

    async fn complete(&self, header: &Header) -> Result<Completed, Reply> {
        let facts = header.facts()?;
        let additions = match tokio::time::timeout(TIMEOUT, self.additions(&facts)).await {
            Ok(Ok(additions)) => additions?,
            Ok(Err(error)) => {
                tracing::warn!(mail = self.id, %error, "author lookup failed");
                return Err(store_error::of_store(&error));
            }
            Err(_) => return Err(store_error::no_commit()),
        };
        Ok(Completed {
            bytes: header.complete(&additions),
            has_eight_bit: facts.has_eight_bit,
            is_redirected: additions.is_redirected,
        })
    }

    async fn additions(&self, facts: &Facts) -> Result<Result<Additions, Reply>, StoreError> {
        let redirect = Redirect::of(&self.submitter, &facts.resent_from).await?;
        let mut on_behalf = false;
        let mut is_redirected = false;
        for author in &facts.from {
            let permission = self.submitter.right(author).await?;
            match permission {
                SenderPermission::Own | SenderPermission::SendAs => {}
                SenderPermission::OnBehalf => on_behalf = true,
                SenderPermission::Refused if redirect.allows(author).await? => {}
                SenderPermission::Refused => {
                    return Ok(Err(sender_not_allowed(format_args!("{author} (From header)"))));
                }
            }
            is_redirected |= permission != SenderPermission::Own && redirect.is_for(author);
        }
        for sender in facts.sender.iter().filter(|_| !on_behalf) {
            if !self.submitter.may_send_as(sender).await? && !redirect.allows(sender).await? {
                return Ok(Err(sender_not_allowed(format_args!("{sender} (Sender header)"))));
            }
        }
        let me = self.submitter.address();
        // RFC 5322 3.6.2: a message with several authors must have a Sender.
        let needs_sender = on_behalf || !is_redirected && facts.from.len() > 1 && facts.sender.is_empty();
        let domain = self.submitter.sender().domain();
        Ok(Ok(Additions {
            from: facts.from.is_empty().then(|| self.author()),
            sender: needs_sender.then(|| format!("<{me}>")),
            date: (!facts.has_date).then(|| trace::date_time(self.at).to_string()),
            message_id: (!facts.has_message_id).then(|| message_id(&self.id, domain)),
            is_redirected,
        }))
    }

    /// From for a message without one: the envelope sender, with the account's display name if it is the account's own
    /// address.
    fn author(&self) -> String {
        let address: &Address = self.submitter.sender();
        let name = self.submitter.display_name();
        let is_plain = !name.is_empty() && name.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic());
        if !is_plain || address != self.submitter.address() {
            return format!("<{address}>");
        }
        let escaped = name.replace('\\', "\\\\").replace('"', "\\\"");
        format!("\"{escaped}\" <{address}>")
    }
}

fn message_id(id: &str, domain: &DomainName) -> String {
    format!("<{id}@{domain}>")
}
