//! The keys and records of [`Table::Placement`]. The first field of each key is the kind of row.

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{
    GroupId, SiteName,
    placement::{Layout, Placement, PlacementName, Shard, ShardState},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::super::cluster;
use crate::{
    EngineError,
    keys::{Key, Table},
    tx::{ReadView, Tx},
};

/// The kinds of rows, with the other fields of their keys and their values.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    /// No field: the [`Head`].
    Head = 0,
    /// `name text`: the placement.
    Placement = 1,
    /// `shard u32`: the shard.
    Shard = 2,
    /// `name text`: a [`ShardInUse`] for each shard of the placement, so that choosing one reads one row.
    ShardsInUse = 3,
    /// `source text 0 | canonical distinguished name`: a rule.
    Rule = 4,
    /// `source text 0 | entry id`: the entry's distinguished name.
    Location = 5,
    /// No field: the origin of a cluster that is restored onto several machines; also in each shard of it.
    Origin = 6,
}

/// Exists from `Start` on.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Head {
    pub(super) version: u64,
    pub(super) directory_home: Option<SiteName>,
}

/// What the choice of a shard needs to know about it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct ShardInUse {
    pub(super) group: GroupId,
    pub(super) home: Option<SiteName>,
    pub(super) is_open: bool,
}

pub(super) fn key(view: &ReadView<'_>, kind: Kind) -> Key {
    view.key(Table::Placement).u8(kind as u8)
}

fn of_name(view: &ReadView<'_>, kind: Kind, name: &PlacementName) -> Key {
    key(view, kind).bytes(name.as_str().as_bytes())
}

pub(super) fn head(view: &ReadView<'_>) -> Result<Option<Head>, EngineError> {
    view.get_record(&key(view, Kind::Head))
}

pub(super) fn placement(view: &ReadView<'_>, name: &PlacementName) -> Result<Option<Placement>, EngineError> {
    view.get_record(&of_name(view, Kind::Placement, name))
}

pub(super) fn shard(view: &ReadView<'_>, group: GroupId) -> Result<Option<Shard>, EngineError> {
    view.get_record(&key(view, Kind::Shard).u32(group.get()))
}

pub(super) fn shards_in_use(view: &ReadView<'_>, name: &PlacementName) -> Result<Vec<ShardInUse>, EngineError> {
    Ok(view.get_record(&of_name(view, Kind::ShardsInUse, name))?.unwrap_or_default())
}

/// The layout; none before the cluster is initialised.
pub(super) fn layout(view: &ReadView<'_>) -> Result<Option<Layout>, EngineError> {
    let Some(Head { version, directory_home }) = head(view)? else {
        return Ok(cluster::get(view)?.map(|cluster| Layout::initial(cluster.shards)));
    };
    let placements = all::<Placement>(view, Kind::Placement)?;
    let placements = placements.into_iter().map(|placement| (placement.name.clone(), placement)).collect();
    Ok(Some(Layout { version, placements, shards: all(view, Kind::Shard)?, directory_home }))
}

/// Writes the rows that differ. Neither placements nor shards are ever deleted.
pub(super) fn store(tx: &mut Tx<'_>, before: &Layout, after: &Layout) {
    if before.version == after.version {
        return;
    }
    let is_first = before.version == 0;
    let head = Head { version: after.version, directory_home: after.directory_home.clone() };
    tx.put_record(key(&tx.view(), Kind::Head), &head);
    for (name, placement) in &after.placements {
        if is_first || before.placements.get(name) != Some(placement) {
            tx.put_record(of_name(&tx.view(), Kind::Placement, name), placement);
        }
        let shards = in_use(after, name);
        if is_first || in_use(before, name) != shards {
            tx.put_record(of_name(&tx.view(), Kind::ShardsInUse, name), &shards);
        }
    }
    for shard in after.shards.iter().filter(|shard| is_first || before.shard(shard.group) != Some(*shard)) {
        tx.put_record(key(&tx.view(), Kind::Shard).u32(shard.group.get()), shard);
    }
}

fn in_use(layout: &Layout, name: &PlacementName) -> Vec<ShardInUse> {
    let shards = layout.shards_in_use().filter(|shard| shard.placement == *name);
    shards
        .map(|shard| ShardInUse {
            group: shard.group,
            home: shard.home.clone(),
            is_open: shard.state == ShardState::Open,
        })
        .collect()
}

pub(super) fn all<T: DeserializeOwned>(view: &ReadView<'_>, kind: Kind) -> Result<Vec<T>, EngineError> {
    let mut rows = Vec::new();
    view.visit_records(&key(view, kind).range(), Direction::Forward, |_, row| {
        rows.push(row);
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(rows)
}
