//! The syntax of an SPF record (RFC 7208 4.5, 4.6, 12).

use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use super::{Verdict, macros::MacroString};

const VERSION: &[u8] = b"v=spf1";

/// Prefix lengths for IPv4 and IPv6.
pub(super) type Prefixes = (u8, u8);

/// A missing domain is that of the record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Mechanism {
    All,
    Include(MacroString),
    A(Option<MacroString>, Prefixes),
    Mx(Option<MacroString>, Prefixes),
    Ptr(Option<MacroString>),
    Network(IpNet),
    Exists(MacroString),
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Record {
    pub(super) directives: Vec<(Verdict, Mechanism)>,
    pub(super) redirect: Option<MacroString>,
    pub(super) explanation: Option<MacroString>,
}

/// The terms, if a TXT record is an SPF record.
pub(super) fn terms_of(text: &[u8]) -> Option<&[u8]> {
    let (version, terms) = text.split_at_checked(VERSION.len())?;
    (version.eq_ignore_ascii_case(VERSION) && matches!(terms, [] | [b' ', ..])).then_some(terms)
}

impl Record {
    /// `None` if any term is invalid.
    pub(super) fn parse(terms: &[u8]) -> Option<Self> {
        let mut record = Self::default();
        for term in std::str::from_utf8(terms).ok()?.split(' ').filter(|term| !term.is_empty()) {
            match term.split_once('=').filter(|(name, _)| is_modifier_name(name)) {
                Some((name, value)) => record.add_modifier(name, value)?,
                None => record.directives.push(directive(term)?),
            }
        }
        Some(record)
    }

    fn add_modifier(&mut self, name: &str, value: &str) -> Option<()> {
        let place = match name.to_ascii_lowercase().as_str() {
            "redirect" => &mut self.redirect,
            "exp" => &mut self.explanation,
            _ => return MacroString::parse(value).map(drop),
        };
        place.replace(MacroString::parse_domain(value)?).is_none().then_some(())
    }
}

fn is_modifier_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

fn directive(term: &str) -> Option<(Verdict, Mechanism)> {
    let verdict = match term.chars().next()? {
        '-' => Verdict::Fail,
        '~' => Verdict::SoftFail,
        '?' => Verdict::Neutral,
        _ => Verdict::Pass,
    };
    let term = term.strip_prefix(['+', '-', '~', '?']).unwrap_or(term);
    let (name, rest) = term.split_at(term.find([':', '/']).unwrap_or(term.len()));
    let mechanism = match name.to_ascii_lowercase().as_str() {
        "all" if rest.is_empty() => Mechanism::All,
        "include" => Mechanism::Include(domain(rest).ok()??),
        "exists" => Mechanism::Exists(domain(rest).ok()??),
        "ptr" => Mechanism::Ptr(domain(rest).ok()?),
        kind @ ("a" | "mx") => {
            let (rest, six) = without_prefix(rest, "//", 128)?;
            let (rest, four) = without_prefix(rest, "/", 32)?;
            (if kind == "a" { Mechanism::A } else { Mechanism::Mx })(domain(rest).ok()?, (four, six))
        }
        "ip4" => {
            let (address, length) = without_prefix(rest.strip_prefix(':')?, "/", 32)?;
            Mechanism::Network(Ipv4Net::new(address.parse().ok()?, length).ok()?.into())
        }
        "ip6" => {
            let (address, length) = without_prefix(rest.strip_prefix(':')?, "/", 128)?;
            Mechanism::Network(Ipv6Net::new(address.parse().ok()?, length).ok()?.into())
        }
        _ => return None,
    };
    Some((verdict, mechanism))
}

/// The optional domain after the name of a mechanism.
fn domain(text: &str) -> Result<Option<MacroString>, ()> {
    if text.is_empty() {
        return Ok(None);
    }
    text.strip_prefix(':').and_then(MacroString::parse_domain).map(Some).ok_or(())
}

/// Splits a prefix length from the end; without one it is `max`.
fn without_prefix<'t>(text: &'t str, mark: &str, max: u8) -> Option<(&'t str, u8)> {
    let is_number = |digits: &str| !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    let Some((rest, digits)) = text.rsplit_once(mark).filter(|(_, digits)| is_number(digits)) else {
        return Some((text, max));
    };
    let length = digits.parse().ok().filter(|length| *length <= max)?;
    (digits == "0" || !digits.starts_with('0')).then_some((rest, length))
}
