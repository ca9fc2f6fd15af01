//! Makes the changes of milters to the envelope and the body of a received message.
//!
//! If the envelope cannot be changed as requested, none of it is: the client tries again if that can help, and else the
//! message goes into quarantine for its original recipients.

use std::time::Duration;

use securanet_gateway::{
    mail::inspection::{Edits, EnvelopeChange, Finding, Rule},
    model::{
        Address, GroupId, StoreError, TenantId,
        content::{HeaderChange, Ingested},
        directory::ForwardingTarget,
        queries,
        screening::Action,
    },
    store::origin::Origin,
};
use tokio::time::timeout;

use crate::{
    commit::Commit,
    envelope::{Accepted, Envelope},
    grammar::{Command, ForwardPath, MailFrom, RcptTo, Reply, command},
    incoming::{PIECE_BYTES, ReceivedMessage, Stored},
    store_error,
};

/// Time to resolve all added recipients, and time to write a message to the store again.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Makes the changes to one message.
pub(super) struct Editor<'a> {
    pub(super) commit: &'a Commit<'a>,
    /// The client that memory is counted against.
    pub(super) origin: Origin,
    /// The client is the Exchange of a source.
    pub(super) is_exchange: bool,
}

/// An envelope that milters have changed.
pub(super) struct Edited {
    pub(super) envelope: Envelope,
    /// For each of its recipients, the position in the client's envelope; `None` if a milter has added it.
    origins: Vec<Option<usize>>,
}

/// A recipient while the changes are made.
struct Entry<'a> {
    rcpt: RcptTo,
    origin: Option<usize>,
    /// The filter that has added it.
    filter: &'a str,
}

/// Why the envelope stays as it is.
enum Obstacle {
    Temporary(Reply),
    Permanent(Finding),
}

impl Obstacle {
    fn permanent(filter: &str, cause: &str) -> Self {
        let rule = Rule::Fixed(Action::Quarantine, Edits::NOT_MADE);
        Self::Permanent(Finding::new(filter, &format!("changes not made: {cause}"), rule))
    }

    /// The envelope does not take a recipient, and would not at another attempt.
    fn of_recipient(entry: &Entry<'_>, reply: &Reply) -> Self {
        Self::permanent(entry.filter, &format!("recipient <{}>: {}", entry.rcpt.recipient, reply.text()))
    }
}

impl Edited {
    /// The replies for the client's recipients in LMTP, from those for the changed envelope. The failure of an added
    /// recipient has no reply of its own, so the client must send the message again for the others.
    pub(super) fn replies_for(&self, original: &Envelope, replies: &[Reply], queued: &Reply) -> Vec<Reply> {
        let added = self.origins.iter().zip(replies).filter(|(origin, _)| origin.is_none());
        let failure =
            added.map(|(_, reply)| reply).filter(|reply| !reply.is_positive()).min_by_key(|reply| reply.code());
        let mut all = vec![failure.unwrap_or(queued).clone(); original.recipients.len()];
        for (origin, reply) in self.origins.iter().zip(replies) {
            let Some(at) = *origin else { continue };
            all[at] = match failure {
                Some(_) if reply.is_positive() => {
                    Reply::new(451, (3, 0), "Not stored for all recipients, try again later")
                }
                _ => reply.clone(),
            };
        }
        all
    }
}

