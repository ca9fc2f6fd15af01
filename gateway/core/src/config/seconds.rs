//! Durations in settings: seconds, optionally with a fraction.

use std::time::Duration;

use serde::{Deserialize, Deserializer, Serializer, de::Error};

/// Writes seconds.
///
/// # Errors
/// Those of the serializer.
pub fn serialize<S: Serializer>(time: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64(time.as_secs_f64())
}

/// Reads seconds.
///
/// # Errors
/// If it is no number, zero, or more than a day.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Number {
        Whole(u64),
        Fraction(f64),
    }
    let time = match Number::deserialize(deserializer)? {
        Number::Whole(seconds) => Duration::from_secs(seconds),
        Number::Fraction(seconds) => Duration::try_from_secs_f64(seconds).map_err(D::Error::custom)?,
    };
    let day = Duration::from_secs(24 * 3600);
    if time.is_zero() || time > day {
        Err(D::Error::custom("a duration must be more than 0 and at most 86,400 seconds"))
    } else {
        Ok(time)
    }
}
