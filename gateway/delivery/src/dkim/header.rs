//! Parser for the header of a message that is being signed: its fields and the domain of its author.

use securanet_gateway::model::DomainName;
use securanet_text::mime::{address::addresses, field};

/// A field: its name, and its value with folding and the final CRLF.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Field<'h> {
    pub(super) name: &'h [u8],
    pub(super) value: &'h [u8],
}

/// The fields of a header, in order; invalid lines are skipped.
pub(super) fn fields(header: &[u8]) -> Vec<Field<'_>> {
    field::fields(header).filter_map(|field| field.split()).map(|(name, value)| Field { name, value }).collect()
}

/// The domain of the mailboxes in the From field; `None` without a mailbox, or with mailboxes of several domains, for
/// which no domain can sign (RFC 7489 6.6.1).
pub(super) fn author_domain(header: &[u8]) -> Option<DomainName> {
    let is_from = |field: &&Field<'_>| field.name.eq_ignore_ascii_case(b"from");
    let parsed_fields = fields(header);
    let mut from = parsed_fields.iter().filter(is_from);
    let one = from.next()?;
    let another = from.next();
    if another.is_some() {
        return None;
    }
    // The start and the end of a group have no host.
    let hosts = addresses(one.value).into_iter().filter_map(|address| address.host);
    let mut domains = hosts.map(|host| DomainName::parse(std::str::from_utf8(&host).ok()?).ok());
    let first = domains.next()??;
    domains.all(|domain| domain.as_ref() == Some(&first)).then_some(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_read_with_their_folding() {
        let header = b" stray\r\nFrom : a\r\n b\r\nno field\r\nX:\r\nTo:c";
        let expect = [(&b"From"[..], &b" a\r\n b\r\n"[..]), (b"X", b"\r\n"), (b"To", b"c")];
        assert_eq!(fields(header), expect.map(|(name, value)| Field { name, value }));
        assert_eq!(fields(b""), []);
    }

    #[test]
    fn the_author_is_one_domain_or_none() {
        let author = |header: &str| author_domain(header.as_bytes()).map(|domain| domain.to_string());
        let cases = [
            ("From: Ann <ann@Example.ORG>\r\n", Some("example.org")),
            ("Subject: x\r\nfrom:\r\n ann@bücher.example (x@y)\r\n", Some("xn--bcher-kva.example")),
            ("From: a@example.org, b@EXAMPLE.org\r\nSender: c@example.net\r\n", Some("example.org")),
            ("From: \"x@example.net\" <a@example.org>\r\n", Some("example.org")),
            ("From: a@example.org, b@example.net\r\n", None),
            ("From: a@example.org\r\nFrom: b@example.org\r\n", None),
            ("From: nobody\r\n", None),
            ("To: a@example.org\r\n", None),
        ];
        for (header, domain) in cases {
            assert_eq!(author(header).as_deref(), domain, "{header:?}");
        }
    }
}