impl Editor<'_> {
    /// Returns the message for the commit, and its envelope if that is changed.
    ///
    /// # Errors
    /// The reply that defers the message.
    pub(super) async fn follow(
        &self,
        envelope: &Envelope,
        mut received: ReceivedMessage,
    ) -> Result<(ReceivedMessage, Option<Edited>), Reply> {
        let mut edited = None;
        if !received.edits.envelope.is_empty() {
            let editing = timeout(TIMEOUT, self.edit_envelope(envelope, &received.edits)).await;
            match editing.map_err(|_| store_error::no_commit())? {
                Ok(made) => edited = Some(made),
                Err(Obstacle::Temporary(reply)) => return Err(reply),
                Err(Obstacle::Permanent(finding)) => received.report.findings.insert(0, finding),
            }
            for (filter, change) in &received.edits.envelope {
                tracing::info!(
                    mail = self.commit.id,
                    filter,
                    ?change,
                    is_made = edited.is_some(),
                    "milter changes envelope"
                );
            }
        }
        let present = edited.as_ref().map_or(envelope, |edited| &edited.envelope);
        let tenants = &present.tenants;
        if received.edits.is_body_replaced || tenants.len() > envelope.tenants.len() {
            let group =
                present.content_group().or_else(|| envelope.content_group()).ok_or_else(store_error::no_commit)?;
            let changes = received.stored.changes.clone();
            let mut messages = self.commit.finish(std::mem::take(&mut received.stored)).await?;

            for &tenant in tenants {
                match messages.iter_mut().find(|(of, _)| *of == tenant) {
                    // A milter may write another body at each attempt, so a duplicate is recognised by the client's.
                    Some((_, message)) if received.edits.is_body_replaced => {
                        let new = self.store_again(group, tenant, &received.trace, &received.edits, &changes).await?;
                        *message = Ingested { duplicate_key: message.duplicate_key, ..new };
                    }
                    Some(_) => {}
                    None => messages.push((
                        tenant,
                        self.store_again(group, tenant, &received.trace, &received.edits, &changes).await?,
                    )),
                }
            }
            received.stored.finished = messages;
        }
        received.edits.content = None;
        Ok((received, edited))
    }

    /// Stores the content that the filters have held. One copy at a time fits into the client's share of the store's memory.
    async fn store_again(
        &self,
        group: GroupId,
        tenant: TenantId,
        trace: &[u8],
        edits: &Edits,
        changes: &[HeaderChange],
    ) -> Result<Ingested, Reply> {
        let content = edits.content.as_ref().ok_or_else(store_error::no_commit)?;
        let size_bytes = content.iter().map(|piece| piece.len() as u64).sum();
        let writing = async {
            let store = self.commit.smtp.store.store();
            let mut sink =
                store.put_in(group, Some(&self.origin), tenant, trace.to_vec(), Some(size_bytes), false).await?;
            for piece in content {
                for bytes in piece.chunks(PIECE_BYTES) {
                    sink.write(bytes).await?;
                }
            }
            Ok(sink)
        };
        let sink = timeout(TIMEOUT, writing).await.unwrap_or(Err(StoreError::Busy));
        let sinks = vec![(tenant, sink.map_err(|error| self.commit.failed(&error))?)];
        let mut finished =
            self.commit.finish(Stored { sinks, changes: changes.to_vec(), finished: Vec::new() }).await?;
        finished.pop().map(|(_, message)| message).ok_or_else(store_error::no_commit)
    }

    async fn edit_envelope(&self, original: &Envelope, edits: &Edits) -> Result<Edited, Obstacle> {
        let (mail, entries) = changed(original, edits)?;
        let is_sender_changed = mail.sender != original.mail.sender;
        let mut edited = Edited { envelope: original.with_recipients(Vec::new()), origins: Vec::new() };
        edited.envelope.mail = mail;
        for mut entry in entries {
            if edited.origins.len() == self.commit.smtp.settings.recipients_allowed() {
                return Err(Obstacle::permanent(entry.filter, "too many recipients"));
            }
            let known = entry.origin.map(|at| &original.recipients[at].accepted);
            // The sender of a forwarded copy is derived from that of the message.
            let accepted = match known.filter(|known| !is_sender_changed || known.onward().is_empty()) {
                Some(known) => known.clone(),
                None => match self.resolve_added(original, &entry.rcpt, &edited.envelope.mail).await {
                    Ok(accepted) => accepted,
                    Err(reply) if reply.is_permanent() => return Err(Obstacle::of_recipient(&entry, &reply)),
                    Err(reply) => return Err(Obstacle::Temporary(reply)),
                },
            };
            if entry.origin.is_none() {
                edited.envelope.added.push(entry.rcpt.recipient.clone());
                let held = self.commit.smtp.member_limit.reserve(&self.origin, accepted.target_count());
                edited.envelope.held.extend(held.map_err(Obstacle::Temporary)?);
                let submitter = original.submitter.as_deref();
                let recipients = &self.commit.smtp.recipients;
                let mail = &edited.envelope.mail;
                entry.rcpt.notify = recipients.allowed_notify(&entry.rcpt, mail, submitter, self.is_exchange).await;
            }
            edited
                .envelope
                .add(entry.rcpt.clone(), accepted)
                .map_err(|reply| Obstacle::of_recipient(&entry, &reply))?;
            if edits.content.is_none() && edited.envelope.tenants.len() > original.tenants.len() {
                return Err(Obstacle::permanent(entry.filter, "the message was not held for another tenant"));
            }
            edited.origins.push(entry.origin);
        }
        Ok(edited)
    }

    /// Resolves a recipient as RCPT would. The administrator's milter may also send received mail to an outside address,
    /// which the client may not: that copy is forwarded by the first recipient.
    async fn resolve_added(&self, original: &Envelope, rcpt: &RcptTo, mail: &MailFrom) -> Result<Accepted, Reply> {
        let recipients = &self.commit.smtp.recipients;
        let submitter = original.submitter.as_deref();
        if let (ForwardPath::Address(address), None) = (&rcpt.recipient, submitter) {
            let domain = self.commit.smtp.store.read_nearby(queries::domain(address.domain().clone())).await;
            if domain.map_err(|error| store_error::of_store(&error))?.is_none()
                && let Some(target) = forwarded_by_first(original, address)
            {
                let onward = recipients.forwarded_recipients(vec![target], &mail.sender, false).await;
                let onward = onward.map_err(|error| store_error::of_store(&error))?;
                return Ok(Accepted::Local { accounts: Vec::new(), onward, role: true });
            }
        }
        recipients.admit(rcpt, mail, submitter, self.is_exchange).await
    }
}

