//! Checks the files in `deploy/`: alerts and dashboards use only metrics that the server exports, and the sample node
//! file opens the standard ports for submission.

use std::{collections::BTreeSet, fs, path::Path};

use anyhow::{Context, ensure};

use crate::manual::{metrics::of_packages, sources::Sources};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const PREFIX: &str = "securanet_";

/// The metric names in a text.
fn metrics(text: &str) -> BTreeSet<String> {
    let is_part = |character: char| character.is_ascii_lowercase() || character.is_ascii_digit() || character == '_';
    let word = |(at, _)| -> String { text[at..].chars().take_while(|character| is_part(*character)).collect() };
    // A histogram is exported as its buckets.
    let word = |at| word(at).trim_end_matches("_bucket").to_owned();
    text.match_indices(PREFIX).map(word).collect()
}

fn read(path: &str) -> anyhow::Result<String> {
    fs::read_to_string(Path::new(ROOT).join(path)).with_context(|| path.to_owned())
}

#[test]
fn alerts_and_panels_use_existing_metrics() -> anyhow::Result<()> {
    let sources = Sources::read()?;
    let outbound = &of_packages(&sources, &["gateway/delivery", "node"]);
    let gateways = &of_packages(&sources, &["gateway/core", "gateway/smtp", "gateway/imap", "gateway/pop3", "node"]);
    let cluster = &of_packages(&sources, &["raft", "node"]);
    let nodes = &of_packages(&sources, &["raft", "gateway/core", "gateway/ldap", "gateway/inspection"]);
    for (file, recorded) in [
        ("prometheus/outbound.rules.yaml", outbound),
        ("grafana/outbound.json", outbound),
        ("prometheus/cluster.rules.yaml", cluster),
        ("prometheus/backup.rules.yaml", cluster),
        ("grafana/cluster.json", cluster),
        ("prometheus/nodes.rules.yaml", nodes),
        ("prometheus/gateways.rules.yaml", gateways),
        ("grafana/gateways.json", gateways),
    ] {
        let used = metrics(&read(&format!("deploy/{file}"))?);
        ensure!(used.len() >= 4, "{file} uses only {used:?}");
        let unknown: Vec<_> = used.difference(recorded).collect();
        ensure!(unknown.is_empty(), "{file}: no such metrics: {unknown:?}");
    }
    Ok(())
}

#[test]
fn dashboard_panels_do_not_overlap() -> anyhow::Result<()> {
    for subject in ["outbound", "cluster", "gateways"] {
        let dashboard: serde_json::Value = serde_json::from_str(&read(&format!("deploy/grafana/{subject}.json"))?)?;
        let panels = dashboard["panels"].as_array().context("panels")?;
        let places: BTreeSet<_> = panels.iter().map(|panel| panel["gridPos"].to_string()).collect();
        ensure!(!panels.is_empty() && places.len() == panels.len(), "{subject}: panels overlap");
    }
    Ok(())
}

#[test]
fn sample_node_file_opens_the_standard_submission_ports() -> anyhow::Result<()> {
    let sample: toml::Value = toml::from_str(&read("deploy/node.toml")?)?;
    let listeners = sample["listener"].as_array().context("listeners")?;
    for (port, tls) in [(":587", None), (":465", Some("implicit"))] {
        let opens = |listener: &&toml::Value| {
            let address = listener["address"].as_str().is_some_and(|address| address.ends_with(port));
            address && listener["protocol"].as_str() == Some("submission")
        };
        let listener = listeners.iter().find(opens).with_context(|| format!("no submission on {port}"))?;
        ensure!(listener.get("tls").and_then(toml::Value::as_str) == tls, "{port}: {listener}");
    }
    Ok(())
}
