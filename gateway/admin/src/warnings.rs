//! The part of the status about settings that an operator should change, although mail flows.
//!
//! Warnings are apart from problems, so that a script which waits for a healthy cluster does not wait for them.

use std::{collections::BTreeSet, net::IpAddr, time::Duration};

use securanet_gateway::{
    model::{Freshness, StoreError},
    store::client::StoreClient,
};
use serde::Serialize;
use utoipa::ToSchema;

use crate::{
    BackupStatus, CapacityStatus, NodeStatus,
    deleted::usage::DeletedUsage,
    postmasters::{self, RoleAddress},
};

/// The status must also work while the directory group does not.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Warnings about role addresses, and addresses in one warning.
const SHOWN_MAX: usize = 3;

/// Status of a node, with warnings about the settings of its cluster.
#[derive(Serialize, ToSchema)]
pub(crate) struct Status {
    #[serde(flatten)]
    pub(crate) node: NodeStatus,
    #[serde(flatten)]
    pub(crate) review: Review,
    /// The backups of the cluster.
    pub(crate) backup: Option<BackupStatus>,
    /// Fill ratios, links, placements and moves.
    pub(crate) capacity: Option<CapacityStatus>,
}

/// What the directory says about the settings.
#[derive(Serialize, ToSchema)]
pub(crate) struct Review {
    /// Settings that should be changed, although mail flows; each with its remedy.
    pub(crate) warnings: Vec<String>,
    /// The recipients of `postmaster` and `abuse` of each domain; null if they could not be read, which is a warning.
    postmasters: Option<Vec<RoleAddress>>,
    /// Recoverable mail; null while an upgrade is incomplete, or if it could not be read, which is a warning.
    deleted: Option<DeletedUsage>,
}

impl Review {
    pub(crate) async fn read(client: &StoreClient) -> Self {
        let (hiding, postmasters, deleted) = tokio::join!(
            in_time(client.hiding_addresses()),
            in_time(postmasters::all(client, Freshness::Any)),
            in_time(DeletedUsage::read(client))
        );
        let mut warnings = match hiding {
            Ok(addresses) => Vec::from_iter(hidden_clients(&addresses)),
            Err(why) => vec![format!("it is not known whether client addresses are hidden: {why}")],
        };
        match &postmasters {
            Ok(addresses) => warnings.extend(distinct(addresses.iter().filter_map(|one| one.problem.as_deref()))),
            Err(why) => warnings.push(format!("the recipients of postmaster and abuse are not known: {why}")),
        }
        if let Err(why) = &deleted {
            warnings.push(format!("the size of deleted mail is not known: {why}"));
        }
        Self { warnings, postmasters: postmasters.ok(), deleted: deleted.ok().flatten() }
    }
}

async fn in_time<T>(read: impl Future<Output = Result<T, StoreError>>) -> Result<T, String> {
    match tokio::time::timeout(TIMEOUT, read).await {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err(format!("reading the directory group took more than {} s", TIMEOUT.as_secs())),
    }
}

fn hidden_clients(addresses: &[IpAddr]) -> Option<String> {
    let shown: Vec<String> = addresses.iter().take(SHOWN_MAX).map(IpAddr::to_string).collect();
    (!shown.is_empty()).then(|| {
        format!(
            "client addresses seem hidden, so SPF and DMARC actions are off: a gateway gets mail of other domains only from \
             private or trusted addresses, such as {}; preserve client addresses at the load balancer, or use the PROXY \
             protocol; add your own devices to the policy filter.exempt_networks",
            shown.join(", ")
        )
    })
}

/// The first few different texts about role addresses, and the number of the others.
fn distinct<'t>(texts: impl Iterator<Item = &'t str>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let different: Vec<&str> = texts.filter(|text| seen.insert(*text)).collect();
    let more = different.len().saturating_sub(SHOWN_MAX);
    let rest = (more > 0).then(|| format!("{more} more about postmaster and abuse: see `securanet status --all`"));
    different.into_iter().take(SHOWN_MAX).map(str::to_owned).chain(rest).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_about_many_domains_are_few() {
        assert_eq!(distinct(std::iter::repeat_n("choose", 2000)), ["choose"]);
        let texts: Vec<String> = (0..1000).map(|number| format!("d{number}")).collect();
        assert_eq!(
            distinct(texts.iter().map(String::as_str)),
            ["d0", "d1", "d2", "997 more about postmaster and abuse: see `securanet status --all`"]
        );
    }
}
