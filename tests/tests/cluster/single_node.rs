//! A node that has run alone joins a cluster, with a token or by `[enrolment]`, unless it has accounts or mail.

use std::fs;

use securanet_tests::{
    dialogue::Dialogue,
    probes::wait_until,
    server::{Options, Server, address},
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

    let alone = Server::start(&["bob"]).unwrap();
    let mut imap = Dialogue::imap(alone.address("imap"), "bob").unwrap();
    assert!(imap.append("INBOX", b"Subject: kept\r\n\r\ntext\r\n").unwrap().starts_with("OK"));
    alone.command(&format!("account remove {} --yes", address("bob"))).unwrap();
    let refused = member_with_data_of(alone).command(&join).unwrap_err().to_string();
    assert!(refused.contains("(removed accounts)") && refused.contains("deleted purge"), "{refused}");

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

#[test]
fn enrolment_refuses_queued_mail_and_continues_an_interrupted_move() {
    let mut a = Server::create_cluster("a", &["ann"]).unwrap();
    let secret = a.folder().join("store.secret");
    fs::write(&secret, "0123456789abcdef".repeat(4)).unwrap();
    let enrolment = format!(
        "[enrolment]\nsecret_file = \"{secret}\"\ninitial_stores = [\"{store}\"]\n\
         [[enrolment.admit]]\nrole = \"store\"\nsecret_file = \"{secret}\"\nnames = \"*\"\nnodes_max = 3\n",
        secret = secret.display(),
        store = a.address("cluster"),
    );
    a.set_config(&enrolment);
    a.restart().unwrap();

    let without_delivery = Options { config: "[delivery]\nenabled = false".to_owned(), ..Options::default() };
    let alone = Server::start_with(without_delivery, &["bob"]).unwrap();
    let mut submission = Dialogue::submission(alone.address("submission"), "bob").unwrap();
    submission.submit("bob", "eve@remote.example", "queued@test.example").unwrap();
    alone.command(&format!("account remove {} --yes", address("bob"))).unwrap();
    let mut with_queue = member_with_data_of(alone);
    with_queue.set_config(&enrolment);
    let refused = with_queue.restart().unwrap_err().to_string();
    assert!(refused.contains("(queued messages)") && refused.contains("shows no waiting mail"), "{refused}");
    assert!(with_queue.folder().join("data/state").exists());

    let mut b = member_with_data_of(Server::start(&[]).unwrap());
    let data = b.folder().join("data");
    fs::create_dir(data.join("before-join.moving")).unwrap();
    fs::rename(data.join("state"), data.join("before-join.moving/state")).unwrap();
    b.set_config(&enrolment);
    b.restart().unwrap();
    assert!(b.command("account list").unwrap().contains("ann@"));
    assert!(data.join("before-join/state").exists() && data.join("before-join/log").exists());
}
