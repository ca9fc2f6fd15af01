//! MTA-STS (RFC 8461) with a real web server: policies are enforced, and remain so when the policy host is unreachable.

use securanet_tests::{
    server::make_certificate,
    test_network::{Authority, Web},
};

use super::*;

const WEB: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 80);

/// The policy host of `dead` does not exist.
const ZONE: Zone<'static> = Zone {
    name: "sts",
    records: "good MX 10 mx.good\nmx.good A 192.0.2.10\n_mta-sts.good TXT \"v=STSv1; id=1\"\nmta-sts.good A 192.0.2.80\n\
              wrong MX 10 mx.wrong\nmx.wrong A 192.0.2.11\n_mta-sts.wrong TXT \"v=STSv1; id=1\"\nmta-sts.wrong A 192.0.2.80\n\
              other MX 10 mx.other\nmx.other A 192.0.2.12\n_mta-sts.other TXT \"v=STSv1; id=1\"\nmta-sts.other A 192.0.2.80\n\
              dead MX 10 mx.dead\nmx.dead A 192.0.2.12\n_mta-sts.dead TXT \"v=STSv1; id=1\"\nmta-sts.dead A 192.0.2.99\n",
    signed: Signed::No,
};

fn policy(mode: &str, mx: &str) -> String {
    format!("version: STSv1\nmode: {mode}\nmx: {mx}\nmax_age: 86400\n")
}

/// A server that trusts the test authority.
fn server(authority: &Authority) -> Server {
    let roots = format!("[delivery.client]\nroots = {:?}\n", authority.root().display().to_string());
    let server = Server::start_with(config(&roots), &["ann"]).unwrap();
    hurry(&server);
    server
}

fn pair((certificate, key): &(std::path::PathBuf, std::path::PathBuf)) -> Option<(&Path, &Path)> {
    Some((certificate, key))
}

/// Submits a message that can be traced by its subject.
fn send(server: &Server, to: &str, subject: &str) {
    submit_with(server, &[to], subject, &format!("Message-ID: <{subject}@test.example>\r\n"));
}

fn trace(server: &Server, subject: &str) -> String {
    server.cli(&["trace", &format!("<{subject}@test.example>")], "").unwrap()
}

#[test]
fn mta_sts_policy_is_enforced_while_its_host_is_unreachable() {
    run_in_namespace(|| {
        let _dns = Dns::start(&[ZONE]);
        let authority = Authority::new();
        let hosts = authority.issue(&["mta-sts.good.sts", "mta-sts.wrong.sts", "mta-sts.other.sts"]);
        let web = Web::start(WEB, &hosts.0, &hosts.1);
        web.publish("good.sts", &policy("enforce", "*.good.sts"));
        web.publish("wrong.sts", &policy("enforce", "mx.wrong.sts"));
        web.publish("other.sts", &policy("enforce", "mail.other.sts"));
        // A trusted certificate with another name.
        let named_otherwise = authority.issue(&["mx.elsewhere.sts"]);
        let good = Remote::start(Kind::Postfix, POSTFIX, "good.sts", pair(&authority.issue(&["mx.good.sts"])));
        let wrong = Remote::start(Kind::Exim, EXIM, "wrong.sts", pair(&named_otherwise));
        let other = Remote::start(Kind::OpenSmtpd, OPENSMTPD, "other.sts", None);
        let mut server = server(&authority);
        let refused = [("you@wrong.sts", &wrong), ("you@other.sts", &other)];

        send(&server, "you@good.sts", "first-good");
        wait("delivery under MTA-STS", &server, || (holds(&good, "first-good") == 1).then_some(()));
        let output = trace(&server, "first-good");
        assert!(output.contains("certificate verified for mx.good.sts"), "{output}");
        for (recipient, remote) in refused {
            let subject = recipient.replace("you@", "first-");
            send(&server, recipient, &subject);
            bounce_about(&server, recipient);
            assert_eq!(holds(remote, &subject), 0, "{recipient}: {}", trace(&server, &subject));
        }
        let output = trace(&server, "first-wrong.sts");
        assert!(output.contains("invalid peer certificate"), "{output}");
        assert_eq!(output.matches("invalid peer certificate").count(), 5, "temporary, four retries: {output}");
        let output = trace(&server, "first-other.sts");
        assert!(output.contains("mx.other.sts does not match the MTA-STS policy"), "{output}");

        // An attacker who wants plaintext makes the policy host unreachable; after a restart the server knows the
        // policy only from the directory.
        drop(web);
        server.restart().unwrap();
        send(&server, "you@good.sts", "second-good");
        wait("delivery after the restart", &server, || (holds(&good, "second-good") == 1).then_some(()));
        let output = trace(&server, "second-good");
        assert!(output.contains("certificate verified for mx.good.sts"), "{output}");
        send(&server, "me@wrong.sts", "second-wrong");
        bounce_about(&server, "me@wrong.sts");
        assert_eq!(holds(&wrong, "second-wrong"), 0, "the policy is still enforced");
    });
}

#[test]
fn mta_sts_in_testing_mode_or_without_policy_delivers_mail() {
    run_in_namespace(|| {
        let _dns = Dns::start(&[ZONE]);
        add_address(REFUSING);
        let authority = Authority::new();
        let host = authority.issue(&["mta-sts.wrong.sts"]);
        let web = Web::start(WEB, &host.0, &host.1);
        web.publish("wrong.sts", &policy("testing", "mx.wrong.sts"));
        let folder = tempfile::tempdir().unwrap();
        make_certificate(folder.path()).unwrap();
        let of_nobody = (folder.path().join("certificate.pem"), folder.path().join("key.pem"));
        let wrong = Remote::start(Kind::Exim, EXIM, "wrong.sts", pair(&of_nobody));
        let dead = Remote::start(Kind::OpenSmtpd, OPENSMTPD, "dead.sts", None);
        let server = server(&authority);
        send(&server, "you@wrong.sts", "testing");
        wait("delivery in testing mode", &server, || (holds(&wrong, "testing") == 1).then_some(()));
        let output = trace(&server, "testing");
        assert!(output.contains("TLSv1.3"), "{output}");
        send(&server, "you@dead.sts", "dead");
        wait("delivery without a policy", &server, || (holds(&dead, "dead") == 1).then_some(()));
    });
}
