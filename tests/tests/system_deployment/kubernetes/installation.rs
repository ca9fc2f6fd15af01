//! An installation on Kubernetes, with an account and a load whose messages are recorded.

use std::{
    env, fs,
    path::PathBuf,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    thread::{self, sleep},
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use securanet_tests::{
    cluster::load::message,
    dialogue::Dialogue,
    kubernetes::{
        Kubernetes, Namespace, Pod,
        manifests::{configure, list, render},
    },
    sent_messages::SentMessages,
    server::{DOMAIN, PASSWORD, address},
};
use serde_json::Value;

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
    pub(crate) kubernetes: Kubernetes,
    /// With several, the one whose gateways get the load.
    pub(crate) namespace: Namespace,
    pub(crate) folder: PathBuf,
    sent: SentMessages,
    numbers: AtomicUsize,
    /// Raised before and after pods are killed, so it is odd meanwhile.
    kills: AtomicUsize,
}

impl Installation {
    /// Runs `configure` for `~/mail`. The only change to its result: the test may log in to IMAP without TLS.
    pub(crate) fn new(kubernetes: &Kubernetes, options: &[&str]) -> anyhow::Result<Self> {
        let new = Self::at(kubernetes, "mail", "securanet");
        configure(&new.folder, options)?;
        new.permit_plain_imap()?;
        Ok(new)
    }

    /// As [`Self::new`] with another name for folder and namespace, after an earlier installation was stopped.
    pub(crate) fn named(kubernetes: &Kubernetes, name: &str, options: &[&str]) -> anyhow::Result<Self> {
        let new = Self::at(kubernetes, name, name);
        configure(&new.folder, options)?;
        new.permit_plain_imap()?;
        new.edit("kustomization.yaml", "namespace: securanet", &format!("namespace: {name}"))?;
        Ok(new)
    }

    /// The installation of a folder in the home folder, which the caller writes.
    pub(crate) fn at(kubernetes: &Kubernetes, folder: &str, namespace: &str) -> Self {
        Self {
            kubernetes: kubernetes.clone(),
            namespace: kubernetes.namespace(namespace),
            folder: kubernetes.folder.join(folder),
            sent: SentMessages::default(),
            numbers: AtomicUsize::new(0),
            kills: AtomicUsize::new(0),
        }
    }

    pub(crate) fn permit_plain_imap(&self) -> anyhow::Result<()> {
        self.edit(GATEWAY_FILE, "name = \"imap\"", "name = \"imap\"\ntrusted_networks = [\"10.0.0.0/8\"]")
    }

    pub(crate) fn edit(&self, file: &str, old: &str, new: &str) -> anyhow::Result<()> {
        let text = fs::read_to_string(self.folder.join(file))?;
        ensure!(text.contains(old), "{file} has no {old}");
        Ok(fs::write(self.folder.join(file), text.replace(old, new))?)
    }

    /// `kubectl apply -k`; returns the objects.
    pub(crate) fn apply(&self) -> anyhow::Result<Vec<Value>> {
        self.namespace.kubectl(&["apply", "-k", &self.folder.to_string_lossy()])?;
        render(&self.folder)
    }

    /// Applies changed objects and waits for the rollout.
    pub(crate) fn roll_out(&self, objects: &[Value]) -> anyhow::Result<()> {
        self.namespace.apply(objects)?;
        self.namespace.rollout()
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
        self.namespace.pod("store")?.cli(&["account", "add", &address("ann")], &format!("{PASSWORD}\n")).map(drop)
    }

    /// Runs a command on a store that is ready.
    pub(crate) fn cli(&self, words: &[&str]) -> anyhow::Result<String> {
        self.namespace.pods("store").iter().find(|pod| pod.is_ready).context("no store is ready")?.cli(words, "")
    }

    /// Null if there is none.
    pub(crate) fn status(&self) -> Value {
        self.cli(&["status", "--json"]).ok().and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default()
    }

    /// Waits until all pods are ready, all groups have so many voters, and there is no problem.
    pub(crate) fn await_voters(&self, count: usize) -> anyhow::Result<()> {
        self.namespace.rollout()?;
        let waited = self.kubernetes.wait(&format!("{count} stores vote in all groups"), || {
            let status = self.status();
            let is_healthy = status["survives"]["any_node"] == true && list(&status["problems"]).count() == 0;
            is_healthy && list(&status["groups"]).all(|group| list(&group["voters"]).count() == count)
        });
        waited.with_context(|| format!("{:?}", self.cli(&["status"])))
    }

    /// Waits until a pod's start says that it waits for this.
    pub(crate) fn await_reason(&self, pod: &str, reason: &str) -> anyhow::Result<()> {
        let says_it = || self.namespace.pods(pod).iter().any(|pod| pod.get("/startedz").contains(reason));
        self.kubernetes.wait(&format!("{pod} reports {reason:?}"), says_it)
    }

