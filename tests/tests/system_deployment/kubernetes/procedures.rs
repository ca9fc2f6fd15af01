//! The commands of the manual's pages on Kubernetes, run as they are written.
//!
//! The drain of a machine is a step of the acceptance test, because it needs stores on different machines.

use std::{collections::BTreeSet, fs};

use anyhow::{Context, ensure};
use securanet_tests::{
    dialogue::Dialogue,
    kubernetes::{
        self, Kubernetes,
        manifests::{HOSTNAME, list},
    },
    server::{PASSWORD, binary, make_certificate},
};

use super::{
    backup,
    installation::{Installation, STORES},
    page::{PAGE, blocks, scripts},
};

type Step = fn(&Installation) -> anyhow::Result<()>;

/// By the heading of their commands.
const STEPS: [(&str, Step); 12] = [
    ("Argo CD and Flux", create_secrets),
    ("Components", create_secrets_of_components),
    ("See why a pod is not ready", start_too_late),
    ("Extend the bootstrap period", extend_bootstrap),
    ("Ports and DNS records", print_records),
    ("Export and import an account", export_and_import),
    ("Enlarge the volumes", enlarge_volumes),
    ("Remove a store", add_and_remove_store),
    ("Upgrade", upgrade),
    ("Stop and start the cluster", stop_and_start),
    ("Replace a volume", replace_two_volumes),
    ("Recover from the loss of most volumes", recover),
];
const COMPONENTS: [&str; 6] = ["backup", "network-policy", "openshift", "single-machine", "smarthost", "source-ca"];
/// What OpenShift's admission adds to a pod.
const ASSIGNED_IDS: &str = "patches:
  - target: {kind: StatefulSet|Deployment}
    patch: |
      - {op: add, path: /spec/template/spec/securityContext/runAsUser, value: 1000650000}
      - {op: add, path: /spec/template/spec/securityContext/fsGroup, value: 1000650000}
";
const SETTINGS: &str = "settings/settings.env";
const SITE: &str = "manifests/sites/main/kustomization.yaml";

#[test]
fn each_block_of_the_page_has_a_step() {
    let headings: BTreeSet<_> = blocks().into_iter().map(|(heading, _)| heading).collect();
    let tested =
        STEPS.iter().map(|(heading, _)| *heading).chain(["Kubernetes", "Drain a machine"]).chain(backup::HEADINGS);
    assert_eq!(headings, tested.collect());
}

#[test]
fn procedures_of_the_manual_work_as_written() {
    kubernetes::run(|kubernetes| {
        let mail = configure(kubernetes)?;
        // The backup runs during all steps, so it costs no rollout of its own.
        let _s3 = kubernetes.step("the backup is set up", || backup::set_up(&mail))?;
        STEPS.iter().try_for_each(|(heading, step)| kubernetes.step(heading, || step(&mail)))?;
        kubernetes.step("the backup is checked and pruned", || backup::check_and_prune(&mail))?;
        kubernetes.step("the namespace is lost", || lose_namespace(&mail))?;
        kubernetes.step("the backup is restored", || backup::restore(&mail))?;
        ensure!(mail.clusters_created() == 1);
        Ok(())
    });
}

fn configure(kubernetes: &Kubernetes) -> anyhow::Result<Installation> {
    let mut options = vec!["--existing-secrets", "--bootstrap-minutes", "0"];
    options.extend(COMPONENTS.iter().flat_map(|name| ["--component", name]));
    let mail = Installation::new(kubernetes, &options)?;
    let egress = PAGE.lines().find(|line| line.starts_with("SECURANET_EGRESS_ADDRESSES="));
    for (file, more) in [("kustomization.yaml", ASSIGNED_IDS), (SETTINGS, egress.context("no example of egress")?)] {
        let file = mail.folder.join(file);
        fs::write(&file, fs::read_to_string(&file)? + more)?;
    }
    Ok(mail)
}

/// Runs the only block under a heading, after these assignments of variables.
fn run(mail: &Installation, heading: &str, variables: &str) -> anyhow::Result<String> {
    let [script] = scripts(heading)?;
    mail.kubernetes.shell(&format!("{variables}\n{script}"))
}

fn store_ids(mail: &Installation) -> Vec<String> {
    mail.namespace.pods("store").into_iter().map(|pod| pod.uid).collect()
}

fn create_secrets(mail: &Installation) -> anyhow::Result<()> {
    make_certificate(&mail.kubernetes.folder)?;
    mail.kubernetes.shell("cd && cp certificate.pem tls.crt && cp key.pem tls.key")?;
    run(mail, "Argo CD and Flux", "").map(drop)
}

