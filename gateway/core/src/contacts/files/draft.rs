//! Builds a whole card from the values of a CSV row or an LDIF entry.

use std::collections::{BTreeMap, HashMap};

use base64::{Engine, prelude::BASE64_STANDARD};

use super::{
    dates::{Date, NO_YEAR, Order},
    labels,
    line::Line,
    mailboxes::{Mailbox, Mailboxes},
    postal::{Addresses, Part},
    quoted,
};
use crate::contacts::fold;

/// Values of a contact. A card has at most 2,000 lines, and a value with a label needs two.
const VALUES_MAX: usize = 990;
/// Properties of which a row has one. If its vCard lines have such a property, its columns give none.
pub(super) const SINGLE: [&str; 5] = ["FN", "N", "BDAY", "ORG", "CATEGORIES"];
/// What Outlook writes for a setting that the user has not changed, folded.
const DEFAULT_SETTINGS: &str = "normal normale false falsch faux aus unspecified keine angabe non specifie 0";

/// What the values of a column or an attribute become.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Target {
    DisplayName,
    /// The display name, unless there is another.
    CommonName,
    /// "Name" beside a column of given names.
    NameOrSurname,
    /// A component of `N`: surname, given name, middle name, prefix, suffix.
    Name(usize),
    /// A component of `ORG`: company, department.
    Organization(usize),
    /// A property with one text.
    Text(&'static str),
    Note,
    /// A line of the note that begins with its label, because cards have no property for it.
    Detail,
    Categories,
    Email,
    /// Outlook's text for an address. Of a colleague on Exchange, only this has the address.
    EmailName,
    Phone,
    Url,
    Postal(Part),
    Birthday,
    /// Year, month or day of birth.
    Birth(usize),
    Event,
    Relation,
    Gender,
    /// The URL of a photo.
    Photo,
    /// Lines of a vCard, which our exports have for what no other column holds.
    Lines,
    /// It is computed from other values, or is bookkeeping of the program.
    Derived,
    /// A setting of Outlook, which cards do not have.
    Setting,
}

/// The targets and labels of titles.
pub(super) type Meanings = HashMap<&'static str, (Target, &'static str)>;

/// From rows with a target, a label and titles that are separated by spaces.
pub(super) fn meanings(rows: &[(Target, &'static str, &'static str)]) -> Meanings {
    rows.iter()
        .flat_map(|&(target, label, titles)| titles.split(' ').map(move |title| (title, (target, label))))
        .collect()
}

/// A value of a row.
#[derive(Clone, Copy, Debug)]
pub(super) struct Value<'a> {
    pub(super) target: Target,
    /// Such as `work fax`; may be empty.
    pub(super) label: &'a str,
    /// Separates addresses with one label, and organisations.
    pub(super) instance: usize,
    pub(super) text: &'a str,
}

/// A card while its values are added.
#[derive(Debug, Default)]
pub(super) struct Draft {
    order: Order,
    count: usize,
    display_name: String,
    common_names: Vec<String>,
    name_or_surname: String,
    name: [String; 5],
    /// Names and addresses that count only if the row has no others.
    mailbox_name: String,
    spare_addresses: Vec<Mailbox>,
    /// Whether a value was no mail address, so that the spare ones count too.
    lacks_address: bool,
    organizations: BTreeMap<usize, [String; 2]>,
    addresses: Addresses,
    birth: [String; 3],
    note: String,
    details: String,
    categories: Vec<String>,
    lines: Vec<Line>,
    written: Vec<Line>,
}

/// The result of a [`Draft`].
pub(super) struct Finished {
    /// The lines of the card, or why there is none.
    pub(super) lines: Result<Vec<Line>, &'static str>,
    pub(super) remarks: Vec<String>,
}

impl Draft {
    pub(super) fn new(order: Order) -> Self {
        Self { order, ..Self::default() }
    }

