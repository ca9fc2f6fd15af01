//! Gateways come and go without refusing clients or leaving rows, and see their clients' addresses.

use std::fs;

use anyhow::{Context, ensure};
use securanet_tests::{
    kubernetes::{self, HOST, Kubernetes, OUTSIDE, manifests::list},
    real_ports::program,
    server::{address, must},
};
use serde_json::{Value, json};

use super::installation::{Installation, STORE_FILE, object, parameter, restart};

/// The address of the load balancer of the Service `mail` (RFC 5737).
const LOAD_BALANCER: &str = "198.51.100.1";
/// Sends its input to the port for submission of an address, and prints the reply to the last command.
const CLIENT: &str = "
import socket, sys
server = socket.create_connection((sys.argv[1], 587), 60).makefile('rw', newline='')
def reply():
    return next(line for line in server if line[3] == ' ')
header, *commands = sys.stdin.read().splitlines()
print(header, end='\\r\\n' if header else '', file=server, flush=True)
last = reply()
for command in commands:
    print(command, end='\\r\\n', file=server, flush=True)
    last = reply()
print(last)
";

#[test]
fn gateways_come_and_go_and_see_client_addresses() {
    kubernetes::run(|kubernetes| {
        kubernetes.step("gateways restart with a rotated secret", || rotate_secret(kubernetes))?;
        let options = ["--overlay", "stretched", "--zones", "z1", "z2", "z3", "--component", "proxy-protocol"];
        let mail = Installation::named(kubernetes, "stretched", &options)?;
        mail.edit(STORE_FILE, "[enrolment]", "[enrolment]\ngateway_timeout_seconds = 8")?;
        let objects = kubernetes.step("each site runs in its zone", || start_in_zones(&mail))?;
        kubernetes.step("a gateway without contact is deleted and joins again", || freeze_a_gateway(&mail))?;
        kubernetes.step("an external client relays only behind source NAT", || hide_addresses(&mail, objects))
    });
}

fn members(mail: &Installation) -> usize {
    list(&mail.status()["nodes"]).filter(|node| node["roles"] == "gateway").count()
}

fn rotate_secret(kubernetes: &Kubernetes) -> anyhow::Result<()> {
    let mail = Installation::new(kubernetes, &[])?;
    mail.start()?;
    let secrets = mail.cli(&["enrolment", "list"])?;
    let old = secrets.lines().find(|line| line.contains("gateway")).context("no secret")?;
    let old = old.split_whitespace().find(|word| word.len() == 16).context("no id")?;
    let replicas = parameter("SECURANET_KUBERNETES_GATEWAYS", 3);
    mail.under_load(|| {
        mail.cli(&["enrolment", "revoke", old])?;
        mail.namespace.kubectl(&["scale", "deployment", "--all", "--replicas=3"])?;
        mail.await_reason("gateway", "the enrolment secret was revoked")?;
        fs::write(mail.folder.join("settings/secrets/gateway"), "another secret, saved under Windows\r\n")?;
        let mut objects = mail.apply()?;
        for _ in 0..parameter("SECURANET_KUBERNETES_RESTARTS", 1) {
            let gateways = object(&mut objects, "Deployment", "gateway");
            gateways["spec"]["replicas"] = replicas.into();
            gateways["spec"]["strategy"]["rollingUpdate"]["maxSurge"] = replicas.into();
            restart(gateways);
            mail.roll_out(&objects)?;
            kubernetes.wait("only running gateways are members", || members(&mail) == replicas)?;
        }
        Ok(())
    })?;
    ensure!(mail.namespace.logs("store").len() == 3, "the stores were restarted for the new secret");
    mail.namespace.stop()
}

fn start_in_zones(mail: &Installation) -> anyhow::Result<Vec<Value>> {
    let objects = mail.start()?;
    for (site, node) in [("-north-", "n1"), ("-south-", "n2"), ("-west-", "n3")] {
        let pods = mail.namespace.pods("");
        ensure!(pods.iter().filter(|pod| pod.name.contains(site) && pod.node == node).count() == 3, "{pods:?}");
    }
    Ok(objects)
}