/// A gateway starts only if it can read the smarthost's password.
fn create_secrets_of_components(mail: &Installation) -> anyhow::Result<()> {
    mail.kubernetes.shell("cd && echo secret > smarthost-password && cp certificate.pem ca.cer")?;
    run(mail, "Components", "")?;
    backup::create_secret(mail)
}

fn start_too_late(mail: &Installation) -> anyhow::Result<()> {
    mail.apply()?;
    mail.kubernetes.wait("the logs name the bootstrap period", || {
        run(mail, "See why a pod is not ready", "").is_ok_and(|logs| logs.contains("the bootstrap period ended"))
    })
}

fn extend_bootstrap(mail: &Installation) -> anyhow::Result<()> {
    // A century later.
    mail.edit(SETTINGS, "UNTIL=20", "UNTIL=21")?;
    run(mail, "Extend the bootstrap period", "")?;
    mail.await_voters(3)?;
    let owner =
        mail.kubernetes.shell(&format!("stat -c %u:%g {}/data", mail.namespace.volume(STORES[0])?.display()))?;
    ensure!(owner.trim() == "1000650000:1000650000", "{owner}");
    mail.add_account()?;
    mail.cli(&["domain", "add", "example.org"])?;
    mail.send()?;
    check_source_ca(mail)
}

/// The command reads the CA's certificate before it connects, here to a closed port of the pod itself.
fn check_source_ca(mail: &Installation) -> anyhow::Result<()> {
    let add = "source add corp --kind ldap --server ldaps://localhost:1 --reader cn=mail --authority /source-ca/ca.cer";
    let added = mail.namespace.pod("store")?.cli(&add.split(' ').collect::<Vec<_>>(), "secret\n");
    let error = added.err().context("a source without a server was added")?.to_string();
    ensure!(error.to_lowercase().contains("connection refused"), "{error}");
    Ok(())
}

fn print_records(mail: &Installation) -> anyhow::Result<()> {
    let in_store = run(mail, "Ports and DNS records", "")?;
    let in_gateway = mail.namespace.pod("gateway")?.cli(&["domain", "dns", "example.org"], "")?;
    let services =
        [("submissions", 465), ("submission", 587), ("imaps", 993), ("imap", 143), ("pop3s", 995), ("carddavs", 443)];
    for records in [in_store, in_gateway] {
        for (service, port) in services {
            let is_right = |line: &str| {
                line.starts_with(&format!("_{service}._tcp.")) && line.ends_with(&format!(" {port} {HOSTNAME}."))
            };
            ensure!(records.lines().any(is_right), "{service}: {records}");
        }
        ensure!(records.contains(&format!("IN MX 10 {HOSTNAME}.")), "{records}");
        ensure!(records.contains("ip4:192.0.2.10 ip4:198.51.100.0/29"), "{records}");
    }
    // The certificate is for localhost.
    let mail_address = mail.namespace.address("mail", 443)?.ip();
    let settings = mail.kubernetes.shell(&format!(
        "curl --silent --fail --cacert ~/tls.crt --connect-to localhost:443:{mail_address}:443 \
         'https://localhost/mail/config-v1.1.xml?emailaddress=ann@example.org'"
    ))?;
    ensure!(["993", "465", "636"].iter().all(|port| settings.contains(&format!("<port>{port}</port>"))), "{settings}");
    Ok(())
}

fn export_and_import(mail: &Installation) -> anyhow::Result<()> {
    for account in ["ann@example.org", "bob@example.org"] {
        mail.namespace.pod("store")?.cli(&["account", "add", account], &format!("{PASSWORD}\n"))?;
    }
    let mut smtp = Dialogue::smtp(mail.namespace.address("mail", 25)?, "EHLO")?;
    smtp.expect("MAIL FROM:<s@remote.example>", "250")?;
    smtp.expect("RCPT TO:<ann@example.org>", "250")?;
    smtp.expect("DATA", "354")?;
    smtp.expect("Subject: exported\r\n\r\nGrüße\r\n.", "250")?;
    run(mail, "Export and import an account", "")?;
    let imap = mail.namespace.address("mail", 143)?;
    let copy = mail
        .kubernetes
        .shell(&format!("curl --silent --user 'bob@example.org:{PASSWORD}' 'imap://{imap}/INBOX;MAILINDEX=1'"))?;
    ensure!(copy.ends_with("Subject: exported\r\n\r\nGrüße\r\n"), "{copy}");
    Ok(())
}

