//! The copies of a message for accounts.
//!
//! An account that several recipients expand to gets one copy, with the folder and Delivered-To of the first.

use std::{
    collections::{HashMap, HashSet},
    fmt::Display,
};

use securanet_model::{
    AccountId, GroupId, KeyedHash, ReversePath, TenantId,
    account::AccountRef,
    content::{Ingested, Sealed},
    delivery::{DeliverTo, QuotaRule},
    directory::LocalRecipient,
    outbound::RecipientId,
};

use super::keys;

/// Format version of a recipient's prefix in its [`Sealed`]: plain bytes.
const PREFIX_FORMAT: u8 = 1;

/// The field that marks a copy as spam, for the rules of mail programs and of other servers.
pub const SPAM_FIELD: &str = "X-Spam-Flag: YES\r\n";

/// Where a message comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Source<'a> {
    /// SMTP or submission. One reply covers all recipients, so a quota can refuse the message only if there is one.
    Smtp {
        /// The queue ID.
        id: &'a str,
        /// Number of accepted recipients.
        recipients: usize,
    },
    /// LMTP: each recipient has its own reply.
    Lmtp {
        /// The queue ID.
        id: &'a str,
    },
    /// One recipient of a message in the outbound queue.
    Queue {
        /// The group of the queue.
        group: GroupId,
        /// The recipient in it.
        place: RecipientId,
    },
    /// A DSN. It goes to INBOX, also of a full account. It is stored once for all tenants, and needs no duplicate key,
    /// because it is committed together with the record that it was sent.
    Report,
}

/// A resolved local address.
#[derive(Clone, Copy)]
pub struct Recipient<'a> {
    /// The address as the sender wrote it.
    pub address: &'a dyn Display,
    /// Its accounts.
    pub accounts: &'a [LocalRecipient],
    /// Whether it has a [`super::quota_account`].
    pub has_quota: bool,
}

/// The copies of one message, numbered from 0.
pub struct Copies<'a> {
    pub(super) source: Source<'a>,
    pub(super) sender: &'a ReversePath,
    pub(super) messages: &'a [(TenantId, Ingested)],
    pub(super) copies: Vec<AccountCopy>,
    by_account: HashMap<AccountId, usize>,
    /// Header fields that all copies get after their own.
    fields: &'a str,
    spam: Option<&'a HashSet<AccountId>>,
}

pub(super) struct AccountCopy {
    pub(super) group: GroupId,
    /// The tenant whose content it uses.
    pub(super) tenant: TenantId,
    pub(super) quota: QuotaRule,
    pub(super) to: DeliverTo,
}

impl<'a> Copies<'a> {
    /// Begins the plan of a message that was stored once for each tenant of its accounts.
    #[must_use]
    pub fn new(source: Source<'a>, sender: &'a ReversePath, messages: &'a [(TenantId, Ingested)]) -> Self {
        Self { source, sender, messages, copies: Vec::new(), by_account: HashMap::new(), fields: "", spam: None }
    }

    /// Gives all copies these header fields, each with its CRLF.
    #[must_use]
    pub fn with_fields(self, fields: &'a str) -> Self {
        Self { fields, ..self }
    }

    /// Marks the copies of these accounts as spam.
    #[must_use]
    pub fn with_spam(self, spam: Option<&'a HashSet<AccountId>>) -> Self {
        Self { spam, ..self }
    }

    /// Adds a recipient; returns the numbers of its copies.
    pub fn add(&mut self, recipient: Recipient<'_>) -> Vec<usize> {
        let mut numbers = Vec::with_capacity(recipient.accounts.len());
        for account in recipient.accounts {
            let number = *self.by_account.entry(account.account).or_insert(self.copies.len());
            if number == self.copies.len() {
                self.copies.push(self.copy(recipient, account));
            }
            numbers.push(number);
        }
        numbers
    }

    /// Number of copies.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.copies.len()
    }

    fn copy(&self, recipient: Recipient<'_>, account: &LocalRecipient) -> AccountCopy {
        // RFC 5321 3.9.2: the owner of a mailing list becomes the envelope sender. The null sender is kept.
        let owner = account.list_owner.clone().filter(|_| *self.sender != ReversePath::Null).map(ReversePath::Address);
        let mut prefix = recipient_prefix(owner.as_ref().unwrap_or(self.sender), &recipient.address);
        prefix.extend_from_slice(self.fields.as_bytes());
        if self.spam.is_some_and(|spam| spam.contains(&account.account)) {
            prefix.extend_from_slice(SPAM_FIELD.as_bytes());
        }
        let to = deliver_to(account, &prefix, self.duplicate_key(account));
        let (tenant, to) = match (self.source, self.messages) {
            (Source::Report, [(tenant, _)]) => (*tenant, DeliverTo { folder: None, ..to }),
            _ => (account.tenant, to),
        };
        AccountCopy { group: account.group, tenant, quota: self.quota_rule(recipient), to }
    }

    const fn quota_rule(&self, recipient: Recipient<'_>) -> QuotaRule {
        let can_refuse = match self.source {
            Source::Smtp { recipients, .. } => recipients == 1,
            Source::Lmtp { .. } | Source::Queue { .. } => true,
            Source::Report => false,
        };
        if can_refuse && recipient.has_quota { QuotaRule::Enforced } else { QuotaRule::Admitted }
    }

    /// With a Message-ID the key identifies the submission, on whichever way it arrives; otherwise only this delivery.
    fn duplicate_key(&self, to: &LocalRecipient) -> Option<KeyedHash> {
        let message = self.messages.iter().find(|(tenant, _)| *tenant == to.tenant);
        let submission = message.and_then(|(_, message)| keys::duplicate_key(message, self.sender, to.account));
        match self.source {
            Source::Report => None,
            _ if submission.is_some() => submission,
            Source::Smtp { id, .. } | Source::Lmtp { id } => Some(keys::once_key(id, to.account)),
            Source::Queue { group, place } => Some(keys::queued_delivery_key(group, place, to.account)),
        }
    }
}

/// The header fields per recipient, which precede Received (RFC 5321 4.4).
pub fn recipient_prefix(sender: &ReversePath, delivered_to: &impl Display) -> Vec<u8> {
    format!("Return-Path: {sender}\r\nDelivered-To: {delivered_to}\r\n").into_bytes()
}

/// The delivery to one account, with its own header fields.
#[must_use]
pub fn deliver_to(account: &LocalRecipient, prefix: &[u8], duplicate_key: Option<KeyedHash>) -> DeliverTo {
    DeliverTo {
        account: AccountRef { id: account.account, epoch: account.epoch },
        folder: account.folder.clone(),
        prefix: Sealed::plain(PREFIX_FORMAT, prefix.to_vec()),
        prefix_size_bytes: prefix.len() as u64,
        duplicate_key,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recipient_prefix_has_return_path_and_delivered_to() {
        let fields = recipient_prefix(&ReversePath::Null, &"postmaster");
        assert_eq!(fields, b"Return-Path: <>\r\nDelivered-To: postmaster\r\n");
    }
}
