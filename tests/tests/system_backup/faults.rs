//! Backups survive kills and power cuts of the writing store, and an outage of S3.
//!
//! `SECURANET_BACKUP_KILLS` sets the number of kills (default 10; 100 in a long run), `SECURANET_BACKUP_SEED` the seed.

use std::{
    fs::{self, File},
    net::SocketAddr,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};

use jiff::Timestamp;
use securanet_tests::{
    backup_site::{ACCOUNT, BackupSite, deliver, deliver_many, message},
    cluster::prometheus::Prometheus,
    dialogue::Dialogue,
    power::{Disk, Loss, NameRule, where_possible},
    probes::wait_until,
    random::Random,
    s3::S3,
    sent_messages::SentMessages,
    server::{Options, Server, address},
    wall_clock::WallClock,
};

/// The account whose messages are purged.
const PURGED: &str = "bob";
/// The clock advances by this between two starts: a blob is collected an hour after its last use.
const STEP_SECONDS: i64 = 2 * 3600;
const RESTORABLE: &str = "securanet_backup_restorable_timestamp_seconds";
/// Pause of a client between two messages, so that a long run fits on the disk.
const PACE: Duration = Duration::from_millis(40);

fn number_from(name: &str, default: u32) -> u32 {
    let number = std::env::var(name).map_or(default, |text| text.parse().expect(name));
    println!("{name}={number}");
    number
}

/// The value of a metric; 0 if it is absent.
fn metric(server: &Server, name: &str) -> f64 {
    let (_, text) = server.api().unwrap().request("GET", "/metrics", None).unwrap();
    let line = text.lines().find(|line| line.split([' ', '{']).next() == Some(name));
    line.map_or(0.0, |line| line.rsplit(' ').next().unwrap().parse().unwrap())
}

fn now_seconds() -> f64 {
    Timestamp::now().as_millisecond() as f64 / 1000.0
}

/// Appends a message with a blob, and expunges it.
fn append_and_expunge(imap: SocketAddr, id: &str) -> anyhow::Result<()> {
    let mut imap = Dialogue::imap(imap, PURGED)?;
    let reply = imap.append("INBOX", message(id, 700).as_bytes())?;
    anyhow::ensure!(reply.contains("APPENDUID"), "{reply}");
    for command in ["SELECT INBOX", "STORE 1:* +FLAGS.SILENT (\\Deleted)", "EXPUNGE"] {
        imap.imap_ok(command)?;
    }
    Ok(())
}

fn purge_attachment(server: &Server, id: &str) {
    append_and_expunge(server.address("imap"), &format!("{id}@client.example")).unwrap();
    server.command(&format!("deleted purge {} --yes", address(PURGED))).unwrap();
}

/// Delivers mail and purges attachments until the server is killed, in half of the rounds after a power cut.
fn run_until_killed(server: &mut Server, disk: &mut Disk, sent: &SentMessages, random: &mut Random, round: u32) {
    let smtp = server.address("smtp");
    let is_killed = AtomicBool::new(false);
    let cuts = random.below(2) == 0;
    thread::scope(|scope| {
        // It ends with an error when the server does, and by its count if this thread fails.
        scope.spawn(|| -> anyhow::Result<()> {
            let mut smtp = Dialogue::smtp(smtp, "EHLO")?;
            for number in (0..1000).take_while(|_| !is_killed.load(Ordering::Relaxed)) {
                deliver(&mut smtp, sent, &format!("round{round}"), number)?;
                thread::sleep(PACE);
            }
            Ok(())
        });
        purge_attachment(server, &format!("purged-{round}"));
        // The moment of the fault. The collection of blobs begins 2 s after the start.
        thread::sleep(Duration::from_millis(random.below(4000) as u64));
        if cuts {
            let loss = Loss::draw(random);
            disk.cut(loss, random);
        }
        server.kill();
        is_killed.store(true, Ordering::Relaxed);
    });
    if cuts {
        disk.restore().unwrap();
    }
}

