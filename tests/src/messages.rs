//! Messages of strict.example for tests of filters, the SMTP transaction that sends one, and those in quarantine.

use std::sync::atomic::{AtomicU32, Ordering};

use base64::{Engine, prelude::BASE64_STANDARD};

use crate::{
    dialogue::Dialogue,
    server::{Server, address},
};

/// A message with a new Message-ID; `rest`: further fields, the empty line, and the body.
pub fn message(from: &str, rest: &str) -> String {
    static NUMBER: AtomicU32 = AtomicU32::new(0);
    let (number, to, date) = (NUMBER.fetch_add(1, Ordering::Relaxed), address("ann"), jiff::Timestamp::now());
    let date = date.strftime("%a, %d %b %Y %H:%M:%S +0000");
    format!(
        "From: {from}\r\nTo: {to}\r\nSubject: Minutes\r\nDate: {date}\r\nMessage-ID: <{number}@strict.example>\r\n{rest}\r\n"
    )
}

/// The Message-ID of a message.
pub fn id_of(message: &str) -> &str {
    message.lines().find_map(|line| line.strip_prefix("Message-ID: ")).unwrap_or_default()
}

/// Sends a message in an open session; returns the last reply, or the first refusal.
pub fn transaction(smtp: &mut Dialogue, from: &str, to: &[&str], message: &str) -> anyhow::Result<String> {
    let to = to.iter().map(|to| format!("RCPT TO:<{}>", if to.contains('@') { (*to).to_owned() } else { address(to) }));
    for command in [format!("MAIL FROM:<{from}>")].into_iter().chain(to).chain(["DATA".to_owned()]) {
        let reply = smtp.say(&command)?;
        if !reply.starts_with(['2', '3']) {
            return Ok(reply);
        }
    }
    smtp.send_data(message.as_bytes())
}

/// A message with one attachment of this media type and file name.
pub fn with_attachment(kind: &str, name: &str, content: &[u8]) -> String {
    let encoded: String = content.chunks(57).map(|line| BASE64_STANDARD.encode(line) + "\r\n").collect();
    let part = format!("Content-Type: {kind}; name=\"{name}\"\r\nContent-Transfer-Encoding: base64\r\n\r\n{encoded}");
    message(
        "s@strict.example",
        &format!("MIME-Version: 1.0\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n{part}--b--"),
    )
}

/// The ids of the messages in quarantine.
pub fn quarantined(server: &Server) -> anyhow::Result<Vec<String>> {
    let list = server.cli(&["quarantine", "list"], "")?;
    Ok(list.lines().skip(1).filter_map(|line| Some(line.split_whitespace().next()?.to_owned())).collect())
}
