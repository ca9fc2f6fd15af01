//! Tag lists (RFC 6376 3.2), the syntax of DMARC records, DKIM keys and signatures.
//!
//! After a malformed tag, the parser of mail-auth misses the next one, so it only gets lists that were read here.

use std::borrow::Cow;

/// `name=value`, as written.
#[derive(Clone, Copy)]
pub(super) struct Tag<'a> {
    name: &'a [u8],
    value: &'a [u8],
}

impl Tag<'_> {
    pub(super) fn is(&self, name: &str) -> bool {
        self.name.eq_ignore_ascii_case(name.as_bytes())
    }

    /// The name in lower case.
    pub(super) fn name(&self) -> String {
        compact(self.name)
    }

    /// The value in lower case, without white space.
    pub(super) fn word(&self) -> String {
        compact(self.value)
    }

    /// The tags of a signature with these names have a number.
    fn is_bad_number(&self) -> bool {
        let is_digit = |byte: &u8| byte.is_ascii_digit() || byte.is_ascii_whitespace();
        ["l", "t", "x"].into_iter().any(|name| self.is(name)) && !self.value.iter().all(is_digit)
    }
}

fn compact(text: &[u8]) -> String {
    String::from_utf8_lossy(text).split_ascii_whitespace().collect::<String>().to_lowercase()
}

/// The parts between semicolons that are not empty; `None` for one that is no tag.
pub(super) fn parts(list: &[u8]) -> impl Iterator<Item = Option<Tag<'_>>> {
    list.split(|byte| *byte == b';').filter(|part| !part.trim_ascii().is_empty()).map(|part| {
        let equals = memchr::memchr(b'=', part)?;
        let name = part[..equals].trim_ascii();
        let is_name = !name.is_empty() && name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
        is_name.then(|| Tag { name, value: &part[equals + 1..] })
    })
}

/// The tags of a list; other text is ignored (RFC 9989 4.8).
pub(super) fn tags(list: &[u8]) -> impl Iterator<Item = Tag<'_>> {
    parts(list).flatten()
}

pub(super) fn join<'a>(tags: impl Iterator<Item = Tag<'a>>) -> Vec<u8> {
    tags.flat_map(|tag| [tag.name, b"=", tag.value, b";"]).flatten().copied().collect()
}

/// The value of a signature's field without its bad tags.
pub(super) fn of_signature(value: &[u8]) -> Cow<'_, [u8]> {
    match parts(value).all(|part| part.is_some_and(|tag| !tag.is_bad_number())) {
        true => Cow::Borrowed(value),
        false => Cow::Owned(join(tags(value).filter(|tag| !tag.is_bad_number()))),
    }
}
