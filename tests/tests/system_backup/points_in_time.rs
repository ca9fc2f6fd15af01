//! Restores of whole clusters: to points in time, during an upgrade, and as the manual describes them.

use std::{collections::BTreeSet, env, fs, path::Path, process::Command, thread::sleep, time::Duration};

use jiff::Timestamp;
use securanet_tests::{
    backups::Backups,
    cluster::{
        node::{Node, Role},
        sites::{Place, Plan, Sites},
    },
    contacts::between,
    dialogue::Dialogue,
    probes::wait_until,
    random::Random,
    release::previous_binary,
    s3::S3,
    server::{Options, Server, binary, must},
    wall_clock::WallClock,
};
use serde_json::Value;

const PAGE: &str = include_str!("../../../node/src/manual/backup.md");
/// Their ids are in several shards.
const ACCOUNTS: [&str; 3] = ["ann", "bob", "cid"];
/// A restore has all mail that was acknowledged this long before its time.
const BEFORE_MILLIS: i64 = 1000;
/// It has none that was sent this long after.
const AFTER_MILLIS: i64 = 3000;
/// The period from which times are chosen.
const PERIOD_MILLIS: i64 = 4000;

/// A message to all accounts, with the times of this machine.
struct Sent {
    number: String,
    begun: i64,
    acknowledged: i64,
}

fn now() -> i64 {
    Timestamp::now().as_millisecond()
}

fn three_stores(plan: Plan) -> Sites {
    let places = ["a", "b", "c"].map(|name| Place::new(name, name, Role::Both)).into();
    Sites::start(&Plan { places, accounts: ACCOUNTS.map(str::to_owned).into(), ..plan }).unwrap()
}

fn append(file: &Path, lines: &str) {
    fs::write(file, format!("{}\n{lines}", fs::read_to_string(file).unwrap())).unwrap();
}

fn send(node: &Node, number: usize) -> Sent {
    let mut smtp = Dialogue::smtp(node.address("smtp").unwrap(), "EHLO").unwrap();
    let text = format!("line of message {number}\r\n").repeat(if number.is_multiple_of(10) { 2000 } else { 1 });
    let begun = now();
    let reply = smtp.deliver("s@remote.example", &ACCOUNTS, &format!("Subject: m-{number}\r\n\r\n{text}")).unwrap();
    assert!(reply.starts_with("250"), "{reply}");
    Sent { number: number.to_string(), begun, acknowledged: now() }
}

/// Checks that each account has the same messages once each, those of a time among them, and no later one.
fn check(server: &Server, sent: &[Sent], time: i64) {
    let numbers = |wanted: &dyn Fn(&Sent) -> bool| -> BTreeSet<String> {
        sent.iter().filter(|sent| wanted(sent)).map(|sent| sent.number.clone()).collect()
    };
    let required = numbers(&|sent| sent.acknowledged < time - BEFORE_MILLIS);
    let allowed = numbers(&|sent| sent.begun <= time + AFTER_MILLIS);
    assert!(!required.is_empty());
    let mut sessions = ACCOUNTS.map(|account| Dialogue::imap(server.address("imap"), account).unwrap());
    // Deliveries that were pending at that time arrive after the start.
    wait_until(&format!("all accounts have the mail of {time}"), || {
        let found = sessions.each_mut().map(|imap| {
            imap.imap_ok("EXAMINE INBOX").unwrap();
            let all = between(&imap.imap_ok("UID FETCH 1:* (ENVELOPE)").unwrap().concat(), "\"m-", "\"");
            let distinct: BTreeSet<String> = all.iter().cloned().collect();
            assert_eq!(all.len(), distinct.len(), "a duplicate at {time}: {all:?}");
            assert!(distinct.is_subset(&allowed), "later mail at {time}: {:?}", distinct.difference(&allowed));
            distinct
        });
        found.iter().all(|numbers| *numbers == found[0] && numbers.is_superset(&required))
    });
}

/// The first time that can be restored, once there is one.
fn first_restorable(backups: &Backups) -> i64 {
    let mut first = None;
    wait_until("a time is restorable", || {
        let list = backups.command("backup list --json").ok();
        let list = list.map(|text| serde_json::from_str::<Value>(&text).unwrap());
        first = list.and_then(|list| list["clusters"][0]["restorable"][0]["from_unix_millis"].as_i64());
        first.is_some()
    });
    first.unwrap()
}

