//! Restarts and upgrades under load: no refused connection or message, and never two stores down.

use std::{fs, path::Path, process::Command};

use anyhow::ensure;
use securanet_tests::{
    pods::{
        self, Engine, Runner,
        manifests::{HOSTNAME, IMAGE, list, render},
    },
    real_ports::program,
    release::previous_binary,
    server::must,
};
use serde_json::{Value, json};

use super::installation::{CLUSTER, Installation, STORE_FILE, STORES, object, restart};

/// Waits until the three stores were replaced by new pods, of which two must have been up at any time.
fn await_one_at_a_time(runner: &Runner) -> anyhow::Result<()> {
    let mut fewest = 3;
    runner.wait("all stores have restarted", || {
        let up =
            runner.pods("store").iter().filter(|pod| pod.is_running() && pod.get("/startedz") == "started\n").count();
        fewest = fewest.min(up);
        runner.history("store").len() == 6 && up == 3
    })?;
    ensure!(fewest >= 2, "two stores were down");
    ensure!(runner.history("store")[..3].iter().all(|pod| pod.log().contains("stop permitted")));
    runner.rollout()
}

#[test]
fn rolling_restart_of_everything_refuses_and_loses_nothing() {
    pods::run(Engine::Podman, |runner| {
        let mail = Installation::new(runner, &[])?;
        let mut objects = mail.start()?;
        mail.under_load(|| {
            restart(object(&mut objects, "StatefulSet", "store"));
            restart(object(&mut objects, "Deployment", "gateway"));
            let [first, second] = [runner.pod(STORES[0])?, runner.pod(STORES[1])?];
            // A machine is drained in the moment in which the rollout begins with another store.
            runner.wait("a store is evicted", || runner.evict(&first))?;
            ensure!(!runner.evict(&second), "the budget allows two stores to be down");
            runner.apply(CLUSTER, &objects)?;
            await_one_at_a_time(runner)
        })?;
        mail.await_voters(3)?;
        ensure!(list(&mail.status()["nodes"]).count() == 5, "stopped gateways are still members");
        Ok(())
    });
}

#[test]
fn three_clusters_that_restart_in_the_same_second_stop_one_store_at_a_time() {
    pods::run(Engine::Processes, |runner| {
        let mail = Installation::new(runner, &["--overlay", "three-clusters"])?;
        let mut sites = [CLUSTER, "south", "west"].map(|site| (site, render(&mail.folder.join(site)).unwrap()));
        for (site, objects) in &sites {
            runner.add_name(&format!("store-{site}-0.{HOSTNAME}"), site, "store-0");
            runner.apply(site, objects)?;
        }
        mail.await_voters(3)?;
        mail.add_account()?;
        mail.under_load(|| {
            for (site, objects) in &mut sites {
                restart(object(objects, "StatefulSet", "store"));
                runner.apply(site, objects)?;
            }
            await_one_at_a_time(runner)
        })?;
        runner.wait("any site may fail", || mail.status()["survives"]["any_site"] == true)
    });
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

fn domain() -> String {
    format!("stores.securanet.svc.{CLUSTER}.local.")
}

fn objects_of_previous(mail: &Installation) -> anyhow::Result<Vec<Value>> {
    fs::write(mail.folder.join(STORE_FILE), PREVIOUS_FILE)?;
    let mut objects = render(&mail.folder)?;
    objects.retain(|object| object["kind"] != "Deployment");
    object(&mut objects, "ConfigMap", "settings")["data"] =
        json!({ "SECURANET_HOSTNAME": HOSTNAME, "STORE_DOMAIN": domain() });
    let service = &mut object(&mut objects, "Service", "mail")["spec"];
    service["selector"]["app.kubernetes.io/component"] = "store".into();
    service["ports"] = json!([{ "port": 25, "targetPort": 25 }, { "port": 143, "targetPort": 143 }]);
    let pod = &mut object(&mut objects, "StatefulSet", "store")["spec"]["template"]["spec"];
    pod["securityContext"]["sysctls"] = json!([{ "name": "net.ipv4.ip_unprivileged_port_start", "value": "0" }]);
    pod["containers"][0]["lifecycle"] = json!({ "preStop": { "sleep": { "seconds": 10 } } });
    pod["containers"][0]["image"] = PREVIOUS.into();
    Ok(objects)
}

/// Runs a command of the previous release on the volume of a store.
fn prepare_volume(volume: &Path, store: &str, words: &[&str]) -> anyhow::Result<()> {
    fs::create_dir_all(volume)?;
    fs::write(volume.join("node.toml"), PREVIOUS_FILE.replace("/var/lib/securanet/", ""))?;
    let mut command = Command::new(previous_binary());
    command.args(words).current_dir(volume).env("SECURANET_NODE", store);
    command.env("SECURANET_ADVERTISE", format!("{store}.{}:2600", domain()));
    must(command, "")?;
    must(program("chown", &["-R", "10001:10001", &volume.to_string_lossy()]), "").map(drop)
}

#[test]
fn previous_release_is_upgraded_pod_by_pod_after_a_rollback() {
    pods::run(Engine::Processes, |runner| {
        runner.add_image(PREVIOUS, &previous_binary())?;
        let mail = Installation::new(runner, &[])?;
        let mut objects = objects_of_previous(&mail)?;
        prepare_volume(&runner.volume("data", STORES[0]), STORES[0], &["create-cluster"])?;
        object(&mut objects, "StatefulSet", "store")["spec"]["replicas"] = 1.into();
        mail.roll_out(&objects)?;
        for store in &STORES[1..] {
            prepare_volume(
                &runner.volume("data", store),
                store,
                &["join", "--token", mail.cli(&["node", "token"])?.trim()],
            )?;
        }
        let mut install = |image: &str, partition: u32| {
            let set = &mut object(&mut objects, "StatefulSet", "store")["spec"];
            (set["replicas"], set["updateStrategy"]["rollingUpdate"]["partition"]) = (3.into(), partition.into());
            set["template"]["spec"]["containers"][0]["image"] = image.into();
            mail.roll_out(&objects)
        };
        install(PREVIOUS, 0)?;
        mail.await_voters(3)?;
        mail.add_account()?;
        let level = |group: &Value| group["level"].as_u64();
        let before = level(&mail.status()["groups"][0]);
        mail.under_load(|| {
            install(IMAGE, 2)?;
            let upgraded = runner.pod(STORES[2])?;
            runner.wait("preflight finds no obstacle", || upgraded.cli(&["preflight"], "").is_ok())?;
            install(PREVIOUS, 0)?;
            ensure!(level(&mail.status()["groups"][0]) == before);
            install(IMAGE, 0)?;
            runner.wait("the level is raised", || list(&mail.status()["groups"]).map(level).min().flatten() > before)
        })
    });
}
