//! Cards as texts: their limits, their fields, and changed ones.

mod files;
mod versions;

use super::*;
use crate::contacts::{Contact, Field};

/// A card with lines that are separated by `|`.
fn card(version: &str, lines: &str) -> String {
    format!("BEGIN:VCARD\r\nVERSION:{version}\r\n{}\r\nEND:VCARD\r\n", lines.replace('|', "\r\n"))
}

/// The unfolded lines between `VERSION` and `END`, separated by `|`, without those that begin with one of these texts.
fn content(text: &str, without: &[&str]) -> String {
    let unfolded = text.replace("\r\n ", "");
    let lines = unfolded.lines().skip(2).filter(|line| *line != "END:VCARD");
    lines.filter(|line| !without.iter().any(|start| line.starts_with(start))).collect::<Vec<_>>().join("|")
}

fn contact(version: &str, lines: &str) -> Contact {
    VCard::parse(&card(version, lines)).unwrap().contact()
}

#[test]
fn text_must_be_exactly_one_card() {
    let one = card("3.0", "FN:a");
    let many = card("3.0", &"X-A:b|".repeat(2000));
    for text in ["", "FN:a", &one[..30], &one.repeat(2), &one.replace("VCARD", "VCALENDAR"), &many] {
        assert!(VCard::parse(text).is_err(), "{text:.40}");
    }
}

#[test]
fn preferred_address_is_the_first() {
    for (version, lines) in [
        ("2.1", "EMAIL;INTERNET:b@x|EMAIL;PREF;INTERNET:a@x|EMAIL:c@x"),
        ("3.0", "EMAIL:b@x|item1.EMAIL;type=INTERNET;type=pref:a@x|EMAIL:c@x"),
        ("3.0", "EMAIL;TYPE=pref:b@x|EMAIL:c@x|EMAIL;PREF=1:a@x"),
        ("4.0", "EMAIL:c@x|EMAIL;PREF=10:b@x|EMAIL;PREF=2:a@x"),
    ] {
        assert!(contact(version, lines).all(Field::Email).eq(["a@x", "b@x", "c@x"]), "{lines}");
    }
}

#[test]
fn postal_fields_are_those_of_one_address() {
    for (lines, expected) in [
        ("ADR;TYPE=home,pref:;;Lane 1;Bonn;;53111;|ADR;TYPE=work:;;;Ulm;;;Germany", "Ulm|Germany"),
        ("ADR:;;Lane 1;Bonn;;;|ADR;TYPE=pref:;;;Ulm;;89073;", "Ulm|89073"),
        ("ADR;TYPE=work:;;;;;;|ADR;TYPE=home:;;Lane 1;Bonn;;;", "Lane 1|Bonn"),
    ] {
        let contact = contact("3.0", lines);
        let fields = [Field::Street, Field::City, Field::Region, Field::PostalCode, Field::Country];
        assert_eq!(fields.iter().flat_map(|field| contact.all(*field)).collect::<Vec<_>>().join("|"), expected);
    }
}

/// A change of this text makes each client load the company address list again.
#[test]
fn contact_is_written_as_in_the_previous_release() {
    let mut contact = Contact::default();
    contact.add(Field::Name, "Zoë, Li");
    contact.add(Field::Url, "https://x.example/a,b;c");
    contact.add(Field::Note, &format!("{}\nb", "a".repeat(69)));
    contact.add(Field::City, "Köln");
    contact.add(Field::Mobile, "+1");
    contact.photo = Some(vec![0xff, 0xd8, 0xff]);
    let lines = format!(
        "UID:u|FN;CHARSET=UTF-8:Zoë\\, Li|URL:https://x.example/a,b;c|NOTE:{}| \\nb|N;CHARSET=UTF-8:Zoë\\, Li;;;;|\
         ADR;TYPE=WORK;CHARSET=UTF-8:;;;Köln;;;|TEL;TYPE=CELL:+1|PHOTO;ENCODING=b;TYPE=JPEG:/9j/",
        "a".repeat(69)
    );
    let text = contact.to_vcard("u");
    assert_eq!(text, card("3.0", &lines));
    assert_eq!(in_version(text.clone(), Version::Three, "u"), text);
    assert_eq!(VCard::parse(&text).unwrap().contact().photo, contact.photo);
}

#[test]
fn card_of_an_earlier_import_is_repaired_when_it_is_read() {
    let stored = card("3.0", "N:Li;Wei|NOTE:a\\r\\nb\\\\r\\n|EMAIL;PREF;INTERNET:w@x|PHOTO;JPEG;ENCODING=b:/9j/");
    assert_eq!(
        content(&in_version(stored, Version::Three, "u"), &[]),
        "N:Li;Wei;;;|NOTE:a\\nb\\\\r\\n|EMAIL;TYPE=PREF,INTERNET:w@x|PHOTO;ENCODING=b;TYPE=JPEG:/9j/|UID:u|FN:Wei Li"
    );
}

#[test]
fn well_formed_card_is_returned_byte_for_byte() {
    let text = "begin:vcard\nversion:3.0\nfn:A\n\tB\nitem1.x-a;type=\"a,b\";x-b=:c\\d\nend:vcard";
    assert_eq!(in_version(text.to_owned(), Version::Three, "u"), text);
}

/// What holds for each file.
fn check_file(bytes: &[u8]) {
    for FileCard { text, .. } in read_file(bytes, encoding_rs::WINDOWS_1252).cards {
        let card = VCard::parse(&text).unwrap();
        assert!(card.uid().is_some() && card.version().is_some() && names::has_formatted(&card.lines), "{text}");
        assert!(!card.is_repaired, "{}\n{text}", bytes.escape_ascii());
        for version in [Version::Three, Version::Four] {
            let converted = VCard::parse(&in_version(text.clone(), version, "other")).unwrap();
            assert!(converted.version() == Some(version) && converted.uid() == card.uid(), "{text}");
            assert!(converted.contact().all(Field::Email).eq(card.contact().all(Field::Email)), "{text}");
        }
    }
}

#[test]
fn changed_cards_are_left_out_or_valid_in_both_versions() {
    let pairs = versions::BOTH_WAYS.iter().flat_map(|(four, three)| [card("4.0", four), card("3.0", three)]);
    let seeds: Vec<_> = pairs.chain(files::OLD.iter().map(|(lines, _)| card("2.1", lines))).collect();
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut below = |bound: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % bound
    };
    for _ in 0..3000 {
        let mut bytes = seeds[below(seeds.len())].clone().into_bytes();
        for _ in 0..=below(3) {
            let other = seeds[below(seeds.len())].as_bytes();
            let piece = match below(3) {
                0 => &other[below(other.len())..],
                1 => &b"\n\r\";:,= \\\xff\0-T.\xc3"[below(15)..][..1],
                _ => b"",
            };
            let at = 20 + below(bytes.len() - 24);
            bytes.splice(at..at + below(2), piece.iter().copied().take(1 + below(40)));
        }
        check_file(&bytes);
    }
}
