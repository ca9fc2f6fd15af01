//! Permissions to send as other addresses, and devices that may relay without login.
//!
//! By default nothing is allowed: an account sends as its own addresses, and only authenticated sessions send to
//! external recipients. Each grant is one named exception.

use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    str::FromStr,
};

use serde::{Deserialize, Serialize};

use crate::{AccountId, Address, DomainName};

/// The local part that stands for every address of a domain, in grants.
pub const ANY_LOCAL_PART: &str = "*";
/// Number of grants of one account.
pub const GRANTS_PER_ACCOUNT_MAX: usize = 100;
/// Number of relay grants of a cluster.
pub const RELAYS_MAX: usize = 100;
/// Number of networks, certificates, senders and recipient domains of one relay grant, each.
pub const RELAY_ENTRIES_MAX: usize = 100;

/// How an account may use an address that is not its own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum GrantKind {
    /// As if the address were its own.
    SendAs,
    /// On its behalf: a Sender field names the account (RFC 5322 3.6.2).
    OnBehalf,
}

/// Permission of an account to send as a local address, or as any address of a local domain.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Grant {
    /// The account.
    pub account: AccountId,
    /// The sender address; the local part [`ANY_LOCAL_PART`] stands for every address of the domain.
    pub address: Address,
    /// How the account may use it.
    pub kind: GrantKind,
}

/// Permission of an account to send as a certain address.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SenderPermission {
    /// The address belongs to the account alone, or to a list that it owns.
    Own,
    /// A grant allows it.
    SendAs,
    /// A grant allows it, with a Sender field that names the account.
    OnBehalf,
    /// Not allowed.
    Refused,
}

/// Recipients to which a device may send.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RelayRecipients {
    /// Any recipient.
    Anybody,
    /// Local domains and these; at most [`RELAY_ENTRIES_MAX`].
    Domains(Vec<DomainName>),
}

/// Devices without login (printers, monitoring) may submit mail from these networks, or with these certificates.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RelayGrant {
    /// The operator's name for it: 1 to 64 letters, digits, `-`, `_`, `.`.
    pub name: String,
    /// Networks of the devices; at most [`RELAY_ENTRIES_MAX`]. There is at least one network or certificate.
    pub networks: Vec<Network>,
    /// TLS client certificates that are accepted from any network; at most [`RELAY_ENTRIES_MAX`].
    pub certificates: Vec<CertificateDigest>,
    /// Allowed addresses in envelope and From, in local domains; the local part [`ANY_LOCAL_PART`] stands for every
    /// address of the domain; 1 to [`RELAY_ENTRIES_MAX`].
    pub senders: Vec<Address>,
    /// Allowed recipients.
    pub recipients: RelayRecipients,
    /// Recipients per hour, for all devices of the grant together; at least 1.
    pub recipients_per_hour: u32,
}

impl Grant {
    /// Whether the grant includes an address.
    #[must_use]
    pub fn covers(&self, address: &Address) -> bool {
        matches_pattern(&self.address, address)
    }
}

impl RelayGrant {
    /// Whether the grant applies to a client with this IP address and this verified TLS certificate.
    #[must_use]
    pub fn is_from(&self, peer: IpAddr, certificate: Option<&CertificateDigest>) -> bool {
        let by_network = self.networks.iter().any(|network| network.contains(peer));
        by_network || certificate.is_some_and(|certificate| self.certificates.contains(certificate))
    }

    /// Whether its devices may send as this address.
    #[must_use]
    pub fn may_send_as(&self, address: &Address) -> bool {
        self.senders.iter().any(|sender| matches_pattern(sender, address))
    }

    /// Whether its devices may send to an external domain.
    #[must_use]
    pub fn may_send_to(&self, domain: &DomainName) -> bool {
        match &self.recipients {
            RelayRecipients::Anybody => true,
            RelayRecipients::Domains(domains) => domains.contains(domain),
        }
    }

    /// Whether its devices may send to address literals, which a list of domains never includes.
    #[must_use]
    pub const fn may_send_to_literals(&self) -> bool {
        matches!(self.recipients, RelayRecipients::Anybody)
    }
}

fn matches_pattern(pattern: &Address, address: &Address) -> bool {
    pattern == address || pattern.local() == ANY_LOCAL_PART && pattern.domain() == address.domain()
}

/// SHA-256 of a certificate's DER, written like the output of `openssl x509 -fingerprint -sha256`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct CertificateDigest(pub [u8; 32]);

