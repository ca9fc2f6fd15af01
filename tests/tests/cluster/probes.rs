//! The probes of a store during its start.

use std::time::Instant;

use securanet_tests::{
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
