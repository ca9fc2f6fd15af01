//! Builds the envelope for IMAP (RFC 9051 7.5.2) from a header.
//!
//! Texts stay as written. If a field that may occur once occurs twice, the first one is used; several To, Cc or Bcc
//! fields (some mailers write one per address) are joined to one list.

use securanet_model::summary::{Envelope, EnvelopeAddress};

use super::{
    address::append_addresses,
    allowance::Allowance,
    boundary::Boundaries,
    header::{Header, Name},
};

/// The envelope that the store records for a message that begins with this header.
pub fn of_message(header: &[u8]) -> Envelope {
    read(&Header::read(header, 0, &Boundaries::new()), &mut Allowance::new())
}

/// Reads the envelope out of a header.
pub fn read(header: &Header<'_>, allowance: &mut Allowance) -> Envelope {
    let mut text = |name| header.first(name).map(|value| allowance.text(value));
    let date = text(Name::Date);
    let subject = text(Name::Subject);
    let message_id = text(Name::MessageId);
    let in_reply_to = text(Name::InReplyTo);
    let from = addresses(header.first(Name::From), allowance);
    let mut or_from = |name| {
        let list = addresses(header.first(name), allowance);
        if list.is_empty() { copy(&from, allowance) } else { list }
    };
    let sender = or_from(Name::Sender);
    let reply_to = or_from(Name::ReplyTo);
    Envelope {
        date,
        subject,
        sender,
        reply_to,
        to: addresses(header.all(Name::To), allowance),
        cc: addresses(header.all(Name::Cc), allowance),
        bcc: addresses(header.all(Name::Bcc), allowance),
        in_reply_to,
        message_id,
        from,
    }
}

fn addresses<'a>(values: impl IntoIterator<Item = &'a [u8]>, allowance: &mut Allowance) -> Vec<EnvelopeAddress> {
    let mut list = Vec::new();
    values.into_iter().for_each(|value| append_addresses(&mut list, value, allowance));
    list
}

/// Copies the addresses, as many as the allowance permits, but at least one.
fn copy(from: &[EnvelopeAddress], allowance: &mut Allowance) -> Vec<EnvelopeAddress> {
    let mut list = Vec::with_capacity(from.len());
    for address in from {
        if allowance.is_used_up() && !list.is_empty() {
            break;
        }
        let texts = [&address.name, &address.mailbox, &address.host];
        allowance.charge(texts.into_iter().flatten().map(Vec::len).sum());
        list.push(address.clone());
    }
    list
}