    /// Ends these pods as a power failure does, and deletes them. Their controllers create new ones.
    pub(crate) fn kill(&self, names: &[&str]) -> anyhow::Result<()> {
        let pods = names.iter().map(|name| self.namespace.pod(name)).collect::<anyhow::Result<Vec<_>>>()?;
        self.kills.fetch_add(1, Ordering::SeqCst);
        // Frozen first, so that they neither act on SIGTERM nor are started again in the same pod.
        pods.iter().filter(|pod| pod.is_running()).try_for_each(|pod| pod.signal("STOP"))?;
        self.namespace.kubectl(&[&["delete", "pod", "--force", "--grace-period=0", "--wait=false"], names].concat())?;
        for pod in &pods {
            // It fails if the kubelet was faster.
            pod.signal("KILL").ok();
        }
        self.kubernetes.wait(&format!("{names:?} have ended"), || !pods.iter().any(Pod::is_running))?;
        self.kills.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }

    /// Kills these stores and deletes their claims, so that they return on new volumes.
    pub(crate) fn lose_volumes(&self, stores: &[&str]) -> anyhow::Result<()> {
        for store in stores {
            self.namespace.kubectl(&["delete", "pvc", &format!("data-{store}"), "--wait=false"])?;
        }
        self.kill(stores)
    }

    /// The store that leads the directory group (group 0).
    pub(crate) fn leader(&self) -> anyhow::Result<String> {
        let status = self.status();
        Ok(status["groups"][0]["leader"].as_str().with_context(|| format!("no leader in {status}"))?.to_owned())
    }

    /// Waits until these stores were replaced by new pods. Two stores must be up at any time.
    pub(crate) fn await_one_at_a_time(&self, old: &[Pod]) -> anyhow::Result<()> {
        let mut fewest = old.len();
        self.kubernetes.wait("all stores have restarted", || {
            let mut up = self.kubernetes.pods("store");
            up.retain(|pod| pod.get("/startedz") == "started\n");
            fewest = fewest.min(up.len());
            up.len() == old.len() && up.iter().all(|pod| old.iter().all(|old| old.uid != pod.uid))
        })?;
        ensure!(fewest >= 2, "two stores were down");
        ensure!(old.iter().all(|pod| pod.log().contains("stop permitted")), "a store has stopped without its permit");
        self.namespace.rollout()
    }

    /// Sends a message on a new connection, and returns the time that it took. It must be accepted, unless a store is
    /// killed meanwhile: the gateway has no copy of what it has passed to that store.
    pub(crate) fn send(&self) -> anyhow::Result<Duration> {
        let (id, start) = (format!("{}@remote.example", self.numbers.fetch_add(1, Ordering::SeqCst)), Instant::now());
        let kills = self.kills.load(Ordering::SeqCst);
        self.sent.attempt(&id);
        let mut smtp =
            Dialogue::smtp(self.namespace.address("mail", 25)?, "EHLO").context("SMTP connection refused")?;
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
        self.kubernetes.wait("more mail is accepted", || self.sent.count() >= before + count)
    }

    /// Sends and reads mail during `work`. Each message must be accepted, and an IMAP client may only have to reconnect.
    pub(crate) fn under_load(&self, work: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
        let is_over = AtomicBool::new(false);
        let continues = |pause_millis| {
            sleep(Duration::from_millis(pause_millis));
            !is_over.load(Ordering::SeqCst)
        };
        let send = || {
            let mut times = std::iter::from_fn(|| continues(300).then(|| self.send()));
            times.try_fold(Duration::ZERO, |slowest, time| {
                anyhow::Ok(slowest.max(time.inspect_err(|error| eprintln!("{error:#}"))?))
            })
        };
        let (worked, sent, read) = thread::scope(|scope| {
            let (sender, reader) = (scope.spawn(send), scope.spawn(|| self.read_while(|| continues(1000))));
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
                Dialogue::imap(self.namespace.address("mail", 143)?, "ann").context("IMAP connection refused")?;
            while continues()
                && let Ok((_, reply)) = imap.imap_say("EXAMINE INBOX")
            {
                ensure!(reply.contains("OK"), "{reply}");
            }
        }
        Ok(sessions)
    }

    /// No acknowledged message is lost or duplicated, and each store that has a node has all their content.
    pub(crate) fn check_mail(&self) -> anyhow::Result<()> {
        ensure!(self.sent.count() > 0, "no message was sent");
        self.sent.check_inboxes(self.namespace.address("mail", 143)?, &["ann"]);
        for store in self.kubernetes.pods("store").iter().filter(|pod| !pod.node.is_empty()) {
            let scrub = store.cli(&["scrub"], "")?;
            ensure!(scrub.contains(" 0 findings"), "{}: {scrub}", store.name);
        }
        Ok(())
    }

    /// How many clusters were ever created.
    pub(crate) fn clusters_created(&self) -> usize {
        self.namespace.logs("store").iter().map(|log| log.matches("creating the cluster").count()).sum()
    }
}
