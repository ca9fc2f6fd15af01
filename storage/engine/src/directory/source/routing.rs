//! Addresses in a domain that is shared with Exchange: where their mail goes, and which senders a list accepts.

use securanet_model::{
    Address,
    directory::{Destinations, Resolution},
    limits::ALIAS_DEPTH_MAX,
    policy::Scope,
    source::{Admission, MailSender, RecipientRule, Restriction, Source, VERIFY_RECIPIENTS},
};

use super::{
    super::{
        accounts, addresses, aliases, domains, policies,
        resolve::{self, ALWAYS_ACCEPTED},
    },
    relations,
    rows::{self, Kind, Mailbox, Owner},
    senders::SenderCheck,
    sources,
};
use crate::{EngineError, tx::ReadView};

/// Outlook writes an X500 address as this and the encoded name.
const ENCAPSULATED: &str = "imceaex-";

/// The address that a recipient stands for: without a second name of its domain, and not encapsulated.
pub(in super::super) fn real_address(view: &ReadView<'_>, address: &Address) -> Result<Address, EngineError> {
    let domain = match rows::second_name(view, address.domain())? {
        Some(domain) if domains::get(view, address.domain())?.is_none() => domain,
        _ => address.domain().clone(),
    };
    if let Some(name) = legacy_name(&address.local_canonical())
        && domains::get(view, &domain)?.is_some()
        && let Some(target) = view.get_record::<Address>(&rows::of_text(view, Kind::LegacyName, &name))?
        && domains::get(view, target.domain())?.is_some()
    {
        return Ok(target);
    }
    Ok(Address::new(address.local(), domain).unwrap_or_else(|_| address.clone()))
}

/// Decodes `imceaex-_o=corp_ou=first+20group_cn=ann`: `_` is a slash, and `+` precedes a byte in hexadecimal.
fn legacy_name(local: &str) -> Option<String> {
    let mut encoded = local.strip_prefix(ENCAPSULATED)?.bytes();
    let mut name = Vec::new();
    while let Some(byte) = encoded.next() {
        let mut digit = || char::from(encoded.next()?).to_digit(16);
        name.push(match byte {
            b'_' => b'/',
            b'+' => u8::try_from(digit()? * 16 + digit()?).ok()?,
            byte => byte,
        });
    }
    // Exchange encodes Latin-1, other programs UTF-8.
    let text =
        String::from_utf8(name).unwrap_or_else(|error| error.as_bytes().iter().copied().map(char::from).collect());
    Some(text.to_lowercase())
}

/// Whether mail for a [`real_address`] is relayed to Exchange as it is.
pub(in super::super) fn is_relayed(view: &ReadView<'_>, address: &Address) -> Result<bool, EngineError> {
    Ok(!matches!(placement(view, address)?, Placement::Here))
}

enum Placement {
    Here,
    Listed(Owner),
    /// Unknown, and to be verified at the Exchange behind this route.
    Unlisted(String),
}

fn placement(view: &ReadView<'_>, address: &Address) -> Result<Placement, EngineError> {
    if let Some(found) = addresses::find(view, address)? {
        let owner = rows::owner(view, &found.address)?.filter(|owner| owner.mailbox != Mailbox::Here);
        return Ok(owner.map_or(Placement::Here, Placement::Listed));
    }
    let Some(domain) = domains::get(view, address.domain())? else { return Ok(Placement::Here) };
    let is_known = domain.catch_all.is_some() || ALWAYS_ACCEPTED.contains(&address.local_canonical().as_str());
    let verifies = policies::effective(view, VERIFY_RECIPIENTS, Scope::Domain(domain.id))?;
    if is_known || verifies.is_none_or(|(value, _)| value != "true") {
        return Ok(Placement::Here);
    }
    let route = sources::all(view)?.into_iter().find_map(|source| source.exchange.route);
    Ok(route.map_or(Placement::Here, Placement::Unlisted))
}

/// For each address on Exchange, the route of its source among `sources`.
pub(super) fn routes(
    view: &ReadView<'_>,
    wanted: &[Address],
    sources: &[Source],
) -> Result<Vec<Option<String>>, EngineError> {
    if sources.is_empty() {
        return Ok(vec![None; wanted.len()]);
    }
    let route = |address| {
        Ok(match placement(view, address)? {
            Placement::Here => None,
            Placement::Listed(owner) => route_of(sources, &owner).cloned(),
            Placement::Unlisted(_) => sources.iter().find_map(|source| source.exchange.route.clone()),
        })
    };
    wanted.iter().map(route).collect()
}

