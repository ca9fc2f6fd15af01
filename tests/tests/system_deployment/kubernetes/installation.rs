//! An installation in the pod runner, with an account and a load whose messages are recorded.

use std::{
    env, fs,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread::{self, sleep},
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use securanet_tests::{
    cluster::load::message,
    dialogue::Dialogue,
    pods::{
        Runner,
        manifests::{configure, list, render},
    },
    sent_messages::SentMessages,
    server::{DOMAIN, PASSWORD, address},
};
use serde_json::Value;

/// The only Kubernetes cluster, or the first of three.
pub(crate) const CLUSTER: &str = "north";
pub(crate) const STORES: [&str; 3] = ["store-main-0", "store-main-1", "store-main-2"];
pub(crate) const GATEWAY_FILE: &str = "manifests/base/shared/gateway.toml";
pub(crate) const STORE_FILE: &str = "manifests/base/shared/store.toml";

/// A number from the environment, for the long form of a test.
pub(crate) fn parameter(name: &str, default: usize) -> usize {
    env::var(name).map_or(default, |value| value.parse().expect(name))
}

/// The last object of a kind whose name begins with this.
pub(crate) fn object<'o>(objects: &'o mut [Value], kind: &str, name: &str) -> &'o mut Value {
    let is_it =
        |object: &&mut Value| object["kind"] == kind && object["metadata"]["name"].as_str().unwrap().starts_with(name);
    objects.iter_mut().rfind(is_it).expect(name)
}

/// `kubectl rollout restart`
pub(crate) fn restart(workload: &mut Value) {
    workload["spec"]["template"]["metadata"]["annotations"]["restartedAt"] = format!("{:?}", Instant::now()).into();
}

pub(crate) struct Installation {
    pub(crate) runner: Arc<Runner>,
    pub(crate) folder: PathBuf,
    sent: SentMessages,
    numbers: AtomicUsize,
    /// Raised before and after stores are killed, so it is odd meanwhile.
    kills: AtomicUsize,
}

impl Installation {
    /// Runs `configure`. The only change to its result: the test may log in to IMAP without TLS.
    pub(crate) fn new(runner: &Arc<Runner>, options: &[&str]) -> anyhow::Result<Self> {
        let folder = runner.folder.join("mail");
        configure(&folder, options)?;
        let (sent, numbers, kills) = Default::default();
        let new = Self { runner: runner.clone(), folder, sent, numbers, kills };
        new.edit(GATEWAY_FILE, "name = \"imap\"", "name = \"imap\"\ntrusted_networks = [\"10.0.0.0/8\"]")?;
        Ok(new)
    }

    pub(crate) fn edit(&self, file: &str, old: &str, new: &str) -> anyhow::Result<()> {
        let text = fs::read_to_string(self.folder.join(file))?;
        ensure!(text.contains(old), "{file} has no {old}");
        Ok(fs::write(self.folder.join(file), text.replace(old, new))?)
    }

    /// `kubectl apply -k`; returns the objects.
    pub(crate) fn apply(&self) -> anyhow::Result<Vec<Value>> {
        let objects = render(&self.folder)?;
        self.runner.apply(CLUSTER, &objects)?;
        Ok(objects)
    }

    /// Applies changed objects and waits for the rollout.
    pub(crate) fn roll_out(&self, objects: &[Value]) -> anyhow::Result<()> {
        self.runner.apply(CLUSTER, objects)?;
        self.runner.rollout()
    }

    /// Applies the folder, waits for the cluster and adds the account.
    pub(crate) fn start(&self) -> anyhow::Result<Vec<Value>> {
        let objects = self.apply()?;
        self.await_voters(3)?;
        self.add_account()?;
        Ok(objects)
    }

    pub(crate) fn add_account(&self) -> anyhow::Result<()> {
        self.cli(&["domain", "add", DOMAIN])?;
        self.runner.pod("store")?.cli(&["account", "add", &address("ann")], &format!("{PASSWORD}\n")).map(drop)
    }

    /// Runs a command on a store that is ready.
    pub(crate) fn cli(&self, words: &[&str]) -> anyhow::Result<String> {
        self.runner.pods("store").iter().find(|pod| pod.is_ready()).context("no store is ready")?.cli(words, "")
    }

    /// Null if there is none.
    pub(crate) fn status(&self) -> Value {
        self.cli(&["status", "--json"]).ok().and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default()
    }

    /// Waits until all pods are ready, all groups have so many voters, and there is no problem.
    pub(crate) fn await_voters(&self, count: usize) -> anyhow::Result<()> {
        self.runner.rollout()?;
        let waited = self.runner.wait(&format!("{count} stores vote in all groups"), || {
            let status = self.status();
            let is_healthy = status["survives"]["any_node"] == true && list(&status["problems"]).count() == 0;
            is_healthy && list(&status["groups"]).all(|group| list(&group["voters"]).count() == count)
        });
        waited.with_context(|| format!("{:?}", self.cli(&["status"])))
    }

