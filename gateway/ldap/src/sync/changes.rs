//! Finds the entries of a source that have changed.
//!
//! | method | used with | valid at another server |
//! |---|---|---|
//! | DirSync | Active Directory, with the permission "Replicating Directory Changes" | yes |
//! | `uSNChanged` | Active Directory without it | no |
//! | `modifyTimestamp` | other servers | yes |
//!
//! Change notification only says that it is time to look.

use std::{collections::BTreeSet, time::Duration};

use securanet_gateway::{
    clock,
    model::{
        UnixMillis,
        source::{EntryId, SourceKind},
    },
};
use tokio::sync::Notify;

use super::read_entry;
use crate::{
    connection::{Budget, LdapError},
    entry,
    grammar::{Malformed, control::Control, filter::Filter, request::Search, response::Body},
    schema::Field,
    servers::{Reader, Servers},
};

/// Covers the delay of replication and the difference between the clocks of server and gateway.
const OVERLAP_MILLIS: u64 = 300_000;
/// Pause before notifications are requested again after the connection was lost.
const LISTEN_AGAIN_AFTER: Duration = Duration::from_secs(10);
/// Active Directory closes a connection after 15 idle minutes, and a hung server sends nothing.
const LISTEN_FOR: Duration = Duration::from_secs(14 * 60);

/// The point up to which changes are known.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Position {
    DirSync(Vec<u8>),
    /// The controller, and its highest committed update sequence number.
    Usn(String, u64),
    Time(UnixMillis),
}

impl Position {
    /// The present point, by the best method that the source allows.
    pub(super) async fn now(servers: &Servers, reader: &mut Reader) -> Result<Self, LdapError> {
        if servers.source.kind != SourceKind::ActiveDirectory {
            return Ok(Self::Time(clock::now()));
        }
        match dirsync(servers, reader, Vec::new()).await {
            Ok((_, position)) => Ok(position),
            Err(LdapError::Refused(_)) => usn(reader).await,
            Err(error) => Err(error),
        }
    }

    /// The entries that have changed since, and the new point; `None` if this point means nothing to the server.
    pub(super) async fn changes(
        &self,
        servers: &Servers,
        reader: &mut Reader,
    ) -> Result<Option<(BTreeSet<EntryId>, Self)>, LdapError> {
        match self {
            Self::DirSync(cookie) => match dirsync(servers, reader, cookie.clone()).await {
                Err(LdapError::Refused(_)) => Ok(None),
                changes => changes.map(Some),
            },
            Self::Usn(controller, highest) => match usn(reader).await? {
                now if now == *self => Ok(Some((BTreeSet::new(), now))),
                Self::Usn(other, new) if other == *controller && new > *highest => {
                    let filter = Filter::at_least("uSNChanged", (highest + 1).to_string());
                    Ok(Some((ids(servers, reader, filter, Some(Control::ShowDeleted)).await?, Self::Usn(other, new))))
                }
                _ => Ok(None),
            },
            Self::Time(last) => {
                let now = clock::now();
                let from = last.minus_millis(OVERLAP_MILLIS).get().cast_signed();
                let from =
                    jiff::Timestamp::from_millisecond(from).unwrap_or_default().strftime("%Y%m%d%H%M%SZ").to_string();
                Ok(Some((
                    ids(servers, reader, Filter::at_least("modifyTimestamp", from), None).await?,
                    Self::Time(now),
                )))
            }
        }
    }
}

async fn dirsync(
    servers: &Servers,
    reader: &mut Reader,
    mut cookie: Vec<u8>,
) -> Result<(BTreeSet<EntryId>, Position), LdapError> {
    // `name` changes when an entry is renamed or moved.
    let attributes = [servers.schema.all(), vec!["isDeleted", "name"]].concat();
    let search = Search::below(&reader.domain.dn, Filter::any(), &attributes);
    let mut changed = BTreeSet::new();
    let mut budget = Budget::LARGE;
    loop {
        let control = Control::DirSync { has_more: false, cookie };
        let (entries, controls) = reader.connection.page(&search, &[control], &mut budget).await?;
        changed.extend(entries.iter().filter_map(|raw| entry::id(raw, &servers.schema)));
        match controls.into_iter().find(|control| matches!(control, Control::DirSync { .. })) {
            Some(Control::DirSync { has_more: true, cookie: next }) => cookie = next,
            Some(Control::DirSync { cookie, .. }) => return Ok((changed, Position::DirSync(cookie))),
            _ => return Err(Malformed("a DirSync response has no cookie").into()),
        }
    }
}

async fn usn(reader: &mut Reader) -> Result<Position, LdapError> {
    let root = read_entry(&mut reader.connection, "", &["dsServiceName", "highestCommittedUSN"]).await?;
    let position = root.get("dsServiceName").zip(root.get("highestCommittedUSN"));
    let (controller, highest) = position.ok_or(Malformed("the server is no domain controller; use --kind ldap"))?;
    Ok(Position::Usn(controller, highest))
}

/// The ids of all entries of the domain that match a filter.
async fn ids(
    servers: &Servers,
    reader: &mut Reader,
    filter: Filter,
    control: Option<Control>,
) -> Result<BTreeSet<EntryId>, LdapError> {
    let search = Search::below(super::mirror::root(servers, reader), filter, &[servers.schema.of(Field::Id)]);
    let mut found = BTreeSet::new();
    let mut cookie = Vec::new();
    let mut budget = Budget::LARGE;
    loop {
        let page;
        (page, cookie) = reader.connection.next_page(&search, control.clone(), cookie, &mut budget).await?;
        found.extend(page.iter().filter_map(|raw| entry::id(raw, &servers.schema)));
        if cookie.is_empty() {
            return Ok(found);
        }
    }
}

/// Notifies about each change in Active Directory, as long as a controller allows that; never returns.
pub(super) async fn listen(servers: &Servers, changed: &Notify) {
    if servers.source.kind != SourceKind::ActiveDirectory {
        return std::future::pending().await;
    }
    loop {
        let pause = match servers.open().await {
            Ok(reader) => match tokio::time::timeout(LISTEN_FOR, receive(reader, changed)).await {
                Ok(Err(LdapError::Refused(_))) => LISTEN_FOR,
                Ok(_) => LISTEN_AGAIN_AFTER,
                Err(_) => Duration::ZERO,
            },
            Err(_) => LISTEN_AGAIN_AFTER,
        };
        tokio::time::sleep(pause).await;
    }
}

async fn receive(mut reader: Reader, changed: &Notify) -> Result<(), LdapError> {
    let search = Search::below(&reader.domain.dn, Filter::any(), &["objectGUID"]);
    reader.connection.begin_search(&search, &[Control::Notification, Control::ShowDeleted]).await?;
    loop {
        match reader.connection.receive(&mut Budget::SMALL.clone()).await?.body {
            Body::Entry(_) => changed.notify_one(),
            Body::Reference => {}
            Body::Done(_, outcome) => return Err(LdapError::Refused(outcome)),
        }
    }
}
