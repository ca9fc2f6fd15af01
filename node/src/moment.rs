//! Points in time as operators type and read them.

use jiff::{
    Timestamp, civil,
    tz::{AmbiguousOffset, TimeZone},
};
use securanet_gateway::model::UnixMillis;

const EXAMPLES: &str = "use a duration such as 2d, 3h or 1h30m, or a time such as 2027-01-05, \"2027-01-05 09:00\" or 2027-01-05T09:00:00Z";

/// Parses a duration before `now` (`2d`, `1h30m`), a time of RFC 3339, or a date with or without a time. Without an
/// offset, it is local time.
pub(crate) fn parse(text: &str, now: UnixMillis) -> Result<UnixMillis, String> {
    parse_in(text, now, &TimeZone::system())
}

/// A time in the form of RFC 3339, in UTC and whole seconds.
pub(crate) fn format(time: UnixMillis) -> String {
    let stamp = i64::try_from(time.seconds()).ok().and_then(|seconds| Timestamp::from_second(seconds).ok());
    stamp.unwrap_or(Timestamp::MAX).strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

fn parse_in(text: &str, now: UnixMillis, zone: &TimeZone) -> Result<UnixMillis, String> {
    let text = text.trim_start_matches('\u{feff}').trim();
    let too_early = || format!("{text:?} is before 1970");
    // Other programs take a capital M for months.
    if text.strip_suffix('M').is_some_and(|number| number.trim_end().parse::<u64>().is_ok()) {
        return Err(format!("{text:?} may be minutes or months: use m for minutes, or days such as 30d"));
    }
    if let Some(millis) = duration_millis(text) {
        return now.get().checked_sub(millis).map(UnixMillis::new).ok_or_else(too_early);
    }
    // Every date has a hyphen. Without this, a number would be taken for one: 20270105.
    if !text.starts_with(|first: char| first.is_ascii_digit()) || !text.contains('-') {
        return Err(format!("{text:?} is not a time: {EXAMPLES}"));
    }
    let stamp = timestamp(text, zone)?;
    u64::try_from(stamp.as_millisecond()).map(UnixMillis::new).map_err(|_| too_early())
}

fn timestamp(text: &str, zone: &TimeZone) -> Result<Timestamp, String> {
    let invalid = |error: jiff::Error| format!("{text:?} is not a time ({error}): {EXAMPLES}");
    let upper = text.to_ascii_uppercase().replace("UTC", "Z").replace("GMT", "Z");
    let words: Vec<&str> = upper.split_whitespace().collect();
    let joined = match words.split_first() {
        Some((date, time)) if !time.is_empty() && !date.contains('T') => {
            let time = time.concat();
            let zero = if time.find(':') == Some(1) { "0" } else { "" };
            format!("{date}T{zero}{time}")
        }
        _ => words.concat(),
    };
    if joined.split_once('T').is_some_and(|(_, time)| time.contains(['Z', '+', '-'])) {
        return joined.parse().map_err(invalid);
    }
    let local = zone.to_ambiguous_timestamp(joined.parse::<civil::DateTime>().map_err(invalid)?);
    // A day whose midnight is skipped or repeated begins with its first moment.
    if joined.contains('T') && !matches!(local.offset(), AmbiguousOffset::Unambiguous { .. }) {
        return Err(format!("{text:?} is skipped or repeated by daylight saving time: add an offset such as +01:00"));
    }
    local.compatible().map_err(invalid)
}

/// Numbers with units, such as `1h30m` or `2 days ago`.
fn duration_millis(text: &str) -> Option<u64> {
    let lower = text.to_ascii_lowercase();
    let mut rest = lower.strip_suffix("ago").unwrap_or(&lower).trim_end();
    let mut millis = 0_u64;
    loop {
        let (digits, after) = rest.split_at(rest.find(|one: char| !one.is_ascii_digit())?);
        let after = after.trim_start();
        let (unit, after) = after.split_at(after.find(|one: char| !one.is_ascii_alphabetic()).unwrap_or(after.len()));
        let unit_seconds: u64 = match unit {
            "s" | "sec" | "secs" | "second" | "seconds" => 1,
            "m" | "min" | "mins" | "minute" | "minutes" => 60,
            "h" | "hr" | "hrs" | "hour" | "hours" => 3600,
            "d" | "day" | "days" => 86_400,
            "w" | "week" | "weeks" => 7 * 86_400,
            _ => return None,
        };
        millis = millis.saturating_add(digits.parse::<u64>().ok()?.saturating_mul(unit_seconds * 1000));
        rest = after.trim_start();
        if rest.is_empty() {
            return Some(millis);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2023-11-14T22:13:20Z.
    const NOW: UnixMillis = UnixMillis::new(1_700_000_000_000);

    fn read(text: &str) -> Result<String, String> {
        parse_in(text, NOW, &TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap()).map(format)
    }

    #[test]
    fn durations_and_times_are_parsed() {
        for (text, expected) in [
            ("2d", "2023-11-12T22:13:20Z"),
            (" 2 Days ago\r\n", "2023-11-12T22:13:20Z"),
            ("1h30m", "2023-11-14T20:43:20Z"),
            ("2027-01-05T09:00:00Z", "2027-01-05T09:00:00Z"),
            ("2027-01-05t09:00:00.5z", "2027-01-05T09:00:00Z"),
            ("2027-01-05 09:00 UTC", "2027-01-05T09:00:00Z"),
            ("2027-01-05 09:00:00 -05:00", "2027-01-05T14:00:00Z"),
            ("2027-01-05  09:00", "2027-01-05T08:00:00Z"),
            ("2027-01-05 9:00 GMT", "2027-01-05T09:00:00Z"),
            ("1 hr 30 mins", "2023-11-14T20:43:20Z"),
            ("2027-07-05", "2027-07-04T22:00:00Z"),
        ] {
            assert_eq!(read(text).as_deref(), Ok(expected), "{text:?}");
        }
    }

    #[test]
    fn invalid_time_is_refused_with_its_cause() {
        for (text, cause) in [
            ("", "such as 2d"),
            ("2", "such as 2d"),
            ("-2d", "such as 2d"),
            ("2 months", "such as 2d"),
            ("1M", "minutes or months"),
            ("2027-02-30", "not a time"),
            ("1969-01-01", "before 1970"),
            ("99999999999999w", "before 1970"),
            ("2027-03-28 02:30", "daylight saving"),
            ("2027-10-31 02:30", "daylight saving"),
        ] {
            assert!(read(text).is_err_and(|error| error.contains(cause)), "{text:?}: {:?}", read(text));
        }
    }
}