    /// Adds a value; the error says what of it is left out.
    pub(super) fn add(&mut self, value: Value<'_>) -> Result<(), String> {
        let Value { target, instance, .. } = value;
        let has_lines = matches!(
            target,
            Target::Note
                | Target::Detail
                | Target::Lines
                | Target::Email
                | Target::Postal(Part::Street | Part::Formatted)
        );
        let text = clean(value.text, has_lines);
        if text.is_empty() || target == Target::Derived || !self.has_space() {
            return Ok(());
        }
        let label = &clean(value.label, false);
        match target {
            Target::DisplayName if self.display_name.is_empty() => self.display_name = self.without_address(text),
            Target::DisplayName | Target::CommonName => {
                let name = self.without_address(text);
                self.common_names.push(name);
            }
            Target::NameOrSurname => {
                let name = self.without_address(text);
                append(&mut self.name_or_surname, " ", &name);
            }
            Target::Name(part) => append(&mut self.name[part], " ", &text),
            Target::Organization(part) => {
                append(&mut self.organizations.entry(instance).or_default()[part], ", ", &text)
            }
            Target::Text(property) => self.push(Line::new(property, vec![text])),
            Target::Note => append(&mut self.note, "\n", &text),
            Target::Detail if label.is_empty() => append(&mut self.details, "\n", &text),
            Target::Detail => append(&mut self.details, "\n", &format!("{label}: {text}")),
            Target::Categories => self.add_categories(&text),
            Target::Email => return self.add_mailboxes(Mailboxes::read(&text), label),
            Target::EmailName => self.spare_addresses.extend(Mailboxes::read(&text).found),
            Target::Phone if is_rounded(&text) => return Err(left_out(&text, "a spreadsheet has rounded this number")),
            Target::Phone => self.push(labels::typed("TEL", vec![text], label)),
            Target::Url if text == "http://" => {}
            Target::Url => self.push(labels::typed("URL", vec![text], label)),
            // A column "Address" may have either kind.
            Target::Postal(Part::Street) if Mailboxes::read(&text).is_complete() => {
                return self.add_mailboxes(Mailboxes::read(&text), "");
            }
            Target::Postal(part) => {
                append(self.addresses.part(label, instance, part), if has_lines { "\n" } else { ", " }, &text);
            }
            Target::Birthday => return self.add_date(Date::read(&text, self.order), None, &text),
            Target::Birth(part) => append(&mut self.birth[part], " ", &text),
            Target::Event => return self.add_date(Date::read(&text, self.order), Some(label), &text),
            Target::Relation => self.push(labels::labelled("X-ABRELATEDNAMES", text, label)),
            Target::Gender => return self.add_gender(&text),
            Target::Photo if text.starts_with("https://") || text.starts_with("http://") => {
                self.push(Line { parameters: vec!["VALUE=uri".to_owned()], ..Line::new("PHOTO", vec![text]) });
            }
            Target::Photo => return Err(left_out(&text, "it is not the URL of a photo")),
            Target::Lines => return self.add_written(&text),
            Target::Setting if !is_default(&text) => return Err(left_out(&text, "a card has no such setting")),
            Target::Setting | Target::Derived => {}
        }
        Ok(())
    }

    pub(super) fn add_photo(&mut self, image: &[u8]) -> Result<(), String> {
        let signatures: [(&[u8], &str); 4] =
            [(b"\xff\xd8", "JPEG"), (b"\x89PNG", "PNG"), (b"GIF8", "GIF"), (b"BM", "BMP")];
        let Some((_, kind)) = signatures.iter().find(|(start, _)| image.starts_with(start)) else {
            return Err("the photo is left out: it is not a JPEG, PNG, GIF or BMP image".to_owned());
        };
        if self.has_space() {
            let parameters = vec!["ENCODING=b".to_owned(), format!("TYPE={kind}")];
            self.push(Line { parameters, ..Line::new("PHOTO", vec![BASE64_STANDARD.encode(image)]) });
        }
        Ok(())
    }

    /// Counts a value.
    fn has_space(&mut self) -> bool {
        self.count += 1;
        self.count <= VALUES_MAX
    }

    /// Adds a line, unless the card has it. Directories repeat an address in other letter case.
    fn push(&mut self, line: Line) {
        let is_same_address = |known: &Line| {
            known.name == "EMAIL" && line.name == "EMAIL" && known.value(0).eq_ignore_ascii_case(line.value(0))
        };
        if !self.lines.iter().any(|known| known.means(&line) || is_same_address(known)) {
            self.lines.push(line);
        }
    }