/// Reason why a text is not a certificate's digest.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not the SHA-256 of a certificate: give the 64 hexadecimal digits that \
     `openssl x509 -in FILE -noout -fingerprint -sha256` prints, with or without colons"
)]
pub struct CertificateDigestError(String);

impl FromStr for CertificateDigest {
    type Err = CertificateDigestError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let bad = || CertificateDigestError(text.chars().take(128).collect());
        let digit = |byte: u8| char::from(byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok());
        let digits: Option<Vec<u8>> = text.bytes().filter(|&byte| byte != b':').map(digit).collect();
        let bytes: Vec<u8> = digits
            .filter(|digits| digits.len() == 64)
            .map(|digits| digits.chunks_exact(2).map(|pair| pair[0] << 4 | pair[1]).collect())
            .ok_or_else(bad)?;
        bytes.try_into().map(Self).map_err(|_| bad())
    }
}

impl fmt::Display for CertificateDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, byte) in self.0.iter().enumerate() {
            let colon = if at == 0 { "" } else { ":" };
            write!(f, "{colon}{byte:02X}")?;
        }
        Ok(())
    }
}

/// A network in CIDR notation (RFC 4632); a single address has the full prefix length.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Network {
    address: IpAddr,
    prefix: u8,
}

/// Reason why a text is not a network.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a network such as 192.0.2.0/24, 2001:db8::/32 or 192.0.2.7")]
pub struct NetworkError(String);

impl Network {
    /// The network around an address, with one prefix length for IPv4 and one for IPv6.
    #[must_use]
    pub fn around(address: IpAddr, (of_ipv4, of_ipv6): (u8, u8)) -> Self {
        let address = address.to_canonical();
        let prefix = if address.is_ipv4() { of_ipv4.min(32) } else { of_ipv6.min(128) };
        Self { address: mask(address, prefix), prefix }
    }

    /// Whether it contains all of another network.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        self.prefix <= other.prefix && self.contains(other.address)
    }

    /// Whether it contains the address. An IPv4 address mapped into IPv6 counts as the IPv4 address.
    #[must_use]
    pub fn contains(&self, address: IpAddr) -> bool {
        mask(address.to_canonical(), self.prefix) == self.address && same_family(self.address, address.to_canonical())
    }

    /// Its first address.
    #[must_use]
    pub const fn address(&self) -> IpAddr {
        self.address
    }

    /// The prefix length.
    #[must_use]
    pub const fn prefix(&self) -> u8 {
        self.prefix
    }

    /// Whether it is an IPv4 network.
    #[must_use]
    pub const fn is_ipv4(&self) -> bool {
        self.address.is_ipv4()
    }

    /// Converts a network of IPv4 addresses mapped into IPv6 to the IPv4 network, because in the mapped form it
    /// contains no address ([`Self::contains`]). Parsing does not convert, because existing logs contain the mapped
    /// form.
    #[must_use]
    pub fn to_canonical(&self) -> Self {
        match (self.address.to_canonical(), self.prefix.checked_sub(96)) {
            (address @ IpAddr::V4(_), Some(prefix)) if !self.is_ipv4() => Self { address, prefix },
            _ => *self,
        }
    }

    /// Whether it contains every address of its family.
    #[must_use]
    pub const fn is_everything(&self) -> bool {
        self.prefix == 0
    }

    /// Whether it is wider than one organisation's network: more than a /8 of IPv4 or a /16 of IPv6.
    #[must_use]
    pub const fn is_vast(&self) -> bool {
        self.prefix < if self.address.is_ipv4() { 8 } else { 16 }
    }
}

const fn same_family(one: IpAddr, other: IpAddr) -> bool {
    one.is_ipv4() == other.is_ipv4()
}

fn mask(address: IpAddr, prefix: u8) -> IpAddr {
    match address {
        IpAddr::V4(v4) => {
            let bits = u32::MAX.checked_shl(32_u32.saturating_sub(u32::from(prefix))).unwrap_or(0);
            IpAddr::V4(Ipv4Addr::from_bits(v4.to_bits() & bits))
        }
        IpAddr::V6(v6) => {
            let bits = u128::MAX.checked_shl(128_u32.saturating_sub(u32::from(prefix))).unwrap_or(0);
            IpAddr::V6(Ipv6Addr::from_bits(v6.to_bits() & bits))
        }
    }
}

