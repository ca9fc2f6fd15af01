//! Bodies that a gateway holds in memory for milters: for the next one in the chain, or as a replacement.
//!
//! All bodies together have a limit, and one client gets half of it. Nothing waits for memory, since messages that grow at
//! the same time would wait for each other. The first block of a body does not count, so small mail is never deferred.

use std::{collections::HashMap, net::IpAddr, sync::Arc};

use bytes::Bytes;
use parking_lot::Mutex;
use securanet_gateway::model::limits::MESSAGE_SIZE_BYTES_MAX;

use super::{Transaction, link::Failure};

const BLOCK_BYTES: usize = 64 * 1024;
/// The share of one client, unless a message of the largest size and its replacement need more.
const SHARE_BYTES: u64 = 128 * 1024 * 1024;

/// The memory in use.
#[derive(Default)]
pub(super) struct Memory(Mutex<Usage>);

#[derive(Default)]
struct Usage {
    total_bytes: u64,
    /// Clients without a reservation have no entry.
    of_clients: HashMap<IpAddr, u64>,
}

/// The memory of one body. Dropping it releases it.
struct Reservation {
    memory: Arc<Memory>,
    client: IpAddr,
    bytes: u64,
}

impl Reservation {
    fn add_block(&mut self, share_bytes: u64) -> Result<(), Failure> {
        let mut usage = self.memory.0.lock();
        let more = BLOCK_BYTES as u64;
        let of_client = usage.of_clients.get(&self.client).copied().unwrap_or(0) + more;
        if of_client > share_bytes || usage.total_bytes + more > share_bytes.saturating_mul(2) {
            return Err(Failure::Message("the memory for milters is in use".to_owned()));
        }
        usage.of_clients.insert(self.client, of_client);
        usage.total_bytes += more;
        self.bytes += more;
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut usage = self.memory.0.lock();
        usage.total_bytes -= self.bytes;
        match usage.of_clients.get_mut(&self.client) {
            Some(bytes) if *bytes > self.bytes => *bytes -= self.bytes,
            _ => drop(usage.of_clients.remove(&self.client)),
        }
    }
}

/// A body.
pub(crate) struct Held {
    /// All but the last are full.
    blocks: Vec<Vec<u8>>,
    size_bytes: u64,
    size_bytes_max: u64,
    reservation: Reservation,
}

impl Held {
    pub(crate) fn new(transaction: &Transaction) -> Self {
        let size_bytes_max = transaction.circumstances.message_size_bytes_max.unwrap_or(MESSAGE_SIZE_BYTES_MAX);
        Self::within(&transaction.memory, transaction.peer_network(), size_bytes_max)
    }

    fn within(memory: &Arc<Memory>, client: IpAddr, size_bytes_max: u64) -> Self {
        let reservation = Reservation { memory: memory.clone(), client, bytes: 0 };
        Self { blocks: vec![Vec::new()], size_bytes: 0, size_bytes_max, reservation }
    }

    pub(crate) fn push(&mut self, mut bytes: &[u8]) -> Result<(), Failure> {
        self.size_bytes += bytes.len() as u64;
        self.check_size(0)?;
        while !bytes.is_empty() {
            let Some(last) = self.blocks.last_mut().filter(|last| last.len() < BLOCK_BYTES) else {
                self.reservation.add_block(SHARE_BYTES.max(self.size_bytes_max.saturating_mul(2)))?;
                self.blocks.push(Vec::with_capacity(BLOCK_BYTES));
                continue;
            };
            let (fitting, rest) = bytes.split_at(bytes.len().min(BLOCK_BYTES - last.len()));
            last.extend_from_slice(fitting);
            bytes = rest;
        }
        Ok(())
    }

    /// Whether the store accepts it after a header of this size.
    pub(super) fn check_size(&self, header_bytes: usize) -> Result<(), Failure> {
        if self.size_bytes + header_bytes as u64 > self.size_bytes_max {
            return Err(Failure::Limit("the body is too large".to_owned()));
        }
        Ok(())
    }

    pub(super) fn blocks(&self) -> &[Vec<u8>] {
        &self.blocks
    }

    /// Its memory counts until the last of the pieces is dropped.
    pub(super) fn into_pieces(self) -> impl Iterator<Item = Bytes> {
        let reservation = Arc::new(self.reservation);
        self.blocks.into_iter().map(move |bytes| Bytes::from_owner(Piece { bytes, _reservation: reservation.clone() }))
    }
}

struct Piece {
    bytes: Vec<u8>,
    _reservation: Arc<Reservation>,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_gets_its_share_and_small_bodies_always_fit() {
        let memory = Arc::new(Memory::default());
        let body = |client: u8, blocks: usize| {
            let mut held = Held::within(&memory, [192, 0, 2, client].into(), MESSAGE_SIZE_BYTES_MAX);
            (0..blocks).try_for_each(|_| held.push(&vec![0; BLOCK_BYTES])).map(|()| held)
        };
        assert!(matches!(body(1, 801), Err(Failure::Limit(_))));
        let mut held = vec![body(1, 800).unwrap(), body(1, 800).unwrap()];
        assert!(matches!(body(1, 800), Err(Failure::Message(_))), "the client has its share");
        held.extend([2, 3, 4].map(|client| body(client, 800).unwrap()));
        assert!(matches!(body(5, 200), Err(Failure::Message(_))), "all memory is in use");
        assert!(body(1, 1).is_ok());
        let pieces: Vec<_> = held.into_iter().flat_map(Held::into_pieces).collect();
        assert!(body(5, 200).is_err(), "the pieces still count");
        drop(pieces);
        let usage = memory.0.lock();
        assert!(usage.total_bytes == 0 && usage.of_clients.is_empty());
    }
}