    /// The name in `Ida <ida@example.org>`, whose address is added.
    fn without_address(&mut self, text: String) -> String {
        match Mailboxes::read(&text) {
            mailboxes if text.ends_with('>') && mailboxes.is_complete() && mailboxes.found.len() == 1 => {
                let name = mailboxes.found[0].name.clone();
                self.spare_addresses.extend(mailboxes.found);
                name
            }
            Mailboxes { .. } => text,
        }
    }

    pub(super) fn add_mailboxes(&mut self, mailboxes: Mailboxes, label: &str) -> Result<(), String> {
        // Outlook's column "E-mail Type" has the kind of transport.
        let label = if ["SMTP", "EX"].contains(&label) { "" } else { label };
        for Mailbox { name, address } in mailboxes.found {
            if self.mailbox_name.is_empty() {
                self.mailbox_name = clean(&name, false);
            }
            if self.has_space() {
                self.push(labels::typed("EMAIL", vec![clean(&address, false)], label));
            }
        }
        let rest = mailboxes.rest;
        self.lacks_address |= !rest.is_empty();
        if rest.is_empty() { Ok(()) } else { Err(left_out(&rest.join(", "), "it is not a mail address")) }
    }

    /// Google marks its own groups with a star, and puts each contact into one of them.
    fn add_categories(&mut self, text: &str) {
        let is_implied = |name: &str| ["* mycontacts", "* my contacts"].contains(&name.to_lowercase().as_str());
        for name in text
            .split(":::")
            .flat_map(|names| names.split(';'))
            .map(str::trim)
            .filter(|name| !name.is_empty() && !is_implied(name))
        {
            let name = name.trim_start_matches("* ").to_owned();
            if self.has_space() && !self.categories.contains(&name) {
                self.categories.push(name);
            }
        }
    }

    /// Without a label it is the birthday.
    fn add_date(&mut self, date: Date, label: Option<&str>, text: &str) -> Result<(), String> {
        let (day, result) = match date {
            Date::Valid(day) => (day, Ok(())),
            Date::WithoutCentury(day) => {
                (day, Err(format!("the year of {} is left out: it has no century", quoted(text))))
            }
            Date::Empty => return Ok(()),
            Date::Invalid => return Err(left_out(text, "it is not a date such as 1980-04-12")),
        };
        let parameters = day.starts_with(&NO_YEAR.to_string()).then(|| format!("X-APPLE-OMIT-YEAR={NO_YEAR}"));
        let line = match label {
            Some(label) => labels::labelled("X-ABDATE", day, label),
            None => Line::new("BDAY", vec![day]),
        };
        if label.is_none() && self.lines.iter().any(|known| known.name == "BDAY" && !known.has_value_of(&line)) {
            return Err(left_out(text, "the contact has another birthday"));
        }
        self.push(Line { parameters: parameters.into_iter().collect(), ..line });
        result
    }

    fn add_gender(&mut self, text: &str) -> Result<(), String> {
        let known = [("M", "m male mannlich masculin homme"), ("F", "f w female weiblich feminin femme")];
        let folded = fold(text);
        match known.iter().find(|(_, words)| words.split(' ').any(|word| word == folded)) {
            Some((sex, _)) => self.push(Line::new("X-GENDER", vec![(*sex).to_owned()])),
            None if is_default(text) => {}
            None => return Err(left_out(text, "it is not a known gender")),
        }
        Ok(())
    }

    fn add_written(&mut self, text: &str) -> Result<(), String> {
        let mut result = Ok(());
        for written in text.lines().filter(|written| !written.trim().is_empty()) {
            if !self.has_space() {
                break;
            }
            match Line::parse(written) {
                Some(line) => self.written.push(line),
                None => result = result.and(Err(left_out(written, "it is not a line of a vCard"))),
            }
        }
        result
    }

    pub(super) fn finish(mut self) -> Finished {
        let mut remarks = Vec::new();
        if self.birth.iter().any(|part| !part.is_empty()) {
            let [year, month, day] = std::mem::take(&mut self.birth);
            let text = format!("{year}-{month}-{day}");
            remarks.extend(self.add_date(Date::of(&year, &month, &day), None, &text).err());
        }
        if self.lacks_address || !self.lines.iter().any(|line| line.name == "EMAIL") {
            let found = std::mem::take(&mut self.spare_addresses);
            remarks.extend(self.add_mailboxes(Mailboxes { found, rest: Vec::new() }, "").err());
        }
        let display_name = self.decide_name();
        for other in self.common_names.iter().filter(|name| !name.is_empty() && !self.is_named(&display_name, name)) {
            remarks.push(left_out(other, "the contact has another name"));
        }
        let lines = if self.count > VALUES_MAX {
            Err("it has more than 990 values")
        } else if display_name.is_empty() {
            Err("it has no name, no company, no address and no telephone number")
        } else {
            Ok(self.into_lines(display_name))
        };
        Finished { lines, remarks }
    }

