//! A real Prometheus that scrapes a cluster, with the shipped alerts.
//!
//! Expressions and thresholds are unchanged. An alert counts as soon as it is pending, without the time of its `for`.

use std::{
    collections::BTreeSet,
    fs,
    net::SocketAddr,
    process::{Child, Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{http::Api, node::Node, ports::free_port, sites::Sites};
use crate::test_network::unpack;

const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/prometheus/*.rules.yaml");
/// Longer than any step takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(180);

/// The server; it ends when this is dropped.
pub struct Prometheus {
    process: Child,
    folder: TempDir,
    api: Api,
}

impl Prometheus {
    /// Starts it without targets.
    pub fn start() -> anyhow::Result<Self> {
        let (folder, port) = (tempfile::tempdir()?, free_port());
        let config = json!({
            "global": { "scrape_interval": "2s", "evaluation_interval": "1s" },
            "rule_files": [RULES],
            "scrape_configs": [{ "job_name": "securanet", "file_sd_configs": [{ "files": ["*.json"], "refresh_interval": "1s" }] }],
        });
        fs::write(folder.path().join("prometheus.yml"), config.to_string())?;
        let mut command = Command::new(unpack("prometheus").join("usr/bin/prometheus"));
        command.current_dir(folder.path()).args([
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=data",
            "--log.level=error",
        ]);
        let process = command.arg(format!("--web.listen-address=127.0.0.1:{port}")).stdin(Stdio::null()).spawn()?;
        Ok(Self { process, folder, api: Api::at(([127, 0, 0, 1], port).into(), "", PATIENCE) })
    }

    /// Scrapes the running nodes at their current ports; returns after the first scrape of each.
    pub fn scrape(&self, sites: &Sites) -> anyhow::Result<()> {
        self.scrape_only(sites.all_nodes())
    }

    /// The same for some nodes; other targets vanish.
    pub fn scrape_only<'n>(&self, nodes: impl IntoIterator<Item = &'n Node>) -> anyhow::Result<()> {
        self.scrape_at(nodes.into_iter().filter_map(|node| node.address("admin")))
    }

    /// The same for these admin listeners.
    pub fn scrape_at(&self, addresses: impl IntoIterator<Item = SocketAddr>) -> anyhow::Result<()> {
        let targets: BTreeSet<String> = addresses.into_iter().map(|address| address.to_string()).collect();
        fs::write(self.folder.path().join("targets"), json!([{ "targets": targets }]).to_string())?;
        fs::rename(self.folder.path().join("targets"), self.folder.path().join("targets.json"))?;
        self.wait("all nodes are scraped", || self.labels("up==1", "instance").is_superset(&targets))
    }

    /// Checks that these alerts are inactive, causes a fault, and waits until each of them was active.
    pub fn fires(&self, alerts: &[&str], fault: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
        self.await_resolved(alerts)?;
        fault()?;
        self.await_active(alerts)
    }

    /// Waits until each of these alerts was active. Their names are given without `Securanet`.
    pub fn await_active(&self, alerts: &[&str]) -> anyhow::Result<()> {
        let mut missing = alerts.to_vec();
        self.wait(&format!("{alerts:?} are active"), || {
            missing.retain(|alert| !self.is_active(alert));
            missing.is_empty()
        })
    }

    /// Waits until none of them is active.
    pub fn await_resolved(&self, alerts: &[&str]) -> anyhow::Result<()> {
        self.wait(&format!("{alerts:?} are inactive"), || !alerts.iter().any(|alert| self.is_active(alert)))
    }

    /// Waits until no alert is pending or firing, after the rules have seen several scrapes.
    pub fn await_silence(&self) -> anyhow::Result<()> {
        self.await_result("min(count_over_time(up[1m])) >= 3")?;
        self.wait("no alert is active", || self.values("ALERTS").is_ok_and(|alerts| alerts.is_empty()))
    }

    /// Waits until a query has a result.
    pub fn await_result(&self, query: &str) -> anyhow::Result<()> {
        self.wait(query, || self.values(query).is_ok_and(|values| !values.is_empty()))
    }

    /// The values of the result of a query; an error if it is not valid.
    pub fn values(&self, query: &str) -> anyhow::Result<Vec<f64>> {
        let encoded: String = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let (status, body) = self.api.request("GET", &format!("/api/v1/query?query={encoded}"), None)?;
        ensure!(status == 200, "{query}: {body}");
        let answer: Value = serde_json::from_str(&body)?;
        let series = answer["data"]["result"].as_array().context("no result")?;
        series.iter().map(|series| Ok(series["value"][1].as_str().context("no value")?.parse()?)).collect()
    }

    /// Waits until a query, which is encoded for a URL, finds no group.
    pub fn await_no_group(&self, query: &str) -> anyhow::Result<()> {
        self.wait(query, || self.labels(query, "group").is_empty())
    }

    /// Whether an alert is pending or firing.
    fn is_active(&self, alert: &str) -> bool {
        self.labels("ALERTS", "alertname").contains(&format!("Securanet{alert}"))
    }

    /// The values of a label in the result of a query; none while the server starts.
    fn labels(&self, query: &str, label: &str) -> BTreeSet<String> {
        let (_, body) = self.api.request("GET", &format!("/api/v1/query?query={query}"), None).unwrap_or_default();
        let answer: Value = serde_json::from_str(&body).unwrap_or_default();
        let series = answer["data"]["result"].as_array().into_iter().flatten();
        series.filter_map(|series| series["metric"][label].as_str().map(str::to_owned)).collect()
    }

    fn wait(&self, what: &str, mut holds: impl FnMut() -> bool) -> anyhow::Result<()> {
        let start = Instant::now();
        while !holds() {
            ensure!(
                start.elapsed() < PATIENCE,
                "timed out until {what}; active: {:?}",
                self.labels("ALERTS", "alertname")
            );
            sleep(Duration::from_millis(500));
        }
        eprintln!("after {} s: {what}", start.elapsed().as_secs());
        Ok(())
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
    }
}
