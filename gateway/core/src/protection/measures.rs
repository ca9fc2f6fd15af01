//! Holds and releases the outbound mail of an account that seems to be compromised.
//!
//! What it submits is queued in its shard, and stays there when the account moves. What it forwards may be queued in
//! any shard. One that is unavailable does not keep a measure from the others.

use futures::future::join_all;
use securanet_model::{
    Command, Epoch, Freshness, GroupId, Reply, StoreError, UnixMillis,
    directory::Account,
    level::Level,
    outbound::{Action, Filter, ItemView, Origin, OutboundCommand, OutboundReply, RecipientId},
    protection::{Measure, ProtectionCommand},
    queries,
};

use crate::{
    clock,
    mail::notice::Notice,
    metric,
    store::client::{StoreClient, unexpected},
};

/// Recipients of one command.
const OPERATE_MAX: usize = 1000;

/// Takes a measure. Each step can be repeated, and the last one records it, so another gateway completes it after a crash.
pub(super) async fn take(
    client: &StoreClient,
    account: &Account,
    measure: Measure,
    sign: &str,
    cleared: UnixMillis,
) -> Result<(), StoreError> {
    let address = &account.address;
    if measure != Measure::Notify {
        hold(client, account).await?;
    }
    let (name, effect) = match measure {
        Measure::Notify => ("notify", "Its mail is still sent."),
        Measure::Hold => {
            ("hold", "Its mail to other domains, also forwarded mail, is held. It can still read and receive mail.")
        }
        Measure::Block => {
            ("block", "Its mail to other domains, also forwarded mail, is held, and its logins are refused.")
        }
    };
    let notice = Notice {
        id: format!("suspicion {} {cleared} {}", account.id, clock::now().seconds() / 86_400),
        domain: address.domain().clone(),
        subject: "An account may be compromised",
        text: format!(
            "The account {address} may be used by an intruder:\n{sign}\n\n{effect}\n\n\
             If this is your account, contact your administrator.\n\n\
             For administrators: after a break-in, run\n  securanet account secure {address}\n\
             If the activity is legitimate, run\n  securanet account release {address}\n"
        ),
    };
    notice.send(client, Some(account)).await?;
    client.directory(ProtectionCommand::Suspect(account.id, measure, sign.to_owned()).into()).await?;
    metric::suspected(name);
    tracing::error!(account = %address, sign, measure = name, "account seems compromised; run `securanet account secure` or `release`");
    Ok(())
}

/// Holds queued and new mail. Only the account's own shard must respond: another one would delay a block without limit.
async fn hold(client: &StoreClient, account: &Account) -> Result<(), StoreError> {
    let hold_in = |shard| async move {
        hold_new_mail_in(client, shard, account, true).await?;
        operate_in(client, shard, account, &Action::Hold).await
    };
    let shards = shards(client, account).await?;
    for (shard, outcome) in shards.iter().zip(join_all(shards.iter().copied().map(hold_in)).await) {
        match outcome {
            Ok(_) => {}
            Err(error) if *shard == account.group => return Err(error),
            Err(error) => tracing::error!(
                account = %account.address,
                group = %shard,
                %error,
                "forwarded mail of a suspect not held in this group; check `securanet forward show`"
            ),
        }
    }
    Ok(())
}

/// Sets whether the mail that an account submits or forwards from now on is held.
///
/// # Errors
/// [`StoreError`] of any shard; the others are changed.
pub async fn hold_new_mail(client: &StoreClient, account: &Account, is_held: bool) -> Result<(), StoreError> {
    let each =
        shards(client, account).await?.into_iter().map(|shard| hold_new_mail_in(client, shard, account, is_held));
    join_all(each).await.into_iter().collect()
}

/// Applies an action to all queued mail of an account; returns the number of changed recipients.
///
/// # Errors
/// [`StoreError`] of any shard; the others are changed.
pub async fn operate(client: &StoreClient, account: &Account, action: &Action) -> Result<usize, StoreError> {
    let each = shards(client, account).await?.into_iter().map(|shard| operate_in(client, shard, account, action));
    join_all(each).await.into_iter().sum()
}

