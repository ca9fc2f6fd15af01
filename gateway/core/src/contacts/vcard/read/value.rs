//! Decodes a property: the transfer encoding and character set of its value, and the escapes of vCard 2.1.

use base64::{Engine, prelude::BASE64_STANDARD};
use encoding_rs::{Encoding, ISO_2022_JP, UTF_8, WINDOWS_1252};

use super::{
    Declared,
    head::{self, Head},
    unfold::Unfolded,
};
use crate::contacts::vcard::{
    Omission,
    line::{Line, escape, is_control},
    media,
};

/// Properties whose `;` separates components.
const STRUCTURED: [&str; 4] = ["N", "ADR", "ORG", "GEO"];
/// Properties whose value is no text, and has no escapes.
const URIS: [&str; 9] = ["URL", "FBURL", "CALURI", "SOURCE", "IMPP", "PHOTO", "LOGO", "GEO", "REV"];
/// Characters of a line that a message shows.
const EXCERPT_CHARACTERS: usize = 40;

/// Resolves `=XX`. If the value has plain semicolons, an encoded one is text and gets a backslash.
pub(super) fn from_quoted_printable(mut rest: &[u8]) -> Vec<u8> {
    let has_separators = rest.contains(&b';');
    let digit = |digit: &u8| u8::try_from(char::from(*digit).to_digit(16)?).ok();
    let mut bytes = Vec::with_capacity(rest.len());
    while let [first, after @ ..] = rest {
        rest = after;
        if let (b'=', [high, low, after @ ..]) = (first, after)
            && let Some(byte) = digit(high).zip(digit(low)).map(|(high, low)| high << 4 | low)
        {
            if byte == b';' && has_separators && bytes.last() != Some(&b'\\') {
                bytes.push(b'\\');
            }
            bytes.push(byte);
            rest = after;
        } else {
            bytes.push(*first);
        }
    }
    bytes
}

/// A value of vCard 2.1 with the escapes of version 3. There a backslash is text, except before `;`, and in Outlook `,`.
fn from_old(name: &str, text: &str) -> String {
    let text = text.trim_matches([' ', '\t']);
    if URIS.contains(&name) || name == "EMAIL" {
        // White space in these can only come from a fold.
        return if text.contains(['<', '"']) { escape(text) } else { text.split_whitespace().collect() };
    }
    let has_components = STRUCTURED.contains(&name) || name.starts_with("X-");
    let mut value = String::with_capacity(text.len());
    let mut rest = text.chars().peekable();
    while let Some(character) = rest.next() {
        match (character, rest.next_if(|next| character == '\\' && matches!(next, ';' | ','))) {
            (_, Some(escaped)) => value.extend(['\\', escaped]),
            (';', None) if has_components => value.push(';'),
            (',' | ';', None) if name == "CATEGORIES" => value.push(','),
            ('\\' | ',' | ';', None) => value.extend(['\\', character]),
            (_, None) => value.push(character),
        }
    }
    value
}

/// Decodes the properties of one card, and notes what it had to do for that.
pub(super) struct Decoder {
    is_old: bool,
    /// Whether all bytes of the card are UTF-8, as after an editor has saved it, whatever its `CHARSET`s say.
    is_utf8: bool,
    fallback: &'static Encoding,
    pub(super) is_repaired: bool,
    pub(super) used_fallback: bool,
    pub(super) omissions: Vec<Omission>,
}

impl Decoder {
    pub(super) fn new(card: &[u8], declared: Declared, fallback: &'static Encoding) -> Self {
        let is_utf8 = std::str::from_utf8(card).is_ok();
        Self {
            is_old: declared == Declared::Old,
            is_utf8,
            // A file in Unicode can still have other bytes in quoted-printable.
            fallback: if fallback.output_encoding() == UTF_8 { WINDOWS_1252 } else { fallback },
            is_repaired: !is_utf8 || !matches!(declared, Declared::Current(_)),
            used_fallback: false,
            omissions: Vec::new(),
        }
    }

    pub(super) fn omit(&mut self, line: usize, reason: impl Into<String>) {
        self.is_repaired = true;
        self.omissions.push(Omission { line, reason: reason.into(), is_card: false });
    }

