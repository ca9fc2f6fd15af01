//! The answers for mail programs that set themselves up, and the DNS records that lead to them.

use anyhow::ensure;
use securanet_tests::{
    contacts::{self, Client, LISTENERS},
    real_ports::program,
    server::{DOMAIN, Options, address, must},
};

const BEHIND_BALANCER: &str = r#"
[[listener]]
name = "public"
protocol = "imap"
address = "127.0.0.1:0"
tls = "implicit"
advertise = "IMAP.example.org:993"
"#;

fn pox(address: &str, schema: &str) -> String {
    format!(
        "<?xml version=\"1.0\" encoding=\"utf-8\"?><Autodiscover xmlns=\"http://schemas.microsoft.com/exchange/autodiscover/{schema}/requestschema/2006\">\
         <Request><EMailAddress>{address}</EMailAddress><AcceptableResponseSchema>\
         http://schemas.microsoft.com/exchange/autodiscover/{schema}/responseschema/2006a</AcceptableResponseSchema></Request></Autodiscover>"
    )
}

/// Parses a document with Python.
fn parsed(script: &str, document: &str) -> anyhow::Result<String> {
    must(
        program(
            "python3",
            &[
                "-c",
                &format!(
                    "import sys, plistlib, xml.etree.ElementTree as xml; text = sys.stdin.buffer.read(); {script}"
                ),
            ],
        ),
        document,
    )
}

#[test]
fn answers_name_the_advertised_hosts_and_do_not_reveal_who_exists() -> anyhow::Result<()> {
    let server = contacts::start_with(
        Options { config: format!("{LISTENERS}{BEHIND_BALANCER}"), ..Options::default() },
        &["ann"],
    )?;
    let client = Client::new(&server, "");
    let answers = |local: &str| {
        let address = address(local);
        let requests = [
            (
                format!("GET /mail/config-v1.1.xml?emailaddress={}", address.replace('@', "%40").replace('&', "%26")),
                String::new(),
            ),
            ("POST /Autodiscover/Autodiscover.xml".to_owned(), pox(&address.replace('&', "&amp;"), "outlook")),
            ("POST /autodiscover/autodiscover.xml".to_owned(), pox(&address, "mobilesync")),
            (format!("GET /autodiscover/autodiscover.json/v1.0/{address}?Protocol=AutodiscoverV1"), String::new()),
        ];
        requests
            .iter()
            .map(|(line, body)| Ok(client.expect(200, line, &[], body)?.body))
            .collect::<anyhow::Result<Vec<_>>>()
    };
    let (known, unknown) = (answers("ann")?, answers("o'b&c")?);
    ensure!(known.concat().replace("ann@", "o'b&amp;c@") == unknown.concat());
    unknown[..3].iter().try_for_each(|answer| parsed("xml.fromstring(text)", answer).map(drop))?;
    let (host, [https, ldaps, submissions]) =
        (format!("mail.{DOMAIN}"), ["https", "ldaps", "submissions"].map(|name| server.port(name)));
    for (answer, part) in [
        (
            0,
            "<incomingServer type=\"imap\"><hostname>imap.example.org</hostname><port>993</port><socketType>SSL<"
                .to_owned(),
        ),
        (0, format!("<serverURL>https://{host}:{https}/dav/<")),
        (0, format!("type=\"ldap\"><hostname>{host}</hostname><port>{ldaps}<")),
        (1, format!("<Type>SMTP</Type><Server>{host}</Server><Port>{submissions}</Port><LoginName>ann@{DOMAIN}<")),
        (2, "<ErrorCode>601<".to_owned()),
        (3, format!("\"Url\":\"https://{host}:{https}/autodiscover/autodiscover.xml\"")),
    ] {
        ensure!(known[answer].contains(&part), "{part} is not in {}", known[answer]);
    }
    ensure!(
        client
            .expect(200, "GET /.well-known/autoconfig/mail/config-v1.1.xml", &[], "")?
            .body
            .contains("%EMAILADDRESS%")
    );
    client.expect(404, "GET /mail/config-v1.1.xml?emailaddress=a@remote.example", &[], "")?;
    client.expect(
        400,
        &format!("GET /autodiscover/autodiscover.json?Email={}&Protocol=ActiveSync", address("ann")),
        &[],
        "",
    )?;
    client.expect(413, "POST /autodiscover/autodiscover.xml", &[], &" ".repeat(20_000))?;
    ensure!(!server.log().contains("o'b"));

    server.cli(&["dkim", "add", DOMAIN, "--algorithm", "ed25519"], "")?;
    let records = server.cli(&["domain", "dns", DOMAIN], "")?;
    for part in [
        " IN MX 10 mail.",
        "._domainkey.",
        "_imaps._tcp.test.example. IN SRV 0 1 993 imap.example.org.",
        "_carddavs._tcp.",
        "autoconfig.",
    ] {
        ensure!(records.contains(part), "{part} is not in {records}");
    }
    Ok(())
}

#[test]
fn apple_profile_is_signed_with_each_kind_of_key() -> anyhow::Result<()> {
    let mut server = contacts::start(&["ann"])?;
    ensure!(Client::new(&server, "").expect(200, "GET /apple.mobileconfig", &[], "")?.body.contains("<form>"));
    let [certificate, key, signed] =
        ["certificate.pem", "key.pem", "profile"].map(|name| server.folder().join(name).display().to_string());
    for kind in ["rsa:2048", "ec -pkeyopt ec_paramgen_curve:P-256", "ec -pkeyopt ec_paramgen_curve:P-384"] {
        let create = format!("req -x509 -nodes -subj /CN=localhost -out {certificate} -keyout {key} -newkey {kind}");
        must(program("openssl", &create.split(' ').collect::<Vec<_>>()), "")?;
        server.restart()?;
        let mut download =
            Client::new(&server, "").curl(&format!("/apple.mobileconfig?emailaddress={}", address("ann")));
        download.args(["--fail", "--output", &signed]);
        must(download, "")?;
        let profile = must(
            program(
                "openssl",
                &["cms", "-verify", "-binary", "-inform", "DER", "-in", &signed, "-CAfile", &certificate],
            ),
            "",
        )?;
        let kinds = parsed("print(*(one['PayloadType'] for one in plistlib.loads(text)['PayloadContent']))", &profile)?;
        ensure!(kinds == "com.apple.mail.managed com.apple.carddav.account com.apple.ldap.account\n");
    }
    Ok(())
}
