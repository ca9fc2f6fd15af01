//! Placements, shards and their replicas ([`securanet_model::placement`]).
//!
//! The rules of each change are in [`Layout::after`](securanet_model::placement::Layout::after). Nothing is stored
//! before the first `PlacementCommand`, so earlier logs keep their effect.

pub(super) mod choice;
pub(crate) mod restored;
mod rows;
pub(super) mod rules;

use securanet_model::{
    directory::{DirectoryRefusal, DirectoryReply},
    nodes::{Node, SiteName},
    placement::{PlacementAnswer, PlacementCommand, PlacementName, PlacementQuery, Shard, WANTED_ACCOUNTS_MAX},
};

use self::rows::Kind;
use super::{Failure, Outcome, nodes};
use crate::{
    EngineError,
    counter_jump::Jump,
    tx::{ReadView, Tx},
};

pub(super) fn apply(tx: &mut Tx<'_>, command: &PlacementCommand) -> Outcome {
    let before = rows::layout(&tx.view())?.ok_or(DirectoryRefusal::NotInitialised)?;
    let mut after = before.after(command, &nodes::all(&tx.view())?)?;
    if let PlacementCommand::SetSourceRule { source, under, placement } = command {
        rules::set(tx, source, under, placement.as_ref())?;
        after.version = before.version + 1;
    }
    rows::store(tx, &before, &after);
    Ok(DirectoryReply::Done)
}

pub(super) fn answer(view: &ReadView<'_>, query: &PlacementQuery) -> Result<PlacementAnswer, EngineError> {
    use PlacementAnswer as A;
    use PlacementQuery as Q;
    Ok(match query {
        Q::Layout(known) if *known == Some(rows::head(view)?.map_or(0, |head| head.version)) => A::Layout(None),
        Q::Layout(_) => A::Layout(rows::layout(view)?),
        Q::SourceRules => A::SourceRules(rows::all(view, Kind::Rule)?),
        Q::Wanted(accounts) => {
            let wanted = accounts.iter().take(WANTED_ACCOUNTS_MAX).map(|id| choice::wanted(view, *id));
            A::Wanted(wanted.collect::<Result<_, _>>()?)
        }
        Q::Locations(source, after) => A::Locations(rules::locations(view, source, after.as_ref())?),
    })
}

/// Adapts homes and replicas after a store has joined, changed or left.
pub(super) fn follow_stores(tx: &mut Tx<'_>) -> Result<(), EngineError> {
    if let Some(before) = rows::layout(&tx.view())?.filter(|layout| layout.version > 0) {
        let after = before.following(&nodes::all(&tx.view())?);
        rows::store(tx, &before, &after);
    }
    Ok(())
}

/// Makes the version jump, and with it the ids of new replicas: those of the lost tail of the log are not known here.
pub(super) fn recover(tx: &mut Tx<'_>, jump: Jump) -> Result<(), EngineError> {
    if let Some(mut head) = rows::head(&tx.view())? {
        head.version = jump.large(head.version);
        tx.put_record(rows::key(&tx.view(), Kind::Head), &head);
    }
    follow_stores(tx)
}

/// Refuses another site for a store with listed replicas, which would take them out of their placement.
pub(super) fn check_site(view: &ReadView<'_>, node: &Node, site: &SiteName) -> Result<(), Failure> {
    if node.facts.site == *site {
        return Ok(());
    }
    let shards = rows::all::<Shard>(view, Kind::Shard)?;
    if shards.iter().flat_map(Shard::listed).any(|replica| Some(replica.store) == node.replica) {
        let old = &node.facts.site;
        let why = format!("it has replicas for site {old}: keep that site, or drain it before it moves to {site}");
        return Err(nodes::refused(&node.facts.name, why).into());
    }
    Ok(())
}

/// Refuses a policy's value that names no placement.
pub(super) fn must_exist(view: &ReadView<'_>, name: &str) -> Result<(), Failure> {
    let name = name.parse::<PlacementName>().map_err(|error| DirectoryRefusal::Invalid(error.to_string()))?;
    if name.is_default() || rows::placement(view, &name)?.is_some() { Ok(()) } else { Err(name.not_found().into()) }
}