#[test]
fn backup_of_a_store_that_is_killed_and_loses_power_restores_all_mail() {
    where_possible(|| {
        let kills = number_from("SECURANET_BACKUP_KILLS", 10);
        let mut random = Random::new(number_from("SECURANET_BACKUP_SEED", 1).into());
        // The destination loses power with the store.
        let mut disk = Disk::new(NameRule::Strict).unwrap();
        let share = disk.path().join("share");
        fs::create_dir(&share).unwrap();
        File::open(disk.path()).unwrap().sync_all().unwrap();
        let site =
            BackupSite::new(|_| format!("url = {share:?}\nsnapshot_every = \"3s\"\nfull_every = \"9h\"")).unwrap();
        site.succeeds("init --yes").unwrap();
        // It reaches the real time at the last start.
        let offset = |starts: u32| -STEP_SECONDS * i64::from(kills + 1 - starts);
        let clock = WallClock::new(offset(0)).unwrap();
        let options = Options {
            config: "[store]\ndisk_reserve_bytes = 1048576\n".to_owned(),
            wrapper: clock.wrapper(),
            data: Some(disk.path().join("node/data")),
            ..Options::default()
        };
        let mut server = site.start_server(options).unwrap();
        server.add_account(PURGED).unwrap();
        let sent = SentMessages::default();
        for round in 1..=kills {
            run_until_killed(&mut server, &mut disk, &sent, &mut random, round);
            clock.set(offset(round)).unwrap();
            server.restart().unwrap();
        }
        purge_attachment(&server, "purged-last");
        server.command("backup run").unwrap();
        server.terminate().unwrap();
        clock.set(0).unwrap();
        server.restart().unwrap();
        wait_until("purged blobs are collected", || metric(&server, "securanet_blobs_collected_total") > 0.0);
        server.command("backup run").unwrap();
        server.terminate().unwrap();

        assert!(sent.count() >= kills as usize, "{} messages", sent.count());
        site.succeeds("verify --replay").unwrap();
        sent.check(&site.restore(&[]).unwrap(), &[ACCOUNT]);
    });
}

#[test]
fn outage_of_s3_beyond_the_log_limit_leaves_a_gap_and_backups_resume() {
    let mut s3 = S3::start().unwrap();
    s3.create_bucket("mail", None).unwrap();
    let site = BackupSite::new(|folder| s3.node_file_lines("mail", folder) + "log_bytes_max = 20000").unwrap();
    assert!(site.succeeds("init --yes").unwrap().contains("no Object Lock"));
    let mut server = site.start_server(Options::default()).unwrap();
    let sent = SentMessages::default();
    deliver_many(&server, &sent, "before", 4).unwrap();
    server.command("backup run").unwrap();
    wait_until("the metric is set", || metric(&server, RESTORABLE) > 0.0);
    let prometheus = Prometheus::start().unwrap();
    prometheus.scrape_at([server.address("admin")]).unwrap();
    prometheus.await_resolved(&["BackupFailing"]).unwrap();

    s3.stop();
    let stopped = now_seconds();
    deliver_many(&server, &sent, "outage", 200).unwrap();
    let during = Timestamp::now().as_millisecond();
    prometheus.await_active(&["BackupFailing"]).unwrap();
    assert!(metric(&server, RESTORABLE) <= stopped);
    // The limit takes effect when the state is flushed.
    server.terminate().unwrap();
    server.restart().unwrap();
    deliver_many(&server, &sent, "restarted", 4).unwrap();
    assert!(metric(&server, RESTORABLE) <= stopped);

    s3.restart().unwrap();
    let resumed = now_seconds();
    wait_until("backups resume", || metric(&server, RESTORABLE) > resumed + 1.0);
    server.terminate().unwrap();
    let cluster = site.cluster().unwrap();
    let has_outage = |gap: &serde_json::Value| {
        (gap["from_unix_millis"].as_i64().unwrap()..gap["until_unix_millis"].as_i64().unwrap()).contains(&during)
    };
    assert!(cluster["gaps"].as_array().unwrap().iter().any(has_outage), "{cluster}");
    assert!(site.succeeds("list").unwrap().contains("  gap "));
    site.succeeds("verify --replay").unwrap();
    sent.check(&site.restore(&[]).unwrap(), &[ACCOUNT]);
}
