//! A cluster forms by itself and only once, and its pods are ready only while it has a majority.

use std::{fs, thread::sleep, time::Duration};

use anyhow::ensure;
use securanet_tests::{
    kubernetes::{self, Kubernetes, Pod},
    random::Random,
};

use super::installation::{Installation, STORES, parameter};

#[test]
fn cluster_forms_once_and_is_ready_only_with_a_majority() {
    kubernetes::run(|kubernetes| {
        kubernetes.step("no cluster after the bootstrap period", || start_too_late(kubernetes))?;
        let seed = parameter("SECURANET_KUBERNETES_SEED", 0);
        eprintln!("SECURANET_KUBERNETES_SEED={seed}");
        let mut random = Random::new(seed as u64);
        let mail = Installation::new(kubernetes, &[])?;
        // Each new pod waits until the test releases it.
        let pod = "    spec:\n";
        mail.edit("manifests/base/site/pod.yaml", pod, &format!("{pod}      schedulingGates: [{{name: test}}]\n"))?;
        kubernetes.step("pods start in any order", || form_cluster(&mail, &mut random))?;
        let leader = mail.leader()?;
        kubernetes.step("an election makes no pod unready", || lose_the_leader(&mail, &leader))?;
        kubernetes.step("without a majority no pod is ready", || lose_the_majority(&mail, &leader))?;
        kubernetes.step("two empty volumes create no second cluster", || lose_two_volumes(&mail, seed, &mut random))
    });
}

fn start_too_late(kubernetes: &Kubernetes) -> anyhow::Result<()> {
    let mail = Installation::named(kubernetes, "late", &["--bootstrap-minutes", "0"])?;
    mail.apply()?;
    for store in STORES {
        // By then DNS has the names of the others.
        mail.await_reason(store, "refused")?;
        mail.await_reason(store, "none is created because the bootstrap period ended")?;
    }
    ensure!(mail.clusters_created() == 0, "a cluster was created");
    ensure!(mail.namespace.pods("").iter().all(|pod| pod.restarts == 0), "a container was restarted");
    mail.namespace.stop()
}

fn release(mail: &Installation, pod: &str) -> anyhow::Result<()> {
    let is_held = || mail.namespace.pod(pod).is_ok_and(|pod| pod.node.is_empty());
    mail.kubernetes.wait(&format!("{pod} may start"), is_held)?;
    let patch = r#"[{"op": "remove", "path": "/spec/schedulingGates"}]"#;
    mail.namespace.kubectl(&["patch", "pod", pod, "--type=json", "--patch", patch]).map(drop)
}

/// Starts these in a random order, up to three seconds apart.
fn start_in_any_order(mail: &Installation, mut pods: Vec<&str>, random: &mut Random) -> anyhow::Result<()> {
    while !pods.is_empty() {
        sleep(Duration::from_millis(random.below(3000) as u64));
        release(mail, pods.remove(random.below(pods.len())))?;
    }
    Ok(())
}

fn form_cluster(mail: &Installation, random: &mut Random) -> anyhow::Result<()> {
    mail.apply()?;
    mail.kubernetes.wait("all pods exist", || mail.namespace.pods("").len() == 5)?;
    start_in_any_order(mail, mail.namespace.pods("").iter().map(|pod| pod.name.as_str()).collect(), random)?;
    mail.await_voters(3)?;
    mail.add_account()?;
    // The Service picks a gateway at random.
    (0..10).try_for_each(|_| mail.send().map(drop))?;
    mail.check_mail()
}

fn lose_the_leader(mail: &Installation, leader: &str) -> anyhow::Result<()> {
    let readiness = || -> Vec<_> {
        let others = mail.namespace.pods("").into_iter().filter(|pod| pod.name != leader);
        others.map(|pod| (pod.name, pod.is_ready, pod.readiness_changed)).collect()
    };
    let before = readiness();
    mail.under_load(|| {
        mail.kill(&[leader])?;
        mail.kubernetes.wait("another store leads", || mail.leader().is_ok_and(|new| new != leader))?;
        // At least 15 seconds of load, which is longer than the server and the kubelet together need to notice.
        mail.await_mail(50)
    })?;
    ensure!(readiness() == before, "{before:?} became {:?}", readiness());
    Ok(())
}

fn lose_the_majority(mail: &Installation, stopped: &str) -> anyhow::Result<()> {
    let second = STORES.into_iter().find(|store| *store != stopped).unwrap();
    mail.kill(&[second])?;
    let mut running = mail.namespace.pods("");
    running.retain(|pod| pod.name != stopped && pod.name != second);
    ensure!(running.len() == 3, "{running:?}");
    mail.kubernetes.wait("no pod is ready", || mail.namespace.pods("").iter().all(|pod| !pod.is_ready))?;
    for pod in &running {
        let reason = pod.get("/readyz");
        ensure!(reason.contains("leader"), "{}: {reason}", pod.name);
    }
    release(mail, stopped)?;
    release(mail, second)?;
    mail.await_voters(3)?;
    ensure!(mail.namespace.pods("").iter().all(|pod| pod.restarts == 0), "a container was restarted");
    mail.send()?;
    mail.check_mail()
}

/// One of the two empty stores cannot reach the one with the data. With seed 0 it is the store that creates clusters.
fn lose_two_volumes(mail: &Installation, seed: usize, random: &mut Random) -> anyhow::Result<()> {
    let mut empty: Vec<Pod> = mail.namespace.pods("store");
    let with_data = empty.remove(2 - seed % 3);
    empty.rotate_left(seed % 2);
    mail.kill(&STORES)?;
    for store in &empty {
        fs::remove_dir_all(mail.namespace.volume(&store.name)?.join("data"))?;
    }
    // Their volumes tie the new pods to the same nodes.
    mail.kubernetes.isolate(&empty[0].node, &with_data.node)?;
    start_in_any_order(mail, STORES.to_vec(), random)?;
    mail.await_reason(&empty[1].name, "the stores have no majority")?;
    mail.await_reason(&empty[0].name, "until all initial stores respond and are empty")?;
    ensure!(mail.clusters_created() == 1, "a second cluster");
    Ok(())
}
