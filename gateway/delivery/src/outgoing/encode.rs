//! Content-Transfer-Encodings (RFC 2045 6) as streaming encoders.

use base64::{Engine, engine::general_purpose::STANDARD};

/// Maximum line length in SMTP without the CRLF (RFC 5321 4.5.3.1.6).
pub(crate) const LINE_BYTES_MAX: usize = 998;
/// Maximum line length of encoded text (RFC 2045 6.7 and 6.8).
const ENCODED_LINE_MAX: usize = 76;
/// Bytes that make one line of base64.
const BASE64_LINE_INPUT: usize = 57;

/// The encoding of a range of a message.
#[derive(Debug)]
pub(super) enum Encoder {
    /// Any data as base64.
    Base64(Vec<u8>),
    /// Text as quoted-printable.
    Quoted(Quoted),
    /// base64 with long lines or invalid bytes.
    RewrapBase64(usize),
    /// quoted-printable with long lines or invalid bytes.
    RewrapQuoted(RewrapQuoted),
    /// Text outside of the parts, which mail clients do not show: long lines are broken, and `?` replaces non-ASCII
    /// bytes.
    Unshown(usize),
    /// A header line that is too long is folded.
    Fold(Vec<u8>),
}

impl Encoder {
    /// Encodes more input.
    pub(super) fn push(&mut self, input: &[u8], out: &mut Vec<u8>) {
        match self {
            Self::Base64(held) => base64_lines(held, input, out),
            Self::Quoted(quoted) => input.iter().for_each(|&byte| quoted.push(byte, out)),
            Self::RewrapBase64(column) => input.iter().for_each(|&byte| rewrap_base64(column, byte, out)),
            Self::RewrapQuoted(quoted) => input.iter().for_each(|&byte| quoted.push(byte, out)),
            Self::Unshown(column) => input.iter().for_each(|&byte| unshown(column, byte, out)),
            Self::Fold(line) => input.iter().for_each(|&byte| fold(line, byte, out)),
        }
    }

    /// Writes the remaining output.
    pub(super) fn finish(&mut self, out: &mut Vec<u8>) {
        match self {
            Self::Base64(held) => out.extend_from_slice(STANDARD.encode(std::mem::take(held)).as_bytes()),
            Self::Quoted(quoted) => quoted.finish(out),
            Self::RewrapQuoted(quoted) => quoted.finish(out),
            Self::Fold(line) => out.append(line),
            Self::RewrapBase64(_) | Self::Unshown(_) => {}
        }
    }
}

fn base64_lines(held: &mut Vec<u8>, mut input: &[u8], out: &mut Vec<u8>) {
    // A full line is written only when more input follows, so that no CRLF follows the last one.
    while held.len() + input.len() > BASE64_LINE_INPUT {
        let (taken, rest) = input.split_at(BASE64_LINE_INPUT - held.len());
        held.extend_from_slice(taken);
        input = rest;
        out.extend_from_slice(STANDARD.encode(&*held).as_bytes());
        out.extend_from_slice(b"\r\n");
        held.clear();
    }
    held.extend_from_slice(input);
}

fn rewrap_base64(column: &mut usize, byte: u8, out: &mut Vec<u8>) {
    if !(byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/' | b'=')) {
        return;
    }
    if *column == ENCODED_LINE_MAX {
        out.extend_from_slice(b"\r\n");
        *column = 0;
    }
    out.push(byte);
    *column += 1;
}

fn unshown(column: &mut usize, byte: u8, out: &mut Vec<u8>) {
    if matches!(byte, b'\r' | b'\n') {
        *column = 0;
    } else {
        if *column == LINE_BYTES_MAX {
            out.extend_from_slice(b"\r\n");
            *column = 0;
        }
        *column += 1;
    }
    out.push(if byte.is_ascii() { byte } else { b'?' });
}

/// Breaks a line before the last white space that makes it short enough. A longer word is broken anyway, because the
/// next host would do the same.
fn fold(line: &mut Vec<u8>, byte: u8, out: &mut Vec<u8>) {
    if byte == b'\n' {
        // A bare CR or LF inside the line has been converted to a line ending.
        line.push(byte);
        out.append(line);
        return;
    }
    if line.len() == LINE_BYTES_MAX {
        let space = |at: &usize| matches!(line[*at], b' ' | b'\t') && !matches!(line[*at - 1], b' ' | b'\t');
        let at = (1..line.len()).rev().find(space);
        out.extend(line.drain(..at.unwrap_or(LINE_BYTES_MAX)));
        out.extend_from_slice(b"\r\n");
        if at.is_none() {
            line.push(b' ');
        }
    }
    line.push(byte);
}

/// Encodes text as quoted-printable; a CRLF remains a line break.
#[derive(Debug, Default)]
pub(super) struct Quoted {
    column: usize,
    /// A space or tab that must be encoded if the line ends here.
    space: Option<u8>,
    /// The previous byte was a CR, which may begin a line break.
    cr: bool,
}

