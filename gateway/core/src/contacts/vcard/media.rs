//! Photos, logos, sounds and keys: `ENCODING=b` with a format in version 3, a `data:` URI in version 4, or a link.

use base64::{
    Engine, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
    prelude::BASE64_STANDARD,
};

use super::line::Line;
use crate::contacts::from_hex;

/// The properties.
pub(super) const NAMES: [&str; 4] = ["PHOTO", "LOGO", "SOUND", "KEY"];
/// Formats of version 3 that are not the subtype of their media type.
const FORMATS: [(&str, &str); 2] = [("PGP", "application/pgp-keys"), ("X509", "application/pkix-cert")];
/// How images begin in base64.
const SIGNATURES: [(&str, &str); 3] = [("/9j/", "JPEG"), ("iVBORw", "PNG"), ("R0lGOD", "GIF")];
const UNKNOWN: &str = "application/octet-stream";

/// Decodes base64 with any padding and white space.
pub(super) fn from_base64(text: &[u8]) -> Option<Vec<u8>> {
    const LENIENT: GeneralPurpose = GeneralPurpose::new(
        &alphabet::STANDARD,
        GeneralPurposeConfig::new()
            .with_decode_padding_mode(DecodePaddingMode::Indifferent)
            .with_decode_allow_trailing_bits(true),
    );
    let mut digits: Vec<u8> = text.iter().copied().filter(|byte| !byte.is_ascii_whitespace()).collect();
    while digits.pop_if(|byte| *byte == b'=').is_some() {}
    LENIENT.decode(digits).ok()
}

/// Resolves `%XX`.
pub(super) fn percent_decoded(text: &str) -> Vec<u8> {
    let mut pieces = text.split('%');
    let mut bytes = pieces.next().unwrap_or_default().as_bytes().to_vec();
    for piece in pieces {
        match piece.get(..2).and_then(from_hex) {
            Some(byte) => bytes.extend(byte.iter().chain(&piece.as_bytes()[2..])),
            None => bytes.extend(b"%".iter().chain(piece.as_bytes())),
        }
    }
    bytes
}

/// The rest of a URI with this scheme, which ends in a colon.
pub(super) fn after_scheme<'a>(uri: &'a str, scheme: &str) -> Option<&'a str> {
    uri.split_at_checked(scheme.len()).filter(|(own, _)| own.eq_ignore_ascii_case(scheme)).map(|(_, rest)| rest)
}

/// Whether a text has the form of a URI.
pub(super) fn is_uri(text: &str) -> bool {
    let is_scheme = |scheme: &str| {
        scheme.starts_with(|first: char| first.is_ascii_alphabetic())
            && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte))
    };
    text.split_once(':').is_some_and(|(scheme, _)| is_scheme(scheme)) && !text.contains(char::is_whitespace)
}

/// Removes the escapes of a text that Apple, Google and others also write in a URI.
pub(super) fn unescape_uri(line: &mut Line) {
    if line.value.contains('\\') {
        line.value = line.value.replace("\\:", ":").replace("\\,", ",").replace("\\;", ";");
    }
}

/// The content of a `data:` URI (RFC 2397).
struct Data {
    media_type: String,
    base64: String,
}

impl Data {
    fn of(line: &Line) -> Option<Self> {
        let (header, content) = after_scheme(&line.value, "data:")?.split_once(',')?;
        let header = header.replace('\\', "").to_ascii_lowercase();
        let base64 = match header.ends_with(";base64") {
            true => String::from_utf8_lossy(&percent_decoded(content)).replace(' ', ""),
            false => BASE64_STANDARD.encode(percent_decoded(content)),
        };
        Some(Self { media_type: header.split(';').next()?.to_owned(), base64 })
    }
}

pub(super) fn is_binary(line: &Line) -> bool {
    line.has("ENCODING", "b") || NAMES.contains(&line.name.as_str()) && after_scheme(&line.value, "data:").is_some()
}

/// The content of a property that is no link.
pub(super) fn content(line: &Line) -> Option<Vec<u8>> {
    match Data::of(line) {
        Some(data) => from_base64(data.base64.as_bytes()),
        None => from_base64(line.value.as_bytes()),
    }
}

fn is_token(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-._".contains(&byte))
}

fn is_format(kind: &str) -> bool {
    !["home", "work", "pref"].iter().any(|other| other.eq_ignore_ascii_case(kind))
}

fn format_by_signature(base64: &str) -> Option<String> {
    SIGNATURES.iter().find(|(start, _)| base64.starts_with(start)).map(|(_, format)| (*format).to_owned())
}

fn format_of(media_type: &str) -> Option<String> {
    let known = FORMATS.iter().find(|(_, known)| known.eq_ignore_ascii_case(media_type));
    let format = known.map(|(format, _)| *format).or_else(|| Some(media_type.split_once('/')?.1))?;
    (is_token(format) && media_type != UNKNOWN).then(|| format.to_ascii_uppercase())
}

fn media_type_of(format: &str, property: &str) -> Option<String> {
    if let Some((_, known)) = FORMATS.iter().find(|(known, _)| known.eq_ignore_ascii_case(format)) {
        return Some((*known).to_owned());
    }
    let format = format.to_ascii_lowercase();
    let (kind, subtype) = format.split_once('/').unwrap_or(match property {
        "SOUND" => ("audio", &format),
        "KEY" => ("application", &format),
        _ => ("image", &format),
    });
    let subtype = if subtype == "jpg" { "jpeg" } else { subtype };
    (is_token(kind) && is_token(subtype)).then(|| format!("{kind}/{subtype}"))
}

pub(super) fn to_three(line: &mut Line) {
    let mut format = line.take("MEDIATYPE").first().and_then(|media_type| format_of(media_type));
    if let Some(data) = Data::of(line) {
        format = format_of(&data.media_type).or(format).or_else(|| format_by_signature(&data.base64));
        line.value = data.base64;
        line.take("VALUE");
        line.take("ENCODING");
        line.add("ENCODING", "b");
    } else if !is_binary(line) && !line.has("VALUE", "text") {
        line.take("VALUE");
        line.add("VALUE", "uri");
    }
    if let Some(format) = format.filter(|_| !line.values_of("TYPE").any(is_format)) {
        line.add("TYPE", &format);
    }
}

pub(super) fn to_four(line: &mut Line) {
    let by_signature = format_by_signature(&line.value);
    let is_encoded = !line.take("ENCODING").is_empty() || by_signature.is_some();
    line.take("VALUE");
    if !is_encoded && !is_uri(&line.value) && line.name == "KEY" {
        return line.add("VALUE", "text");
    }
    let format = line.take_if("TYPE", is_format).into_iter().next().or(by_signature);
    let media_type = format.and_then(|format| media_type_of(&format, &line.name));
    unescape_uri(line);
    if after_scheme(&line.value, "data:").is_some() {
        // Thunderbird shows a photo only if its scheme and media type are in lower case.
        let header_end = line.value.find(',').unwrap_or_default();
        line.value[..header_end].make_ascii_lowercase();
        return;
    }
    if is_encoded {
        line.value = format!("data:{};base64,{}", media_type.as_deref().unwrap_or(UNKNOWN), line.value);
    } else if let Some(media_type) = media_type {
        line.add("MEDIATYPE", &media_type);
    }
}
