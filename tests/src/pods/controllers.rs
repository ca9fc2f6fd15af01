//! The controllers of StatefulSets, Deployments and PodDisruptionBudgets.

use std::{sync::Arc, time::Duration};

use serde_json::Value;

use super::{
    Pod, Runner, kubelet,
    manifests::{Object, selects},
};

/// A StatefulSet or Deployment with its pods.
struct Workload {
    object: Arc<Object>,
    pods: Vec<Arc<Pod>>,
}

fn number(value: &Value, default: usize) -> usize {
    if value.is_null() { default } else { value.as_u64().expect("a number, not a percentage") as usize }
}

fn workloads(runner: &Runner, objects: &[Arc<Object>]) -> Vec<Workload> {
    let workload = |object: &Arc<Object>| {
        let pods = runner
            .pods("")
            .into_iter()
            .filter(|pod| pod.is_selected(object, &object.spec()["selector"]["matchLabels"]));
        Workload { object: object.clone(), pods: pods.collect() }
    };
    objects.iter().filter(|object| matches!(object.kind(), "StatefulSet" | "Deployment")).map(workload).collect()
}

/// Takes one step for each workload.
pub(super) fn reconcile(runner: &Arc<Runner>) {
    // Locked, so that no pod is created after its workload was deleted or held.
    let (objects, held) = (runner.objects.lock().unwrap(), runner.held.lock().unwrap());
    for workload in workloads(runner, &objects) {
        let name = workload.object.name();
        if workload.object.kind() == "StatefulSet" {
            let missing =
                workload.step_stateful_set().into_iter().filter(|ordinal| !held.contains(&format!("{name}-{ordinal}")));
            missing.for_each(|ordinal| kubelet::create(runner, &workload.object, Some(ordinal)));
        } else if workload.step_deployment() && !held.contains(name) {
            kubelet::create(runner, &workload.object, None);
        }
    }
}

/// Whether all workloads have exactly their pods, updated and available.
pub(super) fn is_complete(runner: &Runner) -> bool {
    workloads(runner, &runner.objects.lock().unwrap()).iter().all(|workload| {
        let is_done = |pod: &Arc<Pod>| !workload.is_outdated(pod) && workload.is_available(pod);
        workload.pods.len() == workload.replicas() && workload.pods.iter().all(is_done)
    })
}

/// Whether all other pods are ready that share a budget with this one.
pub(super) fn budgets_allow(runner: &Runner, pod: &Pod) -> bool {
    let workloads = workloads(runner, &runner.objects.lock().unwrap());
    runner.objects("PodDisruptionBudget").iter().all(|budget| {
        let selector = &budget.spec()["selector"]["matchLabels"];
        let covered = workloads.iter().filter(|Workload { object, .. }| {
            object.cluster == budget.cluster && selects(selector, &object.spec()["template"]["metadata"]["labels"])
        });
        let others = covered
            .clone()
            .flat_map(|workload| &workload.pods)
            .filter(|other| other.name != pod.name && other.is_ready());
        !pod.is_selected(budget, selector) || others.count() + 1 >= covered.map(Workload::replicas).sum()
    })
}

impl Workload {
    fn replicas(&self) -> usize {
        number(&self.object.spec()["replicas"], 1)
    }

    fn is_outdated(&self, pod: &Pod) -> bool {
        let partition = number(&self.object.spec()["updateStrategy"]["rollingUpdate"]["partition"], 0);
        pod.ordinal.is_none_or(|ordinal| ordinal >= partition)
            && pod.owner.spec()["template"] != self.object.spec()["template"]
    }

    fn is_available(&self, pod: &Pod) -> bool {
        let minimum = Duration::from_secs(number(&self.object.spec()["minReadySeconds"], 0) as u64);
        pod.is_ready() && pod.status().ready_since.is_some_and(|since| since.elapsed() >= minimum)
    }

    /// Deletes surplus pods and the next outdated one; returns the missing ordinals. As in Kubernetes with the policy
    /// Parallel, an update waits only for the pods with higher ordinals.
    fn step_stateful_set(&self) -> Vec<usize> {
        self.pods.iter().filter(|pod| pod.ordinal >= Some(self.replicas())).for_each(|pod| pod.delete());
        let pod = |ordinal| self.pods.iter().find(|pod| pod.ordinal == Some(ordinal));
        let next =
            (0..self.replicas()).rev().map_while(pod).find(|pod| self.is_outdated(pod) || !self.is_available(pod));
        next.into_iter().filter(|pod| self.is_outdated(pod)).for_each(|pod| pod.delete());
        (0..self.replicas()).filter(|ordinal| pod(*ordinal).is_none()).collect()
    }

    /// Deletes a pod that can be spared; returns whether a new one is needed.
    fn step_deployment(&self) -> bool {
        let live = || self.pods.iter().filter(|pod| pod.status().kill_at.is_none());
        let (old, new): (Vec<_>, Vec<_>) = live().partition(|pod| self.is_outdated(pod));
        let has_spare = live().filter(|pod| self.is_available(pod)).count() > self.replicas();
        let spare = old.iter().find(|pod| has_spare || !self.is_available(pod));
        new.iter().skip(self.replicas()).chain(spare).for_each(|pod| pod.delete());
        let surge = number(&self.object.spec()["strategy"]["rollingUpdate"]["maxSurge"], 1);
        new.len() < self.replicas() && live().count() < self.replicas() + surge
    }
}
