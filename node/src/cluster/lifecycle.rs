//! Reads enrolment secrets, short-lived gateways and stop permits from the local replica of the directory group.

use securanet_gateway::model::{
    StoreError,
    directory::{DirectoryAnswer, DirectoryQuery},
    lifecycle::{EnrolmentSecret, Lifecycle},
};
use securanet_raft::Groups;

use super::member::query_local_directory;

/// Short-lived gateways and stopped stores; none while the replica cannot be read.
pub(crate) async fn state(groups: &Groups) -> Lifecycle {
    match query_local_directory(groups, DirectoryQuery::Lifecycle).await {
        Ok(DirectoryAnswer::Lifecycle(state)) => state,
        _ => Lifecycle::default(),
    }
}

/// The enrolment secrets, including revoked ones.
pub(crate) async fn secrets(groups: &Groups) -> Result<Vec<EnrolmentSecret>, StoreError> {
    match query_local_directory(groups, DirectoryQuery::EnrolmentSecrets).await? {
        DirectoryAnswer::EnrolmentSecrets(secrets) => Ok(secrets),
        other => Err(StoreError::Internal(format!("unexpected response of the directory group: {other:?}"))),
    }
}
