//! Queries about the moves of a group.

use std::ops::ControlFlow;

use securanet_kv::{Direction, KeyRange};
use securanet_model::{
    AccountId, Answer, GroupId,
    moves::{Leftover, MoveAnswer, MoveQuery, Outgoing, Phase, ROWS_MAX, Residence},
};

use super::{
    pages,
    rows::{self, Kind, Record},
};
use crate::{
    EngineError,
    account::moving,
    directory::moves as directory,
    keys::{Fields, Key},
    tx::ReadView,
};

/// Answers a query.
pub(crate) fn answer(view: &ReadView<'_>, query: &MoveQuery) -> Result<Answer, EngineError> {
    use MoveAnswer as A;
    use MoveQuery as Q;
    Ok(Answer::Move(match (query, view.space().group == GroupId::DIRECTORY) {
        (Q::List(after), true) => A::Moves(directory::list(view, *after)?),
        (Q::Requests(source, after), true) => A::Moves(directory::requests(view, *source, *after)?),
        (Q::One(id), true) => A::Moves(Vec::from_iter(directory::get(view, *id)?)),
        (Q::Locations(accounts), true) => {
            let locations = accounts.iter().take(ROWS_MAX).map(|account| directory::location(view, *account));
            A::Locations(locations.collect::<Result<_, _>>()?)
        }
        (Q::IsInDoubt, false) => A::IsInDoubt(rows::summary(view)?.is_some_and(|summary| summary.is_in_doubt)),
        (Q::Unfinished(after), false) => A::Outgoing(outgoing(view, Kind::Unfinished, *after)?),
        (Q::Retained(after), false) => A::Outgoing(outgoing(view, Kind::Retained, *after)?),
        (Q::Residents(after), false) => A::Residents(moving::residents(view, *after, ROWS_MAX)?),
        (Q::Residences(accounts), false) => A::Residences(residences(view, accounts)?),
        (Q::Leftovers(after), false) => A::Leftovers(leftovers(view, *after)?),
        (Q::Page { transfer, position, bytes_max, blobs_max }, false) => {
            let outgoing = rows::get(view, transfer.ticket.account)?.outgoing.filter(|outgoing| {
                outgoing.transfer == *transfer
                    && matches!(outgoing.phase, Phase::Copying | Phase::Frozen | Phase::Released | Phase::Retained(_))
            });
            let page = outgoing.map(|outgoing| pages::read(view, &outgoing, position, *bytes_max, *blobs_max));
            A::Page(page.transpose()?.map(Box::new))
        }
        (Q::List(_) | Q::Requests(..) | Q::One(_) | Q::Locations(_), false)
        | (
            Q::IsInDoubt
            | Q::Unfinished(_)
            | Q::Retained(_)
            | Q::Residents(_)
            | Q::Residences(_)
            | Q::Leftovers(_)
            | Q::Page { .. },
            true,
        ) => return Ok(Answer::WrongGroup),
    }))
}

fn range_after(prefix: &Key, after: Option<AccountId>) -> KeyRange {
    match after {
        Some(after) => prefix.range().after(&prefix.clone().u64(after.get())),
        None => prefix.range(),
    }
}

fn account_of(mut fields: Fields<'_>) -> Result<AccountId, EngineError> {
    let _kind = fields.u8()?;
    fields.u64().map(AccountId::new)
}

fn outgoing(view: &ReadView<'_>, kind: Kind, after: Option<AccountId>) -> Result<Vec<Outgoing>, EngineError> {
    let range = range_after(&rows::of_kind(view.space(), kind), after);
    let mut found = Vec::new();
    for (key, _) in view.scan(&range, Direction::Forward, ROWS_MAX)? {
        found.extend(rows::get(view, account_of(Fields::of(&key)?)?)?.outgoing);
    }
    Ok(found)
}

fn residences(view: &ReadView<'_>, accounts: &[AccountId]) -> Result<Vec<Residence>, EngineError> {
    accounts.iter().take(ROWS_MAX).map(|account| rows::get(view, *account)?.residence(view, *account)).collect()
}

fn leftovers(view: &ReadView<'_>, after: Option<AccountId>) -> Result<Vec<Leftover>, EngineError> {
    let range = range_after(&rows::of_kind(view.space(), Kind::Record), after);
    let mut found = Vec::new();
    view.visit_records(&range, Direction::Forward, |_, record: Record| {
        let retained = record.outgoing.as_ref().filter(|outgoing| outgoing.head.is_some());
        let transfer = retained.map(|outgoing| outgoing.transfer).or_else(|| record.imported());
        found.extend(transfer.map(|transfer| Leftover { transfer }));
        Ok(if found.len() < ROWS_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    Ok(found)
}
