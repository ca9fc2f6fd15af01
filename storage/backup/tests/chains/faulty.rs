//! A directory whose calls fail on request.

use std::ops::Range;

use bytes::Bytes;
use parking_lot::Mutex;
use securanet_backup::{
    BackupError,
    destination::{Destination, Directory, Object, Protection},
};

#[derive(Default)]
pub(crate) struct Faults {
    /// The calls so far.
    pub(crate) calls: u64,
    /// The numbers of the calls that fail.
    pub(crate) failing: Range<u64>,
    /// Whether those are executed, and only their response is lost.
    pub(crate) loses_response: bool,
    pub(crate) has_failed: bool,
    /// Whether packs cannot be read.
    pub(crate) hides_packs: bool,
}

pub(crate) struct Faulty {
    pub(crate) directory: Directory,
    pub(crate) faults: Mutex<Faults>,
}

impl Faulty {
    fn call<T>(&self, work: impl FnOnce(&Directory) -> Result<T, BackupError>) -> Result<T, BackupError> {
        let mut faults = self.faults.lock();
        let fails = faults.failing.contains(&faults.calls);
        faults.calls += 1;
        if !fails {
            return work(&self.directory);
        }
        faults.has_failed = true;
        if faults.loses_response {
            work(&self.directory)?;
        }
        Err(BackupError::Destination("no response".to_owned()))
    }
}

impl Destination for Faulty {
    fn location(&self) -> String {
        self.directory.location()
    }

    fn prepare(&self) -> Result<(), BackupError> {
        self.call(Directory::prepare)
    }

    fn create(&self, name: &str, content: Bytes) -> Result<(), BackupError> {
        self.call(|directory| directory.create(name, content))
    }

    fn find(&self, name: &str) -> Result<Option<Object>, BackupError> {
        self.call(|directory| directory.find(name))
    }

    fn list(&self, prefix: &str) -> Result<Vec<Object>, BackupError> {
        self.call(|directory| directory.list(prefix))
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>, BackupError> {
        self.call(|directory| directory.folders(folder))
    }

    fn read(&self, object: &Object, range: Range<u64>) -> Result<Bytes, BackupError> {
        if self.faults.lock().hides_packs && object.name.contains("/packs/") {
            return Err(BackupError::Destination("access denied".to_owned()));
        }
        self.call(|directory| directory.read(object, range))
    }

    fn delete(&self, name: &str) -> Result<(), BackupError> {
        panic!("the writer deletes {name}")
    }

    fn delete_folder(&self, folder: &str) -> Result<(), BackupError> {
        panic!("the writer deletes {folder}")
    }

    fn protection(&self) -> Result<Protection, BackupError> {
        self.call(Directory::protection)
    }

    fn cancel(&self) {
        self.directory.cancel();
    }
}