/// The sender and the recipients after all changes.
fn changed<'a>(original: &Envelope, edits: &'a Edits) -> Result<(MailFrom, Vec<Entry<'a>>), Obstacle> {
    let last_filter = edits.envelope.last().map_or("", |(filter, _)| filter.as_str());
    let kept = original.recipients.iter().enumerate();
    let kept = kept.map(|(at, one)| Entry { rcpt: one.rcpt.clone(), origin: Some(at), filter: last_filter });
    let key = |entry: &Entry<'_>| format!("<{}>", entry.rcpt.recipient).to_lowercase();
    let mut entries: Vec<_> = kept.map(|entry| (key(&entry), entry)).collect();
    let mut mail = original.mail.clone();
    for (filter, change) in &edits.envelope {
        let invalid = |argument| Obstacle::permanent(filter, &format!("invalid address {argument}"));
        match change {
            EnvelopeChange::Sender(argument) => {
                let utf8 = if argument.is_ascii() || argument.contains(" SMTPUTF8") { "" } else { " SMTPUTF8" };
                let line = format!("MAIL FROM:{argument}{utf8}");
                let Ok(Command::Mail(new)) = command::parse(line.as_bytes()) else { return Err(invalid(argument)) };
                mail.sender = new.sender;
                mail.utf8 |= new.utf8;
                mail.ret = new.ret.or(mail.ret);
                mail.envelope_id = new.envelope_id.or(mail.envelope_id);
            }
            EnvelopeChange::AddRecipient(argument) => {
                let line = format!("RCPT TO:{argument}");
                let Ok(Command::Rcpt(rcpt)) = command::parse(line.as_bytes()) else { return Err(invalid(argument)) };
                mail.utf8 |= rcpt.has_utf8;
                let entry = Entry { rcpt: *rcpt, origin: None, filter };
                let added = key(&entry);
                if entries.iter().all(|(known, _)| *known != added) {
                    entries.push((added, entry));
                }
            }
            EnvelopeChange::RemoveRecipient(argument) => {
                let removed = argument.to_lowercase();
                entries.retain(|(known, _)| *known != removed);
            }
        }
    }
    if entries.is_empty() {
        // Like a message that a milter discards: acknowledged mail is never dropped.
        let rule = Rule::Fixed(Action::Quarantine, "decision of the filter");
        return Err(Obstacle::Permanent(Finding::new(last_filter, "all recipients removed", rule)));
    }
    Ok((mail, entries.into_iter().map(|(_, entry)| entry).collect()))
}

fn forwarded_by_first(envelope: &Envelope, address: &Address) -> Option<ForwardingTarget> {
    let first = &envelope.recipients.first()?.accepted;
    let of_account = first.accounts().first().map(|account| (&account.address, account.tenant, account.group));
    let (by, tenant, group) =
        of_account.or_else(|| first.onward().first().map(|one| (&one.by, one.tenant, one.group)))?;
    let address = address.clone();
    let by = by.clone();
    Some(ForwardingTarget { address, by, tenant, group, through_list: false, list_owner: None })
}
