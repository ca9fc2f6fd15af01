//! DMARC aggregate reports, sent and received.

use anyhow::ensure;
use securanet_tests::{
    messages::message,
    mock_smtp::{Behaviour, MockSmtpServer},
    server::{Options, Server, address},
    test_network::{DNS, add_address},
    wall_clock::WallClock,
};

use super::{
    mailboxes::{LOCAL, PATIENCE, await_output, send},
    world::{OTHER, PERMITTED, in_network, serve},
};

#[test]
fn rfc_9990_report_is_sent_after_the_day_and_can_be_summed_up() {
    in_network(|| {
        let _dns = serve(
            "strict TXT \"v=spf1 ip4:192.0.2.1 -all\"\n\
             _dmarc.strict TXT \"v=DMARC1; p=reject; rua=mailto:r@mock.example,mailto:unasked@none.example\"\n\
             strict.example._report._dmarc.mock TXT \"v=DMARC1\"\n",
            "",
        );
        [PERMITTED, OTHER].into_iter().for_each(add_address);
        // One o'clock of the next day, so that the test does not cross midnight.
        let offset = 90_000 - jiff::Timestamp::now().as_second() % 86_400;
        let (remote, clock) = (MockSmtpServer::start(|_| Behaviour::Accept), WallClock::new(offset)?);
        let config = format!("[delivery.dns]\nservers = ['{DNS}:53']\n{}", remote.route());
        let mut server =
            Server::start_with(Options { config, wrapper: clock.wrapper(), ..Options::default() }, &["ann", "bob"])?;
        for client in [PERMITTED, PERMITTED, PERMITTED, OTHER] {
            send(&server, client, &["ann"], &message("s@strict.example", "\r\nText"))?;
        }
        server.terminate()?;
        clock.set(offset + 86_400 + 22 * 3600)?;
        server.restart()?;
        remote.await_received(1, PATIENCE);
        let report = &remote.received()[0];
        ensure!(
            report.to == ["<r@mock.example>"] && report.text.contains("Report Domain: strict.example"),
            "{}",
            report.text
        );
        ensure!(!server.cli(&["queue", "list"], "")?.contains("unasked"));
        send(&server, LOCAL, &["bob"], &report.text)?;
        send(&server, LOCAL, &["bob"], &message("s@none.example", "\r\nNo report"))?;
        let summary = await_output(&server, &["dmarc-report", &address("bob")], &["days: 1; other messages: 1"])?;
        let rows = summary.lines().map(|line| line.split_whitespace().take(7).collect::<Vec<_>>().join(" "));
        let expected = ["strict.example 192.0.2.2 1 0 0 1 1", "strict.example 192.0.2.1 3 3 0 0 0"];
        ensure!(rows.skip(2).eq(expected), "{summary}");
        Ok(())
    });
}
