//! APPEND of one or several messages (RFC 9051 6.3.12, RFC 3502): all or none, the quota included. Also the import of
//! one message, which can be retried. A message that was just submitted and is already in Sent is not stored again
//! ([`sent`]).

use securanet_model::{
    Flags, KeyedHash, MailboxId, Uid,
    account::{AccountReply, AppendMessage, Changed, UidMap, UidSet},
    content::Sealed,
};

use super::{
    change::{Change, Step},
    duplicates,
    emails::{self, Incoming},
    instances::{self, Mailbox},
    keywords::{self, Keywords},
    mailboxes, sent,
};

/// APPEND.
pub(super) fn append(
    change: &mut Change<'_, '_>,
    mailbox: MailboxId,
    messages: &[AppendMessage],
) -> Step<AccountReply> {
    let mut mailbox = Mailbox::open(change, mailbox)?;
    if messages.is_empty() {
        return Ok(AccountReply::Uids(UidMap::default()));
    }
    let no_prefix = Sealed::plain(1, Vec::new());
    let incoming = |each| incoming(each, &no_prefix);
    let mut here = Vec::with_capacity(messages.len());
    for each in messages {
        here.push(sent::copy_of(change, mailbox.id, &each.message)?);
    }
    let new = messages.iter().zip(&here).filter(|(_, here)| here.is_none());
    emails::check_quota(change, &new.map(|(each, _)| incoming(each)).collect::<Vec<_>>())?;
    let row = mailboxes::row(change, mailbox.id)?;
    let mut map = UidMap { uid_validity: Some(row.uid_validity), ..UidMap::default() };
    let mut keywords = Keywords::of(mailbox.id);
    let mut changed = false;
    for (each, here) in messages.iter().zip(here) {
        keywords::check(&each.flags)?;
        if let Some(uid) = here {
            changed |= add_flags(change, &mut mailbox, &mut keywords, uid, &each.flags)?;
            map.to.push(uid);
            continue;
        }
        changed = true;
        let flags = keywords.spell(change, &each.flags)?;
        let email = emails::create(change, incoming(each))?;
        map.to.push(mailbox.add_instance(change, email, incoming(each).size_bytes(), flags)?);
    }
    if changed {
        keywords.close(change);
        mailbox.close(change);
    }
    Ok(AccountReply::Uids(map))
}

/// Adds missing flags to an existing message. Returns whether any were missing.
fn add_flags(
    change: &mut Change<'_, '_>,
    mailbox: &mut Mailbox,
    keywords: &mut Keywords,
    uid: Uid,
    more: &Flags,
) -> Step<bool> {
    let found = instances::all(&change.tx.view(), change.keys, mailbox.id, &UidSet::from_uids([uid]))?;
    let Some((_, before)) = found.into_iter().next() else { return Ok(false) };
    let flags = keywords.spell(change, &before.flags.clone().plus(more))?;
    if flags == before.flags {
        return Ok(false);
    }
    keywords::check(&flags)?;
    mailbox.flag(change, uid, &before, flags);
    change.log(Changed::EmailUpdated(before.email));
    Ok(true)
}

/// Imports a message once per key: it is skipped if it was imported or delivered under that key within the window.
pub(super) fn import(
    change: &mut Change<'_, '_>,
    mailbox: MailboxId,
    message: &AppendMessage,
    key: &KeyedHash,
) -> Step<AccountReply> {
    Mailbox::open(change, mailbox)?;
    if duplicates::is_duplicate(&change.tx.view(), change.keys, change.stamp, key)? {
        return Ok(AccountReply::Uids(UidMap::default()));
    }
    duplicates::record(change.tx, change.keys, change.stamp, key)?;
    append(change, mailbox, std::slice::from_ref(message))
}

fn incoming<'m>(message: &'m AppendMessage, no_prefix: &'m Sealed) -> Incoming<'m> {
    Incoming { message: &message.message, prefix: no_prefix, prefix_size_bytes: 0 }
}
