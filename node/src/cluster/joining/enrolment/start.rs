//! The start of a node that is not a member yet: it waits until it can join its cluster, or create it.
//!
//! A store does this only with an empty data directory, or that of a single node without mail. A gateway does it at each start,
//! because it leaves the cluster when it stops. The node does not exit while it waits: its log and `/startedz` say what for.

use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use futures::future::join_all;
use jiff::Timestamp;
use securanet_gateway::{
    link::{Introduction, connect_to_join, connect_unverified, secret_id},
    listener::connection::DrainHandle,
};
use securanet_wire::enrolment::{
    MESSAGE_BYTES_MAX, Welcome, join_to_wire, joined_from_wire,
    proto::{IntroduceRequest, enrolment_client::EnrolmentClient},
};
use tokio::time::{sleep, timeout};

use super::bootstrap::{self, Introduced};
use crate::{
    cluster::{
        call::call_error,
        joining::{
            join,
            single_node::{self, SingleNode},
        },
    },
    config::{
        Config,
        enrolment::{Enrolment, read_secret},
        roles::Cluster,
    },
    status::startup::Startup,
};

/// Pause between attempts.
const PAUSE: Duration = Duration::from_millis(500);
/// An introduction needs no majority, so a store responds within a round trip.
const INTRODUCTION_PATIENCE: Duration = Duration::from_secs(2);

/// Returns when the node is a member of its cluster; at once without `[enrolment]`.
pub(crate) async fn until_member(config: &Config, startup: &Startup) -> anyhow::Result<()> {
    let (Some(settings), Some(cluster)) = (&config.enrolment, &config.cluster) else { return Ok(()) };
    if config.data_directory.as_deref().map_or(Ok(false), single_node::is_member)? {
        return Ok(());
    }
    let single_node = SingleNode::inspect(config).await?;
    let node = NewNode { config, cluster, settings, startup };
    let folder = cluster.folder(config)?;
    // A store that has found a cluster must no longer claim to be empty: its listener ends before it joins.
    let (stop, stopped) = DrainHandle::new();
    let search = async {
        let exists = node.cluster_exists().await;
        stop.begin();
        Ok(exists)
    };
    let (exists, ()) =
        tokio::try_join!(search, bootstrap::announce_empty(settings, cluster, &folder, stopped.draining()))?;
    if !exists {
        tracing::info!("all initial stores are empty, creating the cluster");
        return join::prepare_first_node(config).map(drop);
    }
    loop {
        match node.enrol().await {
            Ok(welcome) => {
                tracing::info!(node = %cluster.node, "cluster joined");
                if let Some(single_node) = single_node {
                    let notice = single_node.move_aside()?;
                    tracing::warn!(notice, "data of the single node moved");
                }
                return join::save_membership(config, &welcome);
            }
            Err(error) => startup.waits(format!("waiting to join the cluster: {error:#}")),
        }
        sleep(PAUSE).await;
    }
}

struct NewNode<'a> {
    config: &'a Config,
    cluster: &'a Cluster,
    settings: &'a Enrolment,
    startup: &'a Startup,
}

impl NewNode<'_> {
    /// Waits until a member responds (true), or this store may create the cluster (false).
    async fn cluster_exists(&self) -> bool {
        loop {
            let others = self.introductions().await;
            if !members(&others).is_empty() {
                return true;
            }
            match bootstrap::may_create(self.settings, self.cluster.advertised().as_ref(), &others, Timestamp::now()) {
                Ok(()) => return false,
                Err(why) => self.startup.waits(why),
            }
            sleep(PAUSE).await;
        }
    }

    async fn introductions(&self) -> Vec<Introduced<'_>> {
        let own = self.cluster.advertised();
        let others = self.settings.initial_stores.iter().filter(|store| Some(*store) != own.as_ref());
        join_all(
            others.map(async |store| (store, self.introduction(store).await.map_err(|error| format!("{error:#}")))),
        )
        .await
    }

    async fn introduction(&self, store: &str) -> anyhow::Result<Introduction> {
        let digest = read_secret(&self.settings.secret_file)?.digest();
        let mut request = IntroduceRequest { secret_id: secret_id(&digest), nonce: vec![0; 32] };
        aws_lc_rs::rand::fill(&mut request.nonce)
            .map_err(|_| anyhow!("the system's random number generator failed"))?;
        let mut client =
            EnrolmentClient::new(connect_unverified(store).await?).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let reply = timeout(INTRODUCTION_PATIENCE, client.introduce(request.clone())).await;
        let reply =
            reply.map_err(|_| anyhow!("{store} does not respond"))?.map_err(|status| call_error(store, &status))?;
        Introduction::verify(&digest, &request, reply.into_inner())
            .with_context(|| format!("{store} does not know the enrolment secret"))
    }

    /// Tries one member after the other: during an upgrade, some may refuse this release.
    async fn enrol(&self) -> anyhow::Result<Welcome> {
        let others = self.introductions().await;
        let members = members(&others);
        ensure!(members.windows(2).all(|two| two[0].1 == two[1].1), "the initial stores belong to different clusters");
        let mut problems = Vec::new();
        for (store, authority) in members {
            match self.enrol_at(store, authority).await {
                Ok(welcome) => return Ok(welcome),
                Err(error) => problems.push(format!("{error:#}")),
            }
        }
        problems.dedup();
        problems.extend(others.into_iter().filter_map(|(_, said)| said.err()));
        bail!("{}", problems.join("; "))
    }

    async fn enrol_at(&self, store: &str, authority: [u8; 32]) -> anyhow::Result<Welcome> {
        let request = join::request(self.config, read_secret(&self.settings.secret_file)?.expose())?;
        let channel = connect_to_join(store, authority).await?;
        let mut client = EnrolmentClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let reply = client.enrol(join_to_wire(&request)).await.map_err(|status| call_error(store, &status))?;
        joined_from_wire(reply.into_inner())?.map_err(anyhow::Error::msg)
    }
}

/// The stores that are members, with the digests of their authorities.
fn members<'a>(others: &[Introduced<'a>]) -> Vec<(&'a String, [u8; 32])> {
    let member = |(store, said): &Introduced<'a>| match said {
        Ok(Introduction::Member(authority)) => Some((*store, *authority)),
        _ => None,
    };
    others.iter().filter_map(member).collect()
}
