//! The fields of a contact that vCard, LDAP and the files of mail programs share.

use securanet_model::Address;

/// Size of a value; the rest is dropped.
const VALUE_BYTES_MAX: usize = 2048;
/// Values of a contact; the rest is dropped.
const VALUES_MAX: usize = 200;
/// Size of the aliases in a card. With a photo, the card must stay below the limit of the company address list.
const ALIASES_BYTES_MAX: usize = 3000;

macro_rules! fields {
    ($($field:ident: $title:literal, [$($attribute:literal),*];)*) => {
        /// A field.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Field { $(#[doc = $title] $field),* }

        impl Field {
            /// All fields.
            pub const ALL: &[Self] = &[$(Self::$field),*];

            /// Its title in tables; Outlook and Thunderbird import a CSV file with these.
            #[must_use]
            pub const fn title(self) -> &'static str {
                match self { $(Self::$field => $title),* }
            }

            /// Its LDAP attributes: the standard one first, then those of Active Directory and mail programs.
            #[must_use]
            pub const fn attributes(self) -> &'static [&'static str] {
                match self { $(Self::$field => &[$($attribute),*]),* }
            }
        }
    };
}

fields! {
    Name: "Display Name", ["cn", "displayName", "commonName", "display-name", "name"];
    GivenName: "First Name", ["givenName", "gn"];
    Surname: "Last Name", ["sn", "surname"];
    Nickname: "Nickname", ["mozillaNickname", "xmozillanickname"];
    Email: "E-mail Address", ["mail", "rfc822Mailbox", "mozillaSecondEmail"];
    Phone: "Business Phone", ["telephoneNumber"];
    Mobile: "Mobile Phone", ["mobile", "cellphone"];
    HomePhone: "Home Phone", ["homePhone"];
    Fax: "Business Fax", ["facsimileTelephoneNumber", "fax", "officeFax"];
    Company: "Company", ["o", "company", "organizationName"];
    Department: "Department", ["ou", "department", "organizationalUnitName"];
    Title: "Job Title", ["title"];
    Office: "Office Location", ["physicalDeliveryOfficeName", "roomNumber"];
    Street: "Business Street", ["street", "streetAddress", "postalAddress"];
    City: "Business City", ["l", "locality"];
    Region: "Business State", ["st"];
    PostalCode: "Business Postal Code", ["postalCode"];
    Country: "Business Country/Region", ["co", "c"];
    Url: "Web Page", ["labeledURI", "mozillaWorkUrl", "url"];
    Note: "Notes", ["description", "info"];
    Other: "Other Names", [];
    LegacyName: "X500 Name", [];
    Hidden: "Hidden", [];
    Alias: "Aliases", [];
}

impl Field {
    /// The field of an LDAP attribute.
    #[must_use]
    pub fn of_attribute(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|field| field.attributes().iter().any(|known| known.eq_ignore_ascii_case(name)))
    }

    /// Whether its values are telephone numbers.
    #[must_use]
    pub const fn is_telephone_number(self) -> bool {
        matches!(self, Self::Phone | Self::Mobile | Self::HomePhone | Self::Fax)
    }
}

/// What a contact stands for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Kind {
    /// A person, or anything else.
    #[default]
    Person,
    /// A distribution list.
    Group,
    /// A room or equipment.
    Room,
}

/// A contact. Its values are not empty, and have no control character other than line feeds in notes and streets.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Contact {
    /// What it stands for.
    pub kind: Kind,
    /// A JPEG image.
    pub photo: Option<Vec<u8>>,
    values: Vec<(Field, String)>,
}

impl Contact {
    /// Adds a value, unless it is empty or there already.
    pub fn add(&mut self, field: Field, value: &str) {
        let has_lines = matches!(field, Field::Note | Field::Street);
        let is_control =
            |c: char| (c.is_control() || matches!(c, '\u{2028}' | '\u{2029}')) && !(has_lines && c == '\n');
        let value = value[..value.floor_char_boundary(VALUE_BYTES_MAX)].replace("\r\n", "\n").replace(is_control, " ");
        let value = value.trim();
        if !value.is_empty() && self.values.len() < VALUES_MAX && self.all(field).all(|known| known != value) {
            self.values.push((field, value.to_owned()));
        }
    }

    /// Adds the other addresses of a mailbox, by which searches find it. Call it last: they take the remaining room.
    pub fn add_aliases<'a>(&mut self, aliases: impl IntoIterator<Item = &'a Address>) {
        let mut room_bytes = ALIASES_BYTES_MAX;
        for alias in aliases.into_iter().map(Address::to_string) {
            let Some(left) = room_bytes.checked_sub(alias.len()) else { return };
            room_bytes = left;
            self.add(Field::Alias, &alias);
        }
    }

    /// Removes all values of a field.
    pub fn remove(&mut self, field: Field) {
        self.values.retain(|(other, _)| *other != field);
    }

    /// All values.
    pub fn values(&self) -> impl Iterator<Item = (Field, &str)> {
        self.values.iter().map(|(field, value)| (*field, value.as_str()))
    }

    /// The values of a field.
    pub fn all(&self, field: Field) -> impl Iterator<Item = &str> {
        self.values().filter(move |(other, _)| *other == field).map(|(_, value)| value)
    }

    /// The first value of a field; empty if there is none.
    #[must_use]
    pub fn get(&self, field: Field) -> &str {
        self.all(field).next().unwrap_or_default()
    }

    /// Gives a contact without a display name one from its other fields.
    #[must_use]
    pub fn named(mut self) -> Self {
        if self.get(Field::Name).is_empty() {
            let both = format!("{} {}", self.get(Field::GivenName), self.get(Field::Surname));
            let names = [both.trim(), self.get(Field::Company), self.get(Field::Email)];
            let name = names.into_iter().find(|name| !name.is_empty()).unwrap_or_default().to_owned();
            self.add(Field::Name, &name);
        }
        self
    }
}
