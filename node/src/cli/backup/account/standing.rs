//! Whether an account had a message of a snapshot at an earlier time.

use securanet_engine::inventory::Message;
use securanet_gateway::model::UnixMillis;

/// A message at the requested time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Standing {
    /// The account had it. It may have been deleted afterwards.
    Present,
    /// It had been deleted.
    Deleted,
    /// It had not arrived yet.
    Newer,
}

impl Standing {
    /// Without a time, it is that of the snapshot.
    pub(super) fn of(message: &Message, time: Option<UnixMillis>) -> Self {
        // A move changes the saved date, and a client may choose the internal date. In doubt, the message is included.
        let arrived = message.places.iter().map(|place| place.saved_date).fold(message.internal_date, UnixMillis::min);
        Self::between(arrived, message.deleted, time)
    }

    fn between(arrived: UnixMillis, deleted: Option<UnixMillis>, time: Option<UnixMillis>) -> Self {
        if deleted.is_some_and(|deleted| time.is_none_or(|time| deleted < time)) {
            return Self::Deleted;
        }
        // Listings show whole seconds, and a time that is copied from one must include its message.
        if time.is_some_and(|time| arrived.seconds() > time.seconds()) { Self::Newer } else { Self::Present }
    }

    /// Its name in listings.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Present => "present",
            Self::Deleted => "deleted",
            Self::Newer => "newer",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_is_present_from_its_arrival_until_its_deletion() {
        for (deleted, time, expected) in [
            (None, None, Standing::Present),
            (Some(9_000), None, Standing::Deleted),
            (Some(9_000), Some(4_999), Standing::Newer),
            (Some(9_000), Some(5_000), Standing::Present),
            (Some(9_000), Some(9_000), Standing::Present),
            (Some(9_000), Some(9_001), Standing::Deleted),
        ] {
            let found =
                Standing::between(UnixMillis::new(5_500), deleted.map(UnixMillis::new), time.map(UnixMillis::new));
            assert_eq!(found, expected, "deleted {deleted:?}, at {time:?}");
        }
    }
}
