//! The fields that the runner knows. Any other one fails the test, so that no part of a manifest is ignored silently.

use std::collections::BTreeSet;

use anyhow::{Context, ensure};
use serde_json::Value;

use super::{Engine, manifests::text};

/// A rule is a field, a field with its only value, or a prefix that ends in a dot. Items of lists have no index.
const IMPLEMENTED: &str = "
    apiVersion metadata.name metadata.namespace metadata.labels.
    kind=Namespace kind=ConfigMap kind=Secret kind=Service kind=PodDisruptionBudget kind=StatefulSet kind=Deployment
    data. type=Opaque type=kubernetes.io/tls
    metadata.annotations.test/proxy-protocol=true
    Service.clusterIP=None Service.type=LoadBalancer Service.externalTrafficPolicy Service.publishNotReadyAddresses
    Service.selector. Service.ports.name Service.ports.port Service.ports.targetPort
    PodDisruptionBudget.maxUnavailable=1 PodDisruptionBudget.selector.matchLabels.
    Deployment.replicas Deployment.minReadySeconds Deployment.selector.matchLabels.
    Deployment.strategy.rollingUpdate.maxSurge Deployment.strategy.rollingUpdate.maxUnavailable=0
    StatefulSet.replicas StatefulSet.minReadySeconds StatefulSet.selector.matchLabels. StatefulSet.serviceName
    StatefulSet.podManagementPolicy=Parallel StatefulSet.updateStrategy.rollingUpdate.partition
    StatefulSet.persistentVolumeClaimRetentionPolicy.whenDeleted=Retain
    StatefulSet.persistentVolumeClaimRetentionPolicy.whenScaled=Retain
    StatefulSet.volumeClaimTemplates.metadata.name StatefulSet.volumeClaimTemplates.metadata.labels.
    template.metadata.labels. template.metadata.annotations.
    pod.automountServiceAccountToken=false pod.enableServiceLinks=false pod.terminationGracePeriodSeconds
    pod.securityContext.runAsNonRoot=true pod.securityContext.runAsUser pod.securityContext.runAsGroup
    pod.securityContext.fsGroup pod.securityContext.fsGroupChangePolicy=OnRootMismatch
    pod.securityContext.sysctls.name pod.securityContext.sysctls.value
    pod.volumes.name pod.volumes.configMap.name pod.volumes.secret.secretName pod.volumes.emptyDir={}
    container.name container.image container.ports.name container.ports.containerPort
    container.envFrom.configMapRef.name container.env.name container.env.value container.env.valueFrom.fieldRef.fieldPath
    container.volumeMounts.name container.volumeMounts.mountPath container.volumeMounts.readOnly
    container.securityContext.allowPrivilegeEscalation=false container.securityContext.readOnlyRootFilesystem=true
    container.securityContext.capabilities.drop=ALL container.lifecycle.preStop.sleep.seconds
    probe.httpGet.path probe.httpGet.port probe.periodSeconds probe.timeoutSeconds probe.failureThreshold";
const WITH_PODMAN: &str = "container.resources.limits.memory pod.securityContext.seccompProfile.type=RuntimeDefault";
/// Input of the scheduler and of volume drivers.
const NOT_CHECKED: &str = "
    pod.affinity. pod.nodeSelector. container.resources.requests.
    StatefulSet.volumeClaimTemplates.spec.accessModes StatefulSet.volumeClaimTemplates.spec.resources.requests.storage";

/// Returns the rules of the fields that have no effect with this engine.
///
/// # Errors
/// For a field or value that the runner does not know.
pub fn check(objects: &[Value], engine: Engine) -> anyhow::Result<BTreeSet<&'static str>> {
    let mut unchecked = BTreeSet::new();
    for object in objects {
        ensure!(object["spec"]["template"]["spec"]["containers"][1].is_null(), "the pod runner supports one container");
        for field in leaves(text(&object["kind"]), "", object) {
            let rule = |rules: &'static str| rules.split_whitespace().find(|rule| covers(rule, &field));
            if rule(IMPLEMENTED).is_none() && (engine != Engine::Podman || rule(WITH_PODMAN).is_none()) {
                let known = rule(NOT_CHECKED).or_else(|| rule(WITH_PODMAN));
                unchecked.insert(known.with_context(|| format!("the pod runner does not support {field}"))?);
            }
        }
    }
    Ok(unchecked)
}

fn covers(rule: &str, field: &str) -> bool {
    field.strip_prefix(rule).is_some_and(|rest| rule.ends_with('.') || rest.is_empty() || rest.starts_with('='))
}

/// All fields below a path, as `path=value`.
fn leaves(kind: &str, path: &str, value: &Value) -> Vec<String> {
    let path = match path.trim_start_matches('.') {
        "spec" => kind,
        "StatefulSet.template" | "Deployment.template" => "template",
        "template.spec" => "pod",
        "pod.containers" => "container",
        "container.startupProbe" | "container.livenessProbe" | "container.readinessProbe" => "probe",
        path => path,
    };
    match value {
        Value::Object(fields) if !fields.is_empty() => {
            fields.iter().flat_map(|(key, value)| leaves(kind, &format!("{path}.{key}"), value)).collect()
        }
        Value::Array(items) => items.iter().flat_map(|item| leaves(kind, path, item)).collect(),
        Value::String(text) => vec![format!("{path}={text}")],
        other => vec![format!("{path}={other}")],
    }
}
