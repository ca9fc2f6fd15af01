//! CSV files of Outlook (English, German and French), Google and Thunderbird.

use csv::{ReaderBuilder, StringRecord};

use super::{Cards, FileError};
use crate::contacts::{Contact, Field, fold};

/// Columns of a file.
const COLUMNS_MAX: usize = 500;
/// A spreadsheet would take a cell that begins with one of these for a formula.
const FORMULA: [char; 6] = ['=', '+', '-', '@', '\t', '\r'];

/// Titles of columns besides [`Field::title`] and the LDAP attributes, folded, with letters only.
const TITLES: [(Field, &str); 20] = [
    (Field::Name, "fullname anzeigename nomaafficher nomcomplet"),
    (Field::GivenName, "vorname prenom"),
    (Field::Surname, "familyname nachname nom nomdefamille"),
    (Field::Nickname, "spitzname surnom"),
    (
        Field::Email,
        "email emailvalue primaryemail secondaryemail emailadresse primareemailadresse sekundareemailadresse adressedemessagerie courriel",
    ),
    (Field::Phone, "phone phonevalue telephone workphone telefon telefongeschaftlich teldienstlich telephonebureau"),
    (Field::Mobile, "mobilenumber mobiltelefon mobil telmobile"),
    (Field::HomePhone, "telefonprivat telprivat telephonedomicile"),
    (Field::Fax, "faxnumber faxgeschaftlich faxnummer telecopiebureau"),
    (Field::Company, "organization organisation firma societe"),
    (Field::Department, "organizationdepartment abteilung service"),
    (Field::Title, "organizationtitle position arbeitstitel profession"),
    (Field::Office, "office buro bureau"),
    (Field::Street, "workaddress addressstreet strassegeschaftlich ruebureau"),
    (Field::City, "city workcity addresscity ortgeschaftlich villebureau"),
    (Field::Region, "state workstate addressregion regiongeschaftlich"),
    (Field::PostalCode, "zip workzipcode addresspostalcode postleitzahlgeschaftlich codepostalbureau"),
    (Field::Country, "country businesscountry workcountry addresscountry landregiongeschaftlich paysregionbureau"),
    (Field::Url, "website websitevalue webseite pageweb"),
    (Field::Note, "note notizen"),
];

/// Numbers are ignored, so `E-mail 2 Address` is a further address.
fn field_of(title: &str) -> Option<Field> {
    let letters = |text: &str| fold(text).replace(|c: char| !c.is_alphabetic(), "");
    let key = letters(title);
    // In Outlook and Google it is "Mr." or "Dr.".
    if key == "title" || key.is_empty() {
        return None;
    }
    let by_title =
        TITLES.iter().find(|(field, known)| known.split(' ').any(|one| one == key) || letters(field.title()) == key);
    by_title.map(|(field, _)| *field).or_else(|| Field::of_attribute(&key))
}

pub(super) fn read(text: &str) -> Result<Cards, FileError> {
    let first = text.trim_start().lines().next().unwrap_or_default();
    // Excel reads and writes a line such as `sep=;` before the titles.
    let named = first.strip_prefix("sep=").and_then(|rest| rest.bytes().next());
    let most_frequent =
        || [b'|', b'\t', b';', b','].into_iter().max_by_key(|byte| first.matches(char::from(*byte)).count());
    let separator = named.or_else(most_frequent).unwrap_or(b',');
    let mut reader =
        ReaderBuilder::new().delimiter(separator).has_headers(false).flexible(true).from_reader(text.as_bytes());
    let invalid = |error: csv::Error| FileError(error.to_string());
    let is_blank = |row: &csv::Result<StringRecord>| row.as_ref().is_ok_and(|row| row.as_slice().trim().is_empty());
    let mut rows = reader.records().filter(|row| !is_blank(row)).skip(usize::from(named.is_some()));
    let mut table = Table::new(rows.next().unwrap_or_else(|| Ok(StringRecord::new())).map_err(invalid)?)?;
    rows.try_for_each(|row| table.add(&row.map_err(invalid)?))?;
    Ok(table.finish())
}

struct Table {
    titles: StringRecord,
    fields: Vec<Option<Field>>,
    /// For each column, whether values of it were left out.
    is_ignored: Vec<bool>,
    cards: Cards,
}

