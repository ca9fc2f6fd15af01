//! A cluster forms by itself, and only once.

use std::{
    env, fs,
    os::unix::fs::PermissionsExt,
    path::Path,
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::ensure;
use securanet_tests::{
    pods::{self, Engine, Runner, forward, manifests::SHIPPED},
    random::Random,
    server::must,
};

use super::installation::{CLUSTER, Installation, STORES, parameter};

/// Runs the README's third command with a `kubectl` that reaches the runner's pods.
fn first_message(runner: &Runner) -> anyhow::Result<String> {
    let [smtp, imaps] = [25, 993].map(|port| forward(runner.address(CLUSTER, "mail", port)).unwrap());
    let script = format!(
        "#!/bin/sh\ncase $3 in\nwait) ;;\nexec) shift 6; exec {:?} \"$@\" ;;\n\
         port-forward) echo 'Forwarding from {smtp} -> 2525\nForwarding from {imaps} -> 1993'; exec sleep 600 ;;\n*) exit 1\nesac\n",
        runner.pod("gateway")?.exec()?
    );
    fs::write(runner.folder.join("kubectl"), script)?;
    fs::set_permissions(runner.folder.join("kubectl"), fs::Permissions::from_mode(0o755))?;
    let mut command = Command::new(Path::new(SHIPPED).join("first-message"));
    command.arg("eve@first.example").env("PATH", format!("{}:{}", runner.folder.display(), env::var("PATH")?));
    must(command, "")
}

#[test]
fn readme_leads_to_a_message_and_the_cluster_returns_on_its_volumes() {
    pods::run(Engine::Podman, |runner| {
        let mail = Installation::new(runner, &[])?;
        mail.start()?;
        let printed = first_message(runner)?;
        eprintln!("{printed}{}", mail.cli(&["status"])?);
        ensure!(printed.contains("The cluster delivers mail."));
        mail.apply()?;
        mail.under_load(|| runner.rollout())?;
        ensure!(runner.history("").len() == 5, "the second apply has changed pods");
        ensure!(
            runner.pod("gateway")?.get("/metrics").contains("securanet_connections_open{"),
            "no metric for the autoscaler"
        );
        ensure!(runner.history("").iter().all(|pod| pod.restarts() == 0 && !pod.log().contains("ERROR")));

        runner.delete_all(Duration::from_secs(3))?;
        mail.apply()?;
        mail.await_voters(3)?;
        mail.send()?;
        ensure!(mail.clusters_created() == 1);
        mail.check_mail()
    });
}

/// Starts these in a random order, up to three seconds apart.
fn start_in_any_order(runner: &Runner, mut names: Vec<&str>, random: &mut Random) {
    while !names.is_empty() {
        sleep(Duration::from_millis(random.below(3000) as u64));
        eprintln!("starting {}", names.remove(random.below(names.len())));
        runner.hold(&names);
    }
}

#[test]
fn cluster_forms_in_any_start_order_and_emptied_volumes_create_no_second_one() {
    pods::run(Engine::Processes, |runner| {
        let seed = parameter("SECURANET_PODS_SEED", 0);
        for (created, seed) in (1..).zip(seed..seed + parameter("SECURANET_PODS_ORDERS", 1)) {
            eprintln!("SECURANET_PODS_SEED={seed}");
            let (mail, mut random) = (Installation::new(runner, &[])?, Random::new(seed as u64));
            let (all, start) = ([&STORES[..], &["gateway-main"]].concat(), Instant::now());
            runner.hold(&all);
            runner.isolate(&[]);
            mail.apply()?;
            start_in_any_order(runner, all, &mut random);
            mail.await_voters(3)?;
            eprintln!("formed after {:?}", start.elapsed());
            mail.add_account()?;
            // The load balancer uses the gateways in turn.
            (0..2).try_for_each(|_| mail.send().map(drop))?;
            mail.check_mail()?;
            lose_two_volumes(&mail, seed, &mut random)?;
            ensure!(mail.clusters_created() == created, "a second cluster");
            runner.delete_all(Duration::ZERO)?;
            mail.empty_volumes(&STORES)?;
            fs::remove_dir_all(&mail.folder)?;
        }
        Ok(())
    });
}

/// One of the two empty stores cannot reach the one with the data. With seed 0 it is the store that creates clusters.
fn lose_two_volumes(mail: &Installation, seed: usize, random: &mut Random) -> anyhow::Result<()> {
    let mut empty = STORES.to_vec();
    let kept = empty.remove(2 - seed % 3);
    empty.rotate_left(seed % 2);
    mail.kill(&STORES)?;
    mail.empty_volumes(&empty)?;
    mail.runner.isolate(&[empty[0], kept]);
    start_in_any_order(&mail.runner, STORES.to_vec(), random);
    mail.await_reason(empty[1], "the stores have no majority")?;
    mail.await_reason(empty[0], "until all initial stores respond and are empty")
}

#[test]
fn empty_stores_create_no_cluster_after_the_bootstrap_period() {
    pods::run(Engine::Processes, |runner| {
        let mail = Installation::new(runner, &["--bootstrap-minutes", "0"])?;
        mail.apply()?;
        for store in STORES {
            // By then DNS has the names of the others.
            mail.await_reason(store, "refused")?;
            mail.await_reason(store, "none is created because the bootstrap period ended")?;
            eprintln!("{}", runner.pod(store)?.get("/startedz"));
        }
        ensure!(mail.clusters_created() == 0 && runner.history("").iter().all(|pod| pod.restarts() == 0));
        Ok(())
    });
}
