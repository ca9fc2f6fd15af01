//! Forms a cluster as an operator does: nodes are added, drained, replaced after the loss of a disk and removed, and
//! invalid commands are refused.

use std::{
    fs,
    process::{Command, Output},
    thread::{self, sleep},
    time::{Duration, Instant},
};

use securanet_tests::{
    dialogue::Dialogue,
    server::{Options, Server, address, binary, run},
    wall_clock::WallClock,
};

/// Longer than any step takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(120);

fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let start = Instant::now();
    while !holds() {
        assert!(start.elapsed() < PATIENCE, "timeout: {what}");
        sleep(Duration::from_millis(100));
    }
}

/// Whether a node votes in all groups, as another one reports it; `None` if only in some.
fn votes(via: &Server, node: &str) -> Option<bool> {
    let status = via.cli(&["status", "--json"], "").unwrap();
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    let groups = status["groups"].as_array().unwrap();
    let votes = |group: &&serde_json::Value| group["voters"].as_array().unwrap().iter().any(|voter| voter == node);
    match groups.iter().filter(votes).count() {
        0 => Some(false),
        some => (some == groups.len()).then_some(true),
    }
}

/// The sorted voters of each group, as another node reports them; empty for a group without a leader.
fn voters(via: &Server) -> Vec<Vec<String>> {
    let status = via.cli(&["status", "--json"], "").unwrap();
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    let voters = |group: &serde_json::Value| {
        let mut voters: Vec<String> = serde_json::from_value(group["voters"].clone()).unwrap();
        voters.sort();
        if group["leader"].is_null() { Vec::new() } else { voters }
    };
    status["groups"].as_array().unwrap().iter().map(voters).collect()
}

/// Whether exactly these nodes vote in all groups, and each group has a leader.
fn vote(via: &Server, nodes: &[&str]) -> bool {
    voters(via).iter().all(|voters| voters == nodes)
}

/// Whether a node leads a group, as another one reports it.
fn leads(via: &Server, node: &str, group: usize) -> bool {
    let status = via.cli(&["status", "--json"], "").unwrap();
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    status["groups"][group]["leader"] == node
}

fn deliver(server: &Server, id: &str) {
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO").unwrap();
    // Every third message has a part that is large enough for a blob.
    let lines = if id.ends_with('3') { 700 } else { 2 };
    let text = "a line to be found again\r\n".repeat(lines);
    let message = format!("From: s@remote.example\r\nMessage-ID: <{id}>\r\nSubject: {id}\r\n\r\n{text}");
    let reply = smtp.deliver("s@remote.example", &["ann"], &message).unwrap();
    assert!(reply.starts_with("250"), "{reply}");
}

/// The subjects in ann's INBOX.
fn subjects(server: &Server) -> Vec<String> {
    let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
    imap.imap_ok("SELECT INBOX").unwrap();
    let found = imap.imap_ok("UID SEARCH ALL").unwrap();
    let uids = found.iter().filter_map(|line| line.strip_prefix("* SEARCH")).flat_map(str::split_whitespace);
    let uids: Vec<u32> = uids.map(|uid| uid.parse().unwrap()).collect();
    let subject = |uid: &u32| {
        let text = String::from_utf8(imap.fetch_message(*uid).unwrap()).unwrap();
        text.lines().find_map(|line| line.strip_prefix("Subject: ")).unwrap().to_owned()
    };
    uids.iter().map(subject).collect()
}

