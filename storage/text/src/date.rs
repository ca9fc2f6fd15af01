//! Dates of messages (RFC 5322 3.3 and 4.3), also as old and careless programs write them.
//!
//! The parts are recognised by their form instead of their position: `Sun, 13 Feb 2022 00:04:00 -0500`,
//! `13 Feb 22 00:04 EST`, `Sun Feb 13 00:04:00 2022` and `2022-02-13T00:04:00Z` are the same kind of date. A date of
//! which only numbers are known, like `02/13/22`, is none, unless it begins with the year.
//!
//! [`DateTime::parse`] finds a day in whatever a Date field holds. [`strict_unix_millis`] is for text that may be no date
//! at all: it reads the same parts, but stops at the first word that is none.

mod strict;

pub use self::strict::strict_unix_millis;

/// Names of the months; three letters tell them apart.
const MONTHS: [&str; 12] = [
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
/// RFC 5322 4.3, in hours. [`DateTime::parse`] reads all other names, also the military ones, as UTC.
const ZONES: [(&str, i16); 8] =
    [("est", -5), ("edt", -4), ("cst", -6), ("cdt", -5), ("mst", -7), ("mdt", -6), ("pst", -8), ("pdt", -7)];
/// Bytes of a field that are read.
const FIELD_BYTES_MAX: usize = 1024;

/// A date and time as its author saw it on the clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DateTime {
    /// From 1 to 9999.
    pub year: i16,
    /// From 1 to 12.
    pub month: u8,
    /// From 1 to the length of the month.
    pub day: u8,
    /// From 0 to 86,400 (a leap second); 0 if the time is missing or invalid.
    pub second_of_day: u32,
    /// Minutes east of UTC; 0 if unknown.
    pub zone_minutes: i16,
}

impl DateTime {
    /// Reads the value of a Date field; `None` if it has no valid day.
    #[must_use]
    pub fn parse(field: &[u8]) -> Option<Self> {
        let mut parts = Parts::default();
        let mut tokens = Tokens::of(field);
        while let Some(token) = tokens.next() {
            match token {
                Token::Number(number) => parts.number(number, &mut tokens),
                Token::Word(word) => parts.word(word),
                Token::Symbol(sign @ (b'+' | b'-')) if parts.second_of_day.is_some() => parts.zone(sign, &mut tokens),
                Token::Symbol(_) => {}
            }
        }
        parts.date()
    }

    /// Seconds since 1970 in UTC, negative before.
    #[must_use]
    pub fn unix_seconds(&self) -> i64 {
        // Days since 1 March of the year 0: the leap day is the last one of a year.
        let month = i64::from(self.month);
        let year = i64::from(self.year);
        let (month, year) = if month > 2 { (month - 3, year) } else { (month + 9, year - 1) };
        let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
        let days = year * 365 + leap_days + (month * 153 + 2) / 5 + i64::from(self.day) - 1;
        (days - 719_468) * 86_400 + i64::from(self.second_of_day) - i64::from(self.zone_minutes) * 60
    }
}

/// Digits as they are written: `0500`.
type Digits<'a> = &'a [u8];

#[derive(Clone, Copy)]
enum Token<'a> {
    Number(Digits<'a>),
    Word(&'a [u8]),
    Symbol(u8),
}

/// Words, numbers and punctuation, without white space and comments.
#[derive(Clone)]
struct Tokens<'a> {
    rest: &'a [u8],
}

impl<'a> Tokens<'a> {
    fn of(text: &'a [u8]) -> Self {
        Self { rest: &text[..text.len().min(FIELD_BYTES_MAX)] }
    }

