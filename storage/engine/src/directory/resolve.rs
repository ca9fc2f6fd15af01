//! Resolution of an address to the recipients of its mail.
//!
//! The first match in this order is used:
//!
//! 1. the address itself: account, alias or list;
//! 2. its base: `user` for `user+folder`, with the folder where policy allows it;
//! 3. the domain's catch-all;
//! 4. for `postmaster` and `abuse` (RFC 5321 4.5.1, RFC 2142), the cluster's postmaster.
//!
//! Before that, second names of domains and `IMCEAEX-` addresses are replaced, and an address on Exchange resolves to
//! itself as a [`ForwardingTarget`] ([`source::routing`]).
//!
//! The cluster's postmaster is the target of `postmaster@` the oldest domain, or else the oldest active account. Mail
//! for `postmaster` and `abuse` is also sent there when the matching account is suspended: these two addresses are
//! accepted as long as the cluster has an active account.
//!
//! Aliases pass on the folder of a subaddress, because an alias is another address of its account. Lists and
//! forwardings do not.
//!
//! A remote target is an [`ForwardingTarget`]. Its forwarder is the innermost list on the way to it, or without a list the last
//! alias or account. An account with a forwarding and no local copy is not a recipient itself. A suspended account does
//! not forward.
//!
//! An address has at most [`GROUP_MEMBERS_MAX`] accounts and remote addresses, in at most [`ALIAS_DEPTH_MAX`] levels.
//! Aliases on the way do not count as members, so a list can have ten thousand of them. Commands enforce these limits
//! ([`super::check`]) but do not follow catch-alls: a remote member whose domain has become local leads to the target
//! of its catch-all. When a limit is exceeded, the result is [`Resolution::TooMany`] with the address where it
//! happened. A partial result would accept mail for members who never get it.

use std::{collections::BTreeSet, ops::ControlFlow};

use securanet_kv::Direction;
use securanet_model::{
    AccountId, Address, GroupId, TenantId,
    directory::{Account, AccountStatus, Destinations, Domain, ForwardingTarget, LocalRecipient, Resolution},
    limits::{ALIAS_DEPTH_MAX, GROUP_MEMBERS_MAX},
};

use super::{
    accounts,
    addresses::{self, AddressRow, Found},
    aliases, cluster, domains, forwardings, lists, placement, policies,
    source::{self, senders::SenderCheck},
};
use crate::{EngineError, keys::Table, tx::ReadView};

/// Maximum number of addresses visited by one query. Commands allow a list as many references as members, each with a
/// chain of aliases. More means damaged data, which must not keep a query running.
const STEPS_MAX: usize = GROUP_MEMBERS_MAX * (ALIAS_DEPTH_MAX + 1);

/// Local parts that are always accepted in local domains.
pub(super) const ALWAYS_ACCEPTED: [&str; 2] = ["postmaster", "abuse"];

/// Resolution of an address to the recipients of its mail.
pub(super) fn resolve(view: &ReadView<'_>, address: &Address) -> Result<Resolution, EngineError> {
    let address = &source::routing::real_address(view, address)?;
    let Some(domain) = domains::get(view, address.domain())? else { return Ok(Resolution::Foreign) };
    if source::routing::is_relayed(view, address)? {
        return Walk::new(view).relay(address);
    }
    let own = resolve_own(view, &domain, address)?;
    let nobody = matches!(own, Resolution::Unknown | Resolution::Suspended);
    if !nobody || !ALWAYS_ACCEPTED.contains(&address.local_canonical().as_str()) {
        return Ok(own);
    }
    match postmaster(view)? {
        found @ (Resolution::Local(_) | Resolution::TooMany(_)) => Ok(found),
        _ => Ok(own),
    }
}

/// The recipients of mail for `postmaster` without a domain.
pub(super) fn postmaster(view: &ReadView<'_>) -> Result<Resolution, EngineError> {
    if let Some(domain) = oldest_domain(view)?
        && let Ok(address) = Address::new(ALWAYS_ACCEPTED[0], domain.name.clone())
        && let found @ (Resolution::Local(_) | Resolution::TooMany(_)) = resolve_own(view, &domain, &address)?
    {
        return Ok(found);
    }
    match accounts::oldest_active(view)? {
        Some(account) => Ok(Resolution::Local(vec![recipient(view, account, None, None)?].into())),
        None => Ok(Resolution::Unknown),
    }
}

/// The recipients of one sender's mail.
pub(super) struct Expansion {
    pub(super) resolution: Resolution,
    /// Whether an entry was left out because it does not accept the sender.
    pub(super) is_partial: bool,
}

/// Resolves an address that is not on Exchange, without the entries that refuse the sender.
pub(super) fn for_sender(
    view: &ReadView<'_>,
    address: &Address,
    check: Option<&SenderCheck<'_>>,
) -> Result<Expansion, EngineError> {
    let mut walk = Walk { check, ..Walk::new(view) };
    let resolution = match domains::get(view, address.domain())? {
        Some(domain) => walk_from(&mut walk, &domain, address)?,
        None => Resolution::Foreign,
    };
    Ok(Expansion { resolution, is_partial: walk.is_partial })
}

