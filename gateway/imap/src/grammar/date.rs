//! Dates in IMAP syntax: `date` in SEARCH, `date-time` in APPEND and FETCH (RFC 9051 section 9).
//!
//! Phones and migration tools write a `date-time` less strictly than the RFC: a day with one digit, several blanks, the
//! name of a zone. These forms are accepted as far as their meaning is clear.

use std::fmt;

use jiff::{civil, tz::Offset};
use securanet_gateway::model::UnixMillis;

use super::cursor::{Cursor, SyntaxError};

/// Month names in the order of the year.
pub const MONTHS: [&str; 12] = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

/// A calendar day without time and time zone.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Date(civil::Date);

impl Date {
    /// A day of the Gregorian calendar; `None` when there is no such day.
    #[must_use]
    pub fn new(year: i16, month: i8, day: i8) -> Option<Self> {
        civil::Date::new(year, month, day).ok().map(Self)
    }

    /// The day of a point in time in UTC.
    #[must_use]
    pub fn of(moment: UnixMillis) -> Self {
        Self(civil_time(moment).date())
    }

    /// `date = date-text / DQUOTE date-text DQUOTE`
    ///
    /// # Errors
    /// [`SyntaxError`] when there is none.
    pub fn parse(cursor: &mut Cursor<'_>) -> Result<Self, SyntaxError> {
        let quoted = cursor.eat(b'"');
        if quoted {
            cursor.skip_spaces();
        }
        let day = one_or_two_digits(cursor, "a day")?;
        let date = month_and_year(cursor, day)?;
        if quoted {
            cursor.skip_spaces();
            cursor.expect(b'"', "a closing quote")?;
        }
        Ok(date)
    }
}

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let month = MONTHS[usize::from(self.0.month().unsigned_abs()).saturating_sub(1) % 12];
        write!(f, "{}-{month}-{:04}", self.0.day(), self.0.year())
    }
}

fn civil_time(moment: UnixMillis) -> civil::DateTime {
    let second = i64::try_from(moment.seconds()).unwrap_or(i64::MAX);
    let timestamp = jiff::Timestamp::from_second(second).unwrap_or(jiff::Timestamp::MAX);
    Offset::UTC.to_datetime(timestamp)
}

fn one_or_two_digits(cursor: &mut Cursor<'_>, expected: &'static str) -> Result<i64, SyntaxError> {
    let at = cursor.position();
    let digits = cursor.take_while(|byte| byte.is_ascii_digit());
    let value = (1..=2).contains(&digits.len()).then(|| number(digits)).flatten();
    value.ok_or(SyntaxError { at, expected })
}

/// Reads `"-" month "-" 4DIGIT` after a day.
fn month_and_year(cursor: &mut Cursor<'_>, day: i64) -> Result<Date, SyntaxError> {
    let at = cursor.position();
    cursor.expect(b'-', "-")?;
    let name = cursor.take_while(|byte| byte.is_ascii_alphabetic());
    let month = MONTHS.iter().position(|month| month.as_bytes().eq_ignore_ascii_case(name));
    let Some(month) = month.and_then(|index| i8::try_from(index + 1).ok()) else { return cursor.fail("a month") };
    cursor.expect(b'-', "-")?;
    let year = digits(cursor, 4)?;
    let date = i16::try_from(year).ok().zip(i8::try_from(day).ok());
    let date = date.and_then(|(year, day)| Date::new(year, month, day));
    date.ok_or(SyntaxError { at, expected: "a valid date" })
}

fn number(digits: &[u8]) -> Option<i64> {
    std::str::from_utf8(digits).ok()?.parse().ok()
}

fn digits(cursor: &mut Cursor<'_>, count: usize) -> Result<i64, SyntaxError> {
    let Some(next) = cursor.rest().get(..count).filter(|next| next.iter().all(u8::is_ascii_digit)) else {
        return cursor.fail("digits");
    };
    let value = number(next);
    for _ in 0..count {
        cursor.take_while_one();
    }
    value.map_or_else(|| cursor.fail("digits"), Ok)
}

impl Cursor<'_> {
    fn take_while_one(&mut self) {
        if let Some(byte) = self.peek() {
            self.eat(byte);
        }
    }
}

/// `date-time = DQUOTE date-day-fixed "-" date-month "-" date-year SP time SP zone DQUOTE`
///
/// A time before 1970 becomes the first moment of 1970, the earliest one that is stored.
///
/// # Errors
/// [`SyntaxError`] when there is none, or it does not exist.
pub fn parse_date_time(cursor: &mut Cursor<'_>) -> Result<UnixMillis, SyntaxError> {
    let at = cursor.position();
    cursor.expect(b'"', "a date-time")?;
    cursor.skip_spaces();
    let day = one_or_two_digits(cursor, "a day")?;
    let date = month_and_year(cursor, day)?;
    cursor.space()?;
    let hour = one_or_two_digits(cursor, "an hour")?;
    cursor.expect(b':', ":")?;
    let minute = digits(cursor, 2)?;
    cursor.expect(b':', ":")?;
    let second = digits(cursor, 2)?;
    cursor.space()?;
    let east_minutes = zone(cursor)?;
    cursor.skip_spaces();
    cursor.expect(b'"', "a closing quote")?;
    if hour > 23 || minute > 59 || second > 60 {
        return Err(SyntaxError { at, expected: "a valid time" });
    }
    let midnight = Offset::UTC.to_timestamp(date.0.at(0, 0, 0, 0)).map_or(-1, |midnight| midnight.as_second());
    let local = midnight + hour * 3600 + minute * 60 + second;
    let unix = u64::try_from(local - east_minutes * 60).unwrap_or(0);
    Ok(UnixMillis::new(unix * 1000))
}

