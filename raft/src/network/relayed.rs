//! Calls to stores with which this one may share no shard.

use securanet_model::{BlobId, Freshness, GroupId, Query, StoreError, level::Level};
use securanet_wire::replication::{
    claim_to_wire, fetcher_from_wire, proto, relayed_answer_from_wire, relayed_query_to_wire,
};
use tonic::Code;

use super::{Network, PeerClass, cause};
use crate::relay::Answered;

impl Network {
    /// Has a store answer a query from its own replica; also returns the group's level as that store knows it.
    pub(crate) async fn query(
        &self,
        node: &str,
        group: GroupId,
        query: &Query,
        freshness: Freshness,
    ) -> Result<(Answered, Level), StoreError> {
        // Answers may be large: appends and votes must not wait behind them.
        let mut client = self.client(node, PeerClass::Blobs).map_err(StoreError::Unavailable)?;
        let reply = client.query(relayed_query_to_wire(self.node(), group, query, freshness)).await;
        let reply = reply.map_err(|status| StoreError::Unavailable(cause(&status)))?;
        relayed_answer_from_wire(reply.into_inner()).map_err(|error| StoreError::Unavailable(error.to_string()))
    }

    /// Whether a store responds at all. It refuses the request, because no replica has the id 0.
    pub(crate) async fn is_alive(&self, node: &str) -> bool {
        let Ok(mut client) = self.client(node, PeerClass::Votes) else { return false };
        client.state(self.ask(GroupId::DIRECTORY, 0)).await.is_ok()
    }

    /// The committed members of a group; none unless this replica leads it.
    pub(crate) async fn confirmed_members(&self, node: &str, group: GroupId, target: u64) -> Option<Vec<u64>> {
        let mut client = self.client(node, PeerClass::Votes).ok()?;
        let request = proto::ReplicaRequest { wants_members: true, ..self.ask(group, target) };
        let members = client.state(request).await.ok()?.into_inner().members;
        members.contains(&target).then_some(members)
    }

    /// The store that fetches a blob for this site, as its coordinator says; none if that is of an older release.
    pub(crate) async fn claim(&self, coordinator: &str, blob: BlobId) -> Result<Option<String>, String> {
        let mut client = self.client(coordinator, PeerClass::Votes)?;
        match client.claim(claim_to_wire(self.node(), blob)).await {
            Ok(reply) => fetcher_from_wire(reply.into_inner()).map(Some).map_err(|error| error.to_string()),
            Err(status) if status.code() == Code::Unimplemented => Ok(None),
            Err(status) => Err(cause(&status)),
        }
    }
}
