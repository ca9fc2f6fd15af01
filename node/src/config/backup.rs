//! `[backup]` in the node's file.
//!
//! Destination, credentials and key come only from here, never from the API or a policy. The files with the secrets are read
//! when they are needed, so nodes that write no backup can share the section without having them.

use std::{
    fs, io,
    path::{Component, Path, PathBuf},
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

use anyhow::{Context, bail};
use percent_encoding::percent_decode_str;
use securanet_backup::{
    BackupKey,
    destination::{Bucket, BucketSettings, Credentials, Destination, Directory},
};
use securanet_gateway::model::{NodeName, SiteName, policy::seconds_of};
use serde::Deserialize;

use super::{Config, ConfigError, check::InvalidValue, roles::invalid};

const DAY: Duration = Duration::from_secs(86_400);
/// Longer intervals would raise the alert for a backup that is older than 15 minutes.
const INTERVAL_MAX: Duration = Duration::from_secs(600);
/// With less, a snapshot of some gigabytes would take days.
const BYTES_PER_SECOND_MIN: u64 = 64 << 10;
/// A share whose server is down must not block the node's start, or a command.
const RESOLVE_TIME_MAX: Duration = Duration::from_secs(2);

/// Continuous backup to a directory or an S3 bucket. Times are a number and `s`, `m`, `h` or `d`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Backup {
    /// The stores that write a backup, each its own copy; required in a cluster.
    #[serde(default)]
    pub(crate) stores: Vec<NodeName>,
    /// The destination: `s3://BUCKET/FOLDER`, or a directory outside the data directory.
    url: String,
    /// The site at which the destination is. Restricted placements are backed up only if they include it. Default: none.
    pub(crate) site: Option<SiteName>,
    /// The URL of the S3 server; plain HTTP only on loopback. Default: AWS.
    endpoint: Option<String>,
    /// The region of the bucket. Default: `us-east-1`.
    region: Option<String>,
    /// PEM: the certificate authorities of the S3 server. Default: the system's.
    ca_file: Option<PathBuf>,
    /// The file with the access key, required for S3: an AWS credentials file, the lines `AWS_ACCESS_KEY_ID=KEY` and
    /// `AWS_SECRET_ACCESS_KEY=SECRET`, or `KEY:SECRET`.
    credentials_file: Option<PathBuf>,
    /// The file with the encryption key, which `securanet backup init` creates. Default: `backup.key`.
    #[serde(default = "key_file")]
    pub(crate) key_file: PathBuf,
    /// How far back times must stay restorable. Default: `30d`.
    keep: Option<Period>,
    /// The time after which a new chain begins, with a full copy. Default: `30d`.
    full_every: Option<Period>,
    /// The time between the snapshots of a chain. Default: `1d`.
    snapshot_every: Option<Period>,
    /// The time between uploads of the log; `1s` to `10m`. Default: `1m`.
    interval: Option<Period>,
    /// Maximum rate of uploads in bytes per second; 64 KiB or more. Default: unlimited.
    pub(crate) bytes_per_second: Option<u64>,
    /// The most log that a store retains for a backup that is behind; beyond it the backup gets a gap. At most 4 GiB.
    #[serde(default = "log_bytes_max")]
    pub(crate) log_bytes_max: u64,
    /// The folder of the node file, at which a relative `url` starts.
    #[serde(skip)]
    folder: PathBuf,
}

fn key_file() -> PathBuf {
    PathBuf::from("backup.key")
}

fn log_bytes_max() -> u64 {
    4 << 30
}

/// A time such as `30d`; not zero.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "String")]
struct Period(Duration);

impl TryFrom<String> for Period {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        parse_period(&text).map(Self)
    }
}

/// Reads a time such as `30d`; not zero.
pub(crate) fn parse_period(text: &str) -> Result<Duration, String> {
    // Other programs take a capital M for months. As minutes, it would make all older chains expire.
    if text.trim_end().ends_with('M') {
        return Err(format!("{text:?} may be minutes or months: use m for minutes, or days such as \"30d\""));
    }
    match seconds_of(&text.replace(' ', "").to_ascii_lowercase()).as_deref() {
        Some(&[seconds]) if seconds > 0 => Ok(Duration::from_secs(seconds.into())),
        _ => Err(format!("{text:?} is not a time; give a number above 0 and s, m, h or d, such as \"30d\"")),
    }
}