fn resolve_own(view: &ReadView<'_>, domain: &Domain, address: &Address) -> Result<Resolution, EngineError> {
    walk_from(&mut Walk::new(view), domain, address)
}

fn walk_from(walk: &mut Walk<'_>, domain: &Domain, address: &Address) -> Result<Resolution, EngineError> {
    let view = walk.view;
    let mut found = addresses::find(view, address)?;
    if let (None, Some(catch_all)) = (&found, &domain.catch_all) {
        found = addresses::find(view, catch_all)?;
    }
    let Some(found) = found else { return Ok(Resolution::Unknown) };
    let start = found.address.clone();
    match walk.follow(found, Path { at: Some(start), ..Path::default() }) {
        Ok(()) => Ok(walk.resolution()),
        Err(Stop::TooMany(at)) => Ok(Resolution::TooMany(at)),
        Err(Stop::Engine(error)) => Err(error),
    }
}

fn oldest_domain(view: &ReadView<'_>) -> Result<Option<Domain>, EngineError> {
    let mut oldest = None;
    view.visit_records(&view.key(Table::Domain).range(), Direction::Forward, |_, domain: Domain| {
        oldest = Some(domain);
        Ok(ControlFlow::Break(()))
    })?;
    Ok(oldest)
}

/// The reason why a walk was aborted.
enum Stop {
    /// The targets of this address exceed a limit.
    TooMany(Address),
    Engine(EngineError),
}

impl From<EngineError> for Stop {
    fn from(error: EngineError) -> Self {
        Self::Engine(error)
    }
}

/// The path on which a walk reached an address.
#[derive(Clone, Default)]
struct Path {
    depth: usize,
    /// The list, alias or account that led here; at the start, the address itself.
    at: Option<Address>,
    /// The subaddress, passed on by aliases.
    folder: Option<String>,
    /// The forwarder: the last list, or without one the last alias or account.
    by: Option<Sender>,
    through_list: bool,
    /// The owner of the last list that has one.
    list_owner: Option<Address>,
}

/// A local address that forwards mail, and the group that queues it.
#[derive(Clone)]
struct Sender {
    address: Address,
    tenant: TenantId,
    /// None while the restricted placement of its domain has no shard.
    group: Option<GroupId>,
}

/// Collects the accounts and remote addresses that an address leads to, each once, in the order of the lists.
struct Walk<'a> {
    view: &'a ReadView<'a>,
    seen: BTreeSet<String>,
    found: Destinations,
    suspended: bool,
    steps: usize,
    check: Option<&'a SenderCheck<'a>>,
    is_partial: bool,
}

impl<'a> Walk<'a> {
    fn new(view: &'a ReadView<'a>) -> Self {
        Self {
            view,
            seen: BTreeSet::new(),
            found: Destinations::default(),
            suspended: false,
            steps: 0,
            check: None,
            is_partial: false,
        }
    }

    /// Follows an address. Its own subaddress has priority over one passed on by aliases.
    fn follow(&mut self, found: Found, path: Path) -> Result<(), Stop> {
        if !self.is_new(&found.address, &path)? {
            return Ok(());
        }
        if let Some(check) = self.check
            && !check.is_accepted_by(&found.address)?
        {
            self.is_partial = true;
            return Ok(());
        }
        let folder = found.folder.clone().or_else(|| path.folder.clone());
        let path = Path { folder, ..path };
        match found.row {
            AddressRow::Account(id) => self.account(id, path),
            AddressRow::Alias => self.alias(&found, path),
            AddressRow::List => self.list(&found, path),
            AddressRow::Elsewhere => Ok(self.add_elsewhere(&found.address, path)?),
        }
    }

    /// The resolution of an address on Exchange.
    fn relay(mut self, address: &Address) -> Result<Resolution, EngineError> {
        self.add_elsewhere(address, Path::default())?;
        Ok(self.resolution())
    }

    fn add_elsewhere(&mut self, address: &Address, path: Path) -> Result<(), EngineError> {
        let by = if path.by.is_some() { path.by.clone() } else { self.sender(address)? };
        self.add_target(address, &Path { by, ..path });
        Ok(())
    }

    /// Whether an address is visited for the first time; an error when a limit is exceeded.
    fn is_new(&mut self, address: &Address, path: &Path) -> Result<bool, Stop> {
        self.steps += 1;
        if !self.seen.insert(address.canonical()) {
            return Ok(false);
        }
        let places = self.found.accounts.len() + self.found.onward.len();
        if path.depth > ALIAS_DEPTH_MAX || self.steps > STEPS_MAX || places >= GROUP_MEMBERS_MAX {
            return Err(Stop::TooMany(path.at.clone().unwrap_or_else(|| address.clone())));
        }
        Ok(true)
    }

