//! Dates in text that may be none: mbox separators, and the times of receipt of imported messages.
//!
//! The words may come in any order: `Tue Jan  2 03:04:05 2024`, `Tue Jan 2 03:04 MET DST 2024`,
//! `Mon, 2 Jan 24 3:04:05 PM +0100 (CET)`, `2024-01-02T03:04:05Z`. A date without a zone is taken as UTC.

use super::{DateTime, Digits, Parts, Token, Tokens, ZONES, month_at_start, value};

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
    let mut tokens = Tokens::of(text.as_bytes());
    // What follows a date, such as `remote from host`, is not read.
    while tokens.next().is_some_and(|token| found.take(token, &mut tokens)) {}
    found.unix_millis()
}

/// The parts of a date up to the first token that belongs to none.
#[derive(Default)]
struct Found<'a> {
    parts: Parts<'a>,
    has_zone: bool,
    is_summer: bool,
}

impl<'a> Found<'a> {
    /// False if the token is no part of the date.
    fn take(&mut self, token: Token<'a>, tokens: &mut Tokens<'a>) -> bool {
        let has_time = self.parts.second_of_day.is_some();
        match token {
            Token::Number(_) if has_time && self.parts.date().is_some() => return false,
            Token::Number(number) => self.number(number, tokens),
            Token::Word(word) => {
                // The dot of an abbreviation. Between numbers it leaves open which one is the day.
                tokens.rest = tokens.rest.strip_prefix(b".").unwrap_or(tokens.rest);
                return self.word(word);
            }
            Token::Symbol(sign @ (b'+' | b'-')) if has_time => {
                self.parts.zone(sign, tokens);
                self.has_zone = true;
            }
            Token::Symbol(symbol) => return b",-/".contains(&symbol),
        }
        true
    }

    fn number(&mut self, number: Digits<'a>, tokens: &mut Tokens<'a>) {
        // Some programs write the day 0.
        let is_day_zero = self.parts.numbers.is_empty() && value(number) == 0 && !tokens.rest.starts_with(b":");
        self.parts.number(if is_day_zero { b"1" } else { number }, tokens);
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
            return word == b"T" && self.parts.date().is_some();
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
