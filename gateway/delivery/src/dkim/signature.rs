//! Creation of a DKIM-Signature field (RFC 6376 3.5) from a header, a body hash and a key.
//!
//! The canonicalization is always relaxed/relaxed. `l=` is never used, because it would also cover text that others
//! append to the body. `t=` is never used, so that a retry gets the same signature. `h=` lists the fields in
//! [`OVERSIGNED`] once more than they occur, so that an added field breaks the signature (8.15).

use base64::{Engine, engine::general_purpose::STANDARD};
use securanet_gateway::{
    mail::signing::{KeyError, SigningKey},
    model::{DomainName, dkim::Selector},
};

use super::{canonical, header::Field};

/// Fields that must not be added later: those that mail clients show, and those that define the body's format.
const OVERSIGNED: &[&str] = &[
    "From",
    "Reply-To",
    "To",
    "Cc",
    "Subject",
    "Date",
    "Message-ID",
    "In-Reply-To",
    "References",
    "MIME-Version",
    "Content-Type",
    "Content-Transfer-Encoding",
];

/// Fields that are signed if they exist; mailing lists and forwarders add some of them (5.4.1).
const SIGNED: &[&str] = &[
    "Sender",
    "Content-Disposition",
    "Content-Language",
    "Auto-Submitted",
    "List-Id",
    "List-Help",
    "List-Unsubscribe",
    "List-Unsubscribe-Post",
    "List-Subscribe",
    "List-Post",
    "List-Owner",
    "List-Archive",
    "Feedback-ID",
];

/// Columns of a folded line.
const LINE_COLUMNS: usize = 72;

/// A key with its domain and selector.
pub struct DomainKey {
    /// The signing domain (`d=`).
    pub domain: DomainName,
    /// The selector (`s=`).
    pub selector: Selector,
    /// The key.
    pub key: SigningKey,
}

/// The data that all signatures of a message share.
pub(super) struct Signing<'h> {
    pub(super) fields: &'h [Field<'h>],
    body_hash: String,
    /// Names in the order of `h=`.
    names: Vec<&'static str>,
}

impl<'h> Signing<'h> {
    pub(super) fn new(fields: &'h [Field<'h>], body_hash: &[u8]) -> Self {
        let count = |name: &str| fields.iter().filter(|field| field.name.eq_ignore_ascii_case(name.as_bytes())).count();
        let oversigned = OVERSIGNED.iter().flat_map(|name| std::iter::repeat_n(*name, count(name) + 1));
        let signed = SIGNED.iter().flat_map(|name| std::iter::repeat_n(*name, count(name)));
        Self { fields, body_hash: STANDARD.encode(body_hash), names: oversigned.chain(signed).collect() }
    }

    /// The complete field with its CRLF.
    pub(super) fn field(&self, key: &DomainKey) -> Result<Vec<u8>, KeyError> {
        self.field_as("DKIM-Signature", "v=1;", key)
    }

    /// The same with another name and other first tags.
    pub(super) fn field_as(&self, name: &str, first: &str, key: &DomainKey) -> Result<Vec<u8>, KeyError> {
        let mut value = Folded::new(&format!("{name}:"));
        value.tag(&format!("{first} a={};", key.key.algorithm()));
        value.tag("c=relaxed/relaxed;");
        value.tag(&format!("d={};", key.domain));
        value.tag(&format!("s={};", key.selector));
        value.list("h=", &self.names);
        value.tag(&format!("bh={};", self.body_hash));
        value.sign(key, signed_bytes(self.fields, &self.names, ""))
    }
}

/// The data to sign (RFC 6376 3.7). Of several fields with the same name the last comes first; missing fields are
/// skipped.
pub(super) fn signed_bytes(fields: &[Field<'_>], names: &[&str], unsigned: &str) -> Vec<u8> {
    let mut out = Vec::new();
    let mut left: Vec<Option<&Field<'_>>> = fields.iter().map(Some).collect();
    for name in names {
        let is_it = |field: &&mut Option<&Field<'_>>| {
            field.is_some_and(|field| field.name.eq_ignore_ascii_case(name.as_bytes()))
        };
        if let Some(field) = left.iter_mut().rev().find(is_it).and_then(Option::take) {
            canonical::field(field.name, field.value, &mut out);
            out.extend_from_slice(b"\r\n");
        }
    }
    append_unsigned(unsigned, &mut out);
    out
}

fn append_unsigned(field: &str, out: &mut Vec<u8>) {
    if let Some((name, value)) = field.split_once(':') {
        canonical::field(name.as_bytes(), value.as_bytes(), out);
    }
}

/// A field whose value is folded between tags.
pub(super) struct Folded {
    text: String,
    column: usize,
}

impl Folded {
    pub(super) fn new(name: &str) -> Self {
        Self { text: name.to_owned(), column: name.len() }
    }

    /// The complete field with `b=`, which signs `covered` and the field itself.
    pub(super) fn sign(mut self, key: &DomainKey, mut covered: Vec<u8>) -> Result<Vec<u8>, KeyError> {
        self.tag("b=");
        append_unsigned(&self.text, &mut covered);
        let mut text = self.text.into_bytes();
        for chunk in STANDARD.encode(key.key.sign(&covered)?).as_bytes().chunks(LINE_COLUMNS) {
            text.extend_from_slice(b"\r\n ");
            text.extend_from_slice(chunk);
        }
        text.extend_from_slice(b"\r\n");
        Ok(text)
    }

    pub(super) fn tag(&mut self, tag: &str) {
        if self.column + 1 + tag.len() > LINE_COLUMNS {
            self.text.push_str("\r\n");
            self.column = 0;
        }
        self.text.push(' ');
        self.text.push_str(tag);
        self.column += 1 + tag.len();
    }

    /// A list of names separated by colons; a fold follows a colon.
    fn list(&mut self, tag: &str, names: &[&str]) {
        for (at, name) in names.iter().enumerate() {
            let before = if at == 0 { tag } else { "" };
            let behind = if at + 1 == names.len() { ";" } else { ":" };
            let piece = format!("{before}{name}{behind}");
            if at == 0 || self.column + piece.len() > LINE_COLUMNS {
                self.tag_on_new_line(at == 0, &piece);
            } else {
                self.text.push_str(&piece);
                self.column += piece.len();
            }
        }
    }

    fn tag_on_new_line(&mut self, first: bool, piece: &str) {
        if !first {
            self.text.push_str("\r\n");
            self.column = 0;
        }
        self.tag(piece);
    }
}
