//! What the media type and the transfer encoding of a body mean for its conversion.

use securanet_text::mime::format::MediaType;

/// RFC 2045 6.1 Content-Transfer-Encoding.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TransferEncoding {
    SevenBit,
    EightBit,
    Binary,
    QuotedPrintable,
    Base64,
    /// Not defined in RFC 2045.
    Other,
}

impl TransferEncoding {
    /// The encoding with this name in upper case.
    pub(super) fn named(name: &[u8]) -> Self {
        match name {
            b"7BIT" => Self::SevenBit,
            b"8BIT" => Self::EightBit,
            b"BINARY" => Self::Binary,
            b"QUOTED-PRINTABLE" => Self::QuotedPrintable,
            b"BASE64" => Self::Base64,
            _ => Self::Other,
        }
    }
}

/// How a leaf part may be encoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// `text/*`.
    Text,
    /// The `message/*` types that must not be encoded (RFC 2046).
    Unencodable,
    /// Any other type.
    Other,
}

impl Kind {
    pub(super) fn of(media_type: &MediaType) -> Self {
        match (media_type.main.as_slice(), media_type.sub.as_slice()) {
            (b"message", b"partial" | b"external-body") => Self::Unencodable,
            (b"text", _) => Self::Text,
            _ => Self::Other,
        }
    }
}
