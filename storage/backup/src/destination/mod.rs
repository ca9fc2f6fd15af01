//! The storage that holds the objects of backups: a directory or an S3 bucket.
//!
//! Names are relative to the destination's root, with `/` between their parts. An object never changes. Where the storage
//! keeps versions, an object is its oldest version: a later one or a delete marker cannot hide it.

mod directory;
mod s3;

use std::ops::Range;

use bytes::Bytes;
use securanet_model::UnixMillis;

pub use self::{
    directory::Directory,
    s3::{Bucket, BucketSettings, Credentials, fuzz_listing},
};
use crate::BackupError;

/// The object that [`Destination::prepare`] creates. An empty mount point lacks it.
pub const MARKER: &str = "securanet-backup.txt";
/// Its content.
const MARKER_TEXT: &str =
    "Backups of SecuraNET Mail. Read them with `securanet backup list`. Do not delete this file.\n";

/// A stored object.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Object {
    /// Its name.
    pub name: String,
    /// Its size.
    pub size_bytes: u64,
    /// When it was stored, by the storage's clock.
    pub stored: UnixMillis,
    /// Its oldest version, if the storage has versions.
    pub version: Option<String>,
}

/// How the storage protects new objects from the writer's own credentials.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Protection {
    /// A directory: only its file server can know.
    Directory,
    /// A bucket without a default retention.
    Unlocked,
    /// Object Lock that privileged users can lift.
    Governance {
        /// The default retention.
        days: u32,
    },
    /// Object Lock that no user can lift.
    Compliance {
        /// The default retention.
        days: u32,
    },
    /// The storage does not tell; with the reason.
    Unknown(String),
}

/// A storage for objects. Each method fails with [`BackupError::Destination`] if the storage cannot be used now.
#[allow(clippy::missing_errors_doc, reason = "stated above")]
pub trait Destination: Send + Sync {
    /// The path or URL, for messages.
    fn location(&self) -> String;

    /// Makes the storage usable for backups by creating [`MARKER`], unless it exists.
    fn prepare(&self) -> Result<(), BackupError>;

    /// Stores an object durably, whole or not at all. If the name exists, the object stays as it is and this succeeds:
    /// only a retry sends a name again.
    fn create(&self, name: &str, content: Bytes) -> Result<(), BackupError>;

    /// The object with this name.
    fn find(&self, name: &str) -> Result<Option<Object>, BackupError>;

    /// The objects directly in a folder whose names begin with `prefix`, such as `a/b/` or `a/b/00`, ascending by name.
    fn list(&self, prefix: &str) -> Result<Vec<Object>, BackupError>;

    /// The last parts of the names of the folders directly in `folder`, which is empty or ends with `/`; ascending.
    fn folders(&self, folder: &str) -> Result<Vec<String>, BackupError>;

    /// Exactly these bytes of an object; the range is within its size. [`BackupError::Damaged`] if they no longer exist.
    fn read(&self, object: &Object, range: Range<u64>) -> Result<Bytes, BackupError>;

    /// Deletes all versions of an object, if there are any. [`BackupError::Protected`] if the storage refuses that.
    fn delete(&self, name: &str) -> Result<(), BackupError>;

    /// Removes what is left of a folder whose objects were deleted.
    fn delete_folder(&self, folder: &str) -> Result<(), BackupError>;

    /// How new objects are protected.
    fn protection(&self) -> Result<Protection, BackupError>;

    /// Makes all running and later requests end soon with [`BackupError::Stopped`].
    fn cancel(&self);
}
