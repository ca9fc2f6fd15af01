//! The probes of nodes during a start, an election and the loss of the majority.

use std::time::{Duration, Instant};

use securanet_tests::{
    link::{Pipe, Wire},
    probes::{get, wait_until},
    server::{Options, Server, free_port},
};

#[test]
fn probes_are_answered_while_a_store_waits_for_its_cluster() {
    let mut first = Server::create_cluster("a", &[]).unwrap();
    let port = free_port();
    let config = format!("[probes]\naddress = \"127.0.0.1:{port}\"\n");
    let mut second = Server::member("b", Options { config, ..Options::default() }).unwrap();
    let token = first.cli(&["node", "token"], "").unwrap();
    second.cli(&["join", "--token", token.trim()], "").unwrap();
    // Without the first store, the second one cannot finish its start.
    first.kill();
    let start = Instant::now();
    second.begin().unwrap();
    wait_until("the probes are open", || get(port, "/livez").is_some());
    println!("open after {:?}", start.elapsed());
    let waits = (503, "starting: waiting for the directory group (group 0)".to_owned());
    wait_until("the start waits for the other store", || get(port, "/startedz").as_ref() == Some(&waits));
    assert_eq!(get(port, "/readyz"), Some(waits));
    assert_eq!(get(port, "/livez"), Some((200, "alive".to_owned())));
    assert!(get(port, "/metrics").unwrap().1.contains("securanet_"));
    assert_eq!(get(port, "/v1/status").unwrap().0, 404, "the admin API stays on its own address");
    second.terminate().unwrap();
    assert!(second.log().contains("stopped before the start was complete"), "{}", second.log());

    second.begin().unwrap();
    first.restart().unwrap();
    wait_until("the second store is ready", || get(port, "/readyz") == Some((200, "ready".to_owned())));
    assert_eq!(get(port, "/startedz"), Some((200, "started".to_owned())));
    assert_eq!(second.port("probes"), port);
}

fn with_probes() -> Options {
    Options { config: format!("[probes]\naddress = \"127.0.0.1:{}\"\n", free_port()), ..Options::default() }
}

fn readiness(node: &Server) -> (u16, String) {
    get(node.port("probes"), "/readyz").expect("the probes are open")
}

fn status(via: &Server) -> serde_json::Value {
    serde_json::from_str(&via.command("status --json").unwrap()).unwrap()
}

#[test]
fn nodes_are_ready_during_an_election_and_unready_without_a_majority() {
    let mut a = Server::create_cluster("a", &[]).unwrap();
    let mut b = Server::member("b", with_probes()).unwrap();
    let mut c = Server::member("c", with_probes()).unwrap();
    a.add_node(&mut b).unwrap();
    a.add_node(&mut c).unwrap();
    let gateway = a.start_gateway("g", with_probes()).unwrap();
    wait_until("all three vote", || status(&c)["survives"]["any_node"] == true);
    wait_until("all are ready", || [&b, &c, &gateway].iter().all(|node| readiness(node).0 == 200));

    a.kill();
    wait_until("other nodes lead", || {
        for node in [&b, &c, &gateway] {
            assert_eq!(readiness(node), (200, "ready".to_owned()));
        }
        let status = status(&c);
        status["groups"].as_array().unwrap().iter().all(|group| group["leader"] == "b" || group["leader"] == "c")
    });

    b.kill();
    let lost = Instant::now();
    for node in [&c, &gateway] {
        wait_until("the node is unready", || readiness(node).0 == 503);
        assert!(readiness(node).1.contains("reaches no majority"), "{:?}", readiness(node));
    }
    assert!(lost.elapsed() < Duration::from_secs(15), "{:?}", lost.elapsed());
    // After an orderly stop it has its state and starts without other stores. It remembers the leaders from before.
    c.terminate().unwrap();
    c.restart().unwrap();
    assert_eq!(readiness(&c).0, 503);
    b.restart().unwrap();
    wait_until("all are ready again", || [&b, &c, &gateway].iter().all(|node| readiness(node).0 == 200));
}

#[test]
fn restarted_store_that_leads_is_unready_until_another_store_reaches_it() {
    let mut a = Server::create_cluster("a", &[]).unwrap();
    let mut b = Server::member("b", with_probes()).unwrap();
    let mut c = Server::member("c", with_probes()).unwrap();
    let to_b = Wire::new(Pipe::new(), 0);
    let _link = b.put_behind_link(&to_b).unwrap();
    a.add_node(&mut b).unwrap();
    a.add_node(&mut c).unwrap();
    wait_until("all three vote", || status(&c)["survives"]["any_node"] == true);
    a.kill();
    wait_until("other nodes lead", || {
        let status = status(&c);
        status["groups"].as_array().unwrap().iter().all(|group| group["leader"] == "b" || group["leader"] == "c")
    });
    // In this order b has the longer logs, so it wins each election.
    c.terminate().unwrap();
    b.terminate().unwrap();

    // As when DNS still has the old address of a pod: b reaches c, and c does not reach b.
    to_b.cut();
    c.restart().unwrap();
    b.restart().unwrap();
    wait_until("b leads all groups", || {
        let (code, reason) = readiness(&b);
        assert_eq!(code, 503);
        reason.starts_with("no other store has reached this store")
    });
    to_b.heal();
    wait_until("both are ready", || [&b, &c].iter().all(|node| readiness(node).0 == 200));
}
