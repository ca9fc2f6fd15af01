//! A cluster with a restricted placement is restored onto two machines.

use std::fs;

use securanet_tests::{
    backups::Backups,
    dialogue::Dialogue,
    probes::wait_until,
    release::run_commands,
    server::{DOMAIN, Options, Server},
};

/// A member whose site has its name.
fn member(name: &str, backups: &Backups) -> Server {
    let config = format!("{}site = \"a\"\n", backups.section("a"));
    Server::member(name, Options { config, ..Options::default() }).unwrap()
}

fn deliver(server: &Server, accounts: &[&str]) {
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    let message = format!("From: s@remote.example\r\nSubject: saved\r\n\r\n{}", "a line of text\r\n".repeat(3000));
    let reply = smtp.deliver("s@remote.example", accounts, &message).unwrap();
    assert!(reply.starts_with("250"), "{reply}");
}

fn await_messages(server: &Server, account: &str, count: usize) {
    wait_until("the account has its messages", || {
        run_commands(server, account, &["UIDL"]).is_ok_and(|results| results[0].answer.len() == count)
    });
}

fn status(server: &Server) -> String {
    let output = server.try_cli(&["status"], "").unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// Ann is in `default` and Bob in `europe`; both have one message.
fn back_up(backups: &Backups) {
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(|name| member(name, backups));
    a.command("create-cluster").unwrap();
    a.restart().unwrap();
    a.add_node(&mut b).unwrap();
    a.add_node(&mut c).unwrap();
    a.add_accounts(&["ann", "bob"]).unwrap();
    a.command("placement add europe --sites a,b,c --restricted --yes").unwrap();
    wait_until("all shards of the placement are open", || {
        let list: serde_json::Value = serde_json::from_str(&a.command("shard list --json").unwrap()).unwrap();
        let is_open = |shard: &&serde_json::Value| shard["placement"] == "europe" && shard["state"] == "open";
        list["shards"].as_array().unwrap().iter().filter(is_open).count() == 4
    });
    a.command(&format!("account move bob@{DOMAIN} --to europe --wait --yes")).unwrap();
    deliver(&a, &["ann", "bob"]);
    a.command("backup run").unwrap();
}

#[test]
fn restricted_shards_wait_for_a_machine_at_their_site() {
    let backups = Backups::in_directory().unwrap();
    back_up(&backups);

    let mut first = member("x", &backups);
    let refused = first.command("backup restore-cluster --at latest --yes").unwrap_err().to_string();
    assert!(refused.contains("is restricted to a, b, c"), "{refused}");
    first.command("backup restore-cluster --at latest --placement default --yes").unwrap();
    first.restart().unwrap();
    await_messages(&first, "ann", 1);
    assert!(status(&first).contains("backup restore-shards"));
    assert!(first.command("shard list").unwrap().contains("waiting"));

    let mut second = member("b", &backups);
    first.add_node(&mut second).unwrap();
    await_messages(&second, "ann", 1);
    second.terminate().unwrap();
    // As after an interruption.
    fs::write(second.folder().join("data/restore-shards.incomplete"), "").unwrap();
    assert!(second.restart().unwrap_err().to_string().contains("restore-shards"));
    let restore = "backup restore-shards --placement europe --yes";
    second.command(restore).unwrap();
    assert!(second.command(restore).unwrap_err().to_string().contains("restored already"));
    second.restart().unwrap();
    await_messages(&second, "bob", 1);
    wait_until("no shard waits", || !status(&first).contains("backup restore-shards"));

    deliver(&second, &["ann", "bob"]);
    await_messages(&first, "ann", 2);
    await_messages(&first, "bob", 2);
}
