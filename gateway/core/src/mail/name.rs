//! Normalises names of accounts, aliases and mailing lists.
//!
//! A new name is normalised with the PRECIS profile `UsernameCaseMapped` (RFC 8265 3.3): full-width letters become
//! ordinary ones, upper case becomes lower case, combining accents become precomposed characters (NFC). The rules are
//! applied in the order of RFC 8264 7 with the character check last, so that a name is accepted in whatever form a
//! system sends it. Two rules are stricter than PRECIS: no invisible characters (PRECIS allows joiners in some places),
//! and no mix of scripts with similar letters ([`script`], UTS 39 5.2 "highly restrictive").
//!
//! Only gateways normalise names. The directory only ignores letter case, so that its log gives the same result with
//! any Unicode version. So names that earlier releases stored as typed remain unchanged: a lookup tries the exact name
//! first, then [`lookup_form`].

mod class;
mod lookup;
mod script;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

pub(crate) use class::is_invisible;
use icu_normalizer::ComposingNormalizerBorrowed;
use securanet_model::{Address, AddressError};

/// Separates user and folder in a subaddress: `user+folder`.
const SUBADDRESS_SEPARATOR: char = '+';
/// Number of passes after which every name is stable: lower-casing can create text that NFC composes, and vice versa.
const PASSES_MAX: usize = 4;

/// Why a name is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// The name is empty or consists of spaces.
    #[error("the part before the @ is empty")]
    Empty,
    /// An invalid character.
    #[error("U+{:04X} {why}", u32::from(*.character))]
    Character {
        /// The character.
        character: char,
        /// The problem and the remedy.
        why: &'static str,
    },
    /// Letters of several scripts.
    #[error("the name mixes {} letters, some of which look alike: use a single script", .0.join(" and "))]
    Scripts(Vec<&'static str>),
    /// Letters of both text directions, or a right-to-left name that begins or ends with a symbol.
    #[error(
        "a name with right-to-left letters must begin with one, end with one or a digit, and contain no left-to-right letters"
    )]
    Direction,
    /// Not an address.
    #[error(transparent)]
    Address(#[from] AddressError),
}

/// The address for a new account, alias or mailing list: without surrounding spaces, the local part normalised.
///
/// # Errors
/// [`NameError`] with the remedy.
pub fn new_address(typed: &str) -> Result<Address, NameError> {
    let typed = typed.trim();
    if let Some(character) = typed.chars().find(|character| character.is_control()) {
        return Err(class::refused(character).into());
    }
    let address = Address::parse(&with_ascii_at(typed))?;
    Ok(Address::new(&normalise(address.local())?, address.domain().clone())?)
}

/// Normalises a local part without subaddress, as it is stored.
///
/// # Errors
/// [`NameError`] with the remedy.
pub fn normalise(local: &str) -> Result<String, NameError> {
    let mut name = mapped(local);
    for _ in 1..PASSES_MAX {
        let again = mapped(&name);
        if again == name {
            break;
        }
        name = again;
    }
    if name.is_empty() {
        return Err(NameError::Empty);
    }
    // RFC 8265 3.1: a name may have several parts separated by spaces.
    name.split(' ').try_for_each(class::check)?;
    script::check(&name)?;
    Ok(name)
}

/// The normalised address; `None` if it is invalid as a new name.
#[must_use]
pub fn normal_form(address: &Address) -> Option<Address> {
    let local = address.local();
    if local.is_ascii() && !local.contains(' ') {
        return Some(address.clone());
    }
    Address::new(&normalise(local).ok()?, address.domain().clone()).ok()
}

/// The normalised form for the second lookup of an address; `None` if it is the same, as for all ASCII names without
/// spaces. The subaddress is kept as typed, because it names a folder.
#[must_use]
pub fn lookup_form(address: &Address) -> Option<Address> {
    let local = address.local();
    // Fast path for ASCII names.
    if local.is_ascii() && !local.contains(' ') {
        return None;
    }
    if normal_form(address).is_some_and(|form| form == *address) {
        return None;
    }
    let (base, subaddress) = match local.split_once([SUBADDRESS_SEPARATOR, '\u{ff0b}']) {
        Some((base, subaddress)) => (base, Some(subaddress)),
        None => (local, None),
    };
    let mut form = normalise(base).ok()?;
    if let Some(subaddress) = subaddress {
        form.push(SUBADDRESS_SEPARATOR);
        form.push_str(&nfc(subaddress));
    }
    let form = Address::new(&form, address.domain().clone()).ok()?;
    (form != *address).then_some(form)
}

/// Replaces a full-width `@`, which East Asian keyboards produce, if there is no ordinary one.
pub(crate) fn with_ascii_at(typed: &str) -> Cow<'_, str> {
    match typed.rsplit_once('\u{ff20}') {
        Some((local, domain)) if !typed.contains('@') => Cow::Owned(format!("{local}@{domain}")),
        _ => Cow::Borrowed(typed),
    }
}

/// RFC 8264 5.2.1 to 5.2.4: width, letter case, NFC; removes surrounding spaces.
fn mapped(text: &str) -> String {
    let wide_to_ordinary = |character: char| match character {
        // The ideographic space, full-width ASCII and half-width Katakana: their only compatibility mapping is the
        // width. Other characters of the block are no letters, or do not appear in names, like half-width Hangul.
        '\u{3000}' | '\u{ff01}'..='\u{ff9f}' => compatible(character),
        other => Cow::Owned(other.to_string()),
    };
    let text: String = text.chars().map(wide_to_ordinary).collect();
    nfc(text.trim().to_lowercase().as_str()).into_owned()
}

fn nfc(text: &str) -> Cow<'_, str> {
    ComposingNormalizerBorrowed::new_nfc().normalize(text)
}

/// The NFKC form of one character.
fn compatible(character: char) -> Cow<'static, str> {
    let mut bytes = [0; 4];
    let text: &str = character.encode_utf8(&mut bytes);
    Cow::Owned(ComposingNormalizerBorrowed::new_nfkc().normalize(text).into_owned())
}
