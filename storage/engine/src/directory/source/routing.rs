//! Addresses in a domain that is shared with Exchange: where their mail goes, and which senders a list accepts.

use securanet_model::{
    Address,
    directory::Resolution,
    limits::ALIAS_DEPTH_MAX,
    policy::Scope,
    source::{RecipientRule, Restriction, Source, VERIFY_RECIPIENTS},
};

use super::{
    super::{
        accounts, addresses, aliases, domains, policies,
        resolve::{self, ALWAYS_ACCEPTED},
    },
    relations,
    rows::{self, Kind, Mailbox, Owner},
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

pub(super) fn routes(view: &ReadView<'_>, wanted: &[Address]) -> Result<Vec<Option<String>>, EngineError> {
    let sources = sources::all(view)?;
    if sources.is_empty() {
        return Ok(vec![None; wanted.len()]);
    }
    let route_of = |owner: Owner| {
        let source = sources.iter().find(|source: &&Source| source.name == owner.source)?;
        source.exchange.route.clone()
    };
    let route = |address| {
        Ok(match placement(view, address)? {
            Placement::Here => None,
            Placement::Listed(owner) => route_of(owner),
            Placement::Unlisted(route) => Some(route),
        })
    };
    wanted.iter().map(route).collect()
}

pub(super) fn rule(
    view: &ReadView<'_>,
    address: &Address,
    sender: Option<&Address>,
) -> Result<RecipientRule, EngineError> {
    let address = real_address(view, address)?;
    Ok(match placement(view, &address)? {
        Placement::Listed(Owner { mailbox: Mailbox::Moving, .. }) => RecipientRule::Moving,
        Placement::Listed(owner) => RecipientRule::Elsewhere(owner.source, owner.entry),
        Placement::Unlisted(route) => RecipientRule::Unlisted(route),
        Placement::Here if accepts(view, address, sender)? => RecipientRule::Normal,
        Placement::Here => RecipientRule::SenderRefused,
    })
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
