//! Limits the concurrent requests of each node, so that a faulty gateway cannot block the others.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex, PoisonError, Weak},
};

use bytes::Bytes;
use securanet_gateway::{model::level::Level, store::remote::PROFILE_KEY};
use securanet_wire::link::{NodeName, PeerInfo, level_of};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::{Request, Status};

/// Concurrent commands and queries of one node. A gateway with ten thousand sessions needs some hundreds.
const REQUESTS_MAX: usize = 4096;
/// Messages that one node reads or sends at the same time. An open one needs some kilobytes; the memory for received ones is
/// limited separately, by the budget of the intake.
const CONTENT_MAX: usize = 4096;
/// Watch streams of one node. A process has one, and a second one for a moment after a reconnect.
const WATCHES_MAX: usize = 16;

/// The limits and usage of all nodes.
#[derive(Default)]
pub(crate) struct Admission {
    shares: Mutex<HashMap<NodeName, Weak<Share>>>,
}

/// The remaining permits of one node.
struct Share {
    requests: Arc<Semaphore>,
    content: Arc<Semaphore>,
    watches: Arc<Semaphore>,
    /// The newest level that the node supported when it last opened a watch stream.
    level: Mutex<Level>,
    /// The profile that it sent then.
    profile: Mutex<Option<Bytes>>,
}

/// A permit for one request, until it is dropped.
pub(crate) struct Admitted {
    /// The node that sent the request.
    pub(crate) node: NodeName,
    _permit: OwnedSemaphorePermit,
    /// Keeps the node's counters alive.
    share: Arc<Share>,
}

impl Admission {
    /// Admits a command or a query.
    pub(crate) fn request<T>(&self, request: &Request<T>) -> Result<Admitted, Status> {
        self.admit(request, |share| &share.requests, "requests")
    }

    /// Admits a stream that reads or sends a message.
    pub(crate) fn content<T>(&self, request: &Request<T>) -> Result<Admitted, Status> {
        self.admit(request, |share| &share.content, "messages")
    }

    /// Admits a watch stream.
    pub(crate) fn watch<T>(&self, request: &Request<T>) -> Result<Admitted, Status> {
        let admitted = self.admit(request, |share| &share.watches, "watches")?;
        *admitted.share.level.lock().unwrap_or_else(PoisonError::into_inner) = level_of(request);
        let profile = request.metadata().get_bin(PROFILE_KEY).and_then(|profile| profile.to_bytes().ok());
        *admitted.share.profile.lock().unwrap_or_else(PoisonError::into_inner) = profile;
        Ok(admitted)
    }

    /// The nodes that have a watch stream, and the newest level that each supports.
    pub(crate) fn watchers(&self) -> BTreeMap<NodeName, Level> {
        let shares = self.shares.lock().unwrap_or_else(PoisonError::into_inner);
        let level = |share: &Weak<Share>| {
            let share = share.upgrade().filter(|share| share.watches.available_permits() < WATCHES_MAX)?;
            let level = *share.level.lock().unwrap_or_else(PoisonError::into_inner);
            Some(level)
        };
        shares.iter().filter_map(|(node, share)| Some((node.clone(), level(share)?))).collect()
    }

    /// The profiles of the gateways that have a watch stream.
    pub(crate) fn profiles(&self) -> BTreeMap<NodeName, Bytes> {
        let shares = self.shares.lock().unwrap_or_else(PoisonError::into_inner);
        let profile = |share: &Weak<Share>| {
            let share = share.upgrade().filter(|share| share.watches.available_permits() < WATCHES_MAX)?;
            share.profile.lock().unwrap_or_else(PoisonError::into_inner).clone()
        };
        shares.iter().filter_map(|(node, share)| Some((node.clone(), profile(share)?))).collect()
    }

    fn admit<T>(
        &self,
        request: &Request<T>,
        of: impl Fn(&Share) -> &Arc<Semaphore>,
        what: &str,
    ) -> Result<Admitted, Status> {
        let peer = request.extensions().get::<PeerInfo>();
        let peer = peer.ok_or_else(|| Status::unauthenticated("no client certificate"))?;
        let share = self.share(&peer.identity.node);
        match of(&share).clone().try_acquire_owned() {
            Ok(permit) => Ok(Admitted { node: peer.identity.node.clone(), _permit: permit, share }),
            Err(_) => {
                tracing::warn!(node = %peer.identity.node, what, "request refused: too many concurrent requests of this node");
                Err(Status::resource_exhausted(format!("too many {what} of node {}", peer.identity.node)))
            }
        }
    }

    fn share(&self, node: &NodeName) -> Arc<Share> {
        let mut shares = self.shares.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(share) = shares.get(node).and_then(Weak::upgrade) {
            return share;
        }
        // The number of names is limited, because they come from certificates of the cluster's CA. Nodes without requests are
        // removed when a new one connects.
        shares.retain(|_, share| share.strong_count() > 0);
        let share = Arc::new(Share {
            requests: Arc::new(Semaphore::new(REQUESTS_MAX)),
            content: Arc::new(Semaphore::new(CONTENT_MAX)),
            watches: Arc::new(Semaphore::new(WATCHES_MAX)),
            level: Mutex::default(),
            profile: Mutex::default(),
        });
        shares.insert(node.clone(), Arc::downgrade(&share));
        share
    }
}

#[cfg(test)]
mod tests {
    use securanet_wire::link::{ClusterId, Identity};
    use tonic::Code;

    use super::*;

    fn request(node: &str) -> Request<()> {
        let identity =
            Identity { node: node.parse().expect("a name"), cluster: ClusterId::new([1; 16]), replica: None };
        let mut request = Request::new(());
        let address = "127.0.0.1:1".parse().expect("an address");
        request.extensions_mut().insert(PeerInfo { identity: Arc::new(identity), address });
        request
    }

    #[test]
    fn node_at_its_limit_does_not_affect_others() {
        let admission = Admission::default();
        let held: Vec<_> = (0..WATCHES_MAX).map(|_| admission.watch(&request("a")).expect("below the limit")).collect();
        assert_eq!(admission.watch(&request("a")).err().map(|status| status.code()), Some(Code::ResourceExhausted));
        assert!(admission.watch(&request("b")).is_ok() && admission.request(&request("a")).is_ok());
        drop(held);
        assert!(admission.watch(&request("a")).is_ok());
    }

    #[test]
    fn watchers_are_the_nodes_with_open_watch_streams() {
        let admission = Admission::default();
        let watch = admission.watch(&request("a"));
        let _request = admission.request(&request("b"));
        assert_eq!(admission.watchers(), [("a".parse().expect("a name"), Level::FIRST)].into());
        let mut upgraded = request("a");
        upgraded.metadata_mut().insert("user-agent", "securanet-level/2".parse().expect("a value"));
        let upgraded = admission.watch(&upgraded);
        assert_eq!(admission.watchers(), [("a".parse().expect("a name"), Level::SECOND)].into());
        drop((watch, upgraded));
        assert_eq!(admission.watchers(), BTreeMap::new());
    }

    #[test]
    fn request_without_certificate_is_refused() {
        let outcome = Admission::default().request(&Request::new(()));
        assert_eq!(outcome.err().map(|status| status.code()), Some(Code::Unauthenticated));
    }

    #[test]
    fn idle_nodes_are_removed() {
        let admission = Admission::default();
        for number in 0..100 {
            drop(admission.request(&request(&format!("node-{number}"))));
        }
        assert!(admission.shares.lock().expect("shares").len() <= 2);
    }
}
