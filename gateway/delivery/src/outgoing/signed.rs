//! What the DKIM signatures of a message cover, so that its conversion does not break them.

use std::collections::BTreeSet;

/// Names of signed fields that are recorded. With more, every field counts as signed.
const NAMES_MAX: usize = 256;

/// The DKIM-Signature fields of a message's own header. They are not verified.
#[derive(Clone, Debug, Default)]
pub(super) struct Signatures {
    /// In lower case. Empty without a signature.
    names: BTreeSet<Vec<u8>>,
    is_incomplete: bool,
}

impl Signatures {
    /// Adds the value of a field, or only its beginning if `is_cut`.
    pub(super) fn add(&mut self, value: &[u8], is_cut: bool) {
        self.names.insert(b"dkim-signature".to_vec());
        self.is_incomplete |= is_cut;
        let tags = value.split(|&byte| byte == b';').map(<[u8]>::trim_ascii);
        let lists = tags.filter_map(|tag| tag.strip_prefix(b"h")?.trim_ascii_start().strip_prefix(b"="));
        for name in lists.flat_map(|list| list.split(|&byte| byte == b':')) {
            self.is_incomplete |= self.names.len() >= NAMES_MAX;
            if !self.is_incomplete {
                self.names.insert(name.trim_ascii().to_ascii_lowercase());
            }
        }
    }

    pub(super) fn cover_body(&self) -> bool {
        !self.names.is_empty()
    }

    /// Whether a field with this name in lower case may be signed.
    pub(super) fn cover_field(&self, name: &[u8]) -> bool {
        self.is_incomplete || self.names.contains(name)
    }
}
