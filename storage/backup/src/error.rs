//! The errors of this crate, by their source.

use securanet_blob::BlobError;
use securanet_engine::EngineError;
use securanet_kv::KvError;
use securanet_model::{GroupId, UnixMillis};

use crate::format::names::time_text;

/// Reason why a backup cannot be written or read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// The operator: a setting or a key file is wrong. The text says how to correct it.
    #[error("{0}")]
    Settings(String),
    /// The destination cannot be reached, or it refuses the request. Nothing is known about the objects.
    #[error("{0}")]
    Destination(String),
    /// The destination refuses to delete an object, because of its lock or of missing permissions.
    #[error("{object} cannot be deleted: {why}")]
    Protected {
        /// Its name.
        object: String,
        /// The destination's reason.
        why: String,
    },
    /// The backup: an object is missing or differs from what was written.
    #[error("{object}: {what}")]
    Damaged {
        /// Its name.
        object: String,
        /// The damage.
        what: String,
    },
    /// The backup was written with another key.
    #[error("{object}: written with key {found}, but key_file has key {own}")]
    WrongKey {
        /// The object.
        object: String,
        /// The id of its key.
        found: String,
        /// The id of the key in use.
        own: String,
    },
    /// The backup was written by a newer release.
    #[error("{object}: written by a newer release ({what}): use that release")]
    Newer {
        /// The object.
        object: String,
        /// Its level or version.
        what: String,
    },
    /// The operator: no chain covers the requested time.
    #[error("{} cannot be restored; {}", time_text(*time), nearest(*before, *after))]
    Gap {
        /// The requested time.
        time: UnixMillis,
        /// The nearest restorable time before it.
        before: Option<UnixMillis>,
        /// The nearest restorable time after it.
        after: Option<UnixMillis>,
    },
    /// The operator: the destination has no such backup, or several. The text says what it has.
    #[error("{0}")]
    Choice(String),
    /// The store cannot provide a group's data now.
    #[error("group {group}: {why}")]
    Source {
        /// The group.
        group: GroupId,
        /// The reason.
        why: String,
    },
    /// This machine: its disk, its memory or its databases.
    #[error("{0}")]
    Local(String),
    /// The writer was asked to stop.
    #[error("the backup was stopped")]
    Stopped,
}

impl BackupError {
    pub(crate) fn damaged(object: &str, what: impl ToString) -> Self {
        Self::Damaged { object: object.to_owned(), what: what.to_string() }
    }

    /// Whether the fault is in an object, so that a retry cannot help.
    #[must_use]
    pub const fn is_in_object(&self) -> bool {
        matches!(self, Self::Damaged { .. } | Self::WrongKey { .. } | Self::Newer { .. })
    }
}

fn nearest(before: Option<UnixMillis>, after: Option<UnixMillis>) -> String {
    // Whole seconds, rounded into the restorable period.
    let after = after.map(|after| time_text(after.plus_millis(999)));
    match (before.map(time_text), after) {
        (Some(before), Some(after)) => format!("the nearest restorable times are {before} and {after}"),
        (Some(before), None) => format!("the newest restorable time is {before}"),
        (None, Some(after)) => format!("the oldest restorable time is {after}"),
        (None, None) => {
            "no time is covered for all groups; `latest` takes each group as far as it is covered".to_owned()
        }
    }
}

impl From<KvError> for BackupError {
    fn from(error: KvError) -> Self {
        Self::Local(error.to_string())
    }
}

impl From<EngineError> for BackupError {
    fn from(error: EngineError) -> Self {
        Self::Local(error.to_string())
    }
}

impl From<BlobError> for BackupError {
    fn from(error: BlobError) -> Self {
        Self::Local(error.to_string())
    }
}
