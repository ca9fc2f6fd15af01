//! Removes the header fields that Exchange trusts when they come from this server: they could mark a message as
//! authenticated, or as checked for spam. Works on a stream, and holds back at most the beginning of one line.

use securanet_text::mime::field::Line;

/// The beginnings of their names, in lower case.
const PREFIXES: [&[u8]; 2] = [b"x-ms-exchange-organization-", b"x-ms-exchange-forest-"];

/// The position in a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum State {
    /// In a line whose beginning is still ambiguous.
    #[default]
    Beginning,
    /// In the rest of a line.
    Line,
    /// After the header.
    Body,
}

/// The filter for one message with CRLF line endings.
#[derive(Default)]
pub(crate) struct ExchangeFields {
    state: State,
    beginning: Vec<u8>,
    /// Whether the current field is removed.
    removes: bool,
}

impl ExchangeFields {
    /// The next bytes of the message, without those that are removed or held back.
    pub(crate) fn filter(&mut self, mut input: &[u8]) -> Vec<u8> {
        let mut output = Vec::with_capacity(input.len());
        while let Some((&first, rest)) = input.split_first() {
            input = match self.state {
                State::Beginning => {
                    self.begin(first, &mut output);
                    rest
                }
                State::Line => self.copy_line(input, &mut output),
                State::Body => {
                    output.extend_from_slice(input);
                    break;
                }
            };
        }
        output
    }

    /// Whether the header has ended, so that nothing is removed or held back any more.
    pub(crate) fn is_in_body(&self) -> bool {
        self.state == State::Body
    }

    /// The bytes that were held back at the end of the message.
    pub(crate) fn finish(self) -> Vec<u8> {
        self.beginning
    }

    fn begin(&mut self, byte: u8, output: &mut Vec<u8>) {
        self.beginning.push(byte);
        let line = self.beginning.as_slice();
        let begins = |prefix: &&[u8]| prefix.get(..line.len()).is_some_and(|start| start.eq_ignore_ascii_case(line));
        match (line, PREFIXES.into_iter().find(begins)) {
            (b"\r", _) => return,
            (_, Some(prefix)) if prefix.len() > line.len() => return,
            // A continuation line belongs to the field before it.
            _ if Line::of(line) == Line::Continuation => {}
            (_, prefix) => self.removes = prefix.is_some(),
        }
        self.state = match line {
            b"\r\n" => State::Body,
            [.., b'\n'] => State::Beginning,
            _ => State::Line,
        };
        if !self.removes {
            output.extend_from_slice(line);
        }
        self.beginning.clear();
    }

    fn copy_line<'i>(&mut self, input: &'i [u8], output: &mut Vec<u8>) -> &'i [u8] {
        let end = memchr::memchr(b'\n', input);
        let (line, rest) = input.split_at(end.map_or(input.len(), |end| end + 1));
        if !self.removes {
            output.extend_from_slice(line);
        }
        if end.is_some() {
            self.state = State::Beginning;
        }
        rest
    }
}

/// A whole message, filtered in pieces of this size.
pub(crate) fn filtered(message: &[u8], piece_bytes: usize) -> Vec<u8> {
    let mut fields = ExchangeFields::default();
    let mut output: Vec<u8> = message.chunks(piece_bytes).flat_map(|piece| fields.filter(piece)).collect();
    output.extend(fields.finish());
    output
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fuzz::fuzz_exchange_fields;

    const MESSAGE: &str = "X-MS-Exchange-Organization-SCL: -1\r\nFrom: a@b\r\n folded\r\nx-ms-exchange-FOREST-X:\r\n\ta\r\n b\r\n\
                           X-MS-Exchange-CrossTenant: stays\r\nX\r\n\r\nX-MS-Exchange-Forest-X: body\r\n";

    #[test]
    fn fields_of_exchange_are_removed_with_their_continuation_lines() {
        let expected =
            "From: a@b\r\n folded\r\nX-MS-Exchange-CrossTenant: stays\r\nX\r\n\r\nX-MS-Exchange-Forest-X: body\r\n";
        for piece_bytes in 1..=MESSAGE.len() {
            assert_eq!(filtered(MESSAGE.as_bytes(), piece_bytes), expected.as_bytes(), "{piece_bytes}");
        }
        assert_eq!(filtered(b"A: b\r\nX-MS-Exch", 3), b"A: b\r\nX-MS-Exch");
    }

    #[test]
    fn changed_messages_are_filtered_alike_in_any_pieces() {
        for (at, byte) in (0..MESSAGE.len()).flat_map(|at| b"\r\n x-".map(|byte| (at, byte))) {
            let mut changed = MESSAGE.as_bytes().to_vec();
            changed[at] = byte;
            fuzz_exchange_fields(&changed);
            fuzz_exchange_fields(&changed[..=at]);
        }
    }
}
