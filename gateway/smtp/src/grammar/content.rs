//! Finds the end of message data and decodes it, incrementally.
//!
//! There are two framings with the same rules for newlines. After DATA the message ends at CRLF.CRLF only, and a dot at
//! the beginning of a line is removed (RFC 5321 4.5.2). In BDAT chunks (RFC 3030) the session counts the bytes, and
//! dots are plain content. In both, a line ends with CRLF; a bare LF or CR is converted to CRLF or refused, depending
//! on the listener. A NUL becomes a question mark. Sequences that other servers accept as the end of a message (LF.LF,
//! CR.CR, LF.CRLF, CRLF.CR ...) are content or an error here, which prevents SMTP smuggling.
//!
//! A dot after a bare LF or CR does not come from dot-stuffing, since a conforming client stuffs after CRLF only, so it
//! is kept. A dot between CRLF and a bare LF or CR is kept too: a single dot on a line that results from the conversion
//! is content.
//!
//! Content is returned as slices of the input. After a fault no more content is returned, but the end is still found,
//! so that the session can skip the rest.

use memchr::memchr3;
use securanet_gateway::listener::BareNewline;

use super::reply::Reply;

/// Reason to refuse message data, in order of severity. Client and server may disagree about where such a message ends,
/// so the session must end too: the following bytes could be message data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum DataFault {
    /// A bare LF where the listener refuses it.
    #[error("Message contains a bare <LF>")]
    BareLineFeed,
    /// A bare CR where the listener refuses it (RFC 5321 2.3.8).
    #[error("Message contains a bare <CR>")]
    BareCarriageReturn,
}

impl DataFault {
    /// The reply for the client.
    #[must_use]
    pub fn reply(self) -> Reply {
        Reply::new(550, (6, 11), self.to_string())
    }
}

/// Result of [`ContentScanner::next`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scan<'a> {
    /// Decoded message data; never empty.
    Content(&'a [u8]),
    /// End of the message; the rest of the input does not belong to it. Never returned in counted framing.
    End,
    /// The message is refused. Returned once, and again for a more severe fault.
    Fault(DataFault),
    /// The input is consumed.
    More,
}

/// Position of the scanner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum At {
    /// After CRLF, or at the beginning of the message.
    LineStart,
    /// Within a line, or after a bare LF.
    Inside,
    /// Directly after a bare CR.
    AfterBareCr,
    /// After a CR within a line. The CR has not been returned yet.
    Cr,
    /// After a dot at the start of a line.
    Dot,
    /// After a dot at the start of a line, and a CR.
    DotCr,
    /// After a byte whose replacement has not been returned yet.
    Replaced(Invalid),
}

/// A byte that is replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Invalid {
    BareLf,
    BareCr,
    Nul,
}

impl Invalid {
    /// What is stored instead, and the position after it.
    const fn replacement(self) -> (&'static [u8], At) {
        match self {
            Self::BareLf => (b"\r\n", At::Inside),
            Self::BareCr => (b"\r\n", At::AfterBareCr),
            Self::Nul => (b"?", At::Inside),
        }
    }

    /// What a signature covers, if that is not the replacement.
    const fn signed(self) -> Option<&'static [u8]> {
        match self {
            Self::BareLf => None,
            Self::BareCr => Some(b"\r"),
            Self::Nul => Some(b"\0"),
        }
    }

    /// The fault on a listener that refuses bare newlines.
    const fn fault(self) -> Option<DataFault> {
        match self {
            Self::BareLf => Some(DataFault::BareLineFeed),
            Self::BareCr => Some(DataFault::BareCarriageReturn),
            Self::Nul => None,
        }
    }
}

/// Finds the end of message data and decodes it.
#[derive(Clone, Debug)]
pub struct ContentScanner {
    dotted: bool,
    bare_newline: BareNewline,
    at: At,
    /// The last line ended with CR CR LF.
    has_double_cr: bool,
    /// What the last content replaces.
    replaced: Option<&'static [u8]>,
    discarding: bool,
    fault: Option<DataFault>,
}