/// `zone = ("+" / "-") 4DIGIT`, in minutes east of UTC. A name is treated as UTC, as in Dovecot.
fn zone(cursor: &mut Cursor<'_>) -> Result<i64, SyntaxError> {
    let at = cursor.position();
    let sign = match cursor.peek() {
        Some(b'+') => 1,
        Some(b'-') => -1,
        _ if cursor.take_while(|byte| byte.is_ascii_alphabetic()).is_empty() => return cursor.fail("a zone"),
        _ => return Ok(0),
    };
    cursor.take_while_one();
    let zone = digits(cursor, 4)?;
    if zone % 100 > 59 {
        Err(SyntaxError { at, expected: "a valid zone" })
    } else {
        Ok(sign * (zone / 100 * 60 + zone % 100))
    }
}

/// A point in time as `date-time` in UTC, with quotes.
#[must_use]
pub fn date_time(moment: UnixMillis) -> String {
    let time = civil_time(moment);
    let month = MONTHS[usize::from(time.month().unsigned_abs()).saturating_sub(1) % 12];
    let hour = time.hour();
    let minute = time.minute();
    let second = time.second();
    format!("\"{:2}-{month}-{:04} {hour:02}:{minute:02}:{second:02} +0000\"", time.day(), time.year())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn moment(text: &str) -> Result<UnixMillis, SyntaxError> {
        parse_date_time(&mut Cursor::new(text.as_bytes()))
    }

    #[test]
    fn rfc_9051_9_date_times_are_parsed_and_formatted() {
        let text = "\"17-Jul-1996 02:44:25 -0700\"";
        assert_eq!(moment(text), Ok(UnixMillis::new(837_596_665_000)));
        assert_eq!(date_time(UnixMillis::new(837_596_665_000)), "\"17-Jul-1996 09:44:25 +0000\"");
        assert_eq!(date_time(UnixMillis::new(0)), "\" 1-Jan-1970 00:00:00 +0000\"");
        assert_eq!(moment(&date_time(UnixMillis::new(951_782_400_000))), Ok(UnixMillis::new(951_782_400_000)));
    }

    #[test]
    fn date_times_are_accepted_as_clients_write_them() {
        let expected = moment("\"03-Feb-2025 08:28:47 +0000\"");
        assert!(expected.is_ok());
        for text in [
            "\"3-Feb-2025 08:28:47 +0000\"",
            "\" 3-Feb-2025 08:28:47 +0000\"",
            "\"  3-feb-2025  8:28:47  +0000 \"",
            "\"3-Feb-2025 08:28:47 GMT\"",
            "\"3-Feb-2025 13:58:47 +0530\"",
        ] {
            assert_eq!(moment(text), expected, "{text}");
        }
    }

    #[test]
    fn time_before_1970_becomes_the_first_of_1970() {
        for text in
            ["\"01-Jan-1969 00:00:00 +0000\"", "\"01-Jan-1970 00:00:00 +0100\"", "\"31-Dec-1899 23:59:59 +0000\""]
        {
            assert_eq!(moment(text), Ok(UnixMillis::new(0)), "{text}");
        }
    }

    #[test]
    fn invalid_days_and_times_are_refused() {
        for text in [
            "\"31-Feb-2020 00:00:00 +0000\"",
            "\"01-Foo-2020 00:00:00 +0000\"",
            "\"01-Jan-2020 24:00:00 +0000\"",
            "\"01-Jan-2020 00:00:00\"",
            "\"001-Jan-2020 00:00:00 +0000\"",
            "\"01-Jan-2020 00:00:00 +0060\"",
            "\"00-Jan-2020 00:00:00 +0000\"",
        ] {
            assert!(moment(text).is_err(), "{text}");
        }
    }

    #[test]
    fn search_dates_are_parsed_with_and_without_quotes() {
        let date = |text: &str| Date::parse(&mut Cursor::new(text.as_bytes()));
        assert_eq!(date("1-Feb-1994").map(|date| date.to_string()), Ok("1-Feb-1994".to_owned()));
        assert_eq!(date("\"01-feb-1994\""), Ok(Date::new(1994, 2, 1).unwrap()));
        assert!(date("\"01-feb-1994").is_err());
        assert!(date("001-Feb-1994").is_err());
        assert!(date("30-Feb-1994").is_err());
    }
}
