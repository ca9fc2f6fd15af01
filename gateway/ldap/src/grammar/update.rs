//! The requests that change entries (RFC 4511 4.6 to 4.9), and their form in LDIF (RFC 2849).

use securanet_gateway::contacts::files::ldif::line;

use super::ber::{self, ENUMERATED, SEQUENCE, SET};

/// Attributes with their values.
pub type Attributes = Vec<(&'static str, Vec<String>)>;

/// A change to the entry with a DN.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Update {
    /// Adds it.
    Add(String, Attributes),
    /// Replaces attributes; one without values is removed.
    Replace(String, Attributes),
    /// Gives it another RDN.
    Rename(String, String),
    /// Deletes it.
    Delete(String),
}

impl Update {
    pub(super) fn encode(&self) -> Vec<u8> {
        let attribute = |(name, values): &(&str, Vec<String>)| {
            let values: Vec<_> = values.iter().map(ber::string).collect();
            ber::container(SEQUENCE, &[ber::string(name), ber::container(SET, &values)])
        };
        let replace = |one| ber::container(SEQUENCE, &[ber::number(ENUMERATED, 2), attribute(one)]);
        let with_list =
            |tag, dn, list: Vec<_>| ber::container(tag, &[ber::string(dn), ber::container(SEQUENCE, &list)]);
        match self {
            Self::Add(dn, attributes) => with_list(0x68, dn, attributes.iter().map(attribute).collect()),
            Self::Replace(dn, attributes) => with_list(0x66, dn, attributes.iter().map(replace).collect()),
            Self::Rename(dn, rdn) => ber::container(0x6c, &[ber::string(dn), ber::string(rdn), ber::boolean(true)]),
            Self::Delete(dn) => ber::element(0x4a, dn.as_bytes()),
        }
    }

    /// Its record for `ldifde` and `ldapmodify`.
    #[must_use]
    pub fn to_ldif(&self) -> String {
        let lines = |(name, values): &(&str, Vec<String>)| {
            values.iter().map(|value| line(name, value.as_bytes())).collect::<String>()
        };
        let (dn, kind, content) = match self {
            Self::Add(dn, attributes) => (dn, "add", attributes.iter().map(lines).collect()),
            Self::Replace(dn, attributes) => (
                dn,
                "modify",
                attributes.iter().map(|one| ["replace: ", one.0, "\n", &lines(one), "-\n"].concat()).collect(),
            ),
            Self::Rename(dn, rdn) => (dn, "modrdn", line("newrdn", rdn.as_bytes()) + "deleteoldrdn: 1\n"),
            Self::Delete(dn) => (dn, "delete", String::new()),
        };
        format!("{}changetype: {kind}\n{content}\n", line("dn", dn.as_bytes()))
    }
}
