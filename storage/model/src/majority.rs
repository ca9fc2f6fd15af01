//! The error for a request that is not worth a retry, because its group has lost its majority.
//!
//! It is a [`StoreError::Unavailable`] with a fixed beginning, so that older releases can decode it. They retry.

use std::time::Duration;

use crate::{GroupId, StoreError};

/// Frozen: nodes of different releases compare it.
const BEGINNING: &str = "no majority of group ";

impl StoreError {
    /// Most voters of a group have not responded for this long. The request may still be applied later.
    #[must_use]
    pub fn without_majority(group: GroupId, silence: Duration) -> Self {
        Self::Unavailable(format!("{BEGINNING}{group} has responded for {} s", silence.as_secs()))
    }

    /// Whether this is the error of [`Self::without_majority`].
    #[must_use]
    pub fn is_without_majority(&self) -> bool {
        matches!(self, Self::Unavailable(why) if why.starts_with(BEGINNING))
    }
}
