//! The Received header field, which is added to every message. Return-Path and Delivered-To are per recipient: see
//! [`securanet_gateway::mail::local_delivery`].
//!
//! Values that a client controls were parsed before (a [`ClientName`], a path) and cannot contain a line break. A
//! client's name that is no valid host is recorded in a comment.

use std::{io::Write, net::IpAddr};

pub(crate) use securanet_gateway::mail::notice::date_time;
use securanet_gateway::{
    listener::connection::TlsInfo,
    model::{DomainName, HostLiteral, UnixMillis},
};

use crate::grammar::{ClientName, ForwardPath, Hello, Hold};

/// More Received fields than this are a mail loop (RFC 5321 6.3).
pub(crate) const RECEIVED_MAX: u32 = 100;

/// Contents of a Received field.
pub(crate) struct ReceivedField<'a> {
    pub(crate) client: &'a ClientName,
    /// The client's address. `None` omits the client's name and address.
    pub(crate) peer: Option<IpAddr>,
    pub(crate) hostname: &'a DomainName,
    pub(crate) hello: Hello,
    pub(crate) utf8: bool,
    /// The client is authenticated.
    pub(crate) authenticated: bool,
    pub(crate) tls: Option<&'a TlsInfo>,
    /// Queue ID, as in the logs.
    pub(crate) id: &'a str,
    /// The recipient, if there is only one: recipients must not learn of each other.
    pub(crate) recipient: Option<&'a ForwardPath>,
    /// The earliest release time that the client requested.
    pub(crate) hold: Option<Hold>,
    pub(crate) at: UnixMillis,
}

impl ReceivedField<'_> {
    /// RFC 5321 4.4, folded, with its CRLF.
    pub(crate) fn field(&self) -> Vec<u8> {
        let mut field = Vec::with_capacity(320);
        // Writing to a Vec cannot fail.
        let _ = self.write(&mut field);
        field
    }

    fn write(&self, out: &mut Vec<u8>) -> std::io::Result<()> {
        write!(out, "Received: ")?;
        if let Some(peer) = self.peer {
            let peer = HostLiteral::new(peer);
            match self.client.host() {
                Some(host) => write!(out, "from {host} ({peer})\r\n\t")?,
                None => write!(out, "from {peer} ({peer})\r\n\t(HELO {})\r\n\t", comment(self.client.as_str()))?,
            }
        }
        write!(out, "by {} with {}", self.hostname, self.protocol())?;
        if let Some(tls) = self.tls {
            write!(out, "\r\n\t({} cipher {})", tls.version, tls.cipher)?;
        }
        write!(out, "\r\n\tid {}", self.id)?;
        if let Some(recipient) = self.recipient {
            write!(out, "\r\n\tfor <{recipient}>")?;
        }
        write!(out, "{};\r\n\t{}\r\n", hold_comment(self.hold), date_time(self.at))
    }

    /// RFC 3848 and RFC 6531 4.3. Nothing is registered for HELO under TLS.
    const fn protocol(&self) -> &'static str {
        match (self.hello, self.tls.is_some(), self.utf8) {
            (Hello::Helo, ..) => "SMTP",
            (Hello::Ehlo, false, false) if self.authenticated => "ESMTPA",
            (Hello::Ehlo, true, false) if self.authenticated => "ESMTPSA",
            (Hello::Ehlo, false, true) if self.authenticated => "UTF8SMTPA",
            (Hello::Ehlo, true, true) if self.authenticated => "UTF8SMTPSA",
            (Hello::Ehlo, false, false) => "ESMTP",
            (Hello::Ehlo, true, false) => "ESMTPS",
            (Hello::Ehlo, false, true) => "UTF8SMTP",
            (Hello::Ehlo, true, true) => "UTF8SMTPS",
            (Hello::Lhlo, false, false) => "LMTP",
            (Hello::Lhlo, true, false) => "LMTPS",
            (Hello::Lhlo, false, true) => "UTF8LMTP",
            (Hello::Lhlo, true, true) => "UTF8LMTPS",
        }
    }
}

/// The folded comment with the requested release time. DSNs must repeat the request (RFC 4865 5.1.2), also long after
/// the release.
pub(crate) fn hold_comment(hold: Option<Hold>) -> String {
    match hold {
        None => String::new(),
        Some(Hold::For(seconds)) => format!("\r\n\t(HOLDFOR={seconds})"),
        Some(Hold::Until(at)) => format!("\r\n\t(HOLDUNTIL={})", rfc3339(at)),
    }
}

/// Text that is valid in a comment (RFC 5322 3.2.2): other characters are replaced, as Postfix does.
fn comment(text: &str) -> String {
    let is_valid = |c: char| c == ' ' || c.is_ascii_graphic() && !matches!(c, '(' | ')' | '\\');
    text.chars().map(|c| if is_valid(c) { c } else { '?' }).collect()
}

