//! Converts between the properties of a card and the fields of a [`Contact`].

use calcard::{
    common::Data,
    vcard::{VCardEntry, VCardParameter, VCardParameterValue, VCardProperty, VCardValue, VCardVersion},
};

use super::{Property, VCard};
use crate::contacts::{Contact, Field, Kind};

/// `KIND:group` would make programs look for members in the book; a list here is just an address.
const KIND: &str = "X-SECURANET-KIND";

/// Properties with one value.
const SIMPLE: [(&str, Field); 9] = [
    ("FN", Field::Name),
    ("NICKNAME", Field::Nickname),
    ("EMAIL", Field::Email),
    ("TITLE", Field::Title),
    ("URL", Field::Url),
    ("NOTE", Field::Note),
    ("X-OFFICE", Field::Office),
    ("X-SECURANET-X500", Field::LegacyName),
    ("X-SECURANET-HIDDEN", Field::Hidden),
];
/// Properties with components, and the number of these.
const STRUCTURED: [(&str, &[Field]); 3] = [
    ("N", &[Field::Surname, Field::GivenName, Field::Other, Field::Other, Field::Other]),
    ("ORG", &[Field::Company, Field::Department]),
    (
        "ADR",
        &[Field::Other, Field::Other, Field::Street, Field::City, Field::Region, Field::PostalCode, Field::Country],
    ),
];
/// The first type that a number has decides.
const PHONES: [(&str, Field); 4] =
    [("FAX", Field::Fax), ("CELL", Field::Mobile), ("HOME", Field::HomePhone), ("WORK", Field::Phone)];

impl VCard {
    /// Its fields.
    #[must_use]
    pub fn contact(&self) -> Contact {
        let mut contact = Contact::default();
        self.properties().for_each(|property| read(property, &mut contact));
        contact.named()
    }
}

fn read(property: Property<'_>, contact: &mut Contact) {
    let components = property.components();
    if let Some((_, field)) = SIMPLE.iter().find(|(name, _)| property.is_named(name)) {
        components.iter().for_each(|value| contact.add(*field, value));
    } else if let Some((_, fields)) = STRUCTURED.iter().find(|(name, _)| property.is_named(name)) {
        let fields = fields.iter().chain(std::iter::repeat(&Field::Other));
        fields.zip(&components).for_each(|(field, value)| contact.add(*field, value));
    } else if property.is_named("TEL") {
        let has = |name: &str| property.parameter("TYPE").any(|kind| kind.eq_ignore_ascii_case(name));
        let field = PHONES.iter().find(|(name, _)| has(name)).map_or(Field::Phone, |(_, field)| *field);
        components.iter().for_each(|number| contact.add(field, number.trim_start_matches("tel:")));
    } else if property.is_named(KIND) {
        contact.kind = if components == ["group"] { Kind::Group } else { Kind::Room };
    } else if property.is_named("PHOTO") {
        let data = property.0.values.first().and_then(VCardValue::as_binary);
        contact.photo = data.map(|image| image.data.clone()).filter(|image| image.starts_with(b"\xff\xd8"));
    }
}

fn entry<'v>(name: &str, values: impl IntoIterator<Item = &'v str>) -> VCardEntry {
    use calcard::common::IanaParse;
    let name = VCardProperty::parse(name.as_bytes()).unwrap_or_else(|| VCardProperty::Other(name.to_owned()));
    VCardEntry::new(name).with_values(values.into_iter().map(|value| VCardValue::Text(value.to_owned())).collect())
}

fn typed(entry: VCardEntry, kind: &str) -> VCardEntry {
    entry.with_param(VCardParameter::typ(VCardParameterValue::Text(kind.to_owned())))
}

impl Contact {
    /// A vCard 3 with these fields.
    #[must_use]
    pub fn to_vcard(&self, uid: &str) -> String {
        let mut entries = vec![entry("UID", [uid])];
        for (name, field) in SIMPLE {
            let count = if field == Field::Name { 1 } else { usize::MAX };
            entries.extend(self.all(field).take(count).map(|value| entry(name, [value])));
        }
        for (name, fields) in STRUCTURED {
            let mut values: Vec<_> =
                fields.iter().map(|field| if *field == Field::Other { "" } else { self.get(*field) }).collect();
            let is_empty = values.concat().is_empty();
            // Phones show only N, and vCard 3 requires it.
            if is_empty && name == "N" {
                values[0] = self.get(Field::Name);
            } else if is_empty {
                continue;
            }
            entries.push(if name == "ADR" { typed(entry(name, values), "WORK") } else { entry(name, values) });
        }
        for (kind, field) in PHONES {
            entries.extend(self.all(field).map(|number| typed(entry("TEL", [number]), kind)));
        }
        entries.extend(match self.kind {
            Kind::Person => None,
            Kind::Group => Some(entry(KIND, ["group"])),
            Kind::Room => Some(entry(KIND, ["room"])),
        });
        let image = |data: &Vec<u8>| {
            VCardValue::Binary(Data { content_type: Some("image/jpeg".to_owned()), data: data.clone() })
        };
        entries.extend(self.photo.iter().map(|photo| VCardEntry::new(VCardProperty::Photo).with_value(image(photo))));
        let mut text = String::new();
        // Writing to a string does not fail.
        calcard::vcard::VCard { entries }.write_to(&mut text, VCardVersion::V3_0).ok();
        text
    }
}
