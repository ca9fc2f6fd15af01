//! The placement in which an account belongs, and the shard of a new account or of an address that forwards.
//!
//! The account's own policy decides first, then a rule of its source, then the policy of its domain or of the cluster.

use securanet_model::{
    AccountId, DomainId, GroupId, SiteName,
    directory::DirectoryRefusal,
    nodes::home_site,
    placement::{PlacementName, active_sites, shard_among},
    policy::{ACCOUNT_PLACEMENT, Scope},
    source::{EntryId, SourceName},
};

use super::{
    super::{Failure, accounts, cluster, nodes, policies, source},
    rows::{self, ShardInUse},
    rules::{self, Ruling},
};
use crate::{EngineError, tx::ReadView};

/// What decides about the shard of a new account, besides policies.
#[derive(Clone, Copy)]
pub(in super::super) enum Origin<'c> {
    /// Nothing.
    Operator,
    /// The site that is to be the home of its shard.
    Site(&'c SiteName),
    /// Its entry in a source.
    Entry(&'c SourceName, &'c EntryId),
}

/// An open shard of the placement in which a new account belongs.
pub(in super::super) fn of_new_account(
    view: &ReadView<'_>,
    id: AccountId,
    domain: DomainId,
    origin: Origin<'_>,
) -> Result<GroupId, Failure> {
    if rows::head(view)?.is_none() {
        let shards = cluster::get(view)?.ok_or(DirectoryRefusal::NotInitialised)?.shards;
        return Ok(match origin {
            Origin::Site(site) => accounts::one_of(id, &nodes::shards_at_home(view, shards, site)?),
            Origin::Operator | Origin::Entry(..) => accounts::initial_shard(id, shards),
        });
    }
    let ruling = match origin {
        Origin::Entry(source, entry) => rules::ruling(view, source, entry)?,
        Origin::Operator | Origin::Site(_) => Ruling::NoRule,
    };
    let name = match ruling {
        Ruling::Placed(name) => name,
        Ruling::NoRule => of_domain(view, domain)?,
        Ruling::Unknown => {
            let why = "its source has rules for placements, and the entry's distinguished name is not known or not \
                       valid; the next synchronisation tries again";
            return Err(nodes::invalid(why).into());
        }
    };
    let mut shards = rows::shards_in_use(view, &name)?;
    shards.retain(|shard| shard.is_open);
    if shards.is_empty() {
        return Err(DirectoryRefusal::Invalid(format!(
            "placement {name} has no open shard: try again when `securanet shard list` shows one; `securanet status` \
             says what is missing"
        ))
        .into());
    }
    let numbers = match origin {
        Origin::Site(site) => at_home(view, &name, &shards, site)?,
        Origin::Operator | Origin::Entry(..) => shards.iter().map(|shard| shard.group.get()).collect(),
    };
    Ok(accounts::one_of(id, &numbers))
}

/// A site at which no shard can be at home is refused before anything else about a new account, as long as no layout is
/// stored: replies are replicated, so their order of precedence cannot change.
pub(in super::super) fn check_home(view: &ReadView<'_>, shards: u32, site: &SiteName) -> Result<(), Failure> {
    if rows::head(view)?.is_none() {
        nodes::shards_at_home(view, shards, site)?;
    }
    Ok(())
}

fn at_home(
    view: &ReadView<'_>,
    name: &PlacementName,
    shards: &[ShardInUse],
    site: &SiteName,
) -> Result<Vec<u32>, Failure> {
    let nodes = if shards.iter().any(|shard| shard.home.is_none()) { nodes::all(view)? } else { Vec::new() };
    let sites = active_sites(&nodes);
    let mut numbers = Vec::new();
    let mut homes = std::collections::BTreeSet::new();
    for shard in shards {
        let stored = shard.home.as_ref().map(SiteName::as_str);
        let home = stored.or_else(|| home_site(shard.group, sites.iter().map(|site| site.as_str())));
        homes.extend(home);
        numbers.extend((home == Some(site.as_str())).then_some(shard.group.get()));
    }
    if !numbers.is_empty() {
        return Ok(numbers);
    }
    let homes = if homes.is_empty() { "none".to_owned() } else { Vec::from_iter(homes).join(", ") };
    Err(DirectoryRefusal::Invalid(format!(
        "no shard is at home in site {site}: the homes of the open shards of placement {name} are {homes}"
    ))
    .into())
}

/// The shard that queues what an alias or a list forwards; none while a restricted placement has no shard.
pub(in super::super) fn of_forwarder(
    view: &ReadView<'_>,
    domain: DomainId,
    hash: u64,
    first_shards: u32,
) -> Result<Option<GroupId>, EngineError> {
    let name = of_domain(view, domain)?;
    if !name.is_default() && rows::placement(view, &name)?.is_some_and(|placement| placement.is_restricted) {
        return Ok(shard_among(rows::shards_in_use(view, &name)?.iter().map(|shard| shard.group), hash));
    }
    Ok(Some(accounts::initial_shard(AccountId::new(hash), first_shards)))
}

/// The placement in which an account belongs. While that cannot be known, it is the one where the account is.
pub(super) fn wanted(view: &ReadView<'_>, id: AccountId) -> Result<Option<PlacementName>, EngineError> {
    let Some(account) = accounts::get(view, id)? else { return Ok(None) };
    if let Some(own) = policies::own(view, ACCOUNT_PLACEMENT, Scope::Account(id))? {
        return parse(&own).map(Some);
    }
    let ruling = match source::link_of(view, id)? {
        Some(link) => rules::ruling(view, &link.source, &link.entry)?,
        None => Ruling::NoRule,
    };
    Ok(Some(match ruling {
        Ruling::Placed(name) => name,
        Ruling::NoRule => of_domain(view, account.domain)?,
        Ruling::Unknown => {
            let missing = || EngineError::Inconsistent(format!("the shard of account {id} is not in the layout"));
            rows::shard(view, account.group)?.ok_or_else(missing)?.placement
        }
    }))
}

fn of_domain(view: &ReadView<'_>, domain: DomainId) -> Result<PlacementName, EngineError> {
    let value = policies::effective(view, ACCOUNT_PLACEMENT, Scope::Domain(domain))?;
    value.map_or_else(|| Ok(PlacementName::default()), |(name, _)| parse(&name))
}

fn parse(name: &str) -> Result<PlacementName, EngineError> {
    name.parse().map_err(|error| EngineError::Inconsistent(format!("policy {ACCOUNT_PLACEMENT}: {error}")))
}
