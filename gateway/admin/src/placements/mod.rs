//! Placements: the sites at which a set of shards is stored.

mod capacity;
pub(crate) mod check;
pub(crate) mod rules;
pub(crate) mod shards;

use std::{collections::BTreeMap, fmt::Display, str::FromStr, sync::Arc};

use axum::{Json, extract::State};
use securanet_gateway::model::{
    GroupId, SiteName, StoreError,
    directory::{DirectoryCommand, DirectoryRefusal},
    level::Level,
    nodes::NODES_MAX,
    placement::{Layout, Placement, PlacementCommand, PlacementName},
    queries,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use self::capacity::{
    Capacity, CapacityStatus, Inventories, LinkTransfer, MoveCounts, PlacementPreview, SiteLink, StoreFill,
    StoreTransfer,
};
use crate::{Api, ApiError, Problem, domains::change, input, input::PathParams};

/// No cluster has more sites than nodes.
const SITES_MAX: usize = NODES_MAX;

/// A placement.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct PlacementView {
    /// Name.
    pub name: String,
    /// Sites with voters, the home first; empty if each store has its shards.
    pub sites: Vec<String>,
    /// Voters of each shard; null without sites.
    pub voters: Option<u8>,
    /// Sites with a replica that does not vote.
    pub copies: Vec<String>,
    /// Whether its mail is written to disk only at these sites.
    pub restricted: bool,
    /// Its shards.
    pub shards: Vec<u32>,
    /// Its shards by the site of their leader, as far as that is stored.
    pub homes: BTreeMap<String, Vec<u32>>,
}

impl PlacementView {
    /// The placements of a layout, by name.
    #[must_use]
    pub fn all(layout: &Layout) -> Vec<Self> {
        layout.placements.values().map(|placement| Self::of(layout, placement)).collect()
    }

    fn of(layout: &Layout, placement: &Placement) -> Self {
        let mut homes: BTreeMap<String, Vec<u32>> = BTreeMap::new();
        for shard in layout.shards_of(&placement.name) {
            if let Some(home) = &shard.home {
                homes.entry(home.to_string()).or_default().push(shard.group.get());
            }
        }
        Self {
            name: placement.name.to_string(),
            sites: placement.sites.iter().map(ToString::to_string).collect(),
            voters: (!placement.sites.is_empty()).then_some(placement.voters),
            copies: placement.copies.iter().map(ToString::to_string).collect(),
            restricted: placement.is_restricted,
            shards: layout.shards_of(&placement.name).map(|shard| shard.group.get()).collect(),
            homes,
        }
    }
}

/// All placements.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct PlacementList {
    /// Sorted by name.
    placements: Vec<PlacementView>,
}

/// Settings of a placement; absent fields stay unchanged.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PlacementSettings {
    /// Sites with voters, the home first. An item may name several, separated by commas or spaces.
    sites: Option<Vec<String>>,
    /// Voters of each shard: 3 or 5.
    voters: Option<u8>,
    /// Sites with a replica that does not vote; an empty list removes them.
    copies: Option<Vec<String>>,
    /// Whether its mail is written to disk only at these sites.
    restricted: Option<bool>,
    /// Change nothing, and return a preview.
    #[serde(default)]
    dry_run: bool,
}

impl PlacementSettings {
    fn apply(&self, mut placement: Placement) -> Result<Placement, ApiError> {
        if let Some(sites) = &self.sites {
            placement.sites = site_list(sites)?;
            // A site with a copy may become one with a voter.
            placement.copies.retain(|site| !placement.sites.contains(site));
        }
        if let Some(copies) = &self.copies {
            placement.copies = site_list(copies)?;
        }
        placement.voters = self.voters.unwrap_or(placement.voters);
        placement.is_restricted = self.restricted.unwrap_or(placement.is_restricted);
        Ok(placement)
    }
}

