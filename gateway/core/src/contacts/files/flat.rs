//! Spreads a card over the columns or attributes of an export.
//!
//! The lines that an import could not build again from those, such as labels and photos, are exported as they are.

use std::collections::HashSet;

use super::{
    dates::Order,
    draft::{Draft, SINGLE, Target, Value},
    labels,
    line::{self, LABEL, Line},
    postal::Part,
};

/// A column or an attribute.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    pub(super) title: &'static str,
    pub(super) target: Target,
    pub(super) label: &'static str,
    /// Whether it can have several values.
    pub(super) is_repeated: bool,
}

/// A card in an export.
pub(super) struct Flat {
    /// The values of each place.
    pub(super) values: Vec<Vec<String>>,
    /// The other lines, unfolded.
    pub(super) lines: Vec<String>,
}

impl Flat {
    /// Of a vCard 3.
    pub(super) fn of(card: &str, places: &[Place]) -> Self {
        let mut lines = line::of_card(card);
        let mut values: Vec<Vec<String>> = vec![Vec::new(); places.len()];
        let mut filled = HashSet::new();
        // Programs take the first address for the preferred one.
        lines.sort_by_key(|line| line.name == "EMAIL" && !line.has_type("PREF"));
        for line in &lines {
            let label = label_of(line);
            let is_one_of_its_kind =
                ["ADR", "NOTE"].contains(&line.name.as_str()) || SINGLE.contains(&line.name.as_str());
            if is_one_of_its_kind && !filled.insert((line.name.as_str(), label)) {
                continue;
            }
            let parts = parts(line);
            let free = |target: Target| {
                let fits = |(place, taken): (&Place, &Vec<String>)| {
                    place.target == target && place.label == label && (place.is_repeated || taken.is_empty())
                };
                places.iter().zip(&values).position(fits)
            };
            let found: Vec<_> = parts.into_iter().filter_map(|(target, text)| Some((free(target)?, text))).collect();
            // A column must not add a value that the card does not have.
            let alone = rebuild(found.iter().map(|(index, text)| (&places[*index], text)));
            if SINGLE.contains(&line.name.as_str()) || alone.iter().any(|built| built.has_value_of(line)) {
                found.into_iter().for_each(|(index, text)| values[index].push(text));
            }
        }
        let all = places.iter().zip(&values).flat_map(|(place, texts)| texts.iter().map(move |text| (place, text)));
        let rest = missing(&lines, &rebuild(all));
        Self { values, lines: rest }
    }
}

/// The lines that an import builds from these values.
fn rebuild<'a>(values: impl Iterator<Item = (&'a Place, &'a String)>) -> Vec<Line> {
    let mut draft = Draft::new(Order::default());
    let mut has_name = false;
    for (place, text) in values {
        has_name |= place.target == Target::DisplayName;
        // What the draft refuses is missing in the result.
        drop(draft.add(Value { target: place.target, label: place.label, instance: 0, text }));
    }
    if !has_name {
        drop(draft.add(Value { target: Target::DisplayName, label: "", instance: 0, text: "-" }));
    }
    draft.finish().lines.unwrap_or_default()
}

/// The lines of a card that are not among the built ones, with those that belong to them.
fn missing(lines: &[Line], built: &[Line]) -> Vec<String> {
    let is_empty = |line: &Line| line.values.iter().all(String::is_empty);
    let is_missing = |line: &&Line| line.name != LABEL && !is_empty(line) && !built.iter().any(|one| one.means(line));
    let missing: Vec<_> = lines.iter().filter(is_missing).collect();
    // Each such line would take the place of a built one with its value.
    let belongs = |line: &&Line| {
        missing.iter().any(|other| {
            other.has_value_of(line)
                || (!line.group.is_empty() && other.group == line.group)
                || (other.name == line.name && SINGLE.contains(&line.name.as_str()))
        })
    };
    lines.iter().filter(belongs).map(|line| line.written.clone()).collect()
}

/// The label of the places for a line.
fn label_of(line: &Line) -> &'static str {
    let kinds = [("FAX", "work fax"), ("CELL", "mobile"), ("PAGER", "pager"), ("HOME", "home")];
    match line.name.as_str() {
        "TEL" if line.has_type("FAX") && line.has_type("HOME") => "home fax",
        "TEL" => kinds.into_iter().find(|(kind, _)| line.has_type(kind)).map_or("work", |(_, label)| label),
        "ADR" if line.has_type("HOME") => "home",
        "ADR" if line.has_type("OTHER") => "other",
        "ADR" => "work",
        name if name.starts_with("X-AB") => {
            ["Anniversary", "Spouse"].into_iter().find(|label| labels::custom(label) == line.label).unwrap_or_default()
        }
        _without_labels => "",
    }
}

/// The properties with one value that have a place.
const SIMPLE: [(&str, Target); 11] = [
    ("FN", Target::DisplayName),
    ("NICKNAME", Target::Text("NICKNAME")),
    ("TITLE", Target::Text("TITLE")),
    ("X-OFFICE", Target::Text("X-OFFICE")),
    ("EMAIL", Target::Email),
    ("TEL", Target::Phone),
    ("URL", Target::Url),
    ("NOTE", Target::Note),
    ("BDAY", Target::Birthday),
    ("X-ABDATE", Target::Event),
    ("X-ABRELATEDNAMES", Target::Relation),
];

fn parts(line: &Line) -> Vec<(Target, String)> {
    let values = line.values.iter().cloned();
    let mut parts: Vec<_> = match line.name.as_str() {
        "N" => (0..5).map(Target::Name).zip(values).collect(),
        "ORG" => (0..2).map(Target::Organization).zip(values).collect(),
        "ADR" => Part::COMPONENTS.map(Target::Postal).into_iter().zip(values).collect(),
        "CATEGORIES" => vec![(Target::Categories, line.values.join(";"))],
        // In LDIF, a label follows the space.
        "URL" if line.value(0).contains(' ') => Vec::new(),
        name => SIMPLE.iter().filter(|(known, _)| *known == name).map(|(_, target)| *target).zip(values).collect(),
    };
    parts.retain(|(_, text)| !text.is_empty());
    parts
}
