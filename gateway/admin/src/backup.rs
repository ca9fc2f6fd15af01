//! The state of the backups, requests for one, and the end of the pause after a restore.
//!
//! Destination, key and retention come from the node file only, so that a stolen token cannot change them.

use std::sync::Arc;

use axum::{Json, extract::State, http::StatusCode};
use securanet_gateway::{
    model::{
        directory::DirectoryCommand,
        policy::{CLUSTER_PAUSED, Scope},
        queries,
    },
    store::BoxFuture,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Api, ApiError, Problem, domains::change, input::QueryParams};

/// Interface to the stores that write backups.
pub trait Backups: Send + Sync + 'static {
    /// Their state; waits only briefly for a store.
    fn status(&self) -> BoxFuture<'_, BackupStatus>;
    /// Makes each of them back up now, with `full` into a new chain. The error names those that do not.
    fn run(&self, full: bool) -> BoxFuture<'_, Result<Vec<BackupRun>, String>>;
}

/// The backups of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupStatus {
    /// The stores that write a backup, or that a node file names for it.
    pub writers: Vec<BackupWriter>,
    /// The shards that may have mail, each with its backup over all writers.
    #[serde(default)]
    pub shards: Vec<BackupShard>,
    /// Stores that have not responded. They may write a backup too.
    pub silent_stores: Vec<String>,
    /// Whether purging, backups and synchronisation are paused, as after a restore of the cluster.
    pub is_paused: bool,
    /// What an operator must know. They are also among the problems of the status.
    pub problems: Vec<String>,
}

/// The backup of one shard.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupShard {
    /// Its number.
    pub shard: u32,
    /// The responding stores that back it up.
    pub stores: Vec<String>,
    /// The newest time that one of them can restore, in milliseconds since 1970; null if none is known.
    pub restorable_until_unix_millis: Option<u64>,
    /// Whether it waits for `securanet backup restore-shards`.
    pub is_waiting: bool,
}

/// A group that a store backs up.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupGroup {
    /// Its number; 0 is the directory group.
    pub group: u32,
    /// The first restorable time since its last gap, in milliseconds since 1970; null while it waits for a snapshot.
    pub from_unix_millis: Option<u64>,
    /// The newest restorable time; null if none is known.
    pub until_unix_millis: Option<u64>,
}

/// The backup of one store.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupWriter {
    /// The store.
    pub store: String,
    /// Whether it has reported a writer. If not, only `error` has a meaning.
    pub is_reported: bool,
    /// The newest time that can be restored for all its groups, in milliseconds since 1970; null if none is known.
    pub restorable_until_unix_millis: Option<u64>,
    /// The groups that it backs up; empty until it has started, and for a release that backs up all.
    #[serde(default)]
    pub groups: Vec<BackupGroup>,
    /// `directory`, `unlocked`, `governance` or `compliance` (the modes of S3 Object Lock), or `unknown`.
    pub protection: String,
    /// Why the protection is unknown.
    pub protection_note: Option<String>,
    /// Whether no user can delete new objects during `lock_days`; null for a directory, and if it is unknown.
    pub is_immutable: Option<bool>,
    /// The default retention of Object Lock.
    pub lock_days: Option<u32>,
    /// The retention that protects a chain until it expires: `keep` and `full_every` together.
    pub lock_days_needed: u32,
    /// Whether there is a lock, and it is shorter than that.
    pub is_lock_too_short: bool,
    /// Whether a new chain was requested, or has begun and is not complete.
    pub is_full_pending: bool,
    /// Whether a new chain should have been complete for days.
    pub is_chain_overdue: bool,
    /// Groups that wait for a snapshot: in a new chain, or after a gap.
    pub groups_waiting: u32,
    /// The size of the chains that are still written.
    pub stored_bytes: u64,
    /// Message parts that the backup lacks, because no store has them.
    pub lost_blobs: u64,
    /// Damage that was found in the destination, until a new chain is complete.
    pub damage: Option<String>,
    /// Why the backup fails.
    pub error: Option<String>,
}

/// A backup that a store has begun.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct BackupRun {
    /// The store.
    pub store: String,
    /// All earlier mail is restorable when its `restorable_until_unix_millis` reaches this time.
    pub until_unix_millis: u64,
}

/// Query parameters of a run.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RunQuery {
    #[serde(default)]
    full: bool,
}

/// Result of ending the pause.
#[derive(Serialize, ToSchema)]
pub(crate) struct BackupResumed {
    /// False if nothing was changed.
    was_paused: bool,
}

fn backups(api: &Api) -> Result<Arc<dyn Backups>, ApiError> {
    api.node.backups().ok_or_else(|| ApiError::new(StatusCode::NOT_IMPLEMENTED, "this node does not support backups"))
}

async fn is_paused(api: &Api) -> Result<bool, ApiError> {
    let policy = api.client.read(queries::policy(CLUSTER_PAUSED, Scope::Cluster)).await?;
    Ok(policy.is_some_and(|(value, _)| value == "true"))
}

/// Shows the backup of each store that writes one.
#[utoipa::path(get, path = "/v1/backup", responses((status = 200, body = BackupStatus)))]
pub(crate) async fn show(State(api): State<Api>) -> Result<Json<BackupStatus>, ApiError> {
    let backups = backups(&api)?;
    Ok(Json(backups.status().await))
}

/// Makes all writers back up now; with `full=true` they begin a new chain, which is possible once a day. Does not wait.
#[utoipa::path(post, path = "/v1/backup/run", params(("full" = Option<bool>, Query)),
    responses((status = 202, body = [BackupRun]), (status = 409, body = Problem)))]
pub(crate) async fn run(
    State(api): State<Api>,
    QueryParams(query): QueryParams<RunQuery>,
) -> Result<(StatusCode, Json<Vec<BackupRun>>), ApiError> {
    let backups = backups(&api)?;
    if is_paused(&api).await? {
        return Err(ApiError::conflict("backups are paused").remedy("end the pause with `securanet backup resume`"));
    }
    let runs = backups.run(query.full).await.map_err(ApiError::conflict)?;
    Ok((StatusCode::ACCEPTED, Json(runs)))
}

/// Ends the pause of purging, backups and synchronisation that follows a restore of the cluster. Only on a store.
#[utoipa::path(post, path = "/v1/backup/resume",
    responses((status = 200, body = BackupResumed), (status = 500, body = Problem)))]
pub(crate) async fn resume(State(api): State<Api>) -> Result<Json<BackupResumed>, ApiError> {
    let was_paused = is_paused(&api).await?;
    if was_paused {
        let key = CLUSTER_PAUSED.to_owned();
        change(&api, DirectoryCommand::SetPolicy { key, scope: Scope::Cluster, value: None }).await?;
    }
    Ok(Json(BackupResumed { was_paused }))
}
