//! Flags, keywords and the time of receipt from the header fields that mail programs add in mbox files.
//!
//! The fields stay in the message, so that its content is the same in each import.

use securanet_text::date;

use crate::transfer::flags::keyword;

/// What the header says about a message.
#[derive(Default, PartialEq, Eq, Debug)]
pub(crate) struct Status {
    /// Flags and keywords.
    pub(crate) flags: Vec<String>,
    /// Whether the message was deleted and the file not compacted since (Thunderbird).
    pub(crate) is_deleted: bool,
    /// Time of receipt from the fields Received and Date.
    pub(crate) received_unix_millis: Option<u64>,
    /// Labels of Gmail.
    pub(crate) labels: Vec<String>,
    /// The value of Content-Length.
    pub(crate) body_bytes: Option<u64>,
}

/// Labels of Gmail that are no folders or tags of the user.
const GMAIL_OWN: [&str; 16] = [
    "inbox",
    "sent",
    "opened",
    "unread",
    "starred",
    "important",
    "draft",
    "drafts",
    "trash",
    "bin",
    "spam",
    "chat",
    "archived",
    "all mail",
    "snoozed",
    "muted",
];

impl Status {
    /// Where Gmail shows the message first: a special use (`\\Trash`), `INBOX`, or a label of the user.
    pub(crate) fn place(&self) -> &str {
        const PLACES: [(&str, &str); 7] = [
            ("trash", "\\Trash"),
            ("bin", "\\Trash"),
            ("spam", "\\Junk"),
            ("draft", "\\Drafts"),
            ("drafts", "\\Drafts"),
            ("sent", "\\Sent"),
            ("inbox", "INBOX"),
        ];
        let labelled = |name: &str| self.labels.iter().any(|label| label.eq_ignore_ascii_case(name));
        let place = PLACES.iter().find(|(label, _)| labelled(label)).map(|(_, place)| *place);
        let users = || self.labels.iter().find(|label| !is_gmails(label)).map(String::as_str);
        place.or_else(users).unwrap_or("\\Archive")
    }
}

/// Whether a label was made by Gmail.
fn is_gmails(label: &str) -> bool {
    let label = label.to_lowercase();
    GMAIL_OWN.contains(&label.as_str()) || label.starts_with("category ")
}

/// Reads the header of a message, which ends with the end of `header` or an empty line.
pub(crate) fn read(header: &[u8]) -> Status {
    let mut status = Status::default();
    let mut received = None;
    let mut dated = None;
    for (name, value) in fields(header) {
        let value = value.trim();
        match name.to_ascii_lowercase().as_str() {
            "status" | "x-status" => status.letters(value),
            "x-mozilla-status" => status.mozilla(value),
            "x-mozilla-status2" => status.mozilla_second(value),
            "x-keywords" | "x-mozilla-keys" => status.flags.extend(value.split_whitespace().map(str::to_owned)),
            "x-gmail-labels" => status.gmail(&decode_words(value)),
            "content-length" => status.body_bytes = value.parse().ok(),
            // The first one was added last.
            "received" => received = received.or_else(|| date::strict_unix_millis(value.rsplit_once(';')?.1)),
            "date" => dated = dated.or_else(|| date::strict_unix_millis(value)),
            _ => {}
        }
    }
    status.received_unix_millis = received.or(dated);
    status
}

/// Unfolded fields of a header.
fn fields(header: &[u8]) -> Vec<(String, String)> {
    let mut fields: Vec<(String, String)> = Vec::new();
    for line in header.split(|&byte| byte == b'\n').take_while(|line| !matches!(line, [] | [b'\r'])) {
        let line = String::from_utf8_lossy(line);
        if line.starts_with([' ', '\t']) {
            if let Some((_, value)) = fields.last_mut() {
                value.push_str(line.trim_end_matches('\r'));
            }
        } else if let Some((name, value)) = line.split_once(':') {
            fields.push((name.trim_end().to_owned(), value.trim_end_matches('\r').to_owned()));
        }
    }
    fields
}

impl Status {
    fn add(&mut self, flags: &[(bool, &str)]) {
        self.flags.extend(flags.iter().filter(|(set, _)| *set).map(|(_, flag)| (*flag).to_owned()));
    }

    /// mutt, Pine and others; some write all letters into one field.
    fn letters(&mut self, value: &str) {
        let has = |letter| value.contains(letter);
        self.add(&[
            (has('R'), "\\Seen"),
            (has('A'), "\\Answered"),
            (has('F'), "\\Flagged"),
            (has('T'), "\\Draft"),
            (has('D'), "\\Deleted"),
        ]);
    }

    /// Thunderbird: hexadecimal bits.
    fn mozilla(&mut self, value: &str) {
        let bits = u32::from_str_radix(value, 16).unwrap_or_default();
        let has = |bit| bits & bit != 0;
        self.add(&[
            (has(0x0001), "\\Seen"),
            (has(0x0002), "\\Answered"),
            (has(0x0004), "\\Flagged"),
            (has(0x1000), "$Forwarded"),
        ]);
        self.is_deleted |= has(0x0008);
    }

    /// Thunderbird: a message of an IMAP account that is marked as deleted.
    fn mozilla_second(&mut self, value: &str) {
        let bits = u32::from_str_radix(value, 16).unwrap_or_default();
        self.add(&[(bits & 0x0020_0000 != 0, "\\Deleted")]);
    }

