//! `securanet create-cluster` and `securanet join`: make a stopped node a member of a cluster.

use std::{collections::BTreeMap, fs, path::Path, sync::Arc, time::Duration};

use anyhow::{Context, bail};
use rcgen::KeyPair;
use securanet_gateway::{
    link::{Credentials, JoinTicket, LinkError, LinkFiles, connect_to_join},
    model::{ReplicaId, SiteName, nodes::NodeFacts},
};
use securanet_kv::rocks::make_directory;
use securanet_wire::enrolment::{
    Certificate, MESSAGE_BYTES_MAX, NodeJoinRequest, Welcome, join_to_wire, joined_from_wire,
    proto::enrolment_client::EnrolmentClient,
};
use tokio::time::timeout;

use super::{authority, single_node::SingleNode, two_sites};
use crate::{
    cluster::{
        call::call_error,
        membership::{DataDirectory, Member, check_user},
        node_list::{NodeEntry, NodeList},
    },
    config::{Config, roles::Cluster},
    replace::{Readers, replace},
};

/// Time for a store to respond to a join request, which needs a commit.
const JOIN_PATIENCE: Duration = Duration::from_secs(45);

/// The files with a node's key and certificate.
#[derive(Clone)]
pub(crate) struct Files(LinkFiles);

impl Files {
    /// In this folder.
    pub(crate) fn in_directory(folder: &Path) -> Self {
        Self(LinkFiles {
            certificate: folder.join("certificate.pem"),
            key: folder.join("key.pem"),
            authority: folder.join("authority.pem"),
        })
    }

    /// Whether the node has a certificate.
    pub(crate) fn has_certificate(&self) -> bool {
        self.0.certificate.exists()
    }

    /// Whether the node has a certificate that has not expired.
    pub(crate) fn has_valid_certificate(&self) -> anyhow::Result<bool> {
        Ok(self.has_certificate() && self.credentials()?.left_seconds() > 0)
    }

    /// The node's key, created if missing. A retried join must use the same key, because the token was used with it.
    pub(crate) fn key(&self) -> anyhow::Result<KeyPair> {
        let file = &self.0.key;
        if !file.exists() {
            let folder = file.parent().unwrap_or(Path::new("."));
            make_directory(folder).with_context(|| format!("{}", folder.display()))?;
            let key = KeyPair::generate()?;
            replace(file, &key.serialize_pem(), Readers::Owner).with_context(|| format!("{}", file.display()))?;
        }
        let pem = fs::read_to_string(file).with_context(|| format!("{}", file.display()))?;
        KeyPair::from_pem(&pem).with_context(|| format!("{}", file.display()))
    }

    /// Writes the certificates for the key and checks that they load. The node's own certificate is written last, because its
    /// existence shows that a gateway has joined.
    pub(crate) fn write(&self, new: &Certificate) -> anyhow::Result<()> {
        for (file, pem) in [(&self.0.authority, &new.authority), (&self.0.certificate, &new.certificate)] {
            replace(file, pem, Readers::Everybody).with_context(|| format!("{}", file.display()))?;
        }
        self.credentials().map(drop)
    }

    /// Loads key and certificates.
    pub(crate) fn credentials(&self) -> anyhow::Result<Arc<Credentials>> {
        Credentials::load(self.0.clone()).context("the cluster certificate of this node")
    }
}

/// The node's entry in the node list, from its configuration.
pub(crate) fn facts(config: &Config, cluster: &Cluster) -> NodeFacts {
    NodeFacts {
        name: cluster.node.clone(),
        site: cluster.site.clone(),
        store: config.is_store(),
        gateway: config.is_gateway(),
        address: cluster.advertised(),
    }
}

fn cluster_of(config: &Config) -> anyhow::Result<&Cluster> {
    config.cluster.as_ref().context("the configuration has no [cluster]: add it with `node`, `site` and `address`")
}

/// `securanet create-cluster`
pub(crate) fn create_cluster(config_file: &Path) -> anyhow::Result<()> {
    let config = Config::load(config_file)?;
    config.data_directory.as_deref().map_or(Ok(()), check_user)?;
    let shards = prepare_first_node(&config).with_context(|| config_file.display().to_string())?;
    println!("{} will create a cluster with {shards} shards at its next start:", describe(&config)?);
    println!("  securanet run --config {}", config_file.display());
    println!("Then create a join token for each further node:");
    println!("  securanet node token --config {}", config_file.display());
    Ok(())
}

/// `securanet join`
pub(crate) async fn join(config_file: &Path, token: &str) -> anyhow::Result<()> {
    let config = Config::load(config_file)?;
    config.data_directory.as_deref().map_or(Ok(()), check_user)?;
    let others = join_cluster(&config, token).await?;
    println!("{} has joined the cluster. Start it:", describe(&config)?);
    println!("  securanet run --config {}", config_file.display());
    let warning = two_sites::warning(&cluster_of(&config)?.site, &others).filter(|_| config.is_store());
    if let Some(warning) = warning {
        println!("\n{warning}");
    }
    Ok(())
}

