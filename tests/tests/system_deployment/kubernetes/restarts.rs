//! Restarts of several sites and upgrades under load: no refused connection or message, and never two stores down.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, ensure};
use securanet_tests::{
    kubernetes::{
        self, Kubernetes, NODES, Namespace,
        manifests::{HOSTNAME, IMAGE, configure, list, render},
    },
    real_ports::program,
    release::previous_binary,
    server::must,
};
use serde_json::{Value, json};

use super::installation::{Installation, STORE_FILE, STORES, object};

#[test]
fn three_clusters_that_restart_in_the_same_second_stop_one_store_at_a_time() {
    kubernetes::run(|kubernetes| {
        let mail = Installation::at(kubernetes, "mail", "north");
        let sites = ["north", "south", "west"].map(|site| kubernetes.namespace(site));
        kubernetes.step("three clusters form one", || start_sites(&mail, &sites))?;
        kubernetes.step("all stores restart", || mail.under_load(|| restart_sites(&mail, &sites)))?;
        kubernetes.wait("any site may fail", || mail.status()["survives"]["any_site"] == true)?;
        kubernetes.step("a second store takes over replicas of its site", || add_capacity(&mail))
    });
}

/// A namespace stands for each Kubernetes cluster: controllers and budgets do not look beyond it, and the stores reach each
/// other only by their public names.
fn start_sites(mail: &Installation, sites: &[Namespace]) -> anyhow::Result<()> {
    configure(&mail.folder, &["--overlay", "three-clusters"])?;
    mail.permit_plain_imap()?;
    for site in sites {
        let name = &site.name;
        mail.edit(&format!("{name}/kustomization.yaml"), "namespace: securanet", &format!("namespace: {name}"))?;
        site.kubectl(&["apply", "-k", &mail.folder.join(name).to_string_lossy()])?;
        mail.kubernetes.add_name(&format!("store-{name}-0.{HOSTNAME}"), site.address("store-0", 2600)?.ip())?;
    }
    sites.iter().try_for_each(Namespace::rollout)?;
    mail.await_voters(3)?;
    mail.add_account()
}

fn restart_sites(mail: &Installation, sites: &[Namespace]) -> anyhow::Result<()> {
    let old = mail.kubernetes.pods("store");
    sites.iter().try_for_each(|site| site.kubectl(&["rollout", "restart", "statefulset"]).map(drop))?;
    mail.await_one_at_a_time(&old)?;
    sites.iter().try_for_each(Namespace::rollout)
}

/// Follows "Add capacity" of the manual for the site north, until the first replica has moved.
fn add_capacity(mail: &Installation) -> anyhow::Result<()> {
    mail.cli(&["placement", "set", "default", "--sites", "north,south,west", "--yes"])?;
    let services = mail.folder.join("manifests/overlays/three-clusters/store-address/service.yaml");
    let first = fs::read_to_string(&services)?;
    let second = first.replace("name: store-0", "name: store-1").replace("pod-index: \"0\"", "pod-index: \"1\"");
    fs::write(services, format!("{first}---\n{second}"))?;
    mail.edit("manifests/sites/north/kustomization.yaml", "count: 1", "count: 2")?;
    mail.namespace.kubectl(&["apply", "-k", &mail.folder.join("north").to_string_lossy()])?;
    mail.kubernetes.add_name(&format!("store-north-1.{HOSTNAME}"), mail.namespace.address("store-1", 2600)?.ip())?;
    let has_moved = |shard: &Value| {
        let in_north: Vec<&Value> = list(&shard["replicas"]).filter(|replica| replica["site"] == "north").collect();
        matches!(in_north[..], [only] if only["node"] == "store-north-1" && only["state"] == "member")
    };
    let mut listed = Value::Null;
    let waited = mail.kubernetes.wait("a replica has moved to the new store", || {
        let printed = mail.cli(&["shard", "list", "--json"]).unwrap_or_default();
        listed = serde_json::from_str(&printed).unwrap_or_default();
        list(&listed["shards"]).any(has_moved)
    });
    waited.with_context(|| listed.to_string())
}

const PREVIOUS: &str = "localhost/securanet:previous";
/// A cluster that was formed with tokens: its pods have both roles and a preStop hook.
const PREVIOUS_FILE: &str = r#"
data_directory = "/var/lib/securanet/data"
cluster.address = "0.0.0.0:2600"
probes.address = "0.0.0.0:8026"
listener = [
    { name = "smtp", protocol = "smtp", address = "0.0.0.0:25", tls = "none" },
    { name = "imap", protocol = "imap", address = "0.0.0.0:143", tls = "none", trusted_networks = ["10.0.0.0/8"] },
]"#;

