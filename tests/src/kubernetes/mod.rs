//! A real Kubernetes with three nodes for one test, which runs again inside its network.
//!
//! `tests/rivals/kubernetes/run` starts it in namespaces of its own and in memory, so nothing is left when the test ends,
//! panics or is killed. It has no load balancer: clients connect to the cluster address of a Service.

mod api;
mod logs;
pub mod manifests;
mod namespace;
mod pod;

use std::{
    fs,
    io::Write,
    net::IpAddr,
    path::{Path, PathBuf},
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};

pub use self::{namespace::Namespace, pod::Pod};
use crate::{
    real_ports::{obstacle, program},
    restart,
    s3::S3,
    server::{self, binary, must},
    skip,
};

/// The names of the nodes. `n1` is in the zone `z1`, and so on.
pub const NODES: [&str; 3] = ["n1", "n2", "n3"];
/// The address of all nodes, and the source address after source NAT.
pub const HOST: &str = "10.244.0.1";
/// The address of the machine outside the cluster, which is the network namespace `outside`.
pub const OUTSIDE: &str = "203.0.113.7";

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/rivals/kubernetes");
/// The exit status of the script `install` on a machine without micromamba.
const NO_INSTALLER: i32 = 3;
/// The files of the Kubernetes, as the script `start` lays them out.
const FILES: &str = "/run/kubernetes";
/// Longer than any step takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(300);
/// Most conditions start a program in a pod, which costs a tenth of a second.
const POLL_INTERVAL: Duration = Duration::from_millis(700);

/// Runs the current test in a new Kubernetes, whose nodes have [`manifests::IMAGE`].
///
/// # Panics
/// When the test fails; the pods, the last events and the ends of the logs are printed before.
pub fn run(test: impl FnOnce(&Kubernetes) -> anyhow::Result<()>) {
    if restart::is_child() {
        // The cause comes first too: a report that is cut off has only the start.
        let report = |error: &anyhow::Error| {
            eprintln!("{error:#}");
            logs::print();
        };
        return restart::run_body(|| test(&Kubernetes::prepare().unwrap()).inspect_err(report).unwrap());
    }
    if let Some(reason) = obstacle(&["ip", "setpriv", "openssl", "curl"]) {
        return skip::report(&reason);
    }
    let installed = server::run(script("install"), "").unwrap();
    let said = String::from_utf8_lossy(&installed.stderr);
    if installed.status.code() == Some(NO_INSTALLER) {
        return skip::report(&said);
    }
    assert!(installed.status.success(), "Kubernetes could not be installed: {said}");
    // Its network has no access to packages.
    manifests::tools();
    S3::install().unwrap();
    restart::run_child(script("run")).unwrap();
}

fn script(name: &str) -> Command {
    Command::new(Path::new(SCRIPTS).join(name))
}

/// Runs `kubectl` outside of any namespace, and returns its output.
pub fn kubectl(words: &[&str]) -> anyhow::Result<String> {
    must(program("kubectl", words), "")
}

/// The Kubernetes in which this process runs.
#[derive(Clone)]
pub struct Kubernetes {
    /// A folder for the test's files, and the home folder of its shells.
    pub folder: PathBuf,
    started: Instant,
}

impl Kubernetes {
    fn prepare() -> anyhow::Result<Self> {
        let kubernetes = Self { folder: Path::new(FILES).join("test"), started: Instant::now() };
        fs::create_dir(&kubernetes.folder)?;
        logs::preserve();
        api::start_proxy()?;
        kubernetes.add_image(manifests::IMAGE, &binary())?;
        let settings = kubernetes.folder.join("kubeconfig");
        fs::copy(Path::new(FILES).join("kubeconfig"), &settings)?;
        let settings = settings.to_string_lossy();
        kubectl(&["config", "--kubeconfig", &settings, "set-context", "--current", "--namespace", "securanet"])?;
        kubernetes.wait("the API responds", || api::items("/api/v1/nodes").is_ok())?;
        Ok(kubernetes)
    }

    /// Runs a part of a test. A failure names it.
    pub fn step<T>(&self, name: &str, work: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
        eprintln!("{:>4} s: STEP {name}", self.started.elapsed().as_secs());
        work().with_context(|| format!("step failed: {name}"))
    }

    /// Waits until a condition holds.
    pub fn wait(&self, what: &str, mut holds: impl FnMut() -> bool) -> anyhow::Result<()> {
        let start = Instant::now();
        while !holds() {
            ensure!(start.elapsed() < PATIENCE, "timed out until {what}");
            sleep(POLL_INTERVAL);
        }
        eprintln!("{:>4} s: {what}", self.started.elapsed().as_secs());
        Ok(())
    }

    /// A user's shell in the root of the repository, which stops at the first error.
    #[must_use]
    pub fn bash(&self, commands: &str) -> Command {
        let mut bash = program("bash", &["-euo", "pipefail", "-c", commands]);
        bash.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("..")).env("HOME", &self.folder);
        bash
    }

    /// Runs commands in [`Self::bash`] with `securanet` as the default namespace, and returns their output.
    pub fn shell(&self, commands: &str) -> anyhow::Result<String> {
        let mut bash = self.bash(commands);
        bash.env("KUBECONFIG", self.folder.join("kubeconfig"));
        must(bash, "")
    }

    /// The namespace with this name, which need not exist yet.
    #[must_use]
    pub fn namespace(&self, name: &str) -> Namespace {
        Namespace { name: name.to_owned(), kubernetes: self.clone() }
    }

    /// The pods of all namespaces whose names begin with this, in the order of namespaces and names.
    ///
    /// # Panics
    /// When the API server fails.
    #[must_use]
    pub fn pods(&self, prefix: &str) -> Vec<Pod> {
        let pods = api::items("/api/v1/pods").unwrap();
        pods.iter().map(Pod::from_object).filter(|pod| pod.name.starts_with(prefix)).collect()
    }

    /// Makes the image `name` of a server binary, and imports it on all nodes.
    pub fn add_image(&self, name: &str, binary: &Path) -> anyhow::Result<()> {
        let mut add = script("add-image");
        add.arg(name).arg(binary).arg("run");
        must(add, "").map(drop)
    }

    /// Writes an archive with the image of the current server, which no node has yet.
    pub fn image_archive(&self) -> anyhow::Result<PathBuf> {
        let archive = self.folder.join("securanet.oci.tar");
        let mut add = script("add-image");
        add.arg("--archive").arg(&archive).arg(manifests::IMAGE).arg(binary()).arg("run");
        must(add, "").map(|_| archive)
    }

    /// Adds a name to DNS.
    pub fn add_name(&self, name: &str, address: IpAddr) -> anyhow::Result<()> {
        let mut hosts = fs::File::options().append(true).open(Path::new(FILES).join("hosts"))?;
        Ok(hosts.write_all(format!("{address} {name}\n").as_bytes())?)
    }

    /// Cuts the network between the pods of two nodes, also future ones; all others reach them.
    pub fn isolate(&self, one: &str, other: &str) -> anyhow::Result<()> {
        let pods = |node: &str| format!("10.244.{}.0/24", node.trim_start_matches('n'));
        let both = format!("{{ {}, {} }}", pods(one), pods(other));
        let rules = format!(
            "table ip isolation {{ chain forward {{ type filter hook forward priority 0; ip saddr {both} ip daddr {both} drop; }}; }}\n"
        );
        must(program("nft", &["--file", "-"]), &rules).map(drop)
    }
}
