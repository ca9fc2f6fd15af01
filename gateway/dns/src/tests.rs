//! DNS lookups and their failures, with a DNS server in the test.

pub(crate) mod server;
pub(crate) mod signer;

use std::time::Duration;

use hickory_resolver::proto::op::ResponseCode;
use securanet_gateway::model::DomainName;
use server::{Answer, Server};
use signer::Signer;

use super::*;

pub(crate) fn settings(servers: &[&Server]) -> DnsSettings {
    DnsSettings {
        servers: servers.iter().map(|server| server.address()).collect(),
        timeout: Duration::from_millis(400),
        control_names: vec![".".to_owned()],
        ..DnsSettings::default()
    }
}

fn domain(name: &str) -> DomainName {
    DomainName::parse(name).unwrap()
}

async fn with(answers: &[(&str, Answer)]) -> (Server, Dns) {
    let server = Server::start().await;
    server.answers(". SOA", Answer::records(&["SOA a. b. 1 2 3 4 5"]));
    answers.iter().for_each(|(question, answer)| server.answers(question, answer.clone()));
    let dns = Dns::new(&settings(&[&server])).unwrap();
    (server, dns)
}

fn hosts(found: &MailHosts) -> Vec<(u16, &str, Vec<String>)> {
    let addresses = |host: &MailHost| host.addresses.addresses.iter().map(ToString::to_string).collect();
    found.hosts.iter().map(|host| (host.preference, host.name.as_str(), addresses(host))).collect()
}

#[tokio::test]
async fn rfc_5321_5_1_mx_hosts_have_their_addresses() {
    let (_server, dns) = with(&[
        ("example.test MX", Answer::records(&["MX 20 B.example.test.", "MX 10 a.example.test.", "MX 30 gone.test."])),
        ("a.example.test A", Answer::records(&["A 192.0.2.1", "A 192.0.2.2"])),
        ("a.example.test AAAA", Answer::records(&["AAAA 2001:db8::1"])),
        ("b.example.test A", Answer::records(&["A 192.0.2.3"])),
    ])
    .await;
    let found = dns.mail_hosts(&domain("Example.TEST"), false).await.unwrap();
    let in_turn = ["2001:db8::1", "192.0.2.1", "192.0.2.2"].map(str::to_owned).to_vec();
    let second = vec!["192.0.2.3".to_owned()];
    let expected = vec![(10, "a.example.test", in_turn), (20, "b.example.test", second), (30, "gone.test", Vec::new())];
    assert_eq!(hosts(&found), expected);
    assert!(!found.implicit && !found.secure);
}

#[tokio::test]
async fn rfc_5321_5_1_a_domain_without_mx_is_its_own_host() {
    let (_server, dns) = with(&[("example.test A", Answer::records(&["A 192.0.2.1"]))]).await;
    let found = dns.mail_hosts(&domain("example.test"), false).await.unwrap();
    assert_eq!(hosts(&found), vec![(0, "example.test", vec!["192.0.2.1".to_owned()])]);
    assert!(found.implicit);
}

#[tokio::test]
async fn rfc_5891_internationalized_name_is_queried_as_a_labels() {
    let (_server, dns) = with(&[("xn--bcher-kva.test A", Answer::records(&["A 192.0.2.1"]))]).await;
    let found = dns.mail_hosts(&domain("BÜCHER.test"), false).await.unwrap();
    assert_eq!(found.hosts[0].name, "xn--bcher-kva.test");
}

#[tokio::test]
async fn rfc_7505_3_null_mx_means_no_mail() {
    let (_server, dns) = with(&[
        ("null.test MX", Answer::records(&["MX 0 ."])),
        ("null.test A", Answer::records(&["A 192.0.2.1"])),
        ("both.test MX", Answer::records(&["MX 0 .", "MX 10 mx.test."])),
        ("mx.test A", Answer::records(&["A 192.0.2.1"])),
    ])
    .await;
    assert_eq!(dns.mail_hosts(&domain("null.test"), false).await, Err(DnsFailure::NullMx("null.test".to_owned())));
    assert_eq!(dns.mail_hosts(&domain("both.test"), false).await.unwrap().hosts[0].name, "mx.test");
}