fn enlarge_volumes(mail: &Installation) -> anyhow::Result<()> {
    let before = store_ids(mail);
    mail.edit("manifests/base/site/store.yaml", "storage: 50Gi", "storage: 100Gi")?;
    mail.under_load(|| run(mail, "Enlarge the volumes", "").and_then(|_| mail.namespace.rollout()))?;
    ensure!(store_ids(mail) == before, "a store was restarted");
    let sizes = mail.namespace.kubectl(&["get", "pvc,statefulset", "--output", "jsonpath={..requests.storage}"])?;
    ensure!(sizes == ["100Gi"; 4].join(" "), "{sizes}");
    Ok(())
}

fn add_and_remove_store(mail: &Installation) -> anyhow::Result<()> {
    let [drain, remove] = scripts("Remove a store")?;
    let has_no_votes =
        || list(&mail.status()["nodes"]).any(|node| node["name"] == "store-main-3" && node["votes"] == 0);
    mail.under_load(|| {
        mail.edit(SITE, "count: 3", "count: 4")?;
        mail.apply()?;
        mail.namespace.rollout()?;
        mail.kubernetes.shell(&drain)?;
        mail.kubernetes.wait("the store has no votes", has_no_votes)?;
        mail.edit(SITE, "count: 4", "count: 3")?;
        mail.kubernetes.shell(&remove)?;
        mail.await_voters(3)
    })?;
    // The groups remove its replicas one after the other.
    mail.kubernetes.wait("no group has the store", || {
        let status = mail.status();
        let is_removed =
            list(&status["nodes"]).any(|node| node["name"] == "store-main-3" && node["state"] == "removed");
        is_removed && !status["groups"].to_string().contains("store-main-3")
    })
}

fn upgrade(mail: &Installation) -> anyhow::Result<()> {
    let image = "localhost/securanet:next";
    mail.kubernetes.add_image(image, &binary())?;
    let stores = mail.namespace.pods("store");
    mail.under_load(|| {
        run(mail, "Upgrade", &format!("LEVEL={} IMAGE={image}", securanet_model::level::Level::NEWEST))?;
        mail.await_one_at_a_time(&stores)
    })?;
    let images =
        mail.namespace.kubectl(&["get", "pod", "--output", "jsonpath={.items[*].spec.containers[*].image}"])?;
    ensure!(images == [image; 5].join(" "), "{images}");
    Ok(())
}

/// The stores wait for a permit to stop for longer than the commands may take.
fn stop_and_start(mail: &Installation) -> anyhow::Result<()> {
    let [stop, start] = scripts("Stop and start the cluster")?;
    let stores = mail.namespace.pods("store");
    mail.kubernetes.shell(&stop)?;
    ensure!(mail.namespace.pods("").is_empty(), "pods are left");
    let waited = stores.iter().find(|pod| pod.log().contains("no permit to stop in time"));
    ensure!(waited.is_none(), "a store has waited to the end: {waited:?}");
    mail.kubernetes.shell(&start)?;
    mail.await_voters(3)?;
    mail.check_mail()
}

/// The cluster has then lost its majority.
fn replace_two_volumes(mail: &Installation) -> anyhow::Result<()> {
    // Both stop first: otherwise the first would have its data again before the second loses it.
    let lost = &STORES[1..];
    lost.iter().try_for_each(|store| mail.namespace.pod(store)?.signal("STOP"))?;
    for store in lost {
        let old = mail.namespace.volume(store)?;
        run(mail, "Replace a volume", &format!("POD={store}"))?;
        mail.kubernetes.wait("it has another volume", || mail.namespace.volume(store).is_ok_and(|new| new != old))?;
    }
    Ok(())
}

fn recover(mail: &Installation) -> anyhow::Result<()> {
    let [look, consent] = scripts("Recover from the loss of most volumes")?;
    let shown = mail.kubernetes.shell(&look).err().context("recovered without consent")?.to_string();
    let phrase = "--consent \"remove store-main-1 store-main-2\"";
    ensure!(shown.contains("Possible losses") && shown.contains(phrase), "{shown}");
    let done = mail.kubernetes.shell(&consent)?;
    ensure!(done.contains("Recovered groups: 0, 1"), "{done}");
    mail.await_voters(3)?;
    ensure!(mail.namespace.pod(STORES[0])?.restarts == 0, "the store was restarted");
    mail.send()?;
    mail.check_mail()
}

/// Leaves a new namespace with only the Secrets, of which those for enrolment are new.
fn lose_namespace(mail: &Installation) -> anyhow::Result<()> {
    mail.namespace.stop()?;
    kubernetes::kubectl(&["delete", "namespace", &mail.namespace.name])?;
    create_secrets(mail)?;
    create_secrets_of_components(mail)
}
