//! Turns a label such as `* Work Fax` into the types of a vCard line. A label with other words is stored as Apple's
//! programs and DAVx⁵ store their users' labels.

use super::line::Line;
use crate::contacts::fold;

/// Types, each with its folded words in English, German and French.
const TYPES: [(&str, &str); 10] = [
    ("WORK", "work business office arbeit geschaftlich dienstlich travail bureau professionnel"),
    ("HOME", "home personal private privat zuhause domicile personnel"),
    ("OTHER", "other sonstige andere autre"),
    ("PREF", "*"),
    ("CELL", "mobile cell mobil handy portable"),
    ("FAX", "fax telecopie"),
    ("PAGER", "pager"),
    ("MAIN", "main"),
    ("CAR", "car"),
    ("ISDN", "isdn"),
];
/// The first types are those of all properties; the others are for telephone numbers.
const GENERAL_TYPES: usize = 4;
/// Labels that Apple's programs translate.
const APPLE: [&str; 13] = [
    "Anniversary",
    "Spouse",
    "Partner",
    "Child",
    "Mother",
    "Father",
    "Parent",
    "Brother",
    "Sister",
    "Friend",
    "Assistant",
    "Manager",
    "HomePage",
];

/// A line whose property has types: a telephone number, an address or a web page.
pub(super) fn typed(name: &str, values: Vec<String>, label: &str) -> Line {
    let known = if name == "TEL" { &TYPES[..] } else { &TYPES[..GENERAL_TYPES] };
    let mut line = Line::new(name, values);
    let words = fold(label).replace('*', "* ");
    for word in words.split([' ', '-', '_', '/']).filter(|word| !word.is_empty()) {
        match known.iter().find(|(_, words)| words.split(' ').any(|known| known == word)) {
            Some((kind, _)) => line.parameters.push(format!("TYPE={kind}")),
            None => line.label = custom(label),
        }
    }
    line.parameters.sort();
    line.parameters.dedup();
    line
}

/// A line whose property has only a label: a date or a related person.
pub(super) fn labelled(name: &str, value: String, label: &str) -> Line {
    Line { label: custom(label), ..Line::new(name, vec![value]) }
}

/// The label as a card has it.
pub(super) fn custom(label: &str) -> String {
    let label = label.trim_start_matches(['*', ' ']);
    let apple = APPLE.iter().find(|known| known.eq_ignore_ascii_case(&label.replace(' ', "")));
    apple.map_or_else(|| label.to_owned(), |known| format!("_$!<{known}>!$_"))
}
