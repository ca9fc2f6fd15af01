//! Lookups of one record type, for the checks of received mail.

use std::net::IpAddr;

use crate::{
    Dns, DnsFailure,
    answer::{Absent, Kind, Value},
    servers,
};

impl Dns {
    /// The records of a name, or why there are none. A name that the DNS cannot express does not exist.
    ///
    /// # Errors
    /// [`DnsFailure::Temporary`], [`DnsFailure::ResolverUnavailable`].
    pub async fn records(&self, name: &str, kind: Kind) -> Result<Result<Vec<Value>, Absent>, DnsFailure> {
        match self.cached_records(name, kind) {
            Some(known) => Ok(known),
            None => Ok(self.ask(name, kind, false).await?.map(|records| records.values.clone())),
        }
    }

    /// The same, if it needs no query.
    #[must_use]
    pub fn cached_records(&self, name: &str, kind: Kind) -> Option<Result<Vec<Value>, Absent>> {
        let known = self.inner.memory.get(&name.to_ascii_lowercase(), kind, true);
        let known = known.or_else(|| servers::absolute(name).is_none().then_some(Err(Absent::NoSuchName)))?;
        Some(known.map(|records| records.values.clone()))
    }
}

/// The parts of an address in the DNS, most significant first: decimal bytes, or hexadecimal digits.
#[must_use]
pub fn address_labels(address: IpAddr) -> Vec<String> {
    match address {
        IpAddr::V4(address) => address.octets().iter().map(u8::to_string).collect(),
        IpAddr::V6(address) => format!("{:032x}", address.to_bits()).chars().map(String::from).collect(),
    }
}

/// The name of an address's PTR records (RFC 1035 3.5, RFC 3596 2.5).
#[must_use]
pub fn reverse_name(address: IpAddr) -> String {
    let mut labels = address_labels(address);
    labels.reverse();
    format!("{}.{}.arpa", labels.join("."), if address.is_ipv4() { "in-addr" } else { "ip6" })
}
