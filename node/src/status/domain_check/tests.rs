//! The addresses and records that are checked for each kind of egress.

use securanet_delivery::dns::{Kind, Value};

use super::*;

/// TXT records by name. There are no PTR records.
struct Zone(&'static [(&'static str, &'static str)]);

impl Resolver for Zone {
    async fn lookup(&self, name: &str, kind: Kind) -> Result<Vec<Value>, Temporary> {
        let records = self.0.iter().filter(|(owner, _)| kind == Kind::Txt && *owner == name.trim_end_matches('.'));
        Ok(records.map(|(_, text)| Value::Text(text.as_bytes().to_vec())).collect())
    }
}

fn profile(addresses: &[&str], includes: &[&str]) -> GatewayProfile {
    GatewayProfile {
        helo_name: "mail.a.example".to_owned(),
        egress_addresses: addresses.iter().map(ToString::to_string).collect(),
        egress_spf_includes: includes.iter().map(ToString::to_string).collect(),
        smarthost_route: Some("relay".to_owned()),
        ..GatewayProfile::default()
    }
}

/// The findings about SPF and PTR, each with whether it is met.
async fn checked(zone: &Zone, profile: &GatewayProfile) -> Vec<String> {
    let found = findings(zone, "a.example", &[], &Egress::configured(profile).expect("valid")).await;
    let found = found.into_iter().filter(|(subject, _)| !subject.starts_with('D'));
    found.map(|(subject, finding)| format!("{subject} {}", finding == Finding::Met)).collect()
}

#[tokio::test]
async fn each_address_of_a_small_network_is_checked_and_the_ends_of_a_large_one() {
    let zone = Zone(&[("a.example", "v=spf1 ip4:192.0.2.8 ip6:2001:db8::/65 -all")]);
    assert_eq!(
        checked(&zone, &profile(&["2001:db8::/64", "192.0.2.8/31"], &[])).await,
        [
            "SPF 192.0.2.8 true",
            "PTR 192.0.2.8 false",
            "SPF 192.0.2.9 false",
            "PTR 192.0.2.9 false",
            "SPF 2001:db8:: true",
            "SPF 2001:db8::ffff:ffff:ffff:ffff false",
        ]
    );
}

#[tokio::test]
async fn record_of_a_smarthost_must_exist_and_be_included_before_all() {
    const RELAY: (&str, &str) = ("_spf.relay.example", "v=spf1 ip4:198.51.100.1 -all");
    let cases = [
        (Zone(&[("a.example", "V=SPF1 mx +Include:_spf.relay.example. -all"), RELAY]), true),
        (
            Zone(&[
                ("a.example", "v=spf1 redirect=b.example"),
                ("b.example", "v=spf1 include:_spf.relay.example"),
                RELAY,
            ]),
            true,
        ),
        (Zone(&[("a.example", "v=spf1 mx -all include:_spf.relay.example"), RELAY]), false),
        (Zone(&[("a.example", "v=spf1 -include:_spf.relay.example -all"), RELAY]), false),
        (Zone(&[("a.example", "v=spf1 include:_spf.relay.example -all")]), false),
        (Zone(&[("a.example", "v=spf1 include:a.example -all"), RELAY]), false),
        (Zone(&[("a.example", "v=spf1 ip4:192.0.2 include:_spf.relay.example -all"), RELAY]), false),
        (
            Zone(&[
                ("a.example", "v=spf1 include:b.example include:b.example include:_spf.relay.example -all"),
                ("b.example", "v=spf1 include:c.example include:c.example include:c.example include:c.example"),
                ("c.example", "v=spf1 -all"),
                RELAY,
            ]),
            false,
        ),
    ];
    for (zone, is_met) in cases {
        let found = checked(&zone, &profile(&[], &["_spf.relay.example"])).await;
        assert_eq!(found, [format!("SPF include:_spf.relay.example {is_met}")], "{:?}", zone.0);
    }
}

#[tokio::test]
async fn smarthost_with_unknown_addresses_does_not_pass() {
    let unknown = profile(&[], &[]);
    assert!(!needs_assumption(&unknown));
    assert_eq!(checked(&Zone(&[("a.example", "v=spf1 mx -all")]), &unknown).await, ["SPF false"]);
}
