//! Makes the alerts fire in a real Prometheus by breaking real nodes. Faults that take minutes need `SECURANET_LONG_TESTS=1`.
//!
//! `SecuranetGroupStopped` and `SecuranetOutboundTaskDied` report bugs, and no fault from outside is known to cause them.
//! The alerts about the clients of gateways, about a site without gateway, and most about backups are only tested with
//! `promtool`.

use std::{
    env, fs,
    net::{SocketAddr, TcpStream},
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use securanet_tests::{
    cluster::{
        node::Role,
        ports::free_port,
        prometheus::Prometheus,
        sites::{Place, Plan, Sites},
    },
    dialogue::Dialogue,
    mock_smtp::{Behaviour, MockSmtpServer, Stage},
    random::Random,
    real_ports::{program, wait},
    server::{address, must},
};
use socket2::{Domain, Socket, Type};

/// With eight of them, their mail is in several groups.
const ACCOUNTS: [&str; 8] = ["ann", "bob", "cid", "dan", "eve", "fay", "gus", "hal"];

pub(super) fn is_long() -> bool {
    env::var_os("SECURANET_LONG_TESTS").is_some()
}

/// A cluster whose DNS server does not exist, and its Prometheus.
fn start(places: Vec<Place>, config: &str) -> anyhow::Result<(Sites, Prometheus)> {
    let prometheus = Prometheus::start()?;
    let config = format!("[delivery.dns]\nservers = [\"127.0.0.1:{}\"]\ntimeout_seconds = 1\n{config}", free_port());
    let sites = Sites::start(&Plan {
        places,
        accounts: ACCOUNTS.map(str::to_owned).into(),
        config,
        clocks: true,
        ..Plan::default()
    })?;
    sites.node("a")?.cli(&["policy", "set", "submission.recipients_per_hour", "100000"], "")?;
    prometheus.await_active(&["NoTargets", "NoStoreReports"])?;
    prometheus.scrape(&sites)?;
    prometheus.await_resolved(&["NoTargets", "NoStoreReports"])?;
    Ok((sites, prometheus))
}

/// Submits a message for so many recipients of a domain at node a.
fn submit(sites: &Sites, from: &str, count: usize, domain: &str) -> anyhow::Result<()> {
    let mut smtp = Dialogue::submission(sites.node("a")?.address("submission").context("no listener")?, from)?;
    smtp.expect(&format!("MAIL FROM:<{}>", address(from)), "250")?;
    (0..count).try_for_each(|number| smtp.expect(&format!("RCPT TO:<r{number}@{domain}>"), "250").map(drop))?;
    smtp.expect("DATA", "354")?;
    smtp.expect(&format!("From: {}\r\n\r\n{:?}\r\n.", address(from), Instant::now()), "250").map(drop)
}

/// Restarts a node with more lines in its file.
fn reconfigure(sites: &Sites, prometheus: &Prometheus, name: &str, lines: &str) -> anyhow::Result<()> {
    let node = sites.node(name)?;
    node.terminate()?;
    node.write_config(&(fs::read_to_string(node.config())? + lines))?;
    node.start()?;
    prometheus.scrape(sites)
}

#[test]
fn alerts_of_certificates_and_deliveries_fire() -> anyhow::Result<()> {
    let remote = MockSmtpServer::start(|_| Behaviour::Reply(Stage::Rcpt, "550 5.1.1 User unknown"));
    let (sites, prometheus) = start(vec![Place::new("a", "north", Role::Both)], &remote.route())?;
    let node = sites.node("a")?;
    node.cli(&["policy", "set", "protection.compromise_action", "notify"], "")?;
    prometheus.fires(&["CertificateNotReloaded", "ResolverDead", "FailuresMany", "AccountSuspected"], || {
        fs::write(node.folder().join("certificate.pem"), "damaged")?;
        submit(&sites, "ann", 1, "remote.example")?;
        submit(&sites, "ann", 250, "mock.example")
    })?;
    prometheus.fires(&["CertificateExpiresSoon", "CertificateExpires", "DoubleBounces"], || {
        let mut openssl =
            program("openssl", &["req", "-x509", "-key", "key.pem", "-days", "1", "-out", "certificate.pem"]);
        openssl.args(["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"]).current_dir(node.folder());
        must(openssl, "")?;
        node.cli(&["forward", "set", &address("bob"), "--to", "bob@mock.example"], "")?;
        let mut smtp = Dialogue::smtp(node.address("smtp").context("no listener")?, "EHLO")?;
        (0..12).try_for_each(|number| {
            smtp.deliver("s@mock.example", &["bob"], &format!("Subject: {number}\r\n\r\nx\r\n")).map(drop)
        })
    })?;
    prometheus.fires(&["Uncertain"], || {
        remote.set_behaviour(|_| Behaviour::Drop(Stage::Dot));
        remote.await_idle(Duration::from_secs(120));
        submit(&sites, "ann", 12, "mock.example")
    })?;
    prometheus.fires(&["RouteMissing"], || {
        node.write_config(&fs::read_to_string(node.config())?.replace("name = \"mock\"", "name = \"renamed\""))?;
        node.cli(&["queue", "reroute", "--to", "route:mock", "--all"], "")?;
        node.cli(&["queue", "hold", "--all"], "")?;
        reconfigure(&sites, &prometheus, "a", "")?;
        node.cli(&["queue", "release", "--all"], "")?;
        node.cli(&["queue", "retry", "--all"], "").map(drop)
    })?;
    prometheus.fires(&["QueueOld"], || {
        node.cli(&["queue", "hold", "--all"], "")?;
        sites.clocks.advance(Duration::from_secs(7 * 86_400))
    })?;
    if is_long() { uplink_fails() } else { Ok(()) }
}

/// Five destinations do not respond for five minutes: their listener's backlog is full.
fn uplink_fails() -> anyhow::Result<()> {
    let (silent, at) =
        (Socket::new(Domain::IPV4, Type::STREAM, None)?, SocketAddr::from(([127, 0, 0, 1], free_port())));
    silent.bind(&at.into())?;
    silent.listen(0)?;
    let _in_backlog = TcpStream::connect(at)?;
    let route = |n| {
        format!(
            "[[delivery.routing.routes]]\nname = 'r{n}'\nrecipient_domains = ['d{n}.example']\nhosts = ['[127.0.0.1]:{}']\n",
            at.port()
        )
    };
    let (sites, prometheus) =
        start(vec![Place::new("a", "north", Role::Both)], &(0..5).map(route).collect::<String>())?;
    prometheus.fires(&["UplinkDead"], || {
        sleep(Duration::from_secs(300));
        (0..5).try_for_each(|n| submit(&sites, "ann", 1, &format!("d{n}.example")))
    })
}

#[test]
fn alerts_of_a_queue_without_workers_fire() -> anyhow::Result<()> {
    let (sites, prometheus) = start(vec![Place::new("a", "north", Role::Both)], "[delivery]\nenabled = false\n")?;
    let fill = |messages| (0..messages).try_for_each(|_| submit(&sites, "ann", 600, "remote.example"));
    prometheus.fires(&["QueueStandsStill", "OutboundDueNotTaken"], || {
        fill(2)?;
        sites.clocks.advance(Duration::from_secs(900))
    })?;
    if is_long() {
        prometheus.fires(&["QueueDeep"], || fill(84))?;
        leases_expire()?;
    }
    prometheus.fires(&["BackupFailing"], || {
        reconfigure(&sites, &prometheus, "a", "[backup]\nstores = [\"a\"]\nurl = \"unmounted\"\n")
    })?;
    prometheus.fires(&["DiskBelowReserve"], || {
        reconfigure(&sites, &prometheus, "a", "[store]\ndisk_reserve_bytes = 1_000_000_000_000_000\n")
    })
}

/// A node with deliveries in progress is frozen again and again, for longer than its leases last.
fn leases_expire() -> anyhow::Result<()> {
    let remote = MockSmtpServer::start(|_| Behaviour::Hang(Stage::Greeting, Duration::from_secs(600)));
    let (sites, prometheus) = start(vec![Place::new("a", "north", Role::Both)], &remote.route())?;
    prometheus.fires(&["LeasesLost", "LeaseTakeovers"], || {
        (0..8).try_for_each(|_| {
            ACCOUNTS.iter().try_for_each(|from| submit(&sites, from, 1, "mock.example"))?;
            sleep(Duration::from_secs(3));
            sites.node("a")?.pause()?;
            sleep(Duration::from_secs(8));
            sites.node("a")?.resume()
        })
    })
}

fn three_sites() -> Vec<Place> {
    ["a", "b", "c"].map(|name| Place::new(name, &format!("site-{name}"), Role::Both)).into()
}

#[test]
fn alerts_of_a_cluster_fire() -> anyhow::Result<()> {
    let (sites, prometheus) = start(three_sites(), "")?;
    prometheus.fires(&["ClockWrong"], || sites.clocks.set("c", -5))?;
    wait("preflight names the clock", || {
        Ok(sites.node("a")?.cli(&["preflight"], "").is_err_and(|error| error.to_string().contains("set the clock")))
    })?;
    sites.clocks.set_right()?;
    if is_long() {
        replicas_fall_behind(&sites, &prometheus)?;
    }
    prometheus.fires(&["NodeDown", "GroupWithoutLeader"], || {
        ["b", "c"].iter().try_for_each(|name| sites.node(name)?.kill())
    })?;
    prometheus.fires(&["NoStoreReports"], || sites.node("a")?.kill())
}

/// Delivers messages at node a, each with so many parts that are large enough for a blob.
fn deliver(sites: &Sites, to: &[&str], messages: usize, parts: usize) -> anyhow::Result<()> {
    let mut smtp = Dialogue::smtp(sites.node("a")?.address("smtp").context("no listener")?, "EHLO")?;
    let mut random = Random::new(1);
    for _ in 0..messages {
        let mut text = format!("Subject: {:?}\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n", Instant::now());
        for _ in 0..parts {
            text += &format!("--b\r\n\r\n{:?}\r\n", Instant::now());
            text.extend((0..2000).map(|_| format!("{:09}\r\n", random.below(1_000_000_000))));
        }
        let reply = smtp.deliver("s@remote.example", to, &(text + "--b--\r\n"))?;
        ensure!(reply.starts_with("250"), "{reply}");
    }
    Ok(())
}

fn replicas_fall_behind(sites: &Sites, prometheus: &Prometheus) -> anyhow::Result<()> {
    let (a, c) = (sites.node("a")?, sites.node("c")?);
    // Groups whose leader stays know how far a member is behind.
    wait("the leaders are at home", || Ok(a.log().matches("TransferLeader").count() >= 6))?;
    a.cli(&["account", "add", &address("ida"), "--site", "site-a"], "a long password\n")?;
    // Below 2 Mbit/s, a chunk of a snapshot does not arrive within its time limit.
    let narrow = || {
        ["site-a", "site-b"]
            .iter()
            .flat_map(|site| sites.pipes(site, "site-c"))
            .for_each(|pipe| pipe.set_rate(Some(300_000)))
    };
    prometheus.fires(&["BlobsAwaited"], || {
        narrow();
        deliver(sites, &["ida"], 4, 300)
    })?;
    sites.quicken();
    prometheus.fires(&["MemberSilent", "MemberLags", "NoNodeMayBeLost", "NoSiteMayBeLost"], || {
        c.kill()?;
        deliver(sites, &["ida"], 1100, 0)
    })?;
    prometheus.fires(&["ReplicaHollow", "VotersMissing"], || {
        a.cli(&["node", "remove", "c", "--force"], "")?;
        deliver(sites, &["ida"], 20, 300)?;
        // Once the log is purged, the new replica gets a snapshot.
        prometheus.await_no_group("securanet_group_log_bytes%3E50000")?;
        fs::remove_dir_all(c.data())?;
        c.cli(&["join", "--token", a.cli(&["node", "replace", "c"], "")?.trim()], "")?;
        narrow();
        c.start()?;
        prometheus.scrape(sites)
    })?;
    // Ida's group has only two voters while c fetches its blobs; the others keep a majority without b.
    wait("c votes in the other groups", || {
        let status: serde_json::Value = serde_json::from_str(&a.cli(&["status", "--json"], "")?)?;
        Ok(status["nodes"][2]["votes"] == 8)
    })?;
    prometheus.fires(&["MailWaitsForMailboxes"], || {
        sites.node("b")?.kill()?;
        deliver(sites, &["ida"], 1, 0)?;
        sites.clocks.advance(Duration::from_secs(400))
    })?;
    sites.quicken();
    sites.node("b")?.start()?;
    prometheus.scrape(sites)
}
