//! Stores whose volumes are old or empty, and more or fewer stores.

use std::fs;

use anyhow::ensure;
use securanet_tests::{
    kubernetes::{self, NODES, kubectl, manifests::list},
    real_ports::program,
    server::must,
};

use super::installation::{Installation, STORES};

#[test]
fn stores_return_on_their_volumes_replace_others_and_change_in_number() {
    kubernetes::run(|kubernetes| {
        // Five stores need to share the three nodes.
        let mail = Installation::new(kubernetes, &["--component", "single-machine"])?;
        mail.start()?;
        kubernetes.step("a store is refused on an old copy", || mail.under_load(|| start_on_old_copy(&mail)))?;
        kubernetes.step("five stores replace two volumes", || mail.under_load(|| replace_two_of_five(&mail)))?;
        kubernetes.step("five stores shrink to three", || mail.under_load(|| shrink(&mail)))?;
        kubernetes.step("the cluster returns on its volumes", || stop_and_start(&mail))?;
        ensure!(mail.clusters_created() == 1, "a second cluster");
        Ok(())
    });
}

fn start_on_old_copy(mail: &Installation) -> anyhow::Result<()> {
    // It has created the cluster and leads the groups, so no other leader knows what it has.
    let store = mail.namespace.pod(STORES[0])?;
    let data = mail.namespace.volume(&store.name)?.join("data");
    let copy = mail.kubernetes.folder.join("copy");
    store.signal("STOP")?;
    must(program("cp", &["-a", &data.to_string_lossy(), &copy.to_string_lossy()]), "")?;
    store.signal("CONT")?;
    mail.await_mail(40)?;
    kubectl(&[&["cordon"], &NODES[..]].concat())?;
    mail.kill(&[&store.name])?;
    fs::remove_dir_all(&data)?;
    fs::rename(&copy, &data)?;
    kubectl(&[&["uncordon"], &NODES[..]].concat())?;
    mail.kubernetes.wait("the store has refused to run twice", || {
        let refusals = |log: String| log.matches("this store runs on an old copy of its data").count();
        mail.namespace.pod(&store.name).is_ok_and(|pod| pod.restarts >= 2 && refusals(pod.log()) >= 2)
    })?;
    mail.lose_volumes(&[&store.name])?;
    mail.await_voters(3)
}

fn scale(mail: &Installation, stores: usize) -> anyhow::Result<()> {
    mail.namespace.kubectl(&["scale", "statefulset", "--all", &format!("--replicas={stores}")])?;
    mail.namespace.rollout()
}

fn replace_two_of_five(mail: &Installation) -> anyhow::Result<()> {
    scale(mail, 5)?;
    mail.await_voters(5)?;
    mail.lose_volumes(&STORES[1..])?;
    mail.await_voters(5)?;
    let waited = mail.namespace.pods("store").iter().any(|pod| pod.log().contains("is still receiving its replicas"));
    ensure!(waited, "both stores were replaced at once");
    Ok(())
}

fn shrink(mail: &Installation) -> anyhow::Result<()> {
    scale(mail, 4)?;
    mail.kubernetes
        .wait("the store is reported", || mail.status()["problems"].to_string().contains("without a drain"))?;
    ensure!(mail.cli(&["preflight"]).is_err_and(|error| error.to_string().contains("store-main-4 does not respond")));
    mail.cli(&["node", "remove", "store-main-4", "--force"])?;
    mail.cli(&["node", "drain", "store-main-3"])?;
    mail.kubernetes.wait("the store is drained", || {
        list(&mail.status()["nodes"]).any(|node| node["name"] == "store-main-3" && node["votes"] == 0)
    })?;
    scale(mail, 3)?;
    mail.cli(&["node", "remove", "store-main-3"])?;
    mail.await_voters(3)
}

fn stop_and_start(mail: &Installation) -> anyhow::Result<()> {
    mail.namespace.stop()?;
    mail.apply()?;
    mail.await_voters(3)?;
    mail.send()?;
    mail.check_mail()
}
