//! A pod as the API server has last reported it, and what a test can do to it.

use std::{fs, net::IpAddr};

use anyhow::Context;
use serde_json::{Value, json};

use super::{
    api, logs,
    manifests::{list, text},
};
use crate::{real_ports::program, server::must};

const PROBES_PORT: u16 = 8026;

/// The state of a pod at one moment.
#[derive(Clone, Debug)]
pub struct Pod {
    /// Its namespace.
    pub namespace: String,
    /// Its name, which the next pod of a StatefulSet has again.
    pub name: String,
    /// What tells it from such a successor.
    pub uid: String,
    /// Its node; empty until it is scheduled.
    pub node: String,
    /// How often its container was started again.
    pub restarts: u64,
    /// Whether Services send clients to it.
    pub is_ready: bool,
    /// When its readiness last changed.
    pub readiness_changed: String,
    /// Whether it was deleted and is stopping.
    pub is_terminating: bool,
    address: Option<IpAddr>,
    container_id: String,
}

impl Pod {
    pub(super) fn from_object(pod: &Value) -> Self {
        let container = &pod["status"]["containerStatuses"][0];
        let ready = list(&pod["status"]["conditions"]).find(|condition| condition["type"] == "Ready");
        let ready = ready.unwrap_or(&Value::Null);
        let is_terminating = pod["metadata"]["deletionTimestamp"].is_string();
        Self {
            namespace: text(&pod["metadata"]["namespace"]).to_owned(),
            name: text(&pod["metadata"]["name"]).to_owned(),
            uid: text(&pod["metadata"]["uid"]).to_owned(),
            node: text(&pod["spec"]["nodeName"]).to_owned(),
            restarts: container["restartCount"].as_u64().unwrap_or(0),
            is_ready: ready["status"] == "True" && !is_terminating,
            readiness_changed: text(&ready["lastTransitionTime"]).to_owned(),
            is_terminating,
            address: text(&pod["status"]["podIP"]).parse().ok(),
            container_id: text(&container["containerID"]).trim_start_matches("containerd://").to_owned(),
        }
    }

    /// The output of all starts of its container, also after the pod is gone.
    #[must_use]
    pub fn log(&self) -> String {
        logs::read(&format!("{}_{}_{}", self.namespace, self.name, self.uid)).concat()
    }

    /// The body of a page on its port for probes; empty if it does not respond.
    #[must_use]
    pub fn get(&self, path: &str) -> String {
        self.address.and_then(|address| api::get((address, PROBES_PORT).into(), path).ok()).unwrap_or_default()
    }

    /// Runs `securanet` in it, and returns the output.
    pub fn cli(&self, words: &[&str], input: &str) -> anyhow::Result<String> {
        let mut kubectl = program("kubectl", &["--namespace", &self.namespace, "exec", &self.name]);
        kubectl.args((!input.is_empty()).then_some("--stdin")).args(["--", "securanet"]).args(words);
        must(kubectl, input)
    }

    /// Deletes it as `kubectl drain` does; the error says if a PodDisruptionBudget forbids that.
    pub fn evict(&self) -> anyhow::Result<()> {
        let eviction = json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": self.name } });
        let path = format!("/api/v1/namespaces/{}/pods/{}/eviction", self.namespace, self.name);
        must(program("kubectl", &["create", "--raw", &path, "--filename", "-"]), &eviction.to_string()).map(drop)
    }

    /// Sends a signal to its server.
    pub fn signal(&self, name: &str) -> anyhow::Result<()> {
        let process = self.process().with_context(|| format!("{} does not run", self.name))?;
        must(program("kill", &["-s", name, &process]), "").map(drop)
    }

    /// Whether its server runs.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.process().is_some()
    }

    /// The id of the first process of its container. `/proc` has only the processes of this Kubernetes.
    fn process(&self) -> Option<String> {
        let is_first_of_container = |id: &String| {
            let read = |file| fs::read_to_string(format!("/proc/{id}/{file}")).unwrap_or_default();
            let is_first = |line: &str| line.starts_with("NSpid:") && line.ends_with("\t1");
            read("cgroup").contains(&self.container_id) && read("status").lines().any(is_first)
        };
        if self.container_id.is_empty() {
            return None;
        }
        let entries = fs::read_dir("/proc").expect("/proc").flatten();
        entries.filter_map(|entry| entry.file_name().into_string().ok()).find(is_first_of_container)
    }
}
