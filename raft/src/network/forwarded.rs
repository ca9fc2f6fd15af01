//! Content that both nodes know: what a node forwarded to a leader comes back to it in an entry.
//!
//! The node that forwards a request stores its compressed content for a while, and the leader remembers the digests of
//! what that node sent: in entries for it, a digest replaces the content. The leader forgets the digests when a new
//! stream to that node starts, since the node may have restarted and lost the content.
//!
//! Limits: bytes of stored and of remembered content. A leader remembers far less than a node stores, so that content
//! is still there when the entry arrives. If it is not, the stream ends, and the next one starts without digests.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use parking_lot::Mutex;
use securanet_model::{Command, Execute, content::Codec};

/// Bytes of content that are stored of requests forwarded to other nodes, in total.
const KEPT_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Bytes of content that are remembered for each other node.
const REMEMBERED_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Nodes for which content is remembered; for others, all content is sent.
const NODES_MAX: usize = 64;

/// The first half of the BLAKE3 hash of compressed content.
pub(super) type Digest = [u8; 16];

pub(super) fn digest(sealed: &[u8]) -> Digest {
    let mut digest = [0; 16];
    digest.copy_from_slice(&blake3::hash(sealed).as_bytes()[..16]);
    digest
}

/// The content of requests forwarded from here and to here.
#[derive(Default)]
pub(super) struct ForwardedContent {
    kept: Mutex<Recent>,
    remembered: Mutex<HashMap<String, Recent>>,
}

impl ForwardedContent {
    /// Stores the content of a request that is about to be forwarded.
    pub(super) fn keep(&self, request: &Execute) {
        for sealed in sealed_in(request) {
            self.kept.lock().add(digest(sealed), sealed.len(), Bytes::copy_from_slice(sealed), KEPT_BYTES_MAX);
        }
    }

    /// Content that was forwarded from here.
    pub(super) fn kept(&self, digest: &Digest) -> Option<Bytes> {
        self.kept.lock().content.get(digest).cloned()
    }

    /// Remembers the content that a node has forwarded.
    pub(super) fn remember(&self, node: &str, request: &Execute) {
        let mut remembered = self.remembered.lock();
        if remembered.len() >= NODES_MAX && !remembered.contains_key(node) {
            return;
        }
        let recent = remembered.entry(node.to_owned()).or_default();
        for sealed in sealed_in(request) {
            recent.add(digest(sealed), sealed.len(), Bytes::new(), REMEMBERED_BYTES_MAX);
        }
    }

    /// Whether any content of a node is remembered.
    pub(super) fn remembers_any(&self, node: &str) -> bool {
        self.remembered.lock().get(node).is_some_and(|recent| !recent.order.is_empty())
    }

    /// Whether a node has forwarded this content.
    pub(super) fn remembers(&self, node: &str, digest: &Digest) -> bool {
        self.remembered.lock().get(node).is_some_and(|recent| recent.content.contains_key(digest))
    }

    /// Forgets a node's content, when a stream to it starts.
    pub(super) fn forget(&self, node: &str) {
        self.remembered.lock().remove(node);
    }
}

/// The latest content, up to a limit.
#[derive(Default)]
struct Recent {
    order: VecDeque<(Digest, usize)>,
    content: HashMap<Digest, Bytes>,
    bytes: usize,
}

impl Recent {
    fn add(&mut self, digest: Digest, size: usize, content: Bytes, bytes_max: usize) {
        if self.content.insert(digest, content).is_some() {
            return;
        }
        self.order.push_back((digest, size));
        self.bytes += size;
        while self.bytes > bytes_max
            && let Some((oldest, size)) = self.order.pop_front()
        {
            self.content.remove(&oldest);
            self.bytes -= size;
        }
    }
}

fn sealed_in(request: &Execute) -> impl Iterator<Item = &[u8]> {
    let sealed =
        request.commands.iter().flat_map(Command::messages).flat_map(|message| [&message.recipe, &message.summary]);
    sealed.filter(|sealed| sealed.codec == Codec::Zstd).map(|sealed| sealed.bytes.as_slice())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latest_content_is_stored_up_to_the_limit() {
        let mut recent = Recent::default();
        for number in 0..100_u8 {
            for _ in 0..2 {
                recent.add([number; 16], 10, Bytes::from(vec![number; 10]), 55);
            }
        }
        let there: Vec<u8> = recent.order.iter().map(|(digest, _)| digest[0]).collect();
        assert_eq!((there, recent.bytes, recent.content.len()), (vec![95, 96, 97, 98, 99], 50, 5));
        recent.add([1; 16], 100, Bytes::new(), 55);
        assert_eq!((recent.order.len(), recent.bytes, recent.content.len()), (0, 0, 0));
    }
}
