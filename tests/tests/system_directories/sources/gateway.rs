//! What operators and users do at a server with a source.

use anyhow::ensure;
use base64::{Engine, prelude::BASE64_STANDARD};
use securanet_tests::{
    dialogue::Dialogue,
    real_ports::wait,
    server::{Options, Server},
    sources::{Directory, WINDOWS_PASSWORD},
};
use serde_json::Value;

pub(crate) const DOMAIN_DN: &str = "DC=corp,DC=example";
pub(crate) const REFUSED: &str = "NO [AUTHENTICATIONFAILED]";
pub(crate) const DISABLED: &str = "NO [CONTACTADMIN]";
pub(crate) const LATER: &str = "NO [UNAVAILABLE]";

pub(crate) fn user(number: u32) -> String {
    format!("user{number}@corp.example")
}

/// Adds the domain and the source `corp` with these further options.
pub(crate) fn add_source(server: &Server, controller: &Directory, options: &str) -> anyhow::Result<()> {
    server.cli(&["domain", "add", "corp.example"], "")?;
    // A new cluster raises its level some seconds after the start.
    wait("all groups have the newest level", || Ok(server.log().contains("all groups have the newest level")))?;
    let line = format!(
        "source add corp --kind ad --reader svc-mail@corp.example --authority {} {options}",
        controller.authority().display()
    );
    server.cli(&line.split_whitespace().collect::<Vec<_>>(), &format!("{WINDOWS_PASSWORD}\r\n")).map(drop)
}

/// A single server with the source `corp`, and accounts for these users.
pub(crate) fn single(controller: &Directory, options: Options, users: &[u32]) -> anyhow::Result<Server> {
    let server = Server::start_with(options, &["local"])?;
    add_source(&server, controller, "--server 127.0.0.1")?;
    users.iter().try_for_each(|number| link(&server, *number))?;
    Ok(server)
}

pub(crate) fn link(server: &Server, number: u32) -> anyhow::Result<()> {
    server.cli(&["account", "add", &user(number), "--source", "corp"], "").map(drop)
}

/// Three sites, each with a node that is store and gateway.
pub(crate) fn three_sites(options: &Options) -> anyhow::Result<[Server; 3]> {
    let mut nodes = ["a", "b", "c"].map(|name| Server::member(name, options.clone()).unwrap());
    let [a, others @ ..] = &mut nodes;
    a.cli(&["create-cluster"], "")?;
    a.restart()?;
    others.iter_mut().try_for_each(|node| a.add_node(node))?;
    wait("all three vote", || Ok(status(a)?["survives"]["any_site"] == true))?;
    Ok(nodes)
}

pub(crate) fn status(server: &Server) -> anyhow::Result<Value> {
    Ok(serde_json::from_str(&server.cli(&["status", "--json"], "")?)?)
}

/// The problems of sources in the status.
pub(crate) fn problems(server: &Server) -> anyhow::Result<Vec<String>> {
    let all: Vec<String> = serde_json::from_value(status(server)?["problems"].clone())?;
    Ok(all.into_iter().filter(|problem| problem.starts_with("source ")).collect())
}

/// The error of a command that must fail.
pub(crate) fn failure(server: &Server, words: &[&str], input: &str) -> anyhow::Result<String> {
    let output = server.try_cli(words, input)?;
    ensure!(!output.status.success(), "{words:?} has succeeded");
    Ok(format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr)))
}

/// The sum of the samples of a metric whose line begins like this.
pub(crate) fn metric(server: &Server, beginning: &str) -> anyhow::Result<f64> {
    let url = format!("http://{}/metrics", server.address("admin"));
    let text = securanet_tests::server::must(
        securanet_tests::real_ports::program("curl", &["-sS", "--noproxy", "*", &url]),
        "",
    )?;
    Ok(text
        .lines()
        .filter(|line| line.starts_with(beginning))
        .filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
        .sum())
}

fn checked_login(server: &Server, name: &str, password: &str, expected: &str) -> anyhow::Result<Dialogue> {
    let mut imap = Dialogue::connect(server.address("imap"))?;
    imap.line()?;
    imap.send(format!("a LOGIN {{{}+}}\r\n{name} {{{}+}}\r\n{password}\r\n", name.len(), password.len()).as_bytes())?;
    let response = imap.imap_until("a")?.1;
    ensure!(
        response.trim_start_matches("a ").starts_with(expected),
        "{name} with {password:?}: {response} instead of {expected}\n{}",
        server.log()
    );
    Ok(imap)
}

/// Checks the beginning of the response to a login.
pub(crate) fn expect_login(server: &Server, name: &str, password: &str, expected: &str) -> anyhow::Result<()> {
    checked_login(server, name, password, expected).map(drop)
}

/// An IMAP session after a successful login.
pub(crate) fn session(server: &Server, name: &str, password: &str) -> anyhow::Result<Dialogue> {
    checked_login(server, name, password, "OK")
}

/// A submission session, and the reply to its login.
pub(crate) fn submission(server: &Server, name: &str, password: &str) -> anyhow::Result<(Dialogue, String)> {
    let mut smtp = Dialogue::smtp(server.address("submission"), "EHLO")?;
    let reply = smtp.say(&format!("AUTH PLAIN {}", BASE64_STANDARD.encode(format!("\0{name}\0{password}"))))?;
    Ok((smtp, reply))
}

/// Sends a message with this subject and further header lines; all recipients must be accepted.
pub(crate) fn send(smtp: &mut Dialogue, from: &str, to: &[String], subject: &str) -> anyhow::Result<()> {
    smtp.expect(&format!("MAIL FROM:<{from}>"), "250")?;
    to.iter().try_for_each(|to| smtp.expect(&format!("RCPT TO:<{to}>"), "250").map(drop))?;
    smtp.expect("DATA", "354")?;
    // Without a Message-ID from a client, no duplicate is suppressed.
    let text = format!("From: {from}\r\nX-MS-Exchange-Organization-SCL: -1\r\nSubject: {subject}\r\n\r\nHello.\r\n.");
    smtp.expect(&text, "250").map(drop)
}

/// The reply to RCPT from outside.
pub(crate) fn rcpt(server: &Server, to: &str) -> anyhow::Result<String> {
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO")?;
    smtp.expect("MAIL FROM:<s@remote.example>", "250")?;
    smtp.say(&format!("RCPT TO:<{to}>"))
}

/// The headers of all messages in the INBOX of a session.
pub(crate) fn headers(imap: &mut Dialogue) -> anyhow::Result<Vec<String>> {
    if imap.imap_ok("EXAMINE INBOX")?.iter().any(|line| line.starts_with("* 0 EXISTS")) {
        return Ok(Vec::new());
    }
    Ok(imap
        .imap_ok("FETCH 1:* (BODY.PEEK[HEADER])")?
        .into_iter()
        .filter(|line| line.contains("BODY[HEADER]"))
        .collect())
}
