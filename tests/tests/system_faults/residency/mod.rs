//! Mail of a restricted placement is on no disk outside its sites, whichever way it takes through a foreign gateway.
//!
//! `default` is at d, a and b, and `europe` at a, b and c. Without b and c, `default` and the directory group still accept
//! writes, so a gateway could queue there.

mod search;

use std::thread;

use anyhow::{Context, ensure};
use securanet_tests::{
    cluster::{
        load::{SINK_DOMAIN, routed_to},
        node::{Node, Role, START_PATIENCE},
        placements::{Operator, eventually},
        sites::{Place, Plan, Sites},
    },
    dialogue::Dialogue,
    messages::{transaction, with_attachment},
    mock_smtp::{Behaviour, MockSmtpServer, Stage},
    server::address,
};

use self::search::marker;

/// The names of the messages of `europe`.
const RESTRICTED: [&str; 8] =
    ["received-d", "received-x", "forwarded", "submitted", "bounced", "quarantined", "down-in", "down-out"];
/// A message of `default`.
const PUBLIC: &str = "public";

/// Its marker is in the subject, and fills an attachment that is large enough for a blob.
fn marked(name: &str, file: &str) -> String {
    let marker = marker(name);
    with_attachment("application/octet-stream", file, marker.repeat(4000).as_bytes()).replace("Minutes", &marker)
}

fn receive(gateway: &Node, local: &str, message: &str) -> anyhow::Result<String> {
    let mut smtp = Dialogue::smtp(gateway.address("smtp").context("it listens")?, "EHLO")?;
    transaction(&mut smtp, "s@remote.example", &[local], message)
}

fn log_in(gateway: &Node) -> anyhow::Result<Dialogue> {
    Dialogue::submission(gateway.address("submission").context("it listens")?, "ann")
}

fn submit(smtp: &mut Dialogue, to: &str, name: &str) -> anyhow::Result<String> {
    let ann = address("ann");
    transaction(smtp, &ann, &[to], &marked(name, "a.bin").replace("s@strict.example", &ann))
}

fn accepted(reply: &str) -> anyhow::Result<()> {
    ensure!(reply.starts_with("250"), "{reply}");
    Ok(())
}

fn await_in_inbox(gateway: &Node, local: &str, name: &str) -> anyhow::Result<()> {
    eventually(&format!("{name} is in the INBOX of {local}"), || {
        let mut imap = Dialogue::imap(gateway.address("imap").context("it listens")?, local)?;
        imap.imap_ok("EXAMINE INBOX")?;
        let messages = imap.imap_ok("UID FETCH 1:* (BODY.PEEK[])")?;
        ensure!(messages.concat().contains(&marker(name)), "it has {} other messages", messages.len());
        Ok(())
    })
}

fn await_sent(remote: &MockSmtpServer, name: &str) -> anyhow::Result<()> {
    eventually(&format!("{name} is delivered"), || {
        let received = remote.received();
        ensure!(received.iter().any(|message| message.text.contains(&marker(name))), "{} others are", received.len());
        Ok(())
    })
}

#[test]
fn restricted_mail_is_on_no_disk_outside_its_region() -> anyhow::Result<()> {
    let remote = MockSmtpServer::start(|_| Behaviour::Accept);
    let refusing = MockSmtpServer::start(|_| Behaviour::Reply(Stage::Rcpt, "550 5.1.1 User unknown"));
    let sites = Sites::start(&Plan {
        places: vec![
            Place::new("d", "east", Role::Both),
            Place::new("a", "north", Role::Both),
            Place::new("b", "south", Role::Store),
            Place::new("x", "east", Role::Gateway),
            Place::spare("c", "west", Role::Store),
        ],
        accounts: vec!["zoe".to_owned()],
        config: format!("[store]\nshards = 1\n{}{}", routed_to(&refusing), remote.route()),
        ..Plan::default()
    })?;
    let operator = Operator::at(&sites, "d")?;
    operator.place("set", "default", ["east", "north", "south"], &[])?;
    operator.join("c")?;
    operator.place("add", "europe", ["north", "south", "west"], &["--restricted"])?;
    operator.add_accounts("europe", &["ann", "bob"])?;
    // Otherwise zoe would belong in europe too.
    operator.run("policy set account.placement default")?;
    operator.run("policy set filter.blocked_types js")?;
    operator.run(&format!("forward set {} --to bob@mock.example", address("bob")))?;

    send_while_up(operator, &remote)?;
    send_while_down(&sites, &remote)?;
    eventually("the check passes", || operator.run("placement check europe"))?;
    check_disks(&sites)
}

