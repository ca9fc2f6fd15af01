//! Gateways come and go without refusing clients or leaving rows, and see their clients' addresses.

use std::{fs, time::Duration};

use anyhow::{Context, ensure};
use securanet_tests::{
    dialogue::Dialogue,
    pods::{self, EXTERNAL, Engine, HOST, Runner, manifests::list},
    server::address,
};

use super::installation::{CLUSTER, Installation, STORE_FILE, object, parameter, restart};

fn members(mail: &Installation) -> usize {
    list(&mail.status()["nodes"]).filter(|node| node["roles"] == "gateway").count()
}

#[test]
fn gateways_restart_with_a_rotated_secret_and_refuse_no_connection() {
    pods::run(Engine::Processes, |runner| {
        let mail = Installation::new(runner, &[])?;
        let mut before = mail.start()?;
        let secrets = mail.cli(&["enrolment", "list"])?;
        eprintln!("{secrets}");
        let old = secrets.lines().find(|line| line.contains("gateway")).context("no secret")?;
        let old = old.split_whitespace().find(|word| word.len() == 16).context("no id")?;
        let replicas = parameter("SECURANET_PODS_GATEWAYS", 3);
        mail.under_load(|| {
            mail.cli(&["enrolment", "revoke", old])?;
            object(&mut before, "Deployment", "gateway")["spec"]["replicas"] = 3.into();
            runner.apply(CLUSTER, &before)?;
            mail.await_reason("gateway", "the enrolment secret was revoked")?;
            fs::write(mail.folder.join("settings/secrets/gateway"), "another secret, saved under Windows\r\n")?;
            let mut objects = mail.apply()?;
            while runner.history("gateway").len() < replicas + parameter("SECURANET_PODS_RESTARTS", 1) {
                let gateways = object(&mut objects, "Deployment", "gateway");
                gateways["spec"]["replicas"] = replicas.into();
                gateways["spec"]["strategy"]["rollingUpdate"]["maxSurge"] = replicas.into();
                restart(gateways);
                mail.roll_out(&objects)?;
                runner.wait("only running gateways are members", || members(&mail) == replicas)?;
            }
            Ok(())
        })?;
        eprintln!("{} gateways have stopped", runner.history("gateway").len() - replicas);
        ensure!(runner.history("store").len() == 3, "the stores were restarted for the new secret");
        Ok(())
    });
}

#[test]
fn gateway_without_contact_is_deleted_without_an_alarm_and_joins_again() {
    pods::run(Engine::Processes, |runner| {
        let mail = Installation::new(runner, &[])?;
        mail.edit(STORE_FILE, "[enrolment]", "[enrolment]\ngateway_timeout_seconds = 8")?;
        mail.start()?;
        let gateways = runner.pods("gateway");
        gateways[0].signal("STOP");
        // Its container returns under the same name.
        gateways[1].signal("KILL");
        let mut problems = String::new();
        runner.wait("the frozen gateway is deleted", || {
            let status = mail.status();
            problems += &status["problems"].to_string();
            status.is_object() && list(&status["nodes"]).all(|node| node["name"] != gateways[0].name)
        })?;
        ensure!(!problems.contains("gateway"), "{problems}");
        gateways[0].signal("CONT");
        runner.wait("both have joined again", || gateways.iter().all(|pod| pod.restarts() > 0 && pod.is_ready()))?;
        ensure!(gateways[0].log().contains("was removed from the cluster"), "its old certificate was accepted");
        ensure!(members(&mail) == 2);
        Ok(())
    });
}

/// The reply to an external client that uses the sender of the relay grant.
fn relay(runner: &Runner) -> anyhow::Result<String> {
    let mut smtp = Dialogue::connect_from(EXTERNAL, runner.address(CLUSTER, "mail", 587), Duration::from_secs(60))?;
    smtp.reply()?;
    smtp.expect("EHLO remote.example", "250")?;
    smtp.say(&format!("MAIL FROM:<{}>", address("ann")))
}

#[test]
fn external_client_cannot_relay_and_source_nat_is_reported() {
    pods::run(Engine::Processes, |runner| {
        let mail = Installation::new(
            runner,
            &["--overlay", "stretched", "--zones", "a", "b", "c", "--component", "proxy-protocol"],
        )?;
        let mut objects = mail.start()?;
        mail.cli(&[
            "relay",
            "set",
            "printers",
            "--network",
            "10.0.0.0/8",
            "--sender",
            &address("ann"),
            "--to-anybody",
        ])?;
        let shipped = objects.clone();

        object(&mut objects, "Service", "mail")["spec"]["externalTrafficPolicy"] = "Cluster".into();
        mail.roll_out(&objects)?;
        ensure!(relay(runner)?.starts_with("250"), "the runner has no source NAT");
        let is_reported = || runner.pods("gateway").iter().any(|pod| pod.log().contains("behind source NAT"));
        runner.wait("source NAT is reported", || mail.send().is_ok() && is_reported())?;

        mail.roll_out(&shipped)?;
        ensure!(relay(runner)?.starts_with("530"));

        object(&mut objects, "Service", "mail")["metadata"]["annotations"]["test/proxy-protocol"] = "true".into();
        object(&mut objects, "ConfigMap", "settings")["data"]["SECURANET_PROXY_NETWORKS"] = format!("{HOST}/32").into();
        runner.apply(CLUSTER, &objects)?;
        runner.pods("gateway").iter().for_each(|pod| pod.delete_within(Duration::ZERO));
        runner.rollout()?;
        ensure!(relay(runner)?.starts_with("530"));
        Ok(())
    });
}
