//! Reads enumerated configuration values in any letter case, with or without surrounding spaces.

use serde::{
    Deserialize, Deserializer,
    de::{IntoDeserializer, value::StringDeserializer},
};

/// Converts a value to lower case, removes surrounding spaces, and passes it to `read`.
///
/// # Errors
/// Those of `read`, which lists the valid values.
pub fn read_in_any_case<'de, D: Deserializer<'de>, T>(
    deserializer: D,
    read: impl FnOnce(StringDeserializer<D::Error>) -> Result<T, D::Error>,
) -> Result<T, D::Error> {
    let text = String::deserialize(deserializer)?;
    read(text.trim().to_lowercase().into_deserializer())
}

/// Implements case-insensitive `Deserialize` for enums. They derive `Deserialize` with `#[serde(remote = "Self",
/// rename_all = "lowercase")]`; those that also derive `Serialize` go after `both:`.
#[macro_export]
macro_rules! any_letter_case {
    (both: $($name:ty),+) => {
        $crate::any_letter_case!($($name),+);
        $(
            impl ::serde::Serialize for $name {
                fn serialize<S: ::serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                    <$name>::serialize(self, serializer)
                }
            }
        )+
    };
    ($($name:ty),+) => {
        $(
            impl<'de> ::serde::Deserialize<'de> for $name {
                fn deserialize<D: ::serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                    $crate::config::setting::read_in_any_case(deserializer, <$name>::deserialize)
                }
            }
        )+
    };
}
