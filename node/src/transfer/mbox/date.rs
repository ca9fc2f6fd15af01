//! Dates of mbox separators and of the header fields Received and Date, in all forms that mail programs write.
//!
//! The words may come in any order: `Tue Jan  2 03:04:05 2024`, `Tue Jan 2 03:04 MET DST 2024`,
//! `Mon, 2 Jan 24 3:04:05 PM +0100 (CET)`, `2024-01-02T03:04:05Z`. A date without a zone is taken as UTC.

use jiff::civil::DateTime;

const MONTHS: [&str; 12] = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const WEEKDAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
/// Zones by name and their offset in hours. RFC 5322 4.3 defines the American ones; unknown names count as UTC.
const ZONES: [(&str, i32); 19] = [
    ("EST", -5),
    ("EDT", -4),
    ("CST", -6),
    ("CDT", -5),
    ("MST", -7),
    ("MDT", -6),
    ("PST", -8),
    ("PDT", -7),
    ("BST", 1),
    ("CET", 1),
    ("MET", 1),
    ("CEST", 2),
    ("MEST", 2),
    ("MESZ", 2),
    ("EET", 2),
    ("EEST", 3),
    ("MSK", 3),
    ("JST", 9),
    ("AEST", 10),
];

/// The parts of a date that were found.
#[derive(Default)]
struct Parts {
    year: Option<i16>,
    month: Option<i8>,
    day: Option<i8>,
    time: Option<(i8, i8, i8)>,
    /// 12 for PM, 0 for AM.
    half: Option<i8>,
    offset_minutes: Option<i32>,
    summer: bool,
}

/// Parses a date in milliseconds since 1970; earlier ones are 0. None unless the text has day, month, year and time, and
/// nothing else before them.
pub(crate) fn parse(text: &str) -> Option<u64> {
    let mut parts = Parts::default();
    for word in text.split([' ', '\t', ',']).filter(|word| !word.is_empty()) {
        if word.starts_with('(') || !parts.take(word)? {
            // A comment, or `remote from host`.
            break;
        }
    }
    parts.unix_millis()
}

impl Parts {
    /// Takes a word. False if it is the first one after a complete date, none if it belongs to no date.
    fn take(&mut self, word: &str) -> Option<bool> {
        let lower = word.to_ascii_lowercase();
        let named = |names: &[&str]| names.iter().position(|name| lower.starts_with(name));
        let complete = self.year.is_some() && self.month.is_some() && self.day.is_some() && self.time.is_some();
        if word.bytes().all(|byte| byte.is_ascii_digit()) {
            return self.number(word).or_else(|| complete.then_some(false));
        }
        if self.month.is_none() && word.len() <= 9 && word.is_ascii() {
            if let Some(month) = named(&MONTHS).filter(|month| is_name(&lower, *month)) {
                self.month = i8::try_from(month + 1).ok();
                return Some(true);
            }
            if named(&WEEKDAYS).is_some() && lower.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'.') {
                return Some(true);
            }
        }
        if let Some((date, time)) = word.split_once('T').filter(|(date, _)| date.len() == 10) {
            return Some(self.hyphened(date)? && self.time(time.trim_end_matches('Z'))?);
        }
        if self.time.is_none() && word.contains(':') {
            return self.time(word);
        }
        if self.day.is_none() && word.contains(['-', '/']) {
            return self.hyphened(word);
        }
        self.time?;
        if self.zone(word, &lower) { Some(true) } else { complete.then_some(false) }
    }

    fn number(&mut self, word: &str) -> Option<bool> {
        let number: i16 = word.parse().ok()?;
        if self.day.is_none() && word.len() <= 2 {
            self.day = Some(i8::try_from(number).ok()?.max(1));
        } else if self.year.is_none() {
            // RFC 5322 4.3: years of two and three digits.
            self.year = Some(match (word.len(), number) {
                (4, _) => number,
                (2, 0..50) => 2000 + number,
                (2 | 3, _) => 1900 + number,
                _ => return None,
            });
        } else {
            return None;
        }
        Some(true)
    }

    /// `2024-01-02`, `2024/01/02` and `02-Jan-2024`.
    fn hyphened(&mut self, word: &str) -> Option<bool> {
        let parts: Vec<&str> = word.split(['-', '/']).collect();
        let [first, month, last] = parts[..] else { return None };
        let (year, day) = if first.len() == 4 { (first, last) } else { (last, first) };
        let named = MONTHS.iter().position(|name| month.eq_ignore_ascii_case(name));
        self.month = Some(match named {
            Some(month) => i8::try_from(month + 1).ok()?,
            None if first.len() == 4 => month.parse().ok()?,
            None => return None,
        });
        self.day = Some(day.parse().ok()?);
        self.number(year)
    }

    /// `3:04`, `03:04:05` and `03:04:05.678`, each with an offset after it.
    fn time(&mut self, word: &str) -> Option<bool> {
        let zone = word.find(['+', '-']).unwrap_or(word.len());
        let mut numbers = word[..zone].split(':').map(|part| part.split('.').next().unwrap_or_default().parse::<i8>());
        let hour = numbers.next()?.ok()?;
        let minute = numbers.next()?.ok()?;
        let second = numbers.next().unwrap_or(Ok(0)).ok()?;
        // A leap second is not a time here.
        self.time = Some((hour, minute, second.min(59)));
        if zone < word.len() {
            self.offset_minutes = Some(offset(&word[zone..])?);
        }
        Some(true)
    }

    fn zone(&mut self, word: &str, lower: &str) -> bool {
        if let Some(offset) = offset(word) {
            self.offset_minutes = Some(offset);
        } else if lower == "am" || lower == "pm" {
            self.half = Some(if lower == "pm" { 12 } else { 0 });
        } else if lower == "dst" {
            self.summer = true;
        } else if word.len() <= 5 && word.bytes().all(|byte| byte.is_ascii_uppercase()) {
            let known = ZONES.iter().find(|(name, _)| *name == word);
            self.offset_minutes.get_or_insert(known.map_or(0, |(_, hours)| hours * 60));
        } else {
            return false;
        }
        true
    }

    fn unix_millis(self) -> Option<u64> {
        let (mut hour, minute, second) = self.time?;
        if let Some(half) = self.half {
            hour = hour % 12 + half;
        }
        let civil = DateTime::new(self.year?, self.month?, self.day?, hour, minute, second, 0).ok()?;
        let utc = civil.to_zoned(jiff::tz::TimeZone::UTC).ok()?.timestamp().as_millisecond();
        let offset = self.offset_minutes.unwrap_or_default() + if self.summer { 60 } else { 0 };
        Some(u64::try_from(utc - i64::from(offset) * 60_000).unwrap_or_default())
    }
}