    fn next(&mut self) -> Option<Token<'a>> {
        loop {
            let &first = self.rest.first()?;
            match first {
                b'(' => self.skip_comment(),
                _ if first.is_ascii_whitespace() => self.rest = &self.rest[1..],
                b'0'..=b'9' => return Some(Token::Number(self.take(u8::is_ascii_digit))),
                _ if first.is_ascii_alphabetic() => return Some(Token::Word(self.take(u8::is_ascii_alphabetic))),
                _ => {
                    self.rest = &self.rest[1..];
                    return Some(Token::Symbol(first));
                }
            }
        }
    }

    fn take(&mut self, fits: impl Fn(&u8) -> bool) -> &'a [u8] {
        let end = self.rest.iter().position(|byte| !fits(byte)).unwrap_or(self.rest.len());
        let (taken, rest) = self.rest.split_at(end);
        self.rest = rest;
        taken
    }

    /// Comments may contain others.
    fn skip_comment(&mut self) {
        let mut depth = 0;
        while let Some((&byte, rest)) = self.rest.split_first() {
            self.rest = rest;
            match byte {
                b'(' => depth += 1,
                b')' => depth -= 1,
                b'\\' => self.rest = rest.get(1..).unwrap_or_default(),
                _ => {}
            }
            if depth == 0 {
                return;
            }
        }
    }

    /// The number after one of these symbols, if it is next.
    fn number_after(&mut self, symbols: &[u8]) -> Option<Digits<'a>> {
        let mut ahead = self.clone();
        if let Some(Token::Symbol(symbol)) = ahead.next()
            && symbols.contains(&symbol)
            && let Some(Token::Number(number)) = ahead.next()
        {
            *self = ahead;
            return Some(number);
        }
        None
    }
}

/// What was found so far.
#[derive(Default)]
struct Parts<'a> {
    month: Option<u8>,
    /// Day and year; a year first or second, or in addition a month as number.
    numbers: Vec<Digits<'a>>,
    second_of_day: Option<u32>,
    has_invalid_time: bool,
    zone_minutes: i16,
}

impl<'a> Parts<'a> {
    fn number(&mut self, number: Digits<'a>, tokens: &mut Tokens<'a>) {
        if self.second_of_day.is_none()
            && let Some(minute) = tokens.number_after(b":")
        {
            let second = tokens.number_after(b":").map_or(0, value);
            let _fraction = tokens.number_after(b".,");
            let hour = value(number);
            let minute = value(minute);
            self.has_invalid_time = hour >= 24 || minute >= 60 || second > 60;
            self.second_of_day = Some(if self.has_invalid_time { 0 } else { hour * 3600 + minute * 60 + second });
        } else if self.numbers.len() < 3 {
            self.numbers.push(number);
        }
    }

    fn word(&mut self, word: &[u8]) {
        let word = word.to_ascii_lowercase();
        if let Some(seconds) = &mut self.second_of_day {
            match (word.as_slice(), *seconds / 3600) {
                (b"pm", 1..12) => *seconds += 12 * 3600,
                (b"am", 12) => *seconds -= 12 * 3600,
                _ => {}
            }
            if let Some((_, hours)) = ZONES.iter().find(|(name, _)| name.as_bytes() == word) {
                self.zone_minutes = hours * 60;
            }
        }
        if self.month.is_none() {
            self.month = month_at_start(&word).map(|(number, _)| number);
        }
    }

    /// `-0500`, `-05:00` or `-5`
    fn zone(&mut self, sign: u8, tokens: &mut Tokens<'a>) {
        let mut ahead = tokens.clone();
        let Some(Token::Number(number)) = ahead.next() else { return };
        *tokens = ahead;
        let minutes = match number.len() {
            1 | 2 => value(number) * 60 + tokens.number_after(b":").map_or(0, value),
            _ => minutes_of_offset(value(number)),
        };
        let minutes = i16::try_from(minutes).ok().filter(|minutes| *minutes < 24 * 60).unwrap_or(0);
        self.zone_minutes = if sign == b'-' { -minutes } else { minutes };
    }

    fn date(&self) -> Option<DateTime> {
        let (year, month, day) = match (self.month, self.numbers.as_slice()) {
            (Some(month), [year, day, ..]) if year.len() > 2 => (year, month, day),
            (Some(month), [day, year, ..]) => (year, month, day),
            (None, [year, month, day]) if year.len() == 4 => (year, u8::try_from(value(month)).ok()?, day),
            _ => return None,
        };
        let year = full_year(year.len(), value(year)).filter(|year| (1..=9999).contains(year))?;
        let day = u8::try_from(value(day)).ok()?;
        let second_of_day = self.second_of_day.unwrap_or(0);
        is_day(year, month, day).then_some(DateTime {
            year,
            month,
            day,
            second_of_day,
            zone_minutes: self.zone_minutes,
        })
    }
}

/// Number and name of the month with whose first three letters a word in lower case begins.
fn month_at_start(word: &[u8]) -> Option<(u8, &'static str)> {
    (1..).zip(MONTHS).find(|(_, name)| word.starts_with(&name.as_bytes()[..3]))
}

/// The minutes of an offset that is written as `HHMM`.
const fn minutes_of_offset(number: u32) -> u32 {
    number / 100 * 60 + number % 100
}

