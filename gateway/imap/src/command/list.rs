//! LIST and LSUB (RFC 9051 6.3.9, RFC 5258, RFC 5819 LIST-STATUS, RFC 6154 SPECIAL-USE, RFC 3501 6.3.9).
//!
//! All mailboxes of an account are read in one sorted response with their counters, so a listing with STATUS needs only
//! one query. Parents of existing mailboxes always exist, because the store creates them; only a subscription can have
//! missing parents.
//!
//! An account may have 10,000 mailboxes with names of 512 bytes. Such a listing takes about 15 MB until the client has
//! read it, and matching names against patterns takes up to a second. So the number of concurrent large listings per
//! account is limited, and names are matched on a blocking thread.

use std::collections::{BTreeMap, HashSet};

use securanet_gateway::model::{MailboxName, StoreError, account::MailboxInfo};
use tokio::sync::OwnedSemaphorePermit;

use super::status;
use crate::{
    grammar::{command::MailboxArg, list::List, pattern::Pattern},
    mailbox::Account,
    response::{Code, CommandError, ListRow, Tagged},
    session::Session,
};

/// Concurrent listings with more than [`MANY_NAMES`] names per account; further ones wait.
pub(crate) const LARGE_LISTINGS_MAX: usize = 4;
/// A listing with more names than this is large.
const MANY_NAMES: usize = 1000;
/// Missing parents that a listing may examine: a single subscription may have 255 of them.
const PARENTS_MAX: usize = 20_000;

/// `LIST`
pub(crate) async fn list(session: &mut Session, account: &Account, list: &List) -> Result<Tagged, CommandError> {
    if !list.extended && list.patterns == [Vec::<u8>::new()] {
        session.out.untagged("LIST (\\Noselect) \"/\" \"\"");
        return Ok(Tagged::ok("List completed"));
    }
    let patterns = patterns(list, session.out.enabled.utf8);
    let names = Names::read(session, account, list.selection.subscribed).await?;
    let wanted = list.clone();
    let (names, rows) =
        names.find_rows(move |names| rows(&wanted, &patterns, &names.mailboxes, &names.dangling)).await?;
    let wants_status = |row: &ListRow| row.exists && !list.returns.status.is_empty();
    for row in rows {
        session.out.list_row(&row);
        if wants_status(&row)
            && let Ok(at) = names.mailboxes.binary_search_by(|info| info.name.cmp(&row.name))
        {
            status::respond(session, account, &names.mailboxes[at], &list.returns.status).await?;
        }
        session.write_if_large().await?;
    }
    Ok(Tagged::ok("List completed"))
}

/// `LSUB`
pub(crate) async fn lsub(session: &mut Session, account: &Account, list: &List) -> Result<Tagged, CommandError> {
    if list.patterns == [Vec::<u8>::new()] {
        session.out.untagged("LSUB (\\Noselect) \"/\" \"\"");
        return Ok(Tagged::ok("List completed"));
    }
    let patterns = patterns(list, session.out.enabled.utf8);
    let names = Names::read(session, account, true).await?;
    let (_names, rows) = names.find_rows(move |names| subscribed_rows(&patterns, names)).await?;
    for (name, no_select) in rows {
        session.out.lsub_row(&name, no_select);
        session.write_if_large().await?;
    }
    Ok(Tagged::ok("Lsub completed"))
}

