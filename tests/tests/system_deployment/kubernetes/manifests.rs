//! The rendered objects are valid, and have the properties that the runner cannot check.

use std::{collections::BTreeSet, path::Path, process::Command};

use securanet_tests::{
    pods::{
        Engine, fields,
        manifests::{HOSTNAME, configure, list, render, selects, text, tools},
    },
    server::must,
};
use serde_json::{Value, json};

use super::installation::object;

/// ReadWriteOncePod is stable since the first one.
const VERSIONS: [&str; 2] = ["1.29", "1.37"];
const COMPONENTS: [&str; 6] =
    ["autoscaling", "cert-manager", "monitoring", "network-policy", "proxy-protocol", "single-machine"];

/// Custom resources have no schemas here.
fn validated(folder: &Path) -> Vec<Value> {
    let objects = render(folder).unwrap();
    for version in VERSIONS {
        let mut validate = Command::new(tools().join("kubernetes-validate"));
        validate.args(["--strict", "-k", version]).arg(folder.join("rendered.yaml"));
        let printed = must(validate, "").unwrap();
        let is_custom =
            |object: &&Value| matches!(text(&object["kind"]), "Certificate" | "PodMonitor" | "PrometheusRule");
        assert_eq!(
            printed.matches("INFO").count(),
            objects.len() - objects.iter().filter(is_custom).count(),
            "{printed}"
        );
    }
    assert!(
        objects.iter().all(|object| object["kind"] == "Namespace" || object["metadata"]["namespace"] == "securanet")
    );
    objects
}

/// With [`fields::check`], which refuses host namespaces, host paths and privileges, this is the level "restricted".
fn check_restricted(pod: &Value) {
    let container = &pod["containers"][0];
    let expected = json!({ "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": { "drop": ["ALL"] } });
    assert_eq!(container["securityContext"], expected);
    assert_eq!(pod["securityContext"]["runAsNonRoot"], true);
    assert_eq!(pod["securityContext"]["seccompProfile"]["type"], "RuntimeDefault");
    assert!(list(&container["ports"]).all(|port| port["containerPort"].as_u64() > Some(1024)));
}

fn check_store(set: &Value, grace_seconds: u64) {
    let (pod, claim) = (&set["template"]["spec"], &set["volumeClaimTemplates"][0]);
    let apart = &pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"][0];
    assert!(selects(&apart["labelSelector"]["matchLabels"], &set["template"]["metadata"]["labels"]));
    assert_eq!(claim["spec"]["accessModes"], json!(["ReadWriteOncePod"]));
    assert_eq!(claim["metadata"]["labels"]["velero.io/exclude-from-backup"], "true");
    assert_eq!(set["persistentVolumeClaimRetentionPolicy"]["whenDeleted"], "Retain");
    assert_eq!(pod["securityContext"]["fsGroupChangePolicy"], "OnRootMismatch");
    assert_eq!(pod["terminationGracePeriodSeconds"], grace_seconds);
    let mebibytes: u64 =
        text(&pod["containers"][0]["resources"]["limits"]["memory"]).trim_end_matches("Mi").parse().unwrap();
    assert!(mebibytes >= 2 * (128 + 256 + 292), "twice the sum of the sizing page");
}

#[test]
fn overlays_are_valid_restricted_and_keep_their_volumes() {
    let overlays: [(&[&str], &[&str], u64, usize); 3] = [
        (&[], &["."], 90, 2),
        (&["--overlay", "stretched", "--zones", "a", "b", "c"], &["."], 900, 6),
        (&["--overlay", "three-clusters"], &["north", "south", "west"], 900, 6),
    ];
    for (options, clusters, grace_seconds, workloads) in overlays {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path().join("mail");
        configure(&folder, options).unwrap();
        let objects: Vec<Value> = clusters.iter().flat_map(|cluster| validated(&folder.join(cluster))).collect();
        fields::check(&objects, Engine::Podman).unwrap();
        let mut names = BTreeSet::new();
        for workload in objects.iter().filter(|object| object["spec"]["template"].is_object()) {
            names.insert(text(&workload["metadata"]["name"]));
            check_restricted(&workload["spec"]["template"]["spec"]);
            if workload["kind"] == "StatefulSet" {
                check_store(&workload["spec"], grace_seconds);
            } else {
                assert!(!workload.to_string().contains("store-enrolment"), "a gateway has the secret of stores");
            }
        }
        assert_eq!(names.len(), workloads, "names must differ between sites: {names:?}");
    }
}

#[test]
fn components_are_valid_and_refer_to_existing_objects() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path().join("with space");
    configure(&folder, COMPONENTS.map(|name| ["--component", name]).as_flattened()).unwrap();
    assert!(configure(&folder, &[]).unwrap_err().to_string().contains("exists already"), "secrets were overwritten");
    let mut objects = validated(&folder);
    let mut spec = |kind| object(&mut objects, kind, "")["spec"].clone();
    let (gateways, certificate) = (spec("Deployment"), spec("Certificate"));
    assert_eq!(spec("HorizontalPodAutoscaler")["scaleTargetRef"]["name"], "gateway-main");
    assert!(gateways["replicas"].is_null());
    assert_eq!(certificate["dnsNames"], json!([HOSTNAME]));
    assert!(
        list(&gateways["template"]["spec"]["volumes"])
            .any(|volume| volume["secret"]["secretName"] == certificate["secretName"])
    );
    assert!(selects(&spec("PodMonitor")["selector"]["matchLabels"], &gateways["template"]["metadata"]["labels"]));
    assert!(spec("PrometheusRule")["groups"][0]["rules"][0]["alert"].is_string());
    let policy = spec("NetworkPolicy").to_string();
    assert!(
        list(&gateways["template"]["spec"]["containers"][0]["ports"])
            .all(|port| policy.contains(&port["name"].to_string()))
    );
}

#[test]
fn runner_refuses_unknown_fields_and_names_unchecked_ones() {
    let check = |pod, engine| {
        fields::check(&[json!({ "kind": "Deployment", "spec": { "template": { "spec": pod } } })], engine)
    };
    for pod in [
        json!({ "hostNetwork": true }),
        json!({ "enableServiceLinks": true }),
        json!({ "containers": [{ "imagePullPolicy": "Never" }] }),
        json!({ "volumes": [{ "emptyDir": { "medium": "Memory" } }] }),
    ] {
        assert!(check(pod, Engine::Podman).unwrap_err().to_string().contains("does not support"));
    }
    let limited = json!({ "containers": [{ "resources": { "limits": { "memory": "1Gi" } } }] });
    assert!(check(limited.clone(), Engine::Podman).unwrap().is_empty());
    assert_eq!(check(limited, Engine::Processes).unwrap(), ["container.resources.limits.memory"].into());
}
