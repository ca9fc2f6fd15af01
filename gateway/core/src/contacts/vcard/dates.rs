//! Dates and time zones: version 3 writes them with separators and needs a year, version 4 writes them without.

use super::line::Line;

/// Apple's year for a date without one. It is a leap year.
const NO_YEAR: &str = "1604";
/// Names the year that stands for none. iOS drops it when it saves a card, and keeps the year.
const OMIT_YEAR: &str = "X-APPLE-OMIT-YEAR";

/// The digits of a text that has only digits and this separator.
fn digits(text: &str, separator: char) -> Option<String> {
    Some(text.replace(separator, "")).filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()))
}

/// An offset from UTC.
pub(super) struct Offset {
    sign: char,
    /// `hhmm`
    digits: String,
}

impl Offset {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let sign = text.chars().next().filter(|sign| matches!(sign, '+' | '-'))?;
        let digits = digits(&text[1..], ':').filter(|digits| matches!(digits.len(), 2 | 4))?;
        Some(Self { sign, digits: format!("{digits:0<4}") })
    }

    pub(super) fn text(&self, separator: &str) -> String {
        format!("{}{}{separator}{}", self.sign, &self.digits[..2], &self.digits[2..])
    }
}

enum Zone {
    Local,
    Utc,
    Offset(Offset),
}

struct Time {
    /// `hhmmss`
    digits: String,
    zone: Zone,
}

impl Time {
    fn parse(text: &str) -> Option<Self> {
        let (clock, zone) = text.split_at(text.find(['Z', '+', '-']).unwrap_or(text.len()));
        let whole_seconds = clock.split(['.', ',']).next()?;
        let digits = digits(whole_seconds, ':').filter(|digits| matches!(digits.len(), 2 | 4 | 6))?;
        let zone = match zone {
            "" => Zone::Local,
            "Z" => Zone::Utc,
            offset => Zone::Offset(Offset::parse(offset)?),
        };
        Some(Self { digits: format!("{digits:0<6}"), zone })
    }

    fn text(&self, separator: &str) -> String {
        let zone = match &self.zone {
            Zone::Local => String::new(),
            Zone::Utc => "Z".to_owned(),
            Zone::Offset(offset) => offset.text(separator),
        };
        format!("T{}{zone}", [&self.digits[..2], &self.digits[2..4], &self.digits[4..]].join(separator))
    }
}

/// A date that has a month and a day, which both versions can express.
pub(super) struct Date {
    year: Option<String>,
    /// `MMDD`
    day: String,
    time: Option<Time>,
}

impl Date {
    /// The value of a property, in the form of any version.
    pub(super) fn of(line: &Line) -> Option<Self> {
        let text = line.text();
        let (date, time) = match text.trim().split_once('T') {
            Some((date, time)) => (date, Some(Time::parse(time)?)),
            None => (text.trim(), None),
        };
        let digits = digits(date, '-')?;
        let (year, day) = match digits.len() {
            4 if date.starts_with("--") => (None, digits.as_str()),
            8 if !date[..4].contains('-') => (Some(&digits[..4]), &digits[4..]),
            _ => return None,
        };
        let year = year.filter(|year| *year != NO_YEAR && !line.has(OMIT_YEAR, year));
        Some(Self { year: year.map(str::to_owned), day: day.to_owned(), time })
    }

    pub(super) fn in_four(&self) -> String {
        let time = self.time.as_ref().map(|time| time.text("")).unwrap_or_default();
        format!("{}{}{time}", self.year.as_deref().unwrap_or("--"), self.day)
    }

    fn in_three(&self) -> String {
        let time = self.time.as_ref().map(|time| time.text(":")).unwrap_or_default();
        format!("{}-{}-{}{time}", self.year.as_deref().unwrap_or(NO_YEAR), &self.day[..2], &self.day[2..])
    }
}

/// Writes a date as version 3 does; any other value stays.
pub(super) fn to_three(line: &mut Line) {
    let Some(date) = Date::of(line) else { return };
    line.take("VALUE");
    line.take(OMIT_YEAR);
    line.value = date.in_three();
    if date.year.is_none() {
        line.add(OMIT_YEAR, NO_YEAR);
    }
}

/// Writes a date as version 4 does; any other value becomes a text, unless it is a part of a date.
pub(super) fn to_four(line: &mut Line) {
    let date = Date::of(line);
    let is_text = line.take("VALUE").iter().any(|kind| kind.eq_ignore_ascii_case("text"));
    line.take(OMIT_YEAR);
    match date {
        Some(date) if line.name == "REV" && date.time.is_none() => line.value = date.in_four() + "T000000Z",
        Some(date) => line.value = date.in_four(),
        None if is_text || digits(&line.value, '-').is_none_or(|digits| digits.len() > 6) => line.add("VALUE", "text"),
        None => {}
    }
}
