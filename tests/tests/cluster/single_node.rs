//! A node that has run alone joins a cluster, unless it has accounts.

use std::fs;

use securanet_tests::{
    probes::wait_until,
    server::{Options, Server},
};

/// A node with `[cluster]` in its file, and the data directory of a single node that was killed. So its last changes are only
/// in its log.
fn member_with_data_of(mut alone: Server) -> Server {
    alone.kill();
    let member = Server::member("b", Options::default()).unwrap();
    fs::rename(alone.folder().join("data"), member.folder().join("data")).unwrap();
    member
}

fn assert_no_upgrade_is_logged(server: &Server) {
    wait_until("the level is raised", || server.log().contains("all groups have the newest level"));
    assert!(!server.log().contains("upgrade"), "{}", server.log());
}

#[test]
fn node_without_accounts_joins_and_keeps_its_old_data_in_a_folder() {
    let a = Server::create_cluster("a", &["ann"]).unwrap();
    assert_no_upgrade_is_logged(&a);
    let join = format!("join --token {}", a.command("node token").unwrap().trim());

    let with_account = member_with_data_of(Server::start(&["bob"]).unwrap());
    let refused = with_account.command(&join).unwrap_err().to_string();
    assert!(refused.contains("contains the mail of a single node (accounts)"), "{refused}");
    assert!(with_account.folder().join("data/state").exists());

    let alone = Server::start(&[]).unwrap();
    assert_no_upgrade_is_logged(&alone);
    alone.command("domain add old.example").unwrap();
    let mut b = member_with_data_of(alone);
    let printed = b.command(&join).unwrap();
    assert!(printed.contains("before-join") && printed.contains("old.example"), "{printed}");
    b.restart().unwrap();
    assert!(b.command("account list").unwrap().contains("ann@"));
    assert!(!b.command("domain list").unwrap().contains("old.example"));
    assert_no_upgrade_is_logged(&b);

    let data = Some(b.folder().join("data/before-join"));
    let mut old = Server::prepare(Options { data, ..Options::default() }).unwrap();
    old.restart().unwrap();
    assert!(old.command("domain list").unwrap().contains("old.example"));
}
