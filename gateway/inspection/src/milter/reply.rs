//! The replies of a milter. No I/O.

use securanet_gateway::{
    mail::inspection::{EnvelopeChange, one_line},
    model::{content::HeaderChange, screening::Action},
};

use crate::filter::link::Failure;

/// The lines of a refusal that the client gets; libmilter sends no more.
const LINES_MAX: usize = 32;
/// A path with its parameters, as in a command of a client.
const ARGUMENT_BYTES_MAX: usize = 1024;

/// One reply.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Reply {
    Continue,
    /// The milter accepts the message and needs no more of it.
    Accept,
    /// It needs no more commands of this kind.
    Skip,
    /// It is still working.
    Progress,
    /// Deferral or rejection, with code, status and text if the milter gives them. LF separates the lines of the text.
    Refuse(Action, Option<(u16, (u16, u16), String)>),
    /// The client is to get 250, and the recipients nothing. Acknowledged mail is never dropped, so it is quarantined.
    Discard,
    Quarantine(String),
    Change(HeaderChange),
    Envelope(EnvelopeChange),
    /// The next piece of a new body.
    Body(Vec<u8>),
}

/// `has_leading_space`: values of header fields include the white space after the colon.
pub(crate) fn parse(packet: &[u8], has_leading_space: bool) -> Result<Reply, Failure> {
    let (code, data) = packet.split_first().ok_or_else(|| Failure::invalid("empty packet"))?;
    let text = || String::from_utf8_lossy(data.strip_suffix(&[0]).unwrap_or(data));
    let indexed = || data.split_first_chunk().map(|(index, rest)| (u32::from_be_bytes(*index), rest));
    let change = match code {
        b'c' => return Ok(Reply::Continue),
        b'a' => return Ok(Reply::Accept),
        b's' => return Ok(Reply::Skip),
        b'p' => return Ok(Reply::Progress),
        b'd' => return Ok(Reply::Discard),
        b'r' => return Ok(Reply::Refuse(Action::Reject, None)),
        // The last two request that the connection to the client is closed.
        b't' | b'4' | b'f' => return Ok(Reply::Refuse(Action::Defer, None)),
        b'y' => return refusal(&text()).ok_or_else(|| Failure::invalid("reply code")),
        b'q' => return Ok(Reply::Quarantine(one_line(&text()))),
        b'b' => return Ok(Reply::Body(data.to_vec())),
        b'e' => return argument(data).map(EnvelopeChange::Sender).map(Reply::Envelope),
        b'+' | b'2' => return argument(data).map(EnvelopeChange::AddRecipient).map(Reply::Envelope),
        b'-' => return argument(data).map(EnvelopeChange::RemoveRecipient).map(Reply::Envelope),
        b'h' => field(data, has_leading_space).map(|(_, field, _)| HeaderChange::Insert(u32::MAX, field)),
        b'i' => indexed().and_then(|(at, data)| Some(HeaderChange::Insert(at, field(data, has_leading_space)?.1))),
        b'm' => indexed().and_then(|(number, data)| {
            let (name, field, is_empty) = field(data, has_leading_space)?;
            Some(HeaderChange::Replace(name, number.saturating_sub(1), if is_empty { Vec::new() } else { field }))
        }),
        other => return Err(Failure::invalid(&format!("unknown action '{}'", other.escape_ascii()))),
    };
    change.map(Reply::Change).ok_or_else(|| Failure::invalid("header field"))
}

/// An address, with or without angle brackets, and optional parameters; in the form that MAIL and RCPT have.
fn argument(data: &[u8]) -> Result<String, Failure> {
    let data = data.strip_suffix(&[0]).filter(|data| data.len() <= ARGUMENT_BYTES_MAX);
    let text = data.and_then(|data| std::str::from_utf8(data).ok()).ok_or_else(|| Failure::invalid("address"))?;
    let (address, parameters) = text.split_once('\0').unwrap_or((text, ""));
    let address = address.trim();
    let address = address.strip_prefix('<').and_then(|rest| rest.strip_suffix('>')).unwrap_or(address);
    Ok(format!("<{address}> {parameters}").trim_end().to_owned())
}

