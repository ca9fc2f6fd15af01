//! SEARCH over varied messages, compared with a reference that uses Python's email package.

use std::process::Command;

use securanet_tests::server::{PASSWORD, Server, address, must};

#[test]
fn rfc_9051_6_4_4_search_keys_match_the_reference() {
    let server = Server::start(&["ann"]).unwrap();
    let mut command = Command::new("python3");
    command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/python/search.py"));
    command.env("IMAP", server.port("imap").to_string()).env("USER", address("ann")).env("PASSWORD", PASSWORD);
    let output = must(command, "").unwrap();
    let questions: u32 = output.split_whitespace().next().unwrap().parse().unwrap();
    assert!(questions > 500, "{output}");
}
