//! Emails: a message is stored once per account and counts once in the quota, whatever the number of its mailboxes.
//!
//! An email is created with its first instance, and never changes. After its last one it is deleted mail ([`deleted`]).
//! It is destroyed together with its content, the references to its blobs and its thread keys.

use std::collections::BTreeMap;

use securanet_model::{
    BlobId, EmailId, MailboxId, Uid,
    account::{AccountRefusal, Changed},
    content::{NewMessage, Sealed},
};

use super::{
    change::{Change, Step},
    deleted, instances,
    records::{EmailContentOut, EmailHead, EmailOut, Instance, Used},
    tables::AccountKeys,
    threads,
};
use crate::{
    EngineError,
    keys::Table,
    reachability::{self, Owner},
    tx::Tx,
};

/// A message for one account.
#[derive(Clone, Copy)]
pub(super) struct Incoming<'m> {
    pub(super) message: &'m NewMessage,
    /// The recipient's own header fields.
    pub(super) prefix: &'m Sealed,
    pub(super) prefix_size_bytes: u64,
}

impl Incoming<'_> {
    /// Size of prefix and message in bytes.
    pub(super) fn size_bytes(&self) -> u64 {
        self.message.size_bytes.saturating_add(self.prefix_size_bytes)
    }

    fn used(&self) -> Used {
        Used { bytes: self.size_bytes(), messages: 1 }
    }
}

/// Refuses messages that exceed the account's quota.
pub(super) fn check_quota(change: &Change<'_, '_>, incoming: &[Incoming<'_>]) -> Step<()> {
    let more = incoming.iter().fold(Used::default(), |sum, each| sum.plus(each.used()));
    if change.row.used.fits(more, change.row.quota) { Ok(()) } else { Err(AccountRefusal::OverQuota.into()) }
}

/// Stores a message. The caller then adds it to a mailbox.
pub(super) fn create(change: &mut Change<'_, '_>, incoming: Incoming<'_>) -> Result<EmailId, EngineError> {
    let message = incoming.message;
    let email = change.next_email();
    let (thread, thread_keys) = threads::join(change, email, &message.thread_keys)?;
    let head = EmailHead {
        thread,
        size_bytes: incoming.size_bytes(),
        prefix_size_bytes: incoming.prefix_size_bytes,
        internal_date: message.internal_date.unwrap_or(change.stamp),
        blobs: u32::try_from(message.blobs.len()).unwrap_or(u32::MAX),
        thread_keys,
    };
    let content = EmailContentOut { prefix: incoming.prefix, recipe: &message.recipe };
    change.tx.put_record(change.keys.email(Table::EmailContent, email), &content);
    change.tx.put_record(change.keys.email(Table::Email, email), &EmailOut { head, summary: &message.summary });
    if !message.blobs.is_empty() {
        let blobs: Vec<BlobId> = message.blobs.iter().map(|blob| blob.id).collect();
        change.tx.put_record(change.keys.email(Table::EmailBlobs, email), &blobs);
        let owner = Owner::Email(change.keys.account(), email);
        blobs.iter().for_each(|blob| reachability::add(change.tx, blob, owner));
    }
    change.row.used = change.row.used.plus(incoming.used());
    change.log(Changed::EmailCreated(email));
    Ok(email)
}

/// Logs the removal of instances from a mailbox, whose row must still exist. The emails without any instance left are
/// retained as deleted mail, or destroyed if the group does not retain any.
pub(super) fn after_removal(
    change: &mut Change<'_, '_>,
    mailbox: MailboxId,
    gone: &[(Uid, Instance)],
) -> Result<(), EngineError> {
    let distinct: BTreeMap<EmailId, &Instance> = gone.iter().map(|(_, instance)| (instance.email, instance)).collect();
    let mut last_instances = Vec::with_capacity(distinct.len());
    for (email, instance) in distinct {
        if instances::of_email(&change.tx.view(), change.keys, email, 1)?.is_empty() {
            last_instances.push(instance);
        } else {
            change.log(Changed::EmailUpdated(email));
        }
    }
    if !last_instances.is_empty() && crate::deleted::is_started(&change.tx.view())? {
        return deleted::retain(change, mailbox, &last_instances);
    }
    for instance in last_instances {
        let head = destroy(change.tx, change.keys, instance.email)?;
        change.row.used = change.row.used.minus(Used { bytes: head.size_bytes, messages: 1 });
        change.log(Changed::EmailDestroyed(instance.email));
    }
    Ok(())
}

/// Deletes the rows of an email without instances, its references to blobs and its thread keys.
pub(super) fn destroy(tx: &mut Tx<'_>, keys: AccountKeys, email: EmailId) -> Result<EmailHead, EngineError> {
    let key = keys.email(Table::Email, email);
    let head: EmailHead = tx.get_record(&key)?.ok_or_else(|| missing(keys, email))?;
    tx.delete(key);
    tx.delete(keys.email(Table::EmailContent, email));
    if head.blobs > 0 {
        let key = keys.email(Table::EmailBlobs, email);
        let blobs: Vec<BlobId> = tx.get_record(&key)?.ok_or_else(|| missing(keys, email))?;
        let owner = Owner::Email(keys.account(), email);
        blobs.iter().for_each(|blob| reachability::remove(tx, blob, owner));
        tx.delete(key);
    }
    threads::leave(tx, keys, &head.thread_keys)?;
    Ok(head)
}

pub(super) fn missing(keys: AccountKeys, email: EmailId) -> EngineError {
    EngineError::Inconsistent(format!("account {}: email {email} lacks a row", keys.account()))
}
