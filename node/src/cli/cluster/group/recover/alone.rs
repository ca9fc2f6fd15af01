//! Recovers a node that runs alone after its log has lost its end, or after a restore: it continues with the rest.
//!
//! Its groups are rebuilt like those of a cluster that has lost nodes, because the same numbers must not be assigned again:
//! clients know UIDs from the lost end of the log.

use std::{collections::BTreeSet, path::Path};

use anyhow::{Context, bail};
use securanet_gateway::model::GroupId;
use securanet_raft::recover::{Consent, groups_on_disk, survey};

use super::{Recover, check_consent, open_stopped, print_losses, write};
use crate::{
    cluster::membership::{DataDirectory, check_user},
    config::Config,
};

pub(super) async fn recover(config_file: &Path, config: &Config, arguments: &Recover) -> anyhow::Result<()> {
    let data = config.data_directory.as_deref().context("a gateway has no data: run this on a store")?;
    check_user(data)?;
    let made = DataDirectory::read(data)?.with_context(|| format!("{}: there is no data", data.display()))?;
    if let Some(member) = made.member {
        bail!(
            "{} belongs to node {} of a cluster: restore [cluster] in the configuration",
            data.display(),
            member.node
        );
    }
    let stores = open_stopped(data, config)?;
    let lost_writes = stores.lost_writes();
    if lost_writes.is_none() && !arguments.restored {
        bail!(
            "this node runs alone and its log is complete: there is nothing to recover; nothing was changed. After a restore \
             from a backup, add --restored"
        );
    }
    let mut holdings = survey(&stores, groups_on_disk(&stores)?)?;
    // A group without members has never had an entry, or has lost all of them: it starts anew.
    holdings.retain(|holding| !holding.members.is_empty());
    if holdings.first().is_none_or(|first| first.group != GroupId::DIRECTORY) {
        bail!("{}: the directory group is lost; nothing was changed. Restore a backup", data.display());
    }
    let consent_to = |group| Consent { group, lost: BTreeSet::new(), accept_lost_blobs: false };
    let consents: Vec<Consent> = holdings.iter().map(|holding| consent_to(holding.group)).collect();
    print_losses(&holdings, &consents, &BTreeSet::new(), lost_writes);
    // A restore has lost its changes already.
    if lost_writes.is_some() {
        check_consent(arguments.consent.as_deref(), "")?;
    }
    write(&stores, &consents, made.shards).await?;
    println!("The node continues without the lost changes. Start it:");
    println!("  securanet run --config {}", config_file.display());
    println!("Recent changes of accounts may be lost: check `securanet account list`.");
    Ok(())
}
