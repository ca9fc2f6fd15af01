//! A message as a local program writes it, made ready for submission: lines end with CRLF, bare local names get the
//! machine's mail domain, and From, Date and Message-ID are added where they are missing.
//!
//! The node removes Bcc. Text is held as one character per byte, so that headers in any charset stay as they are.

use std::io::{self, BufRead};

use securanet_smtp::grammar::mailboxes;

use super::addresses;

/// Fields with addresses that a bare local name is completed in.
const ADDRESS_FIELDS: [&str; 13] = [
    "from",
    "sender",
    "reply-to",
    "to",
    "cc",
    "bcc",
    "resent-from",
    "resent-sender",
    "resent-reply-to",
    "resent-to",
    "resent-cc",
    "resent-bcc",
    "disposition-notification-to",
];

/// A message.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Message {
    fields: Vec<Field>,
    /// With CRLF behind each line.
    body: Vec<u8>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Field {
    name: String,
    /// Folded, without the last CRLF.
    value: String,
}

/// Who sends, for fields that are missing.
pub(super) struct Author<'a> {
    pub(super) address: &'a str,
    /// Empty: none.
    pub(super) full_name: &'a str,
    pub(super) date: &'a str,
    pub(super) message_id: &'a str,
}

impl Message {
    /// Reads a message to its end; unless dots are ignored, a line with a single dot is its end too.
    pub(super) fn read(mut input: impl BufRead, ignore_dots: bool) -> io::Result<Self> {
        let mut message = Self::default();
        let mut in_header = true;
        let mut line = Vec::new();
        while input.read_until(b'\n', &mut line)? > 0 {
            let text = line.strip_suffix(b"\n").unwrap_or(&line);
            let text = text.strip_suffix(b"\r").unwrap_or(text);
            if text == b"." && !ignore_dots {
                break;
            }
            if !in_header || !message.header_line(text) {
                if !in_header || !text.is_empty() {
                    message.body.extend_from_slice(text);
                    message.body.extend_from_slice(b"\r\n");
                }
                in_header = false;
            }
            line.clear();
        }
        Ok(message)
    }

    /// Takes a line of the header; whether it is one.
    fn header_line(&mut self, line: &[u8]) -> bool {
        let text = text_of(line);
        if let Some(last) = self.fields.last_mut()
            && text.starts_with([' ', '\t'])
            && !text.trim_ascii().is_empty()
        {
            last.value.push_str("\r\n");
            last.value.push_str(&text);
            return true;
        }
        // The first line of an mbox file.
        if self.fields.is_empty() && (text.starts_with("From ") || text.starts_with(">From ")) {
            return true;
        }
        let Some((name, value)) = text.split_once(':') else { return false };
        let name = name.trim_ascii_end();
        let is_field = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic());
        if is_field {
            self.fields.push(Field { name: name.to_owned(), value: value.to_owned() });
        }
        is_field
    }

    /// The recipients that the header names; those of Resent fields only, where there are some.
    pub(super) fn recipients(&self) -> Vec<String> {
        let in_fields = |names: [&str; 3]| -> Vec<String> {
            let fields = self.fields.iter().filter(|field| names.iter().any(|name| field.is(name)));
            fields.flat_map(|field| addresses::texts(&field.value)).map(|text| utf8(&text)).collect()
        };
        let resent = in_fields(["resent-to", "resent-cc", "resent-bcc"]);
        if resent.is_empty() { in_fields(["to", "cc", "bcc"]) } else { resent }
    }

    /// Completes the header.
    pub(super) fn complete(&mut self, domain: &str, author: &Author<'_>) {
        for field in self.fields.iter_mut().filter(|field| ADDRESS_FIELDS.iter().any(|name| field.is(name))) {
            field.value = addresses::complete(&field.value, domain);
        }
        self.fields.retain(|field| !field.is("sender") || field.has_addresses());
        // `From: My Site` is a name: the node wants an address with it.
        for field in self.fields.iter_mut().filter(|field| field.is("from") && !field.has_addresses()) {
            field.value = format!(" {}", mailbox(&field.value, author.address));
        }
        for (name, value) in [
            ("From", mailbox(&text_of(author.full_name.as_bytes()), author.address)),
            ("Date", author.date.to_owned()),
            ("Message-ID", format!("<{}>", author.message_id)),
        ] {
            if !self.fields.iter().any(|field| field.is(name) && !field.value.trim_ascii().is_empty()) {
                self.fields.retain(|field| !field.is(name));
                self.fields.push(Field { name: name.to_owned(), value: format!(" {value}") });
            }
        }
    }

    /// Whether there are bytes above 127.
    pub(super) fn has_eight_bit(&self) -> bool {
        !self.body.is_ascii() || self.fields.iter().any(|field| !field.value.is_ascii())
    }

    /// What follows DATA: dots are doubled, and the final dot is there.
    pub(super) fn data(&self) -> Vec<u8> {
        let mut text = Vec::with_capacity(self.body.len() + 4096);
        for field in &self.fields {
            text.extend(bytes_of(&format!("{}:{}\r\n", field.name, field.value)));
        }
        text.extend_from_slice(b"\r\n");
        let mut data = Vec::with_capacity(text.len() + self.body.len() + 64);
        for line in text.split_inclusive(|&byte| byte == b'\n').chain(self.body.split_inclusive(|&byte| byte == b'\n'))
        {
            if line.starts_with(b".") {
                data.push(b'.');
            }
            data.extend_from_slice(line);
        }
        data.extend_from_slice(b".\r\n");
        data
    }
}

