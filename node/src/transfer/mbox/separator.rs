//! Recognises the lines that separate the messages of an mbox file (`From sender date`).
//!
//! A paragraph may begin with `From ` too. Programs that write mbox files should quote such a line, but not all do. So a
//! separator needs a date, or one of the forms without a date that mail programs write, before a header field.

use securanet_text::date;

/// Result of the examination of a line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Line {
    /// Text of a message.
    Text,
    /// A separator with a date.
    Dated(u64),
    /// A separator if a header field follows.
    Undated,
}

/// Examines a line. Only lines that begin with `From ` can be separators.
pub(super) fn examine(line: &[u8]) -> Line {
    let Some(rest) = line.strip_prefix(b"From ") else { return Line::Text };
    let text = String::from_utf8_lossy(rest);
    let text = text.trim();
    let (sender, after) = split_sender(text);
    if let Some(at) = date::strict_unix_millis(after).or_else(|| date::strict_unix_millis(text)) {
        return Line::Dated(at);
    }
    // Thunderbird writes no sender and, in new versions, no date. Eudora's sender is ???@???.
    let is_sender = matches!(sender, "" | "-" | "MAILER-DAEMON") || sender.contains('@');
    let is_bare = after.is_empty() || after.split_whitespace().any(is_time);
    if is_sender && is_bare { Line::Undated } else { Line::Text }
}

/// Splits a separator's text into sender and date. A sender with blanks is quoted, or its address is in angle brackets.
fn split_sender(text: &str) -> (&str, &str) {
    let blank = |from: usize| text[from..].find([' ', '\t']).map_or(text.len(), |at| from + at);
    let quoted = text.strip_prefix('"').and_then(|rest| rest.find('"'));
    let mut end = blank(quoted.map_or(0, |closing| closing + 1));
    if let Some(bracket) = text.find("> ").filter(|_| text.contains('<')) {
        end = bracket + 1;
    }
    (&text[..end], text[end..].trim_start())
}

fn is_time(word: &str) -> bool {
    word.split_once(':').is_some_and(|(hour, _)| !hour.is_empty() && hour.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Whether a line is a header field (RFC 5322 2.2).
pub(super) fn is_field(line: &[u8]) -> bool {
    let name = line.iter().position(|&byte| byte == b':').map(|colon| line[..colon].trim_ascii_end());
    name.is_some_and(|name| !name.is_empty() && name.iter().all(u8::is_ascii_graphic))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separators_of_all_programs_are_recognised() {
        for (line, program) in [
            ("From wanda@remote.example Tue Jan  2 03:04:05 2024", "mutt"),
            ("From - Tue Jan 02 03:04:05 2024\r", "Thunderbird"),
            ("From 1786543210987654321@xxx Tue Jan 02 03:04:05 +0000 2024", "Gmail"),
            ("From ???@??? Tue Jan 02 03:04:05 2024", "Eudora"),
            ("From wanda@remote.example  Tue Jan  2 03:04:05 2024", "Apple Mail"),
            ("From \"Wanda Smith\"@remote.example Tue Jan 2 03:04:05 2024", "a quoted sender"),
            ("From Wanda Smith <w@remote.example> Tue, 02 Jan 2024 03:04:05 +0000", "Pegasus"),
            ("From MAILER-DAEMON Tue Jan  2 03:04:05 2024", "UW IMAP"),
            ("From wanda Tue Jan  2 03:04:05 2024", "a local sender"),
        ] {
            assert_eq!(examine(line.as_bytes()), Line::Dated(1_704_164_645_000), "{program}");
        }
        for line in ["From ", "From \r", "From -", "From ???@???", "From a@b.example 2024.1.2 03:04"] {
            assert_eq!(examine(line.as_bytes()), Line::Undated, "{line}");
        }
    }

    #[test]
    fn text_that_begins_like_a_separator_is_text() {
        for line in [
            "From my side some questions:",
            "From Monday we are closed",
            "From Tue Jan 2 we are closed",
            "From wanda@remote.example I heard nothing",
            "From: Wanda",
            ">From wanda Tue Jan  2 03:04:05 2024",
            "from wanda Tue Jan  2 03:04:05 2024",
        ] {
            assert_eq!(examine(line.as_bytes()), Line::Text, "{line}");
        }
    }

    #[test]
    fn header_fields_are_recognised() {
        for (line, expected) in
            [("Subject: x", true), ("X-A :x", true), (":x", false), ("a b: c", false), ("x", false), ("", false)]
        {
            assert_eq!(is_field(line.as_bytes()), expected, "{line}");
        }
    }
}