/// RFC 3339 5.6, in UTC.
pub(crate) fn rfc3339(at: UnixMillis) -> impl std::fmt::Display {
    let second = i64::try_from(at.seconds()).unwrap_or(i64::MAX);
    jiff::Timestamp::from_second(second).unwrap_or(jiff::Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use securanet_gateway::model::Address;

    use super::*;

    #[test]
    fn rfc_5321_4_4_received_field_has_client_and_protocol() {
        let tls = TlsInfo {
            version: "TLSv1.3",
            cipher: "TLS_AES_256_GCM_SHA384".to_owned(),
            server_name: None,
            exporter: None,
            client_certificate: None,
        };
        let recipient = ForwardPath::Address(Address::parse("ann@example.org").unwrap());
        let received = ReceivedField {
            client: &ClientName::parse("mx.example.net").unwrap(),
            peer: Some("192.0.2.7".parse().unwrap()),
            hostname: &DomainName::parse("mail.example.org").unwrap(),
            hello: Hello::Ehlo,
            utf8: false,
            authenticated: false,
            tls: Some(&tls),
            id: "0198",
            recipient: Some(&recipient),
            hold: None,
            at: UnixMillis::new(784_887_151_000),
        };
        let expect = "Received: from mx.example.net ([192.0.2.7])\r\n\tby mail.example.org with ESMTPS\r\n\
                      \t(TLSv1.3 cipher TLS_AES_256_GCM_SHA384)\r\n\tid 0198\r\n\tfor <ann@example.org>;\r\n\
                      \tTue, 15 Nov 1994 08:12:31 +0000\r\n";
        assert_eq!(String::from_utf8(received.field()).unwrap(), expect);
        for (hold, comment) in [
            (Hold::For(3600), "HOLDFOR=3600"),
            (Hold::Until(UnixMillis::new(784_887_151_000)), "HOLDUNTIL=1994-11-15T08:12:31Z"),
        ] {
            let held = ReceivedField { hold: Some(hold), ..received };
            let expect = expect.replace(">;\r\n", &format!(">\r\n\t({comment});\r\n"));
            assert_eq!(String::from_utf8(held.field()).unwrap(), expect);
        }
    }

    #[test]
    fn rfc_3848_and_6531_4_3_protocol_keywords() {
        let received_as = |hello, utf8, authenticated| {
            let name = ClientName::parse("[IPv6:2001:db8::7]").unwrap();
            let hostname = DomainName::parse("mail.example.org").unwrap();
            let peer = Some("2001:db8::7".parse().unwrap());
            let at = UnixMillis::new(0);
            let field = ReceivedField {
                client: &name,
                peer,
                hostname: &hostname,
                hello,
                utf8,
                authenticated,
                tls: None,
                id: "1",
                recipient: None,
                hold: None,
                at,
            };
            String::from_utf8(field.field()).unwrap()
        };
        let received = |hello, utf8| received_as(hello, utf8, false);
        assert!(received_as(Hello::Ehlo, false, true).contains("with ESMTPA\r\n"));
        assert!(received_as(Hello::Ehlo, true, true).contains("with UTF8SMTPA\r\n"));
        assert!(received(Hello::Helo, false).contains("with SMTP\r\n"));
        assert!(received(Hello::Ehlo, true).contains("with UTF8SMTP\r\n"));
        assert!(received(Hello::Lhlo, false).contains("with LMTP\r\n"));
        assert!(received(Hello::Ehlo, false).starts_with("Received: from [IPv6:2001:db8::7] ([IPv6:2001:db8::7])\r\n"));
    }

    #[test]
    fn invalid_client_name_is_recorded_in_comment() {
        let received = |name: &str| {
            let field = ReceivedField {
                client: &ClientName::parse(name).unwrap(),
                peer: Some("192.0.2.7".parse().unwrap()),
                hostname: &DomainName::parse("mail.example.org").unwrap(),
                hello: Hello::Ehlo,
                utf8: false,
                authenticated: false,
                tls: None,
                id: "1",
                recipient: None,
                hold: None,
                at: UnixMillis::new(0),
            };
            String::from_utf8(field.field()).unwrap()
        };
        assert!(received("Jürgen-PC").starts_with("Received: from xn--jrgen-pc-65a ([192.0.2.7])\r\n\tby "));
        let start = "Received: from [192.0.2.7] ([192.0.2.7])\r\n\t";
        assert!(received("Anns PC").starts_with(&format!("{start}(HELO Anns PC)\r\n\tby ")));
        assert!(received("ö) by (\\").starts_with(&format!("{start}(HELO ?? by ??)\r\n\tby ")));
    }
}
