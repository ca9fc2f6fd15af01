//! The rendered objects are valid, and have the properties that the Kubernetes of the tests cannot check.

use std::{collections::BTreeSet, fs, path::Path, process::Command};

use securanet_tests::{
    kubernetes::manifests::{HOSTNAME, SHIPPED, configure, list, render, selects, text, tools},
    server::{binary, must},
};
use serde_json::{Value, json};

use super::installation::object;

/// ReadWriteOncePod is stable since the first one.
const VERSIONS: [&str; 2] = ["1.29", "1.37"];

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

/// Configures a folder with each component that can be chosen, and renders it.
fn with_all_components(folder: &Path) -> Vec<Value> {
    let names = fs::read_dir(format!("{SHIPPED}/components")).unwrap().map(|entry| entry.unwrap().file_name());
    let options: Vec<_> =
        names.filter(|name| name != "several-sites").map(|name| format!("--component={}", name.display())).collect();
    configure(folder, &options.iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
    render(folder).unwrap()
}

fn node_file(objects: &mut [Value], role: &str) -> Value {
    toml::from_str(text(&object(objects, "ConfigMap", role)["data"]["node.toml"])).unwrap()
}

/// Whether the network policies let every address connect to a named port of pods with this template.
fn admits_any_address(objects: &[Value], pod: &Value, port: &str) -> bool {
    let policies = objects.iter().filter(|object| object["kind"] == "NetworkPolicy").map(|policy| &policy["spec"]);
    let own: Vec<_> =
        policies.filter(|policy| selects(&policy["podSelector"]["matchLabels"], &pod["metadata"]["labels"])).collect();
    assert!(!own.is_empty(), "no policy limits the pod");
    let mut rules = own.iter().flat_map(|policy| list(&policy["ingress"]));
    rules.any(|rule| rule["from"].is_null() && list(&rule["ports"]).any(|open| open["port"] == port))
}

/// The pod security level "restricted", and a read-only root.
fn check_restricted(pod: &Value) {
    let expected = json!({ "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": { "drop": ["ALL"] } });
    for container in list(&pod["containers"]).chain(list(&pod["initContainers"])) {
        assert_eq!(container["securityContext"], expected);
        assert!(list(&container["ports"]).all(|port| port["containerPort"].as_u64() > Some(1024)));
    }
    assert_eq!(pod["securityContext"]["runAsNonRoot"], true);
    assert_eq!(pod["securityContext"]["seccompProfile"]["type"], "RuntimeDefault");
    let all = pod.to_string();
    assert!(
        ["hostPath", "hostPort", "hostNetwork", "hostPID", "hostIPC"].iter().all(|field| !all.contains(field)),
        "{all}"
    );
}

fn check_store(set: &Value, grace_seconds: u64) {
    let (pod, claim) = (&set["template"]["spec"], &set["volumeClaimTemplates"][0]);
    let apart = &pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"][0];
    assert!(selects(&apart["labelSelector"]["matchLabels"], &set["template"]["metadata"]["labels"]));
    assert_eq!([text(&claim["apiVersion"]), text(&claim["kind"])], ["v1", "PersistentVolumeClaim"]);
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
    with_all_components(&folder);
    assert!(configure(&folder, &[]).unwrap_err().to_string().contains("exists already"), "secrets were overwritten");
    let mut objects = validated(&folder);
    for pod in objects.iter().map(|object| &object["spec"]["template"]["spec"]).filter(|pod| pod.is_object()) {
        check_restricted(pod);
        let ids = ["runAsUser", "runAsGroup", "fsGroup"];
        assert!(ids.iter().all(|id| pod["securityContext"].get(id).is_none()), "OpenShift refuses {pod}");
    }
    let is_dashboard = |object: &&Value| object["metadata"]["labels"]["grafana_dashboard"] == "1";
    let shipped = fs::read_dir(format!("{SHIPPED}/../grafana")).unwrap();
    assert_eq!(objects.iter().filter(is_dashboard).count(), shipped.count());
    let gateways = object(&mut objects, "Deployment", "gateway")["spec"].clone();
    let mut spec = |kind| object(&mut objects, kind, "")["spec"].clone();
    let certificate = spec("Certificate");
    assert_eq!(spec("HorizontalPodAutoscaler")["scaleTargetRef"]["name"], "gateway-main");
    assert!(gateways["replicas"].is_null());
    assert_eq!(certificate["dnsNames"], json!([HOSTNAME]));
    assert!(
        list(&gateways["template"]["spec"]["volumes"])
            .any(|volume| volume["secret"]["secretName"] == certificate["secretName"])
    );
    assert!(selects(&spec("PodMonitor")["selector"]["matchLabels"], &gateways["template"]["metadata"]["labels"]));
    assert!(spec("PrometheusRule")["groups"][0]["rules"][0]["alert"].is_string());
}

#[test]
fn node_file_with_all_components_is_valid_and_has_its_secrets() {
    let temporary = tempfile::tempdir().unwrap();
    let mut objects = with_all_components(&temporary.path().join("mail"));
    let file = node_file(&mut objects, "gateway");
    let filters: Vec<_> = list(&file["filter"]).map(|filter| text(&filter["address"])).collect();
    assert_eq!(filters, ["clamd:3310", "rspamd:11333"]);
    for address in filters.into_iter().chain([text(&file["filter"][1]["controller"])]) {
        let (name, port) = address.split_once(':').unwrap();
        let service = object(&mut objects, "Service", name)["spec"].clone();
        let pod = &object(&mut objects, "Deployment", name)["spec"]["template"];
        assert!(selects(&service["selector"], &pod["metadata"]["labels"]), "{address}");
        let target = list(&service["ports"]).find(|offered| offered["port"] == port.parse::<u16>().unwrap()).unwrap();
        assert!(list(&pod["spec"]["containers"][0]["ports"]).any(|open| open["name"] == target["targetPort"]));
    }
    assert_eq!(file["delivery"]["routing"]["routes"][0]["login"]["password_file"], "/secrets/smarthost/password");

    // Only the folders that the pod mounts exist.
    let pod = object(&mut objects, "Deployment", "gateway")["spec"]["template"]["spec"].clone();
    let root = temporary.path().join("root");
    for mount in list(&pod["containers"][0]["volumeMounts"]) {
        let folder = root.join(text(&mount["mountPath"]).trim_start_matches('/'));
        fs::create_dir_all(&folder).unwrap();
        let secrets = temporary.path().join("mail/settings/secrets");
        for (key, file) in
            [("secret", "gateway"), ("password", "store"), ("tls.crt", "tls.crt"), ("tls.key", "tls.key")]
        {
            fs::copy(secrets.join(file), folder.join(key)).unwrap();
        }
    }
    assert!(root.join("source-ca").exists());
    let content = text(&object(&mut objects, "ConfigMap", "gateway")["data"]["node.toml"]);
    fs::write(root.join("node.toml"), content.replace("= \"/", "= \"")).unwrap();
    let settings = object(&mut objects, "ConfigMap", "settings")["data"].as_object().unwrap();
    let mut check = Command::new(binary());
    check.arg("check-config").current_dir(&root).env("SECURANET_NODE", "gateway-main-1");
    check.envs(settings.iter().map(|(name, value)| (name, text(value))));
    must(check, "").unwrap();
}

#[test]
fn argo_cd_and_flux_prune_neither_the_namespace_nor_the_settings_of_old_pods() {
    let temporary = tempfile::tempdir().unwrap();
    let mut objects = with_all_components(&temporary.path().join("mail"));
    for (kind, name, options) in [
        ("Namespace", "securanet", "Prune=false,Delete=false"),
        ("ConfigMap", "store", "Prune=false"),
        ("ConfigMap", "gateway", "Prune=false"),
        ("ConfigMap", "settings", "Prune=false"),
    ] {
        let annotations = &object(&mut objects, kind, name)["metadata"]["annotations"];
        assert_eq!(annotations["argocd.argoproj.io/sync-options"], options, "{name}");
        assert_eq!(annotations["kustomize.toolkit.fluxcd.io/prune"], "disabled", "{name}");
    }
}

#[test]
fn clamd_and_rspamd_have_the_settings_of_the_manual() {
    let page = include_str!("../../../../node/src/manual/filters.md");
    for (title, file) in [
        ("/etc/clamav/clamd.conf", "clamd/clamd.conf"),
        ("/etc/rspamd/local.d/options.inc", "rspamd/local.d/options.inc"),
        ("/etc/rspamd/local.d/redis.conf", "rspamd/local.d/redis.conf"),
    ] {
        let (_, rest) = page.split_once(&format!("# {title}\n")).unwrap();
        let (settings, _) = rest.split_once("```").unwrap();
        assert!(fs::read_to_string(format!("{SHIPPED}/components/{file}")).unwrap().contains(settings), "{file}");
    }
}

/// A container that ends takes its pod out of the Service.
#[test]
fn container_of_freshclam_survives_a_refused_download() {
    let temporary = tempfile::tempdir().unwrap();
    let mut objects = with_all_components(&temporary.path().join("mail"));
    let pod = &object(&mut objects, "Deployment", "clamd")["spec"]["template"]["spec"];
    let container = list(&pod["containers"]).find(|container| container["name"] == "freshclam").unwrap();
    let command: Vec<_> = list(&container["command"]).map(text).collect();
    assert_eq!(command[..2], ["sh", "-c"]);
    // The status of a refusal, and the kubelet's signal during the second pause.
    let mocks =
        "n=0; freshclam() { n=$((n+1)); echo refused; return 17; }; sleep() { echo paused; [ $n -lt 2 ] || kill $$; }";
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(format!("{mocks}\n{}", command[2]));
    assert_eq!(must(shell, "").unwrap(), "refused\npaused\n".repeat(2));
}

#[test]
fn each_listener_has_a_port_of_the_service_and_advertises_it() {
    let temporary = tempfile::tempdir().unwrap();
    let mut objects = with_all_components(&temporary.path().join("mail"));
    let file = node_file(&mut objects, "gateway");
    let pod = object(&mut objects, "Deployment", "gateway")["spec"]["template"].clone();
    let service = object(&mut objects, "Service", "mail")["spec"].clone();
    let public: Vec<_> = list(&service["ports"]).filter_map(|port| port["port"].as_u64()).collect();
    assert_eq!(public, [25, 587, 465, 143, 993, 995, 443, 389, 636]);
    assert_eq!(list(&file["listener"]).count(), public.len());
    for (listener, port) in list(&file["listener"]).zip(list(&service["ports"])) {
        let mut open = list(&pod["spec"]["containers"][0]["ports"]);
        let target = open.find(|open| open["name"] == port["targetPort"]).unwrap();
        assert_eq!(listener["address"], format!("[::]:{}", target["containerPort"]));
        assert_eq!(listener["advertise"], format!(":{}", port["port"]));
        assert!(admits_any_address(&objects, &pod, text(&target["name"])), "{target}");
    }
}

#[test]
fn network_policy_admits_other_sites_only_with_three_clusters() {
    for (overlay, cluster, is_admitted) in [("one-site", ".", false), ("three-clusters", "south", true)] {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path().join("mail");
        configure(&folder, &["--overlay", overlay, "--component", "network-policy"]).unwrap();
        let mut objects = render(&folder.join(cluster)).unwrap();
        let store = object(&mut objects, "StatefulSet", "store")["spec"]["template"].clone();
        assert_eq!(admits_any_address(&objects, &store, "cluster"), is_admitted, "{overlay}");
        assert!(!admits_any_address(&objects, &store, "probes"), "{overlay}");
    }
}

#[test]
fn backup_names_an_existing_store_and_only_stores_have_its_secret() {
    let overlays: [(&[&str], &str); 3] = [
        (&[], "."),
        (&["--overlay", "stretched", "--zones", "a", "b", "c"], "."),
        (&["--overlay", "three-clusters"], "south"),
    ];
    for (options, cluster) in overlays {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path().join("mail");
        configure(&folder, &[options, &["--component", "backup"]].concat()).unwrap();
        let mut objects = render(&folder.join(cluster)).unwrap();
        let file = node_file(&mut objects, "store");
        let (name, number) = text(&file["backup"]["stores"][0]).rsplit_once('-').unwrap();
        let replicas = object(&mut objects, "StatefulSet", name)["spec"]["replicas"].as_u64().unwrap();
        assert!(number.parse::<u64>().unwrap() < replicas, "{options:?}");
        for workload in objects.iter().filter(|object| object["spec"]["template"].is_object()) {
            let mut volumes = list(&workload["spec"]["template"]["spec"]["volumes"]);
            let has_secret = volumes.any(|volume| volume["secret"]["secretName"] == "backup");
            assert_eq!(has_secret, workload["kind"] == "StatefulSet", "{options:?}");
        }
    }
}
