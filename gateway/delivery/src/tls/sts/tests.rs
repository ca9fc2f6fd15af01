//! MTA-STS with a DNS server and a web server in the test.

mod directory;

use std::path::PathBuf;

use rustls::{ServerConfig, pki_types::PrivateKeyDer};
use securanet_gateway::model::DomainName;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::{
    route::{Router, RouterSettings, TlsDemand},
    test_dns::{
        server::{Answer, Server},
        settings,
    },
    tls::policy::Policies,
    tls_report::Tally,
};

const POLICY: &str = "version: STSv1\nmode: enforce\nmx: *.hosts.test\nmax_age: 86400\n";

struct Fixture {
    dns_server: Server,
    dns: Dns,
    sts: Sts,
    /// The authority of the web server's certificate, and the server's port.
    web: (Option<PathBuf>, u16),
    /// The web server's response.
    answer: Arc<parking_lot::Mutex<String>>,
    asked: Arc<std::sync::atomic::AtomicUsize>,
    /// If set, the web server waits for this before it responds.
    hold: Arc<parking_lot::Mutex<Option<Arc<tokio::sync::Notify>>>>,
    _roots: tempfile::NamedTempFile,
}

fn http(policy: &str) -> String {
    let length = policy.len();
    format!("HTTP/1.1 200 OK\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: {length}\r\n\r\n{policy}")
}

async fn fixture(certificate_name: &str) -> Fixture {
    let identity = rcgen::generate_simple_self_signed(vec![certificate_name.to_owned()]).unwrap();
    let roots = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(roots.path(), identity.cert.pem()).unwrap();
    let key = PrivateKeyDer::Pkcs8(identity.signing_key.serialize_der().into());
    let config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![identity.cert.der().clone()], key)
        .unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let answer = Arc::new(parking_lot::Mutex::new(http(POLICY)));
    let asked = Arc::new(std::sync::atomic::AtomicUsize::new(0));
    let hold: Arc<parking_lot::Mutex<Option<Arc<tokio::sync::Notify>>>> = Arc::default();
    let (said, counted, held) = (answer.clone(), asked.clone(), hold.clone());
    tokio::spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            counted.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            let Ok(mut stream) = acceptor.accept(tcp).await else { continue };
            let mut request = [0; 4096];
            let bytes = stream.read(&mut request).await.unwrap();
            let request = String::from_utf8_lossy(&request[..bytes]).into_owned();
            assert!(request.starts_with("GET /.well-known/mta-sts.txt HTTP/1.1\r\nhost: mta-sts.example.test\r\n"));
            let go = held.lock().clone();
            if let Some(go) = go {
                go.notified().await;
            }
            let answer = said.lock().clone();
            let _ = stream.write_all(answer.as_bytes()).await;
            let _ = stream.shutdown().await;
        }
    });
    let dns_server = Server::start().await;
    dns_server.answers("_mta-sts.example.test TXT", Answer::records(&["TXT \"v=STSv1; id=1;\""]));
    dns_server.answers("mta-sts.example.test A", Answer::records(&["A 127.0.0.1"]));
    let dns = Dns::new(&settings(&[&dns_server])).unwrap();
    let memory = Arc::new(ProcessMemory::new(10));
    let sts = Sts::with(Some(roots.path()), memory, port, Duration::from_secs(5)).unwrap();
    let web = (Some(roots.path().to_owned()), port);
    Fixture { dns_server, dns, sts, web, answer, asked, hold, _roots: roots }
}

impl Fixture {
    async fn policy(&self) -> Option<StsPolicy> {
        self.find(true, None).await
    }

    async fn find(&self, may_reach: bool, subject: Option<Subject>) -> Option<StsPolicy> {
        let reach: Reach = Arc::new(move |_| may_reach);
        self.sts.find(&self.dns, "example.test", &reach, subject).await
    }

    /// The policy after all background fetches have ended.
    async fn policy_at_last(&self) -> Option<StsPolicy> {
        self.policy().await;
        self.sts.refetches.ended().await;
        self.policy().await
    }

