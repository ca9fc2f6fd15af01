//! Keeps disabled and deleted users out when their accounts lose the link, which alone refuses their app passwords.

use futures::{StreamExt, TryStreamExt, stream};
use securanet_gateway::{
    login::is_withdrawal_stored,
    model::{
        Command, GroupId, Reply,
        directory::{Credentials, DirectoryCommand, DirectoryRefusal, DirectoryReply},
        queries,
        source::{Link, LoginData, Source, StoredEntry, UserState},
    },
    source::UserAccess,
};

use crate::{Api, ApiError};

/// Queries of the directory at a time.
const QUERIES_MAX: usize = 32;

/// A linked account with app passwords.
struct Holder {
    credentials: Credentials,
    link: Link,
    /// Whether runs have written the state of its user.
    is_synchronised: bool,
}

/// Removes the app passwords of those accounts whose user may not log in, or of which that is not known.
pub(super) async fn remove_app_passwords(api: &Api, source: &Source, entries: &[StoredEntry]) -> Result<(), ApiError> {
    let queries: Vec<_> = entries.iter().map(|entry| holder(api, entry)).collect();
    let holders: Vec<_> = stream::iter(queries).buffered(QUERIES_MAX).try_collect().await?;
    let holders: Vec<Holder> = holders.into_iter().flatten().collect();
    if holders.is_empty() {
        return Ok(());
    }
    let ids: Vec<_> = holders.iter().map(|holder| holder.link.entry.clone()).collect();
    // A source is often removed because it no longer exists.
    let responses = super::access(api)?.client.user_access(source, &ids).await.unwrap_or_default();
    for (number, holder) in holders.iter().enumerate() {
        if !keeps_app_passwords(&holder.link, responses.get(number).copied(), holder.is_synchronised) {
            remove(api, &holder.credentials).await?;
        }
    }
    Ok(())
}

/// `access` is `None` if the source does not respond.
fn keeps_app_passwords(link: &Link, access: Option<UserAccess>, is_synchronised: bool) -> bool {
    link.state == UserState::Enabled
        && access.map_or_else(|| is_synchronised && !is_withdrawal_stored(link), |access| access == UserAccess::Granted)
}

async fn holder(api: &Api, entry: &StoredEntry) -> Result<Option<Holder>, ApiError> {
    let Some(account) = &entry.account else { return Ok(None) };
    let is_synchronised = entry.values.is_some();
    let LoginData { credentials, link, .. } = api.client.read(queries::login(account.address.canonical())).await?;
    let credentials = credentials.filter(|found| found.account.id == account.id && !found.app_passwords.is_empty());
    Ok(credentials.zip(link).map(|(credentials, link)| Holder { credentials, link, is_synchronised }))
}

async fn remove(api: &Api, Credentials { account, app_passwords, .. }: &Credentials) -> Result<(), ApiError> {
    let removals = app_passwords.iter().map(|password| {
        Command::Directory(DirectoryCommand::RemoveAppPassword { account: account.id, id: password.id })
    });
    for reply in api.client.execute(GroupId::DIRECTORY, removals.collect()).await?.replies {
        match reply {
            Reply::Directory(DirectoryReply::Done | DirectoryReply::Refused(DirectoryRefusal::NotFound(_))) => {}
            other => return Err(ApiError::unexpected_reply(other)),
        }
    }
    tracing::warn!(account = %account.address, "app passwords removed: the source does not confirm the user's access");
    Ok(())
}

#[cfg(test)]
mod tests {
    use securanet_gateway::model::source::EntryId;

    use super::*;

    #[test]
    fn app_passwords_stay_only_with_confirmed_access() {
        use {UserAccess::*, UserState::Enabled};
        for (state, access, is_synchronised, expected) in [
            (Enabled, Some(Granted), false, true),
            (Enabled, Some(Disabled), true, false),
            (Enabled, Some(Missing), true, false),
            (Enabled, Some(Unreadable), true, false),
            (Enabled, None, true, true),
            (Enabled, None, false, false),
            (UserState::Missing, Some(Granted), true, false),
            (UserState::Disabled, None, true, false),
        ] {
            let link = Link {
                source: "corp".parse().unwrap(),
                entry: EntryId::new(b"a").unwrap(),
                login_names: Vec::new(),
                state,
                is_on_exchange: false,
                cached: None,
            };
            assert_eq!(keeps_app_passwords(&link, access, is_synchronised), expected, "{state:?} {access:?}");
        }
    }
}
