//! References in the XML of requests. No service reads a document type, so a request cannot define an entity.

use quick_xml::{escape::resolve_xml_entity, events::BytesRef};

/// The text for `&NAME;`, if that is a character reference or one of the five predefined entities (XML 1.0 4.1, 4.6).
#[must_use]
pub fn resolve_reference(name: &str) -> Option<String> {
    match BytesRef::new(name).resolve_char_ref().ok()? {
        Some(character) => Some(character.into()),
        None => resolve_xml_entity(name).map(str::to_owned),
    }
}
