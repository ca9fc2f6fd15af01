//! Dates in text that may be none: mbox separators, and the times of receipt of imported messages.
//!
//! The words may come in any order: `Tue Jan  2 03:04:05 2024`, `Tue Jan 2 03:04 MET DST 2024`,
//! `Mon, 2 Jan 24 3:04:05 PM +0100 (CET)`, `2024-01-02T03:04:05Z`. A date without a zone is taken as UTC.

use super::{DateTime, ZONES, full_year, is_day, minutes_of_offset, month_at_start};

const WEEKDAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
/// Zones that RFC 5322 does not define, in hours. Unknown names count as UTC.
const MORE_ZONES: [(&str, i16); 11] = [
    ("bst", 1),
    ("cet", 1),
    ("met", 1),
    ("cest", 2),
    ("mest", 2),
    ("mesz", 2),
    ("eet", 2),
    ("eest", 3),
    ("msk", 3),
    ("jst", 9),
    ("aest", 10),
];
/// 9999-12-30T22:00:00Z, the last time that has a year of four digits in every zone.
const UNIX_SECONDS_MAX: i64 = 253_402_207_200;

/// The parts of a date that were found.
#[derive(Default)]
struct Parts {
    year: Option<i16>,
    month: Option<u8>,
    day: Option<u8>,
    time: Option<(i8, i8, i8)>,
    /// 12 for PM, 0 for AM.
    half: Option<i8>,
    offset_minutes: Option<i16>,
    summer: bool,
}

/// Parses a date in milliseconds since 1970; earlier ones are 0. None unless the text has day, month, year and time, and
/// nothing else before them.
#[must_use]
pub fn strict_unix_millis(text: &str) -> Option<u64> {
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

        let complete = self.year.is_some() && self.month.is_some() && self.day.is_some() && self.time.is_some();
        if word.bytes().all(|byte| byte.is_ascii_digit()) {
            return self.number(word).or_else(|| complete.then_some(false));
        }
        if self.month.is_none() && word.len() <= 9 && word.is_ascii() {
            // Not another word that begins like the name of a month.
            if let Some((month, name)) = month_at_start(lower.as_bytes())
                && name.starts_with(lower.trim_end_matches('.'))
            {
                self.month = Some(month);
                return Some(true);
            }
            if WEEKDAYS.iter().any(|name| lower.starts_with(name))
                && lower.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'.')
            {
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
        let number: u32 = word.parse().ok()?;
        if self.day.is_none() && word.len() <= 2 {
            self.day = Some(u8::try_from(number).ok()?.max(1));
        } else if self.year.is_none() && (2..=4).contains(&word.len()) {
            self.year = Some(full_year(word.len(), number)?);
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
        let named = month_at_start(month.to_ascii_lowercase().as_bytes()).filter(|_| month.len() == 3);
        self.month = Some(match named {
            Some((month, _)) => month,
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
            let known = ZONES.iter().chain(&MORE_ZONES).find(|(name, _)| *name == lower);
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
        if hour > 23 || minute > 59 {
            return None;
        }
        let second_of_day = u32::try_from(i32::from(hour) * 3600 + i32::from(minute) * 60 + i32::from(second)).ok()?;
        let local = DateTime { year: self.year?, month: self.month?, day: self.day?, second_of_day, zone_minutes: 0 };
        if !is_day(local.year, local.month, local.day) || local.unix_seconds() > UNIX_SECONDS_MAX {
            return None;
        }
        let zone_minutes = self.offset_minutes.unwrap_or_default() + if self.summer { 60 } else { 0 };
        Some(u64::try_from(DateTime { zone_minutes, ..local }.unix_seconds() * 1000).unwrap_or_default())
    }
}

/// `+0100` or `-03:30` in minutes.
fn offset(word: &str) -> Option<i16> {
    let sign = if word.starts_with('-') { -1 } else { 1 };
    let digits = word.strip_prefix(['+', '-'])?.replace(':', "");
    let number: u32 = digits.parse().ok().filter(|_| digits.len() == 4 && !digits.starts_with(['+', '-']))?;
    Some(sign * i16::try_from(minutes_of_offset(number)).ok()?)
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
            assert_eq!(strict_unix_millis(text), Some(EXPECTED), "{text}");
        }
        assert_eq!(strict_unix_millis("Tue Jan 2 03:04 2024"), Some(EXPECTED - 5000));
        assert_eq!(strict_unix_millis("Tue Jan 2 3:04:05 PM 2024"), Some(EXPECTED + 12 * 3_600_000));
        assert_eq!(strict_unix_millis("Thu Jan  1 00:00:00 1942"), Some(0), "before 1970");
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
            "Jan 2 24:00 2024",
            "Jan 2 03:60 2024",
            "Feb 29 03:04 2023",
            "Dec 31 00:00 9999",
        ] {
            assert_eq!(strict_unix_millis(text), None, "{text}");
        }
    }
}
