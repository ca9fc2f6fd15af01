//! Search filters: their text (RFC 4515) and their encoding (RFC 4511 4.5.1.7).
//!
//! Filters with values from users are built as values, never as text, so nothing needs to be escaped.

use super::{Malformed, ber};

/// Nesting of a filter.
pub(super) const DEPTH_MAX: usize = 32;

/// A filter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Filter {
    /// `(&...)`
    And(Vec<Filter>),
    /// `(|...)`
    Or(Vec<Filter>),
    /// `(!...)`
    Not(Box<Filter>),
    /// `(attribute=value)` and the like.
    Compare(Comparison, String, Vec<u8>),
    /// `(attribute=*)`
    Present(String),
    /// `(attribute=first*middle*last)`: at least two parts, of which the first and the last may be empty.
    Substrings(String, Vec<Vec<u8>>),
    /// `(attribute:dn:rule:=value)`
    Extensible {
        /// Empty: all that support the rule.
        attribute: String,
        /// Whether the attributes of the DN count too.
        in_dn: bool,
        /// Empty: equality.
        rule: String,
        /// The value.
        value: Vec<u8>,
    },
}

/// A comparison; its number is its tag.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Comparison {
    /// `=`
    Equal = 0xa3,
    /// `>=`
    AtLeast = 0xa5,
    /// `<=`
    AtMost = 0xa6,
    /// `~=`
    Approximate = 0xa8,
}

impl Filter {
    /// `(attribute=value)`
    #[must_use]
    pub fn equal(attribute: &str, value: impl AsRef<[u8]>) -> Self {
        Self::Compare(Comparison::Equal, attribute.to_owned(), value.as_ref().to_vec())
    }

    /// `(attribute>=value)`
    #[must_use]
    pub fn at_least(attribute: &str, value: String) -> Self {
        Self::Compare(Comparison::AtLeast, attribute.to_owned(), value.into_bytes())
    }

    /// The filter that matches all entries.
    #[must_use]
    pub fn any() -> Self {
        Self::Present("objectClass".to_owned())
    }

    /// Parses a filter. As in `ldapsearch`, the outer parentheses may be missing, and white space may separate filters.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn parse(text: &str) -> Result<Self, Malformed> {
        let mut rest = text.trim();
        if !rest.starts_with('(') {
            return item(rest);
        }
        let filter = in_parentheses(&mut rest, DEPTH_MAX)?;
        if rest.is_empty() { Ok(filter) } else { Err(Malformed("text follows the closing parenthesis")) }
    }

    /// Its encoding.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let all = |tag, filters: &[Self]| ber::container(tag, &filters.iter().map(Self::encode).collect::<Vec<_>>());
        let unless_empty =
            |tag, content: &[u8]| if content.is_empty() { Vec::new() } else { ber::element(tag, content) };
        match self {
            Self::And(filters) => all(0xa0, filters),
            Self::Or(filters) => all(0xa1, filters),
            Self::Not(filter) => ber::element(0xa2, &filter.encode()),
            Self::Compare(how, attribute, value) => {
                ber::container(*how as u8, &[ber::string(attribute), ber::string(value)])
            }
            Self::Present(attribute) => ber::element(0x87, attribute.as_bytes()),
            Self::Substrings(attribute, parts) => {
                let tag = |at| 0x80 + u8::from(at > 0) + u8::from(at + 1 == parts.len());
                let parts: Vec<_> = parts.iter().enumerate().map(|(at, part)| unless_empty(tag(at), part)).collect();
                ber::container(0xa4, &[ber::string(attribute), ber::container(ber::SEQUENCE, &parts)])
            }
            Self::Extensible { attribute, in_dn, rule, value } => {
                let rule = unless_empty(0x81, rule.as_bytes());
                let attribute = unless_empty(0x82, attribute.as_bytes());
                let in_dn = unless_empty(0x84, if *in_dn { &[0xff] } else { &[] });
                ber::container(0xa9, &[rule, attribute, ber::element(0x83, value), in_dn])
            }
        }
    }
}

fn in_parentheses(rest: &mut &str, depth_left: usize) -> Result<Filter, Malformed> {
    const UNCLOSED: Malformed = Malformed("a closing parenthesis is missing");
    let depth_left = depth_left.checked_sub(1).ok_or(Malformed("it is nested too deeply"))?;
    *rest = rest.strip_prefix('(').ok_or(Malformed("an opening parenthesis is missing"))?;
    let filter = if let Some(operator @ (b'&' | b'|' | b'!')) = rest.bytes().next() {
        *rest = rest[1..].trim_start();
        let mut filters = Vec::new();
        while rest.starts_with('(') {
            filters.push(in_parentheses(rest, depth_left)?);
        }
        match (operator, filters.len()) {
            (b'&', 1..) => Filter::And(filters),
            (b'|', 1..) => Filter::Or(filters),
            (b'!', 1) => Filter::Not(Box::new(filters.remove(0))),
            _ => return Err(Malformed("& and | need at least one filter, ! exactly one")),
        }
    } else {
        let (text, behind) = rest.split_at(rest.find(')').ok_or(UNCLOSED)?);
        *rest = behind;
        item(text)?
    };
    *rest = rest.strip_prefix(')').ok_or(UNCLOSED)?.trim_start();
    Ok(filter)
}

