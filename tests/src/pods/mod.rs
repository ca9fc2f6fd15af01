//! The pod runner: runs rendered Kubernetes manifests on this machine, in namespaces of its own.
//!
//! It does the work of the StatefulSet and Deployment controllers (`controllers`), of kubelet (`kubelet`, `volumes`,
//! `runtime`), and of the endpoints controller, load balancers and DNS (`services`, `network`). A manifest with a field
//! that it does not know is refused ([`fields`]). Several Kubernetes clusters can share its network.

mod controllers;
pub mod fields;
mod kubelet;
pub mod manifests;
mod network;
mod runtime;
mod services;
mod volumes;

use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    thread::{self, sleep},
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use serde_json::Value;

pub use self::{
    kubelet::Pod,
    network::{EXTERNAL, HOST},
    runtime::Engine,
    services::forward,
};
use self::{
    manifests::{Object, list},
    runtime::Runtime,
    services::Services,
};
use crate::{
    real_ports::{obstacle, run_again},
    restart, skip,
};

/// Interval of all control loops.
const TICK: Duration = Duration::from_millis(100);
/// Longer than any step takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(300);
/// Set in the process that runs in the namespaces: the folder of the test.
const INSIDE: &str = "SECURANET_POD_RUNNER";

/// Runs the current test with a runner. `SECURANET_PODS_ENGINE` (`podman` or `processes`) overrides the engine.
///
/// # Panics
/// When the test fails; the ends of all pods' logs are printed before.
pub fn run(engine: Engine, test: impl FnOnce(&Arc<Runner>) -> anyhow::Result<()>) {
    let Some(folder) = env::var_os(INSIDE) else {
        if let Some(reason) = obstacle(&["ip", "nsenter", "openssl", "curl"]) {
            return skip::report(&reason);
        }
        // The namespaces have no network for the installation.
        manifests::tools();
        let folder = tempfile::Builder::new().prefix("pods-").tempdir().unwrap();
        return run_again(INSIDE, folder.path()).unwrap();
    };
    restart::run_body(|| {
        let runner = Runner::start(Path::new(&folder), engine).unwrap();
        let result = test(&runner);
        if result.is_err() {
            runner.print_logs();
        }
        result.unwrap();
    });
}

/// The objects and pods of one or more Kubernetes clusters.
pub struct Runner {
    /// A folder for the test's files.
    pub folder: PathBuf,
    runtime: Runtime,
    services: Services,
    objects: Mutex<Vec<Arc<Object>>>,
    /// All pods that ever existed, oldest first.
    history: Mutex<Vec<Arc<Pod>>>,
    /// Pods of StatefulSets, and Deployments, that are not scheduled.
    held: Mutex<BTreeSet<String>>,
    /// Pods that cannot reach each other.
    isolated: Mutex<BTreeSet<String>>,
    /// The first error of a background thread.
    failure: Mutex<Option<String>>,
    started: Instant,
}

impl Runner {
    fn start(folder: &Path, engine: Engine) -> anyhow::Result<Arc<Self>> {
        network::create(folder)?;
        let (services, objects, history, held, isolated, failure) = Default::default();
        let (runtime, folder, started) = (Runtime::new(folder, engine)?, folder.to_owned(), Instant::now());
        let runner = Arc::new(Self { folder, runtime, services, objects, history, held, isolated, failure, started });
        services::serve_dns(&runner)?;
        runner.spawn(|runner| {
            loop {
                controllers::reconcile(runner);
                runner.services.update(runner)?;
                sleep(TICK);
            }
        });
        Ok(runner)
    }

    fn spawn(self: &Arc<Self>, work: impl FnOnce(&Arc<Self>) -> anyhow::Result<()> + Send + 'static) {
        let runner = self.clone();
        thread::spawn(move || {
            if let Err(error) = work(&runner) {
                runner.failure.lock().unwrap().get_or_insert(format!("{error:#}"));
            }
        });
    }

    /// Makes the image `name` from a binary.
    pub fn add_image(&self, name: &str, binary: &Path) -> anyhow::Result<()> {
        self.runtime.add_image(name, binary)
    }

    /// `kubectl apply` in a cluster.
    pub fn apply(&self, cluster: &str, rendered: &[Value]) -> anyhow::Result<()> {
        let unchecked = fields::check(rendered, self.runtime.engine)?;
        let mut objects = self.objects.lock().unwrap();
        if objects.is_empty() {
            eprintln!("pods run with {:?}; not checked: {unchecked:?}", self.runtime.engine);
        }
        for value in rendered {
            let new = Object { cluster: cluster.to_owned(), value: value.clone() };
            objects.retain(|old| old.id() != new.id());
            objects.push(Arc::new(new));
        }
        Ok(())
    }

