//! The MAIL and RCPT commands. A parameter is sent only if the server offers its extension.

use std::fmt::Write;

use securanet_gateway::model::{
    ReversePath, UnixMillis,
    outbound::{EnvelopeOptions, Notify, OutboundRecipient, Return},
};

use super::capability::Capabilities;

/// Sender, recipients and options of a message.
#[derive(Clone, Copy, Debug)]
pub struct Envelope<'a> {
    /// The sender.
    pub sender: &'a ReversePath,
    /// The recipients. A server may reject more than a hundred at a time (RFC 5321 4.5.3.1.8).
    pub recipients: &'a [&'a OutboundRecipient],
    /// The options that the sender requested.
    pub options: &'a EnvelopeOptions,
    /// Approximate size of the content in bytes, for SIZE.
    pub size_bytes: u64,
    /// The converted content has bytes above 127. Check [`Capabilities::eight_bit_mime`] first.
    pub eight_bit: bool,
    /// The converted header is UTF-8, which requires SMTPUTF8 even if the sender did not request it (RFC 6531 3.4).
    pub utf8_header: bool,
    /// The current time, for DELIVERBY.
    pub now: UnixMillis,
}

impl Envelope<'_> {
    /// Whether the message needs SMTPUTF8. This depends on its addresses and its header, not on the sender's request.
    pub(crate) fn needs_utf8(&self) -> bool {
        let sender = matches!(self.sender, ReversePath::Address(address) if address.needs_utf8());
        let literal = matches!(self.sender, ReversePath::Literal(address) if !address.local().is_ascii());
        self.utf8_header || sender || literal || self.recipients.iter().any(|r| r.address.needs_utf8())
    }

    /// Whether the server must support REQUIRETLS. A bounce is sent without it if necessary (RFC 8689 5).
    pub(super) fn demands_tls(&self) -> bool {
        self.options.require_tls && *self.sender != ReversePath::Null
    }

    /// `MAIL FROM:<ann@example.org> SIZE=1000 ...` with its CRLF. REQUIRETLS is sent only to a server that is
    /// `authenticated`.
    pub(super) fn mail(&self, offered: &Capabilities, authenticated: bool) -> String {
        let mut line = format!("MAIL FROM:{}", self.sender);
        if offered.size.is_some() && self.size_bytes > 0 {
            let _ = write!(line, " SIZE={}", self.size_bytes);
        }
        if self.eight_bit && offered.eight_bit_mime {
            line.push_str(" BODY=8BITMIME");
        }
        if self.needs_utf8() {
            line.push_str(" SMTPUTF8");
        }
        if self.options.require_tls && authenticated && offered.require_tls {
            line.push_str(" REQUIRETLS");
        }
        if offered.dsn {
            match self.options.ret {
                Some(Return::Full) => line.push_str(" RET=FULL"),
                Some(Return::Headers) => line.push_str(" RET=HDRS"),
                None => {}
            }
            if let Some(id) = self.options.envelope_id.as_deref().filter(|id| is_parameter(id, false)) {
                let _ = write!(line, " ENVID={id}");
            }
        }
        if let (Some(_), Some(by)) = (offered.deliver_by, &self.options.deliver_by) {
            let by_millis = i128::from(by.by.get());
            let now_millis = i128::from(self.now.get());
            // RFC 2852 4: nine digits and a sign.
            let seconds = ((by_millis - now_millis) / 1000).clamp(-999_999_999, 999_999_999);
            let mode = if by.or_return { 'R' } else { 'N' };
            let trace = if by.trace { "T" } else { "" };
            let _ = write!(line, " BY={seconds};{mode}{trace}");
        }
        line.push_str("\r\n");
        line
    }

    /// `RCPT TO:<bob@example.org> NOTIFY=...` with its CRLF.
    pub(super) fn rcpt(&self, recipient: &OutboundRecipient, offered: &Capabilities) -> String {
        let mut line = format!("RCPT TO:<{}>", recipient.address);
        if offered.dsn {
            match recipient.notify {
                Notify::Default => {}
                Notify::On { success, failure, delay } if success || failure || delay => {
                    let wanted = [(success, "SUCCESS"), (failure, "FAILURE"), (delay, "DELAY")];
                    let wanted: Vec<_> = wanted.iter().filter(|(wanted, _)| *wanted).map(|(_, name)| *name).collect();
                    let _ = write!(line, " NOTIFY={}", wanted.join(","));
                }
                Notify::Never | Notify::On { .. } => line.push_str(" NOTIFY=NEVER"),
            }
            let utf8 = self.needs_utf8();
            if let Some(original) = recipient.original.as_deref().filter(|text| is_parameter(text, utf8)) {
                let _ = write!(line, " ORCPT={original}");
            }
        }
        line.push_str("\r\n");
        line
    }
}

/// Whether a text is a valid parameter value (RFC 5321 4.1.2 esmtp-value; with UTF-8 also RFC 6531 3.3).
fn is_parameter(text: &str, utf8: bool) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_graphic() || (utf8 && !c.is_ascii() && !c.is_control()))
}

#[cfg(test)]
mod tests {
    use securanet_gateway::model::{Address, RecipientAddress, outbound::DeliverBy};

    use super::*;

