//! The objects, pods and volumes of one namespace.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

use anyhow::Context;
use serde_json::{Value, json};

use super::{FILES, Kubernetes, Pod, api, kubectl, logs, manifests::text};
use crate::{real_ports::program, server::must};

/// A namespace of the Kubernetes.
pub struct Namespace {
    /// Its name.
    pub name: String,
    pub(super) kubernetes: Kubernetes,
}

impl Namespace {
    /// Runs `kubectl` in it, and returns the output.
    pub fn kubectl(&self, words: &[&str]) -> anyhow::Result<String> {
        kubectl(&[&["--namespace", &self.name], words].concat())
    }

    /// `kubectl apply` of rendered objects.
    pub fn apply(&self, objects: &[Value]) -> anyhow::Result<()> {
        let list = json!({ "apiVersion": "v1", "kind": "List", "items": objects });
        must(program("kubectl", &["--namespace", &self.name, "apply", "--filename", "-"]), &list.to_string()).map(drop)
    }

    /// Its pods whose names begin with this, in the order of their names.
    #[must_use]
    pub fn pods(&self, prefix: &str) -> Vec<Pod> {
        self.kubernetes.pods(prefix).into_iter().filter(|pod| pod.namespace == self.name).collect()
    }

    /// The first of them.
    pub fn pod(&self, prefix: &str) -> anyhow::Result<Pod> {
        self.pods(prefix).into_iter().next().with_context(|| format!("no pod {prefix}"))
    }

    /// The log of each pod that ever ran in it and whose name begins with this.
    #[must_use]
    pub fn logs(&self, prefix: &str) -> Vec<String> {
        logs::read(&format!("{}_{prefix}", self.name))
    }

    /// Waits until all workloads have their current pods, these are available, and the old ones are gone.
    pub fn rollout(&self) -> anyhow::Result<()> {
        self.kubernetes.wait(&format!("the rollout in {} is complete", self.name), || {
            let of_kind = |kind| api::items(&format!("/apis/apps/v1/namespaces/{}/{kind}", self.name)).unwrap();
            let workloads = [of_kind("statefulsets"), of_kind("deployments")].concat();
            let wanted: u64 = workloads.iter().map(|workload| count(&workload["spec"]["replicas"])).sum();
            let pods = self.pods("");
            workloads.iter().all(is_rolled_out) && pods.len() as u64 == wanted && pods.iter().all(|pod| pod.is_ready)
        })
    }

    /// Deletes all workloads, and gives their pods three seconds to stop. The volumes stay.
    pub fn stop(&self) -> anyhow::Result<()> {
        // A controller would delete the pods with their long grace period, which cannot be shortened afterwards.
        self.kubectl(&["delete", "statefulset,deployment", "--all", "--cascade=orphan"])?;
        self.kubectl(&["delete", "replicaset", "--all", "--cascade=orphan"])?;
        self.kubectl(&["delete", "pod", "--all", "--grace-period=3"]).map(drop)
    }

    /// The cluster address of a Service with a port.
    pub fn address(&self, service: &str, port: u16) -> anyhow::Result<SocketAddr> {
        Ok(SocketAddr::new(text(&self.object("services", service)?["spec"]["clusterIP"]).parse()?, port))
    }

    /// The folder of the volume that is bound to a store's claim.
    pub fn volume(&self, store: &str) -> anyhow::Result<PathBuf> {
        let claim = self.object("persistentvolumeclaims", &format!("data-{store}"))?;
        let volume = claim["spec"]["volumeName"].as_str().with_context(|| format!("{store} has no volume"))?;
        Ok(Path::new(FILES).join("volumes").join(volume))
    }

    /// Binds an unused volume of a node to a store that does not exist yet, and returns its folder.
    pub fn claim_volume(&self, store: &str, node: &str) -> anyhow::Result<PathBuf> {
        let is_free = |volume: &&Value| {
            volume["spec"]["claimRef"].is_null()
                && text(&volume["metadata"]["name"]).starts_with(&format!("{node}-readwriteoncepod-"))
        };
        let volumes = api::items("/api/v1/persistentvolumes")?;
        let volume = volumes.iter().find(is_free).with_context(|| format!("{node} has no unused volume"))?;
        self.apply(&[json!({
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "metadata": { "name": format!("data-{store}") },
            "spec": {
                "volumeName": volume["metadata"]["name"],
                "accessModes": volume["spec"]["accessModes"],
                "resources": { "requests": volume["spec"]["capacity"] },
            },
        })])?;
        self.volume(store)
    }

    fn object(&self, kind: &str, name: &str) -> anyhow::Result<Value> {
        let objects = api::items(&format!("/api/v1/namespaces/{}/{kind}", self.name))?;
        objects
            .into_iter()
            .find(|object| object["metadata"]["name"] == name)
            .with_context(|| format!("no {name} in {kind}"))
    }
}

/// The API leaves out numbers that are 0.
fn count(field: &Value) -> u64 {
    field.as_u64().unwrap_or(0)
}

fn is_rolled_out(workload: &Value) -> bool {
    let status = &workload["status"];
    let wanted = count(&workload["spec"]["replicas"]);
    let held_back = count(&workload["spec"]["updateStrategy"]["rollingUpdate"]["partition"]);
    status["observedGeneration"] == workload["metadata"]["generation"]
        && count(&status["updatedReplicas"]) + held_back >= wanted
        && count(&status["availableReplicas"]) == wanted
}
