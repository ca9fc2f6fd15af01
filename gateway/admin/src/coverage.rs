//! Detects relay grants that together cover most of the Internet.
//!
//! The directory refuses a single grant for a whole address family. Grants for `0.0.0.0/1` and `128.0.0.0/1` would have
//! the same effect. So the union of the networks of all grants is compared with the unicast address space, and refused
//! above three fifths of it. That is far above what any organisation has (a network larger than a `/8` causes a
//! warning), and no single IPv4 network except `0.0.0.0/0` reaches it, so a grant that is valid by itself stays valid.

use std::{
    net::{IpAddr, Ipv6Addr},
    ops::RangeInclusive,
};

use securanet_gateway::model::sending::{Network, RelayGrant};

/// IPv4 unicast address space.
const IPV4: [&str; 3] = ["0.0.0.0/1", "128.0.0.0/2", "192.0.0.0/3"];
/// IPv6 address space that IANA has allocated to the regional registries. `2000::/3` is a thousand times larger;
/// compared with it, all addresses in use today would look like a small share.
const IPV6: [&str; 9] = [
    "2001::/16",
    "2400::/12",
    "2410::/12",
    "2600::/12",
    "2630::/12",
    "2800::/12",
    "2a00::/12",
    "2a10::/12",
    "2c00::/12",
];

/// Largest permitted share, as numerator and denominator.
const SHARE_MAX: (u128, u128) = (3, 5);

/// The address family of which the grants cover more than [`SHARE_MAX`], if any.
pub(crate) fn nearly_covered_family(grants: &[RelayGrant]) -> Option<&'static str> {
    let networks = || grants.iter().flat_map(|grant| &grant.networks).map(Network::to_canonical);
    let ranges = |ipv4: bool| merged(networks().filter(|network| network.is_ipv4() == ipv4).map(range).collect());
    [("IPv4", &IPV4[..], ranges(true)), ("IPv6", &IPV6[..], ranges(false))]
        .into_iter()
        .find(|(_, hosts, covered)| is_nearly_all(hosts, covered))
        .map(|(family, ..)| family)
}

fn is_nearly_all(hosts: &[&str], covered: &[RangeInclusive<u128>]) -> bool {
    let hosts: Vec<RangeInclusive<u128>> = hosts.iter().filter_map(|network| network.parse().ok()).map(range).collect();
    let size = |range: &RangeInclusive<u128>| range.end() - range.start() + 1;
    let total: u128 = hosts.iter().map(size).sum();
    let common = |one: &RangeInclusive<u128>, other: &RangeInclusive<u128>| {
        let first = one.start().max(other.start());
        let last = one.end().min(other.end());
        if first <= last { last - first + 1 } else { 0 }
    };
    let inside: u128 = hosts.iter().flat_map(|host| covered.iter().map(move |range| common(host, range))).sum();
    // No overflow: both are less than 2 to the 120th.
    inside * SHARE_MAX.1 > total * SHARE_MAX.0
}

fn range(network: Network) -> RangeInclusive<u128> {
    let (first, bits) = match network.address() {
        IpAddr::V4(first) => (u128::from(first.to_bits()), 32),
        IpAddr::V6(first) => (Ipv6Addr::to_bits(first), 128),
    };
    let hosts = bits - u32::from(network.prefix());
    first..=first | 1_u128.checked_shl(hosts).map_or(u128::MAX, |size| size - 1)
}

/// Merges ranges into disjoint ones.
fn merged(mut ranges: Vec<RangeInclusive<u128>>) -> Vec<RangeInclusive<u128>> {
    ranges.sort_by_key(|range| *range.start());
    let mut merged: Vec<RangeInclusive<u128>> = Vec::new();
    for range in ranges {
        match merged.last_mut() {
            Some(last) if range.start() <= last.end() => *last = *last.start()..=*last.end().max(range.end()),
            _ => merged.push(range),
        }
    }
    merged
}

#[cfg(test)]
mod tests {
    use super::*;
    use securanet_gateway::model::sending::RelayRecipients;

    /// One grant for each network.
    fn covered(networks: &[&str]) -> Option<&'static str> {
        let grant = |network: &&str| RelayGrant {
            name: "printers".to_owned(),
            networks: vec![network.parse().unwrap()],
            certificates: Vec::new(),
            senders: Vec::new(),
            recipients: RelayRecipients::Anybody,
            recipients_per_hour: 1,
        };
        nearly_covered_family(&networks.iter().map(grant).collect::<Vec<_>>())
    }

    #[test]
    fn grants_covering_most_of_a_family_are_detected() {
        for (networks, family) in [
            (&["0.0.0.0/0"][..], Some("IPv4")),
            (&["0.0.0.0/1", "128.0.0.0/1"], Some("IPv4")),
            (&["128.0.0.0/1", "0.0.0.0/2", "64.0.0.0/2"], Some("IPv4")),
            (&["0.0.0.0/1", "128.0.0.0/2"], Some("IPv4")),
            (&["::ffff:0.0.0.0/97", "::ffff:128.0.0.0/97"], Some("IPv4")),
            (&["::ffff:0.0.0.0/96"], Some("IPv4")),
            (&["0.0.0.0/1", "::ffff:128.0.0.0/97"], Some("IPv4")),
            (&["::/0"], Some("IPv6")),
            (&["::/1", "8000::/1"], Some("IPv6")),
            (&["2000::/3"], Some("IPv6")),
            (&["2000::/4"], Some("IPv6")),
            (&["2400::/6", "2800::/5"], Some("IPv6")),
            (&["2400::/12", "2600::/12", "2800::/12", "2a00::/12", "2c00::/12"], Some("IPv6")),
            (&[], None),
            (&["0.0.0.0/1"], None),
            (&["128.0.0.0/1"], None),
            (&["0.0.0.0/1", "10.0.0.0/8", "0.0.0.0/1"], None),
            (&["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7", "2001:db8::/32"], None),
            (&["0.0.0.0/1", "2a00::/12"], None),
            (&["224.0.0.0/3"], None),
            (&["2600::/12", "2630::/12"], None),
            (&["8000::/1"], None),
        ] {
            assert_eq!(covered(networks), family, "{networks:?}");
        }
    }
}
