//! The README's commands lead to a cluster that loses no message in a rolling restart, with a lost volume or a drained node.

use std::{env, fs, os::unix::fs::PermissionsExt, path::Path};

use anyhow::{Context, ensure};
use securanet_tests::{
    kubernetes::{
        self, Kubernetes, Pod,
        manifests::{SHIPPED, list},
    },
    server::must,
};

use super::{installation::Installation, page};

#[test]
fn installation_of_the_readme_loses_no_message() {
    kubernetes::run(|kubernetes| {
        let mail = Installation::at(kubernetes, "mail", "securanet");
        kubernetes.step("the README's three commands", || follow_readme(kubernetes))?;
        kubernetes.step("a second apply changes nothing", || apply_again(&mail))?;
        mail.add_account()?;
        mail.permit_plain_imap()?;
        mail.apply()?;
        mail.await_voters(3)?;
        kubernetes.step("a rolling restart", || mail.under_load(|| restart_everything(&mail)))?;
        kubernetes.step("a lost volume", || mail.under_load(|| lose_a_volume(&mail)))?;
        kubernetes.step("a drained node", || mail.under_load(|| drain_a_node(&mail)))?;
        ensure!(mail.clusters_created() == 1, "a second cluster");
        Ok(())
    });
}

/// The image goes through skopeo and a registry. Only `make image` is replaced: it needs a release build and the network.
fn follow_readme(kubernetes: &Kubernetes) -> anyhow::Result<()> {
    let readme = fs::read_to_string(Path::new(SHIPPED).join("README.md"))?;
    let commands = readme.split("```").find_map(|block| block.strip_prefix("sh\n")).context("no commands")?;
    ensure!(commands.lines().count() == 3, "{commands}");
    let programs = kubernetes.folder.join("bin");
    fs::create_dir(&programs)?;
    let archive = kubernetes.image_archive()?;
    fs::write(programs.join("make"), format!("#!/bin/sh\necho '{}'\n", archive.display()))?;
    fs::set_permissions(programs.join("make"), fs::Permissions::from_mode(0o755))?;
    let mut bash = kubernetes.bash(commands);
    bash.env("PATH", format!("{}:{}", programs.display(), env::var("PATH")?));
    let printed = must(bash, "")?;
    ensure!(printed.contains("The cluster delivers mail."), "{printed}");
    Ok(fs::remove_file(archive)?)
}

fn apply_again(mail: &Installation) -> anyhow::Result<()> {
    mail.apply()?;
    mail.await_voters(3)?;
    let logs = mail.namespace.logs("");
    ensure!(logs.len() == 5, "{} pods were started", logs.len());
    let errors: Vec<&str> = logs.iter().flat_map(|log| log.lines()).filter(|line| line.contains("ERROR")).collect();
    ensure!(errors.is_empty(), "errors were logged: {errors:#?}");
    ensure!(mail.namespace.pods("").iter().all(|pod| pod.restarts == 0), "a container was restarted");
    // The README's check has connected to only one of them.
    for gateway in mail.namespace.pods("gateway") {
        let metrics = gateway.get("/metrics");
        ensure!(metrics.contains("securanet_connections_open{"), "{} has no metric for the autoscaler", gateway.name);
    }
    Ok(())
}

/// A dry run, since `kubectl` repeats a refused eviction.
fn ensure_budget_protects(mail: &Installation, store: &Pod) -> anyhow::Result<()> {
    let selector = format!("--pod-selector=statefulset.kubernetes.io/pod-name={}", store.name);
    let options = ["--dry-run=server", "--delete-emptydir-data", "--timeout=1s"];
    let drained = mail.namespace.kubectl(&[&["drain", &store.node, &selector], &options[..]].concat());
    ensure!(
        drained.as_ref().is_err_and(|error| error.to_string().contains("disruption budget")),
        "the budget allows two stores to be down: {drained:?}"
    );
    Ok(())
}

/// A store is evicted in the moment in which the rollout begins with another one.
fn restart_everything(mail: &Installation) -> anyhow::Result<()> {
    let old = mail.namespace.pods("store");
    mail.kubernetes.wait("a store is evicted", || old[0].evict().is_ok())?;
    mail.namespace.kubectl(&["rollout", "restart", "statefulset,deployment"])?;
    mail.await_one_at_a_time(&old)?;
    mail.await_voters(3)?;
    ensure!(list(&mail.status()["nodes"]).count() == 5, "stopped gateways are still members");
    Ok(())
}

fn lose_a_volume(mail: &Installation) -> anyhow::Result<()> {
    let leader = mail.leader()?;
    let lost = mail.namespace.volume(&leader)?;
    mail.lose_volumes(&[&leader])?;
    mail.await_voters(3)?;
    ensure!(mail.namespace.volume(&leader)? != lost, "the store has its old volume");
    Ok(())
}

/// The node has a gateway and a store. The store's volume is local, so it waits until the node is back.
fn drain_a_node(mail: &Installation) -> anyhow::Result<()> {
    let node = mail.namespace.pod("gateway")?.node;
    let [drain, uncordon] = page::scripts("Drain a machine")?;
    mail.kubernetes.shell(&format!("MACHINE={node}\n{drain}"))?;
    ensure!(mail.namespace.pods("").iter().all(|pod| pod.node != node), "a pod is left on {node}");
    let remaining = mail.namespace.pods("store").into_iter().find(|pod| pod.is_ready).context("no store is ready")?;
    ensure_budget_protects(mail, &remaining)?;
    mail.await_mail(10)?;
    mail.kubernetes.shell(&format!("MACHINE={node}\n{uncordon}"))?;
    mail.await_voters(3)
}
