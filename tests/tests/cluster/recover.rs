//! Two of three sites are lost for good, and the third continues after `securanet group recover`, as an operator runs
//! it.

use std::{
    collections::BTreeSet,
    fs,
    path::PathBuf,
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

use securanet_tests::{
    dialogue::Dialogue,
    server::{Options, Server, binary},
};
use serde_json::{Value, json};

/// Longer than any step takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(120);

fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let start = Instant::now();
    while !holds() {
        assert!(start.elapsed() < PATIENCE, "timeout: {what}");
        sleep(Duration::from_millis(100));
    }
}

fn status(via: &Server) -> Value {
    serde_json::from_str(&via.cli(&["status", "--json"], "").unwrap()).unwrap()
}

/// Whether exactly these nodes vote in all groups, as another one reports it.
fn vote(via: &Server, nodes: &[&str]) -> bool {
    let voters = |group: &Value| {
        let mut voters: Vec<String> = serde_json::from_value(group["voters"].clone()).unwrap();
        voters.sort();
        voters
    };
    status(via)["groups"].as_array().unwrap().iter().all(|group| voters(group) == nodes)
}

fn deliver(server: &Server, id: &str) {
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    // Large enough for a blob.
    let text = "a line to be found again\r\n".repeat(700);
    let message = format!("From: s@remote.example\r\nMessage-ID: <{id}>\r\nSubject: {id}\r\n\r\n{text}");
    let reply = smtp.deliver("s@remote.example", &["ann", "bob"], &message).unwrap();
    assert!(reply.starts_with("250"), "{reply}");
}

/// Waits until an account's INBOX has exactly these messages: mail for several shards is acknowledged when one of them
/// has stored it, and then delivered to the others. Returns the UIDVALIDITY.
fn await_inbox(server: &Server, who: &str, subjects: &[&str]) -> u32 {
    wait_until(&format!("{subjects:?} are in the INBOX of {who}"), || inbox(server, who).1 == subjects);
    inbox(server, who).0
}

/// The UIDVALIDITY of an account's INBOX and its subjects, sorted: several groups deliver at the same time, in any
/// order.
fn inbox(server: &Server, who: &str) -> (u32, Vec<String>) {
    let mut imap = Dialogue::imap(server.address("imap"), who).unwrap();
    let selected = imap.imap_ok("SELECT INBOX").unwrap();
    let validity = selected.iter().find_map(|line| line.split_once("UIDVALIDITY ")?.1.split_once(']')).unwrap().0;
    let found = imap.imap_ok("UID SEARCH ALL").unwrap();
    let uids = found.iter().filter_map(|line| line.strip_prefix("* SEARCH")).flat_map(str::split_whitespace);
    let uids: Vec<u32> = uids.map(|uid| uid.parse().unwrap()).collect();
    let subject = |uid: &u32| {
        let text = String::from_utf8(imap.fetch_message(*uid).unwrap()).unwrap();
        assert_eq!(text.matches("a line to be found again").count(), 700);
        text.lines().find_map(|line| line.strip_prefix("Subject: ")).unwrap().to_owned()
    };
    let mut subjects: Vec<String> = uids.iter().map(subject).collect();
    subjects.sort();
    (validity.parse().unwrap(), subjects)
}