/// Like [`routes`], with the trusted route of each source that has one.
pub(super) fn routes_of_submitted(view: &ReadView<'_>, wanted: &[Address]) -> Result<Vec<Option<String>>, EngineError> {
    let mut all = sources::all(view)?;
    for source in &mut all {
        if let (Some(route), Some(trusted)) = (&mut source.exchange.route, sources::trusted_route(view, &source.name)?)
        {
            *route = trusted;
        }
    }
    routes(view, wanted, &all)
}

fn route_of<'s>(sources: &'s [Source], owner: &Owner) -> Option<&'s String> {
    sources.iter().find(|source| source.name == owner.source)?.exchange.route.as_ref()
}

pub(super) fn admission(view: &ReadView<'_>, address: &Address, sender: &MailSender) -> Result<Admission, EngineError> {
    let address = real_address(view, address)?;
    let authenticated = sender.address.as_ref().filter(|_| sender.is_authenticated);
    let rule = match placement(view, &address)? {
        Placement::Listed(Owner { mailbox: Mailbox::Moving, .. }) => RecipientRule::Moving,
        Placement::Listed(owner) => RecipientRule::Elsewhere(owner.source, owner.entry),
        Placement::Unlisted(route) => RecipientRule::Unlisted(route),
        Placement::Here if ALWAYS_ACCEPTED.contains(&address.local_canonical().as_str()) => RecipientRule::Normal,
        Placement::Here if accepts(view, address.clone(), authenticated)? => return expand(view, &address, sender),
        Placement::Here => RecipientRule::SenderRefused,
    };
    Ok(rule.into())
}

/// The admission of an address whose recipients may have rules of their own, or may be deferred.
fn expand(view: &ReadView<'_>, address: &Address, sender: &MailSender) -> Result<Admission, EngineError> {
    let check = SenderCheck::new(view, sender)?;
    let expansion = resolve::for_sender(view, address, check.as_ref())?;
    Ok(match expansion.resolution {
        Resolution::Local(found) if has_unreachable_target(view, &found)? => RecipientRule::Moving.into(),
        Resolution::Local(found) => {
            Admission { rule: RecipientRule::Normal, remaining: expansion.is_partial.then_some(found) }
        }
        Resolution::Unknown | Resolution::Suspended if expansion.is_partial => RecipientRule::SenderRefused.into(),
        Resolution::Unknown | Resolution::Suspended | Resolution::Foreign | Resolution::TooMany(_) => {
            RecipientRule::Normal.into()
        }
    })
}

/// Whether a target is deferred and has no Exchange in whose queue its copy could wait.
fn has_unreachable_target(view: &ReadView<'_>, found: &Destinations) -> Result<bool, EngineError> {
    for target in &found.onward {
        if let Some(owner) = rows::owner(view, &target.address)?.filter(|owner| owner.mailbox == Mailbox::Moving)
            && route_of(&sources::all(view)?, &owner).is_none()
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether the list behind an address and its aliases accepts a sender.
fn accepts(view: &ReadView<'_>, mut address: Address, sender: Option<&Address>) -> Result<bool, EngineError> {
    for _ in 0..=ALIAS_DEPTH_MAX {
        let Some(found) = addresses::find(view, &address)? else { return Ok(true) };
        address = found.address;
        let Some(alias) = aliases::get(view, &address)? else { break };
        address = alias.target;
    }
    for restriction in relations::restrictions(view, &address)? {
        if !sender.map_or(Ok(false), |sender| meets(view, sender, &restriction))? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn meets(view: &ReadView<'_>, sender: &Address, restriction: &Restriction) -> Result<bool, EngineError> {
    let Some(permitted) = &restriction.senders else { return Ok(true) };
    let account = accounts::by_address(view, sender)?.map(|account| account.id);
    for address in permitted {
        if address == sender {
            return Ok(true);
        }
        if let Resolution::Local(found) = resolve::resolve(view, address)?
            && (found.accounts.iter().any(|member| Some(member.account) == account)
                || found.onward.iter().any(|member| member.address == *sender))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encapsulated_address_is_decoded() {
        for (local, name) in [
            ("imceaex-_o=corp_ou=first+20group+20+28x+29_cn=a+2eb", Some("/o=corp/ou=first group (x)/cn=a.b")),
            ("imceaex-_cn=a+5fb+41", Some("/cn=a_ba")),
            ("imceaex-_cn=m+fcller", Some("/cn=müller")),
            ("imceaex-_cn=m+c3+bcller", Some("/cn=müller")),
            ("imceaex-_cn=+2", None),
            ("imceaex-_cn=+zz", None),
            ("ann", None),
        ] {
            assert_eq!(legacy_name(local).as_deref(), name, "{local}");
        }
    }
}
