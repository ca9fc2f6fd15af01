//! The requests that a client sends (RFC 4511 4.2, 4.5.1, 4.14.1).

use super::{
    ber::{self, ENUMERATED, INTEGER, SEQUENCE},
    control::Control,
    filter::Filter,
    update::Update,
};

/// The name of the extended request.
pub(crate) const START_TLS: &str = "1.3.6.1.4.1.1466.20037";

/// A request. No `Debug`: a bind has a password.
#[derive(Clone, Copy)]
pub enum Request<'a> {
    /// A simple bind with name and password.
    Bind(&'a str, &'a [u8]),
    /// A search.
    Search(&'a Search, &'a [Control]),
    /// StartTLS.
    StartTls,
    /// A change to an entry.
    Update(&'a Update),
}

/// A search.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Search {
    /// The DN at which it begins.
    pub base: String,
    /// Whether it includes all entries below the base, or only the base itself.
    pub is_subtree: bool,
    /// The entries to return.
    pub filter: Filter,
    /// The attributes to return.
    pub attributes: Vec<String>,
}

impl Search {
    /// Reads one entry.
    #[must_use]
    pub fn entry(dn: &str, attributes: &[&str]) -> Self {
        Self { is_subtree: false, ..Self::below(dn, Filter::any(), attributes) }
    }

    /// Searches a subtree.
    #[must_use]
    pub fn below(base: &str, filter: Filter, attributes: &[&str]) -> Self {
        let attributes = attributes.iter().map(|name| (*name).to_owned()).collect();
        Self { base: base.to_owned(), is_subtree: true, filter, attributes }
    }

    fn encode(&self) -> Vec<u8> {
        let attributes: Vec<_> = self.attributes.iter().map(ber::string).collect();
        let never_dereference = ber::number(ENUMERATED, 0);
        let no_limit = ber::number(INTEGER, 0);
        let fields = [
            ber::string(&self.base),
            ber::number(ENUMERATED, if self.is_subtree { 2 } else { 0 }),
            never_dereference,
            no_limit.clone(),
            no_limit,
            ber::boolean(false),
            self.filter.encode(),
            ber::container(SEQUENCE, &attributes),
        ];
        ber::container(0x63, &fields)
    }
}

impl Request<'_> {
    /// The message with this id.
    #[must_use]
    pub fn encode(self, id: i64) -> Vec<u8> {
        let mut fields = vec![ber::number(INTEGER, id)];
        match self {
            Self::Bind(name, password) => {
                let version = ber::number(INTEGER, 3);
                fields.push(ber::container(0x60, &[version, ber::string(name), ber::element(0x80, password)]));
            }
            Self::Search(search, controls) => {
                let controls: Vec<_> = controls.iter().map(Control::encode).collect();
                fields.push(search.encode());
                fields.extend((!controls.is_empty()).then(|| ber::container(0xa0, &controls)));
            }
            Self::StartTls => fields.push(ber::element(0x77, &ber::element(0x80, START_TLS.as_bytes()))),
            Self::Update(update) => fields.push(update.encode()),
        }
        ber::container(SEQUENCE, &fields)
    }
}