    fn gmail(&mut self, labels: &str) {
        let labels: Vec<&str> = labels.split(',').map(str::trim).filter(|label| !label.is_empty()).collect();
        let has = |name: &str| labels.iter().any(|label| label.eq_ignore_ascii_case(name));
        self.add(&[
            (!has("unread"), "\\Seen"),
            (has("starred"), "\\Flagged"),
            (has("draft") || has("drafts"), "\\Draft"),
        ]);
        self.flags.extend(labels.iter().filter(|label| !is_gmails(label)).filter_map(|label| keyword(label)));
        self.labels.extend(labels.into_iter().map(str::to_owned));
    }
}

/// Decodes encoded words in UTF-8 (RFC 2047), as Gmail writes labels; others are left as they are.
fn decode_words(value: &str) -> String {
    let mut decoded = Vec::new();
    let mut rest = value;
    while let Some((before, word)) = rest.split_once("=?") {
        // Blanks between two encoded words do not count.
        if decoded.is_empty() || !before.trim().is_empty() {
            decoded.extend(before.bytes());
        }
        let mut parts = word.splitn(3, '?');
        let charset = parts.next();
        let encoding = parts.next();
        let text = parts.next().and_then(|text| text.split_once("?="));
        let (Some(charset), Some(encoding), Some((text, after))) = (charset, encoding, text) else {
            decoded.extend(b"=?");
            rest = word;
            continue;
        };
        let known = charset.eq_ignore_ascii_case("utf-8") || charset.eq_ignore_ascii_case("us-ascii");
        match encoding {
            "Q" | "q" if known => decoded.extend(quoted(text)),
            "B" | "b" if known => decoded.extend(base64(text)),
            _ => decoded.extend(text.bytes()),
        }
        rest = after;
    }
    decoded.extend(rest.bytes());
    String::from_utf8_lossy(&decoded).into_owned()
}

fn quoted(text: &str) -> Vec<u8> {
    let mut bytes = text.bytes();
    let mut decoded = Vec::new();
    while let Some(byte) = bytes.next() {
        let hex = |bytes: &mut std::str::Bytes<'_>| {
            let digit = |byte: Option<u8>| char::from(byte?).to_digit(16);
            u8::try_from(digit(bytes.next())? * 16 + digit(bytes.next())?).ok()
        };
        match byte {
            b'_' => decoded.push(b' '),
            b'=' => decoded.extend(hex(&mut bytes)),
            other => decoded.push(other),
        }
    }
    decoded
}

fn base64(text: &str) -> Vec<u8> {
    use base64::{Engine, alphabet, engine};
    let padding = engine::DecodePaddingMode::Indifferent;
    let config = engine::GeneralPurposeConfig::new().with_decode_padding_mode(padding);
    engine::GeneralPurpose::new(&alphabet::STANDARD, config).decode(text).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(header: &str) -> String {
        read(header.as_bytes()).flags.join(" ")
    }

    #[test]
    fn flags_of_all_programs_are_read() {
        for (header, expected) in [
            ("Status: RO\nX-Status: AFTD\n", "\\Seen \\Answered \\Flagged \\Draft \\Deleted"),
            ("Status: O\r\nX-Keywords: work  $Label1\r\n", "work $Label1"),
            ("X-Mozilla-Status: 1007\nX-Mozilla-Keys: $label1   \n", "\\Seen \\Answered \\Flagged $Forwarded $label1"),
            ("X-Mozilla-Status2: 00200000\n", "\\Deleted"),
            ("X-Gmail-Labels: Inbox,Unread,Starred\n", "\\Flagged"),
            ("X-Gmail-Labels: Archived,Opened,Category updates,\n To Do\n", "\\Seen To_Do"),
            ("X-Gmail-Labels: =?UTF-8?Q?Ge=C3=B6ffnet,M=C3=BCller?=\r\n", "\\Seen Ge&APY-ffnet M&APw-ller"),
            ("X-Gmail-Labels: =?UTF-8?B?TcO8bGxlcg==?=,=?x\n", "\\Seen M&APw-ller =?x"),
            ("Subject: Status: RO\n\nStatus: RO\n", ""),
        ] {
            assert_eq!(flags(header), expected, "{header}");
        }
    }

    #[test]
    fn gmail_message_is_placed_by_its_labels() {
        for (labels, expected) in [
            ("Inbox,Opened,Work", "INBOX"),
            ("Sent,Inbox", "\\Sent"),
            ("Opened,Trash", "\\Trash"),
            ("Archived,Opened,Work/Old", "Work/Old"),
            ("Archived,Category promotions", "\\Archive"),
        ] {
            assert_eq!(read(format!("X-Gmail-Labels: {labels}\n").as_bytes()).place(), expected, "{labels}");
        }
    }

    #[test]
    fn message_deleted_in_thunderbird_is_recognised() {
        assert!(read(b"X-Mozilla-Status: 0009\n").is_deleted);
        assert!(!read(b"X-Mozilla-Status: 0001\nStatus: D\n").is_deleted);
    }

    #[test]
    fn time_of_receipt_is_that_of_the_last_server() {
        let received =
            b"Received: from a by b; Tue, 2 Jan 2024\n 03:04:05 +0000\nReceived: from c by a; Mon, 1 Jan 2024 \
            00:00:00 +0000\nDate: Sun, 31 Dec 2023 00:00:00 +0000\n";
        assert_eq!(read(received).received_unix_millis, Some(1_704_164_645_000));
        assert_eq!(read(b"Date: Tue, 2 Jan 2024 03:04:05 +0000\n").received_unix_millis, Some(1_704_164_645_000));
        assert_eq!(read(b"Subject: x\n").received_unix_millis, None);
    }
}