/// What `url` names.
enum Target {
    Directory(PathBuf),
    /// Without credentials.
    Bucket(BucketSettings),
}

/// The keys of a node file that commands without a node need.
#[derive(Deserialize)]
struct BackupFile {
    data_directory: Option<PathBuf>,
    backup: Option<Backup>,
}

impl Backup {
    /// Reads and checks `[backup]` of a file, which needs no other settings.
    pub(crate) fn load(node_file: &Path) -> anyhow::Result<Self> {
        let path = || node_file.to_owned();
        let text = fs::read_to_string(node_file).map_err(|error| ConfigError::File { path: path(), error })?;
        let file: BackupFile =
            toml::from_str(&text).map_err(|error| ConfigError::Syntax { path: path(), message: error.to_string() })?;
        let mut backup =
            file.backup.with_context(|| format!("{}: there is no [backup]; add it with a url", node_file.display()))?;
        let folder = node_file.parent().unwrap_or(Path::new("."));
        backup.resolve_paths(folder);
        match backup.check(file.data_directory.map(|data| folder.join(data)).as_deref()) {
            Some(InvalidValue { key, problem, remedy }) => {
                Err(ConfigError::Value { path: path(), key, problem, remedy }.into())
            }
            None => Ok(backup),
        }
    }

    /// The destination, which is not contacted yet. Reads the credentials and the certificate authorities.
    pub(crate) fn destination(&self) -> anyhow::Result<Arc<dyn Destination>> {
        match self.target().map_err(anyhow::Error::msg).context("backup.url")? {
            Target::Directory(path) => Ok(Arc::new(Directory::new(path))),
            Target::Bucket(settings) => {
                let file = self.credentials_file.as_ref().context("backup.credentials_file: missing")?;
                let read = || anyhow::Ok(Credentials::parse(&fs::read_to_string(file)?)?);
                let credentials = read().with_context(|| format!("backup.credentials_file: {}", file.display()))?;
                Ok(Arc::new(Bucket::new(BucketSettings { credentials, ..settings })?))
            }
        }
    }

