//! The life of a pod: environment, probes, restarts, preStop, SIGTERM, and SIGKILL after the grace period.

use std::{
    collections::BTreeMap,
    fs,
    net::Ipv4Addr,
    path::PathBuf,
    process::Command,
    sync::{Arc, Mutex},
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::Context;
use serde_json::Value;

use super::{
    Runner, TICK,
    manifests::{Object, list, selects, text},
    network::Interface,
    port_number,
    runtime::{self, Container},
    volumes,
};
use crate::{cluster::http::Api, server::must};

/// Pause before a container that has ended is started again.
const BACK_OFF: Duration = Duration::from_secs(2);

/// A pod with one container.
pub struct Pod {
    /// Its name.
    pub name: String,
    /// Its address, which no other pod ever has.
    pub address: Ipv4Addr,
    /// Its workload when it was created.
    pub(super) owner: Arc<Object>,
    pub(super) ordinal: Option<usize>,
    pub(super) folder: PathBuf,
    labels: Value,
    status: Mutex<Status>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Status {
    pub(super) ready_since: Option<Instant>,
    /// The end of the grace period, once the pod is deleted.
    pub(super) kill_at: Option<Instant>,
    pub(super) is_gone: bool,
    process: Option<u32>,
    restarts: usize,
}

/// Creates a pod of a workload and runs it.
pub(super) fn create(runner: &Arc<Runner>, owner: &Arc<Object>, ordinal: Option<usize>) {
    let mut history = runner.history.lock().unwrap();
    let number = history.len();
    let mut labels = owner.spec()["template"]["metadata"]["labels"].clone();
    labels["apps.kubernetes.io/pod-index"] = ordinal.map(|ordinal| ordinal.to_string()).into();
    let pod = Arc::new(Pod {
        name: format!(
            "{}-{}",
            owner.name(),
            ordinal.map_or_else(|| format!("p{number:04}"), |ordinal| ordinal.to_string())
        ),
        address: Interface::address(number),
        owner: owner.clone(),
        ordinal,
        folder: runner.folder.join(format!("pod-{number}")),
        labels,
        status: Mutex::default(),
    });
    history.push(pod.clone());
    runner.spawn(move |runner| {
        let result = Interface::create(number).and_then(|interface| pod.run(runner, interface));
        pod.status.lock().unwrap().is_gone = true;
        // The ConfigMaps of a deleted pod may be gone before it has started.
        if pod.status().kill_at.is_some() { Ok(()) } else { result.context(pod.name.clone()) }
    });
}

impl Pod {
    /// Whether it is ready and not being deleted.
    pub fn is_ready(&self) -> bool {
        let status = self.status();
        status.ready_since.is_some() && status.kill_at.is_none()
    }

    /// Whether its container has a process.
    pub fn is_running(&self) -> bool {
        self.status().process.is_some()
    }

    /// How often its container has ended by itself or failed a probe.
    pub fn restarts(&self) -> usize {
        self.status().restarts
    }

    /// `kubectl logs`, of all its containers so far.
    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.join("log")).unwrap_or_default()
    }

    /// `kubectl delete pod`
    pub fn delete(&self) {
        self.delete_within(seconds(&self.spec()["terminationGracePeriodSeconds"], 30));
    }

    /// The same with this grace period; without one it is killed.
    pub fn delete_within(&self, grace: Duration) {
        let (mut status, end) = (self.status.lock().unwrap(), Instant::now() + grace);
        status.kill_at = Some(status.kill_at.map_or(end, |earlier| earlier.min(end)));
    }

    /// Sends a signal to its process.
    pub fn signal(&self, name: &str) {
        self.status().process.into_iter().for_each(|process| runtime::signal(process, name));
    }

    /// `kubectl exec POD --`, to which a program and its arguments are added.
    pub fn exec(&self) -> anyhow::Result<Command> {
        runtime::enter(self, self.status().process.with_context(|| format!("{} does not run", self.name))?)
    }

    /// Runs `securanet` in it.
    pub fn cli(&self, words: &[&str], input: &str) -> anyhow::Result<String> {
        let mut command = self.exec()?;
        command.arg("securanet").args(words);
        must(command, input)
    }

    /// The response to a request at its port `probes`; empty if there is none.
    pub fn get(&self, path: &str) -> String {
        self.request(&"probes".into(), path, Duration::from_secs(5)).unwrap_or_default().1
    }

    pub(super) fn status(&self) -> Status {
        *self.status.lock().unwrap()
    }

    pub(super) fn spec(&self) -> &Value {
        &self.owner.spec()["template"]["spec"]
    }

    pub(super) fn container(&self) -> &Value {
        &self.spec()["containers"][0]
    }

    pub(super) fn is_selected(&self, by: &Object, selector: &Value) -> bool {
        self.owner.domain() == by.domain() && selects(selector, &self.labels)
    }

    fn request(&self, port: &Value, path: &str, timeout: Duration) -> Option<(u16, String)> {
        let address = (self.address, port_number(self.container(), port)?).into();
        Api::at(address, "", timeout).request("GET", path, None).ok()
    }

    fn run(&self, runner: &Runner, mut interface: Interface) -> anyhow::Result<()> {
        fs::create_dir(&self.folder)?;
        for sysctl in list(&self.spec()["securityContext"]["sysctls"]) {
            interface.sysctl(text(&sysctl["name"]), text(&sysctl["value"]))?;
        }
        let (mounts, environment) = (volumes::mount(runner, self)?, self.environment(runner)?);
        while self.status().kill_at.is_none() {
            interface.isolate(runner.isolated.lock().unwrap().contains(&self.name))?;
            let mut container = runner.runtime.start(self, &interface.namespace(), &mounts, &environment)?;
            self.status.lock().unwrap().process = container.process;
            self.supervise(runner, &mut container, &mut interface)?;
            self.terminate(&mut container);
            let mut status = self.status.lock().unwrap();
            (status.process, status.ready_since) = (None, None);
            if status.kill_at.is_none() {
                status.restarts += 1;
                drop(status);
                sleep(BACK_OFF);
            }
        }
        Ok(())
    }

    /// Returns when the container has ended or must be stopped.
    fn supervise(&self, runner: &Runner, container: &mut Container, interface: &mut Interface) -> anyhow::Result<()> {
        let [mut startup, mut liveness, mut readiness] = ["startupProbe", "livenessProbe", "readinessProbe"]
            .map(|kind| Probe { spec: &self.container()[kind], due: Instant::now(), failures: 0, verdict: None });
        let mut projected = Instant::now();
        while container.runs() && self.status().kill_at.is_none() {
            interface.isolate(runner.isolated.lock().unwrap().contains(&self.name))?;
            if projected.elapsed() > TICK * 10 {
                projected = Instant::now();
                // As with kubelet, the files stay if their object is deleted.
                volumes::project(runner, self).ok();
            }
            match startup.verdict.or_else(|| startup.check(self)) {
                Some(true) if liveness.check(self) != Some(false) => {
                    let is_ready = readiness.check(self) == Some(true);
                    let mut status = self.status.lock().unwrap();
                    status.ready_since = is_ready.then(|| status.ready_since.unwrap_or_else(Instant::now));
                }
                Some(_) => break,
                None => {}
            }
            sleep(TICK);
        }
        Ok(())
    }

    fn terminate(&self, container: &mut Container) {
        let grace_end = Instant::now() + seconds(&self.spec()["terminationGracePeriodSeconds"], 30);
        let mut term_at =
            Some(Instant::now() + seconds(&self.container()["lifecycle"]["preStop"]["sleep"]["seconds"], 0));
        while container.runs() {
            if Instant::now() >= self.status().kill_at.unwrap_or(grace_end) {
                self.signal("KILL");
            } else if term_at.take_if(|at| Instant::now() >= *at).is_some() {
                self.signal("TERM");
            }
            sleep(TICK);
        }
    }

    fn environment(&self, runner: &Runner) -> anyhow::Result<BTreeMap<String, String>> {
        let mut variables = BTreeMap::from([("PATH".to_owned(), "/usr/bin".to_owned())]);
        for source in list(&self.container()["envFrom"]) {
            for (name, value) in runner.data(&self.owner.cluster, "ConfigMap", &source["configMapRef"]["name"])? {
                variables.insert(name, String::from_utf8(value)?);
            }
        }
        for variable in list(&self.container()["env"]) {
            let expand = |text: String, (name, value): (&String, &String)| text.replace(&format!("$({name})"), value);
            let value = match variable["valueFrom"]["fieldRef"]["fieldPath"].as_str() {
                None => variables.iter().fold(text(&variable["value"]).to_owned(), expand),
                Some("metadata.name") => self.name.clone(),
                Some(path) => {
                    let label = path.strip_prefix("metadata.labels['").and_then(|rest| rest.strip_suffix("']"));
                    text(&self.labels[label.with_context(|| format!("the pod runner does not support {path}"))?])
                        .to_owned()
                }
            };
            variables.insert(text(&variable["name"]).to_owned(), value);
        }
        Ok(variables)
    }
}

fn seconds(value: &Value, default: u64) -> Duration {
    Duration::from_secs(value.as_u64().unwrap_or(default))
}

struct Probe<'p> {
    spec: &'p Value,
    due: Instant,
    failures: u64,
    /// None until the first success, or until the failures reach their threshold.
    verdict: Option<bool>,
}

impl Probe<'_> {
    fn check(&mut self, pod: &Pod) -> Option<bool> {
        if Instant::now() < self.due {
            return self.verdict;
        }
        self.due = Instant::now() + seconds(&self.spec["periodSeconds"], 10);
        let (get, timeout) = (&self.spec["httpGet"], seconds(&self.spec["timeoutSeconds"], 1));
        let is_good =
            get.is_null() || matches!(pod.request(&get["port"], text(&get["path"]), timeout), Some((200..400, _)));
        self.failures = if is_good { 0 } else { self.failures + 1 };
        if is_good || self.failures >= self.spec["failureThreshold"].as_u64().unwrap_or(3) {
            self.verdict = Some(is_good);
        }
        self.verdict
    }
}