fn item(text: &str) -> Result<Filter, Malformed> {
    let (left, value) = text.split_once('=').ok_or(Malformed("a comparison has no ="))?;
    let how = match left.bytes().last() {
        Some(b':') => return extensible(&left[..left.len() - 1], unescape(value)?),
        Some(b'>') => Comparison::AtLeast,
        Some(b'<') => Comparison::AtMost,
        Some(b'~') => Comparison::Approximate,
        _ if value.contains('*') && value.bytes().all(|byte| byte == b'*') => {
            return Ok(Filter::Present(attribute(left)?));
        }
        _ if value.contains('*') => {
            return Ok(Filter::Substrings(attribute(left)?, value.split('*').map(unescape).collect::<Result<_, _>>()?));
        }
        _ => return Ok(Filter::equal(&attribute(left)?, unescape(value)?)),
    };
    Ok(Filter::Compare(how, attribute(&left[..left.len() - 1])?, unescape(value)?))
}

fn extensible(left: &str, value: Vec<u8>) -> Result<Filter, Malformed> {
    let mut parts = left.split(':').peekable();
    let name = parts.next().filter(|name| !name.is_empty()).map(attribute).transpose()?;
    let in_dn = parts.next_if(|part| part.eq_ignore_ascii_case("dn")).is_some();
    let rule = parts.next().map(attribute).transpose()?;
    if parts.next().is_some() || (name.is_none() && rule.is_none()) {
        return Err(Malformed("an extensible match needs an attribute, a rule, or both"));
    }
    Ok(Filter::Extensible { attribute: name.unwrap_or_default(), in_dn, rule: rule.unwrap_or_default(), value })
}

/// Checks the name of an attribute (RFC 4512 2.5).
///
/// # Errors
/// [`Malformed`].
pub fn attribute(name: &str) -> Result<String, Malformed> {
    let is_valid = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.;".contains(&byte));
    is_valid
        .then(|| name.to_owned())
        .ok_or(Malformed("an attribute name has other characters than letters, digits, - and ."))
}

fn unescape(value: &str) -> Result<Vec<u8>, Malformed> {
    const ESCAPE: Malformed = Malformed(r"in a value, write ( as \28, ) as \29, * as \2a and \ as \5c");
    let mut bytes = value.bytes();
    let mut plain = Vec::new();
    while let Some(byte) = bytes.next() {
        let mut digit = || bytes.next().and_then(|digit| char::from(digit).to_digit(16)).ok_or(ESCAPE);
        plain.push(match byte {
            b'\\' => u8::try_from(digit()? * 16 + digit()?).map_err(|_| ESCAPE)?,
            b'(' | b')' | b'*' => return Err(ESCAPE),
            byte => byte,
        });
    }
    Ok(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(text: &str) -> Vec<u8> {
        Filter::parse(text).unwrap().encode()
    }

    #[test]
    fn each_kind_of_filter_is_encoded() {
        for (text, bytes) in [
            ("(a=b)", &b"\xa3\x06\x04\x01a\x04\x01b"[..]),
            ("a=\\2a", b"\xa3\x06\x04\x01a\x04\x01*"),
            ("(a>=1)", b"\xa5\x06\x04\x01a\x04\x011"),
            (" (& (a=*)\r\n (!(b=*)) ) ", b"\xa0\x08\x87\x01a\xa2\x03\x87\x01b"),
            ("(|(a=*))", b"\xa1\x03\x87\x01a"),
            ("(a=x*y*z)", b"\xa4\x0e\x04\x01a\x30\x09\x80\x01x\x81\x01y\x82\x01z"),
            ("(a=*y*)", b"\xa4\x08\x04\x01a\x30\x03\x81\x01y"),
            ("(a:1.2:=2)", b"\xa9\x0b\x81\x031.2\x82\x01a\x83\x012"),
            ("(a:dn:=2)", b"\xa9\x09\x82\x01a\x83\x012\x84\x01\xff"),
        ] {
            assert_eq!(encoded(text), bytes, "{text}");
        }
    }

    #[test]
    fn invalid_filter_is_refused() {
        let deep = format!("{}(a=b){}", "(!".repeat(100_000), ")".repeat(100_000));
        for text in ["", "()", "(a=b", "(a=b))", "(&)", "(!(a=b)(c=d))", "(a b=c)", "(a=\\2)", "(a=(b)", "(:=x)", &deep]
        {
            assert!(Filter::parse(text).is_err(), "{:.20}", text);
        }
    }
}
