//! Logins with the password of a source.

use std::{fs, net::TcpStream, time::Instant};

use anyhow::ensure;
use securanet_tests::{
    dialogue::Dialogue,
    real_ports::program,
    server::{Options, PASSWORD, Server, must},
    sources::{Directory, WINDOWS_PASSWORD, user_dn, with_directories},
};

use super::gateway::*;

/// Each client sends or reads one message. `$NAME` is the login name.
const CLIENTS: &str = r#"
set -eu
cd "$(mktemp -d)"
export HOME=$PWD TERM=xterm
quoted=${NAME//\\/\\\\}
swaks -s localhost:$SUBMISSION --tls --auth-user "$NAME" --auth-password $PASSWORD -f $ADDRESS -t $ADDRESS --body 'by swaks' >swaks.log || { cat swaks.log; false; }
printf 'From: %s\r\n\r\nby curl\r\n' $ADDRESS | curl -sS --cacert $CA -u "$NAME:$PASSWORD" smtps://localhost:$SUBMISSIONS --mail-from $ADDRESS --mail-rcpt $ADDRESS -T -
cat >muttrc <<END
set folder=imaps://localhost:$IMAPS/ spoolfile=+INBOX imap_user='$NAME' imap_pass=$PASSWORD ssl_ca_certificates_file=$CA
set smtp_url=smtps://localhost:$SUBMISSIONS from=$ADDRESS record= move=no confirmcreate=no confirmappend=no
END
mutt -F muttrc -e "set smtp_url='smtps://$(printf %s "$NAME" | sed 's/\\/%5C/; s/@/%40/')@localhost:$SUBMISSIONS' smtp_pass=$PASSWORD" -s mutt $ADDRESS <<<'by mutt'
curl -sS --cacert $CA -u "$NAME:$PASSWORD" "imaps://localhost:$IMAPS/INBOX;MAILINDEX=1" | grep -q 'by swaks'
timeout 60 script -qec "mutt -F muttrc -e 'push \"<tag-pattern>~A<enter><tag-prefix><copy-message>$PWD/copy<enter><exit>\"'" /dev/null >/dev/null
grep -q 'by curl' copy
mkdir mail
cat >mbsyncrc <<END
IMAPStore far
Host localhost
Port $IMAPS
User "$quoted"
Pass $PASSWORD
SSLType IMAPS
CertificateFile $CA

MaildirStore near
Inbox $PWD/mail/INBOX

Channel all
Far :far:
Near :near:
Create Near
SyncState *
END
mbsync -q -c mbsyncrc all
grep -rq 'by mutt' mail
(umask 077; printf '%s\n' "poll localhost protocol pop3 port $POP3S username \"$quoted\" password $PASSWORD ssl sslcertfile $CA fetchall no keep mda \"cat >>fetched\"" >fetchmailrc)
FETCHMAILHOME=$PWD fetchmail -s -f fetchmailrc --nosyslog --pidfile $PWD/pid
[ "$(grep -c '^by ' fetched)" = 3 ]
rm -r "$PWD"
"#;

#[test]
fn real_clients_log_in_with_each_form_of_the_name() {
    with_directories(|| {
        let controller = Directory::controller()?;
        controller.set(&user_dn(1), &[("userPrincipalName", "U.One@ad.corp.example")])?;
        let server = single(&controller, Options::default(), &[1])?;
        server.cli(&["alias", "add", "first@corp.example", &user(1)], "")?;
        for name in ["user1@corp.example", "first@corp.example", "u.one@AD.corp.example", r"CORP\user1", "User1"] {
            let mut clients = program("bash", &["-xc", CLIENTS]);
            clients.envs(
                ["submission", "submissions", "imaps", "pop3s"]
                    .map(|to| (to.to_uppercase(), server.port(to).to_string())),
            );
            clients
                .env("NAME", name)
                .env("PASSWORD", WINDOWS_PASSWORD)
                .env("ADDRESS", user(1))
                .env("CA", server.certificate());
            must(clients, "")?;
        }
        server.add_account("user1")?;
        expect_login(&server, "user1", WINDOWS_PASSWORD, REFUSED)?;

        let offers_scram = || anyhow::Ok(Dialogue::connect(server.address("imap"))?.line()?.contains("SCRAM"));
        ensure!(!offers_scram()?);
        server.cli(&["policy", "set", "source.offer_scram", "true"], "")?;
        securanet_tests::real_ports::wait("SCRAM is offered", offers_scram)?;
        expect_login(&server, "local@test.example", PASSWORD, "OK")?;
        ensure!(
            !server.log().contains(WINDOWS_PASSWORD)
                && !server.cli(&["source", "show", "corp"], "")?.contains(WINDOWS_PASSWORD)
        );
        Ok(())
    });
}

#[test]
fn response_of_the_controller_decides_the_reply() {
    with_directories(|| {
        let controller = Directory::controller()?;
        controller.set(DOMAIN_DN, &[("lockoutDuration", "-36000000000")])?;
        let server = single(&controller, Options::default(), &[1, 2, 3, 4, 5, 6, 7, 8, 9, 10])?;
        controller.set(&user_dn(2), &[("userAccountControl", "514")])?;
        controller.set(&user_dn(3), &[("accountExpires", "130000000000000000")])?;
        controller.set(&user_dn(4), &[("logonHours:", &"A".repeat(28))])?;
        controller.set(&user_dn(5), &[("pwdLastSet", "0")])?;
        controller.set(&user_dn(10), &[("userWorkstations", "PC10")])?;
        (0..5).try_for_each(|number| controller.accepts(&user(6), &format!("wrong {number}")).map(drop))?;
        controller.set_password(&user_dn(7), "Gr½ße ª1")?;
        for (number, password, expected) in [
            (1, "wrong", REFUSED),
            (1, WINDOWS_PASSWORD, "OK"),
            (2, WINDOWS_PASSWORD, DISABLED),
            (2, "wrong", REFUSED),
            (3, WINDOWS_PASSWORD, DISABLED),
            (4, WINDOWS_PASSWORD, DISABLED),
            (5, WINDOWS_PASSWORD, "NO [EXPIRED]"),
            (6, WINDOWS_PASSWORD, REFUSED),
            (7, "Gr½ße ª1", "OK"),
            (10, WINDOWS_PASSWORD, DISABLED),
            (99, "wrong", REFUSED),
        ] {
            let began = Instant::now();
            expect_login(&server, &user(number), password, expected)?;
            ensure!(expected == "OK" || began.elapsed().as_secs() >= 1, "a failure was returned early");
        }
        ensure!(
            submission(&server, &user(5), WINDOWS_PASSWORD)?
                .1
                .contains("535 5.7.8 Error: authentication failed: password expired, change it in Windows")
        );
        controller.set(&user_dn(6), &[("lockoutTime", "0")])?;
        expect_login(&server, &user(6), WINDOWS_PASSWORD, "OK")?;

        // A password that was wrong becomes the correct one.
        expect_login(&server, &user(8), "Next.Pa55", REFUSED)?;
        controller.set_password(&user_dn(8), "Next.Pa55")?;
        expect_login(&server, &user(8), "Next.Pa55", "OK")?;
        ensure!(
            failure(&server, &["password", "set", &user(8)], "a local password\n")?.contains("comes from source corp")
        );
        ensure!(
            failure(&server, &["source", "test", "corp", &user(2)], WINDOWS_PASSWORD)?
                .contains("FAILED  password  the account is disabled")
        );
        controller.set(DOMAIN_DN, &[("maxPwdAge", "-900000000000")])?;
        expect_login(&server, &user(9), WINDOWS_PASSWORD, "NO [EXPIRED]")
    });
}

#[test]
fn wrong_settings_are_refused_with_their_remedy() {
    with_directories(|| {
        let controller = Directory::controller()?;
        let server = Server::start(&[])?;
        add_source(&server, &controller, "--server ldap://127.0.0.1")?;
        let (right, wrong) = (controller.authority().display().to_string(), server.certificate().display().to_string());
        for (authority, options, password, expected) in [
            (&wrong, "--server 127.0.0.1", WINDOWS_PASSWORD, "give the certificate of the CA"),
            (&right, "--server localhost", WINDOWS_PASSWORD, "name the server as in a subject alternative name"),
            (&right, "--server 127.0.0.1:389", WINDOWS_PASSWORD, "or StartTLS as ldap://127.0.0.1"),
            (&right, "--server 127.0.0.1", "wrong", "check the name and the password of the service account"),
            (&right, "--server 127.0.0.1", "", "check the name and the password of the service account"),
            (&right, "--server 127.0.0.1 --base OU=Typo,DC=corp,DC=example", WINDOWS_PASSWORD, "does not exist"),
            (&right, "--server 127.0.0.1 --base DC=other", WINDOWS_PASSWORD, "does not exist"),
            (&right, "--server 127.0.0.1 --server 127.0.0.99", WINDOWS_PASSWORD, "check that the server runs"),
            (&right, "--server 127.0.0.1 --filter (mail=*", WINDOWS_PASSWORD, "a closing parenthesis is missing"),
            (&right, "--server 127.0.0.1 --attribute post=mail", WINDOWS_PASSWORD, "use one of id, name, mail"),
        ] {
            let line =
                format!("source add other --kind ad --reader svc-mail@corp.example --authority {authority} {options}");
            let error = failure(&server, &line.split(' ').collect::<Vec<_>>(), password)?;
            ensure!(error.contains(expected) && error.lines().count() == 1, "{options}: {error}");
        }
        let steps = server.cli(&["source", "test", "corp", "p.number1@corp.example"], WINDOWS_PASSWORD)?;
        let names: Vec<_> =
            steps.lines().filter_map(|line| line.strip_prefix("ok      ")?.split("  ").next()).collect();
        ensure!(names == ["DNS name", "TLS", "reader", "search", "account", "password"], "{steps}");
        ensure!(
            failure(&server, &["account", "add", "x@corp.example", "--source", "corp"], "")?.contains("no user below")
        );
        link(&server, 1)?;
        ensure!(
            failure(&server, &["account", "add", "p.number1@corp.example", "--source", "corp"], "")?
                .contains("is linked to user1@")
        );
        ensure!(!server.cli(&["account", "list"], "")?.contains("p.number1"));
        Ok(())
    });
}

/// Logs in from many addresses at once, with each port and name in turn. Arguments: ports, names, passwords, count.
const FLOOD: &str = r#"
import collections, socket, ssl, sys
from concurrent.futures import ThreadPoolExecutor
ports, names, passwords = (words.split(",") for words in sys.argv[1:4])
context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
def log_in(number):
    source = (f"127.1.{number // 250}.{1 + number % 250}", 0)
    with context.wrap_socket(socket.create_connection(("127.0.0.1", int(ports[number % len(ports)])), 120, source)) as tls:
        stream = tls.makefile("rw")
        stream.readline()
        stream.write(f'a LOGIN "{names[number % len(names)]}" "{passwords[number % len(passwords)]}"\r\n')
        stream.flush()
        return " ".join(stream.readline().split()[1:3])
print(dict(collections.Counter(ThreadPoolExecutor(350).map(log_in, range(int(sys.argv[4]))))))
"#;

#[test]
fn wrong_passwords_at_three_gateways_lock_no_account() {
    with_directories(|| {
        let controller = Directory::controller()?;
        controller
            .set(DOMAIN_DN, &[("lockoutDuration", "-36000000000"), ("lockOutObservationWindow", "-36000000000")])?;
        let nodes = three_sites(&Options::default())?;
        add_source(&nodes[0], &controller, "--server 127.0.0.1")?;
        [2, 4].into_iter().try_for_each(|number| link(&nodes[0], number))?;
        nodes[0].cli(&["alias", "add", "second@corp.example", &user(2)], "")?;
        expect_login(&nodes[0], &user(2), WINDOWS_PASSWORD, "OK")?;
        let ports = nodes.each_ref().map(|node| node.port("imaps").to_string()).join(",");
        let flood = |names: &str, passwords: &str, count: &str| {
            let responses = must(program("python3", &["-c", FLOOD, &ports, names, passwords, count]), "")?;
            // Passwords that are withheld get "try later".
            ensure!(
                [REFUSED, LATER].iter().any(|no| responses.contains(no)) && !responses.contains("OK"),
                "{responses}"
            );
            Ok(())
        };
        // With several names, the login slow-down lets them all through.
        let (names, different) = (
            r"user2@corp.example,second@corp.example,user2,corp\\user2",
            (0..20).map(|n| format!("wrong{n}")).collect::<Vec<_>>().join(","),
        );
        flood(names, "old password", "1000")?;
        ensure!((1..=3).contains(&controller.failures(2)?), "each gateway sends it at most once");
        flood(names, &different, "20")?;
        ensure!(controller.failures(2)? == 3);
        // Without a cached verifier, one more password is tried.
        flood("user4", &different, "20")?;
        ensure!(controller.failures(4)? == 4 && controller.accepts(&user(4), WINDOWS_PASSWORD)?);
        ensure!(nodes.iter().any(|node| node.log().contains("give phones and other devices an app password")));
        expect_login(&nodes[1], &user(2), WINDOWS_PASSWORD, "OK")?;
        ensure!(controller.accepts(&user(2), WINDOWS_PASSWORD)?);
        Ok(())
    });
}

#[test]
fn openldap_checks_passwords_and_provides_accounts() {
    with_directories(|| {
        let ldap = Directory::openldap(600)?;
        let server = Server::start(&[])?;
        securanet_tests::real_ports::wait("the level is raised", || {
            Ok(server.log().contains("all groups have the newest level"))
        })?;
        server.cli(&["domain", "add", "lib.example"], "")?;
        let der = server.folder().join("ca.cer");
        let (from, to) = (ldap.authority().display().to_string(), der.display().to_string());
        must(program("openssl", &["x509", "-in", &from, "-outform", "der", "-out", &to]), "")?;
        let line = format!(
            "source add lib --kind ldap --server ldap://{} --reader cn=svc-mail,dc=lib,dc=example --authority {to}",
            ldap.address
        );
        server.cli(&line.split(' ').collect::<Vec<_>>(), WINDOWS_PASSWORD)?;
        fs::remove_file(der)?;
        ensure!(
            server.cli(&["source", "sync", "lib", "--dry-run"], "")?.contains("600 users here"),
            "more than one page"
        );
        server.cli(&["source", "set", "lib", "--member-of", "cn=group2,ou=groups,dc=lib,dc=example"], "")?;
        ensure!(server.cli(&["source", "sync", "lib"], "")?.contains("5 users here"));
        ensure!(
            ldap.accepts("uid=reader1,ou=people,dc=lib,dc=example", "")?,
            "the server takes it for an anonymous bind"
        );
        expect_login(&server, "reader1@lib.example", "", REFUSED)?;
        expect_login(&server, "reader1@lib.example", "wrong", REFUSED)?;
        ensure!(metric(&server, "securanet_source_logins_total")? == 1.0, "only the wrong password was sent");
        expect_login(&server, "r1@lib.example", WINDOWS_PASSWORD, "OK")?;
        expect_login(&server, "reader2", WINDOWS_PASSWORD, "OK")?;
        ldap.set("uid=reader3,ou=people,dc=lib,dc=example", &[("mail", "third@lib.example")])?;
        securanet_tests::real_ports::wait("the change is found by its time", || {
            Ok(rcpt(&server, "third@lib.example")?.starts_with("250"))
        })?;

        server.cli(&["source", "remove", "lib", "--yes"], "")?;
        expect_login(&server, "r1@lib.example", WINDOWS_PASSWORD, REFUSED)?;
        server.cli(&["password", "set", "reader1@lib.example"], PASSWORD)?;
        expect_login(&server, "r1@lib.example", PASSWORD, "OK")
    });
}

#[test]
fn secured_account_is_refused_until_its_windows_password_changes() {
    with_directories(|| {
        let (controller, server) = (Directory::controller()?, Server::start(&[])?);
        add_source(&server, &controller, "--server 127.0.0.1")?;
        link(&server, 1)?;
        expect_login(&server, &user(1), WINDOWS_PASSWORD, "OK")?;
        server.cli(&["account", "secure", &user(1)], "")?;
        expect_login(&server, &user(1), WINDOWS_PASSWORD, REFUSED)?;
        // "Must change password" is ticked and unticked.
        ["0", "-1"].iter().try_for_each(|time| controller.set(&user_dn(1), &[("pwdLastSet", time)]))?;
        expect_login(&server, &user(1), WINDOWS_PASSWORD, REFUSED)?;
        controller.set_password(&user_dn(1), "Next.Pa55")?;
        expect_login(&server, &user(1), "Next.Pa55", "OK")
    });
}

/// Logs in with each protocol in Windows-1252. `$IMAP` and the like are ports.
const OLD_CLIENTS: &str = r#"
import base64, http.client, os, socket, ssl
name, password = "CORP\\jörg".encode("cp1252"), "Grüße€.1".encode("cp1252")
context = ssl._create_unverified_context()
def check(listener, lines, expected):
    stream = socket.create_connection(("127.0.0.1", int(os.environ[listener])), 60).makefile("rwb")
    stream.readline()
    for line in lines:
        stream.write(line + b"\r\n")
        stream.flush()
        while (reply := stream.readline()).startswith((b"250-", b"* ")):
            pass
    assert reply.startswith(expected), (lines, reply)
check("IMAP", [b"a LOGIN %s %s" % (name, password)], b"a OK")
check("IMAP", [b'a LOGIN "%s" "%s"' % (name, password)], b"a OK")
check("POP3", [b"USER " + name, b"PASS " + password], b"+OK")
check("SUBMISSION", [b"EHLO pc", b"AUTH LOGIN", base64.b64encode(name), base64.b64encode(password)], b"235")
check("SUBMISSION", [b"EHLO pc", b"AUTH PLAIN " + base64.b64encode(b"\0%s\0%s" % (name, password))], b"235")
web = http.client.HTTPSConnection("127.0.0.1", int(os.environ["HTTPS"]), context=context)
web.request("PROPFIND", "/dav/", headers={"Depth": "0", "Authorization": b"Basic " + base64.b64encode(name + b":" + password)})
assert (status := web.getresponse().status) == 207, status
def element(tag, content):
    return bytes([tag, len(content)]) + content
ldap = context.wrap_socket(socket.create_connection(("127.0.0.1", int(os.environ["LDAPS"])), 60))
ldap.sendall(element(0x30, b"\2\1\1" + element(0x60, b"\2\1\3" + element(4, name) + element(0x80, password))))
assert b"\x0a\x01\x00" in (result := ldap.recv(999)), result
"#;

#[test]
fn old_clients_log_in_and_forbidden_passwords_are_not_sent() {
    with_directories(|| {
        let controller = Directory::controller()?;
        controller.set(&user_dn(1), &[("sAMAccountName", "jörg")])?;
        controller.set_password(&user_dn(1), "Grüße€.1")?;
        let server = single(&controller, securanet_tests::contacts::options(), &[1, 2])?;
        let mut clients = program("python3", &["-c", OLD_CLIENTS]);
        for listener in ["imap", "pop3", "submission", "https", "ldaps"] {
            clients.env(listener.to_uppercase(), server.port(listener).to_string());
        }
        must(clients, "")?;

        server.cli(&["policy", "set", "protection.require_app_password", "true"], "")?;
        securanet_tests::real_ports::wait("the policy applies", || {
            Ok(submission(&server, &user(1), "Grüße€.1")?.1.starts_with("535"))
        })?;
        expect_login(&server, &user(2), "wrong", REFUSED)?;
        expect_login(&server, &user(2), WINDOWS_PASSWORD, REFUSED)?;
        ensure!(metric(&server, "securanet_source_logins_total")? == 1.0 && controller.failures(2)? == 0);
        Ok(())
    });
}

/// Starts TLS servers with a fault each, on the ports from 6361 on. They end with the namespace.
const OLD_SERVERS: &str = r#"
set -eu
cd "$1"
openssl req -x509 -newkey rsa:2048 -nodes -keyout old.key -out old.pem -subj /CN=CA -addext subjectAltName=IP:127.0.0.1
for digest in sha1 sha256; do
    openssl req -new -key old.key -subj /CN=dc | openssl x509 -req -$digest -CA old.pem -CAkey old.key -out $digest.pem \
        -extfile <(echo subjectAltName=IP:127.0.0.1)
done
serve() { setsid openssl s_server -www -key old.key -accept "127.0.0.1:$@" </dev/null >/dev/null 2>&1 & }
serve 6361 -cert sha1.pem -cipher DEFAULT@SECLEVEL=0
serve 6362 -cert old.pem
serve 6363 -cert sha256.pem -tls1_2 -cipher AES128-SHA
serve 6364 -cert sha256.pem -tls1 -cipher DEFAULT@SECLEVEL=0
"#;

#[test]
fn each_tls_error_names_its_own_remedy() {
    with_directories(|| {
        let server = Server::start(&[])?;
        let folder = server.folder().display().to_string();
        must(program("bash", &["-c", OLD_SERVERS, "bash", &folder]), "")?;
        securanet_tests::real_ports::wait("the level is raised", || {
            Ok(server.log().contains("all groups have the newest level"))
        })?;
        for (port, expected) in [
            (6361, "let the CA sign with SHA-256"),
            (6362, "presents a CA certificate as its own"),
            (6363, "there is no common cipher suite or TLS version"),
            (6364, "there is no common cipher suite or TLS version"),
        ] {
            securanet_tests::real_ports::wait("it listens", || Ok(TcpStream::connect(("127.0.0.1", port)).is_ok()))?;
            let line =
                format!("source add old --kind ad --reader r --authority {folder}/old.pem --server 127.0.0.1:{port}");
            let error = failure(&server, &line.split(' ').collect::<Vec<_>>(), WINDOWS_PASSWORD)?;
            ensure!(error.contains(expected) && !error.contains("--authority"), "{port}: {error}");
        }
        Ok(())
    });
}