    fn account(&mut self, id: AccountId, path: Path) -> Result<(), Stop> {
        let account = accounts::get(self.view, id)?;
        let account =
            account.ok_or_else(|| EngineError::Inconsistent(format!("account {id} has an address but no row")))?;
        let link = source::link_of(self.view, id)?;
        if link.as_ref().is_some_and(|link| link.is_on_exchange) {
            return Ok(self.add_elsewhere(&account.address, path)?);
        }
        if account.status != AccountStatus::Active || !source::receives_mail(self.view, &account, link.as_ref())? {
            self.suspended = true;
            return Ok(());
        }
        let forwarding = forwardings::get(self.view, id)?;
        if forwarding.as_ref().is_none_or(|forwarding| forwarding.keep) {
            let folder = path.folder.clone();
            let local = recipient(self.view, account.clone(), folder, path.list_owner.clone())?;
            self.found.accounts.push(local);
        }
        let Some(forwarding) = forwarding else { return Ok(()) };
        // After a list, the list stays the forwarder: its mail to the forwarding addresses of members has the list's
        // owner as sender.
        let at = Some(account.address.clone());
        let own = Sender { address: account.address, tenant: account.tenant, group: Some(account.group) };
        let by = if path.through_list { path.by.clone() } else { Some(own) };
        let path = Path { folder: None, at, by, ..path };
        self.all(&forwarding.to, &path)
    }

    fn alias(&mut self, found: &Found, path: Path) -> Result<(), Stop> {
        let Some(alias) = aliases::get(self.view, &found.address)? else { return Ok(()) };
        let by = if path.through_list { path.by.clone() } else { self.sender(&found.address)? };
        self.all(&[alias.target], &Path { at: Some(alias.address), by, ..path })
    }

    fn list(&mut self, found: &Found, path: Path) -> Result<(), Stop> {
        let Some(list) = lists::get(self.view, &found.address)? else { return Ok(()) };
        let by = self.sender(&found.address)?;
        let list_owner = list.owner.or(path.list_owner);
        let at = Some(list.address);
        self.all(&list.members, &Path { depth: path.depth, folder: None, at, by, through_list: true, list_owner })
    }

    fn all(&mut self, targets: &[Address], path: &Path) -> Result<(), Stop> {
        let path = Path { depth: path.depth + 1, ..path.clone() };
        for target in targets {
            if let Some(found) = addresses::find(self.view, target)? {
                self.follow(found, path.clone())?;
                continue;
            }
            match domains::get(self.view, target.domain())? {
                None => self.send_on(target, &path)?,
                // The address was remote when it was set; its domain has become local since.
                Some(domain) => {
                    let catch_all = domain.catch_all.map(|address| addresses::find(self.view, &address)).transpose()?;
                    if let Some(found) = catch_all.flatten() {
                        self.follow(found, path.clone())?;
                    }
                }
            }
        }
        Ok(())
    }

    fn send_on(&mut self, target: &Address, path: &Path) -> Result<(), Stop> {
        if self.is_new(target, path)? {
            self.add_target(target, path);
        }
        Ok(())
    }

    fn add_target(&mut self, target: &Address, path: &Path) {
        let Some(by) = path.by.clone() else { return };
        // The directory group has no queue: gateways defer such mail.
        let group = by.group.unwrap_or(GroupId::DIRECTORY);
        self.found.onward.push(ForwardingTarget {
            address: target.clone(),
            by: by.address,
            tenant: by.tenant,
            group,
            through_list: path.list_owner.is_some(),
            list_owner: path.list_owner.clone(),
        });
    }

    /// An alias or a list as forwarder. It has no shard of its own, so a hash of its address chooses one, within
    /// the placement of its domain if that is restricted.
    fn sender(&self, address: &Address) -> Result<Option<Sender>, EngineError> {
        let domain = domains::get(self.view, address.domain())?;
        let cluster = cluster::get(self.view)?;
        let (Some(domain), Some(cluster)) = (domain, cluster) else { return Ok(None) };
        // FNV-1a: the same on each replica and in each release.
        let hash = address
            .canonical()
            .bytes()
            .fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3));
        let group = placement::choice::of_forwarder(self.view, domain.id, hash, cluster.shards)?;
        Ok(Some(Sender { address: address.clone(), tenant: domain.tenant, group }))
    }

    fn resolution(&mut self) -> Resolution {
        let nobody = self.found.accounts.is_empty() && self.found.onward.is_empty();
        match (nobody, self.suspended) {
            (false, _) => Resolution::Local(std::mem::take(&mut self.found)),
            (true, true) => Resolution::Suspended,
            (true, false) => Resolution::Unknown,
        }
    }
}

fn recipient(
    view: &ReadView<'_>,
    account: Account,
    folder: Option<String>,
    list_owner: Option<Address>,
) -> Result<LocalRecipient, EngineError> {
    let folder = match folder {
        Some(folder) if policies::is_true(view, "smtp.subaddress_folder", &account)? => Some(folder),
        _ => None,
    };
    Ok(LocalRecipient {
        account: account.id,
        tenant: account.tenant,
        domain: account.domain,
        group: account.group,
        epoch: account.epoch,
        address: account.address,
        folder,
        list_owner,
    })
}
