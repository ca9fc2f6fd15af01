//! Queries about moves of accounts.

use crate::{
    AccountId, Answer, Epoch, GroupId, Query, StoreError,
    moves::{Leftover, Location, Move, MoveAnswer as A, MoveQuery as Q, Outgoing, Page, Position, Residence, Transfer},
};

const fn wrap(query: Q) -> Query {
    Query::Move(query)
}

fn part(answer: Answer) -> Result<A, StoreError> {
    match answer {
        Answer::Move(answer) => Ok(answer),
        other => Err(super::unexpected(&other)),
    }
}

typed_queries! {
    Query;

    /// [`MoveQuery::List`](Q::List).
    fn moves(after: u64) -> Vec<Move> { Q::List(after); A::Moves(value) => value }
    /// [`MoveQuery::Requests`](Q::Requests).
    fn move_requests(source: GroupId, after: u64) -> Vec<Move> { Q::Requests(source, after); A::Moves(value) => value }
    /// [`MoveQuery::One`](Q::One).
    fn move_by_id(id: u64) -> Option<Move> { Q::One(id); A::Moves(value) => value.into_iter().next() }
    /// [`MoveQuery::Locations`](Q::Locations).
    fn locations(accounts: Vec<AccountId>) -> Vec<Option<Location>> {
        Q::Locations(accounts); A::Locations(value) => value
    }
    /// [`MoveQuery::IsInDoubt`](Q::IsInDoubt).
    fn is_in_doubt() -> bool { Q::IsInDoubt; A::IsInDoubt(value) => value }
    /// [`MoveQuery::Unfinished`](Q::Unfinished).
    fn unfinished_moves(after: Option<AccountId>) -> Vec<Outgoing> { Q::Unfinished(after); A::Outgoing(value) => value }
    /// [`MoveQuery::Retained`](Q::Retained).
    fn retained_moves(after: Option<AccountId>) -> Vec<Outgoing> { Q::Retained(after); A::Outgoing(value) => value }
    /// [`MoveQuery::Residents`](Q::Residents).
    fn residents(after: Option<AccountId>) -> Vec<(AccountId, Epoch)> {
        Q::Residents(after); A::Residents(value) => value
    }
    /// [`MoveQuery::Residences`](Q::Residences).
    fn residences(accounts: Vec<AccountId>) -> Vec<Residence> { Q::Residences(accounts); A::Residences(value) => value }
    /// [`MoveQuery::Leftovers`](Q::Leftovers).
    fn leftovers(after: Option<AccountId>) -> Vec<Leftover> { Q::Leftovers(after); A::Leftovers(value) => value }
    /// [`MoveQuery::Page`](Q::Page).
    fn move_page(transfer: Transfer, position: Position, bytes_max: u32, blobs_max: u32) -> Option<Box<Page>> {
        Q::Page { transfer, position, bytes_max, blobs_max }; A::Page(value) => value
    }
}