impl Quoted {
    fn push(&mut self, byte: u8, out: &mut Vec<u8>) {
        if std::mem::take(&mut self.cr) {
            if byte == b'\n' {
                if let Some(space) = self.space.take() {
                    self.quote(space, out);
                }
                out.extend_from_slice(b"\r\n");
                self.column = 0;
                return;
            }
            self.release_space(out);
            self.quote(b'\r', out);
        }
        match byte {
            b'\r' => self.cr = true,
            b' ' | b'\t' => {
                self.release_space(out);
                self.space = Some(byte);
            }
            b'!'..=b'<' | b'>'..=b'~' => {
                self.release_space(out);
                self.literal(byte, out);
            }
            _ => {
                self.release_space(out);
                self.quote(byte, out);
            }
        }
    }

    fn finish(&mut self, out: &mut Vec<u8>) {
        if std::mem::take(&mut self.cr) {
            self.release_space(out);
            self.quote(b'\r', out);
        }
        if let Some(space) = self.space.take() {
            self.quote(space, out);
        }
    }

    fn release_space(&mut self, out: &mut Vec<u8>) {
        if let Some(space) = self.space.take() {
            self.literal(space, out);
        }
    }

    fn literal(&mut self, byte: u8, out: &mut Vec<u8>) {
        let is_broken = self.column + 1 > ENCODED_LINE_MAX - 1;
        // A line that the soft break creates must not look like a delimiter.
        if is_broken && byte == b'-' {
            return self.quote(byte, out);
        }
        self.soft_break(1, out);
        out.push(byte);
    }

    fn quote(&mut self, byte: u8, out: &mut Vec<u8>) {
        self.soft_break(3, out);
        push_quoted(byte, out);
    }

    fn soft_break(&mut self, bytes: usize, out: &mut Vec<u8>) {
        soft_break(&mut self.column, bytes, out);
    }
}

/// Inserts a soft break unless this many bytes fit into the line. The last column is reserved for the `=` of a soft
/// break.
fn soft_break(column: &mut usize, bytes: usize, out: &mut Vec<u8>) {
    if *column + bytes > ENCODED_LINE_MAX - 1 {
        out.extend_from_slice(b"=\r\n");
        *column = 0;
    }
    *column += bytes;
}

fn push_quoted(byte: u8, out: &mut Vec<u8>) {
    const HEX: &[u8; 16] = b"0123456789ABCDEF";
    out.extend_from_slice(&[b'=', HEX[usize::from(byte >> 4)], HEX[usize::from(byte & 15)]]);
}

/// Shortens the lines of quoted-printable text without changing its content.
#[derive(Debug, Default)]
pub(super) struct RewrapQuoted {
    column: usize,
    /// The beginning of an `=XX` or a soft break.
    escape: Vec<u8>,
}

impl RewrapQuoted {
    fn push(&mut self, byte: u8, out: &mut Vec<u8>) {
        match (self.escape.as_slice(), byte) {
            ([], b'=') | ([b'='], b'\r') => self.escape.push(byte),
            ([b'=', b'\r'], b'\n') => {
                out.extend_from_slice(b"=\r\n");
                self.escape.clear();
                self.column = 0;
            }
            ([b'='], _) if byte.is_ascii_hexdigit() => self.escape.push(byte),
            ([b'=', high], _) if high.is_ascii_hexdigit() && byte.is_ascii_hexdigit() => {
                let high = *high;
                self.escape.clear();
                soft_break(&mut self.column, 3, out);
                out.extend_from_slice(&[b'=', high, byte]);
            }
            ([], _) => self.plain(byte, out),
            _ => {
                self.release(out);
                self.push(byte, out);
            }
        }
    }

    fn plain(&mut self, byte: u8, out: &mut Vec<u8>) {
        match byte {
            b'\r' | b'\n' => {
                out.push(byte);
                self.column = 0;
            }
            0x80.. => {
                soft_break(&mut self.column, 3, out);
                push_quoted(byte, out);
            }
            _ => {
                soft_break(&mut self.column, 1, out);
                out.push(byte);
            }
        }
    }

    /// Encodes an invalid `=`, so that every reader shows it.
    fn release(&mut self, out: &mut Vec<u8>) {
        for byte in std::mem::take(&mut self.escape) {
            if byte == b'=' {
                soft_break(&mut self.column, 3, out);
                push_quoted(byte, out);
            } else {
                self.plain(byte, out);
            }
        }
    }

    fn finish(&mut self, out: &mut Vec<u8>) {
        self.release(out);
    }
}

/// Converts bare CR and LF to CRLF, because a later host might treat one as a line ending and read commands from the
/// message (SMTP smuggling). This server rejects such messages on receipt, so a conversion is rare.
#[derive(Debug, Default)]
pub(super) struct LineEnds {
    cr: bool,
}

impl LineEnds {
    /// Converts more input.
    pub(super) fn push(&mut self, input: &[u8], out: &mut Vec<u8>) {
        for &byte in input {
            let after_cr = std::mem::take(&mut self.cr);
            match byte {
                b'\n' => out.extend_from_slice(b"\r\n"),
                _ => {
                    if after_cr {
                        out.extend_from_slice(b"\r\n");
                    }
                    if byte == b'\r' {
                        self.cr = true;
                    } else {
                        out.push(byte);
                    }
                }
            }
        }
    }

    /// Writes the remaining output.
    pub(super) fn finish(&mut self, out: &mut Vec<u8>) {
        if std::mem::take(&mut self.cr) {
            out.extend_from_slice(b"\r\n");
        }
    }
}
