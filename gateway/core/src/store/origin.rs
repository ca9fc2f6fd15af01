//! Identifies the client that a message is received from, for its share of the memory for messages in transit.
//!
//! It is a text that appears in the logs of gateways and stores: an authenticated account, or else the client's
//! network. The store enforces the share, because it has the memory, so a client has one share no matter how many
//! gateways it uses. Gateways of older releases send no origin; their store counts all their messages against the
//! gateway.

use std::{
    fmt,
    net::{IpAddr, Ipv6Addr},
    sync::Arc,
};

/// A client identity. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Origin(Arc<str>);

impl Origin {
    /// An unauthenticated client: its IPv4 address, or its IPv6 /64.
    #[must_use]
    pub fn network(peer: IpAddr) -> Self {
        match network_of(peer) {
            IpAddr::V4(v4) => Self(v4.to_string().into()),
            IpAddr::V6(v6) => Self(format!("{v6}/64").into()),
        }
    }

    /// An authenticated account, so that users behind one address have separate shares.
    #[must_use]
    pub fn account(address: &impl fmt::Display) -> Self {
        Self(address.to_string().into())
    }

    /// A gateway that does not name the client.
    #[must_use]
    pub fn gateway(node: &impl fmt::Display) -> Self {
        Self(format!("gateway {node}").into())
    }

    /// The origin in a request of another node.
    #[must_use]
    pub fn named(name: &str) -> Self {
        Self(name.into())
    }

    /// Its name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// What counts as one client: an IPv4 address, or an IPv6 /64, the smallest network that a subscriber gets (RFC 6177).
pub(crate) fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(v4) => IpAddr::V4(v4),
        IpAddr::V6(v6) => IpAddr::V6(Ipv6Addr::from_bits(v6.to_bits() & !u128::from(u64::MAX))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn network_is_ipv4_address_or_ipv6_64() {
        let name = |address: &str| Origin::network(address.parse().unwrap()).to_string();
        assert_eq!(name("192.0.2.1"), "192.0.2.1");
        assert_eq!(name("::ffff:192.0.2.1"), "192.0.2.1");
        assert_eq!(name("2001:db8:0:1::7"), "2001:db8:0:1::/64");
    }
}