#[tokio::test]
async fn negative_answers_and_failures_are_classified() {
    let (_server, dns) = with(&[
        ("gone.test MX", Answer::Code(ResponseCode::NXDomain)),
        ("gone.test A", Answer::Code(ResponseCode::NXDomain)),
        ("dangling.test MX", Answer::records(&["MX 10 gone.test.", "MX 20 192.0.2.1."])),
        ("failing.test MX", Answer::Code(ResponseCode::ServFail)),
        ("refused.test MX", Answer::Code(ResponseCode::Refused)),
        ("silent.test MX", Answer::Silence),
        ("halfway.test MX", Answer::records(&["MX 10 failing.test."])),
        ("failing.test A", Answer::Code(ResponseCode::ServFail)),
        ("failing.test AAAA", Answer::Code(ResponseCode::ServFail)),
        ("broken6.test A", Answer::records(&["A 192.0.2.1"])),
        ("broken6.test AAAA", Answer::Code(ResponseCode::ServFail)),
    ])
    .await;
    let ask = async |name: &str| dns.mail_hosts(&domain(name), false).await;
    assert_eq!(ask("gone.test").await, Err(DnsFailure::NoSuchDomain("gone.test".to_owned())));
    assert_eq!(ask("empty.test").await, Err(DnsFailure::NoMailHost("empty.test".to_owned())));
    assert_eq!(ask("dangling.test").await, Err(DnsFailure::NoMailHost("dangling.test".to_owned())));
    for name in ["failing.test", "refused.test", "silent.test", "halfway.test"] {
        let failure = ask(name).await.unwrap_err();
        assert!(matches!(failure, DnsFailure::Temporary { .. }), "{name}: {failure}");
    }
    // Some servers fail for AAAA only. Mail must still be delivered.
    assert_eq!(ask("broken6.test").await.unwrap().hosts.len(), 1);
}

#[tokio::test]
async fn unresponsive_resolver_is_local_error() {
    let server = Server::start().await;
    server.is_dead();
    let dns = Dns::new(&settings(&[&server])).unwrap();
    let failure = dns.mail_hosts(&domain("example.test"), false).await.unwrap_err();
    assert!(matches!(failure, DnsFailure::ResolverUnavailable(_)), "{failure}");
    // The failure is not cached.
    server.lives();
    server.answers("example.test A", Answer::records(&["A 192.0.2.1"]));
    assert!(dns.mail_hosts(&domain("example.test"), false).await.is_ok());
}

#[tokio::test]
async fn resolver_with_servfail_or_refused_for_all_names_is_local_error() {
    for code in [ResponseCode::ServFail, ResponseCode::Refused] {
        let server = Server::start().await;
        for question in [". SOA", "example.test MX"] {
            server.answers(question, Answer::Code(code));
        }
        let dns = Dns::new(&settings(&[&server])).unwrap();
        let failure = dns.mail_hosts(&domain("example.test"), false).await.unwrap_err();
        assert!(matches!(failure, DnsFailure::ResolverUnavailable(_)), "{code}: {failure}");
    }
}

#[tokio::test]
async fn failure_from_server_with_few_zones_is_not_local() {
    let server = Server::start().await;
    server.answers(". SOA", Answer::Code(ResponseCode::Refused));
    server.answers("example.test MX", Answer::Code(ResponseCode::ServFail));
    let dns = Dns::new(&settings(&[&server])).unwrap();
    let failure = dns.mail_hosts(&domain("example.test"), false).await.unwrap_err();
    assert!(matches!(failure, DnsFailure::Temporary { .. }), "{failure}");
}

#[tokio::test]
async fn second_server_is_queried_if_the_first_fails() {
    let (dead, broken, good) = (Server::start().await, Server::start().await, Server::start().await);
    dead.is_dead();
    broken.answers("example.test A", Answer::Code(ResponseCode::ServFail));
    broken.answers("example.test AAAA", Answer::Code(ResponseCode::ServFail));
    good.answers("example.test A", Answer::records(&["A 192.0.2.1"]));
    for first in [&dead, &broken] {
        let dns = Dns::new(&settings(&[first, &good])).unwrap();
        assert_eq!(dns.addresses("example.test").await, Ok(vec!["192.0.2.1".parse().unwrap()]));
    }
}

#[tokio::test]
async fn rfc_1035_4_2_1_truncated_answer_is_queried_again_over_tcp() {
    let (server, dns) = with(&[("example.test A", Answer::records(&["A 192.0.2.1"]))]).await;
    server.truncates_udp();
    assert_eq!(dns.addresses("example.test").await, Ok(vec!["192.0.2.1".parse().unwrap()]));
}

#[tokio::test]
async fn fresh_query_ignores_only_cached_negative_answers() {
    let (server, dns) = with(&[
        ("new.test MX", Answer::Code(ResponseCode::NXDomain)),
        ("old.test MX", Answer::records(&["MX 10 mx.test."])),
        ("mx.test A", Answer::records(&["A 192.0.2.1"])),
    ])
    .await;
    for _ in 0..3 {
        assert!(dns.mail_hosts(&domain("new.test"), false).await.is_err());
        assert!(dns.mail_hosts(&domain("old.test"), true).await.is_ok());
    }
    assert_eq!((server.asked("new.test MX"), server.asked("old.test MX")), (1, 1));
    server.answers("new.test MX", Answer::records(&["MX 10 mx.test."]));
    assert!(dns.mail_hosts(&domain("new.test"), false).await.is_err(), "remembered");
    assert!(dns.mail_hosts(&domain("new.test"), true).await.is_ok(), "queried again");
    assert!(dns.mail_hosts(&domain("new.test"), false).await.is_ok(), "the new answer is cached");
    assert_eq!(server.asked("new.test MX"), 2);
}

