//! Tracks the index that a session has seen of its account, so that any replica that is recent enough can answer.
//!
//! A session reads its own writes and never goes back in time, whichever store answers. It sees changes of other
//! sessions once the queried replica has them. The first query, and each one after [`SessionIndex::reset`], returns everything
//! that was acknowledged before.

use parking_lot::Mutex;
use securanet_model::{Freshness, GroupId, Token};

use crate::store::client::AccountLocation;

/// The index that a session has seen. A session has one account; another location resets it.
#[derive(Default)]
pub(crate) struct SessionIndex(Mutex<Option<Token>>);

impl SessionIndex {
    /// Required freshness of the next query about this account.
    pub(crate) fn freshness(&self, place: AccountLocation) -> Freshness {
        match *self.0.lock() {
            Some(token) if is_of(token, place) => Freshness::AtLeast(token),
            _ => Freshness::Now,
        }
    }

    /// Records a response at this index of the group.
    pub(crate) fn record(&self, place: AccountLocation, index: u64) {
        let mut session_index = self.0.lock();
        let before = session_index.filter(|token| is_of(*token, place)).map_or(0, |token| token.index);
        *session_index = Some(Token { group: place.group, epoch: place.account.epoch, index: index.max(before) });
    }

    /// Records a change by the session in this group.
    pub(crate) fn record_change(&self, group: GroupId, index: u64) {
        if let Some(token) = self.0.lock().as_mut().filter(|token| token.group == group) {
            token.index = token.index.max(index);
        }
    }

    /// The next query returns everything that was acknowledged before.
    pub(crate) fn reset(&self) {
        *self.0.lock() = None;
    }
}

fn is_of(token: Token, place: AccountLocation) -> bool {
    token.group == place.group && token.epoch == place.account.epoch
}

#[cfg(test)]
mod tests {
    use securanet_model::{AccountId, Epoch, account::AccountRef};

    use super::*;

    fn place(group: u32, epoch: u32) -> AccountLocation {
        let account = AccountRef { id: AccountId::new(7), epoch: Epoch::new(epoch) };
        AccountLocation { group: GroupId::new(group), account }
    }

    fn at_least(group: u32, epoch: u32, index: u64) -> Freshness {
        Freshness::AtLeast(Token { group: GroupId::new(group), epoch: Epoch::new(epoch), index })
    }

    #[test]
    fn session_never_goes_back_and_is_reset_when_account_moves() {
        let session_index = SessionIndex::default();
        assert_eq!(session_index.freshness(place(1, 1)), Freshness::Now);
        session_index.record_change(GroupId::new(1), 3);
        assert_eq!(session_index.freshness(place(1, 1)), Freshness::Now, "a change alone does not set the index");
        session_index.record(place(1, 1), 5);
        session_index.record_change(GroupId::new(1), 8);
        session_index.record_change(GroupId::new(2), 90);
        session_index.record(place(1, 1), 7);
        assert_eq!(session_index.freshness(place(1, 1)), at_least(1, 1, 8));
        assert_eq!(session_index.freshness(place(1, 2)), Freshness::Now, "another epoch");
        session_index.record(place(2, 2), 2);
        assert_eq!(session_index.freshness(place(2, 2)), at_least(2, 2, 2));
        session_index.reset();
        assert_eq!(session_index.freshness(place(2, 2)), Freshness::Now);
    }
}
