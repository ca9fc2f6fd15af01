//! Finds the client of our own relays in the `Received` fields that they have added. No I/O.
//!
//! The fields are read from the top. A field is believed only if a server of the organisation has written it: the
//! first one, and each next one as long as the client was such a server. The sender may have written all others.

mod received;

use std::net::IpAddr;

use securanet_text::mime::field::fields;

use self::received::Hop;

/// More servers of one organisation than this are a loop.
const HOPS_MAX: usize = 20;

/// Where a relayed message entered the organisation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Client {
    /// A host with a public address.
    Outside(Host),
    /// A user who has logged in at the relay (RFC 3848); SPF does not apply.
    User(Host),
    /// A host in a private network; `None` for a program on the relay itself.
    Internal(Option<Host>),
    /// The message may be from anywhere.
    NotUnderstood,
}

/// A client as a relay saw it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Host {
    pub(crate) address: IpAddr,
    /// Its name in DNS, if the relay has written one.
    pub(crate) name: Option<String>,
    /// Its name in HELO, in lower case: printable ASCII without spaces.
    pub(crate) helo: String,
    /// The user's name, if the relay has written it: printable ASCII without spaces.
    pub(crate) login: Option<String>,
}

/// The client of a message from a relay. `header`: as the relay sent it, or its beginning.
pub(crate) fn client(header: &[u8]) -> Client {
    let mut hops = fields(header).filter(|field| field.is("received")).map(|field| Hop::parse(field.value()));
    let Some(mut next) = hops.next() else { return Client::Internal(None) };
    for _ in 0..HOPS_MAX {
        let Some(hop) = next else { break };
        match hop.client {
            Some(host) if hop.is_authenticated => return Client::User(host),
            Some(host) if hop.is_from_mailbox => return Client::Internal(Some(host)),
            Some(host) if is_public(host.address) && !hop.is_between_services => return Client::Outside(host),
            _ => {}
        }
        next = match hops.next() {
            None => return Client::Internal(hop.client),
            Some(Some(earlier)) if hop.follows(&earlier) => Some(earlier),
            // A program on the relay has sent a message again that another server once received.
            Some(Some(_)) if hop.client.is_none() => return Client::Internal(None),
            Some(_) => None,
        };
    }
    Client::NotUnderstood
}