impl Field {
    fn is(&self, name: &str) -> bool {
        self.name.eq_ignore_ascii_case(name)
    }

    /// Whether the node will find addresses in it, or it is empty.
    fn has_addresses(&self) -> bool {
        let is_empty = self.value.trim_ascii().is_empty();
        is_empty || mailboxes::parse(&bytes_of(&self.value)).is_ok_and(|addresses| !addresses.is_empty())
    }
}

/// `"name" <address>`, or the address alone without a name.
fn mailbox(name: &str, address: &str) -> String {
    let name: String = name.chars().filter(|character| !character.is_ascii_control()).collect();
    let name = name.trim_ascii();
    if name.is_empty() {
        return address.to_owned();
    }
    format!("\"{}\" <{address}>", name.replace('\\', "\\\\").replace('"', "\\\""))
}

/// One character for each byte.
fn text_of(bytes: &[u8]) -> String {
    bytes.iter().map(|&byte| char::from(byte)).collect()
}

fn bytes_of(text: &str) -> Vec<u8> {
    text.chars().map(|character| u8::try_from(character).unwrap_or(b'?')).collect()
}

fn utf8(text: &str) -> String {
    String::from_utf8_lossy(&bytes_of(text)).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const AUTHOR: Author<'static> =
        Author { address: "root@a.example", full_name: "Jörg", date: "today", message_id: "1@a.example" };

    fn read(text: &str) -> Message {
        Message::read(text.as_bytes(), false).unwrap()
    }

    #[track_caller]
    fn check(text: &str, expect: &str) {
        let mut message = read(text);
        message.complete("a.example", &AUTHOR);
        assert_eq!(String::from_utf8(message.data()).unwrap(), expect);
    }

    #[test]
    fn message_of_cron_is_completed() {
        check(
            "From: root (Cron Daemon)\nTo: root\nSubject: Cron <root@host> job\nDate: now\nMessage-ID: <a@b>\n\n.dot\n.\nx\n",
            "From: root@a.example (Cron Daemon)\r\nTo: root@a.example\r\nSubject: Cron <root@host> job\r\nDate: now\r\n\
             Message-ID: <a@b>\r\n\r\n..dot\r\n.\r\n",
        );
    }

    #[test]
    fn missing_fields_are_added() {
        let added = "From: \"Jörg\" <root@a.example>\r\nDate: today\r\nMessage-ID: <1@a.example>\r\n";
        check("Subject: Grüße\r\n\r\nText", &format!("Subject: Grüße\r\n{added}\r\nText\r\n.\r\n"));
        check("No header at all\n", &format!("{added}\r\nNo header at all\r\n.\r\n"));
        check("", &format!("{added}\r\n.\r\n"));
    }

    #[test]
    fn name_without_an_address_becomes_the_name_of_the_sender() {
        check(
            "From: My \"Site\"\nSender: x y\nDate: a\nMessage-ID: <b@c>\n\n",
            "From: \"My \\\"Site\\\"\" <root@a.example>\r\nDate: a\r\nMessage-ID: <b@c>\r\n\r\n.\r\n",
        );
    }

    #[test]
    fn recipients_are_those_of_the_header() {
        assert_eq!(read("To: ann,\n bob@b.example\nCC: c@c.example\nBcc: d\n\nTo: no").recipients().len(), 4);
        assert_eq!(read("To: ann\nResent-To: bob\n\n").recipients(), ["bob"]);
        assert_eq!(read("To: jörg@a.example\n\n").recipients(), ["jörg@a.example"]);
    }

    #[test]
    fn header_in_another_charset_stays_as_it_is() {
        let mut message = Message::read(&b"Subject: Gr\xfc\xdfe\n\n\xff\n"[..], true).unwrap();
        message.complete("a.example", &AUTHOR);
        assert!(message.has_eight_bit());
        let data = message.data();
        assert!(data.starts_with(b"Subject: Gr\xfc\xdfe\r\n") && data.ends_with(b"\r\n\r\n\xff\r\n.\r\n"));
    }
}
