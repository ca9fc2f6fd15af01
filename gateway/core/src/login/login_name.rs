//! Login names, as typed and in their normalised form.

use securanet_model::Address;

use crate::mail::name;

/// Maximum length of a login name in bytes: local part, `@`, domain.
pub(super) const NAME_BYTES_MAX: usize = 320;

/// A login name. An account stored exactly as typed takes precedence over one stored in the normalised form.
pub(crate) struct LoginName {
    /// As typed, in lower case.
    pub(super) exact: String,
    /// The normalised form, by which attempts are counted too.
    pub(super) canonical: String,
}

impl LoginName {
    /// Parses a login name; `None` if no account can have it.
    pub(crate) fn parse(user: &str) -> Option<Self> {
        if user.len() > NAME_BYTES_MAX || user.is_empty() {
            return None;
        }
        // Keyboards of phones append a space.
        let exact = canonical(user.trim_end()).unwrap_or_else(|| user.to_lowercase());
        let canonical = normalised(user).unwrap_or_else(|| exact.clone());
        Some(Self { exact, canonical })
    }
}

/// The canonical form of an address.
fn canonical(text: &str) -> Option<String> {
    Address::parse(text).ok().map(|address| address.canonical())
}

/// The normalised form. A name that is invalid for new accounts (letters of several scripts) is prepared with SASLprep
/// like in SCRAM (RFC 4013), which finds accounts of earlier releases.
fn normalised(user: &str) -> Option<String> {
    let user = name::with_ascii_at(user.trim());
    let form = if user.contains('@') {
        name::new_address(&user).ok().map(|address| address.canonical())
    } else {
        name::normalise(&user).ok()
    };
    form.or_else(|| {
        let prepared = stringprep::saslprep(&user).ok()?;
        let form = canonical(&prepared).unwrap_or_else(|| prepared.to_lowercase());
        (!form.is_empty()).then_some(form)
    })
}
