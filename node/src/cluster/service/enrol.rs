//! Admits nodes that have an enrolment secret.

use securanet_gateway::{
    link::{Introduction, fingerprint, secret_id, sha256},
    model::{
        level::Level,
        lifecycle::{EnrolmentSecret, LifecycleCommand},
        nodes::{Node, NodeFacts},
        queries,
    },
};
use securanet_wire::enrolment::{
    NodeJoinRequest, Welcome,
    proto::{IntroduceReply, IntroduceRequest},
};

use super::{Refused, Registrar, nodes};
use crate::cluster::{
    joining::authority, leaving::quorum::Quorum, lifecycle, listed, member::query_local_directory, reports,
};

impl Registrar {
    /// Proves that this store is a member and knows the secret. It needs no majority.
    pub(super) async fn introduction(&self, request: &IntroduceRequest) -> Result<IntroduceReply, Refused> {
        let secret = self.secret(|digest| secret_id(digest) == request.secret_id).await?;
        let authority = match query_local_directory(&self.groups, queries::authority()).await {
            Ok(Some(authority)) => fingerprint(&authority.certificate),
            _ => None,
        };
        Ok(Introduction::Member(authority.ok_or("this store is starting")?).prove(&secret.digest, request))
    }

    /// Admits a node whose release knows the level `known`.
    pub(super) async fn admit_with_secret(&self, ask: &NodeJoinRequest, known: Level) -> Result<Welcome, Refused> {
        // First, so that a client without a secret causes no requests to other stores and learns nothing.
        let secret = self.secret(|digest| *digest == sha256(&ask.secret)).await?;
        authority::key_digest(&ask.certificate_request).map_err(|error| format!("{error:#}"))?;
        // Gateways of the older release must be able to start until the upgrade is complete. They have no log to misread.
        let required = if ask.facts.store { Level::NEWEST } else { self.reporter.directory.level() };
        if known < required {
            return Err("the stores of this cluster run a newer release: install it on this node too".to_owned());
        }
        let nodes = nodes(&self.client()?).await.map_err(|why| format!("the stores have no majority: {why}"))?;
        if secret.scope.covers(&ask.facts) && nodes.iter().any(|node| node.facts.name == ask.facts.name) {
            self.check_replacement(&ask.facts, &nodes).await?;
        }
        let newest_replica = nodes.iter().filter_map(|node| node.replica).max();
        let enrol = LifecycleCommand::Enrol { secret: secret.digest, facts: ask.facts.clone(), newest_replica };
        self.welcome(ask, enrol.into()).await
    }

    async fn secret(&self, is_wanted: impl Fn(&[u8; 32]) -> bool) -> Result<EnrolmentSecret, Refused> {
        let secrets = lifecycle::secrets(&self.groups).await.map_err(|error| error.to_string())?;
        match secrets.into_iter().find(|secret| is_wanted(&secret.digest)) {
            Some(secret) if secret.revoked => Err("the enrolment secret was revoked".to_owned()),
            Some(secret) => Ok(secret),
            None if !self.groups.replayed() => {
                Err("it has data, but is starting or the stores have no majority".to_owned())
            }
            None => Err("its cluster does not have this enrolment secret, or is still forming".to_owned()),
        }
    }

    /// Whether a node may take the place of the member with its name.
    async fn check_replacement(&self, new: &NodeFacts, nodes: &[Node]) -> Result<(), Refused> {
        let others = self.node_list.store_names().into_iter().filter(|store| *store != self.node);
        let mut reports = reports::request(&*self.peers, others.map(String::from)).await;
        reports.insert(self.node.to_string(), Some(self.reporter.report().await));
        if new.store {
            return Quorum::of(&reports)?.within(listed::layout(&self.groups)).may_replace(new.name.as_str(), nodes);
        }
        let is_connected = reports.values().flatten().any(|report| report.watcher_levels.contains_key(&new.name));
        if is_connected { Err(format!("another process of node {} is connected", new.name)) } else { Ok(()) }
    }
}