/// Mailboxes and subscriptions of an account.
struct Names {
    /// Sorted by name.
    mailboxes: Vec<MailboxInfo>,
    /// Subscribed names without a mailbox, sorted.
    dangling: Vec<MailboxName>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Names {
    async fn read(session: &mut Session, account: &Account, dangling: bool) -> Result<Self, CommandError> {
        let names = Self::load(account, dangling, None).await?;
        if !names.are_many() {
            return Ok(names);
        }
        drop(names);
        let service = session.service.clone();
        let permit = session.run_while_connected(async { Ok(service.listings.acquire(account.id()).await) }).await?;
        Self::load(account, dangling, permit).await
    }

    async fn load(
        account: &Account,
        dangling: bool,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<Self, CommandError> {
        let mailboxes = account.mailboxes().await?;
        let dangling = if dangling { account.dangling_subscriptions().await? } else { Vec::new() };
        Ok(Self { mailboxes, dangling, _permit: permit })
    }

    const fn are_many(&self) -> bool {
        self.mailboxes.len() + self.dangling.len() > MANY_NAMES
    }

    /// Determines the rows of a listing.
    async fn find_rows<T: Send + 'static>(
        self,
        rows: impl FnOnce(&Self) -> Option<T> + Send + 'static,
    ) -> Result<(Self, T), CommandError> {
        let are_many = self.are_many();
        let work = move || (rows(&self), self);
        let (rows, names) = if are_many {
            let done = tokio::task::spawn_blocking(work).await;
            done.map_err(|error| StoreError::Internal(format!("listing failed: {error}")))?
        } else {
            work()
        };
        match rows {
            Some(rows) => Ok((names, rows)),
            None => Err(Tagged::no("Too many parents of subscribed names").code(Code::LIMIT).into()),
        }
    }
}

/// The patterns that can match. No name has an invalid encoding, and RFC 9051 6.3.9 requires that a pattern which is
/// not accepted is silently ignored.
fn patterns(list: &List, utf8: bool) -> Vec<Pattern> {
    let Ok(reference) = MailboxArg::text(&list.reference, utf8) else { return Vec::new() };
    let texts = list.patterns.iter().filter_map(|pattern| MailboxArg::text(pattern, utf8).ok());
    texts.map(|pattern| Pattern::new(&format!("{reference}{pattern}"))).collect()
}

fn fits(patterns: &[Pattern], name: &MailboxName) -> bool {
    patterns.iter().any(|pattern| pattern.matches(name.as_str()))
}

fn ancestors(name: &MailboxName) -> impl Iterator<Item = MailboxName> {
    std::iter::successors(name.parent(), MailboxName::parent)
}

/// The rows of a LIST, sorted by name; `None` if there are too many parents.
fn rows(
    list: &List,
    patterns: &[Pattern],
    mailboxes: &[MailboxInfo],
    dangling: &[MailboxName],
) -> Option<Vec<ListRow>> {
    // Direct parents are sufficient: each parent is a mailbox that has a parent of its own.
    let parents: HashSet<MailboxName> = mailboxes.iter().filter_map(|info| info.name.parent()).collect();
    let selection = list.selection;
    let is_selected = |info: &MailboxInfo| {
        (!selection.subscribed || info.subscribed) && (!selection.special_use || info.special_use.is_some())
    };
    let existing = mailboxes.iter().map(|info| (row(info, list, &parents), is_selected(info)));
    let only_subscribed = dangling.iter().map(|name| (missing(name, true, &parents), !selection.special_use));
    let mut found: BTreeMap<MailboxName, ListRow> = BTreeMap::new();
    let mut above = Ancestors::default();
    for (row, _) in existing.chain(only_subscribed).filter(|(_, is_selected)| *is_selected) {
        if fits(patterns, &row.name) {
            found.insert(row.name.clone(), row);
        } else if selection.recursive_match {
            // RFC 9051 6.3.9.6: CHILDINFO only tells of children that are not returned themselves.
            above.add(&row.name, |_| false)?;
        }
    }
    let what = if selection.subscribed { "SUBSCRIBED" } else { "SPECIAL-USE" };
    for parent in above.names.into_iter().filter(|parent| fits(patterns, parent)) {
        let parent_row = found.entry(parent).or_insert_with_key(|name| {
            let at = mailboxes.binary_search_by(|info| info.name.cmp(name));
            at.map_or_else(|_| missing(name, false, &parents), |at| row(&mailboxes[at], list, &parents))
        });
        parent_row.child_info = Some(what);
    }
    Some(found.into_values().collect())
}

/// Parents of names, each examined once.
#[derive(Default)]
struct Ancestors {
    names: HashSet<MailboxName>,
}

impl Ancestors {
    /// Adds the parents of a name, up to the first that `is_last` or is already known. `None` if there are too many.
    fn add(&mut self, name: &MailboxName, mut is_last: impl FnMut(&MailboxName) -> bool) -> Option<()> {
        for parent in ancestors(name) {
            if self.names.contains(&parent) {
                break;
            }
            let is_last = is_last(&parent);
            self.names.insert(parent);
            if is_last {
                break;
            }
        }
        (self.names.len() <= PARENTS_MAX).then_some(())
    }
}

fn row(info: &MailboxInfo, list: &List, parents: &HashSet<MailboxName>) -> ListRow {
    ListRow {
        name: info.name.clone(),
        exists: true,
        has_children: Some(parents.contains(&info.name)),
        subscribed: info.subscribed && (list.selection.subscribed || list.returns.subscribed),
        special_use: info.special_use,
        child_info: None,
    }
}

fn missing(name: &MailboxName, subscribed: bool, parents: &HashSet<MailboxName>) -> ListRow {
    let has_children = parents.contains(name).then_some(true);
    ListRow { name: name.clone(), exists: false, has_children, subscribed, special_use: None, child_info: None }
}

/// RFC 3501 6.3.9: if a pattern that ends in `%` matches only the parent of a subscribed name, the parent is listed as
/// not selectable. `None` if there are too many parents.
fn subscribed_rows(patterns: &[Pattern], names: &Names) -> Option<BTreeMap<MailboxName, bool>> {
    let mut rows = BTreeMap::new();
    let mut above = Ancestors::default();
    let subscribed = names.mailboxes.iter().filter(|info| info.subscribed).map(|info| &info.name);
    for name in names.dangling.iter().chain(subscribed) {
        if fits(patterns, name) {
            rows.insert(name.clone(), false);
            continue;
        }
        above.add(name, |parent| {
            let fits = fits(patterns, parent);
            if fits {
                rows.entry(parent.clone()).or_insert(true);
            }
            fits
        })?;
    }
    Some(rows)
}