fn send_while_up(operator: Operator<'_>, remote: &MockSmtpServer) -> anyhow::Result<()> {
    let (d, x) = (operator.sites.node("d")?, operator.sites.node("x")?);
    for (gateway, local, name) in [(d, "zoe", PUBLIC), (d, "ann", "received-d"), (x, "ann", "received-x")] {
        accepted(&receive(gateway, local, &marked(name, "a.bin"))?)?;
        await_in_inbox(gateway, local, name)?;
    }
    accepted(&receive(d, "bob", &marked("forwarded", "a.bin"))?)?;
    await_sent(remote, "forwarded")?;
    accepted(&submit(&mut log_in(x)?, "r@mock.example", "submitted")?)?;
    await_sent(remote, "submitted")?;
    accepted(&submit(&mut log_in(d)?, &format!("r@{SINK_DOMAIN}"), "bounced")?)?;
    await_in_inbox(d, "ann", "bounced")?;

    accepted(&receive(d, "ann", &marked("quarantined", "a.js"))?)?;
    let listed = operator.run("quarantine list")?;
    let id = listed.lines().nth(1).and_then(|line| line.split_whitespace().next());
    operator.run(&format!("quarantine release {}", id.with_context(|| listed.clone())?))?;
    await_in_inbox(d, "ann", "quarantined")
}

/// No shard of the region has a majority, so both messages are deferred. Their senders repeat them later.
fn send_while_down(sites: &Sites, remote: &MockSmtpServer) -> anyhow::Result<()> {
    let (d, x, down) = (sites.node("d")?, sites.node("x")?, [sites.node("b")?, sites.node("c")?]);
    let (inbound, mut smtp) = (marked("down-in", "a.bin"), log_in(x)?);
    down.into_iter().try_for_each(Node::kill)?;
    let replies = thread::scope(|scope| {
        let received = scope.spawn(|| receive(d, "ann", &inbound));
        [submit(&mut smtp, "r@mock.example", "down-out"), received.join().unwrap()]
    });
    for reply in replies {
        let reply = reply?;
        ensure!(reply.starts_with('4'), "{reply}");
    }
    accepted(&receive(d, "zoe", &marked(PUBLIC, "b.bin"))?).context("default is down too")?;
    down.into_iter().try_for_each(Node::launch)?;
    down.into_iter().try_for_each(|store| store.await_ready(START_PATIENCE))?;
    eventually("the repeated message is accepted", || accepted(&receive(d, "ann", &inbound)?))?;
    await_in_inbox(d, "ann", "down-in")?;
    eventually("the submission is accepted", || accepted(&submit(&mut log_in(x)?, "r@mock.example", "down-out")?))?;
    await_sent(remote, "down-out")
}

fn check_disks(sites: &Sites) -> anyhow::Result<()> {
    let (inside, outside) = (sites.node("a")?, sites.node("d")?);
    // Before the stop, which purges the log and deletes the write-ahead logs.
    outside.pause()?;
    let logged = search::in_files(&outside.data().join("log"))?;
    ensure!(logged.contains(&marker(PUBLIC)), "the search misses the mail of default in the log: {logged:?}");
    let mut foreign = vec![("files of d", search::in_files(outside.folder())?)];
    outside.resume()?;
    sites.nodes().try_for_each(Node::terminate)?;
    foreign.push(("files of x", search::in_files(sites.node("x")?.folder())?));
    let databases = search::in_databases(outside)?;
    for (database, found) in databases.iter().filter(|(database, _)| *database != "log") {
        ensure!(found.contains(&marker(PUBLIC)), "the search misses the mail of default in {database}: {found:?}");
    }
    foreign.extend(databases);
    let own = search::in_databases(inside)?;
    for name in RESTRICTED {
        for (place, found) in &foreign {
            ensure!(!found.contains(&marker(name)), "{name} is stored outside its region, in {place}");
        }
        ensure!(own.iter().any(|(_, found)| found.contains(&marker(name))), "the search misses {name} in its region");
    }
    Ok(())
}
