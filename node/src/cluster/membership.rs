//! `node.json` in the data directory: format, number of shards and cluster membership, read before the databases are opened.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, bail};
use parking_lot::Mutex;
use securanet_gateway::model::{NodeName, ReplicaId, level::Level};
use securanet_kv::rocks::make_directory;
use serde::{Deserialize, Serialize};

use super::{joining::single_node, restoring};
use crate::{
    config::Config,
    replace::{Readers, replace},
};

/// The file's name.
pub(super) const FILE: &str = "node.json";
/// A single node. Releases without clusters can read it.
const FORMAT_ALONE: u32 = 1;
/// A member of a cluster. Releases without clusters must not open it.
const FORMAT_MEMBER: u32 = 2;
/// Either of them with a level above the first in the file: releases that do not support that level must not open it.
const FORMAT_LEVEL: u32 = 3;

/// The content of `node.json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct DataDirectory {
    /// Format of the data directory.
    format: u32,
    /// Number of shards, fixed since the first start.
    pub(crate) shards: u32,
    /// The cluster member that it belongs to; none for a single node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) member: Option<Member>,
    /// The level that a release must support to read the logs ([`securanet_gateway::model::level`]); none: the first one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    level: Option<Level>,
}

/// A member of a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Member {
    /// Its name.
    pub(crate) node: NodeName,
    /// Its replica id in all groups.
    pub(crate) replica: ReplicaId,
    /// Whether it is the first node of the cluster, with which all groups start.
    pub(crate) founder: bool,
}

/// Refuses to run as root if the directory belongs to another user, who could not open files that root writes.
pub(crate) fn check_user(data: &Path) -> anyhow::Result<()> {
    check_owner(data, rustix::process::geteuid().is_root())
}

fn check_owner(data: &Path, is_root: bool) -> anyhow::Result<()> {
    // systemd creates a missing directory for the service's user.
    let owner = fs::metadata(data).map_or(0, |found| found.uid());
    if owner != 0 && is_root {
        bail!(
            "{}: it belongs to user {owner}, who could not open files written by root; nothing was changed. Run this as that \
             user: `sudo -u '#{owner}' securanet ...`",
            data.display()
        );
    }
    Ok(())
}

impl DataDirectory {
    /// For a new data directory.
    pub(crate) fn new(shards: u32, member: Option<Member>) -> Self {
        Self { format: if member.is_some() { FORMAT_MEMBER } else { FORMAT_ALONE }, shards, member, level: None }
    }

    /// The same content, readable only for releases that support this level.
    pub(crate) fn with_level(self, level: Level) -> Self {
        let made = Self::new(self.shards, self.member);
        if level > Level::FIRST { Self { format: FORMAT_LEVEL, level: Some(level), ..made } } else { made }
    }

    /// The level that a release must support to open the directory.
    pub(crate) fn level(&self) -> Level {
        self.level.unwrap_or_default()
    }

