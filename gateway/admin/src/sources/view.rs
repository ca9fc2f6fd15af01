//! A source and the result of a run as the API returns them.

use securanet_gateway::{
    clock,
    model::source::{Source, SourceKind, SourceState, SyncReport},
};
use serde::Serialize;
use utoipa::ToSchema;

use super::problems;
use crate::placements::rules::PlacementRule;

/// A source.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct SourceView {
    /// Name.
    name: String,
    /// `ad` or `ldap`.
    kind: &'static str,
    /// Servers as URLs, with `SITE=` if they have a site.
    servers: Vec<String>,
    /// Bind name of the service account.
    reader: String,
    /// Search base.
    base: String,
    /// Search filter, if it is not the preset.
    filter: Option<String>,
    /// Group whose members get accounts.
    member_of: Option<String>,
    /// `FIELD=ATTRIBUTE` for each attribute that differs from the preset.
    attributes: Vec<String>,
    /// Route to Exchange.
    route: Option<String>,
    /// Route to Exchange for mail that was submitted here.
    pub(super) trusted_route: Option<String>,
    /// Networks from which Exchange connects.
    exchange_networks: Vec<String>,
    /// Fingerprints of Exchange's client certificates.
    exchange_certificates: Vec<String>,
    /// `NAME=DOMAIN` for each second name.
    second_names: Vec<String>,
    /// The OU in which local accounts are published.
    published_in: Option<String>,
    /// The rules that place its new accounts.
    pub(super) placement_rules: Vec<PlacementRule>,
    /// Number of requested full runs; 0 if the source is not synchronised.
    runs_requested: u64,
    /// The last request whose run has ended.
    runs_completed: u64,
    /// Whether a gateway has the lease to synchronise it.
    is_synchronising: bool,
    /// Current problems, as in the status.
    problems: Vec<String>,
    /// The last run that had news.
    last_run: RunView,
}

/// What a run has done, or would do.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct RunView {
    /// Why it did not complete, with the remedy.
    failure: Option<String>,
    /// What the source has.
    summary: String,
    /// Number of changes.
    changed: u64,
    /// The changes; at most 200, except in a dry run.
    changes: Vec<String>,
    /// Entries that were left as they are.
    conflicts: Vec<String>,
    /// What was skipped on purpose, and missing permissions.
    notes: Vec<String>,
}

impl From<SyncReport> for RunView {
    fn from(SyncReport { failure, summary, changed, changes, conflicts, notes }: SyncReport) -> Self {
        Self { failure, summary, changed, changes, conflicts, notes }
    }
}

impl SourceView {
    pub(super) fn new(source: Source, state: SourceState, published_in: Option<String>) -> Self {
        let Source { name, kind, servers, reader, mapping, exchange, .. } = source;
        let now = clock::now();
        Self {
            problems: problems::of(&name, &state, now),
            name: name.to_string(),
            kind: if kind == SourceKind::ActiveDirectory { "ad" } else { "ldap" },
            servers: servers
                .iter()
                .map(|server| {
                    server.site.as_ref().map_or_else(|| server.to_string(), |site| format!("{site}={server}"))
                })
                .collect(),
            reader,
            base: mapping.base,
            filter: mapping.filter,
            member_of: mapping.member_of,
            attributes: mapping.attributes.iter().map(|(field, name)| format!("{field}={name}")).collect(),
            route: exchange.route,
            trusted_route: None,
            exchange_networks: exchange.networks.iter().map(ToString::to_string).collect(),
            exchange_certificates: exchange.certificates.iter().map(ToString::to_string).collect(),
            second_names: exchange.second_names.iter().map(|(name, domain)| format!("{name}={domain}")).collect(),
            published_in,
            placement_rules: Vec::new(),
            runs_requested: state.requested,
            runs_completed: state.completed,
            is_synchronising: state.lease.is_some_and(|(_, until)| now < until),
            last_run: state.report.into(),
        }
    }
}