const DOMAIN: &str = "stores.securanet.svc.cluster.local.";

fn objects_of_previous(mail: &Installation) -> anyhow::Result<Vec<Value>> {
    fs::write(mail.folder.join(STORE_FILE), PREVIOUS_FILE)?;
    let mut objects = render(&mail.folder)?;
    objects.retain(|object| object["kind"] != "Deployment");
    object(&mut objects, "ConfigMap", "settings")["data"] =
        json!({ "SECURANET_HOSTNAME": HOSTNAME, "STORE_DOMAIN": DOMAIN });
    let service = &mut object(&mut objects, "Service", "mail")["spec"];
    service["selector"]["app.kubernetes.io/component"] = "store".into();
    service["ports"] = json!([{ "name": "smtp", "port": 25 }, { "name": "imap", "port": 143 }]);
    let pod = &mut object(&mut objects, "StatefulSet", "store")["spec"]["template"]["spec"];
    pod["securityContext"]["sysctls"] = json!([{ "name": "net.ipv4.ip_unprivileged_port_start", "value": "0" }]);
    pod["containers"][0]["lifecycle"] = json!({ "preStop": { "sleep": { "seconds": 10 } } });
    pod["containers"][0]["image"] = PREVIOUS.into();
    Ok(objects)
}

/// Runs a command of the previous release on the volume of a store.
fn prepare_volume(volume: &Path, store: &str, words: &[&str]) -> anyhow::Result<()> {
    fs::write(volume.join("node.toml"), PREVIOUS_FILE.replace("/var/lib/securanet/", ""))?;
    let mut command = Command::new(previous_binary());
    command.args(words).current_dir(volume).env("SECURANET_NODE", store);
    command.env("SECURANET_ADVERTISE", format!("{store}.{DOMAIN}:2600"));
    must(command, "")?;
    must(program("chown", &["-R", "10001:10001", &volume.to_string_lossy()]), "").map(drop)
}

/// Forms the cluster with tokens, and returns its objects.
fn start_previous(mail: &Installation) -> anyhow::Result<Vec<Value>> {
    let mut objects = objects_of_previous(mail)?;
    mail.namespace.apply(&[object(&mut objects, "Namespace", "").clone()])?;
    prepare_volume(&mail.namespace.claim_volume(STORES[0], NODES[0])?, STORES[0], &["create-cluster"])?;
    object(&mut objects, "StatefulSet", "store")["spec"]["replicas"] = 1.into();
    mail.roll_out(&objects)?;
    for (store, node) in STORES.into_iter().zip(NODES).skip(1) {
        let token = mail.cli(&["node", "token"])?;
        prepare_volume(&mail.namespace.claim_volume(store, node)?, store, &["join", "--token", token.trim()])?;
    }
    object(&mut objects, "StatefulSet", "store")["spec"]["replicas"] = 3.into();
    mail.namespace.apply(&objects)?;
    mail.await_voters(3)?;
    mail.add_account()?;
    Ok(objects)
}

fn upgrade(kubernetes: &Kubernetes) -> anyhow::Result<()> {
    kubernetes.add_image(PREVIOUS, &previous_binary())?;
    let mail = Installation::new(kubernetes, &[])?;
    let mut objects = kubernetes.step("the previous release starts", || start_previous(&mail))?;
    let mut install = |image: &str, partition: u32| {
        let set = &mut object(&mut objects, "StatefulSet", "store")["spec"];
        set["updateStrategy"]["rollingUpdate"]["partition"] = partition.into();
        set["template"]["spec"]["containers"][0]["image"] = image.into();
        mail.roll_out(&objects)
    };
    let level = |group: &Value| group["level"].as_u64();
    let before = level(&mail.status()["groups"][0]);
    mail.under_load(|| {
        kubernetes.step("one pod is upgraded", || install(IMAGE, 2))?;
        let upgraded = mail.namespace.pod(STORES[2])?;
        kubernetes.wait("preflight finds no obstacle", || upgraded.cli(&["preflight"], "").is_ok())?;
        kubernetes.step("it is rolled back", || install(PREVIOUS, 0))?;
        ensure!(level(&mail.status()["groups"][0]) == before);
        kubernetes.step("all pods are upgraded", || install(IMAGE, 0))?;
        kubernetes.wait("the level is raised", || list(&mail.status()["groups"]).map(level).min().flatten() > before)
    })
}

#[test]
fn previous_release_is_upgraded_pod_by_pod_after_a_rollback() {
    kubernetes::run(upgrade);
}
