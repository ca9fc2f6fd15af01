//! Reads enrolment secrets, short-lived gateways and stop permits from the local replica of the directory group.

use securanet_gateway::model::{
    StoreError,
    lifecycle::{EnrolmentSecret, Lifecycle},
    queries,
};
use securanet_raft::Groups;

use super::member::query_local_directory;

/// Short-lived gateways and stopped stores; none while the replica cannot be read.
pub(crate) async fn state(groups: &Groups) -> Lifecycle {
    query_local_directory(groups, queries::lifecycle()).await.unwrap_or_default()
}

/// The enrolment secrets, including revoked ones.
pub(crate) async fn secrets(groups: &Groups) -> Result<Vec<EnrolmentSecret>, StoreError> {
    query_local_directory(groups, queries::enrolment_secrets()).await
}
