//! Queries about the deleted mail of a shard, for operators and for the purger.

use std::{collections::BTreeSet, ops::ControlFlow};

use securanet_kv::Direction;
use securanet_model::{
    AccountId, EmailId, UnixMillis,
    deleted::{
        ACCOUNTS_MAX, DeletedMessage, DeletedPage, DeletedTotals, Deletion, EMAILS_MAX, Heading, Selection, Terms,
    },
    limits::PAGE_SIZE_BYTES_MAX,
};

use super::{
    super::{emails, records::Email, tables::AccountKeys},
    deletion, from_oldest, indexed, totals,
};
use crate::{EngineError, keys::Table, tx::ReadView};

/// Encoded size of a message in a page, besides its names and its summary.
const MESSAGE_BYTES: usize = 40;

/// The next accounts with deleted mail.
pub(crate) fn accounts(
    view: &ReadView<'_>,
    after: Option<AccountId>,
) -> Result<Vec<(AccountId, DeletedTotals)>, EngineError> {
    let all = view.key(Table::DeletedTotals).range();
    let range = match after {
        Some(after) => all.after(&view.key(Table::DeletedTotals).u64(after.get())),
        None => all,
    };
    let mut found = Vec::new();
    view.visit_records(&range, Direction::Forward, |mut fields, totals| {
        found.push((AccountId::new(fields.u64()?), totals));
        Ok(go_on(found.len() < ACCOUNTS_MAX))
    })?;
    Ok(found)
}

/// The selected messages among the next [`EMAILS_MAX`] deleted ones.
pub(crate) fn messages(
    view: &ReadView<'_>,
    account: AccountId,
    selection: &Selection,
    after: Option<EmailId>,
    with_headings: bool,
) -> Result<DeletedPage, EngineError> {
    let keys = AccountKeys::new(view.space(), account);
    let mut page = DeletedPage::default();
    let mut examined = 0;
    let mut size_bytes = 0;
    visit(view, keys, &selection.emails, after, |email, deletion| {
        examined += 1;
        if is_selected(selection, &deletion) {
            let mut heading = Heading::Omitted;
            if with_headings {
                let row: Option<Email> = view.get_record(&keys.email(Table::Email, email))?;
                let summary = row.ok_or_else(|| emails::missing(keys, email))?.summary;
                size_bytes += summary.bytes.len();
                heading = Heading::Sealed(summary);
            }
            let keywords: usize = deletion.flags.keywords().iter().map(|keyword| keyword.as_str().len()).sum();
            size_bytes += MESSAGE_BYTES + deletion.mailbox.as_str().len() + keywords;
            page.messages.push(DeletedMessage { email, deletion, heading });
        }
        page.next = (examined >= EMAILS_MAX || size_bytes >= PAGE_SIZE_BYTES_MAX).then_some(email);
        Ok(go_on(page.next.is_none()))
    })?;
    Ok(page)
}

/// Calls `each` with the deleted emails after an id, ascending; only with the named ones, if any is named.
fn visit(
    view: &ReadView<'_>,
    keys: AccountKeys,
    named: &[EmailId],
    after: Option<EmailId>,
    mut each: impl FnMut(EmailId, Deletion) -> Result<ControlFlow<()>, EngineError>,
) -> Result<(), EngineError> {
    if named.is_empty() {
        let all = keys.table(Table::DeletedEmail).range();
        let range = match after {
            Some(after) => all.after(&keys.email(Table::DeletedEmail, after)),
            None => all,
        };
        return view.visit_records(&range, Direction::Forward, |mut fields, deletion| {
            let _account = fields.u64()?;
            each(EmailId::new(fields.u64()?), deletion)
        });
    }
    let sorted: BTreeSet<EmailId> = named.iter().take(EMAILS_MAX).copied().collect();
    for email in sorted.into_iter().filter(|email| Some(*email) > after) {
        if let Some(deletion) = deletion(view, keys, email)?
            && each(email, deletion)?.is_break()
        {
            break;
        }
    }
    Ok(())
}

fn is_selected(selection: &Selection, deletion: &Deletion) -> bool {
    selection.since.is_none_or(|since| deletion.deleted >= since)
        && selection.mailbox.as_ref().is_none_or(|name| deletion.mailbox == *name || deletion.mailbox.is_below(name))
}

/// The next emails to purge: expired ones, or else the highest ids above the limit.
pub(crate) fn due(
    view: &ReadView<'_>,
    account: AccountId,
    terms: &Terms,
    now: UnixMillis,
) -> Result<Vec<(EmailId, UnixMillis)>, EngineError> {
    let keys = AccountKeys::new(view.space(), account);
    let mut due = Vec::new();
    let Some(totals) = totals(view, keys)? else { return Ok(due) };
    view.visit(&from_oldest(keys, &totals), Direction::Forward, |fields, _| {
        let (email, deleted) = indexed(fields)?;
        let has_expired = terms.has_expired(deleted, now);
        due.extend(has_expired.then_some((email, deleted)));
        Ok(go_on(has_expired && due.len() < EMAILS_MAX))
    })?;
    let mut excess_bytes = totals.amount.bytes.saturating_sub(terms.limit_bytes(&totals));
    if due.is_empty() && excess_bytes > 0 {
        let all = keys.table(Table::DeletedEmail).range();
        view.visit_records(&all, Direction::Backward, |mut fields, deletion: Deletion| {
            let _account = fields.u64()?;
            due.push((EmailId::new(fields.u64()?), deletion.deleted));
            excess_bytes = excess_bytes.saturating_sub(deletion.size_bytes);
            Ok(go_on(excess_bytes > 0 && due.len() < EMAILS_MAX))
        })?;
    }
    Ok(due)
}

const fn go_on(wants_more: bool) -> ControlFlow<()> {
    if wants_more { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
}