fn describe(config: &Config) -> anyhow::Result<String> {
    let cluster = cluster_of(config)?;
    Ok(format!("node {} at site {}", cluster.node, cluster.site))
}

/// Makes a store the first node of a new cluster; returns the number of shards.
pub(crate) fn prepare_first_node(config: &Config) -> anyhow::Result<u32> {
    let cluster = cluster_of(config)?;
    let data =
        config.data_directory.as_deref().context("only a store can create a cluster: add \"store\" to `roles`")?;
    let made = DataDirectory::read(data)?.unwrap_or_else(|| DataDirectory::new(config.store.shards, None));
    if let Some(member) = &made.member {
        bail!(
            "{}: node {} is a member of a cluster already; nothing was changed. If that node is running, restart it",
            data.display(),
            member.node
        );
    }
    let member = Member { node: cluster.node.clone(), replica: ReplicaId::new(1), founder: true };
    DataDirectory::new(made.shards, Some(member)).with_level(made.level()).write(data)?;
    Ok(made.shards)
}

/// Joins a node to a cluster; returns the sites of the cluster's stores.
///
/// The file that makes the node a member is written last: until then the join can be repeated with the same token.
pub(crate) async fn join_cluster(config: &Config, token: &str) -> anyhow::Result<Vec<SiteName>> {
    let ticket: JoinTicket = token.parse()?;
    let cluster = cluster_of(config)?;
    let folder = cluster.folder(config)?;
    let files = Files::in_directory(&folder);
    if config.data_directory.is_none() && files.has_valid_certificate()? {
        bail!("this gateway has joined already; to join again, delete {}", files.0.certificate.display());
    }
    let single_node = SingleNode::inspect(config).await?;
    let welcome = ask_each(&ticket, cluster.reach.values(), &request(config, ticket.secret)?).await?;
    if let Some(single_node) = single_node {
        println!("{}.", single_node.move_aside()?);
    }
    save_membership(config, &welcome)?;
    Ok(welcome.stores.into_iter().filter_map(|store| store.site).collect())
}

/// This node's request to join with a secret.
pub(crate) fn request(config: &Config, secret: [u8; 32]) -> anyhow::Result<NodeJoinRequest> {
    let cluster = cluster_of(config)?;
    let key = Files::in_directory(&cluster.folder(config)?).key()?;
    let certificate_request = authority::request(&key, &cluster.node)?;
    Ok(NodeJoinRequest { secret, certificate_request, facts: facts(config, cluster) })
}

/// Writes the files of a node that has joined.
pub(crate) fn save_membership(config: &Config, welcome: &Welcome) -> anyhow::Result<()> {
    let cluster = cluster_of(config)?;
    let folder = cluster.folder(config)?;
    let node_list = NodeList::load(&folder, BTreeMap::new())?;
    node_list
        .replace(welcome.stores.iter().map(|store| (store.node.clone(), NodeEntry::from_join(store))).collect())?;
    Files::in_directory(&folder).write(&welcome.certificate)?;
    if let Some(data) = &config.data_directory {
        let replica = welcome.replica.context("the cluster gave this store no replica id")?;
        let member = Member { node: cluster.node.clone(), replica, founder: false };
        DataDirectory::new(welcome.shards, Some(member)).write(data)?;
    }
    Ok(())
}

/// Sends the join request to one store after the other until one responds: first to the addresses in the configuration, then to
/// those in the token.
async fn ask_each<'a>(
    ticket: &'a JoinTicket,
    reach: impl Iterator<Item = &'a String>,
    ask: &NodeJoinRequest,
) -> anyhow::Result<Welcome> {
    let mut problems = Vec::new();
    for address in reach.chain(&ticket.addresses) {
        match timeout(JOIN_PATIENCE, ask_one(address, ticket.authority, ask)).await {
            Ok(Ok(outcome)) => return outcome.map_err(|why| anyhow::anyhow!("{address} refused the join: {why}")),
            Ok(Err(error)) => problems.push(format!("{error:#}")),
            Err(_) => problems.push(format!("{address}: no response within {JOIN_PATIENCE:?}")),
        }
    }
    bail!("no store of the cluster could be reached: {}; the token is still valid", problems.join("; "))
}

async fn ask_one(address: &str, authority: [u8; 32], ask: &NodeJoinRequest) -> anyhow::Result<Result<Welcome, String>> {
    let channel = connect_to_join(address, authority).await.map_err(|error: LinkError| anyhow::anyhow!("{error}"))?;
    let mut client = EnrolmentClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let reply = client.join(join_to_wire(ask)).await.map_err(|status| call_error(address, &status))?;
    joined_from_wire(reply.into_inner()).with_context(|| address.to_owned())
}
