//! Values whose syntax differs between the versions: texts, names, addresses, positions, numbers, time zones and genders.

use crate::contacts::{
    from_hex, hex,
    vcard::{
        dates::Offset,
        line::{Line, escape, is_control, split},
        media::{after_scheme, percent_decoded},
    },
};

/// Has a value of version 4 in hexadecimal, if version 3 has only a part of it.
const WHOLE: &str = "X-WHOLE-VALUE";
const NAME_COMPONENTS: usize = 5;
const ADDRESS_COMPONENTS: usize = 7;
/// Properties whose value is a text without components.
const TEXTS: [&str; 7] = ["FN", "NICKNAME", "NOTE", "TITLE", "ROLE", "CATEGORIES", "TEL"];

fn coordinates<'a>(mut numbers: impl Iterator<Item = &'a str>) -> Option<[&'a str; 2]> {
    let mut next = || numbers.next().map(str::trim).filter(|number| number.parse::<f64>().is_ok_and(f64::is_finite));
    Some([next()?, next()?])
}

/// The value of `N`, `ADR` or `GEO` in version 3.
///
/// RFC 9554 adds components, and asks writers to repeat them in the older ones. Where one has not, this does it.
pub(super) fn shortened(name: &str, value: &str) -> Option<String> {
    if name == "GEO" {
        let value = value.replace('\\', "");
        return Some(coordinates(after_scheme(&value, "geo:").unwrap_or(&value).split([',', ';']))?.join(";"));
    }
    let count = if name == "N" { NAME_COMPONENTS } else { ADDRESS_COMPONENTS };
    let mut components: Vec<_> = split(value, ';').map(str::to_owned).collect();
    components.resize(components.len().max(count), String::new());
    let further = components.split_off(count);
    if name == "N" {
        // The second surname and the generation belong to the surname and the suffix.
        for (at, word) in [0, 4].into_iter().zip(&further) {
            if !components[at].contains(word.as_str()) {
                components[at] = format!("{} {word}", components[at]).trim().to_owned();
            }
        }
    } else if components[2].is_empty() {
        components[2] = further.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(" ");
    }
    Some(components.join(";"))
}

/// Gives `N`, `ADR` or `GEO` its value in version 3, and notes the whole value if a part of it is missing there.
pub(super) fn shorten(line: &mut Line) {
    let Some(short) = shortened(&line.name, &line.value) else { return };
    let is_whole = match line.name.as_str() {
        "GEO" => line.value.replace('\\', "") == format!("geo:{}", short.replace(';', ",")),
        _ => line.value.trim_end_matches(';') == short.trim_end_matches(';'),
    };
    if line.name == "GEO" {
        line.take("VALUE");
    }
    if !is_whole {
        line.add(WHOLE, &hex(line.value.as_bytes()));
    }
    line.value = short;
}

/// The reverse of [`shorten`], unless a user has changed the value. Returns whether there was a value to restore.
pub(super) fn restore_whole(line: &mut Line) -> bool {
    let whole = line.take(WHOLE).first().and_then(|digits| String::from_utf8(from_hex(digits)?).ok());
    let is_current =
        |whole: &String| !whole.contains(is_control) && shortened(&line.name, whole).as_ref() == Some(&line.value);
    whole.filter(is_current).map(|whole| line.value = whole).is_some()
}

pub(super) fn position_to_four(line: &mut Line) {
    line.value = line.value.replace("\\;", ";");
    if !restore_whole(line)
        && let Some(short) = shortened("GEO", &line.value)
    {
        line.take("VALUE");
        line.value = format!("geo:{}", short.replace(';', ","));
    }
}

/// Version 3 escapes each semicolon of a text.
pub(super) fn escapes_to_three(line: &mut Line) {
    if TEXTS.contains(&line.name.as_str()) {
        line.value = split(&line.value, ';').collect::<Vec<_>>().join("\\;");
    }
}

/// Removes the escapes that version 4 does not require (RFC 6350 3.4). Thunderbird shows them, and saves them as text.
pub(super) fn escapes_to_four(line: &mut Line) {
    let needless = match line.name.as_str() {
        "N" | "ADR" | "ORG" => ":\"",
        name if TEXTS.contains(&name) => ":\";",
        _ => return,
    };
    let mut value = String::with_capacity(line.value.len());
    let mut rest = line.value.chars();
    while let Some(character) = rest.next() {
        let escaped = if character == '\\' { rest.next() } else { None };
        if !escaped.is_some_and(|escaped| needless.contains(escaped)) {
            value.push(character);
        }
        value.extend(escaped);
    }
    line.value = value;
}

/// Version 4 also allows a text, so the way back needs no change.
pub(super) fn telephone_to_text(line: &mut Line) {
    line.take("VALUE");
    if let Some(number) = after_scheme(&line.text(), "tel:") {
        line.value = escape(&String::from_utf8_lossy(&percent_decoded(number)));
    }
}

pub(super) fn zone_to_three(line: &mut Line) {
    if let Some(offset) = Offset::parse(&line.value) {
        line.take("VALUE");
        line.value = offset.text(":");
    } else if !line.has("VALUE", "uri") {
        line.take("VALUE");
        line.add("VALUE", "text");
    }
}

pub(super) fn zone_to_four(line: &mut Line) {
    line.take_if("VALUE", |kind| !kind.eq_ignore_ascii_case("uri"));
    if let Some(offset) = Offset::parse(&line.value) {
        line.value = offset.text("");
        line.add("VALUE", "utc-offset");
    }
}

/// Programs write `X-GENDER` as version 4 does, or as a word.
pub(super) fn gender_in_four(value: &str) -> String {
    let (sex, identity) = value.split_at(value.find(';').unwrap_or(value.len()));
    // A client that does not know the property takes it for one text, and escapes the separator.
    let sex = sex.trim_end_matches('\\').to_ascii_uppercase();
    match sex.as_str() {
        "" | "M" | "F" | "O" | "N" | "U" => sex + identity,
        "MALE" => "M".to_owned(),
        "FEMALE" => "F".to_owned(),
        _ => format!(";{value}"),
    }
}