    /// Deletes all objects, and so all pods, except the volumes.
    pub fn delete_all(&self, grace: Duration) -> anyhow::Result<()> {
        self.objects.lock().unwrap().clear();
        self.pods("").iter().for_each(|pod| pod.delete_within(grace));
        self.wait("all pods are gone", || self.pods("").is_empty())
    }

    /// Keeps these pods of StatefulSets, and the pods of these Deployments, from being created.
    pub fn hold(&self, names: &[&str]) {
        *self.held.lock().unwrap() = names.iter().map(|name| (*name).to_owned()).collect();
    }

    /// Cuts the network between the pods with these names; all others reach them.
    pub fn isolate(&self, names: &[&str]) {
        *self.isolated.lock().unwrap() = names.iter().map(|name| (*name).to_owned()).collect();
    }

    /// The eviction API: deletes a pod unless a PodDisruptionBudget forbids it; returns whether it did.
    pub fn evict(&self, pod: &Pod) -> bool {
        let is_allowed = controllers::budgets_allow(self, pod);
        if is_allowed {
            pod.delete();
        }
        is_allowed
    }

    /// All pods that ever existed and whose names begin with this, oldest first.
    pub fn history(&self, prefix: &str) -> Vec<Arc<Pod>> {
        self.history.lock().unwrap().iter().filter(|pod| pod.name.starts_with(prefix)).cloned().collect()
    }

    /// Those of them that exist.
    pub fn pods(&self, prefix: &str) -> Vec<Arc<Pod>> {
        self.history(prefix).into_iter().filter(|pod| !pod.status().is_gone).collect()
    }

    /// The oldest of them.
    pub fn pod(&self, prefix: &str) -> anyhow::Result<Arc<Pod>> {
        self.pods(prefix).into_iter().next().with_context(|| format!("no pod {prefix}"))
    }

    /// The folder of a pod's PersistentVolumeClaim.
    pub fn volume(&self, claim: &str, pod: &str) -> PathBuf {
        self.folder.join("volumes").join(format!("{claim}-{pod}"))
    }

    /// The address of a port of a Service's load balancer.
    pub fn address(&self, cluster: &str, service: &str, port: u16) -> SocketAddr {
        (self.services.address(cluster, service), port).into()
    }

    /// Adds a name to DNS.
    pub fn add_name(&self, name: &str, cluster: &str, service: &str) {
        let address: Ipv4Addr = self.services.address(cluster, service);
        self.services.names.lock().unwrap().insert(name.to_owned(), address);
    }

    /// Waits until a condition holds.
    pub fn wait(&self, what: &str, mut holds: impl FnMut() -> bool) -> anyhow::Result<()> {
        let start = Instant::now();
        while !holds() {
            let failure = self.failure.lock().unwrap().clone();
            ensure!(failure.is_none(), "the runner failed: {}", failure.unwrap_or_default());
            ensure!(start.elapsed() < PATIENCE, "timed out until {what}");
            sleep(TICK * 3);
        }
        eprintln!("{:>4} s: {what}", self.started.elapsed().as_secs());
        Ok(())
    }

    /// `kubectl rollout status` of all workloads; also waits for their endpoints.
    pub fn rollout(&self) -> anyhow::Result<()> {
        self.wait("the rollout is complete", || controllers::is_complete(self) && self.services.is_current(self))
    }

    fn objects(&self, kind: &str) -> Vec<Arc<Object>> {
        self.objects.lock().unwrap().iter().filter(|object| object.kind() == kind).cloned().collect()
    }

    /// The keys and values of a ConfigMap or Secret.
    fn data(&self, cluster: &str, kind: &str, name: &Value) -> anyhow::Result<BTreeMap<String, Vec<u8>>> {
        let object = self.objects(kind).into_iter().find(|object| object.cluster == cluster && name == object.name());
        object.with_context(|| format!("no {kind} {name}"))?.data()
    }

    fn print_logs(&self) {
        for pod in self.history("") {
            let log = pod.log();
            let lines: Vec<_> = log.lines().collect();
            eprintln!("--- {} at {}:\n{}", pod.name, pod.address, lines[lines.len().saturating_sub(15)..].join("\n"));
            if let Some(folder) = env::var_os("SECURANET_LOGS_OF_FAILED") {
                fs::write(Path::new(&folder).join(format!("{}-{}.log", pod.name, pod.address)), &log).ok();
            }
        }
    }
}

/// The number of a port that is given by number or by its name in a container.
fn port_number(container: &Value, port: &Value) -> Option<u16> {
    let named = || list(&container["ports"]).find(|known| known["name"] == *port)?["containerPort"].as_u64();
    port.as_u64().or_else(named)?.try_into().ok()
}
