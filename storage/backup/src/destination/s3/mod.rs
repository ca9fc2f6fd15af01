//! An S3 bucket as the destination.
//!
//! Object Lock does not prevent newer versions or delete markers, so all reading begins with a listing of versions.

mod client;
mod settings;
mod xml;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::atomic::{AtomicBool, Ordering},
};

use bytes::Bytes;
use hyper::{Method, StatusCode};

use self::{
    client::{Client, Request, Response},
    xml::{Entry, Page},
};
pub use self::{
    settings::{BucketSettings, Credentials},
    xml::fuzz_listing,
};
use super::{Destination, MARKER, MARKER_TEXT, Object, Protection};
use crate::BackupError;

/// Pages of one listing, with up to 1,000 versions each. This ends a listing that would exhaust the memory.
const PAGES_MAX: usize = 10_000;

/// A folder of a bucket. It may be created and dropped in an async context, but not used there.
pub struct Bucket {
    client: Client,
    location: String,
    /// Empty, or with `/` at its end.
    prefix: String,
    lacks_conditional_puts: AtomicBool,
    lacks_versions: AtomicBool,
}

impl Bucket {
    /// The bucket with these settings, which is not contacted yet.
    ///
    /// # Errors
    /// [`BackupError::Settings`] names a wrong setting.
    pub fn new(settings: BucketSettings) -> Result<Self, BackupError> {
        let client = Client::new(&settings)?;
        let BucketSettings { bucket, prefix, .. } = settings;
        let prefix = if prefix.is_empty() { prefix } else { format!("{prefix}/") };
        Ok(Self {
            client,
            location: format!("s3://{bucket}/{prefix}").trim_end_matches('/').to_owned(),
            prefix,
            lacks_conditional_puts: AtomicBool::new(false),
            lacks_versions: AtomicBool::new(false),
        })
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    fn failed(&self, action: &str, cause: &str) -> BackupError {
        BackupError::Destination(format!("{}: cannot {action}: {cause}", self.location))
    }

    /// All pages of the keys with a prefix. Unless `is_deep`, keys in further folders appear only as their folders.
    fn listing(&self, prefix: &str, is_deep: bool) -> Result<Page, BackupError> {
        let mut all = Page::default();
        for _ in 0..PAGES_MAX {
            let mut query = all.next.clone();
            query.push(("prefix", self.key(prefix)));
            query.extend((!is_deep).then(|| ("delimiter", "/".to_owned())));
            let page = self.page(&query)?;
            all.entries.extend(page.entries);
            all.folders.extend(page.folders);
            if page.next.is_empty() {
                return Ok(all);
            }
            if page.next == all.next {
                return Err(self.failed("list objects", "the server repeats a page"));
            }
            all.next = page.next;
        }
        Err(self.failed("list objects", &format!("a folder has more than {PAGES_MAX} pages")))
    }

    fn page(&self, query: &[(&'static str, String)]) -> Result<Page, BackupError> {
        let has_versions = !self.lacks_versions.load(Ordering::Relaxed);
        let mut request = Request { query: query.to_vec(), ..Request::default() };
        request.query.push(if has_versions { ("versions", String::new()) } else { ("list-type", "2".to_owned()) });
        let response = self.client.send(&request)?;
        if has_versions && response.is_not_implemented() {
            self.lacks_versions.store(true, Ordering::Relaxed);
            return self.page(query);
        }
        let page = match response.fault.code.as_str() {
            _ if response.status.is_success() => xml::page(&response.body),
            "AccessDenied" => Err(format!("{}; the credentials need s3:ListBucketVersions", response.cause())),
            // The server has taken the second name of the bucket in the URL for a key.
            "NoSuchKey" => Err("NoSuchKey: endpoint must name only the server, without the bucket".to_owned()),
            _ => Err(response.cause()),
        };
        page.map_err(|cause| self.failed("list objects", &cause))
    }

    fn delete_version(&self, name: &str, entry: Entry) -> Result<(), BackupError> {
        let query = version_query(entry.version);
        let response =
            self.client.send(&Request { method: Method::DELETE, key: entry.key, query, ..Request::default() })?;
        let is_refused = matches!(response.fault.code.as_str(), "AccessDenied" | "ObjectLocked" | "MethodNotAllowed");
        if response.status.is_success() || is_missing(&response) {
            Ok(())
        } else if is_refused || response.fault.message.contains("WORM") {
            Err(BackupError::Protected { object: name.to_owned(), why: response.cause() })
        } else {
            Err(self.failed(&format!("delete {name}"), &response.cause()))
        }
    }
}

impl Destination for Bucket {
    fn location(&self) -> String {
        self.location.clone()
    }

    fn prepare(&self) -> Result<(), BackupError> {
        match self.find(MARKER)? {
            Some(_) => Ok(()),
            None => self.create(MARKER, Bytes::from_static(MARKER_TEXT.as_bytes())),
        }
    }

    fn create(&self, name: &str, content: Bytes) -> Result<(), BackupError> {
        let only_if_new = !self.lacks_conditional_puts.load(Ordering::Relaxed);
        if !only_if_new && self.find(name)?.is_some() {
            return Ok(());
        }
        let request =
            Request { method: Method::PUT, key: self.key(name), only_if_new, body: content, ..Request::default() };
        let response = self.client.send(&request)?;
        if only_if_new && response.is_not_implemented() {
            self.lacks_conditional_puts.store(true, Ordering::Relaxed);
            return self.create(name, request.body);
        }
        if response.status.is_success() || (only_if_new && response.status == StatusCode::PRECONDITION_FAILED) {
            return Ok(());
        }
        Err(self.failed(&format!("write {name}"), &response.cause()))
    }

    fn find(&self, name: &str) -> Result<Option<Object>, BackupError> {
        Ok(self.list(name)?.into_iter().find(|object| object.name == name))
    }

    fn list(&self, prefix: &str) -> Result<Vec<Object>, BackupError> {
        Ok(oldest(self.listing(prefix, false)?.entries, &self.prefix))
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>, BackupError> {
        let parent = self.key(folder);
        let listed = self.listing(folder, false)?.folders;
        let names = listed.iter().filter_map(|key| key.strip_prefix(parent.as_str())?.strip_suffix('/'));
        let names: BTreeSet<&str> = names.filter(|name| !matches!(*name, "" | "." | "..")).collect();
        Ok(names.into_iter().map(str::to_owned).collect())
    }

    fn read(&self, object: &Object, range: Range<u64>) -> Result<Bytes, BackupError> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let name = &object.name;
        let query = version_query(object.version.clone());
        let request = Request { key: self.key(name), query, range: Some(range.clone()), ..Request::default() };
        let response = self.client.send(&request)?;
        let is_range =
            response.status == StatusCode::PARTIAL_CONTENT || (response.status.is_success() && range.start == 0);
        match (response.body.len() as u64).cmp(&(range.end - range.start)) {
            std::cmp::Ordering::Equal if is_range => Ok(response.body),
            std::cmp::Ordering::Less if is_range => Err(BackupError::damaged(name, "truncated")),
            _ if response.status == StatusCode::RANGE_NOT_SATISFIABLE => Err(BackupError::damaged(name, "truncated")),
            _ if is_missing(&response) => Err(BackupError::damaged(name, "missing")),
            _ if response.status.is_success() => Err(self.failed(&format!("read {name}"), "the server ignores ranges")),
            _ => Err(self.failed(&format!("read {name}"), &response.cause())),
        }
    }

    fn delete(&self, name: &str) -> Result<(), BackupError> {
        let key = self.key(name);
        // The oldest version is the last, so that an interruption cannot put a newer one in its place.
        let mut versions = self.listing(name, false)?.entries.into_iter().filter(|entry| entry.key == key);
        versions.try_for_each(|entry| self.delete_version(name, entry))
    }

    fn delete_folder(&self, folder: &str) -> Result<(), BackupError> {
        // Delete markers without an object, and the keys with which other programs show folders, keep it in listings.
        let entries = self.listing(folder, true)?.entries;
        let is_object = |entry: &&Entry| entry.content.is_some() && !entry.key.ends_with('/');
        let objects: BTreeSet<String> = entries.iter().filter(is_object).map(|entry| entry.key.clone()).collect();
        let mut remains = entries.into_iter().filter(|entry| !objects.contains(&entry.key));
        remains.try_for_each(|entry| self.delete_version(folder, entry))
    }

    fn protection(&self) -> Result<Protection, BackupError> {
        let response =
            self.client.send(&Request { query: vec![("object-lock", String::new())], ..Request::default() })?;
        match response.fault.code.as_str() {
            _ if response.status.is_success() => {
                Ok(xml::protection(&response.body).unwrap_or_else(Protection::Unknown))
            }
            "ObjectLockConfigurationNotFoundError" | "NoSuchObjectLockConfiguration" => Ok(Protection::Unlocked),
            "AccessDenied" => {
                Ok(Protection::Unknown("the credentials lack s3:GetBucketObjectLockConfiguration".into()))
            }
            code if response.is_not_implemented() || matches!(code, "MethodNotAllowed" | "InvalidRequest") => {
                Ok(Protection::Unknown(response.cause()))
            }
            _ => Err(self.failed("read the lock configuration", &response.cause())),
        }
    }

    fn cancel(&self) {
        self.client.cancel();
    }
}

fn version_query(version: Option<String>) -> Vec<(&'static str, String)> {
    version.into_iter().map(|version| ("versionId", version)).collect()
}

fn is_missing(response: &Response) -> bool {
    matches!(response.fault.code.as_str(), "NoSuchKey" | "NoSuchVersion")
}

/// The oldest version of each key below `root`, ascending by name.
fn oldest(entries: Vec<Entry>, root: &str) -> Vec<Object> {
    let mut objects: BTreeMap<String, Object> = BTreeMap::new();
    for Entry { key, version, is_latest, content } in entries {
        let (Some(name), Some((size_bytes, stored))) = (key.strip_prefix(root), content) else { continue };
        // Times may have whole seconds; among equal ones the later entry is the older version.
        if key.ends_with('/') || objects.get(name).is_some_and(|known| known.stored < stored) {
            continue;
        }
        // Without versioning, reading needs no permission for versions.
        let version = version.filter(|version| version != "null" || !is_latest);
        objects.insert(name.to_owned(), Object { name: name.to_owned(), size_bytes, stored, version });
    }
    objects.into_values().collect()
}

#[cfg(test)]
mod tests {
    use securanet_model::UnixMillis;

    use super::*;

    #[test]
    fn object_is_its_oldest_version() {
        let entry = |key: &str, version: &str, millis: Option<u64>| Entry {
            key: key.to_owned(),
            version: Some(version.to_owned()),
            is_latest: false,
            content: millis.map(|millis| (1, UnixMillis::new(millis))),
        };
        let entries = vec![
            entry("p/", "1", Some(1)),
            entry("p/a", "3", None),
            entry("p/a", "2", Some(5)),
            entry("p/a", "null", Some(5)),
            entry("p/b", "1", None),
        ];
        let found: Vec<_> = oldest(entries, "p/").into_iter().map(|object| (object.name, object.version)).collect();
        assert_eq!(found, [("a".to_owned(), Some("null".to_owned()))]);
    }

    #[tokio::test]
    async fn bucket_is_created_and_dropped_in_an_async_context() {
        let bucket = Bucket::new(BucketSettings {
            bucket: "mail".to_owned(),
            endpoint: Some("http://127.0.0.1:9000".to_owned()),
            credentials: Credentials::parse("key:secret").unwrap(),
            ..BucketSettings::default()
        });
        assert_eq!(bucket.unwrap().location(), "s3://mail");
    }
}
