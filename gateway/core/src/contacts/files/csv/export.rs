//! Writes CSV with the titles of English Outlook.

use super::is_formula;
use crate::contacts::{
    Contact,
    files::{
        draft::Target::{self, *},
        flat::{Flat, Place},
        postal::Part,
    },
};

/// Scripts count columns: add new ones at the end.
const COLUMNS: &[(&str, Target, &str)] = &[
    ("Display Name", DisplayName, ""),
    ("First Name", Name(1), ""),
    ("Last Name", Name(0), ""),
    ("Nickname", Text("NICKNAME"), ""),
    ("E-mail Address", Email, ""),
    ("Business Phone", Phone, "work"),
    ("Mobile Phone", Phone, "mobile"),
    ("Home Phone", Phone, "home"),
    ("Business Fax", Phone, "work fax"),
    ("Company", Organization(0), ""),
    ("Department", Organization(1), ""),
    ("Job Title", Text("TITLE"), ""),
    ("Office Location", Text("X-OFFICE"), ""),
    ("Business Street", Postal(Part::Street), "work"),
    ("Business City", Postal(Part::City), "work"),
    ("Business State", Postal(Part::Region), "work"),
    ("Business Postal Code", Postal(Part::PostalCode), "work"),
    ("Business Country/Region", Postal(Part::Country), "work"),
    ("Web Page", Url, ""),
    ("Notes", Note, ""),
    ("E-mail 2 Address", Email, ""),
    ("E-mail 3 Address", Email, ""),
    ("Title", Name(3), ""),
    ("Middle Name", Name(2), ""),
    ("Suffix", Name(4), ""),
    ("Business Phone 2", Phone, "work"),
    ("Home Phone 2", Phone, "home"),
    ("Home Fax", Phone, "home fax"),
    ("Pager", Phone, "pager"),
    ("Business Address PO Box", Postal(Part::PostBox), "work"),
    ("Home Street", Postal(Part::Street), "home"),
    ("Home City", Postal(Part::City), "home"),
    ("Home State", Postal(Part::Region), "home"),
    ("Home Postal Code", Postal(Part::PostalCode), "home"),
    ("Home Country/Region", Postal(Part::Country), "home"),
    ("Home Address PO Box", Postal(Part::PostBox), "home"),
    ("Other Street", Postal(Part::Street), "other"),
    ("Other City", Postal(Part::City), "other"),
    ("Other State", Postal(Part::Region), "other"),
    ("Other Postal Code", Postal(Part::PostalCode), "other"),
    ("Other Country/Region", Postal(Part::Country), "other"),
    ("Other Address PO Box", Postal(Part::PostBox), "other"),
    ("Business Extended Address", Postal(Part::Extended), "work"),
    ("Home Extended Address", Postal(Part::Extended), "home"),
    ("Birthday", Birthday, ""),
    ("Anniversary", Event, "Anniversary"),
    ("Spouse", Relation, "Spouse"),
    ("Categories", Categories, ""),
];
/// The last column has the lines of a card that no other holds.
const LINES: &str = "vCard Lines";

/// A file with these contacts.
#[must_use]
pub fn write(contacts: impl Iterator<Item = Contact>) -> String {
    write_cards(contacts.map(|contact| contact.to_vcard("export")))
}

/// A file with all values of these vCards of version 3.
#[must_use]
pub fn write_cards(cards: impl Iterator<Item = impl AsRef<str>>) -> String {
    let places: Vec<_> =
        COLUMNS.iter().map(|&(title, target, label)| Place { title, target, label, is_repeated: false }).collect();
    // Without the BOM, Excel does not read UTF-8.
    let titles = format!("\u{feff}{}", row(places.iter().map(|place| place.title).chain([LINES])));
    cards.fold(titles, |text, card| {
        let Flat { values, lines } = Flat::of(card.as_ref(), &places);
        let lines = lines.join("\n");
        text + &row(values.iter().map(|values| values.first().map_or("", String::as_str)).chain([lines.as_str()]))
    })
}

/// An apostrophe before a value keeps a spreadsheet from taking it for a formula.
fn row<'a>(values: impl Iterator<Item = &'a str>) -> String {
    let cell = |value: &str| format!("\"{}{}\"", if is_formula(value) { "'" } else { "" }, value.replace('"', "\"\""));
    values.map(cell).collect::<Vec<_>>().join(",") + "\r\n"
}