#[test]
fn restore_to_any_time_has_earlier_mail_once_and_no_later_mail() {
    let s3 = S3::start().unwrap();
    let directory = Backups::in_directory().unwrap();
    let bucket = Backups::in_bucket(&s3, "times").unwrap();
    let clock = WallClock::new(0).unwrap();
    let sites = three_stores(Plan::default());
    for (name, offset, backups) in [("a", "-0.2", Some(&directory)), ("b", "+0.2", Some(&bucket)), ("c", "+0.2", None)]
    {
        let node = sites.node(name).unwrap();
        node.terminate().unwrap();
        // The variable takes precedence over the clock's file, which has whole seconds.
        node.wrap([clock.wrapper(), vec![format!("FAKETIME={offset}")]].concat());
        append(&node.config(), &backups.map(|backups| backups.section(name)).unwrap_or_default());
        node.start().unwrap();
    }
    let restorable = first_restorable(&directory).max(first_restorable(&bucket));
    let nodes: Vec<&Node> = sites.nodes().collect();
    let mut sent = vec![send(nodes[0], 0)];
    let first = restorable.max(now() + BEFORE_MILLIS + 1);
    while now() < first + PERIOD_MILLIS + AFTER_MILLIS + 500 {
        sent.push(send(nodes[sent.len() % nodes.len()], sent.len()));
        sleep(Duration::from_millis(20));
    }
    for writer in &nodes[..2] {
        writer.cli(&["backup", "run"], "").unwrap();
    }
    drop(sites);

    let mut random = Random::new(36);
    for backups in [&directory; 20].into_iter().chain([&bucket; 4]) {
        let time = first + i64::try_from(random.below(PERIOD_MILLIS.try_into().unwrap())).unwrap();
        let at = Timestamp::from_millisecond(time).unwrap().to_string();
        check(&backups.restore(&at, Options::default()).unwrap(), &sent, time);
    }
}

#[test]
fn store_backs_up_while_the_others_run_the_previous_release() {
    let backups = Backups::in_directory().unwrap();
    let sites = three_stores(Plan { release: Some(previous_binary()), ..Plan::default() });
    let old = sites.node("a").unwrap();
    let writer = sites.node("c").unwrap();
    let mut sent = vec![send(old, 0)];
    writer.terminate().unwrap();
    writer.set_release(None);
    append(&writer.config(), &backups.section("c"));
    writer.start().unwrap();
    first_restorable(&backups);
    sent.extend((1..=10).map(|number| send(old, number)));
    writer.cli(&["backup", "run"], "").unwrap();
    drop(sites);

    let server = backups.restore("latest", Options::default()).unwrap();
    check(&server, &sent, now() + BEFORE_MILLIS);
    assert!(server.command("scrub").unwrap().contains(" 0 findings"));
}

/// Runs the commands of a section of the manual's page in the folder `home`, with the folders of this server.
fn follow_page(server: &mut Server, heading: &str, home: &Path) {
    let section = PAGE.split("\n## ").find(|section| section.starts_with(heading)).unwrap();
    let folder = server.folder().display().to_string();
    for line in between(section, "```sh\n", "```").concat().lines() {
        match line {
            "systemctl stop securanet" => server.terminate().unwrap(),
            "systemctl start securanet" => server.restart().unwrap(),
            "systemctl restart securanet" => server.terminate().and_then(|()| server.restart()).unwrap(),
            _ => {
                let line = line.replace("/var/lib/securanet", "\"$NODE/data\"").replace("/etc/securanet", "\"$NODE\"");
                assert!(!line.contains(" /"), "a path outside of the test's folders: {line}");
                // The proof that `init` asks for depends on the key.
                let line = line.replace("-g securanet ", "").replace("backup init", "backup init --yes");
                let mut bash = Command::new("bash");
                bash.args(["-euc", &line]).current_dir(home).env("NODE", &folder);
                bash.env("PATH", format!("{}:{}", binary().parent().unwrap().display(), env::var("PATH").unwrap()));
                bash.env("SECURANET_CONFIG", server.config()).env("XDG_STATE_HOME", &folder).env("no_proxy", "*");
                must(bash, if line.contains("restore-cluster") { "y\n" } else { "" }).unwrap();
            }
        }
    }
}

/// Adds the page's `[backup]` to the file of a running server.
fn add_section(server: &mut Server, s3: &S3) {
    let section = between(PAGE, "```toml\n", "```").remove(0).replace("https://s3.example.org", &s3.endpoint());
    append(&server.config(), &section);
    server.set_config(&section);
}

#[test]
fn manual_leads_from_an_empty_machine_to_readable_mail() {
    let s3 = S3::start().unwrap();
    s3.create_bucket("mail-backup", Some(1)).unwrap();
    let home = tempfile::tempdir().unwrap();
    let mut lost = Server::start(&["ann"]).unwrap();
    let message = format!("Subject: saved\r\n\r\n{}", "a line of text\r\n".repeat(3000));
    let mut smtp = Dialogue::smtp(lost.address("smtp"), "EHLO").unwrap();
    assert!(smtp.deliver("s@remote.example", &["ann"], &message).unwrap().starts_with("250"));
    drop(smtp);
    s3.node_file_lines("mail-backup", lost.folder());
    add_section(&mut lost, &s3);
    follow_page(&mut lost, "Set up a backup", home.path());
    follow_page(&mut lost, "Check the backup", home.path());
    for file in ["backup.key", "s3-credentials"] {
        fs::copy(lost.folder().join(file), home.path().join(file)).unwrap();
    }
    drop(lost);

    // The package starts the service.
    let mut new = Server::prepare(Options::default()).unwrap();
    new.restart().unwrap();
    add_section(&mut new, &s3);
    follow_page(&mut new, "Restore everything", home.path());
    let mut imap = Dialogue::imap(new.address("imap"), "ann").unwrap();
    imap.imap_ok("SELECT INBOX").unwrap();
    assert!(imap.fetch_message(1).unwrap().ends_with(message.as_bytes()));
}