    /// Whether the card has all words of a further name.
    fn is_named(&self, display_name: &str, name: &str) -> bool {
        let known = format!("{display_name} {}", self.name.join(" ")).to_lowercase();
        name.to_lowercase().split([' ', ',']).all(|word| known.contains(word))
    }

    fn decide_name(&mut self) -> String {
        let name = std::mem::take(&mut self.name_or_surname);
        let given = &self.name[1];
        let has_given_name =
            !given.is_empty() && format!(" {} ", name.replace(',', " ")).contains(&format!(" {given} "));
        if has_given_name && name != *given {
            self.name[0] = name.replacen(given, "", 1).trim_matches([' ', ',']).to_owned();
            self.common_names.push(name);
        } else if !name.is_empty() {
            self.name[0] = name;
        }
        let [surname, given, middle, _, suffix] = &self.name;
        let parts = [given, middle, surname, suffix].map(String::as_str);
        let joined = parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(" ");
        let first =
            |property: &str| self.lines.iter().find(|line| line.name == property).map_or("", |line| line.value(0));
        let company = self.organizations.values().next().map_or("", |[company, _]| company);
        let common = self.common_names.first().map_or("", String::as_str);
        let names: [&str; 5] = [&self.display_name, common, &joined, &self.mailbox_name, company];
        let mut names = names.into_iter().chain(["NICKNAME", "EMAIL", "TEL"].map(first));
        names.find(|name| !name.is_empty()).unwrap_or_default().to_owned()
    }

    fn into_lines(mut self, display_name: String) -> Vec<Line> {
        // Phones show only N, and vCard 3 requires it.
        if self.name[..3].iter().all(String::is_empty) {
            self.name[0].clone_from(&display_name);
        }
        let mut lines = vec![Line::new("FN", vec![display_name]), Line::new("N", self.name.into())];
        lines.extend(self.organizations.into_values().map(|[company, department]| {
            Line::new("ORG", if department.is_empty() { vec![company] } else { vec![company, department] })
        }));
        lines.extend(self.lines);
        lines.extend(self.addresses.into_lines());
        lines.extend((!self.categories.is_empty()).then(|| Line::new("CATEGORIES", self.categories)));
        append(&mut self.note, "\n", &self.details);
        lines.extend((!self.note.is_empty()).then(|| Line::new("NOTE", vec![self.note])));
        // A written line takes the place of the one that was built from its column.
        let mut written = self.written;
        let is_single = |line: &Line| SINGLE.contains(&line.name.as_str());
        lines.retain(|line| !is_single(line) || written.iter().all(|other| other.name != line.name));
        for line in &mut lines {
            if let Some(index) = written.iter().position(|other| other.has_value_of(line)) {
                *line = written.remove(index);
            }
        }
        lines.extend(written);
        lines
    }
}

/// Without surrounding space and control characters.
fn clean(text: &str, has_lines: bool) -> String {
    let is_control =
        |c: char| (c.is_control() || matches!(c, '\u{2028}' | '\u{2029}')) && !(has_lines && matches!(c, '\n' | '\t'));
    text.replace("\r\n", "\n").replace(is_control, " ").trim().to_owned()
}

/// Appends a further value of one part, unless it is the same.
fn append(part: &mut String, separator: &str, text: &str) {
    if part != text && !text.is_empty() {
        part.extend([if part.is_empty() { "" } else { separator }, text]);
    }
}

pub(super) fn left_out(text: &str, why: &str) -> String {
    format!("{} is left out: {why}", quoted(text))
}

fn is_default(text: &str) -> bool {
    fold(text).split(' ').all(|word| DEFAULT_SETTINGS.split(' ').any(|known| known == word))
}

/// Such as `4.91511E+11`.
fn is_rounded(number: &str) -> bool {
    number.split_once("E+").is_some_and(|(digits, _)| digits.replace(',', ".").parse::<f64>().is_ok())
}
