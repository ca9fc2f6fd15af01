//! The subset of BER that LDAP uses (RFC 4511 5.1): tags of one byte and definite lengths.

use super::Malformed;

/// BOOLEAN.
pub const BOOLEAN: u8 = 0x01;
/// INTEGER.
pub const INTEGER: u8 = 0x02;
/// OCTET STRING.
pub const STRING: u8 = 0x04;
/// ENUMERATED.
pub const ENUMERATED: u8 = 0x0a;
/// SEQUENCE.
pub const SEQUENCE: u8 = 0x30;
/// SET.
pub const SET: u8 = 0x31;

/// The tag and the length of an element.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Header {
    /// Its tag.
    pub tag: u8,
    /// Size of tag and length.
    pub header_bytes: usize,
    /// Size of the whole element.
    pub total_bytes: usize,
}

impl Header {
    /// The header at the beginning of the input; `None` if it is incomplete.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn parse(input: &[u8]) -> Result<Option<Self>, Malformed> {
        let [tag, first, rest @ ..] = input else { return Ok(None) };
        let (count, start) = match first {
            0..=0x7f => (0, usize::from(*first)),
            // Active Directory always writes four bytes.
            0x81..=0x84 => (usize::from(first & 0x7f), 0),
            _ => return Err(Malformed("a length is indefinite or too large")),
        };
        let Some(digits) = rest.get(..count) else { return Ok(None) };
        let length = digits.iter().fold(start, |length, digit| length << 8 | usize::from(*digit));
        Ok(Some(Self { tag: *tag, header_bytes: 2 + count, total_bytes: length.saturating_add(2 + count) }))
    }
}

/// Reads elements one after the other.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    /// The tag of the next element, if there is one.
    #[must_use]
    pub fn peek(&self) -> Option<u8> {
        self.0.first().copied()
    }

    /// The content of the next element, which must have this tag.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn bytes(&mut self, tag: u8) -> Result<&'a [u8], Malformed> {
        const CUT: Malformed = Malformed("an element is missing or longer than its container");
        let header = Header::parse(self.0)?.ok_or(CUT)?;
        if header.tag != tag {
            return Err(Malformed("an element has an unexpected tag"));
        }
        let (element, rest) = self.0.split_at_checked(header.total_bytes).ok_or(CUT)?;
        self.0 = rest;
        Ok(&element[header.header_bytes..])
    }

    /// The elements inside the next one.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn inside(&mut self, tag: u8) -> Result<Self, Malformed> {
        self.bytes(tag).map(Self)
    }

    /// The next element as text; bytes that are not UTF-8 are replaced.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn text(&mut self) -> Result<String, Malformed> {
        Ok(String::from_utf8_lossy(self.bytes(STRING)?).into_owned())
    }

    /// The next element as a number.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn number(&mut self, tag: u8) -> Result<i64, Malformed> {
        match self.bytes(tag)? {
            [first, rest @ ..] if rest.len() < 8 => {
                Ok(rest.iter().fold(i64::from(first.cast_signed()), |number, digit| number << 8 | i64::from(*digit)))
            }
            _ => Err(Malformed("a number is empty or too large")),
        }
    }
}

/// An element with this content.
#[must_use]
pub fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let digits = content.len().to_be_bytes();
    let digits = &digits[(content.len().leading_zeros() / 8) as usize..];
    let header = match digits {
        [] => vec![tag, 0],
        [short @ 0..0x80] => vec![tag, *short],
        _ => [&[tag, 0x80 | u8::try_from(digits.len()).unwrap_or(0)], digits].concat(),
    };
    [&header, content].concat()
}

/// An element that contains these.
#[must_use]
pub fn container(tag: u8, elements: &[Vec<u8>]) -> Vec<u8> {
    element(tag, &elements.concat())
}

/// An OCTET STRING.
#[must_use]
pub fn string(content: impl AsRef<[u8]>) -> Vec<u8> {
    element(STRING, content.as_ref())
}

/// A number in its shortest form.
#[must_use]
pub fn number(tag: u8, value: i64) -> Vec<u8> {
    let sign_bits = if value < 0 { value.leading_ones() } else { value.leading_zeros() };
    element(tag, &value.to_be_bytes()[((sign_bits - 1) / 8) as usize..])
}

/// A BOOLEAN.
#[must_use]
pub fn boolean(value: bool) -> Vec<u8> {
    element(BOOLEAN, &[if value { 0xff } else { 0 }])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_lengths_have_their_shortest_form() {
        for (value, bytes) in [(0, &[0][..]), (127, &[127]), (128, &[0, 128]), (-1, &[255]), (-129, &[255, 127])] {
            assert_eq!(number(INTEGER, value)[2..], *bytes);
        }
        for value in [i64::MIN, -129, -128, 0, 255, 256, i64::MAX] {
            assert_eq!(Reader(&number(INTEGER, value)).number(INTEGER), Ok(value));
        }
        for (length, header) in [(0, &[4, 0][..]), (127, &[4, 127]), (128, &[4, 0x81, 128]), (256, &[4, 0x82, 1, 0])] {
            let written = string(vec![7; length]);
            assert!(written.starts_with(header), "{length}");
            assert_eq!(Reader(&written).bytes(STRING).map(<[u8]>::len), Ok(length));
        }
    }

    #[test]
    fn invalid_length_is_refused() {
        assert_eq!(Reader(&[4, 0x84, 0, 0, 0, 1, 7]).bytes(STRING), Ok(&[7][..]));
        for bytes in [&[4, 0x80, 0, 0][..], &[4, 0x85, 0, 0, 0, 0, 0], &[4, 2, 7], &[4, 0x84, 255, 255, 255, 255], &[4]]
        {
            assert!(Reader(bytes).bytes(STRING).is_err(), "{bytes:?}");
        }
    }
}
