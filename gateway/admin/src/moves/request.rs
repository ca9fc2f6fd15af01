//! Requests moves: of one account, of the misplaced ones, or out of a shard.
//!
//! One request covers one page of the directory's accounts, and returns what the next one needs. So neither time nor
//! memory of a request grows with the cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use axum::{Json, extract::State};
use securanet_gateway::model::{
    AccountId, GroupId,
    directory::Account,
    moves::{DirectoryStep, MoveRefusal, MoveReply, MoveState},
    placement::{Layout, PlacementName, Shard, ShardState},
    queries,
};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};
use utoipa::ToSchema;

use super::{AccountPage, concurrently, read, step, targets::Targets};
use crate::{Api, ApiError, Problem, accounts, input, placements};

/// Time for the sizes of a page's accounts. An account whose size is not known moves nevertheless.
const SIZES_PATIENCE: Duration = Duration::from_secs(15);

/// The accounts to move: one of `address`, `misplaced` and `shard`.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewMoves {
    /// This account.
    address: Option<String>,
    /// The accounts that are not in the placement in which they belong.
    #[serde(default)]
    misplaced: bool,
    /// The accounts of this shard.
    shard: Option<u32>,
    /// At most this many, over all pages.
    count: Option<u64>,
    /// Their placement. Default: that of `shard`, or else the one in which an account belongs.
    to: Option<String>,
    /// Their shard, instead of a placement.
    to_shard: Option<u32>,
    /// Change nothing.
    #[serde(default)]
    dry_run: bool,
    /// `next` of the previous page.
    after: Option<MoveCursor>,
}

/// Where the next page begins.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct MoveCursor {
    /// The last account that was looked at.
    address: Option<String>,
    /// Accounts that were selected so far.
    selected: u64,
    /// Bytes of the target shards, with the accounts that were assigned to them.
    weights: BTreeMap<u32, u64>,
}

/// A page of requested moves.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct RequestedMoves {
    /// The selected accounts. It may be empty before the last page.
    moves: Vec<RequestedMove>,
    /// Repeat the request with this as `after`; null at the end.
    next: Option<MoveCursor>,
}

/// The move of one account.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct RequestedMove {
    #[serde(skip)]
    account_id: AccountId,
    /// Number of the move; null in a dry run and after a refusal.
    id: Option<u64>,
    /// Address of the account.
    account: String,
    /// The shard that it leaves.
    from: u32,
    /// The shard that it enters; null if there is none.
    to: Option<u32>,
    /// Size of its mail; null if its shard does not respond.
    size_bytes: Option<u64>,
    /// Why it does not move.
    refusal: Option<String>,
    /// Set if the target contradicts its policy, or if it leaves a restricted placement.
    warning: Option<String>,
}

/// The checked target of a request.
struct Goal<'l> {
    layout: &'l Layout,
    /// None: where each account belongs.
    placement: Option<&'l PlacementName>,
    shard: Option<GroupId>,
}

impl NewMoves {
    fn goal<'l>(&self, layout: &'l Layout) -> Result<Goal<'l>, ApiError> {
        let selections = [self.address.is_some(), self.misplaced, self.shard.is_some()];
        if selections.into_iter().filter(|is_given| *is_given).count() != 1 {
            return Err(ApiError::unprocessable("give exactly one of address, misplaced and shard"));
        }
        if [self.to.is_some(), self.to_shard.is_some(), self.misplaced].into_iter().filter(|is| *is).count() > 1 {
            return Err(ApiError::unprocessable("give at most one of to, to_shard and misplaced"));
        }
        if self.shard.is_some() && self.shard == self.to_shard {
            return Err(ApiError::unprocessable("the accounts are already in that shard"));
        }
        let source = self.shard.map(|number| find_shard(layout, number)).transpose()?;
        let target = self.to_shard.map(|number| find_shard(layout, number)).transpose()?;
        if let Some(closed) = target.filter(|shard| shard.state != ShardState::Open) {
            let why = if closed.state == ShardState::Full { "is full" } else { "is still being created" };
            return Err(ApiError::conflict(format!("shard {} {why}", closed.group)).remedy("choose an open shard"));
        }
        let named = self.to.as_deref().map(|name| placements::find(layout, name)).transpose()?;
        let placement = named.map(|placement| &placement.name).or(target.or(source).map(|shard| &shard.placement));
        Ok(Goal { layout, placement, shard: target.map(|shard| shard.group) })
    }

    /// Whether an account is selected, and is not where it is to be.
    fn selects(&self, goal: &Goal<'_>, account: &Account, wanted: &PlacementName) -> bool {
        match (self.shard, goal.shard) {
            (Some(source), _) => account.group.get() == source,
            (None, Some(target)) => account.group != target,
            (None, None) => !goal.is_in(account.group, goal.placement.unwrap_or(wanted)),
        }
    }
}

