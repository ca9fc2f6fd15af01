//! Dates in text that may be none: mbox separators, and the times of receipt of imported messages.
//!
//! The words may come in any order: `Tue Jan  2 03:04:05 2024`, `Tue Jan 2 03:04 MET DST 2024`,
//! `Mon, 2 Jan 24 3:04:05 PM +0100 (CET)`, `2024-01-02T03:04:05Z`. A date without a zone is taken as UTC.

use super::{DateTime, Digits, Parts, Token, Tokens, ZONES, month_at_start};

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

/// Parses a date in milliseconds since 1970; earlier ones are 0. None unless the text has day, month, year and time, and
/// nothing else before them.
#[must_use]
pub fn strict_unix_millis(text: &str) -> Option<u64> {
    let mut found = Found::default();
    // What follows a date, such as a comment or `remote from host`, is not read.
    for word in text.split([' ', '\t', ',']).filter(|word| !word.is_empty()) {
        if !found.take(word) {
            break;
        }
    }
    found.unix_millis()
}

/// The parts of a date up to the first word that belongs to none.
#[derive(Default)]
struct Found<'a> {
    parts: Parts<'a>,
    has_zone: bool,
    is_summer: bool,
}

impl<'a> Found<'a> {
    /// False if the word is no part of the date. Whole words count, so that a range like `10-12 May` is no date.
    fn take(&mut self, word: &'a str) -> bool {
        let has_time = self.parts.second_of_day.is_some();
        let name = word.trim_end_matches('.');
        if !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_digit()) {
            self.number(word.as_bytes())
        } else if !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphabetic()) {
            self.word(name.as_bytes())
        } else if let Some((day, time)) = word.split_once('T').filter(|(day, _)| day.len() == 10) {
            !has_time && self.day(day) && self.time(time.trim_end_matches('Z'))
        } else if word.starts_with(['+', '-']) {
            has_time && self.offset(word)
        } else if word.contains(':') {
            !has_time && self.time(word)
        } else {
            self.day(word)
        }
    }

    fn number(&mut self, number: Digits<'a>) -> bool {
        if self.parts.second_of_day.is_some() && self.parts.date().is_some() {
            return false;
        }
        let lacks_day = self.parts.numbers.iter().all(|number| number.len() > 2);
        // Some programs write the day or the year 0.
        self.parts.numbers.push(match number {
            b"0" | b"00" if lacks_day => b"1",
            b"0000" if !lacks_day => b"0001",
            _ => number,
        });
        self.parts.numbers.len() <= 3
    }

    /// `2024-01-02`, `2024/01/02` and `02-Jan-2024`.
    fn day(&mut self, word: &'a str) -> bool {
        let parts: Vec<_> = word.split(['-', '/']).collect();
        self.parts.numbers.is_empty()
            && self.parts.month.is_none()
            && parts.len() == 3
            && parts.iter().all(|part| part.bytes().all(|byte| byte.is_ascii_alphanumeric()) && self.take(part))
    }

    /// `3:04`, `03:04:05` and `03:04:05.678`, each with an offset after it.
    fn time(&mut self, word: &'a str) -> bool {
        let (clock, offset) = word.split_at(word.find(['+', '-']).unwrap_or(word.len()));
        let is_number = |part: &str| part.split('.').next().is_some_and(|digits| digits.parse::<u32>().is_ok());
        let mut tokens = Tokens::of(clock.as_bytes());
        let Some(Token::Number(hour)) = tokens.next() else { return false };
        if !tokens.rest.starts_with(b":") || !clock.split(':').take(3).all(is_number) {
            return false;
        }
        self.parts.number(hour, &mut tokens);
        self.parts.has_invalid_time |= !offset.is_empty() && !self.offset(offset);
        true
    }

    /// `+0100` or `-03:30`.
    fn offset(&mut self, word: &'a str) -> bool {
        let [sign, digits @ ..] = word.as_bytes() else { return false };
        let is_offset = digits.iter().filter(|byte| **byte != b':').map(u8::is_ascii_digit).eq([true; 4]);
        if is_offset {
            self.parts.zone(*sign, &mut Tokens::of(digits));
            self.has_zone = true;
        }
        is_offset
    }

    fn word(&mut self, word: &[u8]) -> bool {
        let lower = word.to_ascii_lowercase();
        let has_time = self.parts.second_of_day.is_some();
        let lacks_month = self.parts.month.is_none() && self.parts.date().is_none();
        // Not another word that begins like the name of a month.
        let is_month = month_at_start(&lower).is_some_and(|(_, name)| name.as_bytes().starts_with(&lower));
        if (lacks_month && is_month) || (has_time && matches!(&lower[..], b"am" | b"pm")) {
            self.parts.word(word);
        } else if has_time && lower == b"dst" {
            self.is_summer = true;
        } else if lacks_month && WEEKDAYS.iter().any(|name| lower.starts_with(name.as_bytes())) {
            // The date says which day it is.
        } else if has_time && word.len() <= 5 && word.iter().all(u8::is_ascii_uppercase) {
            let known = ZONES.iter().chain(&MORE_ZONES).find(|(name, _)| name.as_bytes() == lower);
            if !std::mem::replace(&mut self.has_zone, true) {
                self.parts.zone_minutes = known.map_or(0, |(_, hours)| hours * 60);
            }
        } else {
            return false;
        }
        true
    }

    fn unix_millis(&self) -> Option<u64> {
        let parts = &self.parts;
        let numbers_wanted = if parts.month.is_some() { 2 } else { 3 };
        let has_time = parts.second_of_day.is_some() && !parts.has_invalid_time;
        let has_short_year = matches!(parts.numbers[..], [day, year] if day.len() <= 2 && year.len() == 1);
        if !has_time || has_short_year || parts.numbers.len() != numbers_wanted {
            return None;
        }
        let date = parts.date()?;
        if (DateTime { zone_minutes: 0, ..date }).unix_seconds() > UNIX_SECONDS_MAX {
            return None;
        }
        let seconds = date.unix_seconds() - if self.is_summer { 3600 } else { 0 };
        Some(u64::try_from(seconds * 1000).unwrap_or_default())
    }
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
            "Tue. Jan. 2 03:04:05, 2024",
            "Tue Jan 2 03:04:05 2024 17",
            "Tue Jan 2 03:04:05,2024",
            "Tue Jan 2 04:04:05:123 +0100 2024",
            "03:04:05 02-Jan-2024",
            "2 Jan 2024 04:04:05 +0100 - 5",
            "Tue, 2 Jan 2024 04:04:05 +0100 EET",
        ] {
            assert_eq!(strict_unix_millis(text), Some(EXPECTED), "{text}");
        }
        assert_eq!(strict_unix_millis("Tue Jan 2 03:04 2024"), Some(EXPECTED - 5000));
        assert_eq!(strict_unix_millis("Tue Jan 2 3:04:05 PM 2024"), Some(EXPECTED + 12 * 3_600_000));
        assert_eq!(strict_unix_millis("Mon Jan 0 03:04:05 2024"), Some(EXPECTED - 86_400_000));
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
            "Jan 2 2024 17 10:30",
            "Jan 2 10:30 5",
            "May 10 - 12, 9:00 to 17:00",
            "10-12 May, 9:00 daily",
            "Monday - Friday, May 10-14, 9:00 am",
            "9:00 AM - 5:00 PM, Jan 2, 2024 we are closed",
            "- Jan 2, 2024 10:30",
            "Jan 2, 2024, 10:00: hello",
            "Monday (next week) 2 Jan 2024 10:00 we are closed",
            "2024.1.2 03:04",
            "jan@example.org 2 10:30 2024",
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