    /// Reads the key.
    pub(crate) fn key(&self) -> anyhow::Result<BackupKey> {
        let name = format!("backup.key_file: {}", self.key_file.display());
        match fs::read_to_string(&self.key_file) {
            Ok(text) => BackupKey::parse(&text).context(name),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                bail!("{name} is missing; copy the key of an existing backup there, or run `securanet backup init`")
            }
            Err(error) => Err(error).context(name),
        }
    }

    /// The files that [`Self::key`] and [`Self::destination`] read.
    pub(crate) fn files(&self) -> impl Iterator<Item = &PathBuf> {
        self.ca_file.iter().chain(&self.credentials_file).chain([&self.key_file])
    }

    pub(crate) fn keep(&self) -> Duration {
        self.keep.map_or(30 * DAY, |period| period.0)
    }

    pub(crate) fn full_every(&self) -> Duration {
        self.full_every.map_or(30 * DAY, |period| period.0)
    }

    pub(crate) fn snapshot_every(&self) -> Duration {
        self.snapshot_every.map_or(DAY, |period| period.0)
    }

    pub(crate) fn interval(&self) -> Duration {
        self.interval.map_or(Duration::from_secs(60), |period| period.0)
    }

    /// Resolves relative paths from the folder of the configuration file.
    pub(super) fn resolve_paths(&mut self, folder: &Path) {
        for file in self.ca_file.iter_mut().chain(&mut self.credentials_file).chain([&mut self.key_file]) {
            *file = folder.join(&file);
        }
        folder.clone_into(&mut self.folder);
    }

    fn target(&self) -> Result<Target, &'static str> {
        let url = self.url.trim();
        let Some((scheme, rest)) = url.split_once("://") else {
            let is_directory = !url.is_empty() && !url.to_ascii_lowercase().starts_with("s3:");
            return is_directory.then(|| Target::Directory(self.folder.join(url))).ok_or("it names no destination");
        };
        match (scheme.to_ascii_lowercase().as_str(), rest.split_once('/').unwrap_or((rest, ""))) {
            ("s3", (bucket, prefix)) => Ok(Target::Bucket(BucketSettings {
                bucket: bucket.to_owned(),
                prefix: prefix.trim_matches('/').to_owned(),
                endpoint: self.endpoint.clone(),
                region: self.region.as_ref().map(|region| region.trim().to_owned()),
                ca_file: self.ca_file.clone(),
                credentials: Credentials::default(),
            })),
            ("file", ("" | "localhost", path)) if !path.is_empty() => {
                let path = percent_decode_str(path).decode_utf8().map_err(|_| "its path is not UTF-8")?;
                Ok(Target::Directory(Path::new("/").join(&*path)))
            }
            ("file", _) => Err("file:// needs an absolute path, as in file:///mnt/backup"),
            ("http" | "https", _) => Err("the server's URL belongs into endpoint"),
            _ => Err("its scheme is not supported"),
        }
    }

    /// Returns the first invalid value.
    fn check(&self, data_directory: Option<&Path>) -> Option<InvalidValue> {
        if self.interval() > INTERVAL_MAX {
            return invalid("backup.interval", "out of range", "give 1s to 10m (default 1m)");
        }
        if self.bytes_per_second.is_some_and(|rate| rate < BYTES_PER_SECOND_MIN) {
            return invalid("backup.bytes_per_second", "too low", "give 65536 (64 KiB) or more, or remove the key");
        }
        if !(1..=log_bytes_max()).contains(&self.log_bytes_max) {
            return invalid("backup.log_bytes_max", "out of range", "give 1 to 4294967296 (4 GiB, the default)");
        }
        match self.target() {
            Err(problem) => invalid("backup.url", problem, "give s3://BUCKET/FOLDER or a directory"),
            Ok(Target::Bucket(settings)) => self.check_bucket(&settings),
            Ok(Target::Directory(path)) => self.check_directory(path, data_directory),
        }
    }

    fn check_bucket(&self, settings: &BucketSettings) -> Option<InvalidValue> {
        // Each step adds one key, so that the error names the wrong one.
        let steps = [
            ("backup.url", None, None, "give s3://BUCKET/FOLDER"),
            ("backup.region", settings.region.clone(), None, "give a region such as eu-central-1"),
            ("backup.endpoint", None, settings.endpoint.clone(), "give a URL such as https://s3.example.org"),
        ];
        for (key, region, endpoint, remedy) in steps {
            let step = BucketSettings { region, endpoint, ..settings.clone() };
            if let Err(error) = step.check() {
                return invalid(key, &error.to_string(), remedy);
            }
        }
        match self.credentials_file {
            Some(_) => None,
            None => invalid("backup.credentials_file", "missing", "give the file with the bucket's access key"),
        }
    }

    fn check_directory(&self, path: PathBuf, data_directory: Option<&Path>) -> Option<InvalidValue> {
        let of_s3 = [
            ("backup.endpoint", self.endpoint.is_some()),
            ("backup.region", self.region.is_some()),
            ("backup.ca_file", self.ca_file.is_some()),
            ("backup.credentials_file", self.credentials_file.is_some()),
        ];
        if let Some((key, _)) = of_s3.into_iter().find(|(_, is_set)| *is_set) {
            return invalid(key, "url is a directory", "remove this key, or begin url with s3://");
        }
        let data_directory = real_path(data_directory?);
        let (sender, receiver) = mpsc::sync_channel(1);
        // Not joined: nothing interrupts a call to a hanging share. Such a path is not on the disk of the data directory.
        thread::spawn(move || sender.send(real_path(&path)).is_ok());
        if receiver.recv_timeout(RESOLVE_TIME_MAX).is_ok_and(|path| path.starts_with(&data_directory)) {
            let remedy = "give a directory on another disk or a file server, or a bucket";
            return invalid("backup.url", "it is inside the data directory, and would be lost with it", remedy);
        }
        None
    }
}

/// The absolute path without symbolic links. Its end need not exist.
fn real_path(path: &Path) -> PathBuf {
    let mut real = PathBuf::new();
    for part in std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).components() {
        if part == Component::ParentDir {
            real.pop();
            continue;
        }
        real.push(part);
        // A link may point to a data directory that the first start will create.
        let dangling = || fs::read_link(&real).map(|target| real.with_file_name("").join(target));
        if let Ok(resolved) = real.canonicalize().or_else(|_| dangling()) {
            real = resolved;
        }
    }
    real
}

