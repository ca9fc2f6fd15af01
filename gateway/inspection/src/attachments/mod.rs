//! Finds the types of a message's attachments while it arrives: by the extensions of their names, and by their first bytes.
//! Attached messages are searched too; archives are not opened.

use std::collections::BTreeSet;

use mail_parser::{MessageParser, MimeHeaders, decoders::base64::base64_decode};

const DEPTH_MAX: usize = 100;
const TYPES_MAX: usize = 1000;
/// The `Content-` fields of one part.
const HEADER_BYTES_MAX: usize = 64 * 1024;
/// Of a line in a body only so much is read; a delimiter is shorter.
const LINE_BYTES_MAX: usize = 1000;
/// Encoded bytes from the beginning of a part.
const START_BYTES: usize = 96;

/// Types by their first bytes. Executables have a zero byte soon, which a text with the same beginning has not.
const SIGNATURES: [(&[u8], &str); 10] = [
    (b"MZ", "exe"),
    (b"\x7fELF", "elf"),
    (b"L\0\0\0\x01\x14\x02\0", "lnk"),
    (b"ITSF\x03", "chm"),
    (b"PK\x03\x04", "zip"),
    (b"Rar!\x1a\x07", "rar"),
    (b"7z\xbc\xaf\x27\x1c", "7z"),
    (b"MSCF\0", "cab"),
    (b"\x1f\x8b\x08", "gz"),
    (b"%PDF-", "pdf"),
];
/// Documents that are zip files.
const ZIP_DOCUMENTS: [&str; 12] =
    ["docx", "docm", "xlsx", "xlsm", "pptx", "pptm", "vsdx", "odt", "ods", "odp", "odg", "epub"];

enum Place {
    /// The `Content-` fields so far, and whether the current field is one.
    Header(Vec<u8>, bool),
    Start(Start),
    Rest,
}

/// The beginning of a part's body.
struct Start {
    bytes: Vec<u8>,
    encoding: String,
    is_zip_document: bool,
}

/// The scan of one message.
pub(crate) struct Attachments {
    place: Place,
    line: Vec<u8>,
    /// The delimiters of the open multiparts, and whether their parts are messages by default.
    delimiters: Vec<(Vec<u8>, bool)>,
    types: BTreeSet<String>,
    unchecked: Option<&'static str>,
}

impl Attachments {
    pub(crate) const fn new() -> Self {
        Self {
            place: Place::Header(Vec::new(), false),
            line: Vec::new(),
            delimiters: Vec::new(),
            types: BTreeSet::new(),
            unchecked: None,
        }
    }

    pub(crate) fn push(&mut self, bytes: &[u8]) {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            let bytes_max = if matches!(self.place, Place::Header(..)) { HEADER_BYTES_MAX + 1 } else { LINE_BYTES_MAX };
            self.line.extend_from_slice(&piece[..piece.len().min(bytes_max - self.line.len())]);
            if piece.ends_with(b"\n") {
                self.end_line();
            }
        }
    }

    /// The types, and why they are not complete.
    pub(crate) fn finish(mut self) -> (BTreeSet<String>, Option<&'static str>) {
        self.end_line();
        self.end_part();
        (self.types, self.unchecked)
    }

    fn end_line(&mut self) {
        let line = std::mem::take(&mut self.line);
        if !self.follow_delimiter(&line) {
            self.read(&line);
        }
        self.line = line;
        self.line.clear();
    }

    fn follow_delimiter(&mut self, line: &[u8]) -> bool {
        let Some(rest) = line.trim_ascii_end().strip_prefix(b"--") else { return false };
        let ends = |(delimiter, _): &(Vec<u8>, bool)| matches!(rest.strip_prefix(&delimiter[..]), Some(b"" | b"--"));
        let Some(depth) = self.delimiters.iter().rposition(ends) else { return false };
        self.end_part();
        self.delimiters.truncate(depth + 1);
        if self.delimiters[depth].0 == rest {
            self.place = Place::Header(Vec::new(), false);
        } else {
            self.delimiters.pop();
            self.place = Place::Rest;
        }
        true
    }

    fn read(&mut self, line: &[u8]) {
        match &mut self.place {
            Place::Header(..) if matches!(line, b"\r\n" | b"\n" | b"") => self.end_part(),
            Place::Header(fields, is_wanted) => {
                if !matches!(line[0], b' ' | b'\t') {
                    *is_wanted = line.get(..8).is_some_and(|start| start.eq_ignore_ascii_case(b"content-"));
                }
                if *is_wanted && fields.len() + line.len() > HEADER_BYTES_MAX {
                    self.unchecked = Some("a header is too large");
                } else if *is_wanted {
                    fields.extend_from_slice(line);
                }
            }
            Place::Start(start) => {
                let is_base64 = start.encoding == "base64";
                start.bytes.extend(
                    line.iter().filter(|byte| !is_base64 || byte.is_ascii_alphanumeric() || b"+/".contains(byte)),
                );
                if start.bytes.len() >= START_BYTES {
                    self.end_part();
                }
            }
            Place::Rest => {}
        }
    }

    /// Ends a header, or the beginning of a body.
    fn end_part(&mut self) {
        match std::mem::replace(&mut self.place, Place::Rest) {
            Place::Header(fields, _) => self.place = self.after_header(&[&fields[..], b"X: y\r\n\r\n"].concat()),
            Place::Start(start) => start.kind().into_iter().for_each(|kind| self.add(kind.to_owned())),
            Place::Rest => {}
        }
    }

    fn after_header(&mut self, fields: &[u8]) -> Place {
        let Some(part) = MessageParser::new().parse_headers(fields) else { return Place::Rest };
        let values = part.headers().iter().filter_map(|field| field.value().as_content_type());
        let names = values.flat_map(|value| ["name", "filename"].map(|name| value.attribute(name))).flatten();
        let extensions: Vec<_> = names.filter_map(extension).collect();
        let is_zip_document =
            !extensions.is_empty() && extensions.iter().all(|one| ZIP_DOCUMENTS.contains(&one.as_str()));
        extensions.into_iter().for_each(|extension| self.add(extension));
        let encoding = part.content_transfer_encoding().unwrap_or_default().trim().to_ascii_lowercase();
        let is_in_digest = self.delimiters.last().is_some_and(|(_, is_digest)| *is_digest);
        let kind = part
            .content_type()
            .map(|kind| (kind.ctype(), kind.subtype().unwrap_or_default(), kind.attribute("boundary")));
        match kind {
            Some(("multipart", ..)) if self.delimiters.len() == DEPTH_MAX => {
                self.unchecked = Some("parts are nested too deeply")
            }
            Some(("multipart", subtype, Some(boundary))) => {
                self.delimiters.push((boundary.trim_end().into(), subtype == "digest"))
            }
            Some(("message", "rfc822" | "global", _)) if encoding == "base64" => {
                self.unchecked = Some("a message is encoded")
            }
            Some(("message", "rfc822" | "global", _)) => return Place::Header(Vec::new(), false),
            None if is_in_digest => {
                // The attached message has the usual default.
                self.delimiters.push((vec![b'\n'], false));
                return Place::Header(Vec::new(), false);
            }
            _ => return Place::Start(Start { bytes: Vec::new(), encoding, is_zip_document }),
        }
        Place::Rest
    }

    fn add(&mut self, kind: String) {
        if self.types.len() == TYPES_MAX {
            self.unchecked = Some("there are too many types of attachments");
        } else {
            self.types.insert(kind);
        }
    }
}

