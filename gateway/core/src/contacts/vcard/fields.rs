//! Converts between the properties of a card and the fields of a [`Contact`].

use base64::{Engine, prelude::BASE64_STANDARD};

use super::{
    Property, VCard, Version,
    line::{Line, escape},
    media, write,
};
use crate::contacts::{Contact, Field, Kind};

/// `KIND:group` would make programs look for members in the book; a list here is just an address.
const KIND: &str = "X-SECURANET-KIND";

/// Properties with one value.
const SIMPLE: [(&str, Field); 10] = [
    ("FN", Field::Name),
    ("NICKNAME", Field::Nickname),
    ("EMAIL", Field::Email),
    ("TITLE", Field::Title),
    ("URL", Field::Url),
    ("NOTE", Field::Note),
    ("X-OFFICE", Field::Office),
    ("X-SECURANET-X500", Field::LegacyName),
    ("X-SECURANET-HIDDEN", Field::Hidden),
    ("X-SECURANET-ALIAS", Field::Alias),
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
    /// Its fields, each with the preferred value first.
    ///
    /// The fields of the postal address are those of one address: the one at work, or else the preferred one.
    #[must_use]
    pub fn contact(&self) -> Contact {
        let mut lines: Vec<_> = self.lines.iter().collect();
        lines.sort_by_cached_key(|line| line.rank().unwrap_or(u16::MAX));
        let addresses = lines.iter().filter(|line| line.name == "ADR" && line.value.contains(|other| other != ';'));
        let address = addresses.min_by_key(|line| !line.has("TYPE", "work")).copied();
        let mut contact = Contact::default();
        for line in lines {
            if line.name == "ADR" && !address.is_some_and(|address| std::ptr::eq(address, line)) {
                Property(line).components().iter().for_each(|value| contact.add(Field::Other, value));
            } else {
                read(line, &mut contact);
            }
        }
        contact.named()
    }
}

fn read(line: &Line, contact: &mut Contact) {
    let components = || Property(line).components();
    if let Some((_, field)) = SIMPLE.iter().find(|(name, _)| line.name == *name) {
        components().iter().for_each(|value| contact.add(*field, value));
    } else if let Some((_, fields)) = STRUCTURED.iter().find(|(name, _)| line.name == *name) {
        let fields = fields.iter().chain(std::iter::repeat(&Field::Other));
        fields.zip(components()).for_each(|(field, value)| contact.add(*field, &value));
    } else if line.name == "TEL" {
        let field = PHONES.iter().find(|(name, _)| line.has("TYPE", name)).map_or(Field::Phone, |(_, field)| *field);
        let number = line.text();
        contact.add(field, media::after_scheme(&number, "tel:").unwrap_or(&number));
    } else if line.name == KIND {
        contact.kind = if line.value == "group" { Kind::Group } else { Kind::Room };
    } else if line.name == "PHOTO" && contact.photo.is_none() {
        contact.photo = media::content(line).filter(|image| image.starts_with(b"\xff\xd8"));
    }
}

fn line<'v>(name: &str, components: impl IntoIterator<Item = &'v str>) -> Line {
    let is_uri = matches!(name, "URL" | "UID");
    let escaped = |text| if is_uri { escape(text).replace("\\,", ",").replace("\\;", ";") } else { escape(text) };
    Line::new(name, components.into_iter().map(escaped).collect::<Vec<_>>().join(";"))
}

fn typed(mut line: Line, kind: &str) -> Line {
    line.add("TYPE", kind);
    line
}

impl Contact {
    /// A vCard 3 with these fields.
    #[must_use]
    pub fn to_vcard(&self, uid: &str) -> String {
        let mut lines = vec![Line::new("VERSION", Version::Three.number()), line("UID", [uid])];
        for (name, field) in SIMPLE {
            let count = if field == Field::Name { 1 } else { usize::MAX };
            lines.extend(self.all(field).take(count).map(|value| line(name, [value])));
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
            lines.push(if name == "ADR" { typed(line(name, values), "WORK") } else { line(name, values) });
        }
        for (kind, field) in PHONES {
            lines.extend(self.all(field).map(|number| typed(line("TEL", [number]), kind)));
        }
        lines.extend(match self.kind {
            Kind::Person => None,
            Kind::Group => Some(line(KIND, ["group"])),
            Kind::Room => Some(line(KIND, ["room"])),
        });
        if let Some(photo) = &self.photo {
            let mut line = Line::new("PHOTO", BASE64_STANDARD.encode(photo));
            line.add("ENCODING", "b");
            lines.push(typed(line, "JPEG"));
        }
        // Without it, Outlook reads a saved card in the code page of Windows.
        lines.iter_mut().filter(|line| !line.value.is_ascii()).for_each(|line| line.add("CHARSET", "UTF-8"));
        write(&lines)
    }
}