/// Whether a word is a month's name or its beginning, and not another word that begins like it.
fn is_name(lower: &str, month: usize) -> bool {
    const FULL: [&str; 12] = [
        "january",
        "february",
        "march",
        "april",
        "may",
        "june",
        "july",
        "august",
        "september",
        "october",
        "november",
        "december",
    ];
    FULL[month].starts_with(lower.trim_end_matches('.'))
}

/// `+0100` or `-03:30` in minutes.
fn offset(word: &str) -> Option<i32> {
    let sign = if word.starts_with('-') { -1 } else { 1 };
    let digits = word.strip_prefix(['+', '-'])?.replace(':', "");
    let number: i32 = digits.parse().ok().filter(|_| digits.len() == 4 && !digits.starts_with(['+', '-']))?;
    Some(sign * (number / 100 * 60 + number % 100))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_of_all_programs_are_parsed() {
        const EXPECTED: u64 = 1_704_164_645_000;
        for text in [
            "Tue Jan  2 03:04:05 2024",
            "Tue Jan 02 03:04:05 2024",
            "Tue Jan 2 03:04:05 +0000 2024",
            "Tue Jan 2 04:04:05 2024 +0100",
            "Tue Jan  2 04:04:05 CET 2024",
            "Tue Jan  2 05:04:05 MET DST 2024",
            "Tue Jan  2 03:04:05 2024 remote from uucphost",
            "Mon, 1 Jan 2024 22:04:05 EST",
            "Tue, 02 Jan 24 03:04:05 GMT",
            "Tue, 2 January 2024 3:04:05 AM",
            "2 Jan 124 03:04:05 -0000 (UTC)",
            "2024-01-02 03:04:05",
            "2024-01-02T04:04:05.123+01:00",
            "2024-01-02T03:04:05Z",
            "02-Jan-2024 03:04:05 +0000",
        ] {
            assert_eq!(parse(text), Some(EXPECTED), "{text}");
        }
        assert_eq!(parse("Tue Jan 2 03:04 2024"), Some(EXPECTED - 5000));
        assert_eq!(parse("Tue Jan 2 3:04:05 PM 2024"), Some(EXPECTED + 12 * 3_600_000));
        assert_eq!(parse("Thu Jan  1 00:00:00 1942"), Some(0), "before 1970");
    }

    #[test]
    fn text_is_no_date() {
        for text in [
            "",
            "my side some questions:",
            "Monday to Friday 9:00 2024",
            "May 2024",
            "Jan 2 2024",
            "Tue Jan 32 03:04:05 2024",
            "the office Tue Jan 2 03:04:05 2024",
            "10:30 we meet on Jan 2 2024",
            "ü:ä 1 Jan 2024",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