/// Calls `each` with the unfinished messages that an account has submitted: those of its own shard first, and in
/// each shard the newest.
///
/// # Errors
/// [`StoreError`].
pub async fn visit_mail(
    client: &StoreClient,
    account: &Account,
    mut each: impl FnMut(ItemView),
) -> Result<(), StoreError> {
    let mut submitted = |item: ItemView| {
        if item.origin == Origin::Account(account.id) {
            each(item);
        }
    };
    if account.epoch == Epoch::new(0) {
        return visit_shard(client, account.group, account, submitted).await;
    }
    // The account has moved, and its former shards finish what they have queued.
    visit_all_mail(client, account, |_, item| submitted(item)).await
}

/// Calls `each` with the unfinished messages that an account has submitted or forwarded, and their shards. Those of its
/// own shard are first, and in each shard the newest.
///
/// # Errors
/// [`StoreError`].
pub async fn visit_all_mail(
    client: &StoreClient,
    account: &Account,
    mut each: impl FnMut(GroupId, ItemView),
) -> Result<(), StoreError> {
    for shard in shards(client, account).await? {
        visit_shard(client, shard, account, |item| each(shard, item)).await?;
    }
    Ok(())
}

/// All shards, that of the account first.
async fn shards(client: &StoreClient, account: &Account) -> Result<Vec<GroupId>, StoreError> {
    let others = client.shards_in_use().await?.into_iter().filter(|shard| *shard != account.group);
    Ok([account.group].into_iter().chain(others).collect())
}

pub(super) async fn hold_new_mail_in(
    client: &StoreClient,
    shard: GroupId,
    account: &Account,
    is_held: bool,
) -> Result<(), StoreError> {
    let mut commands = Vec::new();
    if shard == account.group {
        commands.push(Command::Outbound(OutboundCommand::HoldSender(account.id, is_held)));
    }
    if client.store().level(shard) >= Level::FORWARDING_HOLD {
        commands.push(Command::Outbound(OutboundCommand::HoldForwarding(account.id, account.address.clone(), is_held)));
    }
    if commands.is_empty() { Ok(()) } else { client.execute(shard, commands).await.map(drop) }
}

pub(super) async fn operate_in(
    client: &StoreClient,
    shard: GroupId,
    account: &Account,
    action: &Action,
) -> Result<usize, StoreError> {
    let mut places = Vec::new();
    visit_shard(client, shard, account, |item| {
        places.extend(item.recipients.iter().map(|to| RecipientId { item: item.item, position: to.position }));
    })
    .await?;
    let mut changed = 0;
    for places in places.chunks(OPERATE_MAX) {
        let operate = OutboundCommand::Operate { places: places.to_vec(), action: action.clone() };
        match client.execute(shard, vec![Command::Outbound(operate)]).await?.replies.pop() {
            Some(Reply::Outbound(OutboundReply::Operated(done))) => {
                changed += done.iter().filter(|done| **done).count()
            }
            other => return Err(unexpected(other)),
        }
    }
    Ok(changed)
}

async fn visit_shard(
    client: &StoreClient,
    shard: GroupId,
    account: &Account,
    mut each: impl FnMut(ItemView),
) -> Result<(), StoreError> {
    let origins = [Origin::Account(account.id), Origin::Forward(account.address.clone())];
    let mut before = None;
    loop {
        let query = queries::outbound_items(Filter::default(), before, 1000);
        let (items, next) = client.read_group(shard, query, Freshness::Now).await?;
        items.into_iter().filter(|item| origins.contains(&item.origin)).for_each(&mut each);
        before = next;
        if before.is_none() {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::test_shards::Shards;

    #[tokio::test(start_paused = true)]
    async fn hold_needs_only_the_shard_of_the_account() {
        let (shards, accounts) = Shards::with_directory(Level::FORWARDING_HOLD, 1);
        let (client, account) = (StoreClient::new(shards.clone()), &accounts[0]);
        for shard in [1, 2].map(GroupId::new) {
            shards.apply(shard, vec![Command::RaiseLevel(Level::FORWARDING_HOLD)]);
        }
        for shard in [1, 2].map(GroupId::new) {
            *shards.broken.lock() = Some(shard);
            assert_eq!(hold(&client, account).await.is_ok(), shard != account.group, "without group {shard}");
            assert!(hold_new_mail(&client, account, false).await.is_err(), "an operator must repeat a release");
        }
    }
}
