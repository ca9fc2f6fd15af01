//! TLS policies from DNS: selection of hosts, and counting for TLS reports.

mod certificates;

use std::{sync::Arc, time::Duration};

use crate::{
    dns::{Dns, DnsSettings},
    route::{Hop, RouteFailure, Router, TlsDemand},
    test_dns::{
        server::{Answer, Server},
        settings,
        signer::Signer,
    },
    tls::policy::Policies,
    tls_report::Tally,
};

/// A signed DNS zone and a router that uses it.
struct Fixture {
    _server: Server,
    _anchor: tempfile::NamedTempFile,
    router: Router,
    tally: Arc<Tally>,
}

const DANE: &str = "[[routes]]\nname = \"dane\"\nrecipient_domains = [\"*\"]\ntls = \"dane\"";
const VERIFIED: &str = "[[routes]]\nname = \"pkix\"\nrecipient_domains = [\"*\"]\ntls = \"verified\"";

fn good() -> String {
    format!("TLSA 3 1 1 {}", "0".repeat(64))
}

/// PKIX-EE, which is unusable for SMTP.
fn useless() -> String {
    format!("TLSA 1 1 1 {}", "0".repeat(64))
}

impl Fixture {
    /// `mx` is the MX reply for far.test, `tlsa` and `address` are the replies for a.far.test.
    async fn new(routes: &str, mx: Answer, tlsa: Answer, address: Answer) -> Self {
        let server = Server::start().await;
        let (signer, anchor) = Signer::new();
        server.signs(signer);
        for (question, answer) in [
            ("far.test MX", mx),
            ("a.far.test A", address),
            ("b.far.test A", Answer::records(&["A 192.0.2.2"])),
            ("_25._tcp.a.far.test TLSA", tlsa),
            ("unsigned.test NS", Answer::records(&["NS ns.unsigned.test."])),
            ("mx.unsigned.test A", Answer::records(&["A 192.0.2.3"])),
        ] {
            server.answers(question, answer);
        }
        let trust_anchor = Some(anchor.path().to_owned());
        let timeout = Duration::from_secs(2);
        let dns = DnsSettings { dnssec: true, trust_anchor, timeout, ..settings(&[&server]) };
        let tally = Arc::new(Tally::default());
        let policies = Policies::new(true).with_tally(Some(tally.clone()));
        let router = Router::new(toml::from_str(routes).unwrap(), Dns::new(&dns).unwrap(), policies).unwrap();
        Self { _server: server, _anchor: anchor, router, tally }
    }

    /// Lists `policy result host` once for each count.
    fn counted(&self) -> Vec<String> {
        let mut all = Vec::new();
        for policy in self.tally.take().into_iter().flat_map(|counts| counts.policies) {
            assert_eq!(policy.successes, 0);
            for (failure, count) in policy.details {
                let host = failure.host.unwrap_or_default();
                let counted = format!("{} {} {host}", policy.policy.kind.name(), failure.result.name());
                all.extend((0..count).map(|_| counted.trim_end().to_owned()));
            }
        }
        all.sort();
        all
    }
}

fn names(found: &Result<Vec<Hop>, RouteFailure>) -> Vec<&str> {
    found.iter().flatten().map(|hop| hop.name.as_str()).collect()
}

fn records(records: &[&str]) -> Answer {
    Answer::records(records)
}

#[tokio::test]
async fn rfc_8460_4_3_2_1_dane_failure_before_a_session_is_counted() {
    let (both, one) = (["MX 10 a.far.test.", "MX 20 b.far.test."], ["MX 10 a.far.test."]);
    let unsigned = ["MX 10 mx.unsigned.test."];
    let (address, empty) = (["A 192.0.2.1"], [""; 0]);
    type Case<'a> = (&'a str, Answer, Answer, Answer, &'a [&'a str], &'a [&'a str]);
    let cases: Vec<Case<'_>> = vec![
        // Routes, MX, TLSA of a, address of a; remaining hosts, counted failures.
        ("", records(&both), records(&[&good()]), records(&address), &["a.far.test", "b.far.test"], &[]),
        (
            "",
            records(&both),
            Answer::forged(&[&good()]),
            records(&address),
            &["b.far.test"],
            &["tlsa dnssec-invalid a.far.test"],
        ),
        (
            "",
            records(&both),
            records(&[&good()]),
            Answer::forged(&address),
            &["b.far.test"],
            &["tlsa dnssec-invalid a.far.test"],
        ),
        ("", Answer::forged(&both), records(&[&good()]), records(&address), &[], &["tlsa dnssec-invalid"]),
        // Each session will count a failure, because no record is usable.
        ("", records(&one), records(&[&useless()]), records(&address), &["a.far.test"], &[]),
        (
            DANE,
            records(&both),
            records(&[&good()]),
            records(&address),
            &["a.far.test"],
            &["tlsa dane-required b.far.test"],
        ),
        (DANE, records(&one), records(&empty), records(&address), &[], &["tlsa dane-required a.far.test"]),
        (DANE, records(&unsigned), records(&empty), records(&address), &[], &["tlsa dane-required mx.unsigned.test"]),
        (DANE, records(&one), records(&[&useless()]), records(&address), &[], &["tlsa tlsa-invalid a.far.test"]),
        // If a route has a different TLS setting, the destination's policy does not apply.
        (VERIFIED, records(&one), Answer::forged(&[&good()]), records(&address), &["a.far.test"], &[]),
    ];
    for (at, (routes, mx, tlsa, address, left, counted)) in cases.into_iter().enumerate() {
        let fixture = Fixture::new(routes, mx, tlsa, address).await;
        let found = fixture.router.route("far.test", false).await;
        assert_eq!(names(&found), left, "case {at}: {found:?}");
        assert_eq!(fixture.counted(), counted, "case {at}");
    }
}