impl ContentScanner {
    /// For data after DATA: ends at CRLF.CRLF.
    #[must_use]
    pub const fn dotted(bare_newline: BareNewline) -> Self {
        let at = At::LineStart;
        Self { dotted: true, bare_newline, at, has_double_cr: false, replaced: None, discarding: false, fault: None }
    }

    /// For data in BDAT chunks: the caller counts bytes, and uses one scanner for all chunks of a message.
    #[must_use]
    pub const fn counted(bare_newline: BareNewline) -> Self {
        Self { dotted: false, ..Self::dotted(bare_newline) }
    }

    /// Stops returning content, because the caller has refused the message.
    pub const fn discard(&mut self) {
        self.discarding = true;
    }

    /// Whether the data ended with CR CR LF . CR LF. That is the end, but a server that searches carelessly for
    /// CRLF.CRLF misses it after a double CR, and relays what a sender wrote after it. So nothing after it may be read
    /// as a command.
    #[must_use]
    pub const fn is_end_doubtful(&self) -> bool {
        self.has_double_cr
    }

    /// The bytes as they were received, if the last content of [`Self::next`] or [`Self::finish`] repairs a bare CR or a
    /// NUL. A bare LF is the sender's form of CRLF, which is what it has signed (RFC 6376 5.3).
    #[must_use]
    pub const fn replaced(&self) -> Option<&'static [u8]> {
        self.replaced
    }

    /// The name to put before the first content of a message if that begins with white space. Without a name, the line
    /// would continue the field that this server puts before the message.
    #[must_use]
    pub const fn name_for_first_line(content: &[u8]) -> Option<&'static [u8]> {
        if let [b' ' | b'\t' | 0x0b | 0x0c, ..] = content { Some(b"X-Invalid-Line:") } else { None }
    }

    /// Scans the beginning of `input` and consumes what it recognised.
    pub fn next<'a>(&mut self, input: &mut &'a [u8]) -> Scan<'a> {
        loop {
            self.replaced = None;
            let scan = match (self.at, input.first()) {
                (At::Replaced(invalid), _) => {
                    let (replacement, next) = invalid.replacement();
                    self.at = next;
                    self.replaced = invalid.signed();
                    Scan::Content(replacement)
                }
                (At::Cr, None) => {
                    // If the message ends here, `finish` repairs the CR.
                    self.replaced = Some(b"\r");
                    return Scan::More;
                }
                (_, None) => return Scan::More,
                (At::Inside | At::AfterBareCr, Some(_)) => self.lines(input),
                (_, Some(&byte)) => match self.edge(byte, input) {
                    Some(scan) => scan,
                    None => continue,
                },
            };
            match scan {
                Scan::Content([]) => {}
                Scan::Content(_) if self.discarding => {}
                Scan::Fault(fault) if self.fault >= Some(fault) => {}
                Scan::Fault(fault) => {
                    self.fault = Some(fault);
                    self.discarding = true;
                    return scan;
                }
                _ => return scan,
            }
        }
    }

    /// Ends a counted message; returns the rest of its content.
    ///
    /// # Errors
    /// [`DataFault::BareCarriageReturn`] if the last byte was a CR and the listener refuses it.
    pub fn finish(&self) -> Result<&'static [u8], DataFault> {
        match (self.at, self.bare_newline) {
            (At::Cr, BareNewline::Normalise) => Ok(b"\r\n"),
            (At::Cr, BareNewline::Reject) => Err(DataFault::BareCarriageReturn),
            _ => Ok(b""),
        }
    }

    /// Handles a single byte after a line start or a CR.
    fn edge<'a>(&mut self, byte: u8, input: &mut &'a [u8]) -> Option<Scan<'a>> {
        let normalises = self.bare_newline == BareNewline::Normalise;
        let (next, taken, scan) = match (self.at, byte) {
            (At::LineStart, b'.') if self.dotted => (At::Dot, 1, None),
            (At::Dot, b'\r') => (At::DotCr, 1, None),
            (At::DotCr, b'\n') => (At::LineStart, 1, Some(Scan::End)),
            (At::Cr, b'\n') => (At::LineStart, 1, Some(Scan::Content(b"\r\n"))),
            (At::Dot, b'\n') if normalises => (At::Inside, 1, Some(Scan::Content(b".\r\n"))),
            (At::DotCr, _) if normalises => (At::AfterBareCr, 0, Some(Scan::Content(b".\r\n"))),
            (At::Cr, _) if normalises => (At::AfterBareCr, 0, Some(Scan::Content(b"\r\n"))),
            (At::Cr | At::DotCr, _) => (At::AfterBareCr, 0, Some(Scan::Fault(DataFault::BareCarriageReturn))),
            // An ordinary line follows. A dot before it was dot-stuffing and is removed.
            _ => (At::Inside, 0, None),
        };
        if next == At::AfterBareCr {
            self.replaced = Some(if self.at == At::DotCr { b".\r" } else { b"\r" });
        }
        self.at = next;
        *input = &input[taken..];
        scan
    }

    /// Returns the longest part of the input that needs no conversion, across line ends.
    fn lines<'a>(&mut self, input: &mut &'a [u8]) -> Scan<'a> {
        let bytes = *input;
        let mut from = 0;
        loop {
            let Some(found) = memchr3(0, b'\r', b'\n', &bytes[from..]).map(|at| from + at) else {
                return self.take(input, bytes.len(), 0, At::Inside);
            };
            if bytes[found] == b'\r' {
                self.has_double_cr = found == 0 && self.at == At::AfterBareCr;
            }
            let invalid = match (bytes[found], bytes.get(found + 1)) {
                (b'\r', Some(b'\n')) => {
                    from = found + 2;
                    if bytes.get(from).is_none_or(|&byte| byte == b'.' && self.dotted) {
                        return self.take(input, from, 0, At::LineStart);
                    }
                    continue;
                }
                (b'\r', None) => return self.take(input, found, 1, At::Cr),
                (b'\r', _) => Invalid::BareCr,
                (b'\n', _) => Invalid::BareLf,
                _ => Invalid::Nul,
            };
            return match invalid.fault().filter(|_| self.bare_newline == BareNewline::Reject) {
                Some(fault) => {
                    self.take(input, found, 1, invalid.replacement().1);
                    Scan::Fault(fault)
                }
                None => self.take(input, found, 1, At::Replaced(invalid)),
            };
        }
    }

    /// Returns `bytes` of the input, possibly none, and skips `skipped` more.
    fn take<'a>(&mut self, input: &mut &'a [u8], bytes: usize, skipped: usize, next: At) -> Scan<'a> {
        let (content, rest) = input.split_at(bytes);
        self.at = next;
        *input = &rest[skipped..];
        Scan::Content(content)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Scans `pieces` one after the other: the content, the result, and how much is left of the last piece.
    fn scan(mut scanner: ContentScanner, pieces: &[&[u8]]) -> (Vec<u8>, Option<Scan<'static>>, usize) {
        let (mut content, mut fault) = (Vec::new(), None);
        for piece in pieces {
            let mut input = *piece;
            loop {
                match scanner.next(&mut input) {
                    Scan::Content(bytes) => content.extend_from_slice(bytes),
                    Scan::More => break,
                    Scan::End => return (content, fault.or(Some(Scan::End)), input.len()),
                    Scan::Fault(why) => fault = Some(Scan::Fault(why)),
                }
            }
            assert!(input.is_empty());
        }
        (content, fault, 0)
    }

    /// The data on the wire; the result where bare newlines are normalised; the result where they are rejected.
    type Variant<'a> = (&'a [u8], Result<&'a [u8], DataFault>, Result<&'a [u8], DataFault>);

    /// Scans with both settings: whole, split at each position, and split into single bytes. The result must be the
    /// same.
    #[track_caller]
    fn check(wire: &[u8], normalised: Result<&[u8], DataFault>, rejected: Result<&[u8], DataFault>) {
        for (setting, expect) in [(BareNewline::Normalise, normalised), (BareNewline::Reject, rejected)] {
            let scanner = ContentScanner::dotted(setting);
            let mut splits: Vec<Vec<&[u8]>> = (0..=wire.len()).map(|at| vec![&wire[..at], &wire[at..]]).collect();
            splits.push(wire.chunks(1).collect());
            for pieces in splits {
                let (content, end, left) = scan(scanner.clone(), &pieces);
                let label = format!(
                    "{} as {:?}, {setting:?}",
                    wire.escape_ascii(),
                    pieces.iter().map(|p| p.len()).collect::<Vec<_>>()
                );
                assert_eq!(left, 0, "{label}");
                match expect {
                    Ok(expect) => {
                        assert_eq!((content.as_slice(), end), (expect, Some(Scan::End)), "{label}");
                    }
                    Err(fault) => assert_eq!(end, Some(Scan::Fault(fault)), "{label}"),
                }
            }
        }
    }

    #[test]
    fn rfc_5321_4_5_2_dots_are_unstuffed_and_end_is_found() {
        let same = |wire: &[u8], content: &[u8]| check(wire, Ok(content), Ok(content));
        same(b".\r\n", b"");
        same(b"\r\n.\r\n", b"\r\n");
        same(b"a\r\n.\r\n", b"a\r\n");
        same(b"..\r\n.\r\n", b".\r\n");
        same(b".a\r\n..b\r\n.\r\n", b"a\r\n.b\r\n");
        same(b"a.\r\n b.c\r\n.\r\n", b"a.\r\n b.c\r\n");
        same(b"a\r\n\r\n...\r\n\r\n.\r\n", b"a\r\n\r\n..\r\n\r\n");
        same(b"\xff\x80\x01\r\n.\r\n", b"\xff\x80\x01\r\n");
    }

    #[test]
    fn bare_line_feed_is_converted_or_refused() {
        let lf = Err(DataFault::BareLineFeed);
        check(b"a\nb\r\n.\r\n", Ok(b"a\r\nb\r\n"), lf);
        check(b"\n\n\r\n.\r\n", Ok(b"\r\n\r\n\r\n"), lf);
        check(b"a\n.b\r\n.\r\n", Ok(b"a\r\n.b\r\n"), lf);
        check(b"a\n..\r\n.\r\n", Ok(b"a\r\n..\r\n"), lf);
        check(b".\n\r\n.\r\n", Ok(b".\r\n\r\n"), lf);
        check(b"..\n\r\n.\r\n", Ok(b".\r\n\r\n"), lf);
    }

    /// Each sequence that some server accepts as the end of data, between two lines and before a command that must
    /// remain content. The true end follows.
    #[test]
    fn no_published_smuggling_variant_ends_a_message() {
        let lf = Err(DataFault::BareLineFeed);
        let cr = Err(DataFault::BareCarriageReturn);
        let table: &[Variant<'_>] = &[
            (b"\n.\n", Ok(b"\r\n.\r\n"), lf),
            (b"\n.\r\n", Ok(b"\r\n.\r\n"), lf),
            (b"\r\n.\n", Ok(b"\r\n.\r\n"), lf),
            (b"\n\n.\n\n", Ok(b"\r\n\r\n.\r\n\r\n"), lf),
            (b"\r\n\n.\r\n", Ok(b"\r\n\r\n.\r\n"), lf),
            (b"\n.\r", Ok(b"\r\n.\r\n"), cr),
            (b"\r.\n", Ok(b"\r\n.\r\n"), cr),
            (b"\r.\r", Ok(b"\r\n.\r\n"), cr),
            (b"\r.\r\n", Ok(b"\r\n.\r\n"), cr),
            (b"\r\n.\r", Ok(b"\r\n.\r\n"), cr),
            (b"\n\r.\r\n", Ok(b"\r\n\r\n.\r\n"), cr),
            (b"\r\n.\r\r\n", Ok(b"\r\n.\r\n\r\n"), cr),
            (b"\r\r\n.\r\r\n", Ok(b"\r\n\r\n.\r\n\r\n"), cr),
            (b"\r\r.\r\r", Ok(b"\r\n\r\n.\r\n\r\n"), cr),
            (b"\n\r.\n\r", Ok(b"\r\n\r\n.\r\n\r\n"), cr),
            (b"\r\n\0.\r\n", Ok(b"\r\n?.\r\n"), Ok(b"\r\n?.\r\n")),
            (b"\r\n.\0\r\n", Ok(b"\r\n?\r\n"), Ok(b"\r\n?\r\n")),
            (b"\r\n.\r\0\n", Ok(b"\r\n.\r\n?\r\n"), cr),
            (b"\r\0\n.\r\n", Ok(b"\r\n?\r\n.\r\n"), cr),
            (b"\0\r\n.\n", Ok(b"?\r\n.\r\n"), lf),
            (b"\n\0.\n", Ok(b"\r\n?.\r\n"), lf),
            (b"\n.\0\n", Ok(b"\r\n.?\r\n"), lf),
            (b"\r\n .\r\n", Ok(b"\r\n .\r\n"), Ok(b"\r\n .\r\n")),
            (b"\r\n. \r\n", Ok(b"\r\n \r\n"), Ok(b"\r\n \r\n")),
            (b"\r\n\x0b.\r\n", Ok(b"\r\n\x0b.\r\n"), Ok(b"\r\n\x0b.\r\n")),
            (b"\xe2\x80\xa8.\xe2\x80\xa8", Ok(b"\xe2\x80\xa8.\xe2\x80\xa8"), Ok(b"\xe2\x80\xa8.\xe2\x80\xa8")),
        ];
        for (variant, normalised, rejected) in table {
            let around = |inside: &[u8]| [b"first", inside, b"MAIL FROM:<x@y.z>\r\n"].concat();
            let wire = [around(variant), b".\r\n".to_vec()].concat();
            let normalised = normalised.map(around);
            let rejected = rejected.map(around);
            check(&wire, normalised.as_deref().map_err(|&fault| fault), rejected.as_deref().map_err(|&fault| fault));
        }
    }

    /// A true CRLF.CRLF after a bare CR is the end of the data. A careless server misses it.
    #[test]
    fn end_after_double_carriage_return_is_doubtful() {
        let cr = Err(DataFault::BareCarriageReturn);
        check(b"a\r\r\n.\r\n", Ok(b"a\r\n\r\n"), cr);
        check(b"a\r\n\r\r\n.\r\n", Ok(b"a\r\n\r\n\r\n"), cr);
        for (wire, doubtful) in [
            (&b"a\r\r\n.\r\n"[..], true),
            (b"a\r\n.\r\r\n.\r\n", true),
            (b"a\r\r\r\n.\r\n", true),
            (b"a\r\r\n\r\n.\r\n", false),
            (b"a\r\r\nb\r\n.\r\n", false),
            (b"a\rb\r\n.\r\n", false),
            (b"a\n\r\n.\r\n", false),
            (b".\r\n", false),
        ] {
            for piece in [1, 2, 3, 100] {
                let mut scanner = ContentScanner::dotted(BareNewline::Normalise);
                for mut input in wire.chunks(piece) {
                    while !matches!(scanner.next(&mut input), Scan::More | Scan::End) {}
                }
                assert_eq!(scanner.is_end_doubtful(), doubtful, "{} in pieces of {piece}", wire.escape_ascii());
            }
        }
    }

    #[test]
    fn bare_carriage_return_and_nul_are_replaced() {
        let cr = Err(DataFault::BareCarriageReturn);
        check(b"a\rb\r\n.\r\n", Ok(b"a\r\nb\r\n"), cr);
        check(b"a\r..b\r\n.\r\n", Ok(b"a\r\n..b\r\n"), cr);
        check(b"a\0\0b\r\n\0\r\n.\r\n", Ok(b"a??b\r\n?\r\n"), Ok(b"a??b\r\n?\r\n"));
        check(b"\0a\rb\r\n.\r\n", Ok(b"?a\r\nb\r\n"), cr);
    }

    #[test]
    fn repaired_bytes_are_known_as_they_were_received() {
        let message = b"a\rb\0\r\r\n\r\0c\r\n\rd\r";
        for piece in [1, 2, 3, 100] {
            let (mut scanner, mut received) = (ContentScanner::counted(BareNewline::Normalise), Vec::new());
            for mut input in message.chunks(piece) {
                while let Scan::Content(bytes) = scanner.next(&mut input) {
                    received.extend_from_slice(scanner.replaced().unwrap_or(bytes));
                }
            }
            received.extend_from_slice(scanner.replaced().unwrap_or(scanner.finish().unwrap()));
            assert_eq!(received, message, "pieces of {piece}");
        }
    }

    #[test]
    fn more_severe_fault_is_reported_too() {
        let cr = Err(DataFault::BareCarriageReturn);
        check(b"\na\rb\r\n.\r\n", Ok(b"\r\na\r\nb\r\n"), cr);
        check(b"\ra\nb\r\n.\r\n", Ok(b"\r\na\r\nb\r\n"), cr);
    }

    #[test]
    fn input_after_end_is_not_consumed() {
        let mut input = &b"a\r\n.\r\nQUIT\r\n"[..];
        let mut scanner = ContentScanner::dotted(BareNewline::Normalise);
        assert_eq!(scanner.next(&mut input), Scan::Content(b"a\r\n"));
        assert_eq!(scanner.next(&mut input), Scan::End);
        assert_eq!(input, b"QUIT\r\n");
    }

    #[test]
    fn rfc_3030_2_dots_in_chunks_are_content() {
        let counted = |setting, pieces: &[&[u8]]| scan(ContentScanner::counted(setting), pieces);
        for setting in [BareNewline::Normalise, BareNewline::Reject] {
            let (content, end, _) = counted(setting, &[b"a\r", b"\n.\r\n", b"..", b"b\r\n.\r\n"]);
            assert_eq!((content.as_slice(), end), (&b"a\r\n.\r\n..b\r\n.\r\n"[..], None));
            assert_eq!(counted(setting, &[b"a\r\n", b"\0"]).0, b"a\r\n?");
        }
        assert_eq!(counted(BareNewline::Normalise, &[b"a\n.", b"\nb"]).0, b"a\r\n.\r\nb");
        assert_eq!(counted(BareNewline::Normalise, &[b"a\r", b"b"]).0, b"a\r\nb");
        assert_eq!(counted(BareNewline::Reject, &[b"a\n"]).1, Some(Scan::Fault(DataFault::BareLineFeed)));
        assert_eq!(counted(BareNewline::Reject, &[b"a\r", b"b"]).1, Some(Scan::Fault(DataFault::BareCarriageReturn)));
    }

    #[test]
    fn counted_message_may_end_with_carriage_return() {
        let finish = |setting, message: &[u8]| {
            let mut scanner = ContentScanner::counted(setting);
            let mut input = message;
            while scanner.next(&mut input) != Scan::More {}
            scanner.finish()
        };
        assert_eq!(finish(BareNewline::Normalise, b"a\r"), Ok(&b"\r\n"[..]));
        assert_eq!(finish(BareNewline::Reject, b"a\r"), Err(DataFault::BareCarriageReturn));
        assert_eq!(finish(BareNewline::Normalise, b"a\r\n"), Ok(&b""[..]));
    }
}
