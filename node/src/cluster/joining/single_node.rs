//! Lets a store join a cluster that has run as a single node, as the package starts it, and has neither accounts nor mail.
//!
//! Its data is never deleted, because it may have domains, keys or contacts: it is moved to a folder in the data directory,
//! which is a complete data directory itself. Several files cannot be moved at once, so the folder has a temporary name until
//! it has all of them. While that name exists no node starts, and the next join continues the move.

use std::{
    fs::{self, File},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, bail, ensure};
use securanet_gateway::{
    clock,
    model::{GroupId, directory::Page, queries, screening},
};
use securanet_kv::rocks::make_directory;
use securanet_raft::{Groups, Settings, Stores};
use tokio::time::{sleep, timeout};

use crate::{
    cluster::{
        member::{query_local, query_local_directory},
        membership::{self, DataDirectory},
    },
    config::Config,
    store::damage,
};

/// The folder with the data of the single node.
const FOLDER: &str = "before-join";
/// Its name during the move.
const MOVING: &str = "before-join.moving";
/// What belongs to the single node, in the order of the move.
const PARTS: [&str; 6] = ["state", "log", "log.synced", "blob", crate::backup::FOLDER, membership::FILE];
/// Time to replay the log of a node that was killed, and then to close its databases.
const PATIENCE: Duration = Duration::from_secs(600);
/// Domains that the notice names.
const DOMAINS_MAX: u32 = 20;

/// The data of a single node that may join.
#[derive(Debug)]
pub(super) struct SingleNode {
    data: PathBuf,
    /// Its first domains; not known after an interrupted move.
    domains: Vec<String>,
}

/// Refuses a data directory of which a part was moved.
pub(in crate::cluster) fn check_not_moving(data: &Path) -> anyhow::Result<()> {
    let moving = data.join(MOVING);
    ensure!(
        !moving.exists(),
        "{}: a join was interrupted while it moved the data of this node here: run `securanet join` again, or move the content \
         back and delete the folder",
        moving.display()
    );
    Ok(())
}

/// Whether a data directory belongs to a member of a cluster.
pub(super) fn is_member(data: &Path) -> anyhow::Result<bool> {
    Ok(!data.join(MOVING).exists() && DataDirectory::read(data)?.is_some_and(|made| made.member.is_some()))
}

impl SingleNode {
    /// Checks that a store may join with its data directory; none if that is empty.
    pub(super) async fn inspect(config: &Config) -> anyhow::Result<Option<Self>> {
        let Some(data) = &config.data_directory else { return Ok(None) };
        if data.join(MOVING).exists() {
            return Ok(Some(Self { data: data.clone(), domains: Vec::new() }));
        }
        let place = data.display();
        let Some(made) = DataDirectory::read(data)? else { return Ok(None) };
        if let Some(member) = &made.member {
            bail!("{place}: node {} is a member of a cluster already; nothing was changed", member.node);
        }
        let content = Box::pin(Content::of_stopped(config, data, made.shards)).await?;
        if let Some(Mail { kind, remedy }) = content.mail {
            bail!(
                "{place}: it contains the mail of a single node ({kind}), which cannot join another cluster; nothing was changed. \
                 {remedy}, or make it the first node of a cluster with \
                 `securanet create-cluster`"
            );
        }
        check_one_file_system(data)?;
        Ok(Some(Self { data: data.clone(), domains: content.domains }))
    }

    /// Moves the data out of the way, durably. Returns a notice for the operator.
    pub(super) fn move_aside(self) -> anyhow::Result<String> {
        let folder = move_parts(&self.data)
            .with_context(|| format!("{}: cannot move the data of the single node", self.data.display()))?;
        let mut notice = format!(
            "The cluster does not take over the domains and settings that this node had. Its old data is in {}: delete that \
             folder if you do not need it",
            folder.display()
        );
        if !self.domains.is_empty() {
            notice = format!("{notice}. Its domains: {}", self.domains.join(", "));
        }
        Ok(notice)
    }
}

/// What a single node has stored.
struct Content {
    mail: Option<Mail>,
    domains: Vec<String>,
}

/// A kind of mail that prevents a join, and what the operator can do.
struct Mail {
    kind: &'static str,
    remedy: &'static str,
}

impl Mail {
    const ACCOUNTS: Self =
        Self { kind: "accounts", remedy: "Export its accounts and join with an empty data_directory" };
    const MAILBOXES: Self = Self { kind: "mailboxes", ..Self::ACCOUNTS };
    const REMOVED: Self = Self {
        kind: "removed accounts",
        remedy: "Run it without [cluster] and purge what `securanet account list --removed` shows (`securanet deleted purge`)",
    };
    const QUEUED: Self = Self {
        kind: "queued messages",
        remedy: "Run it without [cluster] until `securanet status` shows no waiting mail",
    };
    const QUARANTINED: Self = Self {
        kind: "quarantined messages",
        remedy: "Run it without [cluster] and empty its quarantine (`securanet quarantine`)",
    };
}