    /// Waits until a pod's start says that it waits for this.
    pub(crate) fn await_reason(&self, pod: &str, reason: &str) -> anyhow::Result<()> {
        let says_it = || self.runner.pods(pod).iter().any(|pod| pod.get("/startedz").contains(reason));
        self.runner.wait(&format!("{pod} reports {reason:?}"), says_it)
    }

    /// Kills these stores, and keeps them from being created again until the next `hold`.
    pub(crate) fn kill(&self, stores: &[&str]) -> anyhow::Result<()> {
        self.runner.hold(stores);
        let pods = || stores.iter().flat_map(|store| self.runner.pods(store));
        self.kills.fetch_add(1, Ordering::SeqCst);
        pods().for_each(|pod| pod.delete_within(Duration::ZERO));
        self.runner.wait(&format!("{stores:?} are gone"), || pods().count() == 0)?;
        self.kills.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }

    pub(crate) fn empty_volumes(&self, stores: &[&str]) -> anyhow::Result<()> {
        stores.iter().try_for_each(|store| Ok(fs::remove_dir_all(self.runner.volume("data", store))?))
    }

    /// Sends a message on a new connection, and returns the time that it took. It must be accepted, unless a store is
    /// killed meanwhile: the gateway has no copy of what it has passed to that store.
    pub(crate) fn send(&self) -> anyhow::Result<Duration> {
        let (id, start) = (format!("{}@remote.example", self.numbers.fetch_add(1, Ordering::SeqCst)), Instant::now());
        let kills = self.kills.load(Ordering::SeqCst);
        self.sent.attempt(&id);
        let mut smtp =
            Dialogue::smtp(self.runner.address(CLUSTER, "mail", 25), "EHLO").context("SMTP connection refused")?;
        let reply = smtp.deliver("s@remote.example", &["ann"], &message(&id))?;
        if reply.starts_with("451") && (kills % 2 == 1 || kills != self.kills.load(Ordering::SeqCst)) {
            return Ok(start.elapsed());
        }
        ensure!(reply.starts_with("250"), "{reply}");
        self.sent.acknowledge(&id);
        Ok(start.elapsed())
    }

    /// Waits until so many more messages of the load are accepted.
    pub(crate) fn await_mail(&self, count: usize) -> anyhow::Result<()> {
        let before = self.sent.count();
        self.runner.wait("more mail is accepted", || self.sent.count() >= before + count)
    }

    /// Sends and reads mail during `work`. Each message must be accepted, and an IMAP client may only have to reconnect.
    pub(crate) fn under_load(&self, work: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
        let is_over = AtomicBool::new(false);
        let continues = |pause_millis| {
            sleep(Duration::from_millis(pause_millis));
            !is_over.load(Ordering::SeqCst)
        };
        let send = || {
            let mut times = std::iter::from_fn(|| continues(100).then(|| self.send()));
            times.try_fold(Duration::ZERO, |slowest, time| {
                anyhow::Ok(slowest.max(time.inspect_err(|error| eprintln!("{error:#}"))?))
            })
        };
        let (worked, sent, read) = thread::scope(|scope| {
            let (sender, reader) = (scope.spawn(send), scope.spawn(|| self.read_while(|| continues(500))));
            let worked = self.await_mail(5).and_then(|()| work());
            is_over.store(true, Ordering::SeqCst);
            (worked, sender.join().unwrap(), reader.join().unwrap())
        });
        eprintln!("{} messages, the slowest in {:?}; {} IMAP sessions", self.sent.count(), sent?, read?);
        worked?;
        self.check_mail()
    }

    /// Returns the number of sessions.
    fn read_while(&self, continues: impl Fn() -> bool) -> anyhow::Result<usize> {
        let mut sessions = 0;
        while continues() {
            sessions += 1;
            let mut imap =
                Dialogue::imap(self.runner.address(CLUSTER, "mail", 143), "ann").context("IMAP connection refused")?;
            while continues()
                && let Ok((_, reply)) = imap.imap_say("EXAMINE INBOX")
            {
                ensure!(reply.contains("OK"), "{reply}");
            }
        }
        Ok(sessions)
    }

    /// No acknowledged message is lost or duplicated, and each store has all their content.
    pub(crate) fn check_mail(&self) -> anyhow::Result<()> {
        ensure!(self.sent.count() > 0, "no message was sent");
        self.sent.check_inboxes(self.runner.address(CLUSTER, "mail", 143), &["ann"]);
        for store in self.runner.pods("store") {
            let scrub = store.cli(&["scrub"], "")?;
            ensure!(scrub.contains(" 0 findings"), "{}: {scrub}", store.name);
        }
        Ok(())
    }

    /// How many clusters were ever created.
    pub(crate) fn clusters_created(&self) -> usize {
        self.runner.history("store").iter().map(|pod| pod.log().matches("creating the cluster").count()).sum()
    }
}
