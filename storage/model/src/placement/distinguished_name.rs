//! Distinguished names (RFC 4514) in a form that ignores case, spacing, escapes and the order within an RDN.

use crate::directory::DirectoryRefusal;

/// Length of a distinguished name.
pub const DISTINGUISHED_NAME_BYTES_MAX: usize = 4096;

/// A parsed name. Two are equal if `distinguishedNameMatch` with `caseIgnoreMatch` holds (RFC 4517), except that neither
/// Unicode normalisation nor other names of an attribute type are considered.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DistinguishedName {
    /// The canonical text of each RDN, the entry's own first.
    parts: Vec<String>,
}

impl DistinguishedName {
    /// Parses a name, also with the quotes and semicolons of RFC 1779.
    ///
    /// # Errors
    /// A refusal that shows the expected form.
    pub fn parse(text: &str) -> Result<Self, DirectoryRefusal> {
        if text.len() > DISTINGUISHED_NAME_BYTES_MAX {
            let what = "bytes in a distinguished name".to_owned();
            return Err(DirectoryRefusal::TooMany { what, limit: DISTINGUISHED_NAME_BYTES_MAX as u64 });
        }
        let parts =
            split(text.trim_start_matches('\u{feff}'), b",;").and_then(|parts| parts.into_iter().map(rdn).collect());
        parts.map(|parts| Self { parts }).ok_or_else(|| {
            DirectoryRefusal::Invalid(format!(
                "{text:?} is not a distinguished name such as OU=Europe,DC=corp,DC=example"
            ))
        })
    }

    /// Its canonical text.
    #[must_use]
    pub fn canonical(&self) -> String {
        self.parts.join(",")
    }

    /// Its canonical text, and then those of the entries above it.
    pub fn upwards(&self) -> impl Iterator<Item = String> {
        (0..self.parts.len()).map(|from| self.parts[from..].join(","))
    }
}

/// Splits at separators that are neither escaped nor quoted.
fn split<'t>(text: &'t str, separators: &[u8]) -> Option<Vec<&'t str>> {
    let mut parts = Vec::new();
    let mut from = 0;
    let mut is_escaped = false;
    let mut is_quoted = false;
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_quoted = !is_quoted,
            _ if !is_quoted && separators.contains(&byte) => {
                parts.push(&text[from..at]);
                from = at + 1;
            }
            _ => {}
        }
    }
    parts.push(&text[from..]);
    (!is_escaped && !is_quoted).then_some(parts)
}

fn rdn(text: &str) -> Option<String> {
    let mut pairs = split(text, b"+")?.into_iter().map(pair).collect::<Option<Vec<_>>>()?;
    pairs.sort_unstable();
    Some(pairs.join("+"))
}

fn pair(text: &str) -> Option<String> {
    let (attribute, value) = text.split_once('=')?;
    let attribute = attribute.trim().to_ascii_lowercase();
    let is_name = attribute.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.'));
    let value = unescape(value)?.to_lowercase().split_whitespace().collect::<Vec<_>>().join(" ");
    // The lower case of a sigma depends on its position.
    let value = value.replace('ς', "σ").replace('\\', "\\5c").replace(',', "\\2c").replace('+', "\\2b");
    (is_name && !attribute.is_empty()).then(|| format!("{attribute}={value}"))
}

fn unescape(value: &str) -> Option<String> {
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let mut plain = Vec::new();
    let mut bytes = value.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => {}
            b'\\' => {
                let first = bytes.next()?;
                plain.push(match digit(first) {
                    Some(high) => u8::try_from(high * 16 + digit(bytes.next()?)?).ok()?,
                    None => first,
                });
            }
            _ => plain.push(byte),
        }
    }
    String::from_utf8(plain).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> DistinguishedName {
        DistinguishedName::parse(text).unwrap()
    }

    #[test]
    fn spellings_of_one_name_are_equal() {
        for (one, other) in [
            ("OU=New York,DC=corp", " ou = new  york , dc=CORP\r\n"),
            (r"OU=Sales\, EU,DC=corp", r#"ou="sales, eu";dc=corp"#),
            (r"OU=Sales\, EU", r"ou=sales\2C eu"),
            ("OU=MÜNCHEN", r"ou=m\c3\bcnchen"),
            ("cn=a+sn=b", "SN=b + CN=a"),
        ] {
            assert_eq!(name(one), name(other));
        }
    }

    #[test]
    fn escaped_comma_does_not_end_a_part() {
        let names: Vec<_> = name(r"CN=x\,OU=Europe,DC=corp").upwards().collect();
        assert_eq!(names, [r"cn=x\2cou=europe,dc=corp", "dc=corp"]);
    }

    #[test]
    fn malformed_name_is_refused() {
        for text in ["", "Europe", "ou=a,", "=a", r"ou=a\", r"ou=\4", r"ou=\ff", "ou=\"a", "o u=a"] {
            assert!(DistinguishedName::parse(text).is_err(), "{text}");
        }
    }
}
