//! The values of macros, under the names of Sendmail and Postfix. A macro without a value is not sent. No I/O.

use securanet_gateway::mail::inspection::{RefusedRecipient, Stage};

use crate::filter::Transaction;

/// The recipient of the current command.
#[derive(Clone, Copy)]
pub(super) enum Recipient<'a> {
    None,
    Accepted(&'a str),
    Refused(&'a RefusedRecipient),
}

/// What macros are made from.
pub(super) struct Values<'a> {
    pub(super) transaction: &'a Transaction,
    pub(super) client_name: Option<&'a str>,
    pub(super) recipient: Recipient<'a>,
}

impl Values<'_> {
    /// `name`: with or without braces.
    pub(super) fn of(&self, name: &str) -> Option<String> {
        let Transaction { opening, client, hostname, stages, .. } = self.transaction;
        let client_name = self.client_name.unwrap_or("unknown");
        let cipher = client.tls.as_ref().map(|(_, cipher)| cipher);
        let is_submitted = opening.user.is_some();
        let sender = || opening.sender.to_string().trim_start_matches('<').trim_end_matches('>').to_owned();
        Some(match (name.trim_start_matches('{').trim_end_matches('}'), self.recipient) {
            ("j" | "if_name", _) => hostname.to_string(),
            ("v", _) => "SecuraNET Mail".to_owned(),
            ("_", _) => format!("{client_name} [{}]", client.address),
            ("s", _) => client.helo.clone(),
            ("i", _) => match stages.last()? {
                Stage::Data(id) => id.clone(),
                Stage::Mail | Stage::Recipient(..) => return None,
            },
            ("daemon_name", _) => opening.listener.clone(),
            ("daemon_addr" | "if_addr", _) => opening.local.ip().to_string(),
            ("daemon_port", _) => opening.local.port().to_string(),
            ("client_addr", _) => client.address.to_string(),
            ("client_port", _) => client.port.to_string(),
            ("client_name" | "client_ptr", _) => client_name.to_owned(),
            ("client_resolve", _) if client.has_lookup_failed() => "TEMP".to_owned(),
            ("client_resolve", _) => if self.client_name.is_some() { "OK" } else { "FAIL" }.to_owned(),
            ("tls_version", _) => client.tls.as_ref()?.0.clone(),
            ("cipher", _) => cipher?.clone(),
            // The other ciphers are AES-256 and ChaCha20.
            ("cipher_bits", _) => if cipher?.contains("128") { "128" } else { "256" }.to_owned(),
            ("auth_type", _) => client.user.as_ref().map(|_| "PLAIN".to_owned())?,
            ("auth_authen", _) => client.user.clone()?,
            ("mail_addr", _) => sender(),
            ("mail_host", _) => sender().rsplit_once('@')?.1.to_owned(),
            ("mail_mailer", _) => if is_submitted { "local" } else { "smtp" }.to_owned(),
            ("rcpt_addr", Recipient::Accepted(address)) => address.to_owned(),
            ("rcpt_host", Recipient::Accepted(address)) => address.rsplit_once('@')?.1.to_owned(),
            ("rcpt_mailer", Recipient::Accepted(_)) => if is_submitted { "smtp" } else { "local" }.to_owned(),
            ("rcpt_addr", Recipient::Refused(refused)) => refused.text.clone(),
            ("rcpt_host", Recipient::Refused(refused)) => refused.status.clone(),
            ("rcpt_mailer", Recipient::Refused(_)) => "error".to_owned(),
            _ => return None,
        })
    }
}
