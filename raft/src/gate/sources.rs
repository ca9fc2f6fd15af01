//! Chooses the nodes to fetch a blob from, and their order, so that it crosses each link between sites once. Without
//! I/O.
//!
//! Nodes of the same site (near) are tried before others (far). A blob that no node of the site has is fetched from
//! another site by one node, the puller; the others request it from the puller, and name the holders to it. A hash of
//! blob and node name selects the puller: all nodes of a site select the same one without communication, and blobs are
//! spread over the nodes. While views differ, because members change or a node does not respond, a blob may cross
//! twice: nothing else depends on it.
//!
//! A near node that did not respond recently is not selected as the puller, and is tried last.

use securanet_model::BlobId;
use securanet_wire::replication::HOLDERS_MAX;

/// A node to fetch a blob from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Source {
    /// The node.
    pub(crate) node: String,
    /// Where the node fetches the blob if it does not have it; empty: it only reports that.
    pub(crate) holders: Vec<String>,
}

impl Source {
    /// A node that only provides what it has.
    pub(crate) fn plain(node: String) -> Self {
        Self { node, holders: Vec::new() }
    }

    /// Whether it may have to fetch the blob itself.
    pub(crate) fn may_fetch(&self) -> bool {
        !self.holders.is_empty()
    }
}

/// The location of another node relative to this one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Distance {
    /// In the same site.
    Near,
    /// In the same site, and it did not respond to the last request.
    NearAndSilent,
    /// In another site.
    Far,
}

/// The nodes that may have a group's blobs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Holders {
    own: String,
    near: Vec<String>,
    silent: Vec<String>,
    far: Vec<String>,
    /// Whether the most likely holder is in another site.
    begins_far: bool,
}

impl Holders {
    /// From a list of nodes, the most likely holder first; `own` is this node.
    pub(crate) fn new(own: &str, nodes: Vec<String>, distance: impl Fn(&str) -> Distance) -> Self {
        let begins_far = nodes.first().is_some_and(|node| distance(node) == Distance::Far);
        let mut near = Vec::new();
        let mut silent = Vec::new();
        let mut far = Vec::new();
        for node in nodes.into_iter().filter(|node| node != own) {
            match distance(&node) {
                Distance::Near => near.push(node),
                Distance::NearAndSilent => silent.push(node),
                Distance::Far => far.push(node),
            }
        }
        Self { own: own.to_owned(), near, silent, far, begins_far }
    }

    /// The sources of a blob, in the order in which they are tried.
    pub(crate) fn sources(&self, blob: BlobId) -> Vec<Source> {
        let puller = self.puller(blob);
        let others = self.near.iter().filter(|node| Some(node.as_str()) != puller).chain(&self.far);
        let asked = puller.map(|node| {
            let holders = others.clone().take(HOLDERS_MAX).cloned().collect();
            Source { node: node.to_owned(), holders }
        });
        let plain = others.chain(&self.silent).cloned().map(Source::plain);
        asked.into_iter().chain(plain).collect()
    }

    /// The near node that fetches a blob for this one; none when this node fetches it itself.
    fn puller(&self, blob: BlobId) -> Option<&str> {
        // If the most likely holder is near, it has the blob.
        if !self.begins_far {
            return None;
        }
        let candidates = self.near.iter().chain([&self.own]);
        let puller = candidates.max_by_key(|node| (weight(node, blob), *node))?;
        (*puller != self.own).then_some(puller.as_str())
    }
}

/// The node with the greatest weight for a blob fetches it.
pub(super) fn weight(node: &str, blob: BlobId) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&blob.tenant.get().to_be_bytes());
    hasher.update(&blob.hash);
    hasher.update(node.as_bytes());
    *hasher.finalize().as_bytes()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use securanet_model::TenantId;

    use super::*;

    fn blob(number: u8) -> BlobId {
        BlobId { tenant: TenantId::new(1), hash: [number; 32] }
    }

    /// The first character is the site; nodes in `silent` did not respond.
    fn holders(own: &str, nodes: &[&str], silent: &[&str]) -> Holders {
        let nodes = nodes.iter().map(|node| (*node).to_owned()).collect();
        Holders::new(own, nodes, |node| match node.starts_with(&own[..1]) {
            true if silent.contains(&node) => Distance::NearAndSilent,
            true => Distance::Near,
            false => Distance::Far,
        })
    }

    /// As text: `b1<a1,c1` fetches from the nodes behind `<` if necessary, the rest provide what they have.
    fn asked(holders: &Holders, number: u8) -> String {
        let text = |source: Source| match source.may_fetch() {
            true => format!("{}<{}", source.node, source.holders.join(",")),
            false => source.node,
        };
        holders.sources(blob(number)).into_iter().map(text).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn all_nodes_of_a_site_choose_the_same_puller_and_share_blobs_evenly() {
        let members = ["a1", "a2", "b1", "b2", "b3"];
        let mut pulls = BTreeMap::<String, usize>::new();
        for number in 0..=255 {
            let puller = |own| holders(own, &members, &[]).puller(blob(number)).unwrap_or(own).to_owned();
            let pullers = ["b1", "b2", "b3"].map(puller);
            assert!(pullers.iter().all(|puller| *puller == pullers[0]), "{pullers:?}");
            *pulls.entry(pullers[0].clone()).or_default() += 1;
        }
        assert!(pulls.len() == 3 && pulls.values().all(|&count| count > 60), "{pulls:?}");
    }

    #[test]
    fn puller_is_tried_first_and_silent_nodes_last() {
        let orders = |own, nodes: &[&str], silent: &[&str]| {
            let holders = holders(own, nodes, silent);
            let mut orders: Vec<_> = (0..=255).map(|number| asked(&holders, number)).collect();
            orders.sort();
            orders.dedup();
            orders
        };
        // The sender is far.
        let members = ["a1", "c1", "b1", "b2", "b3"];
        assert_eq!(
            orders("b1", &members, &[]),
            ["b2 b3 a1 c1", "b2<b3,a1,c1 b3 a1 c1", "b3<b2,a1,c1 b2 a1 c1"],
            "it fetches the blob itself, or through one of the others"
        );
        // A node that did not respond is not selected as the puller.
        assert_eq!(orders("b1", &members, &["b2"]), ["b3 a1 c1 b2", "b3<a1,c1 a1 c1 b2"]);
        assert_eq!(orders("b1", &members, &["b2", "b3"]), ["a1 c1 b2 b3"]);
        // The sender is near: it has the blob.
        assert_eq!(orders("b1", &["b3", "a1", "b2"], &[]), ["b3 b2 a1"]);
        assert_eq!(orders("b1", &["b3", "a1", "b2"], &["b3"]), ["b2 a1 b3"]);
        // Alone in its site, or without any other node.
        assert_eq!(orders("c1", &members, &[]), ["a1 b1 b2 b3"]);
        assert_eq!(orders("c1", &["c1"], &[]), [""]);
    }

    #[test]
    fn request_names_at_most_the_allowed_number_of_holders() {
        let far: Vec<String> = (10..40).map(|number| format!("a{number}")).collect();
        let members: Vec<&str> = far.iter().map(String::as_str).chain(["b1", "b2"]).collect();
        let holders = holders("b1", &members, &[]);
        let named: Vec<_> = (0..=255).map(|number| holders.sources(blob(number))[0].holders.len()).collect();
        assert!(named.contains(&HOLDERS_MAX) && named.iter().all(|&named| named == 0 || named == HOLDERS_MAX));
    }
}