fn refused(node: &Server, words: &[&str]) -> String {
    let output = node.try_cli(words, "").unwrap();
    assert!(!output.status.success(), "{words:?} was not refused");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn cluster_nodes_are_added_replaced_and_removed() {
    let mut a = Server::create_cluster("a", &["ann"]).unwrap();
    deliver(&a, "m-1");
    // The gateway joins before the other stores and knows only this one.
    let gateway = a.start_gateway("g", Options::default()).unwrap();
    let (mut b, mut c) =
        (Server::member("b", Options::default()).unwrap(), Server::member("c", Options::default()).unwrap());
    assert!(b.restart().unwrap_err().to_string().contains("securanet join"), "the node is in no cluster");
    a.add_node(&mut b).unwrap();
    // The second node adds the third one.
    b.add_node(&mut c).unwrap();
    for (at, server) in [&a, &b, &c].into_iter().enumerate() {
        deliver(server, &format!("m-{}", at + 2));
    }
    for server in [&a, &b, &c] {
        assert_eq!(subjects(server), ["m-1", "m-2", "m-3", "m-4"]);
    }
    let all = |server: &Server| ["a", "b", "c"].iter().all(|node| votes(server, node) == Some(true));
    wait_until("all three vote", || all(&a) && all(&c));
    let printed = b.cli(&["status"], "").unwrap();
    assert!(printed.contains("survives the loss of any node: yes, of any site: yes"), "{printed}");

    // Transfers the leadership of a group; only its leader can do that.
    let servers = [("a", &a), ("b", &b), ("c", &c)];
    let (leader, others): (Vec<_>, Vec<_>) = servers.into_iter().partition(|(name, _)| leads(&b, name, 3));
    let ((old, there), (new, elsewhere)) = (leader[0], others[0]);
    let why = refused(elsewhere, &["node", "lead", new, "3"]);
    assert!(why.contains(&format!("does not lead group 3: node {old} does")), "{why}");
    assert!(refused(there, &["node", "lead", "nobody", "3"]).contains("there is no store nobody"));
    there.cli(&["node", "lead", new, "3"], "").unwrap();
    assert!(leads(elsewhere, new, 3) && !leads(there, old, 3));

    // Replicas can be compared only while their node is stopped.
    assert!(refused(&b, &["digest"]).contains("stop the node first"));

    // A node that is stopped with SIGTERM transfers its leaderships before it drains.
    let (stopped, took) = thread::scope(|scope| {
        let stopping = scope.spawn(|| {
            let begun = Instant::now();
            a.terminate().unwrap();
            begun.elapsed()
        });
        let mut longest = Duration::ZERO;
        while !stopping.is_finished() || longest.is_zero() {
            let start = Instant::now();
            deliver(&b, "m-again");
            longest = longest.max(start.elapsed());
        }
        (longest, stopping.join().unwrap())
    });
    println!("longest delivery while a node was stopped: {stopped:?}");
    assert!(stopped < Duration::from_secs(6), "{stopped:?}");
    assert!(took < Duration::from_secs(8), "{took:?}: the node waited for connections that other nodes never close");
    let digests: serde_json::Value = serde_json::from_str(&a.cli(&["digest", "--json"], "").unwrap()).unwrap();
    assert!(digests.as_array().is_some_and(|groups| groups.len() == 9), "{digests}");
    assert!(digests[0]["tables"].as_array().is_some_and(|tables| tables.len() > 3), "{digests}");
    a.restart().unwrap();
    let so_far = subjects(&b).len();

    // The cluster survives the loss of any node, including the one whose token the gateway used: it knows the others.
    a.kill();
    deliver(&gateway, "m-5");
    deliver(&c, "m-6");
    assert_eq!(subjects(&gateway).len(), so_far + 2);
    a.restart().unwrap();
    wait_until("it has caught up", || subjects(&a).len() == so_far + 2);

    // A node loses its disk and joins again under its name.
    b.kill();
    fs::remove_dir_all(b.folder().join("data")).unwrap();
    deliver(&a, "m-7");
    let token = a.cli(&["node", "replace", "b"], "").unwrap();
    let without = a.cli(&["node", "token"], "").unwrap();
    assert!(refused(&b, &["join", "--token", without.trim()]).contains("node b exists already"));
    b.cli(&["join", "--token", token.trim()], "").unwrap();
    b.restart().unwrap();
    wait_until("it has all data again", || {
        Dialogue::imap(b.address("imap"), "ann").is_ok() && subjects(&b).len() == so_far + 3
    });
    wait_until("it votes again", || all(&a));

    // Removes a node: it has to be drained first.
    for via in [&a, &gateway] {
        assert!(refused(via, &["node", "remove", "c"]).contains("node drain c"));
    }
    a.cli(&["node", "drain", "c"], "").unwrap();
    wait_until("it has no votes", || votes(&a, "c") == Some(false));
    // The node serves its clients until it is stopped.
    deliver(&c, "m-drained");
    assert_eq!(subjects(&c).len(), so_far + 4);
    a.cli(&["node", "remove", "c"], "").unwrap();
    assert!(a.cli(&["node", "list"], "").unwrap().contains("removed"));
    c.restart().ok();
    wait_until("its connections are refused", || {
        [&a, &b].iter().any(|server| server.log().contains("node c was removed from the cluster"))
    });
    deliver(&b, "m-8");
    assert_eq!(subjects(&a).len(), so_far + 5);
}

#[test]
fn refused_join_has_a_reason() {
    let a = Server::create_cluster("a", &["ann"]).unwrap();
    let token = a.cli(&["node", "token"], "").unwrap();
    let mut b = Server::member("b", Options::default()).unwrap();
    assert!(refused(&b, &["join", "--token", "x"]).contains("must begin with securanet-join-1"));
    let cut = &token.trim()[..60];
    assert!(refused(&b, &["join", "--token", cut]).contains("token is incomplete"));
    let printed = b.cli(&["join", "--token", token.trim()], "").unwrap();
    assert!(
        printed.contains("the cluster now has two sites, a and b") && printed.contains("a third site"),
        "{printed}"
    );
    assert!(refused(&b, &["join", "--token", token.trim()]).contains("node b is a member of a cluster already"));
    assert!(refused(&b, &["create-cluster"]).contains("nothing was changed"));
    b.restart().unwrap();
    let c = Server::member("c", Options::default()).unwrap();
    assert!(refused(&c, &["join", "--token", token.trim()]).contains("unknown, used or expired"));
    // The token of another cluster at the same address.
    let other = Server::create_cluster("z", &["ann"]).unwrap();
    let foreign = other.cli(&["node", "token"], "").unwrap();
    let (secrets, _) = foreign.trim().rsplit_once(".127").unwrap();
    let (_, here) = token.trim().rsplit_once(".127").unwrap();
    assert!(
        refused(&c, &["join", "--token", &format!("{secrets}.127{here}")]).contains("token is from another cluster")
    );
    // A standalone node with mail of its own.
    let mut alone = Server::start(&["bob"]).unwrap();
    alone.terminate().unwrap();
    let data = c.folder().join("data");
    fs::remove_dir_all(&data).unwrap();
    fs::rename(alone.folder().join("data"), &data).unwrap();
    let token = a.cli(&["node", "token"], "").unwrap();
    assert!(refused(&c, &["join", "--token", token.trim()]).contains("contains the mail of a single node"));
}

#[test]
fn standalone_node_keeps_its_mail_as_first_node_of_a_cluster() {
    let mut a = Server::start(&["ann"]).unwrap();
    deliver(&a, "m-1");
    deliver(&a, "m-3");
    a.create_cluster_on("a").unwrap();
    assert_eq!(subjects(&a), ["m-1", "m-3"]);
    let (mut b, mut c) =
        (Server::member("b", Options::default()).unwrap(), Server::member("c", Options::default()).unwrap());
    a.add_node(&mut b).unwrap();
    a.add_node(&mut c).unwrap();
    wait_until("all have votes", || ["a", "b", "c"].iter().all(|node| votes(&a, node) == Some(true)));
    a.kill();
    deliver(&b, "m-4");
    assert_eq!(subjects(&c), ["m-1", "m-3", "m-4"]);
    let mut imap = Dialogue::imap(c.address("imap"), "ann").unwrap();
    imap.imap_ok("SELECT INBOX").unwrap();
    let large = String::from_utf8(imap.fetch_message(2).unwrap()).unwrap();
    assert_eq!(large.matches("a line to be found again").count(), 700, "the blob is on this node too");

    // The stores that have joined keep deleted mail as well, without the node that began to keep it.
    for command in ["UID STORE 2 +FLAGS (\\Deleted)", "EXPUNGE"] {
        imap.imap_ok(command).unwrap();
    }
    assert_eq!(subjects(&b), ["m-1", "m-4"]);
    b.command(&format!("deleted recover {}", address("ann"))).unwrap();
    imap.imap_ok("SELECT INBOX").unwrap();
    assert_eq!(imap.fetch_message(4).unwrap(), large.as_bytes());
}

#[test]
fn interrupted_join_is_repeated_with_the_same_token() {
    let a = Server::create_cluster("a", &["ann"]).unwrap();
    let token = a.cli(&["node", "token"], "").unwrap();
    let mut b = Server::member("b", Options::default()).unwrap();
    for file in ["cluster/certificate.pem", "node.json"] {
        // A folder in the place of the file that is written first.
        let in_the_way = b.folder().join(format!("data/{file}.new"));
        fs::create_dir_all(&in_the_way).unwrap();
        let why = refused(&b, &["join", "--token", token.trim()]);
        assert!(why.contains(file), "{why}");
        fs::remove_dir(in_the_way).unwrap();
    }
    b.cli(&["join", "--token", token.trim()], "").unwrap();
    b.restart().unwrap();
    wait_until("it votes", || vote(&a, &["a", "b"]));
}

#[test]
fn store_on_its_old_disk_is_refused_after_it_was_replaced() {
    let a = Server::create_cluster("a", &["ann"]).unwrap();
    let (mut b, mut c) =
        (Server::member("b", Options::default()).unwrap(), Server::member("c", Options::default()).unwrap());
    a.add_node(&mut b).unwrap();
    a.add_node(&mut c).unwrap();
    wait_until("all three vote", || vote(&c, &["a", "b", "c"]));
    b.kill();
    // The same name at another address, as if the old disk were in another machine.
    let mut old = Server::member("b", Options::default()).unwrap();
    fs::rename(b.folder().join("data"), old.folder().join("data")).unwrap();
    let token = a.cli(&["node", "replace", "b"], "").unwrap();
    b.cli(&["join", "--token", token.trim()], "").unwrap();
    b.restart().unwrap();
    wait_until("the new one votes", || vote(&c, &["a", "b", "c"]) && subjects(&b).is_empty());
    let nodes = a.cli(&["node", "list"], "").unwrap();

    old.begin().unwrap();
    wait_until("the old one ends", || !old.is_running());
    let printed = old.log();
    assert!(printed.contains("this node was removed from the cluster or replaced"), "{printed}");
    assert!(printed.contains("node b was replaced: its current replica id is 4, and this process has 2"), "{printed}");
    assert!([&a, &c].iter().any(|store| store.log().contains("node b was replaced")), "{}", a.log());
    assert_eq!(a.cli(&["node", "list"], "").unwrap(), nodes, "the old process has changed the node list");
    deliver(&a, "m-1");
    assert_eq!(subjects(&b), ["m-1"]);
}

#[test]
fn replaced_gateway_is_refused() {
    let a = Server::create_cluster("a", &["ann"]).unwrap();
    let mut stolen = a.start_gateway("g", Options::default()).unwrap();
    deliver(&stolen, "m-1");
    a.cli(&["node", "remove", "g"], "").unwrap();
    let new = a.start_gateway_by(&["node", "replace", "g"], "g", Options::default()).unwrap();
    deliver(&new, "m-2");
    let refused = || a.log().contains("node g was replaced");
    wait_until("the old one is refused", refused);
    stolen.begin().unwrap();
    sleep(Duration::from_secs(2));
    // The old gateway may not even start listening.
    let taken = stolen.is_ready() && {
        let smtp = Dialogue::smtp(stolen.address("smtp"), "EHLO");
        let reply = smtp.and_then(|mut smtp| smtp.deliver("s@remote.example", &["ann"], "Subject: m-3\r\n\r\n"));
        reply.is_ok_and(|reply| reply.starts_with("250"))
    };
    assert!(!taken, "the replaced gateway still delivers");
    assert_eq!(subjects(&new), ["m-1", "m-2"]);
}

#[test]
fn votes_of_a_lost_store_are_reassigned_after_the_configured_time() {
    let a = Server::create_cluster("a", &["ann"]).unwrap();
    let mut others = ["b", "c", "d"].map(|name| Server::member(name, Options::default()).unwrap());
    others.iter_mut().for_each(|node| a.add_node(node).unwrap());
    let [b, c, d] = &mut others;
    wait_until("each group has three voters", || voters(c).iter().all(|voters| voters.len() == 3));
    assert!(refused(&a, &["policy", "set", "cluster.replace_after", "soon"]).contains("such as"));
    a.cli(&["policy", "set", "cluster.replace_after", "12s"], "").unwrap();
    let gone = Instant::now();
    b.kill();
    wait_until("the others vote", || vote(c, &["a", "c", "d"]));
    assert!(gone.elapsed() >= Duration::from_secs(12), "{:?}", gone.elapsed());
    deliver(c, "m-1");
    // Without waiting for a node that is lost for good.
    a.cli(&["policy", "set", "cluster.replace_after", "1h"], "").unwrap();
    d.kill();
    wait_until("it is known to vote", || refused(&a, &["node", "remove", "d"]).contains("remove it with --force"));
    a.cli(&["node", "remove", "d", "--force"], "").unwrap();
    wait_until("it votes no more", || vote(c, &["a", "c"]));
    deliver(c, "m-2");
}

/// Runs the CLI with another clock.
fn under(clock: &WallClock, server: &Server, words: &[&str]) -> Output {
    let wrapper = clock.wrapper();
    let mut command = Command::new(&wrapper[0]);
    command.args(&wrapper[1..]).arg(binary()).args(words).arg("--config").arg(server.config());
    run(command, "").unwrap()
}

/// Longer than a node's certificate is valid.
const OFF_SECONDS: i64 = 100 * 86_400;

#[test]
fn cluster_restarts_after_its_certificates_expired() {
    let clock = WallClock::new(0).unwrap();
    let node = |name: &str| Server::member(name, Options { wrapper: clock.wrapper(), ..Options::default() }).unwrap();
    let (mut a, mut b, mut c) = (node("a"), node("b"), node("c"));
    a.cli(&["create-cluster"], "").unwrap();
    a.restart().unwrap();
    a.add_accounts(&["ann"]).unwrap();
    a.add_node(&mut b).unwrap();
    a.add_node(&mut c).unwrap();
    let mut gateway = a.start_gateway("g", Options { wrapper: clock.wrapper(), ..Options::default() }).unwrap();
    wait_until("all three vote", || vote(&c, &["a", "b", "c"]));
    deliver(&gateway, "m-1");
    for node in [&mut gateway, &mut a, &mut b, &mut c] {
        node.terminate().unwrap();
    }

    clock.set(OFF_SECONDS).unwrap();
    for node in [&mut a, &mut b, &mut c] {
        node.restart().unwrap();
    }
    wait_until("all groups have leaders", || vote(&c, &["a", "b", "c"]));
    deliver(&b, "m-2");
    // A node that is only a gateway cannot issue certificates, so it has to join again.
    let why = gateway.restart().unwrap_err().to_string();
    assert!(
        why.contains("certificate.pem: the certificate has expired") && why.contains("securanet node replace g"),
        "{why}"
    );
    let token = a.cli(&["node", "replace", "g"], "").unwrap();
    let joined = under(&clock, &gateway, &["join", "--token", token.trim()]);
    assert!(joined.status.success(), "{}", String::from_utf8_lossy(&joined.stderr));
    gateway.restart().unwrap();
    wait_until("it serves", || Dialogue::imap(gateway.address("imap"), "ann").is_ok());
    assert_eq!(subjects(&gateway), ["m-1", "m-2"]);
}
