//! Tests the checks that follow a run under load: changes that no client has made must be detected.

use std::time::Duration;

use securanet_tests::{
    cluster::{
        check::{PATIENCE, check},
        load::{Known, Strength, Workload, routed_to, sink},
        node::Role,
        sites::{Place, Plan, Sites},
    },
    dialogue::Dialogue,
    probes::wait_until,
    real_ports::wait,
    server::address,
};

#[test]
fn checks_detect_lost_duplicated_changed_and_refused_mail() {
    let sink = sink();
    let accounts = ["ann".to_owned()];
    let plan = Plan {
        places: vec![Place::new("a", "north", Role::Both)],
        accounts: accounts.to_vec(),
        config: routed_to(&sink),
        seed: 1,
        clocks: true,
        ..Plan::default()
    };
    let sites = Sites::start(&plan).unwrap();
    let workload = Workload::new(&sites, &accounts, sink);
    let strength = Strength { senders: 2, submitters: 1, pause_millis: 60 };
    let ((), known) = workload.load(strength, 1, || {
        wait_until("each kind of client has stored enough", || {
            workload.sent.counts().0 > 60 && workload.submitted.counts().0 > 20 && workload.appended.counts().0 > 3
        });
    });
    let outcome = check(&workload, known, PATIENCE).unwrap();
    assert!(outcome.sent.0 > 10 && outcome.submitted.0 > 3 && outcome.appended.0 > 3, "{outcome:?}");
    assert!(outcome.stayed == 1 && outcome.bodies > 10, "{outcome:?}");
    assert!(outcome.in_doubt > 0 && outcome.repeated == outcome.in_doubt, "{outcome:?}");

    let noticed = || format!("{:#}", check(&workload, Known::default(), Duration::from_secs(1)).unwrap_err());
    let sent_again = workload.sink.received().remove(0);
    let mut smtp = Dialogue::smtp(workload.sink.address(), "EHLO").unwrap();
    for line in [format!("MAIL FROM:{}", sent_again.from), format!("RCPT TO:{}", sent_again.to[0])] {
        smtp.expect(&line, "250").unwrap();
    }
    smtp.expect("DATA", "354").unwrap();
    smtp.send_data(sent_again.text.as_bytes()).unwrap();
    assert!(noticed().contains("was sent again after"), "{}", noticed());

    let node = sites.node("a").unwrap();
    let mut imap = Dialogue::imap(node.address("imap").unwrap(), "ann").unwrap();
    imap.imap_ok("SELECT INBOX").unwrap();
    let flagged = imap.imap_ok("UID SEARCH RETURN (MIN) ALL").unwrap().join(" ");
    let uid = flagged.split("MIN ").nth(1).unwrap().trim().to_owned();
    imap.imap_ok(&format!("UID COPY {uid} INBOX")).unwrap();
    assert!(noticed().contains("P2"), "{}", noticed());
    imap.imap_ok(&format!("UID MOVE {uid} Archive")).unwrap();
    assert!(noticed().contains("in Archive as UID"), "{}", noticed());
    imap.imap_ok("SELECT Archive").unwrap();
    imap.imap_ok("STORE * +FLAGS (\\Deleted)").unwrap();
    imap.imap_ok("EXPUNGE").unwrap();
    imap.imap_ok("SELECT INBOX").unwrap();
    imap.imap_ok("STORE * +FLAGS (\\Deleted)").unwrap();
    imap.imap_ok("EXPUNGE").unwrap();
    assert!(noticed().contains("P1"), "{}", noticed());

    node.cli(&["account", "suspend", &address("ann")], "").unwrap();
    let replies = ["550 5.2.1", "535 5.7.8", "NO [CONTACTADMIN]"];
    let are_noticed = || Ok(replies.iter().all(|reply| workload.broken().join("\n").contains(reply)));
    let (noticed, _) = workload.load(strength, 2, || wait("each refusal is noticed", are_noticed));
    assert!(noticed.is_ok(), "not all of {replies:?}: {:#?}", workload.broken());
}