#[tokio::test]
async fn rfc_9520_3_2_failure_is_cached_briefly() {
    let (server, dns) = with(&[("failing.test MX", Answer::Code(ResponseCode::ServFail))]).await;
    let first = dns.mail_hosts(&domain("failing.test"), false).await;
    let asked = server.asked("failing.test MX");
    assert_eq!(dns.mail_hosts(&domain("failing.test"), false).await, first);
    assert_eq!(server.asked("failing.test MX"), asked, "the failure is cached");
    assert_eq!(dns.mail_hosts(&domain("failing.test"), true).await, first);
    assert!(server.asked("failing.test MX") > asked);
}

#[tokio::test]
async fn aliases_of_mail_hosts_are_followed() {
    let (_server, dns) = with(&[
        ("example.test MX", Answer::records(&["MX 10 alias.test."])),
        ("alias.test A", Answer::records(&["CNAME real.test.", "real.test. A 192.0.2.1"])),
        ("alias.test AAAA", Answer::records(&["CNAME real.test."])),
        ("real.test A", Answer::records(&["A 192.0.2.1"])),
    ])
    .await;
    let found = dns.mail_hosts(&domain("example.test"), false).await.unwrap();
    assert_eq!(found.hosts[0].addresses.canonical, "real.test");
}

#[tokio::test]
async fn rfc_7672_2_2_unsigned_tlsa_records_are_ignored() {
    let (_server, dns) = with(&[("_25._tcp.mx.test TLSA", Answer::records(&["TLSA 3 1 1 00ff"]))]).await;
    assert_eq!(dns.tlsa("mx.test", 25).await, Ok(Vec::new()));
    assert_eq!(dns.tlsa("other.test", 25).await, Ok(Vec::new()));
}

#[tokio::test]
async fn strings_of_a_txt_record_are_concatenated() {
    let (_server, dns) = with(&[("_mta-sts.test TXT", Answer::records(&["TXT \"v=STSv1;\" \" id=1\""]))]).await;
    assert_eq!(dns.texts("_mta-sts.test").await, Ok(vec![b"v=STSv1; id=1".to_vec()]));
}

#[tokio::test]
async fn rfc_4035_5_signed_answer_is_secure_and_forged_one_fails_temporarily() {
    let server = Server::start().await;
    let (signer, anchor) = Signer::new();
    server.signs(signer);
    for (question, answer) in [
        ("signed.test MX", Answer::records(&["MX 10 mx.signed.test."])),
        ("mx.signed.test A", Answer::records(&["A 192.0.2.1"])),
        ("_25._tcp.mx.signed.test TLSA", Answer::records(&["TLSA 3 1 1 00ff"])),
        ("implicit.test A", Answer::records(&["A 192.0.2.1"])),
        ("forged.test MX", Answer::forged(&["MX 10 mx.signed.test."])),
        ("half.test MX", Answer::records(&["MX 10 mx.unsigned.test."])),
        ("unsigned.test NS", Answer::records(&["NS ns.unsigned.test."])),
        ("unsigned.test MX", Answer::records(&["MX 10 mx.signed.test."])),
        ("mx.unsigned.test A", Answer::records(&["A 192.0.2.1"])),
        ("_25._tcp.mx.unsigned.test TLSA", Answer::records(&["TLSA 3 1 1 00ff"])),
    ] {
        server.answers(question, answer);
    }
    let trust_anchor = Some(anchor.path().to_owned());
    let settings = DnsSettings { dnssec: true, trust_anchor, timeout: Duration::from_secs(2), ..settings(&[&server]) };
    let dns = Dns::new(&settings).unwrap();
    let ask = async |name: &str| {
        let found = dns.mail_hosts(&domain(name), false).await?;
        Ok((found.secure, found.hosts[0].addresses.secure))
    };
    assert_eq!(ask("signed.test").await, Ok((true, true)));
    assert_eq!(ask("implicit.test").await, Ok((true, true)));
    assert_eq!(ask("half.test").await, Ok((true, false)));
    assert_eq!(ask("unsigned.test").await, Ok((false, true)));
    let forged: Result<_, DnsFailure> = ask("forged.test").await;
    assert!(matches!(forged, Err(DnsFailure::Temporary { .. })), "{forged:?}");
    assert_eq!(dns.tlsa("mx.signed.test", 25).await.unwrap().len(), 1);
    assert_eq!(dns.tlsa("mx.unsigned.test", 25).await, Ok(Vec::new()));
}

#[test]
fn invalid_trust_anchor_error_names_the_file() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let settings = DnsSettings {
        servers: vec!["127.0.0.1:1".parse().unwrap()],
        dnssec: true,
        trust_anchor: Some(file.path().to_owned()),
        ..DnsSettings::default()
    };
    let error = Dns::new(&settings).err().unwrap().to_string();
    assert!(error.contains(&*file.path().to_string_lossy()), "{error}");
}