#[tokio::test]
async fn dane_sessions_required_by_a_route_are_counted() {
    let fixture =
        Fixture::new(DANE, records(&["MX 10 a.far.test."]), records(&[&good()]), records(&["A 192.0.2.1"])).await;
    let found = fixture.router.route("far.test", false).await.unwrap();
    assert!(matches!(&found[0].tls, TlsDemand::Dane { records, .. } if records.len() == 1));
    found[0].tls_subject.as_ref().unwrap().succeeded("a.far.test", (None, None));
    assert_eq!(fixture.tally.take()[0].policies[0].successes, 1);
}

#[tokio::test]
async fn smarthost_without_tls_setting_has_its_own_dane_records() {
    let smart = "[[routes]]\nname = \"smart\"\nhosts = [\"a.far.test\"]";
    let fixture =
        Fixture::new(smart, records(&["MX 10 b.far.test."]), records(&[&good()]), records(&["A 192.0.2.1"])).await;
    let found = fixture.router.route("route:smart", false).await.unwrap();
    assert!(matches!(&found[0].tls, TlsDemand::Dane { names, .. } if names == &["a.far.test"]), "{found:?}");
    found[0].tls_subject.as_ref().unwrap().succeeded("a.far.test", (None, None));
    assert_eq!(fixture.tally.take()[0].domain.as_str(), "a.far.test", "RFC 8460 1.1");
    let found = fixture.router.route_without_policy("route:smart", false).await.unwrap();
    assert_eq!(found[0].tls, TlsDemand::Opportunistic);
}

#[tokio::test]
async fn rfc_8460_3_tls_report_ignores_tls_requirements_of_the_destination() {
    let both = ["MX 10 a.far.test.", "MX 20 b.far.test."];
    for tlsa in [records(&[&good()]), records(&[&useless()]), Answer::forged(&[&good()])] {
        let fixture = Fixture::new("", records(&both), tlsa, records(&["A 192.0.2.1"])).await;
        let found = fixture.router.route_without_policy("far.test", false).await;
        assert_eq!(names(&found), ["a.far.test", "b.far.test"]);
        for hop in found.unwrap() {
            assert_eq!(hop.tls, TlsDemand::Opportunistic);
            assert!(hop.tls_subject.is_none());
        }
        assert_eq!(fixture.counted(), [""; 0]);
    }
    // The TLS setting of a route still applies.
    let fixture = Fixture::new(VERIFIED, records(&both), records(&[&good()]), records(&["A 192.0.2.1"])).await;
    let found = fixture.router.route_without_policy("far.test", false).await.unwrap();
    assert!(found.iter().all(|hop| hop.tls == TlsDemand::Verified(vec![hop.name.clone()])));
}

#[tokio::test]
async fn rfc_8689_2_requiretls_needs_a_confirmed_host_name() {
    let named = "[[routes]]\nname = \"named\"\nrecipient_domains = [\"*\"]\ncertificate_names = [\"x.test\"]";
    let smart = "[[routes]]\nname = \"smart\"\nrecipient_domains = [\"*\"]\nhosts = [\"[192.0.2.7]\"]";
    let cases = [
        ("", "far.test", true, "confirmed by DNSSEC"),
        ("", "unsigned.test", false, "only unsigned DNS"),
        ("", "mx.unsigned.test", true, "the host is the domain itself"),
        (VERIFIED, "unsigned.test", false, "the certificate is for an unconfirmed name"),
        (named, "unsigned.test", true, "configured by the operator"),
        (smart, "unsigned.test", true, "configured by the operator"),
    ];
    for (routes, destination, expected, why) in cases {
        let mx = records(&["MX 10 a.far.test."]);
        let fixture = Fixture::new(routes, mx.clone(), records(&[&good()]), records(&["A 192.0.2.1"])).await;
        fixture._server.answers("unsigned.test MX", mx);
        let found = fixture.router.route(destination, false).await.unwrap();
        assert_eq!(found[0].clone().requiring_tls().is_some(), expected, "{routes} {destination}: {why}");
    }
}
