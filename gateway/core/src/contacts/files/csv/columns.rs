//! Gives each column of a header its meaning, which can depend on the other columns, and reads rows by it.

use super::titles;
use crate::contacts::files::{
    draft::{Draft, Target, Value},
    ldif,
    postal::Part,
    quoted,
};

/// Google has numbered sets of columns, such as `Phone 1 - Label` and `Phone 1 - Value`. These are their keys' starts.
const FAMILIES: [&str; 9] =
    ["email", "phone", "address", "website", "event", "relation", "customfield", "im", "organization"];
/// Google puts this between the values in one cell.
const JOINT: &str = ":::";
/// The numbers of Google's sets and of the values in their cells are kept apart by this factor.
const VALUES_IN_CELL_MAX: usize = 1000;
/// Keys that only files of countries have where the day precedes the month.
const DAY_FIRST_KEYS: [&str; 6] =
    ["vorname", "geburtstag", "geburtsdatum", "prenom", "anniversaire", "datedenaissance"];

#[derive(Debug)]
struct Column {
    title: String,
    key: String,
    /// The number in its title; 0 without one.
    number: usize,
    /// `None` for an unknown column.
    target: Option<Target>,
    label: String,
    /// The start of its key if it is in one of Google's sets.
    family: Option<&'static str>,
    /// The column with the labels of its values.
    labels: Option<usize>,
    /// Separates postal addresses with one label.
    address: usize,
}

impl Column {
    fn new(title: &str) -> Self {
        let key = titles::key(title);
        let (target, label) =
            titles::meaning(&key).map_or((None, String::new()), |(target, label)| (Some(target), label));
        let family = FAMILIES.into_iter().find(|family| key.starts_with(family) && key != *family);
        let number = title.replace(|c: char| !c.is_ascii_digit(), "").parse::<u16>().map_or(0, usize::from);
        let mut column =
            Self { title: title.trim().to_owned(), key, number, target, label, family, labels: None, address: 0 };
        if column.has_labels() || column.key == "imtype" {
            column.target = Some(Target::Derived);
        }
        column
    }

    fn has_labels(&self) -> bool {
        let suffix = self.family.map(|family| &self.key[family.len()..]);
        self.key == "imservice" || (self.key != "imtype" && matches!(suffix, Some("label" | "type")))
    }

    /// Whether it has a part of a postal address, outside of Google's sets.
    fn is_postal(&self) -> bool {
        matches!(self.target, Some(Target::Postal(_))) && self.family.is_none()
    }

    fn values<'r>(&self, cell: &'r str) -> impl Iterator<Item = &'r str> {
        cell.splitn(if self.family.is_some() { VALUES_IN_CELL_MAX } else { 1 }, JOINT)
    }
}

/// The columns of a file.
#[derive(Debug)]
pub(super) struct Columns(Vec<Column>);

impl Columns {
    pub(super) fn new(titles: &[String]) -> Self {
        let mut columns = Self(titles.iter().map(|title| Column::new(title)).collect());
        // In this order, because a column can depend on the meaning of those before it.
        for index in 0..titles.len() {
            columns.0[index].target = columns.target_in_context(index);
            let column = &mut columns.0[index];
            if column.target == Some(Target::Detail) {
                column.label.clone_from(&column.title);
            }
            let column = &columns.0[index];
            let is_its =
                |other: &Column| other.has_labels() && other.family == column.family && other.number == column.number;
            columns.0[index].labels = columns.0.iter().position(is_its);
        }
        let labelled = columns.0.iter().filter(|column| !column.has_labels());
        let used: Vec<_> = labelled.filter_map(|column| column.labels).collect();
        for (index, column) in columns.0.iter_mut().enumerate() {
            if column.has_labels() && !used.contains(&index) {
                column.target = None;
            }
        }
        columns.label_addresses();
        columns.number_addresses();
        columns
    }

    /// How well a row would serve as the header: the number of its known titles, or 0 if none names a person.
    pub(super) fn score(titles: &[String]) -> usize {
        let known: Vec<_> = titles.iter().filter_map(|title| Column::new(title).target).collect();
        let names = |target: &Target| {
            use Target::{CommonName, DisplayName, Email, Name, Organization};
            matches!(target, DisplayName | CommonName | Name(0 | 1) | Email | Organization(0))
        };
        if known.iter().any(names) { known.len() } else { 0 }
    }

    fn has(&self, target: Target) -> bool {
        self.0.iter().any(|column| column.target == Some(target))
    }

    fn has_key(&self, key: &str) -> bool {
        self.0.iter().any(|column| column.key == key)
    }

