//! COPY (RFC 9051 6.4.7) and MOVE (RFC 6851): all messages or none.
//!
//! Both change only instances: no new email is stored, and the quota does not change. COPY has its own limit on the
//! number of instances. Copying a message into the mailbox that it is in creates another instance; moving it there
//! gives it a new UID. Flags and internal date stay the same, the saved date is the time of the command (RFC 8514).

use securanet_model::{
    MailboxId, Uid,
    account::{AccountReply, Changed, UidMap, UidSet},
    level::Level,
};

use super::{
    change::{Change, Step},
    copies,
    instances::{self, Mailbox},
    junk,
    keywords::Keywords,
    mailboxes,
    records::Instance,
};
use crate::level;

/// COPY.
pub(super) fn copy_messages(
    change: &mut Change<'_, '_>,
    from: MailboxId,
    uids: &UidSet,
    to: MailboxId,
) -> Step<AccountReply> {
    let _source = Mailbox::open(change, from)?;
    let target = Mailbox::open(change, to)?;
    let found = instances::all(&change.tx.view(), change.keys, from, uids)?;
    // In groups of the first level the leader checks the limit before it proposes the command, because replicas of the
    // first release apply it without a limit.
    if level::level(&change.tx.view())? >= Level::COPY_STEPS {
        copies::check_limit(change, found.len() as u64)?;
    }
    junk::train(change, from, to, found.iter().map(|(_, instance)| instance.email))?;
    Ok(AccountReply::Uids(add_instances(change, found, target)?))
}

/// MOVE.
pub(super) fn move_messages(
    change: &mut Change<'_, '_>,
    from: MailboxId,
    uids: &UidSet,
    to: MailboxId,
) -> Step<AccountReply> {
    let mut source = Mailbox::open(change, from)?;
    Mailbox::open(change, to)?;
    let found = instances::all(&change.tx.view(), change.keys, from, uids)?;
    if found.is_empty() {
        return Ok(AccountReply::Uids(UidMap::default()));
    }
    junk::train(change, from, to, found.iter().map(|(_, instance)| instance.email))?;
    source.remove_instances(change, &found)?;
    source.close(change);
    // Opened after the source is closed, because it may be the same mailbox.
    let target = Mailbox::open(change, to)?;
    Ok(AccountReply::Uids(add_instances(change, found, target)?))
}

/// Adds instances of these messages to the target.
pub(super) fn add_instances(
    change: &mut Change<'_, '_>,
    found: Vec<(Uid, Instance)>,
    mut target: Mailbox,
) -> Step<UidMap> {
    if found.is_empty() {
        return Ok(UidMap::default());
    }
    let row = mailboxes::row(change, target.id)?;
    let mut map = UidMap { uid_validity: Some(row.uid_validity), ..UidMap::default() };
    let mut keywords = Keywords::of(target.id);
    for (uid, instance) in found {
        let flags = keywords.spell(change, &instance.flags)?;
        map.from.push(uid);
        map.to.push(target.add_instance(change, instance.email, instance.size_bytes, flags)?);
        change.log(Changed::EmailUpdated(instance.email));
    }
    keywords.close(change);
    target.close(change);
    Ok(map)
}
