//! Blocked types are found inside other files, and forwarding keeps a signed message as it is.

use anyhow::ensure;
use securanet_tests::{
    messages::with_attachment,
    mock_smtp::{Behaviour, MockSmtpServer},
    real_ports::wait,
    server::address,
};

use super::{
    mailboxes::{PATIENCE, expect, outcome, policy, send, text},
    world::{PERMITTED, RSA, World, in_network},
};

#[test]
fn blocked_type_is_found_inside_other_files_and_harmless_mail_arrives() {
    in_network(|| {
        let world = World::start("")?;
        let server = &world.server;
        let script = || with_attachment("text/plain", "a.js", b"Text");
        policy(server, "filter.blocked_types com,js,zip")?;
        wait("the rule applies", || Ok(outcome(server, PERMITTED, &script())? == "quarantine"))?;
        let tnef = b"\x78\x9f\x3e\x22\x01\0\x02\x10\x80\x01\0\x05\0\0\0a.js\0\x6c\x01";
        for (sent, expected) in [
            (with_attachment("application/octet-stream", "a.eml", script().as_bytes()), "quarantine"),
            (with_attachment("application/ms-tnef", "winmail.dat", tnef), "quarantine"),
            (text("begin 644 a.js\r\n$5&5X=```\r\n`\r\nend"), "quarantine"),
            (with_attachment("text/plain", "a.js\0.txt", b"Text"), "quarantine"),
            (with_attachment("message/rfc822", "Your order at example.com", text("Text").as_bytes()), "INBOX"),
            (with_attachment("application/octet-stream", "a.ppsx", b"PK\x03\x04\x14\0"), "INBOX"),
        ] {
            expect(server, PERMITTED, &sent, expected);
        }
        Ok(())
    });
}

#[test]
fn rfc_6376_forwarded_message_with_a_long_line_keeps_its_signature() {
    in_network(|| {
        let remote = MockSmtpServer::start(|_| Behaviour::Accept);
        let world = World::start(&remote.route())?;
        world.server.cli(&["forward", "set", &address("ann"), "--to", "ann@mock.example"], "")?;
        let signed = world.sign(&text(&"word".repeat(500)), "strict.example", RSA)?;
        ensure!(send(&world.server, PERMITTED, &["ann"], &signed)?.starts_with("250"));
        remote.await_received(1, PATIENCE);
        let forwarded = &remote.received()[0].text;
        ensure!(forwarded.contains("dkim=pass") && forwarded.contains(signed.trim_end()), "{forwarded}");
        Ok(())
    });
}
