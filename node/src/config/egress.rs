//! Reads `delivery.egress_addresses` and `delivery.egress_spf_includes`, also as they are copied from an SPF record.

use std::net::IpAddr;

use ipnet::IpNet;

use super::{check::InvalidValue, delivery::Delivery};

/// Addresses and networks. Their SPF record then has at most 3 KB.
const ADDRESSES_MAX: usize = 64;
/// RFC 7208 4.6.4 allows ten lookups, and `mx` needs one.
const INCLUDES_MAX: usize = 9;
/// Shortest prefixes. A wider network is a mistake that would let strangers send for the domain.
const IPV4_PREFIX_MIN: u8 = 16;
const IPV6_PREFIX_MIN: u8 = 32;

/// An address or a network; the error is the problem.
pub(crate) fn network(text: &str) -> Result<IpNet, String> {
    let lower = text.trim().to_ascii_lowercase();
    let bare = lower.strip_prefix("ip4:").or_else(|| lower.strip_prefix("ip6:")).unwrap_or(&lower);
    let single = bare.parse::<IpAddr>().map(|address| IpNet::from(address.to_canonical()));
    let network = single.or_else(|_| bare.parse()).map_err(|_| format!("{text:?} is not an IP address or network"))?;
    let network = network.trunc();
    let prefix_min = if network.addr().is_ipv4() { IPV4_PREFIX_MIN } else { IPV6_PREFIX_MIN };
    if network.prefix_len() < prefix_min {
        return Err(format!("{text:?} is wider than /{prefix_min}"));
    }
    if network.addr().is_unspecified() || network.addr().is_multicast() {
        return Err(format!("{text:?} is not the address of a host"));
    }
    Ok(network)
}

/// The name of an SPF record, which unlike a host name may have underscores; the error is the problem.
pub(crate) fn include(text: &str) -> Result<String, String> {
    let lower = text.trim().to_ascii_lowercase();
    let name = lower.strip_prefix("include:").unwrap_or(&lower);
    let name = name.strip_suffix('.').unwrap_or(name);
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let is_name = name.len() <= 253 && name.contains('.') && name.split('.').all(is_label);
    if is_name && name.parse::<IpAddr>().is_err() {
        Ok(name.to_owned())
    } else {
        Err(format!("{text:?} is not the name of an SPF record"))
    }
}

/// Returns the first invalid value, with its key below `delivery`.
pub(super) fn check(settings: &Delivery) -> Result<(), InvalidValue> {
    let remedy = "give the addresses that other servers see, such as \"192.0.2.10\" or \"198.51.100.0/29\"";
    check_list("egress_addresses", &settings.egress_addresses, ADDRESSES_MAX, network, remedy)?;
    let remedy = "give the names that the provider of the smarthost publishes, such as \"spf.example.com\"";
    check_list("egress_spf_includes", &settings.egress_spf_includes, INCLUDES_MAX, include, remedy)
}

fn check_list<T>(
    key: &str,
    items: &[String],
    items_max: usize,
    parse: fn(&str) -> Result<T, String>,
    remedy: &str,
) -> Result<(), InvalidValue> {
    if items.len() > items_max {
        let problem = format!("has {} entries", items.len());
        return Err(InvalidValue { key: key.to_owned(), problem, remedy: format!("give at most {items_max}") });
    }
    items.iter().enumerate().try_for_each(|(at, item)| {
        let invalid = |problem| InvalidValue { key: format!("{key}[{at}]"), problem, remedy: remedy.to_owned() };
        parse(item).map(drop).map_err(invalid)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_as_operators_write_them() {
        for (text, expected) in [
            (" 192.0.2.10 ", "192.0.2.10/32"),
            ("IP4:198.51.100.5/29", "198.51.100.0/29"),
            ("ip6:2001:DB8::25", "2001:db8::25/128"),
            ("::ffff:192.0.2.10", "192.0.2.10/32"),
        ] {
            assert_eq!(network(text).map(|network| network.to_string()).as_deref(), Ok(expected));
        }
        assert_eq!(include("Include:_SPF.example.com.").as_deref(), Ok("_spf.example.com"));
    }

    #[test]
    fn value_that_would_break_or_open_the_record_is_refused_with_its_key() {
        let many = vec!["spf.example.com"; INCLUDES_MAX + 1];
        for (text, key, problem) in [
            ("egress_addresses = ['192.0.2.1', 'mail.example.org']", "egress_addresses[1]", "not an IP address"),
            ("egress_addresses = ['0.0.0.0/0']", "egress_addresses[0]", "wider than /16"),
            ("egress_addresses = ['::']", "egress_addresses[0]", "not the address of a host"),
            ("egress_spf_includes = ['a.example +all']", "egress_spf_includes[0]", "not the name"),
            ("egress_spf_includes = ['192.0.2.1']", "egress_spf_includes[0]", "not the name"),
            (&format!("egress_spf_includes = {many:?}"), "egress_spf_includes", "has 10 entries"),
        ] {
            let found = check(&toml::from_str(text).expect("TOML")).expect_err(text);
            assert!(found.key == key && found.problem.contains(problem), "{text}: {found:?}");
        }
    }
}
