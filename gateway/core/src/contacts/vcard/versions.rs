//! Converts properties between vCard 3 and 4, and leaves out what the other version cannot express (RFC 6350 appendix A).
//! Phones show garbled names if a card of version 3 has properties or components of version 4.

use std::collections::HashSet;

use calcard::vcard::{
    VCardEntry, VCardParameter, VCardParameterName as Name, VCardParameterValue as Value, VCardProperty, VCardValue,
    VCardValueType,
};

use super::{Property, Version};

/// RFC 2426, RFC 2739 and RFC 4770. The value of `GEO` has another syntax in each version.
const IN_BOTH: [&str; 26] = [
    "SOURCE",
    "FN",
    "N",
    "NICKNAME",
    "PHOTO",
    "BDAY",
    "ADR",
    "TEL",
    "EMAIL",
    "IMPP",
    "TZ",
    "TITLE",
    "ROLE",
    "LOGO",
    "ORG",
    "CATEGORIES",
    "NOTE",
    "PRODID",
    "REV",
    "SOUND",
    "UID",
    "URL",
    "KEY",
    "FBURL",
    "CALADRURI",
    "CALURI",
];
/// Properties of version 4, with the names that programs use for them in version 3.
const RENAMED: [(VCardProperty, &str); 2] =
    [(VCardProperty::Kind, "X-ADDRESSBOOKSERVER-KIND"), (VCardProperty::Member, "X-ADDRESSBOOKSERVER-MEMBER")];

pub(super) fn convert(mut entries: Vec<VCardEntry>, to: Version) -> Vec<VCardEntry> {
    let mut alternatives = HashSet::new();
    entries.retain_mut(|entry| {
        let is_renamed = rename(entry, to);
        let name = entry.name.as_str().to_ascii_uppercase();
        let is_known = is_renamed || name.starts_with("X-") || IN_BOTH.contains(&name.as_str());
        match to {
            Version::Three => is_known && is_first(entry, &mut alternatives) && to_three(entry),
            Version::Four => is_known && to_four(entry),
        }
    });
    if to == Version::Three && entries.iter().all(|entry| entry.name != VCardProperty::N) {
        entries.push(VCardEntry::new(VCardProperty::N).with_values(vec![VCardValue::Text(String::new()); 5]));
    }
    entries
}

fn rename(entry: &mut VCardEntry, to: Version) -> bool {
    let new = RENAMED.into_iter().find_map(|(four, three)| match to {
        Version::Three => (entry.name == four).then(|| VCardProperty::Other(three.to_owned())),
        Version::Four => Property(entry).is_named(three).then_some(four),
    });
    // Apple's programs compare the kind with "group".
    if let (Version::Three, [VCardValue::Kind(kind)]) = (to, entry.values.as_slice()) {
        entry.values = vec![VCardValue::Text(calcard::common::IanaString::as_str(kind).to_ascii_lowercase())];
    }
    new.map(|new| entry.name = new).is_some()
}

/// Whether it is the first of the alternative forms of a value (RFC 6350 5.4), and no pronunciation (RFC 9554 4.6).
fn is_first(entry: &VCardEntry, seen: &mut HashSet<(String, String)>) -> bool {
    entry.params.iter().all(|parameter| parameter.name != Name::Phonetic)
        && entry.alt_id().is_none_or(|id| seen.insert((entry.name.as_str().to_owned(), id.to_owned())))
}

/// Returns whether version 3 can express it.
fn to_three(entry: &mut VCardEntry) -> bool {
    let is_preferred = Property(entry).parameter("PREF").any(|rank| rank == "1");
    entry.params.retain(|parameter| matches!(parameter.name, Name::Type | Name::Language | Name::Other(_)));
    if is_preferred {
        entry.params.push(VCardParameter::typ(Value::Text("PREF".to_owned())));
    }
    match (&entry.name, entry.values.first_mut()) {
        (VCardProperty::N, _) => entry.values.truncate(5),
        (VCardProperty::Adr, _) => entry.values.truncate(7),
        (VCardProperty::Tel, Some(VCardValue::Text(number))) => *number = number.trim_start_matches("tel:").to_owned(),
        (VCardProperty::Photo | VCardProperty::Logo | VCardProperty::Sound, Some(VCardValue::Text(_))) => {
            entry.params.push(VCardParameter::value(Value::ValueType(VCardValueType::Uri)));
        }
        (VCardProperty::Tz, Some(VCardValue::Text(_))) => {
            entry.params.push(VCardParameter::value(Value::ValueType(VCardValueType::Text)));
        }
        (VCardProperty::Bday, value) => {
            let date = value.and_then(|value| value.as_partial_date_time());
            return date.is_some_and(|date| date.year.is_some() && date.month.is_some() && date.day.is_some());
        }
        _ => {}
    }
    true
}

fn to_four(entry: &mut VCardEntry) -> bool {
    let is_type = |parameter: &VCardParameter, name: &str| {
        parameter.name == Name::Type && parameter.value.as_text().is_some_and(|kind| kind.eq_ignore_ascii_case(name))
    };
    let is_preferred = entry.params.iter().any(|parameter| is_type(parameter, "pref"));
    let is_binary = matches!(entry.values.first(), Some(VCardValue::Binary(_)));
    entry.params.retain(|parameter| {
        !is_binary
            && !["pref", "internet", "dom", "intl", "postal", "parcel"].iter().any(|name| is_type(parameter, name))
    });
    if is_preferred {
        entry.params.push(VCardParameter::pref(Value::Integer(1)));
    }
    true
}
