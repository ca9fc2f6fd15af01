//! Counts the messages that each client is sending to stores.
//!
//! If a client has used up its share of memory, the store delays and finally refuses its messages. That does not mean
//! that the store is slow. Otherwise a single client could move the mail and requests of all others to more distant
//! stores.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;

/// Messages in transfer, by origin. Clients without messages have no entry.
#[derive(Clone, Default)]
pub(crate) struct Transfers(Arc<Mutex<HashMap<String, usize>>>);

/// A message in transfer.
pub(crate) struct Transfer {
    transfers: Transfers,
    /// `None` for messages of the gateway itself.
    origin: Option<String>,
}

impl Transfers {
    /// Registers a message.
    pub(crate) fn begin(&self, origin: Option<&str>) -> Arc<Transfer> {
        if let Some(origin) = origin {
            *self.0.lock().entry(origin.to_owned()).or_default() += 1;
        }
        Arc::new(Transfer { transfers: self.clone(), origin: origin.map(str::to_owned) })
    }
}

impl Transfer {
    /// Whether it may be waiting for other messages of its client rather than for the store.
    pub(crate) fn may_wait_for_own_client(&self) -> bool {
        let transfers = self.transfers.0.lock();
        self.origin.as_ref().and_then(|origin| transfers.get(origin)).is_some_and(|messages| *messages > 1)
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        let Some(origin) = &self.origin else { return };
        let mut transfers = self.transfers.0.lock();
        if let Some(messages) = transfers.get_mut(origin) {
            *messages -= 1;
            if *messages == 0 {
                transfers.remove(origin);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_may_wait_for_client_with_other_messages() {
        let transfers = Transfers::default();
        let first = transfers.begin(Some("192.0.2.1"));
        let _other = transfers.begin(Some("192.0.2.2"));
        assert!(!first.may_wait_for_own_client());
        let second = transfers.begin(Some("192.0.2.1"));
        assert!(first.may_wait_for_own_client() && second.may_wait_for_own_client());
        drop(second);
        assert!(!first.may_wait_for_own_client());
        drop(first);
        assert_eq!(transfers.0.lock().len(), 1, "clients without messages are removed");
    }
}
