//! The rules that place the new accounts of a source by their position in it.

use axum::{Json, extract::State};
use securanet_gateway::model::{
    directory::DirectoryCommand,
    placement::{DistinguishedName, PlacementCommand},
    queries,
    source::SourceName,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{find, is_supported, layout};
use crate::{Api, ApiError, Problem, domains::change, input, input::PathParams, sources};

/// A rule of a source.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct PlacementRule {
    /// Distinguished name of an entry.
    under: String,
    /// The placement of the accounts below it.
    placement: String,
}

/// A rule to set or remove.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RuleChange {
    /// Distinguished name of an entry.
    under: String,
    /// The placement of the accounts below it; an empty name removes the rule.
    placement: String,
    /// Change nothing, and return the warnings.
    #[serde(default)]
    dry_run: bool,
}

/// The result of a change of a rule.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct RuleOutcome {
    /// The promises that become weaker.
    warnings: Vec<String>,
}

/// The rules of a source; there are none before the upgrade is complete.
pub(crate) async fn of(api: &Api, source: &SourceName) -> Result<Vec<PlacementRule>, ApiError> {
    let all = if is_supported(api) { api.client.read(queries::source_rules()).await? } else { Vec::new() };
    let own = all.into_iter().filter(|rule| rule.source == *source);
    Ok(own.map(|rule| PlacementRule { under: rule.under, placement: rule.placement.to_string() }).collect())
}

/// Sets or removes the placement of a source's new accounts below an entry. Existing accounts do not move.
#[utoipa::path(put, path = "/v1/sources/{name}/placement-rules", params(("name" = String, Path)),
    request_body = RuleChange,
    responses((status = 200, body = RuleOutcome), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn set(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    input::Json(new): input::Json<RuleChange>,
) -> Result<Json<RuleOutcome>, ApiError> {
    let layout = layout(&api).await?;
    let source = sources::find(&api, &name).await?.name;
    let placement =
        if new.placement.trim().is_empty() { None } else { Some(find(&layout, &new.placement)?.name.clone()) };
    let rules = of(&api, &source).await?;
    let mut warnings = Vec::new();
    if let Some(before) = deciding(&rules, &DistinguishedName::parse(&new.under)?) {
        let before = find(&layout, &before.placement)?;
        if before.is_restricted && placement.as_ref() != Some(&before.name) {
            warnings
                .push(format!("this rule then no longer puts accounts into the restricted placement {}", before.name));
        }
    }
    if !new.dry_run {
        let command = PlacementCommand::SetSourceRule { source, under: new.under, placement };
        change(&api, DirectoryCommand::Placement(command)).await?;
    }
    Ok(Json(RuleOutcome { warnings }))
}

/// The longest rule at or above an entry.
fn deciding<'r>(rules: &'r [PlacementRule], entry: &DistinguishedName) -> Option<&'r PlacementRule> {
    let canonical = |rule: &PlacementRule| DistinguishedName::parse(&rule.under).ok().map(|name| name.canonical());
    let names: Vec<Option<String>> = rules.iter().map(canonical).collect();
    rules.get(entry.upwards().find_map(|above| names.iter().position(|name| name.as_ref() == Some(&above)))?)
}