impl Start {
    fn kind(&self) -> Option<&'static str> {
        let encoded = &self.bytes[..self.bytes.len().min(START_BYTES)];
        let bytes = match self.encoding.as_str() {
            "base64" => base64_decode(&encoded[..encoded.len() / 4 * 4])?,
            "quoted-printable" => {
                let escaped = encoded.iter().map(|byte| if *byte == b'=' { b'%' } else { *byte }).collect::<Vec<_>>();
                let joined = String::from_utf8_lossy(&escaped).replace("%\r\n", "");
                percent_encoding::percent_decode_str(&joined).collect()
            }
            _ => encoded.to_vec(),
        };
        let (_, kind) = SIGNATURES.iter().find(|(signature, _)| bytes.starts_with(signature))?;
        let is_other = *kind == "exe" && !bytes.contains(&0) || *kind == "zip" && self.is_zip_document;
        (!is_other).then_some(kind)
    }
}

/// Windows ignores dots and spaces at the end of a name.
fn extension(name: &str) -> Option<String> {
    let (_, extension) =
        name.trim_end_matches(|c: char| c == '.' || c.is_whitespace() || c.is_control()).rsplit_once('.')?;
    (extension.len() <= 20).then(|| extension.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scan(message: &str) -> String {
        let mut attachments = Attachments::new();
        message.replace('\n', "\r\n").as_bytes().chunks(5).for_each(|piece| attachments.push(piece));
        let (types, unchecked) = attachments.finish();
        types.iter().map(String::as_str).chain(unchecked).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn types_are_found_by_name_and_content() {
        let base64 = "Content-Transfer-Encoding: BASE64\n\n";
        for (part, expected) in [
            ("Content-Type: text/plain\n\nMZ is a text".to_owned(), ""),
            ("Content-Disposition: attachment;\n filename=\"a.pdf.EXE. \"\n\nx".to_owned(), "exe"),
            ("content-type: a/b; name=\"=?utf-8?B?w6QuanM=?=\"\n\nx".to_owned(), "js"),
            ("Content-Disposition: inline; filename*0*=utf-8''a%2E; filename*1=scr\n\nx".to_owned(), "scr"),
            (format!("Content-Type: image/png; name=a.png\n{base64}TV\nqQAAMAAAAEAAAA"), "exe png"),
            ("Content-Transfer-Encoding: quoted-printable\n\nM=\n=5A=90=00".to_owned(), "exe"),
            (format!("Content-Type: a/b; name=a.docx\n{base64}UEsDBBQA"), "docx"),
            (format!("Content-Type: a/b; name=a.txt\n{base64}UEsDBBQA"), "txt zip"),
            ("Content-Type: message/rfc822\n\nSubject: s\nContent-Type: a/b; name=a.bat\n\nx".to_owned(), "bat"),
            (
                "Content-Type: multipart/digest; boundary=d\n\n--d\n\nContent-Type: a/b; name=a.cmd\n\nx".to_owned(),
                "cmd",
            ),
            ("\nContent-Type: a/b; name=only-text.exe\n\n".to_owned(), ""),
        ] {
            let message = format!("Content-Type: Multipart/Mixed; boundary=b\n\n--b\n\ntext\n--b \n{part}\n--b--\n");
            assert_eq!(scan(&message), expected, "{part}");
        }
    }

    #[test]
    fn message_beyond_the_limits_is_not_checked() {
        let levels: String =
            (0..1000).map(|at| format!("Content-Type: multipart/mixed; boundary=b{at}\n\n--b{at}\n")).collect();
        assert_eq!(scan(&levels), "parts are nested too deeply");
        assert_eq!(
            scan(&format!("Content-Type: a/b; x={}; name=a.exe\n\n", "y".repeat(70_000))),
            "a header is too large"
        );
    }
}