impl Goal<'_> {
    fn is_in(&self, group: GroupId, placement: &PlacementName) -> bool {
        self.layout.shard(group).is_some_and(|shard| shard.placement == *placement)
    }

    fn warning(&self, source: GroupId, wanted: &PlacementName) -> Option<String> {
        let target = self.placement.unwrap_or(wanted);
        let left = self.layout.placement_of(source).filter(|left| left.is_restricted && left.name != *target);
        let leaves = left.map(|left| format!("its mail leaves the restricted placement {}", left.name));
        let contradicts = (target != wanted).then(|| {
            format!(
                "policy or source rule says placement {wanted}, not {target}, so `account move --misplaced` would move \
                 it there; change that with `securanet policy set account.placement {target} --account ADDRESS`"
            )
        });
        let warnings: Vec<String> = leaves.into_iter().chain(contradicts).collect();
        (!warnings.is_empty()).then(|| warnings.join("; "))
    }
}

fn find_shard(layout: &Layout, number: u32) -> Result<&Shard, ApiError> {
    layout.shard(GroupId::new(number)).ok_or_else(|| {
        ApiError::not_found(format!("shard {number}")).remedy(format!("shards are 1 to {}", layout.shards.len()))
    })
}

/// Requests moves of accounts, a page at a time. An account that is already where it is to be is left out, and one that
/// is on its way there keeps its move.
#[utoipa::path(post, path = "/v1/moves", request_body = NewMoves,
    responses((status = 200, body = RequestedMoves), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn create(
    State(api): State<Api>,
    input::Json(mut new): input::Json<NewMoves>,
) -> Result<Json<RequestedMoves>, ApiError> {
    let layout = placements::layout(&api).await?;
    let goal = new.goal(&layout)?;
    let cursor = new.after.take().unwrap_or_default();
    let AccountPage { mut accounts, last } = match &new.address {
        Some(address) => AccountPage::of(&api, vec![accounts::find(&api, address).await?]).await?,
        None => AccountPage::read(&api, cursor.address).await?,
    };
    let count = new.count.unwrap_or(u64::MAX);
    accounts.retain(|(account, wanted)| new.selects(&goal, account, wanted));
    accounts.truncate(usize::try_from(count.saturating_sub(cursor.selected)).unwrap_or(usize::MAX));
    let selected = cursor.selected.saturating_add(accounts.len() as u64);
    let mut targets = Targets(cursor.weights);
    let mut moves = plan(&api, &goal, &accounts, &mut targets).await;
    if !new.dry_run {
        commit(&api, &goal, &mut moves).await?;
    }
    let next =
        (last.is_some() && selected < count).then_some(MoveCursor { address: last, selected, weights: targets.0 });
    Ok(Json(RequestedMoves { moves, next }))
}

async fn plan(
    api: &Api,
    goal: &Goal<'_>,
    accounts: &[(Account, PlacementName)],
    targets: &mut Targets,
) -> Vec<RequestedMove> {
    let deadline = Instant::now() + SIZES_PATIENCE;
    let mut reads = Vec::new();
    let mut placements = BTreeSet::new();
    for (account, wanted) in accounts {
        reads.push(timeout_at(deadline, api.client.read_account(accounts::location(account), queries::quota())));
        if goal.shard.is_none() {
            placements.insert(goal.placement.unwrap_or(wanted).clone());
        }
    }
    let usages = concurrently(reads).await;
    for placement in placements {
        targets.measure(api, goal.layout, &placement).await;
    }
    let mut moves = Vec::new();
    for ((account, wanted), usage) in accounts.iter().zip(usages) {
        let size_bytes = if let Ok(Ok(Ok(usage))) = usage { Some(usage.bytes) } else { None };
        let target = match goal.shard {
            Some(shard) => Ok(shard),
            None => {
                targets.assign(goal.layout, goal.placement.unwrap_or(wanted), account.group, size_bytes.unwrap_or(0))
            }
        };
        moves.push(RequestedMove {
            account_id: account.id,
            id: None,
            account: account.address.to_string(),
            from: account.group.get(),
            to: target.as_ref().ok().map(|group| group.get()),
            size_bytes,
            refusal: target.err(),
            warning: goal.warning(account.group, wanted),
        });
    }
    moves
}

/// Commits one request for each target.
async fn commit(api: &Api, goal: &Goal<'_>, moves: &mut [RequestedMove]) -> Result<(), ApiError> {
    let mut by_target: BTreeMap<GroupId, Vec<usize>> = BTreeMap::new();
    for (at, one) in moves.iter().enumerate() {
        if let Some(target) = one.to {
            by_target.entry(GroupId::new(target)).or_default().push(at);
        }
    }
    for (target, indexes) in by_target {
        let accounts = indexes.iter().map(|at| moves[*at].account_id).collect();
        let results = match step(api, DirectoryStep::Request { accounts, target }).await? {
            MoveReply::Requested(results) if results.len() == indexes.len() => results,
            MoveReply::Refused(refusal) => vec![Err(refusal); indexes.len()],
            other => return Err(ApiError::unexpected_reply(other)),
        };
        for (at, result) in indexes.into_iter().zip(results) {
            let earlier = match result {
                Err(MoveRefusal::AlreadyMoving(id)) if goal.shard.is_none() => {
                    equal_move(api, goal, id, target).await?
                }
                _ => None,
            };
            let one = &mut moves[at];
            match (result, earlier) {
                (Ok(id), _) => one.id = Some(id),
                (Err(_), Some((id, other))) => {
                    one.id = Some(id);
                    one.to = Some(other.get());
                }
                (Err(refusal), None) => one.refusal = Some(refusal.to_string()),
            }
        }
    }
    Ok(())
}

/// Number and target of an earlier move, if it goes into the placement of `target`: a repeated command may choose
/// another shard.
async fn equal_move(api: &Api, goal: &Goal<'_>, id: u64, target: GroupId) -> Result<Option<(u64, GroupId)>, ApiError> {
    let row = read(api, queries::move_by_id(id)).await?.filter(|row| row.state != MoveState::Cancelled);
    let placement = |group| goal.layout.shard(group).map(|shard| &shard.placement);
    Ok(row.map(|row| (id, row.ticket.target)).filter(|(_, other)| placement(*other) == placement(target)))
}

#[cfg(test)]
mod tests {
    use securanet_gateway::model::placement::Placement;

    use super::*;

    #[test]
    fn leaving_a_restricted_placement_is_a_warning_whatever_the_policy_says() {
        let (default, europe) = (PlacementName::default(), "europe".parse::<PlacementName>().unwrap());
        let mut layout = Layout::initial(2);
        layout.shards[1].placement = europe.clone();
        let restricted =
            Placement { name: europe.clone(), sites: Vec::new(), voters: 3, copies: Vec::new(), is_restricted: true };
        layout.placements.insert(europe.clone(), restricted);
        let goal = Goal { layout: &layout, placement: Some(&default), shard: None };
        for wanted in [&default, &europe] {
            let warning = goal.warning(GroupId::new(2), wanted).unwrap();
            assert!(warning.contains("leaves the restricted placement europe"), "{warning}");
            assert_eq!(warning.contains("--misplaced"), *wanted == europe, "{warning}");
        }
        assert_eq!(goal.warning(GroupId::new(1), &default), None);
    }
}