/// `550 5.7.1 text`, after any lines like `550-5.7.1 text`. The first has the codes for all. A 421 would promise that the
/// connection is closed.
fn refusal(reply: &str) -> Option<Reply> {
    let code = reply.get(..3)?.parse().ok().filter(|code| (400..600).contains(code))?;
    let mut status = None;
    let mut texts = Vec::new();
    for line in reply.split(['\r', '\n']).filter(|line| !line.is_empty()).take(LINES_MAX) {
        let rest = line.get(4..).unwrap_or_default();
        let (first, after) = rest.split_once(' ').unwrap_or((rest, ""));
        let numbers: Option<Vec<u16>> = first.split('.').map(|one| one.parse().ok().filter(|n| *n < 1000)).collect();
        let text = match numbers.as_deref() {
            Some([_, subject, detail]) => {
                status.get_or_insert((*subject, *detail));
                after
            }
            _ => rest,
        };
        texts.push(one_line(&text.replace("%%", "%")));
        if line.get(3..4) != Some("-") {
            break;
        }
    }
    let action = if code < 500 { Action::Defer } else { Action::Reject };
    Some(Reply::Refuse(
        action,
        Some((if code == 421 { 451 } else { code }, status.unwrap_or((7, 1)), texts.join("\n"))),
    ))
}

/// Name and text of a field, and whether its value is empty. Each further line is made a continuation, so that the value
/// can neither add a field nor end the header.
fn field(data: &[u8], has_leading_space: bool) -> Option<(String, Vec<u8>, bool)> {
    let mut texts = data.split(|byte| *byte == 0);
    let name = std::str::from_utf8(texts.next()?).ok()?;
    let value = texts.next()?;
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_graphic() && byte != b':') {
        return None;
    }
    let mut lines = value.split(|byte| matches!(byte, b'\r' | b'\n'));
    let space = if has_leading_space { "" } else { " " };
    let mut field = [format!("{name}:{space}").as_bytes(), lines.next()?].concat();
    for line in lines.filter(|line| !line.trim_ascii().is_empty()) {
        field.extend_from_slice(if matches!(line[0], b' ' | b'\t') { b"\r\n" } else { b"\r\n\t" });
        field.extend_from_slice(line);
    }
    field.extend_from_slice(b"\r\n");
    Some((name.to_owned(), field, value.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_of_a_milter_stays_in_its_reply_or_field() {
        let refuse =
            |action, code, status, text: &str| Some(Reply::Refuse(action, Some((code, status, text.to_owned()))));
        let change = |change| Some(Reply::Change(change));
        let envelope = |change| Some(Reply::Envelope(change));
        for (packet, expected) in [
            (&b"y554 5.7.9 No 100%%\r\n250 Ok\0"[..], refuse(Action::Reject, 554, (7, 9), "No 100%")),
            (b"y550-5.7.2 One\r\n550-5.7.2 two\r\n250 three\0", refuse(Action::Reject, 550, (7, 2), "One\ntwo\nthree")),
            (
                b"2a@b.example\0NOTIFY=NEVER\0",
                envelope(EnvelopeChange::AddRecipient("<a@b.example> NOTIFY=NEVER".into())),
            ),
            (b"e<>\0", envelope(EnvelopeChange::Sender("<>".into()))),
            (b"-<a@b.example>", None),
            (b"y421 Later\0", refuse(Action::Defer, 451, (7, 1), "Later")),
            (b"y250 Ok\0", None),
            (b"hX\0a\n\nB: c\r d\0", change(HeaderChange::Insert(u32::MAX, b"X: a\r\n\tB: c\r\n d\r\n".to_vec()))),
            (b"m\0\0\0\x02X\0\0", change(HeaderChange::Replace("X".to_owned(), 1, Vec::new()))),
            (b"hX\r\nY\0a\0", None),
            (b"i\0\0", None),
            (b"?", None),
        ] {
            assert_eq!(parse(packet, false).ok(), expected, "{}", packet.escape_ascii());
        }
    }
}
