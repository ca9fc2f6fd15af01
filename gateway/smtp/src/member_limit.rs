//! Limits the memory that recipients that are large mailing lists use, over all transactions.
//!
//! A recipient of 40 bytes can expand to 10,000 members, which its transaction holds (about 4 MB) until the message is
//! delivered or the client disconnects. So members are counted, per client and in total.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use securanet_gateway::{model::limits::GROUP_MEMBERS_MAX, store::origin::Origin};

use crate::grammar::Reply;

/// Recipients that expand to fewer members are not counted: a thousand of them have fewer members than the largest
/// list.
const COUNTED_MIN: usize = 10;
/// Ten of the largest lists at a time: about 40 MB per client.
const CLIENT_MAX: usize = 10 * GROUP_MEMBERS_MAX;
/// About 200 MB in total.
const TOTAL_MAX: usize = 5 * CLIENT_MAX;

/// Members held by transactions, by client. Clients without any have no entry.
#[derive(Default)]
pub(crate) struct MemberLimit(Mutex<HashMap<Origin, usize>>);

/// The members of one recipient. Dropping it releases them.
pub(crate) struct MemberReservation {
    limit: Arc<MemberLimit>,
    client: Origin,
    count: usize,
}

impl MemberLimit {
    /// Counts the members of a recipient; `None` if they are too few to be counted.
    ///
    /// # Errors
    /// The reply, if this client or all clients together hold too many.
    pub(crate) fn reserve(self: &Arc<Self>, client: &Origin, count: usize) -> Result<Option<MemberReservation>, Reply> {
        if count < COUNTED_MIN {
            return Ok(None);
        }
        let mut held = self.held();
        let of_client = held.get(client).copied().unwrap_or(0) + count;
        let total = held.values().sum::<usize>() + count;
        if of_client > CLIENT_MAX || total > TOTAL_MAX {
            tracing::warn!(%client, of_client, total, "recipient temporarily refused, too many mailing list members in open transactions");
            return Err(Reply::new(451, (3, 2), "Too many mailing list recipients in progress, try again later"));
        }
        held.insert(client.clone(), of_client);
        drop(held);
        Ok(Some(MemberReservation { limit: Arc::clone(self), client: client.clone(), count }))
    }

    fn held(&self) -> MutexGuard<'_, HashMap<Origin, usize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for MemberReservation {
    fn drop(&mut self) {
        let mut held = self.limit.held();
        if let Some(of_client) = held.get_mut(&self.client) {
            *of_client -= self.count;
            if *of_client == 0 {
                held.remove(&self.client);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_can_hold_ten_largest_lists_without_blocking_others() {
        let limit = Arc::new(MemberLimit::default());
        let [one, other] = ["192.0.2.1", "192.0.2.2"].map(Origin::named);
        let mut lists: Vec<_> = (0..10).map(|_| limit.reserve(&one, GROUP_MEMBERS_MAX).unwrap()).collect();
        assert_eq!(limit.reserve(&one, GROUP_MEMBERS_MAX).err().map(|reply| reply.code()), Some(451));
        assert!(limit.reserve(&one, 1).is_ok_and(|held| held.is_none()), "single mailboxes are not counted");
        assert!(limit.reserve(&other, GROUP_MEMBERS_MAX).is_ok());
        lists.pop();
        assert!(limit.reserve(&one, GROUP_MEMBERS_MAX).is_ok());
        drop(lists);
        assert!(limit.held().is_empty());
    }
}
