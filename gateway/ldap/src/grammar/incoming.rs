//! The requests of a client as a server reads them (RFC 4511 4.2 to 4.12).

use securanet_gateway::login::encoding;
use zeroize::Zeroizing;

use super::{
    Malformed,
    ber::{BOOLEAN, ENUMERATED, INTEGER, Reader, SEQUENCE, STRING},
    control::Control,
    filter::{Comparison, DEPTH_MAX, Filter},
};

/// Filters in a filter, and parts of a substring filter; each is tested for each entry.
const FILTERS_MAX: usize = 200;
/// Attributes that a search may name.
const ATTRIBUTES_MAX: usize = 500;
const CONTROLS: u8 = 0xa0;

/// A message of a client. No `Debug`: a bind has a password.
pub struct Message {
    /// Its id.
    pub id: i64,
    /// Its request.
    pub operation: Operation,
    /// Size and cookie of its paging control.
    pub paging: Option<(i64, Vec<u8>)>,
    /// Whether it has another control that is critical.
    pub has_unsupported_control: bool,
}

/// A request.
pub enum Operation {
    /// Version, name, and the password of a simple bind; none for SASL.
    Bind(i64, String, Option<Zeroizing<Vec<u8>>>),
    /// The end of the session.
    Unbind,
    /// A search; `None` if it exceeds a limit.
    Search(Option<Box<SearchRequest>>),
    /// It has no response.
    Abandon,
    /// An extended request with this name.
    Extended(String),
    /// A change or a comparison, with the tag of its response.
    Other(u8),
}

/// The entries that a search includes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    /// The base.
    Base,
    /// Those directly below it.
    OneLevel,
    /// The base and all below it.
    Subtree,
}

/// A search.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SearchRequest {
    /// The DN at which it begins.
    pub base: String,
    /// Its scope.
    pub scope: Scope,
    /// Entries; 0: the client sets no limit.
    pub size_limit: i64,
    /// Seconds; 0: the client sets no limit.
    pub time_limit: i64,
    /// Whether attributes are returned without values.
    pub is_types_only: bool,
    /// The entries to return.
    pub filter: Filter,
    /// The attributes to return; empty: all.
    pub attributes: Vec<String>,
}

const TOO_COMPLEX: Malformed = Malformed("the search is too complex");

impl Message {
    /// Decodes one complete message.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn decode(message: &[u8]) -> Result<Self, Malformed> {
        let mut fields = Reader(message).inside(SEQUENCE)?;
        let id = fields.number(INTEGER)?;
        let tag = fields.peek().unwrap_or(0);
        let mut request = fields.inside(tag)?;
        let operation = match tag {
            0x60 => {
                let version = request.number(INTEGER)?;
                let name = encoding::text(request.bytes(STRING)?).into_owned();
                Operation::Bind(
                    version,
                    name,
                    request.bytes(0x80).ok().map(|password| Zeroizing::new(password.to_vec())),
                )
            }
            0x42 => Operation::Unbind,
            0x50 => Operation::Abandon,
            0x63 => match search(request) {
                Err(TOO_COMPLEX) => Operation::Search(None),
                search => Operation::Search(Some(Box::new(search?))),
            },
            0x77 => Operation::Extended(String::from_utf8_lossy(request.bytes(0x80)?).into_owned()),
            0x4a => Operation::Other(0x6b),
            0x66 | 0x68 | 0x6c | 0x6e => Operation::Other(tag + 1),
            _ => return Err(Malformed("a request has an unknown type")),
        };
        let mut message = Self { id, operation, paging: None, has_unsupported_control: false };
        let mut controls = if fields.peek() == Some(CONTROLS) { fields.inside(CONTROLS)? } else { Reader(&[]) };
        while controls.peek().is_some() {
            let mut head = { controls }.inside(SEQUENCE)?;
            let is_critical = head.bytes(STRING).and_then(|_| head.bytes(BOOLEAN)).is_ok_and(|value| value != [0]);
            match Control::decode(&mut controls)? {
                Some(Control::Paging { size, cookie }) => message.paging = Some((size, cookie)),
                _ => message.has_unsupported_control |= is_critical,
            }
        }
        Ok(message)
    }
}

fn search(mut fields: Reader<'_>) -> Result<SearchRequest, Malformed> {
    let base = fields.text()?;
    let scope = match fields.number(ENUMERATED)? {
        0 => Scope::Base,
        1 => Scope::OneLevel,
        _ => Scope::Subtree,
    };
    let _aliases = fields.number(ENUMERATED)?;
    let size_limit = fields.number(INTEGER)?;
    let time_limit = fields.number(INTEGER)?;
    let is_types_only = fields.bytes(BOOLEAN)? != [0];
    let filter = filter(&mut fields, DEPTH_MAX, &mut { FILTERS_MAX })?;
    let mut names = fields.inside(SEQUENCE)?;
    let mut attributes = Vec::new();
    while names.peek().is_some() {
        attributes.push(names.text()?);
    }
    if attributes.len() > ATTRIBUTES_MAX {
        return Err(TOO_COMPLEX);
    }
    Ok(SearchRequest { base, scope, size_limit, time_limit, is_types_only, filter, attributes })
}

fn filter(outer: &mut Reader<'_>, depth_left: usize, count_left: &mut usize) -> Result<Filter, Malformed> {
    let depth_left = depth_left.checked_sub(1).ok_or(TOO_COMPLEX)?;
    *count_left = count_left.checked_sub(1).ok_or(TOO_COMPLEX)?;
    let tag = outer.peek().unwrap_or(0);
    let mut inner = outer.inside(tag)?;
    let comparisons = [Comparison::Equal, Comparison::AtLeast, Comparison::AtMost, Comparison::Approximate];
    Ok(match (tag, comparisons.into_iter().find(|how| *how as u8 == tag)) {
        (_, Some(how)) => Filter::Compare(how, inner.text()?, inner.bytes(STRING)?.to_vec()),
        (0xa0 | 0xa1, _) => {
            let mut filters = Vec::new();
            while inner.peek().is_some() {
                filters.push(filter(&mut inner, depth_left, count_left)?);
            }
            if tag == 0xa0 { Filter::And(filters) } else { Filter::Or(filters) }
        }
        (0xa2, _) => Filter::Not(Box::new(filter(&mut inner, depth_left, count_left)?)),
        (0x87, _) => Filter::Present(String::from_utf8_lossy(inner.0).into_owned()),
        (0xa4, _) => Filter::Substrings(inner.text()?, substrings(inner.inside(SEQUENCE)?, count_left)?),
        (0xa9, _) => {
            let mut optional = |tag| String::from_utf8_lossy(inner.bytes(tag).unwrap_or_default()).into_owned();
            let rule = optional(0x81);
            let attribute = optional(0x82);
            let value = inner.bytes(0x83)?.to_vec();
            Filter::Extensible { attribute, in_dn: inner.bytes(0x84).is_ok_and(|flag| flag != [0]), rule, value }
        }
        _ => return Err(Malformed("a filter has an unknown type")),
    })
}

fn substrings(mut encoded: Reader<'_>, count_left: &mut usize) -> Result<Vec<Vec<u8>>, Malformed> {
    let mut parts = vec![encoded.bytes(0x80).unwrap_or_default().to_vec()];
    while let Ok(part) = encoded.bytes(0x81) {
        *count_left = count_left.checked_sub(1).ok_or(TOO_COMPLEX)?;
        parts.extend((!part.is_empty()).then(|| part.to_vec()));
    }
    parts.push(encoded.bytes(0x82).unwrap_or_default().to_vec());
    Ok(parts)
}