impl Table {
    fn new(titles: StringRecord) -> Result<Self, FileError> {
        if titles.len() > COLUMNS_MAX {
            return Err(FileError(format!("the file has more than {COLUMNS_MAX} columns")));
        }
        let fields: Vec<_> = titles.iter().map(field_of).collect();
        if !fields.iter().flatten().any(|field| [Field::Name, Field::Surname, Field::Email].contains(field)) {
            let some: Vec<_> =
                titles.iter().take(8).map(|title| format!("{:?}", &title[..title.floor_char_boundary(40)])).collect();
            return Err(FileError(format!(
                "none of the columns {} is known as a name or an address: name them \"Display Name\" and \"E-mail Address\" in the first line",
                some.join(", ")
            )));
        }
        Ok(Self { is_ignored: vec![false; titles.len()], titles, fields, cards: Cards::default() })
    }

    fn add(&mut self, row: &StringRecord) -> Result<(), FileError> {
        let line = row.position().map_or(0, |position| usize::try_from(position.line()).unwrap_or(0));
        if row.iter().skip(self.titles.len()).any(|cell| !cell.trim().is_empty()) {
            let last = &self.titles[self.titles.len() - 1];
            return Err(FileError(format!(
                "line {line} has values after the last column {last:?}: put quotes around values that contain the separator"
            )));
        }
        let mut contact = Contact::default();
        for (column, cell) in row.iter().enumerate().filter(|(_, cell)| !cell.trim().is_empty()) {
            let cell = cell.strip_prefix('\'').filter(|rest| rest.starts_with(FORMULA)).unwrap_or(cell);
            let Some(field) = self.fields[column] else {
                self.is_ignored[column] = true;
                continue;
            };
            // Google puts several values into one cell.
            for value in cell.split(" ::: ") {
                if field == Field::Email && !value.contains('@') {
                    self.cards
                        .notes
                        .push(format!("line {line}, column {:?}: {value:?} is not an address", &self.titles[column]));
                } else {
                    contact.add(self.labelled(row, column, field), value);
                }
            }
        }
        self.cards.add(contact, line);
        Ok(())
    }

    /// Google has the kind of a telephone number in the column before it.
    fn labelled(&self, row: &StringRecord, column: usize, field: Field) -> Field {
        let has_label = field == Field::Phone && column > 0 && self.titles[column].ends_with("Value");
        let label = if has_label { row[column - 1].to_lowercase() } else { String::new() };
        let kinds = [("fax", Field::Fax), ("mobile", Field::Mobile), ("home", Field::HomePhone)];
        kinds.into_iter().find(|(word, _)| label.contains(word)).map_or(field, |(_, field)| field)
    }

    fn finish(mut self) -> Cards {
        let ignored = self.titles.iter().zip(self.is_ignored).filter(|(_, is_ignored)| *is_ignored);
        let ignored: Vec<_> = ignored.map(|(title, _)| format!("{title:?}")).collect();
        if !ignored.is_empty() {
            self.cards.notes.insert(0, format!("these columns are not imported: {}", ignored.join(", ")));
        }
        self.cards
    }
}

/// A file with these contacts. An apostrophe before a value keeps a spreadsheet from taking it for a formula.
#[must_use]
pub fn write(contacts: impl Iterator<Item = Contact>) -> String {
    let fields = || Field::ALL.iter().copied().filter(|field| !field.attributes().is_empty());
    let cell = |value: &str| {
        format!("\"{}{}\"", if value.starts_with(FORMULA) { "'" } else { "" }, value.replace('"', "\"\""))
    };
    let line = |values: Vec<&str>| values.into_iter().map(cell).collect::<Vec<_>>().join(",") + "\r\n";
    // Without the BOM, Excel does not read UTF-8.
    let titles = format!("\u{feff}{}", line(fields().map(Field::title).chain(["E-mail 2 Address"]).collect()));
    contacts.fold(titles, |text, contact| {
        let second = contact.all(Field::Email).nth(1).unwrap_or_default();
        text + &line(fields().map(|field| contact.get(field)).chain([second]).collect())
    })
}