    /// Reads the file; none if the directory is new.
    pub(crate) fn read(data: &Path) -> anyhow::Result<Option<Self>> {
        single_node::check_not_moving(data)?;
        restoring::check_not_restoring(data)?;
        let file = data.join(FILE);
        let text = match fs::read_to_string(&file) {
            Ok(text) => text,
            // An unreadable directory must not be mistaken for a new one, and overwritten.
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(error).with_context(|| format!("{}: run this as the node's user", file.display()));
            }
            Err(_) if data.join("log").exists() => {
                bail!(
                    "{}: there is a log but no {FILE}: restore the file from a backup of this directory",
                    data.display()
                )
            }
            Err(_) => return Ok(None),
        };
        let made: Self = serde_json::from_str(&text).with_context(|| format!("{}", file.display()))?;
        if made.format != made.clone().with_level(made.level()).format {
            bail!(
                "{}: created by a release with format {}; this release reads {FORMAT_ALONE} to {FORMAT_LEVEL}",
                data.display(),
                made.format
            );
        }
        if made.level() > Level::NEWEST {
            bail!(
                "{}: a newer release has raised it to level {}, and this release supports level {}: install the newer release \
                 again",
                data.display(),
                made.level(),
                Level::NEWEST
            );
        }
        Ok(Some(made))
    }

    /// Writes the file.
    pub(crate) fn write(&self, data: &Path) -> anyhow::Result<()> {
        make_directory(data).with_context(|| format!("data_directory {}", data.display()))?;
        let file = data.join(FILE);
        let text = serde_json::to_string(self)? + "\n";
        replace(&file, &text, Readers::Everybody).with_context(|| format!("{}", file.display()))
    }

    /// Reads the file when a node starts, and checks it against the configuration. A single node creates it.
    pub(crate) fn open(data: &Path, config: &Config) -> anyhow::Result<Self> {
        let place = data.display();
        restoring::check_shards_complete(data)?;
        let made = match (Self::read(data)?, &config.cluster) {
            (None, None) => {
                let made = Self::new(config.store.shards, None);
                made.write(data)?;
                made
            }
            (None, Some(_)) => bail!(
                "{place} is new, and the configuration has [cluster]: create a cluster with `securanet create-cluster`, or \
                 join one with `securanet join --token TOKEN` and a token from `securanet node token` on one of its stores"
            ),
            (Some(made), cluster) => {
                match (&made.member, cluster) {
                    (None, Some(_)) => bail!(
                        "{place} belongs to a single node, and the configuration has [cluster]: run `securanet create-cluster` \
                         to make it the first node of a cluster, or `securanet join --token TOKEN` if it has no accounts"
                    ),
                    (Some(member), None) => {
                        bail!(
                            "{place} belongs to node {} of a cluster: restore [cluster] in the configuration",
                            member.node
                        )
                    }
                    (Some(member), Some(cluster)) if member.node != cluster.node => bail!(
                        "{place} belongs to node {}, but cluster.node is {}: restore the old name, or use another \
                         data_directory",
                        member.node,
                        cluster.node
                    ),
                    _ => {}
                }
                made
            }
        };
        // A store that joined without shards gets its replicas from the layout.
        if made.shards != 0 && made.shards != config.store.shards {
            tracing::warn!(
                configured = config.store.shards,
                fixed = made.shards,
                "store.shards ignored: the number of shards is fixed since the first start"
            );
        }
        Ok(made)
    }
}

/// The data directory of the running node, and the level that a release must support to open it.
pub(crate) struct OpenedDirectory {
    data: PathBuf,
    level: Mutex<Level>,
    /// Whether this process has created the databases, so that no older release has used them.
    pub(crate) is_new: bool,
}

impl OpenedDirectory {
    /// For a directory whose databases are about to be opened.
    pub(crate) fn new(data: &Path, level: Level) -> Self {
        Self { data: data.to_owned(), level: Mutex::new(level), is_new: !data.join("state").exists() }
    }

    /// Releases that do not support this level refuse to open the directory.
    pub(crate) fn level(&self) -> Level {
        *self.level.lock()
    }

