//! Account names in all their spellings, from the command line to the mailbox, and the host names of the admin API.

use std::{
    io::{Read, Write},
    net::TcpStream,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use securanet_tests::{
    dialogue::Dialogue,
    server::{DOMAIN, PASSWORD, Server, address},
};

/// The error output of a command that must fail.
fn refused(server: &Server, words: &[&str]) -> String {
    let output = server.try_cli(words, "").unwrap();
    assert!(!output.status.success(), "{words:?} was accepted");
    String::from_utf8(output.stderr).unwrap()
}

fn plain(user: &str) -> String {
    format!("AUTH PLAIN {}", BASE64_STANDARD.encode(format!("\0{user}\0{PASSWORD}")))
}

#[test]
fn spellings_of_a_name_are_one_account() {
    let server = Server::start(&["ann"]).unwrap();
    let (decomposed, composed) = (address("jose\u{301}"), address("josé"));
    let made = server.cli(&["account", "add", &format!(" JOSE\u{301}@{DOMAIN} ")], &format!("{PASSWORD}\n")).unwrap();
    assert_eq!(made, format!("account {composed} added\n"));
    assert!(refused(&server, &["account", "add", "--no-password", &composed]).contains("exists already"));
    let invisible = refused(&server, &["alias", "add", &address("sa\u{200b}les"), &composed]);
    assert!(invisible.contains("U+200B is invisible"), "{invisible}");
    let mixed = refused(&server, &["list", "set", &address("t\u{435}am"), &composed]);
    assert!(mixed.contains("Latin and Cyrillic"), "{mixed}");

    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    smtp.expect("MAIL FROM:<s@remote.example> SMTPUTF8", "250").unwrap();
    smtp.expect(&format!("RCPT TO:<{decomposed}>"), "250").unwrap();
    smtp.expect("DATA", "354").unwrap();
    assert!(smtp.send_data(b"Subject: a\r\n\r\nb\r\n").unwrap().starts_with("250"));

    // The owner logs in and sends with the decomposed form, which some systems type.
    let mut submission = Dialogue::smtp(server.address("submission"), "EHLO").unwrap();
    submission.expect(&plain(&format!("{decomposed} ")), "235").unwrap();
    submission.expect(&format!("MAIL FROM:<{decomposed}> SMTPUTF8"), "250").unwrap();
    submission.expect("RSET", "250").unwrap();
    submission.expect(&format!("MAIL FROM:<{}>", address("ann")), "550 5.7.1").unwrap();

    let mut imap = Dialogue::connect(server.address("imap")).unwrap();
    imap.line().unwrap();
    imap.imap_ok(&format!("LOGIN \"Ann@{} \" {PASSWORD:?}", DOMAIN.to_uppercase())).unwrap();
    let mut pop3 = Dialogue::connect(server.address("pop3")).unwrap();
    pop3.line().unwrap();
    pop3.pop3_ok(&format!("USER {} ", address("ANN"))).unwrap();
    pop3.pop3_ok(&format!("PASS {PASSWORD}")).unwrap();
    server.cli(&["account", "remove", "--yes", &composed], "").unwrap();
}

#[test]
fn relay_grants_that_cover_all_addresses_are_refused() {
    let server = Server::start(&["ann"]).unwrap();
    let (sender, set) = (address("ann"), ["relay", "set"]);
    let grant = |name: &'static str, network: &'static str| {
        [&set[..], &[name, "--network", network, "--sender", &sender, "--to-anybody"]].concat()
    };
    server.cli(&grant("north", "0.0.0.0/1"), "").unwrap();
    let error = refused(&server, &grant("south", "128.0.0.0/1"));
    assert!(error.contains("open relay") && error.contains("north"), "{error}");
    assert!(!server.cli(&["relay", "list"], "").unwrap().contains("south"));
}

#[test]
fn admin_api_refuses_unknown_host_names() {
    let server = Server::start(&[]).unwrap();
    let token = std::fs::read_to_string(server.folder().join("data/admin-token")).unwrap();
    for (host, path, status) in [
        ("localhost", "/v1/domains", "200"),
        (&format!("MAIL.{DOMAIN}.:80"), "/v1/domains", "200"),
        ("rebound.example", "/v1/domains", "421"),
        ("rebound.example", "/readyz", "200"),
    ] {
        let mut stream = TcpStream::connect(server.address("admin")).unwrap();
        let token = token.trim();
        let head = format!(
            "GET {path} HTTP/1.1\r\nHost: {host}\r\nAuthorization: Bearer {token}\r\nConnection: close\r\n\r\n"
        );
        stream.write_all(head.as_bytes()).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        assert_eq!(answer.split(' ').nth(1), Some(status), "{host} {path}: {answer}");
    }
}
