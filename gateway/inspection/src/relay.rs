//! Finds the client of one of our own relays in the `Received` field that the relay has added.

use std::net::IpAddr;

use mail_auth::AuthenticatedMessage;

/// The client's address and name, unless it is in a private network. Only the first field is read: the sender may have
/// written the others.
pub(crate) fn client(header: &[u8]) -> Option<(IpAddr, String)> {
    let fields = AuthenticatedMessage::parse(header)?.headers;
    let (_, value) = fields.into_iter().find(|(name, _)| name.trim_ascii().eq_ignore_ascii_case(b"received"))?;
    let value = String::from_utf8_lossy(value).to_ascii_lowercase();
    let (name, rest) = value.trim_start().strip_prefix("from ")?.trim_start().split_once(char::is_whitespace)?;
    let comment = rest.trim_start().strip_prefix('(').and_then(|rest| rest.split(')').next()).unwrap_or_default();
    // Postfix: `from HELO (HOST [ADDRESS])`. Exchange: `from HELO (ADDRESS)`. Exim: `from HOST ([ADDRESS] helo=HELO)`,
    // or `from [ADDRESS] (helo=HELO)`.
    let helo = comment.split_whitespace().find_map(|word| word.strip_prefix("helo="));
    let words = comment.split_whitespace().take_while(|word| !word.starts_with("helo"));
    let address = words.chain(helo.map(|_| name)).find_map(address_in)?.to_canonical();
    is_public(address).then(|| (address, helo.unwrap_or(name).to_owned()))
}

fn address_in(word: &str) -> Option<IpAddr> {
    let literal = word.strip_prefix('[').and_then(|rest| rest.split(']').next()).unwrap_or(word);
    literal.trim_start_matches("ipv6:").parse().ok()
}

pub(crate) const fn is_public(address: IpAddr) -> bool {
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

    #[test]
    fn address_is_the_one_that_the_relay_saw() {
        for (from, expected) in [
            ("A.example (b.example [192.0.2.1])", "192.0.2.1 a.example"),
            ("[192.0.2.9] (unknown [IPv6:2001:db8::1])", "2001:db8::1 [192.0.2.9]"),
            ("a.example\r\n (192.0.2.1)", "192.0.2.1 a.example"),
            ("b.example ([192.0.2.1]:4711 helo=a.example)", "192.0.2.1 a.example"),
            ("[192.0.2.1] (helo=[192.0.2.9])", "192.0.2.1 [192.0.2.9]"),
            ("[192.0.2.9] (unknown)", ""),
            ("pc.corp.example (10.1.2.3)", ""),
        ] {
            let header = format!("X: y\r\nReceived: from {from} by relay\r\nReceived: from c (192.0.2.9) by d\r\n\r\n");
            let found = client(header.as_bytes()).map(|(address, name)| format!("{address} {name}"));
            assert_eq!(found.unwrap_or_default(), expected, "{from}");
        }
    }
}
