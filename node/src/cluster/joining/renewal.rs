//! Renewal of this node's cluster certificate, and the metric of its expiry.
//!
//! A store signs its own certificate, with the CA key from its replica of group 0. So it does not need other nodes, even if its
//! certificate expired long ago: otherwise a cluster that was off for longer than a certificate is valid could never form a
//! majority again. A gateway requests its certificate from the stores; if its certificate has expired, it must join again.

use std::{sync::Arc, time::Duration};

use anyhow::bail;
use rcgen::KeyPair;
use securanet_gateway::{
    link::{Credentials, ExpectedPeer, Identity, Link, Pings},
    listener::connection::Shutdown,
    model::queries,
};
use securanet_raft::Groups;
use securanet_wire::enrolment::{
    Certificate, MESSAGE_BYTES_MAX, proto::membership_client::MembershipClient, renew_to_wire, renewed_from_wire,
};
use tokio::time::timeout;

use super::{authority, join::Files};
use crate::cluster::{call::call_error, member::query_local_directory, membership::Member, node_list::NodeList};

/// Interval at which the expiry metric is set.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(30);
/// Interval between checks of the certificate.
const CHECK_INTERVAL: Duration = Duration::from_secs(600);
/// The certificate is renewed when less than this is left: a third of its lifetime.
const LEFT_SECONDS: i64 = authority::NODE_DAYS * 86_400 / 3;
/// Time for one store to respond.
const ASK_PATIENCE: Duration = Duration::from_secs(20);

/// The signer of this node's certificates.
pub(crate) enum Signer {
    /// This store itself.
    Itself(Groups),
    /// The stores that a gateway knows.
    Stores(Link, Arc<NodeList>),
}

impl Signer {
    async fn renew(&self, files: &Files, own: &Identity) -> anyhow::Result<()> {
        match self {
            Self::Itself(groups) => sign(files, groups, own).await,
            Self::Stores(link, node_list) => request_from_stores(files, link, node_list).await,
        }
    }
}

/// Signs a certificate for this store. That needs no majority: its own replica has the CA key since it joined.
pub(crate) async fn sign(files: &Files, groups: &Groups, own: &Identity) -> anyhow::Result<()> {
    let Some(authority) = query_local_directory(groups, queries::authority()).await? else {
        bail!("this store has not received the directory group with the cluster's CA yet");
    };
    let request = authority::request(&files.key()?, &own.node)?;
    files.write(&authority::sign(&authority, own, &request)?)
}

/// Renews a store's certificate before it listens, if it expires soon or contains another replica id.
pub(crate) async fn renew_at_start(files: &Files, groups: &Groups, member: &Member) -> anyhow::Result<()> {
    let credentials = files.credentials()?;
    let shown = credentials.identity();
    let is_valid = credentials.left_seconds() >= LEFT_SECONDS && shown.replica == Some(member.replica);
    // A certificate of another node is reported when it is used.
    if is_valid || shown.node != member.node {
        return Ok(());
    }
    let own = Identity { replica: Some(member.replica), ..(*shown).clone() };
    match sign(files, groups, &own).await {
        Ok(()) => tracing::info!(node = %own.node, "cluster certificate renewed"),
        Err(error) if credentials.left_seconds() <= 0 => {
            let node = &own.node;
            return Err(error.context(format!(
                "the cluster certificate of this node has expired, and it cannot sign a new one: empty its data_directory, and \
                 join again with a token of `securanet node replace {node}`"
            )));
        }
        // The certificate is still valid; the renewal is retried while the node runs.
        Err(error) => tracing::debug!(%error, "cluster certificate not renewed yet, retrying"),
    }
    Ok(())
}

/// Reloads and renews the node's certificate until the node drains.
pub(crate) async fn maintain(files: Files, credentials: Arc<Credentials>, signer: Signer, shutdown: Shutdown) {
    tokio::select! {
        () = credentials.clone().watch(shutdown.draining()) => {}
        () = publish_expiry(&credentials) => {}
        () = renew_in_time(&files, &credentials, &signer) => {}
    }
}

async fn publish_expiry(credentials: &Credentials) {
    loop {
        let file = credentials.certificate_file().display().to_string();
        metrics::gauge!("securanet_tls_certificate_expiry_seconds", "listener" => "cluster", "certificate" => file)
            .set(credentials.expires_unix_seconds() as f64);
        tokio::time::sleep(EXPIRY_INTERVAL).await;
    }
}

/// Renews the certificate in time. [`Credentials::watch`] loads the new file.
async fn renew_in_time(files: &Files, credentials: &Credentials, signer: &Signer) {
    loop {
        let left = credentials.left_seconds();
        if left < LEFT_SECONDS {
            match signer.renew(files, &credentials.identity()).await {
                Ok(()) => tracing::info!("cluster certificate renewed"),
                Err(error) => {
                    let hours = left / 3600;
                    tracing::error!(
                        error = format!("{error:#}"),
                        hours_left = hours,
                        "cluster certificate not renewed, retrying; check the connection to the stores"
                    );
                }
            }
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Requests a certificate for the node's key from one store after the other.
async fn request_from_stores(files: &Files, link: &Link, node_list: &NodeList) -> anyhow::Result<()> {
    let key = files.key()?;
    let mut problems = Vec::new();
    for address in node_list.stores() {
        match timeout(ASK_PATIENCE, request_from(&address, link, &key)).await {
            Ok(Ok(certificate)) => return files.write(&certificate),
            Ok(Err(error)) => problems.push(format!("{error:#}")),
            Err(_) => problems.push(format!("{address}: no response within {ASK_PATIENCE:?}")),
        }
    }
    bail!("{}", if problems.is_empty() { "no store in the node list".to_owned() } else { problems.join("; ") })
}

async fn request_from(address: &str, link: &Link, key: &KeyPair) -> anyhow::Result<Certificate> {
    let peer = link.connect(address, &ExpectedPeer::Anyone, Pings::WhileBusy)?;
    let mut client = MembershipClient::new(peer.channel()).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let request = renew_to_wire(authority::request(key, &link.identity().node)?);
    let reply = client.renew(request).await.map_err(|status| call_error(address, &status))?;
    renewed_from_wire(reply.into_inner())?.map_err(|why| anyhow::anyhow!("{address} refused the renewal: {why}"))
}