impl Content {
    /// Runs the groups for a moment: after a crash, accounts and mail may be only in the log.
    async fn of_stopped(config: &Config, data: &Path, shards: u32) -> anyhow::Result<Self> {
        let stores = damage::open_stores(data, config).context("stop this node first (`systemctl stop securanet`)")?;
        let settings = Settings::alone(config.hostname.to_string(), shards, Arc::new(clock::now));
        let groups = Groups::open(settings, &stores).await.context("the data of the single node cannot be read")?;
        let content = timeout(PATIENCE, Self::read(&groups, shards)).await;
        groups.shutdown().await?;
        drop(groups);
        timeout(PATIENCE, close(stores)).await.context("the databases were not closed in time")?;
        content.context("the log was not replayed in time")?
    }

    async fn read(groups: &Groups, shards: u32) -> anyhow::Result<Self> {
        groups.ready().await;
        let domains =
            query_local_directory(groups, queries::domains(Page { after: None, rows_max: DOMAINS_MAX })).await?;
        let domains = domains.iter().map(|domain| domain.name.to_string()).collect();
        Ok(Self { mail: mail(groups, shards).await?, domains })
    }
}

/// The first kind of mail that the groups have.
async fn mail(groups: &Groups, shards: u32) -> anyhow::Result<Option<Mail>> {
    if !query_local_directory(groups, queries::accounts(None, Page { after: None, rows_max: 1 })).await?.is_empty() {
        return Ok(Some(Mail::ACCOUNTS));
    }
    for shard in (1..=shards).map(GroupId::new) {
        if query_local(groups, shard, queries::totals()).await?.messages > 0 {
            return Ok(Some(Mail::MAILBOXES));
        }
        let retained = query_local(groups, shard, queries::retained()).await?;
        if retained.is_some_and(|retained| retained.deleted.plus(retained.removed).messages > 0) {
            return Ok(Some(Mail::REMOVED));
        }
        let local = query_local(groups, shard, queries::queue_depth()).await?;
        let outbound = query_local(groups, shard, queries::outbound_depth()).await?;
        if local.pending > 0 || local.held > 0 || outbound.items > 0 {
            return Ok(Some(Mail::QUEUED));
        }
    }
    let (quarantined, _next) = query_local(groups, screening::GROUP, queries::quarantine_page(0)).await?;
    Ok((!quarantined.is_empty()).then_some(Mail::QUARANTINED))
}

/// Returns when the last task of the groups has released the databases: an open one must not be moved.
async fn close(stores: Stores) {
    let databases = [stores.log.clone(), stores.state.clone(), stores.blob.clone()];
    drop(stores);
    while databases.iter().any(|database| Arc::strong_count(database) > 1) {
        sleep(Duration::from_millis(10)).await;
    }
}

/// Refuses mount points, which cannot be renamed.
fn check_one_file_system(data: &Path) -> anyhow::Result<()> {
    let device = fs::metadata(data).with_context(|| data.display().to_string())?.dev();
    for part in PARTS.map(|part| data.join(part)) {
        ensure!(
            !fs::metadata(&part).is_ok_and(|found| found.dev() != device),
            "{}: it is on another file system and cannot be moved; nothing was changed. Join with an empty data_directory",
            part.display()
        );
    }
    Ok(())
}

/// Moves the parts that are still there; returns their folder.
fn move_parts(data: &Path) -> anyhow::Result<PathBuf> {
    let moving = data.join(MOVING);
    make_directory(&moving)?;
    sync(data)?;
    for part in PARTS {
        if data.join(part).try_exists()? {
            ensure!(!moving.join(part).try_exists()?, "there is another {part} in {MOVING}");
            fs::rename(data.join(part), moving.join(part))?;
        }
    }
    sync(&moving)?;
    sync(data)?;
    let mut folder = data.join(FOLDER);
    let mut number = 1;
    while folder.try_exists()? {
        number += 1;
        folder = data.join(format!("{FOLDER}-{number}"));
    }
    fs::rename(&moving, &folder)?;
    sync(data)?;
    Ok(folder)
}

fn sync(folder: &Path) -> std::io::Result<()> {
    File::open(folder)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn move_continues_after_a_crash_at_each_step_and_overwrites_nothing() {
        for moved in 0..=PARTS.len() {
            let folder = tempfile::tempdir().expect("folder");
            let file = folder.path().join("node.toml");
            fs::write(&file, "data_directory = \"data\"\n").expect("file");
            let config = Config::load(&file).expect("a valid file");
            let data = folder.path().join("data");
            fs::create_dir_all(data.join(MOVING)).expect("folder");
            fs::create_dir(data.join(FOLDER)).expect("the folder of an earlier join");
            for (at, part) in PARTS.into_iter().enumerate() {
                let place = if at < moved { data.join(MOVING) } else { data.clone() };
                fs::write(place.join(part), part).expect("file");
            }
            let refused = DataDirectory::open(&data, &config).expect_err("no node starts").to_string();
            assert!(refused.contains("a join was interrupted"), "{refused}");

            let single = SingleNode::inspect(&config).await.expect("it may join").expect("it has data");
            assert!(single.move_aside().expect("moved").contains("before-join-2"));
            for part in PARTS {
                assert_eq!(fs::read_to_string(data.join("before-join-2").join(part)).expect("moved"), part);
            }
            assert!(SingleNode::inspect(&config).await.expect("it may join").is_none(), "the directory is empty");
        }
    }
}
