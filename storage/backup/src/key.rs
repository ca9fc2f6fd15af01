//! The key of a backup, its text form, and the keys that are derived from it.

use std::fmt;

use zeroize::Zeroizing;

use crate::{BackupError, format::names::hex};

/// The start of the text form.
const LABEL: &str = "securanet-backup-1";
/// Bytes of the id, which also follows the key in the text form and reveals typing errors.
pub(crate) const ID_BYTES: usize = 8;

/// The secret that encrypts and authenticates all objects.
#[derive(Clone)]
pub struct BackupKey(Zeroizing<[u8; 32]>);

impl BackupKey {
    /// A new random key.
    ///
    /// # Errors
    /// [`BackupError::Local`] if the system provides no random bytes.
    pub fn generate() -> Result<Self, BackupError> {
        Ok(Self(Zeroizing::new(random()?)))
    }

    /// Reads the text form. Letter case, white space, hyphens and lines that begin with `#` do not matter.
    ///
    /// # Errors
    /// [`BackupError::Settings`] says what is wrong with the text.
    pub fn parse(text: &str) -> Result<Self, BackupError> {
        let wrong = |what: String| BackupError::Settings(what);
        let lines = text.trim_start_matches('\u{feff}').lines().filter(|line| !line.trim_start().starts_with('#'));
        let significant = |letter: &char| !letter.is_whitespace() && *letter != '-';
        let text: Zeroizing<String> =
            Zeroizing::new(lines.flat_map(str::chars).filter(significant).map(|c| c.to_ascii_lowercase()).collect());
        let Some(digits) = text.strip_prefix(&LABEL.replace('-', "")) else {
            return Err(wrong(format!("this is not a backup key, which begins with {LABEL}")));
        };
        let digits: Option<Vec<u8>> = digits.chars().map(|digit| u8::try_from(digit.to_digit(16)?).ok()).collect();
        let digits =
            Zeroizing::new(digits.ok_or_else(|| wrong("the key has a character other than 0-9 and a-f".into()))?);
        let expected = 2 * (32 + ID_BYTES);
        if digits.len() != expected {
            return Err(wrong(format!("the key has {} digits instead of {expected}", digits.len())));
        }
        let byte = |at: usize| digits[2 * at] << 4 | digits[2 * at + 1];
        let key = Self(Zeroizing::new(std::array::from_fn(byte)));
        if key.id_bytes() != std::array::from_fn(|at| byte(32 + at)) {
            return Err(wrong("the key fails its checksum: a digit is wrong".to_owned()));
        }
        Ok(key)
    }

    /// The text form, one line without its end.
    #[must_use]
    pub fn text(&self) -> Zeroizing<String> {
        let id = self.id_bytes();
        let groups: Vec<String> = self.0.chunks(4).chain(id.chunks(4)).map(hex).collect();
        Zeroizing::new(format!("{LABEL}-{}", groups.join("-")))
    }

    /// Its public id, which each object names.
    #[must_use]
    pub fn id(&self) -> String {
        hex(&self.id_bytes())
    }

    pub(crate) fn id_bytes(&self) -> [u8; ID_BYTES] {
        let derived = blake3::derive_key("securanet backup 1 key id", &*self.0);
        std::array::from_fn(|at| derived[at])
    }

    /// The key of the object with this salt.
    pub(crate) fn of_object(&self, salt: &[u8]) -> Zeroizing<[u8; 32]> {
        let mut hasher = blake3::Hasher::new_derive_key("securanet backup 1 object");
        Zeroizing::new(hasher.update(&*self.0).update(salt).finalize().into())
    }

    /// The key of the hashes that choose chunk boundaries and find equal chunks.
    pub(crate) fn of_hashes(&self) -> [u8; 32] {
        blake3::derive_key("securanet backup 1 hashes", &*self.0)
    }
}

impl fmt::Debug for BackupKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BackupKey({})", self.id())
    }
}

/// Random bytes from the system.
pub(crate) fn random<const N: usize>() -> Result<[u8; N], BackupError> {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| BackupError::Local("the system provides no random bytes".into()))?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_read_as_people_copy_it() {
        let key = BackupKey::generate().unwrap();
        let text = key.text().to_string();
        let wrapped = format!("\u{feff}# the backup key\r\n{}\r\n  {}\r\n\r\n", &text[..40], &text[40..]);
        for form in [text.clone(), text.to_uppercase(), text.replace('-', " "), wrapped] {
            assert_eq!(BackupKey::parse(&form).unwrap().id(), key.id(), "{form}");
        }
    }

    #[test]
    fn wrong_text_is_refused_with_its_fault() {
        let text = BackupKey(Zeroizing::new([0x11; 32])).text().to_string();
        for (form, expected) in [
            (String::new(), "not a backup key"),
            (text[..text.len() - 1].to_owned(), "79 digits instead of 80"),
            (text.replacen("1111", "11l1", 1), "other than 0-9"),
            (text.replacen("1111", "1211", 1), "checksum"),
        ] {
            let error = BackupKey::parse(&form).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
