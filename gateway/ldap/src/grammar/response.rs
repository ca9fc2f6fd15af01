//! The responses that a server sends (RFC 4511 4.1.9, 4.5.2).

use std::{fmt, str::FromStr};

use super::{
    Malformed,
    ber::{self, ENUMERATED, INTEGER, Reader, SEQUENCE, SET, STRING},
    control::Control,
};

/// Values in one entry. Each takes two bytes on the wire and 24 in memory.
const VALUES_MAX: usize = 250_000;
const ENTRY: u8 = 0x64;
const REFERENCE: u8 = 0x73;
/// The last responses to a bind, a search, an extended request, and the four kinds of changes.
const RESULTS: [u8; 7] = [0x61, 0x65, 0x78, 0x67, 0x69, 0x6b, 0x6d];
const CONTROLS: u8 = 0xa0;

/// A message of a server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Response {
    /// The id of the request; 0 for a notice of disconnection.
    pub id: i64,
    /// Its content.
    pub body: Body,
    /// Its known controls.
    pub controls: Vec<Control>,
}

/// The content of a response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Body {
    /// An entry that a search has found.
    Entry(RawEntry),
    /// A referral to another server.
    Reference,
    /// The end of a request: the tag of its kind, and the result.
    Done(u8, Outcome),
}

/// The result of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Outcome {
    /// RFC 4511 appendix A.
    pub code: i64,
    /// The diagnostic message.
    pub text: String,
}

impl Outcome {
    /// `success`
    pub const SUCCESS: i64 = 0;
    /// `noSuchObject`
    pub const NO_SUCH_OBJECT: i64 = 32;
    /// `invalidCredentials`
    pub const INVALID_CREDENTIALS: i64 = 49;
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text: String = self.text.chars().filter(|c| !c.is_control()).take(200).collect();
        write!(f, "LDAP result {} {:?}", self.code, text.trim())
    }
}

/// An entry as a server has sent it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RawEntry {
    /// Its DN.
    pub dn: String,
    /// Names and values of its attributes.
    pub attributes: Vec<(String, Vec<Vec<u8>>)>,
}

impl RawEntry {
    /// The values of an attribute.
    pub fn values<'e>(&'e self, name: &'e str) -> impl Iterator<Item = &'e [u8]> {
        let named = self.attributes.iter().filter(move |(other, _)| other.eq_ignore_ascii_case(name));
        named.flat_map(|(_, values)| values).map(Vec::as_slice)
    }

    /// Those that are UTF-8.
    pub fn texts<'e>(&'e self, name: &'e str) -> impl Iterator<Item = &'e str> {
        self.values(name).filter_map(|value| std::str::from_utf8(value).ok())
    }

    /// The first of them, parsed.
    #[must_use]
    pub fn get<T: FromStr>(&self, name: &str) -> Option<T> {
        self.texts(name).next()?.parse().ok()
    }
}

impl Response {
    /// Decodes one complete message.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn decode(message: &[u8]) -> Result<Self, Malformed> {
        let mut fields = Reader(message).inside(SEQUENCE)?;
        let id = fields.number(INTEGER)?;
        let body = match fields.peek() {
            Some(ENTRY) => Body::Entry(decode_entry(fields.inside(ENTRY)?)?),
            Some(REFERENCE) => fields.bytes(REFERENCE).map(|_| Body::Reference)?,
            Some(tag) if RESULTS.contains(&tag) => {
                let mut result = fields.inside(tag)?;
                let code = result.number(ENUMERATED)?;
                let _matched_dn = result.bytes(STRING)?;
                Body::Done(tag, Outcome { code, text: result.text()? })
            }
            _ => return Err(Malformed("a response has an unknown type")),
        };
        let mut encoded = if fields.peek() == Some(CONTROLS) { fields.inside(CONTROLS)? } else { Reader(&[]) };
        let mut controls = Vec::new();
        while encoded.peek().is_some() {
            controls.extend(Control::decode(&mut encoded)?);
        }
        Ok(Self { id, body, controls })
    }

    /// Its encoding.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let body = match &self.body {
            Body::Entry(entry) => encode_entry(entry),
            Body::Reference => ber::element(REFERENCE, &[]),
            Body::Done(tag, Outcome { code, text }) => {
                ber::container(*tag, &[ber::number(ENUMERATED, *code), ber::string(""), ber::string(text)])
            }
        };
        let controls: Vec<_> = self.controls.iter().map(Control::encode).collect();
        let controls = if controls.is_empty() { Vec::new() } else { ber::container(CONTROLS, &controls) };
        ber::container(SEQUENCE, &[ber::number(INTEGER, self.id), body, controls])
    }
}

fn decode_entry(mut fields: Reader<'_>) -> Result<RawEntry, Malformed> {
    let mut entry = RawEntry { dn: fields.text()?, attributes: Vec::new() };
    let mut attributes = fields.inside(SEQUENCE)?;
    let mut count = 0;
    while attributes.peek().is_some() {
        let mut attribute = attributes.inside(SEQUENCE)?;
        let name = attribute.text()?;
        let mut encoded = attribute.inside(SET)?;
        let mut values = Vec::new();
        while encoded.peek().is_some() && values.len() <= VALUES_MAX {
            values.push(encoded.bytes(STRING)?.to_vec());
        }
        count += values.len().max(1);
        if count > VALUES_MAX {
            return Err(Malformed("an entry has more than 250,000 values"));
        }
        entry.attributes.push((name, values));
    }
    Ok(entry)
}

fn encode_entry(entry: &RawEntry) -> Vec<u8> {
    let attribute = |(name, values): &(String, Vec<Vec<u8>>)| {
        let values: Vec<_> = values.iter().map(ber::string).collect();
        ber::container(SEQUENCE, &[ber::string(name), ber::container(SET, &values)])
    };
    let attributes: Vec<_> = entry.attributes.iter().map(attribute).collect();
    ber::container(ENTRY, &[ber::string(&entry.dn), ber::container(SEQUENCE, &attributes)])
}