/// Returns the first invalid value of `[backup]`.
pub(super) fn check(config: &Config) -> Option<InvalidValue> {
    let backup = config.backup.as_ref()?;
    match &config.cluster {
        Some(_) if backup.stores.is_empty() => invalid(
            "backup.stores",
            "missing in a cluster",
            "name the stores that write a backup, such as [\"store-1\"]",
        ),
        Some(cluster) if !config.is_store() && backup.stores.contains(&cluster.node) => {
            invalid("backup.stores", "it names this node, which is not a store", "name only stores")
        }
        _ => backup.check(config.data_directory.as_deref()),
    }
}

impl Config {
    /// Whether this node writes a backup: a store that `[backup]` names, or a single node that has the section.
    pub(crate) fn writes_backup(&self) -> bool {
        let is_named =
            |backup: &Backup| self.cluster.as_ref().is_none_or(|cluster| backup.stores.contains(&cluster.node));
        self.is_store() && self.backup.as_ref().is_some_and(is_named)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: &str = "[cluster]\nnode = 'store-1'\naddress = '127.0.0.1:2600'";

    fn load(lines: &str) -> Result<Config, String> {
        let folder = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("data", folder.path().join("link")).unwrap();
        let file = folder.path().join("node.toml");
        fs::write(&file, format!("data_directory = 'data'\n[backup]\n{lines}")).unwrap();
        Config::load(&file).map_err(|error| error.to_string())
    }

    #[test]
    fn period_needs_a_clear_unit_and_is_not_zero() {
        assert_eq!(parse_period(" 30 D"), Ok(30 * DAY));
        for text in ["", "30", "0d", "-1d", "1d,2d", "6M", "6 M "] {
            assert!(parse_period(text).is_err(), "{text}");
        }
    }

    #[test]
    fn wrong_setting_is_refused_with_its_reason() {
        for (lines, expected) in [
            ("url = 'data/backup'", "inside the data directory"),
            ("url = 'other/../data'", "inside the data directory"),
            ("url = 'link/backup'", "inside the data directory"),
            ("url = 's3://b'\nendpoint = 'http://192.0.2.1'", "backup.endpoint: plain HTTP"),
            ("url = 's3://b'", "backup.credentials_file: missing"),
            ("url = 's3://'", "backup.url"),
            ("url = 'https://s3.example.org/b'", "belongs into endpoint"),
            ("url = 'b/mail'\nendpoint = 'https://s3.example.org'", "url is a directory"),
            ("url = 'b'\ninterval = '11m'", "backup.interval"),
            ("url = 'b'\nkeep = '30'", "is not a time"),
            ("url = 'b'\nlog_bytes_max = 4294967297", "backup.log_bytes_max"),
            ("url = 'b'\nkepp = '1d'", "unknown field `kepp`"),
            (format!("url = 'b'\n{CLUSTER}").as_str(), "backup.stores: missing"),
        ] {
            let error = load(lines).unwrap_err();
            assert!(error.contains(expected), "{lines}: {error}");
        }
    }

    #[test]
    fn single_node_and_named_store_write() {
        let writes = |lines: &str| load(&format!("url = 'data-backup'\n{lines}")).unwrap().writes_backup();
        assert!(writes(""));
        assert!(writes(&format!("stores = ['store-1']\n{CLUSTER}")));
        assert!(!writes(&format!("stores = ['store-2']\n{CLUSTER}")));
    }

    #[test]
    fn section_is_read_without_a_node() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("backup.toml");
        fs::write(&file, "[backup]\nurl = 'file:///mnt/mail%20backup'\nkeep = ' 7 D'").unwrap();
        let backup = Backup::load(&file).unwrap();
        assert_eq!(backup.destination().unwrap().location(), "/mnt/mail backup");
        assert_eq!([backup.keep(), backup.full_every(), backup.snapshot_every()], [7 * DAY, 30 * DAY, DAY]);
        assert_eq!(backup.key_file, folder.path().join("backup.key"));
        assert!(backup.key().unwrap_err().to_string().contains("securanet backup init"));
    }
}
