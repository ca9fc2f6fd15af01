//! The creation of a cluster by its initial stores.
//!
//! Only the first store of the list creates one, only within the bootstrap period, and only if each of the others has just
//! proved that it is empty. A store that does not respond may have the data of a cluster, so it prevents the creation.

use std::{fs, path::Path, sync::Arc};

use anyhow::Context;
use jiff::Timestamp;
use securanet_gateway::link::{self, Bounds, ClusterId, Credentials, Identity, Introduction, Served, secret_id};
use securanet_wire::enrolment::{
    MESSAGE_BYTES_MAX,
    proto::{
        IntroduceReply, IntroduceRequest, JoinReply, JoinRequest,
        enrolment_server::{self, EnrolmentServer},
    },
};
use tonic::{Request, Response, Status, service::Routes};

use crate::{
    cluster::joining::{authority, join::Files},
    config::{
        enrolment::{Enrolment, read_secret},
        roles::Cluster,
    },
};

/// The address of another initial store, and its response.
pub(super) type Introduced<'a> = (&'a String, Result<Introduction, String>);

/// Whether the empty store with the address `own` may create the cluster; the error says what it waits for.
pub(super) fn may_create(
    settings: &Enrolment,
    own: Option<&String>,
    others: &[Introduced<'_>],
    now: Timestamp,
) -> Result<(), String> {
    let obstacles: Vec<String> = others.iter().filter_map(|other| obstacle(settings, other)).collect();
    let waits = |what: String| Err([vec![what], obstacles.clone()].concat().join("; "));
    match (settings.initial_stores.iter().position(|store| Some(store) == own), settings.bootstrap_end()) {
        (None, _) => waits("waiting for a store of the cluster; this node is not one of the initial stores".to_owned()),
        (_, None) => waits("no cluster found, and none is created without enrolment.bootstrap_until".to_owned()),
        (_, Some(end)) if end <= now => waits(format!(
            "no cluster found, and none is created because the bootstrap period ended at {end}: restore the volumes, or set \
             enrolment.bootstrap_until to a later time for a new, empty cluster"
        )),
        (Some(0), _) if obstacles.is_empty() => Ok(()),
        _ => waits("waiting for the cluster, or until all initial stores respond and are empty".to_owned()),
    }
}

fn obstacle(settings: &Enrolment, (store, said): &Introduced<'_>) -> Option<String> {
    match said {
        Err(why) => Some(why.clone()),
        Ok(Introduction::Member(_)) => Some(format!("{store} is a member of a cluster")),
        Ok(Introduction::Empty { address, .. }) if address != *store => Some(format!("{address} responds at {store}")),
        Ok(Introduction::Empty { initial_stores, .. }) => {
            (*initial_stores != settings.initial_stores).then(|| format!("{store} has another list of initial stores"))
        }
    }
}

/// Tells the other initial stores that this one is empty, until `stop` completes. Does nothing on other nodes, and after the
/// bootstrap period.
pub(super) async fn announce_empty(
    settings: &Enrolment,
    cluster: &Cluster,
    folder: &Path,
    stop: impl Future<Output = ()> + Send,
) -> anyhow::Result<()> {
    let is_open = settings.bootstrap_end().is_some_and(|end| Timestamp::now() < end);
    let own = cluster.advertised().filter(|own| is_open && settings.initial_stores.contains(own));
    let Some((address, listen)) = own.zip(cluster.address) else { return Ok(()) };
    let socket = securanet_gateway::listener::socket::listen(listen);
    let socket = socket.with_context(|| format!("cannot listen on cluster.address {listen}: choose another one"))?;
    let service = EnrolmentServer::new(EmptyStore { settings: settings.clone(), address });
    let joining = Some(Routes::new(service.max_decoding_message_size(MESSAGE_BYTES_MAX)));
    let served = Served { joining, ..Served::to_nodes(Routes::default()) };
    let credentials = temporary_credentials(cluster, &folder.join("bootstrap"))?;
    Ok(link::serve(socket, credentials, served, Bounds::default(), stop).await?)
}

/// TLS needs a certificate, although no node trusts this one.
fn temporary_credentials(cluster: &Cluster, folder: &Path) -> anyhow::Result<Arc<Credentials>> {
    let identity = Identity { node: cluster.node.clone(), cluster: ClusterId::NONE, replica: None };
    let files = Files::in_directory(folder);
    let request = authority::request(&files.key()?, &identity.node)?;
    files.write(&authority::sign(&authority::make(identity.cluster)?, &identity, &request)?)?;
    let credentials = files.credentials()?;
    fs::remove_dir_all(folder).with_context(|| folder.display().to_string())?;
    Ok(credentials)
}

struct EmptyStore {
    settings: Enrolment,
    address: String,
}

#[tonic::async_trait]
impl enrolment_server::Enrolment for EmptyStore {
    async fn introduce(&self, request: Request<IntroduceRequest>) -> Result<Response<IntroduceReply>, Status> {
        let digest = read_secret(&self.settings.secret_file).ok().map(|secret| secret.digest());
        let digest = digest.filter(|digest| secret_id(digest) == request.get_ref().secret_id);
        let digest =
            digest.ok_or_else(|| Status::unavailable("it has no cluster yet, and another enrolment secret"))?;
        let address = self.address.clone();
        let initial_stores = self.settings.initial_stores.clone();
        Ok(Response::new(Introduction::Empty { address, initial_stores }.prove(&digest, request.get_ref())))
    }

    async fn join(&self, _request: Request<JoinRequest>) -> Result<Response<JoinReply>, Status> {
        Err(Status::unavailable("it has no cluster yet"))
    }

    async fn enrol(&self, request: Request<JoinRequest>) -> Result<Response<JoinReply>, Status> {
        self.join(request).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tries each store with each combination of responses, before and at the end of the period.
    #[test]
    fn cluster_is_created_only_by_the_first_store_if_all_are_empty_in_time() {
        let text =
            "secret_file = 's'\ninitial_stores = ['a:1', 'b:1', 'c:1']\nbootstrap_until = '1970-01-01T00:01:00Z'";
        let settings: Enrolment = toml::from_str(text).expect("TOML");
        let stores = &settings.initial_stores;
        let response = |store: &String, kind| match kind {
            0 => Ok(Introduction::Empty { address: store.clone(), initial_stores: stores.clone() }),
            1 => Ok(Introduction::Empty { address: "x:1".to_owned(), initial_stores: stores.clone() }),
            2 => Ok(Introduction::Empty { address: store.clone(), initial_stores: stores[1..].to_vec() }),
            3 => Ok(Introduction::Member([1; 32])),
            _ => Err("unreachable".to_owned()),
        };
        let mut created = Vec::new();
        for (own, kinds) in stores.iter().flat_map(|own| (0..25).map(move |kinds| (own, [kinds / 5, kinds % 5]))) {
            let others = stores.iter().filter(|store| *store != own).zip(kinds);
            let others: Vec<_> = others.map(|(store, kind)| (store, response(store, kind))).collect();
            for second in [59, 60] {
                let result = may_create(&settings, Some(own), &others, Timestamp::constant(second, 0));
                created.extend(result.ok().map(|()| (own.as_str(), kinds, second)));
            }
        }
        assert_eq!(created, [("a:1", [0, 0], 59)]);
    }
}