/// The result of a change, or of its dry run.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct PlacementOutcome {
    /// The placement afterwards.
    placement: PlacementView,
    /// Whether it differs from the one before.
    is_changed: bool,
    /// Whether replicas or leaders move.
    moves_data: bool,
    /// The promises that become weaker.
    warnings: Vec<String>,
    /// Only in a dry run.
    preview: Option<PlacementPreview>,
}

/// Lists the placements.
#[utoipa::path(get, path = "/v1/placements",
    responses((status = 200, body = PlacementList), (status = 503, body = Problem)))]
pub(crate) async fn list(State(api): State<Api>) -> Result<Json<PlacementList>, ApiError> {
    Ok(Json(PlacementList { placements: PlacementView::all(&layout(&api).await?) }))
}

/// Adds a placement. Its shards are created afterwards.
#[utoipa::path(post, path = "/v1/placements/{name}", params(("name" = String, Path)), request_body = PlacementSettings,
    responses((status = 200, body = PlacementOutcome), (status = 409, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn create(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    input::Json(settings): input::Json<PlacementSettings>,
) -> Result<Json<PlacementOutcome>, ApiError> {
    let layout = layout(&api).await?;
    let name: PlacementName = label(&name)?;
    if layout.placements.contains_key(&name) {
        let exists = ApiError::conflict(format!("placement {name} exists already"));
        return Err(exists.remedy(format!("change it with `securanet placement set {name}`")));
    }
    let empty = Placement { name, sites: Vec::new(), voters: 3, copies: Vec::new(), is_restricted: false };
    put(&api, &layout, settings.apply(empty)?, settings.dry_run).await.map(Json)
}

/// Changes a placement. Its replicas move afterwards.
#[utoipa::path(patch, path = "/v1/placements/{name}", params(("name" = String, Path)), request_body = PlacementSettings,
    responses((status = 200, body = PlacementOutcome), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn update(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    input::Json(settings): input::Json<PlacementSettings>,
) -> Result<Json<PlacementOutcome>, ApiError> {
    let layout = layout(&api).await?;
    let placement = settings.apply(find(&layout, &name)?.clone())?;
    put(&api, &layout, placement, settings.dry_run).await.map(Json)
}

async fn put(api: &Api, layout: &Layout, new: Placement, is_dry_run: bool) -> Result<PlacementOutcome, ApiError> {
    let old = layout.placements.get(&new.name);
    let command = if old.is_some() { PlacementCommand::Set(new.clone()) } else { PlacementCommand::Add(new.clone()) };
    let is_changed = old != Some(&new);
    let nodes = api.client.read(queries::nodes()).await?;
    let after = if is_changed { layout.after(&command, &nodes)? } else { layout.clone() };
    let mut outcome = PlacementOutcome {
        placement: PlacementView::of(&after, &new),
        is_changed,
        moves_data: old
            .is_some_and(|old| old.sites != new.sites || old.copies != new.copies || old.voters != new.voters),
        warnings: old.map(|old| weakened(old, &new)).unwrap_or_default(),
        preview: None,
    };
    if is_dry_run {
        outcome.preview = Some(capacity(api)?.preview(after).await.map_err(StoreError::Unavailable)?);
    } else if is_changed {
        change(api, DirectoryCommand::Placement(command)).await?;
    }
    Ok(outcome)
}

/// The promises that a change weakens.
fn weakened(old: &Placement, new: &Placement) -> Vec<String> {
    let name = &new.name;
    let mut found = Vec::new();
    if old.is_restricted && !new.is_restricted {
        found.push(format!("mail of placement {name} may then be written to disk at any site"));
    }
    let added = new.all_sites().filter(|site| old.is_restricted && !old.includes(site));
    found.extend(added.map(|site| format!("restricted mail of placement {name} is then also stored at site {site}")));
    if new.voters < old.voters {
        found.push(format!("shards of placement {name} then survive the loss of one voter instead of two"));
    }
    if old.sites.is_empty() && !new.sites.is_empty() {
        found.push(format!("each store then no longer has all mail of placement {name}; this cannot be undone"));
    }
    let dropped = old.all_sites().filter(|site| !new.includes(site));
    found.extend(dropped.map(|site| format!("site {site} then has no copy of placement {name}")));
    found
}

/// Whether all nodes know placements and moves.
pub(crate) fn is_supported(api: &Api) -> bool {
    api.client.store().level(GroupId::DIRECTORY) >= Level::PLACEMENTS
}

/// Refuses with the nodes to upgrade, unless all know placements and moves.
pub(crate) fn require_level(api: &Api) -> Result<(), ApiError> {
    let store = api.client.store();
    if is_supported(api) {
        Ok(())
    } else if store.knows_levels() {
        Err(StoreError::NeedsUpgrade { nodes: store.levels().outdated().to_vec() }.into())
    } else {
        Err(StoreError::Unavailable("no store has responded yet".to_owned()).into())
    }
}

/// The current layout.
pub(crate) async fn layout(api: &Api) -> Result<Layout, ApiError> {
    require_level(api)?;
    Ok(api.client.read(queries::layout(None)).await?.ok_or(DirectoryRefusal::NotInitialised)?)
}

/// The placement with this name, as typed.
pub(crate) fn find<'l>(layout: &'l Layout, name: &str) -> Result<&'l Placement, ApiError> {
    let name: PlacementName = label(name)?;
    layout.placements.get(&name).ok_or_else(|| {
        ApiError::not_found(format!("placement {name}")).remedy("`securanet placement list` shows them all")
    })
}

fn capacity(api: &Api) -> Result<Arc<dyn Capacity>, ApiError> {
    let unreachable = || StoreError::Unavailable("this process does not reach the stores".to_owned());
    Ok(api.node.capacity().ok_or_else(unreachable)?)
}

async fn inventories(api: &Api) -> Result<Inventories, ApiError> {
    let capacity = capacity(api)?;
    let inventories = capacity.inventories().await;
    Ok(inventories.map_err(StoreError::Unavailable)?)
}

/// A name in any case, with spaces around it.
fn label<T: FromStr<Err: Display>>(typed: &str) -> Result<T, ApiError> {
    typed.trim_start_matches('\u{feff}').trim().to_ascii_lowercase().parse::<T>().map_err(ApiError::unprocessable)
}

/// The sites in the order in which they are first named.
fn site_list(typed: &[String]) -> Result<Vec<SiteName>, ApiError> {
    let is_separator = |one: char| one.is_whitespace() || matches!(one, ',' | ';' | '\u{feff}');
    let mut sites = Vec::new();
    for word in typed.iter().flat_map(|item| item.split(is_separator)).filter(|word| !word.is_empty()) {
        let site: SiteName = label(word)?;
        if !sites.contains(&site) {
            sites.push(site);
        }
        if sites.len() > SITES_MAX {
            return Err(ApiError::unprocessable(format!("a placement has at most {SITES_MAX} sites")));
        }
    }
    Ok(sites)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sites(typed: &str) -> Vec<SiteName> {
        site_list(&[typed.to_owned()]).unwrap()
    }

    #[test]
    fn sites_are_read_as_typed() {
        assert_eq!(format!("{:?}", sites("\u{feff}FRA, ams ,fra;par,\r\n")), "[fra, ams, par]");
        assert!(sites(" ").is_empty() && site_list(&["fra,a_b".to_owned()]).is_err());
    }

    #[test]
    fn weaker_promises_are_named_and_stronger_ones_are_not() {
        let name = "europe".parse().unwrap();
        let strong = Placement { name, sites: sites("a,b,c"), voters: 5, copies: Vec::new(), is_restricted: true };
        let weak = Placement { voters: 3, is_restricted: false, ..strong.clone() };
        assert_eq!((weakened(&strong, &weak).len(), weakened(&weak, &strong).len()), (2, 0));
        let wider = Placement { copies: sites("d"), ..strong.clone() };
        assert_eq!(weakened(&strong, &wider), ["restricted mail of placement europe is then also stored at site d"]);
        assert_eq!(weakened(&wider, &strong), ["site d then has no copy of placement europe"]);
    }
}
