//! Reads the values of an Autodiscover request in XML (MS-OXDSCLI 2.2.3, MS-ASCMD 2.2.1.1).
//!
//! Many clients paste the address into a template, so a request need not be well-formed: namespaces, letter case, end tags
//! and the declared encoding are not checked, and an `&` that begins no known reference is text. A document type is
//! skipped, so its entities are never expanded or fetched. Time and memory are linear in the size of the request.

use std::borrow::Cow;

use quick_xml::{Reader, events::Event, name::QName};

use crate::xml::resolve_reference;

/// Pieces of markup without an end that are skipped. Each costs a pass over the rest of the request.
const BROKEN_MARKUP_MAX: usize = 4;

/// The text of the first element with this local name, without surrounding white space.
pub(crate) fn element(body: &[u8], name: &str) -> Option<String> {
    let document = decode(body);
    let mut rest = &*document;
    for _ in 0..=BROKEN_MARKUP_MAX {
        // The reader's positions would not count a byte order mark.
        rest = &rest[rest.find('<')?..];
        let mut reader = lenient_reader(rest);
        match skip_to(&mut reader, name) {
            Ok(is_found) => return is_found.then(|| text(&mut reader)),
            Err(_) => rest = rest.get(usize::try_from(reader.error_position()).ok()? + 1..)?,
        }
    }
    None
}

/// The first bytes tell the encoding (XML 1.0 F.1). The declaration does not: .NET writes `utf-16` into text that is then
/// sent as UTF-8.
fn decode(body: &[u8]) -> Cow<'_, str> {
    let unit_of: fn([u8; 2]) -> u16 = match body {
        [0xff, 0xfe, ..] | [b'<', 0, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] | [0, b'<', 0, ..] => u16::from_be_bytes,
        _ => return String::from_utf8_lossy(body),
    };
    let units: Vec<u16> = body.as_chunks().0.iter().copied().map(unit_of).collect();
    String::from_utf16_lossy(&units).into()
}

fn lenient_reader(document: &str) -> Reader<&[u8]> {
    let mut reader = Reader::from_str(document);
    let config = reader.config_mut();
    config.allow_dangling_amp = true;
    config.allow_unmatched_ends = true;
    config.check_end_names = false;
    reader
}

/// Reads up to the start tag with this local name; false if there is none.
fn skip_to(reader: &mut Reader<&[u8]>, name: &str) -> quick_xml::Result<bool> {
    loop {
        match reader.read_event()? {
            Event::Start(tag) if is_named(&tag, name) => return Ok(true),
            Event::Eof => return Ok(false),
            _ => {}
        }
    }
}

/// `tag` is all between the angle brackets. The reader's own name for it is empty if a space follows `<`.
fn is_named(tag: &[u8], name: &str) -> bool {
    let qualified = tag.trim_ascii_start().split(u8::is_ascii_whitespace).next().unwrap_or_default();
    QName(qualified).local_name().as_ref().eq_ignore_ascii_case(name.as_bytes())
}

