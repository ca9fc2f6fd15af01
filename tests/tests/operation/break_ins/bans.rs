//! `securanet ban`, and bans while the cluster has no majority.

use anyhow::ensure;
use securanet_tests::{
    dialogue::Dialogue,
    real_ports::wait,
    server::{Server, address},
};
use serde_json::{Value, json};

use super::cluster::{connect, options};

#[test]
fn ban_covers_each_spelling_of_an_address_and_dangerous_ones_are_refused() -> anyhow::Result<()> {
    let server = Server::start_with(options(""), &[])?;
    for (network, reason) in
        [("0.0.0.0/0", "wider than"), ("::ffff:127.0.0.1", "this machine"), ("198.18.0.7", "you are connected")]
    {
        let ban = json!({ "network": network, "caller": "198.18.0.7" });
        let (status, problem) = server.api()?.request("POST", "/v1/bans", Some(&ban))?;
        ensure!(status == 422 && problem.contains(reason), "{network}: {problem}");
    }
    server.command("ban add ::ffff:198.18.0.1 --reason scanner")?;
    server.command("ban add 2001:DB8::1 --for 2D")?;
    let banned = ["198.18.0.1", "::ffff:198.18.0.1", "2001:db8::ffff"];
    wait("the bans apply", || Ok(banned.iter().all(|client| connect(&server, client).is_none())))?;
    ensure!(connect(&server, "198.18.0.2").is_some() && server.command("ban list")?.contains("scanner"));
    server.command("ban remove 198.18.0.1")?;
    server.command("ban add 198.18.0.3 --for 1s")?;
    wait("the bans have ended", || {
        Ok(connect(&server, "198.18.0.1").is_some() && !server.command("ban list")?.contains("198.18"))
    })
}

#[test]
fn repeated_ban_keeps_its_end_and_reason_unless_they_are_given() -> anyhow::Result<()> {
    let server = Server::start_with(options(""), &[])?;
    let add = |words: &str| {
        server.command(&format!("ban add 198.18.0.1{words}"))?;
        let bans: Value = serde_json::from_str(&server.api()?.request("GET", "/v1/bans", None)?.1)?;
        anyhow::Ok((bans[0]["until_unix_millis"].as_u64().unwrap(), bans[0]["reason"].as_str().unwrap().to_owned()))
    };
    let (first, _) = add(" --for 90d --reason scanner")?;
    for (words, expected) in [("", "scanner"), (" --reason botnet", "botnet")] {
        let (until, reason) = add(words)?;
        ensure!(until >= first && reason == expected, "{words:?}: {until} after {first}, {reason}");
    }
    let (shorter, reason) = add(" --for 1h")?;
    ensure!(shorter < first && reason == "botnet");
    ensure!(add("")?.0 > shorter + 3_600_000, "a further ban is longer");
    Ok(())
}

#[test]
fn without_a_majority_bans_stay_and_counts_are_shared_later() -> anyhow::Result<()> {
    let mut a = Server::member("a", options(""))?;
    a.command("create-cluster")?;
    a.restart()?;
    a.add_accounts(&["ann"])?;
    a.command("policy set protection.messages_per_hour 1")?;
    let (mut b, mut c) = (Server::member("b", options(""))?, Server::member("c", options(""))?);
    a.add_node(&mut b)?;
    a.add_node(&mut c)?;
    wait("all nodes vote", || {
        let status: Value = serde_json::from_slice(&a.try_cli(&["status", "--json"], "")?.stdout)?;
        Ok(status["groups"].as_array().is_some_and(|all| all.iter().all(|group| group["voters"][2].is_string())))
    })?;
    b.command("ban add 198.18.0.1")?;
    wait("the ban applies", || Ok(connect(&a, "198.18.0.1").is_none()))?;
    let mail = |gateway: &Server| {
        Dialogue::submission(gateway.address("submission"), "ann")?.say(&format!("MAIL FROM:<{}>", address("ann")))
    };
    ensure!(mail(&a)?.starts_with("250"));
    b.kill();
    c.kill();
    wait("the exchange fails", || Ok(a.log().contains("this gateway counts alone")))?;
    ensure!(connect(&a, "198.18.0.1").is_none() && connect(&a, "198.18.0.2").is_some());
    b.restart()?;
    // A gateway that knows a new ban has exchanged its counts since. Those of the outage take two exchanges.
    for (gateway, client) in [(&a, "198.18.0.3"), (&a, "198.18.0.4"), (&b, "198.18.0.5")] {
        wait("the ban is stored", || Ok(b.command(&format!("ban add {client}")).is_ok()))?;
        wait("the ban applies", || Ok(connect(gateway, client).is_none()))?;
    }
    ensure!(mail(&b)?.contains("too many messages"));
    Ok(())
}
