//! Gives what Outlook, Android and Samsung write in vCard 2.1 the forms that CardDAV clients show.

use super::{Declared, head::NAMELESS, value::from_quoted_printable};
use crate::contacts::vcard::{
    Version,
    dates::{self, Date, Offset},
    labels::{self, Labels, translated},
    line::{Line, Parameter, split, unescape},
};

/// Outlook's properties for people, with Apple's labels.
const PEOPLE: [(&str, &str); 4] =
    [("X-MS-SPOUSE", "Spouse"), ("X-MS-MANAGER", "Manager"), ("X-MS-ASSISTANT", "Assistant"), ("X-MS-CHILD", "Child")];
/// Android's relations 1 to 14. Apple has no labels for those in lower case.
const RELATIONS: &str = "Assistant,Brother,Child,domestic partner,Father,Friend,Manager,Mother,Parent,Partner,\
    referred by,relative,Sister,Spouse";

pub(super) fn resolve(lines: Vec<Line>, declared: Declared) -> Vec<Line> {
    let mut labels = Labels::of(&lines);
    let mut resolved = Vec::new();
    for mut line in lines {
        let mut label = name_parameters(&mut line);
        if declared != Declared::Current(Version::Four) {
            label = rename(&mut line).or(label);
            rewrite_value(&mut line);
        }
        let label = label.and_then(|label| labels.attach(&mut line, &label));
        resolved.extend([line].into_iter().chain(label));
    }
    resolved
}

/// Makes types of the parameters without a name, and returns the one that is a label of the user's own.
fn name_parameters(line: &mut Line) -> Option<String> {
    let mut label = None;
    for word in line.take(NAMELESS) {
        if let Some(inner) = word.strip_prefix("X-CUSTOM(").and_then(|rest| rest.strip_suffix(')')) {
            // Samsung: `X-CUSTOM(CHARSET=UTF-8,ENCODING=QUOTED-PRINTABLE,=41)`.
            label = Some(match inner.split_once("QUOTED-PRINTABLE,") {
                Some((_, text)) => String::from_utf8_lossy(&from_quoted_printable(text.as_bytes())).into_owned(),
                None => inner.to_owned(),
            });
        } else if matches!(word.as_str(), "X-INTERNET" | "X-VOICE") {
            // Android writes these standard types as it writes labels.
            line.add("TYPE", &word[2..]);
        } else if let Some(own) = word.strip_prefix("X-").filter(|own| !own.is_empty()) {
            label = Some(own.to_owned());
        } else {
            line.parameters.extend(word.split(',').map(|kind| Parameter::new("TYPE", kind.trim())));
        }
    }
    label
}

/// Gives an extension the name that clients know, and returns its label.
fn rename(line: &mut Line) -> Option<String> {
    if let Some((_, label)) = PEOPLE.iter().find(|(name, _)| *name == line.name) {
        line.rename(labels::RELATED);
        return Some(translated(label));
    }
    match (line.name.as_str(), line.value.as_str()) {
        ("X-MS-ANNIVERSARY" | "X-WAB-WEDDING_ANNIVERSARY", _) if Date::of(line).is_some() => {
            line.rename(labels::DATE);
            return Some(translated("Anniversary"));
        }
        ("X-ANDROID-CUSTOM", _) => return android_row(line),
        ("X-MS-TEL", _) => line.rename("TEL"),
        ("X-NICKNAME", _) => line.rename("NICKNAME"),
        ("X-WAB-GENDER", "1") => *line = Line::new("X-GENDER", "F"),
        ("X-WAB-GENDER", "2") => *line = Line::new("X-GENDER", "M"),
        _ => {}
    }
    None
}

/// A row of Android's database: its kind, the value, a number for its type, and the label if that is 0.
fn android_row(line: &mut Line) -> Option<String> {
    let columns: Vec<_> = split(&line.value, ';').chain(std::iter::repeat("")).take(4).collect();
    let [kind, value, number, own] = columns[..] else { return None };
    let own = if own.is_empty() { translated("Other") } else { unescape(own) };
    let (name, label) = match kind.strip_prefix("vnd.android.cursor.item/")? {
        "nickname" => ("NICKNAME", None),
        "contact_event" if Date::of(&Line::new("", value)).is_some() => {
            (labels::DATE, Some(if number == "1" { translated("Anniversary") } else { own }))
        }
        "relation" => {
            let known =
                number.parse::<usize>().ok().and_then(|number| RELATIONS.split(',').nth(number.checked_sub(1)?));
            let label = |name: &str| if name.starts_with(char::is_uppercase) { translated(name) } else { name.into() };
            (labels::RELATED, Some(known.map_or(own, label)))
        }
        _ => return None,
    };
    *line = Line::new(name, value);
    label
}

fn rewrite_value(line: &mut Line) {
    line.take_if("VALUE", |kind| kind.eq_ignore_ascii_case("inline"));
    if !line.take_if("VALUE", |kind| kind.eq_ignore_ascii_case("url")).is_empty() {
        line.add("VALUE", "uri");
    }
    match line.name.as_str() {
        "BDAY" | "REV" | labels::DATE => dates::to_three(line),
        "GEO" if !line.value.contains([';', ':']) => line.value = line.value.replace("\\,", ";").replace(',', ";"),
        "TZ" => match Offset::parse(&line.value) {
            Some(offset) => line.value = offset.text(":"),
            None if !line.has_parameter("VALUE") => line.add("VALUE", "text"),
            None => {}
        },
        // vCard 2.1 may leave out the last components.
        "N" | "ADR" => {
            let count: usize = if line.name == "N" { 5 } else { 7 };
            line.value += &";".repeat(count.saturating_sub(split(&line.value, ';').count()));
        }
        // In vCard 2.1 it may be the pronunciation of the name.
        "SOUND" if !line.has_parameter("ENCODING") && !line.has_parameter("VALUE") => line.rename("X-PHONETIC-NAME"),
        _ => {}
    }
}