    /// Prevents releases that do not support this level from opening the directory; durable when this returns. True if they
    /// could open it until now.
    pub(crate) fn close_below(&self, level: Level) -> anyhow::Result<bool> {
        let mut current = self.level.lock();
        if *current >= level {
            return Ok(false);
        }
        // Read again: `securanet create-cluster` may have changed it since the start.
        let made = DataDirectory::read(&self.data)?.context("the data directory has lost its node.json")?;
        made.with_level(level).write(&self.data)?;
        *current = level;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member() -> Member {
        Member { node: "a".parse().expect("a name"), replica: ReplicaId::new(3), founder: false }
    }

    fn config(folder: &Path, cluster: &str) -> Config {
        let file = folder.join("node.toml");
        fs::write(&file, format!("data_directory = \"data\"\n{cluster}")).expect("file");
        Config::load(&file).expect("a valid file")
    }

    const A: &str = "[cluster]\nnode = \"a\"\naddress = \"127.0.0.1:2600\"\n";

    #[test]
    fn data_directory_must_fit_the_configuration() {
        let folder = tempfile::tempdir().expect("folder");
        let data = folder.path().join("data");
        let refused = |cluster: &str| {
            let error = DataDirectory::open(&data, &config(folder.path(), cluster)).expect_err("refused");
            error.to_string()
        };
        assert!(refused(A).contains("securanet create-cluster") && refused(A).contains("securanet join"));
        let alone = DataDirectory::open(&data, &config(folder.path(), "")).expect("alone");
        assert_eq!(alone, DataDirectory::new(8, None));
        assert_eq!(fs::read_to_string(data.join(FILE)).expect("text"), "{\"format\":1,\"shards\":8}\n");
        assert!(refused(A).contains("belongs to a single node"));
        let joined = DataDirectory::new(8, Some(member()));
        joined.write(&data).expect("written");
        assert_eq!(DataDirectory::open(&data, &config(folder.path(), A)).expect("member"), joined);
        assert!(refused("").contains("restore [cluster]"));
        assert!(refused(&A.replace("\"a\"", "\"b\"")).contains("belongs to node a, but cluster.node is b"));
    }

    #[test]
    fn directory_of_a_raised_node_is_closed_to_older_releases() {
        let folder = tempfile::tempdir().expect("folder");
        let text = || fs::read_to_string(folder.path().join(FILE)).expect("text");
        DataDirectory::new(8, None).write(folder.path()).expect("written");
        let open = OpenedDirectory::new(folder.path(), Level::FIRST);
        assert!(!open.close_below(Level::FIRST).expect("nothing to do"));
        assert_eq!(text(), "{\"format\":1,\"shards\":8}\n");
        // `securanet create-cluster` while the node runs.
        DataDirectory::new(8, Some(member())).write(folder.path()).expect("written");
        assert!(open.close_below(Level::SECOND).expect("closed") && open.level() == Level::SECOND);
        assert!(text().starts_with("{\"format\":3,") && text().ends_with("\"level\":2}\n"), "{}", text());
        let read = DataDirectory::read(folder.path()).expect("read").expect("there");
        assert_eq!((read.level(), read.member), (Level::SECOND, Some(member())));
        let newer = text().replace("\"level\":2", "\"level\":99");
        fs::write(folder.path().join(FILE), newer).expect("file");
        let refused = DataDirectory::read(folder.path()).expect_err("a newer level").to_string();
        assert!(
            refused.contains("raised it to level 99") && refused.contains("install the newer release"),
            "{refused}"
        );
    }

    #[test]
    fn root_writes_nothing_into_another_users_directory() {
        let folder = tempfile::tempdir().expect("folder");
        assert!(check_user(folder.path()).is_ok() && check_user(&folder.path().join("new")).is_ok());
        // The folder of any other user than root is foreign to root already.
        if rustix::process::geteuid().is_root() {
            std::os::unix::fs::chown(folder.path(), Some(65_534), None).expect("given away");
        }
        let owner = fs::metadata(folder.path()).expect("folder").uid();
        let refused = check_owner(folder.path(), true).expect_err("refused").to_string();
        assert!(refused.contains(&format!("sudo -u '#{owner}'")), "{refused}");
        assert!(check_owner(folder.path(), false).is_ok() && check_owner(&folder.path().join("new"), true).is_ok());
        assert_eq!(check_user(folder.path()).is_err(), rustix::process::geteuid().is_root());
    }

    #[test]
    fn incomplete_or_unsupported_data_directory_is_refused() {
        let folder = tempfile::tempdir().expect("folder");
        let read = || DataDirectory::read(folder.path()).map_err(|error| error.to_string());
        assert_eq!(read(), Ok(None));
        fs::create_dir(folder.path().join("log")).expect("log");
        assert!(read().expect_err("a log alone").contains("no node.json"));
        for format in [0, 2, 3] {
            fs::write(folder.path().join(FILE), format!("{{\"format\":{format},\"shards\":8}}")).expect("file");
            assert!(read().expect_err("format").contains(&format!("format {format}")));
        }
    }
}
