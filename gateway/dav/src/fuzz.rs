//! Fuzz targets for the parsers of this crate. Each must not panic, and checks what it accepts.

use securanet_gateway::{
    contacts::{Index, vcard::VCard},
    model::AccountId,
};

use crate::{
    filter::Filter,
    path::Resource,
    properties::Wanted,
    xml::{self, CARDDAV},
};

const CARD: &str = "BEGIN:VCARD\r\nVERSION:4.0\r\nFN:Zoë Li\r\nN:Li;Zoë;M;;\r\nTEL;TYPE=cell:tel:+1\r\nEND:VCARD\r\n";

/// The body of a request: its names can be written back, and its needles exclude no card that its filter matches.
pub fn fuzz_body(data: &[u8]) {
    let Ok(root) = xml::parse(data) else { return };
    let written = format!("<a {}>{}</a>", xml::PREFIXES, root.name.around(""));
    assert!(
        root.name.space.contains("www.w3.org") || root.name.space.len() > 20 || xml::parse(written.as_bytes()).is_ok()
    );
    drop(Wanted::of(crate::habits::Program::Other, &root));
    if let (Some(Ok(filter)), Ok(card)) = (root.child(CARDDAV, "filter").map(Filter::of), VCard::parse(CARD)) {
        let index = Index::of(&card.contact());
        assert!(
            !filter.matches(&card)
                || filter.needles().is_none_or(|needles| needles.iter().any(|needle| needle.is_in(&index)))
        );
    }
}

/// A path: it names the same resource after a round trip.
pub fn fuzz_path(data: &[u8]) {
    let account = AccountId::new(7);
    if let Some(resource) = Resource::parse(&String::from_utf8_lossy(data), account) {
        assert_eq!(Resource::parse(&resource.href(account), account), Some(resource));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mutate(input: &str, target: fn(&[u8])) {
        for at in 0..input.len() {
            target(&input.as_bytes()[..at]);
            for byte in *b"<>/&;:'% l\xff" {
                target(&[&input.as_bytes()[..at], &[byte], &input.as_bytes()[at + 1..]].concat());
            }
        }
    }

    #[test]
    fn changed_requests_are_refused_or_read() {
        for (name, text) in [("N", "i;Z"), ("TEL", "el:+1"), ("FN", "e l")] {
            let query = format!(
                "<q xmlns='{CARDDAV}' xmlns:d='DAV:'><d:prop><address-data version='3.0'/></d:prop><filter test='anyof'>\
                 <prop-filter name='{name}'><text-match>{text}</text-match></prop-filter></filter></q>"
            );
            mutate(&query, fuzz_body);
        }
        mutate("https://h/dav/addressbooks/7/b%C3%A9/a%2F%20.vcf", fuzz_path);
    }
}