impl FromStr for Network {
    type Err = NetworkError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let bad = || NetworkError(text.chars().take(64).collect());
        let (host, prefix) = match text.split_once('/') {
            Some((host, prefix)) => (host, Some(prefix)),
            None => (text, None),
        };
        let address: IpAddr = host.parse().map_err(|_| bad())?;
        let whole = if address.is_ipv4() { 32 } else { 128 };
        let prefix = prefix.map_or(Ok(whole), |prefix| prefix.parse::<u8>().map_err(|_| bad()))?;
        if prefix > whole {
            return Err(bad());
        }
        Ok(Self { address: mask(address, prefix), prefix })
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix)
    }
}

impl TryFrom<String> for Network {
    type Error = NetworkError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<Network> for String {
    fn from(network: Network) -> Self {
        network.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn network_contains_its_addresses_and_no_others() {
        let network = |text: &str| text.parse::<Network>().unwrap();
        let holds = |text: &str, address: &str| network(text).contains(address.parse().unwrap());
        assert!(holds("192.0.2.77/24", "192.0.2.1") && !holds("192.0.2.0/24", "192.0.3.1"));
        assert!(holds("192.0.2.7", "192.0.2.7") && !holds("192.0.2.7", "192.0.2.8"));
        assert!(holds("192.0.2.0/24", "::ffff:192.0.2.1"), "mapped");
        assert!(holds("2001:db8::/32", "2001:db8:1::1") && !holds("2001:db8::/32", "2001:db9::1"));
        assert!(holds("0.0.0.0/0", "198.51.100.1") && !holds("0.0.0.0/0", "2001:db8::1"));
        assert!(holds("::/0", "2001:db8::1") && !holds("::/0", "192.0.2.1"));
        assert_eq!(network("192.0.2.77/24").to_string(), "192.0.2.0/24");
        for (text, everything, vast) in [
            ("0.0.0.0/0", true, true),
            ("::/0", true, true),
            ("128.0.0.0/1", false, true),
            ("10.0.0.0/7", false, true),
            ("10.0.0.0/8", false, false),
            ("2000::/15", false, true),
            ("2001::/16", false, false),
        ] {
            assert_eq!((network(text).is_everything(), network(text).is_vast()), (everything, vast), "{text}");
        }
        for bad in ["", "a", "192.0.2.0/33", "192.0.2.0/-1", "2001:db8::/129", "192.0.2.0/"] {
            assert!(bad.parse::<Network>().is_err(), "{bad}");
        }
    }

    #[test]
    fn certificate_digest_is_written_like_openssl_output() {
        let plain = "0a".repeat(31) + "fF";
        let digest: CertificateDigest = plain.parse().unwrap();
        let with_colons = "0A:".repeat(31) + "FF";
        assert_eq!(digest.to_string(), with_colons);
        assert_eq!(with_colons.parse(), Ok(digest));
        for bad in ["", "0a", &plain[..63], &format!("{plain}0"), &plain.replace('f', "g"), &"é".repeat(32)] {
            assert!(bad.parse::<CertificateDigest>().is_err(), "{bad}");
        }
    }

    #[test]
    fn relay_grant_matches_network_or_certificate() {
        let relay = RelayGrant {
            name: "printers".to_owned(),
            networks: vec!["192.0.2.0/24".parse().unwrap()],
            certificates: vec![CertificateDigest([7; 32])],
            senders: Vec::new(),
            recipients: RelayRecipients::Anybody,
            recipients_per_hour: 1,
        };
        let (inside, outside) = ("192.0.2.9".parse().unwrap(), "198.51.100.9".parse().unwrap());
        assert!(relay.is_from(inside, None) && relay.is_from(outside, Some(&CertificateDigest([7; 32]))));
        assert!(!relay.is_from(outside, None) && !relay.is_from(outside, Some(&CertificateDigest([8; 32]))));
    }

    #[test]
    fn grant_covers_one_address_or_a_domain() {
        let address = |text: &str| Address::parse(text).unwrap();
        let grant = |text: &str| Grant { account: AccountId::new(1), address: address(text), kind: GrantKind::SendAs };
        assert!(grant("sales@example.org").covers(&address("SALES@Example.org")));
        assert!(!grant("sales@example.org").covers(&address("ann@example.org")));
        assert!(grant("*@example.org").covers(&address("ann@example.org")));
        assert!(!grant("*@example.org").covers(&address("ann@a.example.org")));
    }
}