    fn target_in_context(&self, index: usize) -> Option<Target> {
        const JOB_TITLE: Target = Target::Text("TITLE");
        let column = &self.0[index];
        let is_before_name = self.0.get(index + 1).is_some_and(|next| {
            matches!(next.target, Some(Target::Name(0..=2) | Target::CommonName | Target::DisplayName))
        });
        let is_repeated = self.0[index + 1..].iter().any(|later| later.key == column.key);
        let has_street = || {
            let is_street = |other: &Column| ["street", "strasse", "rue"].iter().any(|word| other.key.contains(word));
            self.0.iter().any(is_street)
        };
        Some(match (column.target?, column.key.as_str()) {
            (Target::CommonName, "name") if self.has(Target::Name(1)) && !self.has(Target::Name(0)) => {
                Target::NameOrSurname
            }
            // "Dr." in Outlook, the job in Active Directory. French Outlook has both under one title.
            (_, "title" | "titre") if !is_before_name && !is_repeated && !self.has(JOB_TITLE) => JOB_TITLE,
            (_, "profession") if !self.has(JOB_TITLE) => JOB_TITLE,
            (_, "ort") if self.has_key("ortgeschaftlich") => Target::Detail,
            (Target::Birthday, "birthday" | "geburtstag") if self.has(Target::Birth(1)) => Target::Birth(2),
            (Target::Postal(Part::Formatted), _) if column.family.is_none() && !has_street() => {
                Target::Postal(Part::Street)
            }
            (Target::Text("X-CUSTOM1"), _) => {
                let properties = ["X-CUSTOM1", "X-CUSTOM2", "X-CUSTOM3", "X-CUSTOM4"];
                properties.get(column.number.wrapping_sub(1)).map_or(Target::Detail, |property| Target::Text(property))
            }
            (target, _) => target,
        })
    }

    /// A part without a label joins the address before it: French Thunderbird has "Ville" twice, each after its street.
    /// It does not if that address has its own columns for such parts.
    fn label_addresses(&mut self) {
        let is_plain = |column: &&Column| column.is_postal() && column.label.is_empty();
        let plain: Vec<_> = self.0.iter().filter(is_plain).map(|column| column.target).collect();
        // PowerShell has the same value in "City" and "l".
        let is_alias = |column: &Column| column.label == "work" && ldif::attributes::meaning(&column.key).is_some();
        let is_rival = |column: &&Column| column.is_postal() && plain.contains(&column.target) && !is_alias(column);
        let taken: Vec<_> = self.0.iter().filter(is_rival).map(|column| column.label.clone()).collect();
        let free = if taken.iter().any(|label| label == "work") { "other" } else { "work" };
        let mut before = free.to_owned();
        for column in self.0.iter_mut().filter(|column| column.is_postal()) {
            if column.label.is_empty() {
                column.label = if taken.contains(&before) { free.to_owned() } else { before.clone() };
            }
            before.clone_from(&column.label);
        }
    }

    /// A repeated city or postal code shows that a label has several addresses. Repeated streets alone are lines of one.
    fn number_addresses(&mut self) {
        let is_town = |column: &&Column| matches!(column.target, Some(Target::Postal(Part::City | Part::PostalCode)));
        let postal: Vec<_> = (0..self.0.len()).filter(|index| self.0[*index].is_postal()).collect();
        for index in postal {
            let column = &self.0[index];
            let is_related = |other: &&Column| other.is_postal() && other.label == column.label;
            let count =
                |key: &str, end: usize| self.0[..end].iter().filter(is_related).filter(|one| one.key == key).count();
            let towns = self.0.iter().filter(is_related).filter(is_town);
            let addresses = towns.map(|town| count(&town.key, self.0.len())).max().unwrap_or(1);
            let repeats = count(&column.key, self.0.len());
            let address = if repeats < addresses {
                self.0[..index].iter().rfind(is_related).map_or(0, |before| before.address)
            } else {
                count(&column.key, index) * addresses / repeats
            };
            self.0[index].address = address;
        }
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the only column has mail addresses.
    pub(super) fn is_address_list(&self) -> bool {
        matches!(&self.0[..], [Column { target: Some(Target::Email), .. }])
    }

    pub(super) fn suggests_day_first(&self) -> bool {
        DAY_FIRST_KEYS.iter().any(|key| self.has_key(key))
    }

    pub(super) fn has_dates(&self) -> bool {
        self.has(Target::Birthday) || self.has(Target::Event)
    }

    pub(super) fn dates<'r>(&self, cells: &'r [String]) -> impl Iterator<Item = &'r str> {
        let dated = self
            .0
            .iter()
            .zip(cells)
            .filter(|(column, _)| matches!(column.target, Some(Target::Birthday | Target::Event)));
        dated.flat_map(|(column, cell)| column.values(cell)).map(str::trim)
    }

    /// The titles of the unknown columns in which a row has values.
    pub(super) fn unknown(&self, cells: &[String]) -> Vec<&str> {
        let unknown =
            self.0.iter().zip(cells).filter(|(column, cell)| column.target.is_none() && !cell.trim().is_empty());
        unknown.map(|(column, _)| column.title.as_str()).collect()
    }

    /// Adds the values of a row; returns remarks on those that are left out.
    pub(super) fn fill(&self, cells: &[String], draft: &mut Draft) -> Vec<String> {
        let mut remarks = Vec::new();
        for (column, cell) in self.0.iter().zip(cells).filter(|(_, cell)| !cell.is_empty()) {
            let Some(target) = column.target else { continue };
            let labels = column.labels.and_then(|index| cells.get(index)).map_or("", |labels| labels.trim());
            let labels: Vec<_> = labels.splitn(VALUES_IN_CELL_MAX, JOINT).map(str::trim).collect();
            for (index, text) in column.values(cell).enumerate() {
                let own = labels.get(index).or(labels.last()).filter(|label| !label.is_empty());
                let label = own.copied().unwrap_or(&column.label);
                let instance =
                    if column.family.is_some() { column.number * VALUES_IN_CELL_MAX + index } else { column.address };
                if let Err(remark) = draft.add(Value { target, label, instance, text }) {
                    remarks.push(format!("column {}: {remark}", quoted(&column.title)));
                }
            }
        }
        remarks
    }
}