    fn all() -> Capabilities {
        Capabilities {
            pipelining: true,
            eight_bit_mime: true,
            smtp_utf8: true,
            chunking: true,
            dsn: true,
            start_tls: true,
            require_tls: true,
            deliver_by: Some(0),
            size: Some(0),
            auth: Vec::new(),
        }
    }

    fn recipient(address: &str, notify: Notify, original: Option<&str>) -> OutboundRecipient {
        OutboundRecipient {
            address: RecipientAddress::parse(address).unwrap(),
            destination: String::new(),
            notify,
            original: original.map(str::to_owned),
        }
    }

    #[test]
    fn rfc_3461_4_parameters_are_sent_only_if_offered() {
        let sender = ReversePath::Address(Address::parse("ann@example.org").unwrap());
        let options = EnvelopeOptions {
            ret: Some(Return::Headers),
            envelope_id: Some("id+2B1".to_owned()),
            deliver_by: Some(DeliverBy { by: UnixMillis::new(61_500), or_return: false, trace: true }),
            ..EnvelopeOptions::default()
        };
        let on = Notify::On { success: true, failure: false, delay: true };
        let bob = recipient("bob@example.net", on, Some("rfc822;b@example.com"));
        let never = recipient("c d@example.net", Notify::Never, Some("rfc822;a b\r\nRSET"));
        let recipients = [&bob, &never];
        let envelope = Envelope {
            sender: &sender,
            recipients: &recipients,
            options: &options,
            size_bytes: 77,
            eight_bit: true,
            utf8_header: false,
            now: UnixMillis::new(1_000),
        };
        let expected = "MAIL FROM:<ann@example.org> SIZE=77 BODY=8BITMIME RET=HDRS ENVID=id+2B1 BY=60;NT\r\n";
        assert_eq!(envelope.mail(&all(), true), expected);
        let expected = "RCPT TO:<bob@example.net> NOTIFY=SUCCESS,DELAY ORCPT=rfc822;b@example.com\r\n";
        assert_eq!(envelope.rcpt(&bob, &all()), expected);
        assert_eq!(envelope.rcpt(&never, &all()), "RCPT TO:<\"c d\"@example.net> NOTIFY=NEVER\r\n");
        let none = Capabilities::default();
        assert_eq!(envelope.mail(&none, true), "MAIL FROM:<ann@example.org>\r\n");
        assert_eq!(envelope.rcpt(&bob, &none), "RCPT TO:<bob@example.net>\r\n");
    }

    #[test]
    fn rfc_5321_4_1_3_address_literal_is_in_brackets() {
        let sender = ReversePath::Null;
        let options = EnvelopeOptions::default();
        let cases = [
            ("scan@[192.0.2.9]", "RCPT TO:<scan@[192.0.2.9]>\r\n"),
            ("\"the fax\"@[IPv6:2001:db8::9]", "RCPT TO:<\"the fax\"@[IPv6:2001:db8::9]>\r\n"),
            ("\u{fc}@[192.0.2.9]", "RCPT TO:<\u{fc}@[192.0.2.9]>\r\n"),
        ];
        for (address, expected) in cases {
            let to = recipient(address, Notify::Default, None);
            let envelope = Envelope {
                sender: &sender,
                recipients: &[&to],
                options: &options,
                size_bytes: 0,
                eight_bit: false,
                utf8_header: false,
                now: UnixMillis::new(0),
            };
            assert_eq!(envelope.rcpt(&to, &all()), expected);
            assert_eq!(envelope.mail(&all(), false).contains("SMTPUTF8"), !address.is_ascii(), "{address}");
        }
    }

    #[test]
    fn rfc_6531_3_4_smtputf8_is_sent_for_non_ascii_address() {
        let bob = recipient("b\u{fc}b@example.net", Notify::Default, None);
        let options = EnvelopeOptions { require_tls: true, ..EnvelopeOptions::default() };
        let recipients = [&bob];
        let (sender, now) = (&ReversePath::Null, UnixMillis::new(0));
        let envelope = Envelope {
            sender,
            recipients: &recipients,
            options: &options,
            size_bytes: 0,
            eight_bit: false,
            utf8_header: false,
            now,
        };
        assert_eq!(envelope.mail(&all(), true), "MAIL FROM:<> SMTPUTF8 REQUIRETLS\r\n");
        assert_eq!(envelope.mail(&all(), false), "MAIL FROM:<> SMTPUTF8\r\n", "only to an authenticated server");
        assert_eq!(envelope.rcpt(&bob, &all()), "RCPT TO:<b\u{fc}b@example.net>\r\n");
        let bob = recipient("bob@example.net", Notify::Default, None);
        let (recipients, said) = ([&bob], EnvelopeOptions { utf8: true, ..EnvelopeOptions::default() });
        let ascii = Envelope { recipients: &recipients, options: &said, ..envelope };
        assert_eq!(ascii.mail(&all(), true), "MAIL FROM:<>\r\n", "a request alone does not require it");
        let utf8 = Envelope { utf8_header: true, ..ascii };
        assert_eq!(utf8.mail(&all(), true), "MAIL FROM:<> SMTPUTF8\r\n", "a UTF-8 header requires it");
    }
}