    /// `None` for a line that adds no property. One that is no property continues a preceding note.
    pub(super) fn line(&mut self, unfolded: &Unfolded, previous: Option<&mut Line>) -> Option<Line> {
        let Unfolded { bytes, number, .. } = unfolded;
        let head = head::end(bytes).and_then(|end| {
            let text = self.text(&bytes[..end], None, *number);
            self.is_repaired |= text.contains(is_control);
            Some((Head::parse(&text.replace(is_control, ""))?, &bytes[end + 1..]))
        });
        let Some((Head { mut line, is_irregular }, value)) = head else {
            let text = self.text(bytes, None, *number).replace(is_control, "");
            self.is_repaired = true;
            match previous.filter(|previous| previous.name == "NOTE") {
                Some(note) => note.value.push_str(&escape(&format!("\n{text}"))),
                None => self.omit(*number, format!("{:?} is left out: it is no property", excerpt(&text))),
            }
            return None;
        };
        self.is_repaired |= is_irregular || unfolded.is_irregular;
        let outcome = match line.name.as_str() {
            "VERSION" => return None,
            "BEGIN" | "END" => Err("it does not belong into a card".to_owned()),
            _ => self.set_value(&mut line, value, *number),
        };
        outcome.map_err(|cause| self.omit(*number, format!("{} is left out: {cause}", excerpt(&line.name)))).ok()?;
        Some(line)
    }

    fn set_value(&mut self, line: &mut Line, written: &[u8], number: usize) -> Result<(), String> {
        if line.has("VALUE", "CONTENT-ID") || line.has("VALUE", "CID") {
            return Err("it refers to a part of a message".to_owned());
        }
        let encoding = line.values_of("ENCODING").next().map(str::to_ascii_uppercase);
        let is_binary =
            media::NAMES.contains(&line.name.as_str()) || line.name.starts_with("X-") && !line.has_parameter("CHARSET");
        let from_base64 = || media::from_base64(written).ok_or("it is not valid base64");
        let decoded = match encoding.as_deref() {
            Some("B") if is_binary && !self.is_old => {
                line.value = String::from_utf8_lossy(written).replace(|c: char| c == ' ' || c.is_ascii_control(), "");
                return Ok(());
            }
            Some("B" | "BASE64") if is_binary => {
                self.is_repaired = true;
                line.value = BASE64_STANDARD.encode(from_base64()?);
                line.take("ENCODING");
                line.add("ENCODING", "b");
                return Ok(());
            }
            Some("B" | "BASE64") => Some(from_base64()?),
            Some("QUOTED-PRINTABLE") => Some(from_quoted_printable(written)),
            // Some programs name the character set here.
            None | Some("7BIT" | "8BIT" | "UTF-8" | "UTF8") => None,
            Some(other) => return Err(format!("its encoding {:?} is unknown", excerpt(other))),
        };
        let charset = self.charset(line, decoded.as_deref().unwrap_or(written), written.is_ascii(), number);
        let mut text = self.text(decoded.as_deref().unwrap_or(written), charset, number);
        self.is_repaired |= !line.take("ENCODING").is_empty() || text.contains(is_control);
        if self.is_old {
            text = from_old(&line.name, &text);
        } else if text.contains("\\r\\n") {
            // `\r` is no escape; Google and earlier imports write it.
            let parts: Vec<_> = text.split("\\\\").map(|part| part.replace("\\r\\n", "\\n")).collect();
            self.is_repaired |= parts.join("\\\\") != text;
            text = parts.join("\\\\");
        }
        if text.contains(is_control) {
            text = text.replace("\r\n", "\\n").replace(['\r', '\n'], "\\n").replace(is_control, "");
        }
        line.value = text;
        Ok(())
    }

    /// The character set that a property names, unless its bytes are known to be UTF-8.
    fn charset(&mut self, line: &mut Line, value: &[u8], was_ascii: bool, number: usize) -> Option<&'static Encoding> {
        if line.has("CHARSET", "UTF-8") && !self.is_old {
            return None;
        }
        let label = line.take("CHARSET").into_iter().next()?;
        self.is_repaired = true;
        let charset = Encoding::for_label_no_replacement(label.as_bytes());
        if charset.is_none() && std::str::from_utf8(value).is_err() {
            let label = excerpt(&label);
            self.omit(number, format!("the character set {label:?} is unknown, {} is used", self.fallback.name()));
        }
        let is_saved_as_utf8 = self.is_utf8 && !was_ascii && std::str::from_utf8(value).is_ok();
        let is_ascii = value.is_ascii() && charset != Some(ISO_2022_JP) && !value.contains(&0);
        charset.filter(|charset| *charset != UTF_8 && !is_saved_as_utf8 && !is_ascii)
    }

    fn text(&mut self, bytes: &[u8], charset: Option<&'static Encoding>, number: usize) -> String {
        if let (None, Ok(text)) = (charset, std::str::from_utf8(bytes)) {
            return text.to_owned();
        }
        self.used_fallback |= charset.is_none();
        let charset = charset.unwrap_or(self.fallback);
        let (text, has_errors) = charset.decode_without_bom_handling(bytes);
        if has_errors {
            self.omit(number, format!("bytes that are not {} are left out", charset.name()));
        }
        text.into_owned()
    }
}

fn excerpt(text: &str) -> String {
    text.chars().take(EXCERPT_CHARACTERS).collect()
}