/// RFC 5322 4.3: two digits are a year from 1950 to 2049, three digits count from 1900.
fn full_year(digits: usize, year: u32) -> Option<i16> {
    let year = match (digits, year) {
        (1 | 2, 0..50) => year + 2000,
        (1..=3, _) => year + 1900,
        // Programs that wrote `19` before the years since 1900.
        (5, 19_100..19_200) => year - 17_100,
        _ => year,
    };
    i16::try_from(year).ok()
}

fn is_day(year: i16, month: u8, day: u8) -> bool {
    (1..=12).contains(&month) && (1..=days_in_month(year, month)).contains(&day)
}

const fn days_in_month(year: i16, month: u8) -> u8 {
    match month {
        2 if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// The value of digits; a number that is too long is the largest one.
fn value(digits: Digits<'_>) -> u32 {
    let add = |value: u32, digit: &u8| value.saturating_mul(10).saturating_add(u32::from(digit - b'0'));
    // Small enough to be multiplied by the seconds of an hour.
    digits.iter().fold(0, add).min(999_999)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(field: &str, expected: &str) {
        let date = DateTime::parse(field.as_bytes()).map(|date| {
            let (minutes, second) = (date.second_of_day / 60, date.second_of_day % 60);
            let (hour, minute) = (minutes / 60, minutes % 60);
            let (year, month, day, zone) = (date.year, date.month, date.day, date.zone_minutes);
            format!("{year}-{month}-{day} {hour}:{minute:02}:{second:02} {zone:+}")
        });
        assert_eq!(date.as_deref().unwrap_or("none"), expected, "{field:?}");
    }

    #[test]
    fn rfc_5322_4_3_old_dates_are_read() {
        for field in [
            "Sun, 13 Feb 2022 00:04:00 -0500",
            "13 Feb 22 00:04 EST",
            "Sun,13 Feb 2022 00:04:00 -0500",
            "Sun, 13\tFeb  2022\r\n 00:04:00 -0500 (EST)",
            "SUN, 13 FEB 122 00:04 -0500",
            "Sun (day), 13 (a (b\\)) c) Feb 2022 00(x) : 04 :  00 -0500",
            "Sunday, 13 February 2022 00:04:00.000 -05:00",
            "13-Feb-2022 00:04:00 -5",
            "Sun Feb 13 00:04:00 EST 2022",
            "Feb 13, 2022 12:04:00 AM EST",
            "2022-02-13T00:04:00-05:00",
            "Sun, 13 Feb 19122 00:04:00 -0500",
        ] {
            check(field, "2022-2-13 0:04:00 -300");
        }
        check("Fri, 21 Nov 1997 09(comment):   55  :  06 -0600", "1997-11-21 9:55:06 -360");
        check(
            "Thu,\r\n      13\r\n        Feb\r\n          1969\r\n 23:32\r\n -0330 (Newfoundland Time)",
            "1969-2-13 23:32:00 -210",
        );
        check("7 Feb 94 1:00 PM", "1994-2-7 13:00:00 +0");
        check("1 Sept 50 10:00 Z", "1950-9-1 10:00:00 +0");
        check("1 Jan 49 10:00 A", "2049-1-1 10:00:00 +0");
        check("7 Feb 1994 (late, very", "1994-2-7 0:00:00 +0");
        check("29 Feb 2000 25:61 +9999", "2000-2-29 0:00:00 +0");
    }

    #[test]
    fn text_without_a_clear_valid_day_is_no_date() {
        for field in
            ["", "yesterday", "02/13/22 10:00", "30 Feb 2022", "29 Feb 1900", "0 Jan 2000", "Feb 2022", "1 Jan 0000"]
        {
            check(field, "none");
        }
        check(&format!("{} Jan 2022", "9".repeat(2000)), "none");
    }

    #[test]
    fn dates_before_1970_have_negative_seconds() {
        for (field, seconds) in [
            ("1 Jan 1970 00:00 +0000", 0),
            ("1 Jan 1970 00:00 +0100", -3600),
            ("31 Dec 1969 23:59:59 GMT", -1),
            ("Mon, 7 Feb 1994 21:52:25 -0800", 760_686_745),
            ("1 Mar 2000 00:00 +0000", 951_868_800),
            ("1 Jan 1900 00:00 +0000", -2_208_988_800),
        ] {
            assert_eq!(DateTime::parse(field.as_bytes()).map(|date| date.unix_seconds()), Some(seconds), "{field}");
        }
    }
}