    fn asked(&self) -> usize {
        self.asked.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// Replaces the stored policies, as after a restart.
    fn restart_with(&mut self, memory: Arc<dyn PolicyMemory>) {
        self.sts = Sts::with(self.web.0.as_deref(), memory, self.web.1, Duration::from_secs(5)).unwrap();
        self.forget_dns();
    }

    /// Removes the policy's record and web server, as an attacker would.
    fn suppress(&mut self) {
        self.dns_server.answers("_mta-sts.example.test TXT", Answer::records(&["TXT \"v=spf1 -all\""]));
        *self.answer.lock() = "HTTP/1.1 500 Oops\r\nContent-Length: 0\r\n\r\n".to_owned();
        self.forget_dns();
    }

    /// Clears the DNS cache.
    fn forget_dns(&mut self) {
        self.dns = Dns::new(&settings(&[&self.dns_server])).unwrap();
    }
}

#[tokio::test]
async fn rfc_8461_3_3_a_policy_is_fetched_once_for_each_id() {
    let mut fixture = fixture("mta-sts.example.test").await;
    for _ in 0..3 {
        assert_eq!(fixture.policy().await, StsPolicy::parse(POLICY.as_bytes()));
    }
    assert_eq!(fixture.asked(), 1);
    let second = POLICY.replace("enforce", "testing");
    *fixture.answer.lock() = http(&second);
    fixture.dns_server.answers("_mta-sts.example.test TXT", Answer::records(&["TXT \"v=STSv1; id=2;\""]));
    fixture.forget_dns();
    assert_eq!(fixture.policy_at_last().await, StsPolicy::parse(second.as_bytes()));
    assert_eq!(fixture.asked(), 2);
}

#[tokio::test]
async fn rfc_8461_3_3_mail_does_not_wait_for_newer_policy() {
    let mut fixture = fixture("mta-sts.example.test").await;
    let first = fixture.policy().await;
    assert!(first.is_some());
    // The policy's host is slow from now on.
    let (held, go) = (fixture.hold.clone(), Arc::new(tokio::sync::Notify::new()));
    *held.lock() = Some(go.clone());
    let second = POLICY.replace("enforce", "testing");
    *fixture.answer.lock() = http(&second);
    fixture.dns_server.answers("_mta-sts.example.test TXT", Answer::records(&["TXT \"v=STSv1; id=2;\""]));
    fixture.forget_dns();
    for _ in 0..3 {
        assert_eq!(fixture.policy().await, first, "the known policy still applies");
    }
    *held.lock() = None;
    go.notify_waiters();
    go.notify_one();
    fixture.sts.refetches.ended().await;
    assert_eq!(fixture.policy().await, StsPolicy::parse(second.as_bytes()));
    assert_eq!(fixture.asked(), 2, "one fetch at a time");
}

#[tokio::test]
async fn rfc_8460_4_3_2_2_policy_fetch_failure_is_counted() {
    use securanet_gateway::model::tls_report::{TlsPolicyKind, TlsResult};
    let gone = "HTTP/1.1 500 Oops\r\nContent-Length: 0\r\n\r\n".to_owned();
    let cases = [
        ("mta-sts.example.test", http(POLICY), true, None),
        ("mta-sts.example.test", gone.clone(), true, Some(TlsResult::StsPolicyFetchError)),
        ("mta-sts.example.test", http(POLICY), false, Some(TlsResult::StsPolicyFetchError)),
        ("mta-sts.example.test", http("not a policy"), true, Some(TlsResult::StsPolicyInvalid)),
        ("www.example.test", http(POLICY), true, Some(TlsResult::StsWebpkiInvalid)),
    ];
    let tally = Arc::new(Tally::default());
    let domain = DomainName::parse("example.test").unwrap();
    let subject = || Some(Subject::new(&tally, &domain, TlsPolicyKind::Sts));
    let results = || -> Vec<_> {
        let policies = tally.take().into_iter().flat_map(|counts| counts.policies);
        policies.flat_map(|policy| policy.details).map(|(failure, count)| (failure.result, count)).collect()
    };
    for (certificate, answer, may_reach, expected) in cases {
        let fixture = fixture(certificate).await;
        answer.clone_into(&mut fixture.answer.lock());
        for _ in 0..2 {
            fixture.find(may_reach, subject()).await;
        }
        let expected: Vec<_> = expected.map(|result| (result, 1)).into_iter().collect();
        assert_eq!(results(), expected, "{certificate} {answer:.40}: counted once, because a failed fetch pauses");
    }
    // Background fetches are counted too.
    let mut fixture = fixture("mta-sts.example.test").await;
    fixture.policy().await;
    *fixture.answer.lock() = gone;
    fixture.dns_server.answers("_mta-sts.example.test TXT", Answer::records(&["TXT \"v=STSv1; id=2;\""]));
    fixture.forget_dns();
    assert!(fixture.find(true, subject()).await.is_some());
    fixture.sts.refetches.ended().await;
    assert_eq!(results(), [(TlsResult::StsPolicyFetchError, 1)]);
}

#[tokio::test]
async fn rfc_8461_5_1_known_policy_applies_without_record_and_server() {
    let mut fixture = fixture("mta-sts.example.test").await;
    let known = fixture.policy().await;
    assert!(known.is_some());
    fixture.dns_server.answers("_mta-sts.example.test TXT", Answer::records(&["TXT \"v=spf1 -all\""]));
    fixture.forget_dns();
    assert_eq!(fixture.policy().await, known);
    fixture.dns_server.answers("_mta-sts.example.test TXT", Answer::records(&["TXT \"v=STSv1; id=2;\""]));
    *fixture.answer.lock() = "HTTP/1.1 500 Oops\r\nContent-Length: 0\r\n\r\n".to_owned();
    fixture.forget_dns();
    assert_eq!(fixture.policy_at_last().await, known);
    fixture.policy_at_last().await;
    assert_eq!(fixture.asked(), 2, "a failed fetch is not repeated at once");
}

#[tokio::test]
async fn rfc_8461_3_3_invalid_response_is_not_a_policy() {
    let wrong_certificate = fixture("www.example.test").await;
    assert_eq!(wrong_certificate.policy().await, None);
    let answers = [
        "HTTP/1.1 301 Moved\r\nLocation: https://mta-sts.example.test/other\r\nContent-Length: 0\r\n\r\n".to_owned(),
        http(POLICY).replace("text/plain", "text/html"),
        http("not a policy"),
        http(&format!("{POLICY}{}", "x: y\n".repeat(20_000))),
        "nonsense\r\n\r\n".to_owned(),
    ];
    for answer in answers {
        let fixture = fixture("mta-sts.example.test").await;
        answer.clone_into(&mut fixture.answer.lock());
        assert_eq!(fixture.policy().await, None, "{answer:.60}");
    }
    let inside = fixture("mta-sts.example.test").await;
    assert_eq!(inside.find(false, None).await, None);
    assert_eq!(inside.asked(), 0, "no connection to a forbidden address");
}

#[tokio::test]
async fn rfc_8461_3_4_policy_of_a_smarthost_is_that_of_its_name() {
    let route = "allowed_networks = [\"127.0.0.0/8\"]\n[[routes]]\nname = \"smart\"\nhosts = [\"example.test:587\"]";
    let verified = TlsDemand::Verified(vec!["example.test".to_owned()]);
    let of_smarthost = POLICY.replace("*.hosts.test", "example.test");
    let cases = [
        (of_smarthost.clone(), "", Some(verified)),
        (of_smarthost.replace("enforce", "testing"), "", Some(TlsDemand::Tested(vec!["example.test".to_owned()]))),
        (of_smarthost.replace("enforce", "none"), "", Some(TlsDemand::Opportunistic)),
        // The policy does not list the smarthost.
        (POLICY.to_owned(), "", None),
        // The TLS setting of the route overrides the policy.
        (POLICY.to_owned(), "tls = \"encrypted\"", Some(TlsDemand::Encrypted)),
    ];
    for (policy, tls, expected) in cases {
        let fixture = fixture("mta-sts.example.test").await;
        *fixture.answer.lock() = http(&policy);
        fixture.dns_server.answers("example.test A", Answer::records(&["A 192.0.2.1"]));
        let policies = Policies::new(false).with_mta_sts(fixture.sts.clone());
        let settings = toml::from_str(&format!("{route}\n{tls}")).unwrap();
        let router = Router::new(settings, fixture.dns.clone(), policies).unwrap();
        let found = router.route("route:smart", false).await;
        assert_eq!(found.as_ref().ok().map(|hops| &hops[0].tls), expected.as_ref(), "{policy} {tls}: {found:?}");
        let ignoring = router.route_without_policy("route:smart", false).await.unwrap();
        let by_route = if tls.is_empty() { TlsDemand::Opportunistic } else { TlsDemand::Encrypted };
        assert_eq!(ignoring[0].tls, by_route, "{policy} {tls}");
    }
}

#[tokio::test]
async fn rfc_8461_5_enforced_policy_requires_listed_hosts_and_valid_certificates() {
    let fixture = fixture("mta-sts.example.test").await;
    let answer = |question: &str, records: &[&str]| fixture.dns_server.answers(question, Answer::records(records));
    answer("example.test MX", &["MX 10 a.hosts.test.", "MX 20 attacker.test."]);
    answer("a.hosts.test A", &["A 192.0.2.1"]);
    answer("attacker.test A", &["A 192.0.2.2"]);
    let allowed =
        RouterSettings { allowed_networks: vec!["127.0.0.0/8".parse().unwrap()], ..RouterSettings::default() };
    let policies = Policies::new(false).with_mta_sts(fixture.sts.clone());
    let router = Router::new(allowed, fixture.dns.clone(), policies).unwrap();
    let hops = router.route("example.test", false).await.unwrap();
    assert_eq!(hops.len(), 1);
    assert_eq!(hops[0].tls, TlsDemand::Verified(vec!["a.hosts.test".to_owned()]));
    assert_eq!(hops[0].tls_reason.as_deref(), Some("MTA-STS"));
    assert!(hops[0].clone().requiring_tls().is_some(), "the policy confirms the name (RFC 8689 2)");
    let of_report = router.route_without_policy("example.test", false).await.unwrap();
    let of_report: Vec<_> = of_report.iter().map(|hop| (hop.name.as_str(), &hop.tls)).collect();
    let plain = &TlsDemand::Opportunistic;
    assert_eq!(of_report, [("a.hosts.test", plain), ("attacker.test", plain)], "RFC 8460 3");
    answer("example.test MX", &["MX 20 attacker.test."]);
    let dns = Dns::new(&settings(&[&fixture.dns_server])).unwrap();
    let policies = Policies::new(false).with_mta_sts(fixture.sts.clone());
    let router = Router::new(RouterSettings::default(), dns, policies).unwrap();
    let failure = router.route(DomainName::parse("example.test").unwrap().as_str(), false).await.unwrap_err();
    assert_eq!(failure.outcome(), securanet_gateway::model::outbound::Outcome::TemporaryTls);
}