fn freeze_a_gateway(mail: &Installation) -> anyhow::Result<()> {
    let gateways = mail.namespace.pods("gateway");
    gateways[0].signal("STOP")?;
    // Its container returns under the same name.
    gateways[1].signal("KILL")?;
    let mut problems = String::new();
    mail.kubernetes.wait("the frozen gateway is deleted", || {
        let status = mail.status();
        problems += &status["problems"].to_string();
        status.is_object() && list(&status["nodes"]).all(|node| node["name"] != gateways[0].name)
    })?;
    ensure!(!problems.contains("gateway"), "{problems}");
    gateways[0].signal("CONT")?;
    mail.kubernetes.wait("both have joined again", || {
        mail.namespace.pods("gateway")[..2].iter().all(|pod| pod.restarts > 0 && pod.is_ready)
    })?;
    ensure!(gateways[0].log().contains("was removed from the cluster"), "its old certificate was accepted");
    ensure!(members(mail) == gateways.len(), "{}", mail.status());
    mail.namespace.rollout()
}

/// Waits for the reply to a client outside the cluster that uses the sender of the relay grant. kube-proxy applies a change
/// of the Service some time after the API server.
fn await_relay_reply(mail: &Installation, proxy_header: &str, code: &str) -> anyhow::Result<()> {
    let input = format!("{proxy_header}\nEHLO remote.example\nMAIL FROM:<{}>\n", address("ann"));
    let client = || program("ip", &["netns", "exec", "outside", "python3", "-c", CLIENT, LOAD_BALANCER]);
    let mut reply = Ok(String::new());
    let waited = mail.kubernetes.wait(&format!("the external client gets {code}"), || {
        reply = must(client(), &input);
        reply.as_ref().is_ok_and(|reply| reply.starts_with(code))
    });
    waited.with_context(|| format!("{reply:?}"))
}

/// kube-proxy does what it does for the address of any load balancer: with the policy `Cluster` it replaces the client's.
fn hide_addresses(mail: &Installation, mut objects: Vec<Value>) -> anyhow::Result<()> {
    mail.cli(&["relay", "set", "printers", "--network", "10.0.0.0/8", "--sender", &address("ann"), "--to-anybody"])?;
    let balancer = json!({ "status": { "loadBalancer": { "ingress": [{ "ip": LOAD_BALANCER }] } } }).to_string();
    mail.namespace.kubectl(&["patch", "service", "mail", "--subresource=status", "--patch", &balancer])?;
    let shipped = objects.clone();

    object(&mut objects, "Service", "mail")["spec"]["externalTrafficPolicy"] = "Cluster".into();
    mail.namespace.apply(&objects)?;
    await_relay_reply(mail, "", "250")?;
    let is_reported = || mail.namespace.logs("gateway").iter().any(|log| log.contains("behind source NAT"));
    mail.kubernetes.wait("source NAT is reported", || mail.send().is_ok() && is_reported())?;

    mail.namespace.apply(&shipped)?;
    await_relay_reply(mail, "", "530")?;

    object(&mut objects, "ConfigMap", "settings")["data"]["SECURANET_PROXY_NETWORKS"] = format!("{HOST}/32").into();
    mail.namespace.apply(&objects)?;
    mail.namespace.kubectl(&["rollout", "restart", "deployment"])?;
    mail.namespace.rollout()?;
    // The client writes the header in the place of a load balancer.
    await_relay_reply(mail, &format!("PROXY TCP4 {OUTSIDE} {LOAD_BALANCER} 40000 587"), "530")?;
    await_relay_reply(mail, &format!("PROXY TCP4 10.1.2.3 {LOAD_BALANCER} 40000 587"), "250")
}