/// The text up to the next tag.
fn text(reader: &mut Reader<&[u8]>) -> String {
    let mut text = String::new();
    loop {
        match reader.read_event() {
            Ok(Event::Text(piece)) => text += &String::from_utf8_lossy(&piece),
            Ok(Event::CData(piece)) => text += &String::from_utf8_lossy(&piece),
            Ok(Event::GeneralRef(reference)) => {
                let name = String::from_utf8_lossy(&reference);
                text += &resolve_reference(&name).unwrap_or_else(|| format!("&{name};"));
            }
            Ok(Event::Comment(_) | Event::PI(_)) => {}
            Ok(_) | Err(_) => return text.trim().to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCHEMAS: &str = "http://schemas.microsoft.com/exchange/autodiscover";
    const ELEMENT: &str = "<EMailAddress>ann@example.org</EMailAddress>";

    fn address(body: impl AsRef<[u8]>) -> Option<String> {
        element(body.as_ref(), "EMailAddress")
    }

    #[test]
    fn requests_in_the_layouts_of_clients_have_address_and_schema() {
        for (kind, declaration, space) in [
            ("outlook", "<?xml version=\"1.0\" encoding=\"utf-8\"?>", ""),
            ("outlook", "<?xml version=\"1.0\" encoding=\"utf-8\"?>", "\n    "),
            ("outlook", "\u{feff}<?xml version=\"1.0\" encoding=\"utf-16\"?>", "\r\n"),
            ("mobilesync", "<?xml version='1.0' encoding='UTF-8' standalone='no' ?>", ""),
            ("mobilesync", "", "\n\t"),
        ] {
            let schema = format!("{SCHEMAS}/{kind}/responseschema/2006");
            let root = format!("<Autodiscover xmlns= \"{SCHEMAS}/{kind}/requestschema/2006\">");
            let schema_element = format!("<AcceptableResponseSchema>{space}{schema}{space}</AcceptableResponseSchema>");
            let body =
                [declaration, &root, "<Request>", ELEMENT, &schema_element, "</Request></Autodiscover>"].join(space);
            assert_eq!(address(&body).as_deref(), Some("ann@example.org"), "{body}");
            assert_eq!(element(body.as_bytes(), "AcceptableResponseSchema"), Some(schema), "{body}");
        }
    }

    #[test]
    fn element_is_found_in_any_spelling_and_in_malformed_documents() {
        for body in [
            "<a:Request xmlns:a='x'><a:EMailAddress>ann@example.org</a:EMailAddress></a:Request>",
            "<undeclared:EMailAddress>ann@example.org</undeclared:EMailAddress>",
            "<EmailAddress>ann@example.org</EMAILADDRESS>",
            "< EMailAddress >ann@example.org</ EMailAddress >",
            "<EMailAddress\n type='a>b' unquoted=1>ann@example.org</EMailAddress>",
            "<EMailAddress>ann@example.org",
            "<EMailAddress>ann@example.org</EMailAdd",
            "<EMailAddress>ann@example.org<EMailAddress>bob@example.org",
            "<EMailAddress/>{}",
            "<EMailAddresses>bob@example.org</EMailAddresses>{}",
            "<!-- <EMailAddress>bob@example.org</EMailAddress> -->{}",
            "text & more</Request>{}</Other>text",
            "<!DOCTYPE Autodiscover>{}",
            "\u{feff}<?xml version=\"1.0\"><Request>{}</Request>",
            "<Autodiscover xmlns=\"x><Request>{}</Request>",
            "<!-- no end >{}",
            "<!unknown>{}",
        ] {
            assert_eq!(address(body.replace("{}", ELEMENT)).as_deref(), Some("ann@example.org"), "{body}");
        }
        assert_eq!(address([b"<Name>Zo\xeb</Name>", ELEMENT.as_bytes()].concat()).as_deref(), Some("ann@example.org"));
    }

    #[test]
    fn text_is_unescaped_once_and_unknown_references_stay() {
        for (content, expected) in [
            (" \r\n\tzoë@x\n ", "zoë@x"),
            ("o&apos;b&amp;c@x", "o'b&c@x"),
            ("o&#39;b&#x27;c&#64;x", "o'b'c@x"),
            ("&quot;a &lt;b&gt;&quot;@x", "\"a <b>\"@x"),
            ("o'b&c&&d@x", "o'b&c&&d@x"),
            ("a&b&amp;c@x&", "a&b&c@x&"),
            ("&amp;apos;@x", "&apos;@x"),
            ("&nbsp;&#0;&#xd800;&#;@x", "&nbsp;&#0;&#xd800;&#;@x"),
            (" <![CDATA[a&amp;<b>@x]]> ", "a&amp;<b>@x"),
            ("a<!-- comment -->@<?instruction?>x", "a@x"),
            ("", ""),
        ] {
            assert_eq!(
                address(format!("<EMailAddress>{content}</EMailAddress>")).as_deref(),
                Some(expected),
                "{content}"
            );
        }
    }

    #[test]
    fn utf_16_is_read_in_both_byte_orders() {
        for mark in ["\u{feff}", ""] {
            let body = format!("{mark}<?xml version='1.0' encoding='utf-16'?><EMailAddress>zoë𠮷@x</EMailAddress>");
            for bytes_of in [u16::to_le_bytes, u16::to_be_bytes] {
                let bytes: Vec<u8> = body.encode_utf16().flat_map(bytes_of).collect();
                assert_eq!(address(&bytes).as_deref(), Some("zoë𠮷@x"), "{:x?}", &bytes[..4]);
            }
        }
    }

    #[test]
    fn entities_of_a_document_type_are_not_expanded() {
        for definition in ["'ann'", "'&e;&e;'", "SYSTEM 'missing.txt'"] {
            let body = format!("<!DOCTYPE a [<!ENTITY e {definition}>]><a><EMailAddress>&e;@x</EMailAddress></a>");
            assert_eq!(address(body).as_deref(), Some("&e;@x"), "{definition}");
        }
    }

    #[test]
    fn request_without_the_element_has_no_address() {
        for body in
            ["", "EMailAddress=ann@example.org", "<LegacyDN>/o=x</LegacyDN>", "</EMailAddress>a@x", "<EMailAddress"]
        {
            assert_eq!(address(body), None, "{body}");
        }
    }

    #[test]
    fn reading_ends_after_too_much_broken_markup() {
        assert!(address("<?a>".repeat(BROKEN_MARKUP_MAX) + ELEMENT).is_some());
        assert_eq!(address("<?a>".repeat(BROKEN_MARKUP_MAX + 1) + ELEMENT), None);
    }
}