fn refused(node: &Server, words: &[&str]) -> String {
    let output = node.try_cli(words, "").unwrap();
    assert!(!output.status.success(), "{words:?} was not refused");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn cluster_is_recovered_from_one_of_three_sites() {
    let mut a = Server::create_cluster("a", &["ann", "bob"]).unwrap();
    let (mut b, mut c) =
        (Server::member("b", Options::default()).unwrap(), Server::member("c", Options::default()).unwrap());
    a.add_node(&mut b).unwrap();
    a.add_node(&mut c).unwrap();
    wait_until("all three vote", || vote(&c, &["a", "b", "c"]) && status(&c)["survives"]["any_node"] == true);
    deliver(&a, "m-1");
    deliver(&b, "m-2");
    let before = await_inbox(&c, "ann", &["m-1", "m-2"]);
    // For groups with another leader, the status includes what only the leader knows.
    let printed = status(&c);
    let known = |group: &Value| group["lag_entries"].is_u64() && group["replicas"][0]["hollow"] == false;
    assert!(printed["groups"].as_array().unwrap().iter().all(known), "{printed:#}");
    assert!(printed["nodes"].as_array().unwrap().iter().all(|node| node["disk_free_bytes"].is_u64()), "{printed:#}");

    a.kill();
    b.kill();
    wait_until("the status begins with the problems", || {
        let printed = c.cli(&["status"], "").unwrap();
        let mut lines = printed.lines();
        let first = ["!! node a at site a does not respond", "!! node b at site b does not respond"];
        first.iter().all(|line| lines.next() == Some(line)) && lines.next().unwrap().contains("has no leader")
    });
    assert!(c.cli(&["status"], "").unwrap().contains("survives the loss of any node: NO, of any site: NO"));
    let read = refused(&c, &["account", "list"]);
    assert!(read.contains("with a majority") && read.contains("`securanet status`"), "{read}");
    assert!(!read.contains("few seconds") && !read.contains("commit"), "{read}");
    assert!(refused(&c, &["group", "recover"]).contains("stop this node first"));
    c.kill();
    assert!(refused(&c, &["group", "recover"]).contains("--consent \"remove a b\""));
    assert!(refused(&c, &["group", "recover", "--consent", "remove a"]).contains("nothing was changed"));
    let printed = c.cli(&["group", "recover", "--consent", "remove a b"], "").unwrap();
    assert!(printed.contains("everything after log entry") && printed.contains("node a: no response"), "{printed}");
    assert!(c.cli(&["group", "recover", "--consent", "remove a b"], "").unwrap().contains("recovered already"));
    assert!(
        refused(&c, &["group", "recover", "--consent", "remove a"]).contains("no group can or must be recovered here")
    );
    c.restart().unwrap();

    let (after, there) = inbox(&c, "ann");
    assert_eq!(there, ["m-1", "m-2"]);
    assert!(after > before, "{before} {after}");
    deliver(&c, "m-3");
    await_inbox(&c, "ann", &["m-1", "m-2", "m-3"]);
    await_inbox(&c, "bob", &["m-1", "m-2", "m-3"]);
    let nodes = status(&c)["nodes"].clone();
    let state =
        |name: &str| nodes.as_array().unwrap().iter().find(|node| node["name"] == name).unwrap()["state"].clone();
    assert_eq!([state("a"), state("b"), state("c")], ["removed", "removed", "active"]);

    // A removed node starts again.
    a.begin().unwrap();
    wait_until("its connection is refused with the reason", || c.log().contains("node a was removed from the cluster"));
    deliver(&c, "m-4");
    assert!(vote(&c, &["c"]));
    a.kill();

    // New stores make the cluster redundant again.
    let (mut d, mut e) =
        (Server::member("d", Options::default()).unwrap(), Server::member("e", Options::default()).unwrap());
    c.add_node(&mut d).unwrap();
    c.add_node(&mut e).unwrap();
    wait_until("all three vote", || vote(&c, &["c", "d", "e"]) && status(&c)["survives"]["any_node"] == true);
    let gateway = c.start_gateway("g", Options::default()).unwrap();
    wait_until("a node that is only a gateway shows the same status", || {
        let printed = status(&gateway);
        printed["survives"]["any_site"] == true
            && printed["nodes"].as_array().unwrap().len() == 6
            && vote(&gateway, &["c", "d", "e"])
    });
    c.kill();
    wait_until("another node leads", || {
        status(&d)["groups"]
            .as_array()
            .unwrap()
            .iter()
            .all(|group| !group["leader"].is_null() && group["leader"] != "c")
    });
    deliver(&d, "m-5");
    await_inbox(&e, "bob", &["m-1", "m-2", "m-3", "m-4", "m-5"]);
}

#[test]
fn recovery_of_some_groups_removes_the_lost_nodes_from_the_directory() {
    let mut a = Server::create_cluster("a", &["ann", "bob"]).unwrap();
    let mut others = ["b", "c", "d"].map(|name| Server::member(name, Options::default()).unwrap());
    others.iter_mut().for_each(|node| a.add_node(node).unwrap());
    let [b, c, d] = &mut others;
    // The shards of this placement have d as a voter instead of c: without b and d they lose their majority, and the
    // other groups do not.
    a.command("placement add far --sites d,a,b").unwrap();
    let placed = |group: &Value, third: &str| {
        let voters: BTreeSet<String> = serde_json::from_value(group["voters"].clone()).unwrap();
        voters == BTreeSet::from(["a", "b", third].map(str::to_owned)) && group["lag_entries"] == 0
    };
    wait_until("three vote in each group", || {
        let printed = status(&a);
        let groups = printed["groups"].as_array().unwrap();
        let third = |group: &Value| if group["group"].as_u64().unwrap() > 8 { "d" } else { "c" };
        groups.len() == 13 && groups.iter().all(|group| placed(group, third(group)))
    });
    b.kill();
    d.kill();
    a.kill();
    let printed = a.cli(&["group", "recover", "--consent", "remove b d"], "").unwrap();
    assert!(
        printed.contains("Recovered groups: 9, 10, 11, 12.") && printed.contains("removes nodes b, d"),
        "{printed}"
    );
    a.restart().unwrap();
    wait_until("the directory group has removed them", || {
        let nodes = status(c)["nodes"].clone();
        let states = nodes.as_array().unwrap().iter().map(|node| node["state"].clone());
        states.eq(["active", "removed", "active", "removed"])
    });
    wait_until("the two remaining stores vote in the groups of both", || {
        let printed = status(c);
        let mut groups = printed["groups"].as_array().unwrap().iter().take(9);
        groups.all(|group| group["voters"] == json!(["a", "c"]) || group["voters"] == json!(["c", "a"]))
    });
    deliver(c, "m-1");
    await_inbox(&a, "ann", &["m-1"]);
    await_inbox(&a, "bob", &["m-1"]);
}

/// The current file of a server's write-ahead log, and its size.
fn end_of_log(server: &Server) -> (PathBuf, usize) {
    let files = fs::read_dir(server.folder().join("data/log")).unwrap().map(|file| file.unwrap().path());
    let wal = files.filter(|file| file.extension().is_some_and(|name| name == "log")).max().unwrap();
    let size = fs::read(&wal).unwrap().len();
    (wal, size)
}

/// Changes one bit in the first record after an earlier end of the log, so that all writes since then are lost. The last
/// records of a killed server may be unsynced or unacknowledged, and their loss is no damage.
fn damage_log((wal, end): (PathBuf, usize)) {
    // RocksDB does not check the up to six bytes of padding before a record.
    const PADDING_BYTES_MAX: usize = 6;
    let mut bytes = fs::read(&wal).unwrap();
    bytes[end + PADDING_BYTES_MAX] ^= 1;
    fs::write(wal, bytes).unwrap();
}

#[test]
fn single_node_with_a_damaged_log_starts_only_after_consent() {
    let mut alone = Server::start(&["ann", "bob"]).unwrap();
    deliver(&alone, "m-1");
    deliver(&alone, "m-2");
    let before = await_inbox(&alone, "ann", &["m-1", "m-2"]);
    assert!(refused(&alone, &["group", "recover"]).contains("stop this node first"));
    alone.kill();
    assert!(refused(&alone, &["group", "recover"]).contains("there is nothing to recover"));
    // The start moves the old entries from the write-ahead log to tables.
    alone.restart().unwrap();
    let before_delivery = end_of_log(&alone);
    deliver(&alone, "m-3");
    alone.kill();
    damage_log(before_delivery);

    alone.begin().unwrap();
    wait_until("it refuses to start", || !alone.is_running());
    let log = alone.log();
    assert!(log.contains("synced writes are missing") && log.contains("`securanet group recover`"), "{log}");
    assert!(refused(&alone, &["group", "recover"]).contains("--consent \"accept the loss\""));
    let printed = alone.cli(&["group", "recover", "--consent", "accept the loss"], "").unwrap();
    assert!(printed.contains("group 0: everything after log entry"), "{printed}");
    alone.restart().unwrap();
    let (after, left) = inbox(&alone, "ann");
    assert!(after > before && left.starts_with(&["m-1", "m-2"].map(str::to_owned)), "{before} {after} {left:?}");
    deliver(&alone, "m-4");
    wait_until("new mail arrives", || inbox(&alone, "ann").1.last().is_some_and(|last| last == "m-4"));
}

#[test]
fn status_ignores_a_closed_output_pipe() {
    let alone = Server::start(&[]).unwrap();
    let mut piped = Command::new("sh");
    // The reader of the output exits before the first line is written.
    piped.args(["-c", "(sleep 1; exec \"$0\" status --config \"$1\") | true"]);
    let output = piped.arg(binary()).arg(alone.config()).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
}
