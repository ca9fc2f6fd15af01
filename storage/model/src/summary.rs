//! Data computed once when a message is received, so that FETCH ENVELOPE does not have to read the message.
//!
//! Texts are raw header bytes without folding (RFC 5322 2.2.3), and not decoded: IMAP shows them as written, and code
//! that needs decoded texts (SEARCH, JMAP) decodes them.

#[cfg(test)]
mod frozen;

use serde::{Deserialize, Serialize};

/// Envelope, structure, preview and header properties of a message.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Summary {
    /// RFC 9051 7.5.2 ENVELOPE.
    pub envelope: Envelope,
    /// RFC 9051 7.5.2 BODYSTRUCTURE.
    pub structure: Part,
    /// RFC 8970 PREVIEW: at most 200 characters of text, already decoded.
    pub preview: String,
    /// Size in bytes of the message's header, including its empty line, without a recipient's prefix.
    pub header_size_bytes: u64,
    /// Whether the header has bytes above 127 (clients need UTF8=ACCEPT to see it unchanged).
    pub header_has_utf8: bool,
}

/// RFC 9051 envelope. `None` is NIL; a field that is present but empty is `Some` of an empty value.
///
/// `Envelope<&[u8]>` is decoded from the same record without copying its texts.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Envelope<Text = Vec<u8>> {
    /// Date as written.
    pub date: Option<Text>,
    /// Subject as written.
    pub subject: Option<Text>,
    /// From.
    pub from: Vec<EnvelopeAddress<Text>>,
    /// Sender; From if the message has none (RFC 9051 requires it).
    pub sender: Vec<EnvelopeAddress<Text>>,
    /// Reply-To; From if the message has none.
    pub reply_to: Vec<EnvelopeAddress<Text>>,
    /// To.
    pub to: Vec<EnvelopeAddress<Text>>,
    /// Cc.
    pub cc: Vec<EnvelopeAddress<Text>>,
    /// Bcc.
    pub bcc: Vec<EnvelopeAddress<Text>>,
    /// In-Reply-To as written.
    pub in_reply_to: Option<Text>,
    /// Message-ID as written.
    pub message_id: Option<Text>,
}

/// One address of an envelope. A group starts with `host` absent and `mailbox` its name, and ends with both absent.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct EnvelopeAddress<Text = Vec<u8>> {
    /// Display name as written, unquoted.
    pub name: Option<Text>,
    /// Local part, or a group's name.
    pub mailbox: Option<Text>,
    /// Domain.
    pub host: Option<Text>,
}

/// Parameters of a type or a disposition: name in lower case, value unquoted and unfolded.
pub type Parameters = Vec<(Vec<u8>, Vec<u8>)>;

/// One MIME part: its BODYSTRUCTURE data and the position of its bytes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Part {
    /// Type in lower case, `text` if the message has none.
    pub media_type: Vec<u8>,
    /// Subtype in lower case.
    pub media_subtype: Vec<u8>,
    /// Parameters: name in lower case, value unquoted and unfolded.
    pub parameters: Parameters,
    /// Content-ID as written.
    pub id: Option<Vec<u8>>,
    /// Content-Description as written.
    pub description: Option<Vec<u8>>,
    /// Content-Transfer-Encoding in upper case, `7BIT` if the message has none.
    pub encoding: Vec<u8>,
    /// Content-MD5 as written.
    pub md5: Option<Vec<u8>>,
    /// Content-Disposition: type in lower case and parameters.
    pub disposition: Option<(Vec<u8>, Parameters)>,
    /// Content-Language tags.
    pub language: Vec<Vec<u8>>,
    /// Content-Location as written.
    pub location: Option<Vec<u8>>,
    /// Offset of the part's header in the message (without a recipient's prefix).
    pub header_offset: u64,
    /// Offset of the part's body.
    pub body_offset: u64,
    /// Size in bytes of the encoded body.
    pub body_size_bytes: u64,
    /// Lines of the body: LF bytes, plus a last line without one.
    pub lines: u64,
    /// The nested content.
    pub inside: Inside,
}

/// Nested content of a part.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum Inside {
    /// None: a leaf part.
    #[default]
    Nothing,
    /// multipart/*: the parts in order; at least one.
    Parts(Vec<Part>),
    /// message/rfc822 or message/global: the nested message.
    Message(Box<(Envelope, Part)>),
}
