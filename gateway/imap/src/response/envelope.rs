//! ENVELOPE (RFC 9051 7.5.2).

use std::ops::Deref;

use securanet_gateway::model::summary::{Envelope, EnvelopeAddress};

use super::ResponseBuffer;

impl ResponseBuffer {
    /// The parenthesised envelope.
    pub(crate) fn envelope(&mut self, envelope: &Envelope<impl Deref<Target = [u8]>>) {
        self.text("(");
        self.nstring(envelope.date.as_deref());
        self.text(" ");
        self.nstring(envelope.subject.as_deref());
        let lists = [&envelope.from, &envelope.sender, &envelope.reply_to, &envelope.to, &envelope.cc, &envelope.bcc];
        for addresses in lists {
            self.text(" ");
            self.addresses(addresses);
        }
        self.text(" ");
        self.nstring(envelope.in_reply_to.as_deref());
        self.text(" ");
        self.nstring(envelope.message_id.as_deref());
        self.text(")");
    }

    fn addresses(&mut self, addresses: &[EnvelopeAddress<impl Deref<Target = [u8]>>]) {
        if addresses.is_empty() {
            return self.text("NIL");
        }
        self.text("(");
        for address in addresses {
            self.text("(");
            self.nstring(address.name.as_deref());
            // The source route, which RFC 2822 made obsolete.
            self.text(" NIL ");
            self.nstring(address.mailbox.as_deref());
            self.text(" ");
            self.nstring(address.host.as_deref());
            self.text(")");
        }
        self.text(")");
    }
}