/// Whether an address is neither loopback, private (RFC 1918, RFC 6598, RFC 4193) nor link-local.
#[must_use]
pub const fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => {
            !(address.is_loopback()
                || address.is_private()
                || address.is_link_local()
                || matches!(address.to_bits().to_be_bytes(), [100, 64..128, ..]))
        }
        IpAddr::V6(address) => !(address.is_loopback() || address.is_unique_local() || address.is_unicast_link_local()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What a sender puts below the fields of the relays.
    const FORGED: &str = "from bank.example (bank.example [192.0.2.9]) by old.example with ESMTPSA id 1";
    const POSTFIX: &str = "by mx.example (Postfix) with ESMTPS id 4F1\r\n\tfor <ann@demo.example>";
    const EXIM: &str = "by mx.example with esmtps  (TLS1.3) tls TLS_AES_256_GCM_SHA384\r\n\t(Exim 4.96)\r\n\tid 1r-0";
    const EXCHANGE: &str = "with Microsoft SMTP Server\r\n (version=TLS1_2, cipher=TLS_ECDHE) id 15.2.1544.4";

    fn read(fields: &[&str]) -> String {
        let field = |value: &&str| format!("X: y\r\nReceived: {value}; Tue, 1 Dec 2026 10:00:00 +0100 (CET)\r\n");
        let describe = |kind, Host { address, name, helo, login }| {
            [Some(format!("{kind} {address} {helo}")), name, login].into_iter().flatten().collect::<Vec<_>>().join(" ")
        };
        match client((fields.iter().map(field).collect::<String>() + "\r\n").as_bytes()) {
            Client::Outside(host) => describe("outside", host),
            Client::User(host) => describe("user", host),
            Client::Internal(_) => "internal".to_owned(),
            Client::NotUnderstood => "unknown".to_owned(),
        }
    }

    #[test]
    fn address_is_the_one_that_the_relay_saw() {
        let exchange = format!("by\r\n ex.corp.example (10.0.0.2) {EXCHANGE} via Frontend Transport");
        for (from, by, expected) in [
            ("A.example (b.example [192.0.2.1])", POSTFIX, "192.0.2.1 a.example b.example"),
            ("a.example (unknown [192.0.2.1]:4711)", POSTFIX, "192.0.2.1 a.example"),
            ("a.example (helo.example [192.0.2.1])", POSTFIX, "192.0.2.1 a.example helo.example"),
            ("a.example (10.0.0.1 [192.0.2.1])", POSTFIX, "192.0.2.1 a.example"),
            ("[10.0.0.1] (unknown [IPv6:2001:db8::1])", POSTFIX, "2001:db8::1 [10.0.0.1]"),
            ("by (unknown [IPv6:::ffff:192.0.2.1])", POSTFIX, "192.0.2.1 by"),
            ("a ([10.0.0.1]) by b with ESMTPA (unknown [192.0.2.1])", POSTFIX, "192.0.2.1 a"),
            ("a (unknown [192.0.2.1]) (Client CN \"(Authenticated sender: a) [10.0.0.1]\")", POSTFIX, "192.0.2.1 a"),
            ("b.example ([192.0.2.1]:4711 helo=a.example)", EXIM, "192.0.2.1 a.example b.example"),
            ("b.example\r\n\t([192.0.2.1] helo=a ident=[10.0.0.1])", EXIM, "192.0.2.1 a b.example"),
            ("b.example ([2001:db8::1])", EXIM, "2001:db8::1 b.example b.example"),
            ("[192.0.2.1] (helo=[10.0.0.1])", EXIM, "192.0.2.1 [10.0.0.1]"),
            ("[192.0.2.1] (port=4711 helo=10.0.0.1)", EXIM, "192.0.2.1 10.0.0.1"),
            ("[192.0.2.1] (port=4711)", EXIM, "192.0.2.1 [192.0.2.1]"),
            ("[192.0.2.1]", EXIM, "192.0.2.1 [192.0.2.1]"),
            ("[192.0.2.1] (helo=a) ([10.0.0.1]) by b with esmtpa (c)", EXIM, "192.0.2.1 a"),
            ("[192.0.2.1] (helo=a) by b with esmtpa id 1; (c)", EXIM, "192.0.2.1 a"),
            ("[192.0.2.1] (helo=a ((()", EXIM, "192.0.2.1 a"),
            ("a.example\r\n (192.0.2.1)", &exchange, "192.0.2.1 a.example"),
            ("[10.0.0.2] (2001:db8::1)", &exchange, "2001:db8::1 [10.0.0.2]"),
            ("b.example (HELO a.example) ([192.0.2.1])", "by mx.example with ESMTP", "192.0.2.1 a.example"),
        ] {
            assert_eq!(read(&[&format!("from {from}\r\n\t{by}"), FORGED]), format!("outside {expected}"), "{from}");
        }
    }

    #[test]
    fn rfc_3848_only_the_protocol_of_the_relay_marks_a_user() {
        let from = "from pc (unknown [192.0.2.1])";
        for (rest, expected) in [
            ("(Authenticated sender: ann) by mx (Postfix) with ESMTPSA id 1", "user 192.0.2.1 pc ann"),
            ("(authenticated bits=0) by mx (8.14.4/8.14.4) with ESMTP id 1", "user 192.0.2.1 pc"),
            ("by mx (8.14.4/8.14.4) with ESMTP (authenticated bits=0) id 1", "outside 192.0.2.1 pc"),
            ("by mx (Postfix) with UTF8SMTPA id 1", "user 192.0.2.1 pc"),
            ("by mx with esmtpsa (TLS1.3) (Exim 4.96) (envelope-from <a@b>) id 1", "user 192.0.2.1 pc"),
            ("by mx with esmtp (Exim 4.96) (envelope-from <\") with esmtpa (\"@b>) id 1", "outside 192.0.2.1 pc"),
            ("by mx (Postfix) with ESMTP id 1 for <\"a ([10.0.0.1]) by b with ESMTPA \"@b>", "outside 192.0.2.1 pc"),
        ] {
            assert_eq!(read(&[&format!("{from} {rest}"), FORGED]), expected, "{rest}");
        }
    }

    #[test]
    fn hops_within_the_organisation_are_followed() {
        let entry = format!("from a.example (unknown [192.0.2.1]) {POSTFIX}");
        let returned = format!("from localhost (localhost [127.0.0.1]) {POSTFIX}");
        let amavis = "from mx.example ([127.0.0.1]) by localhost (mx.example [127.0.0.1]) (amavis) with ESMTP id x";
        let transport = format!("from ex1.corp.example (10.0.0.2) by ex2.corp.example (10.0.0.3) {EXCHANGE}");
        let own = format!("from ex1.corp.example (2001:db8::2) by ex1.corp.example (2001:db8::2) {EXCHANGE}");
        let front = |from| format!("from {from} by ex1.corp.example (10.0.0.2) {EXCHANGE} via Frontend Transport");
        for hops in [
            &[&returned, amavis, &entry][..],
            &["by mx.example (Postfix, from userid 110) id 5A", &entry],
            &["by mx.example (Mail service, from userid 110) id 5A", &entry],
            &["from spamd by mx.example with spam-scanned (Exim 4.96) id 1", &entry],
            &[&transport, &front("a.example (192.0.2.1)")],
            &[&own, &front("mx.example (10.0.0.9)"), &entry],
        ] {
            assert_eq!(read(&[hops, &[FORGED]].concat()), "outside 192.0.2.1 a.example", "{hops:?}");
        }
        let mapi = "from ex1.corp.example ([fe80::1]) by ex1.corp.example ([fe80::1%12]) with mapi id 15.02";
        for hops in [
            &[][..],
            &[returned.as_str()],
            &[&own, mapi, FORGED],
            &[&front("printer (10.1.2.3)")],
            &["from root by mx.example with local (Exim 4.96) id 1", FORGED],
        ] {
            assert_eq!(read(hops), "internal", "{hops:?}");
        }
    }

    #[test]
    fn field_that_is_not_understood_is_never_internal() {
        let local = format!("from localhost (localhost [127.0.0.1]) {POSTFIX}");
        for hops in [
            &["from [10.0.0.1] (unknown) by mx.example"][..],
            &["from a.example by mx.example with ESMTP"],
            &["by mx.example with SMTP id 1"],
            &["(qmail 4711 invoked from network)"],
            &[""],
            &["from a (unknown [192.0.2.1]) (b [10.0.0.1]) by mx.example"],
            &[&local, "from somewhere"],
            &["from pc (unknown [10.1.2.3]) by mx.example", FORGED],
            &[local.as_str(); HOPS_MAX + 1],
        ] {
            assert_eq!(read(hops), "unknown", "{hops:?}");
        }
    }
}
