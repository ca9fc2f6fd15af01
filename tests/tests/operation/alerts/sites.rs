//! Checks that alerts, panels and `status` are right for a Prometheus or an operator that sees only a part of the cluster.

use anyhow::{Context, ensure};
use securanet_tests::{
    cluster::{
        node::{Node, Role},
        prometheus::Prometheus,
        sites::{Place, Plan, Sites},
    },
    real_ports::wait,
    server::address,
};
use serde_json::Value;

use super::{live::is_long, read};

fn status(node: &Node) -> anyhow::Result<Value> {
    Ok(serde_json::from_str(&node.cli(&["status", "--json"], "")?)?)
}

/// A Prometheus for the nodes of one site, or of all.
fn monitor(sites: &Sites, site: Option<&str>) -> anyhow::Result<Prometheus> {
    let prometheus = Prometheus::start()?;
    prometheus.scrape_only(sites.nodes().filter(|node| site.is_none_or(|site| node.site == site)))?;
    Ok(prometheus)
}

/// Each query of each dashboard is valid, and the panel of the leaders counts all groups.
fn check_panels(prometheus: &Prometheus) -> anyhow::Result<()> {
    for name in ["cluster", "gateways", "outbound"] {
        let dashboard: Value = serde_json::from_str(&read(format!("deploy/grafana/{name}.json"))?)?;
        for panel in dashboard["panels"].as_array().context("panels")? {
            for target in panel["targets"].as_array().context("targets")? {
                let query = target["expr"].as_str().context("expr")?;
                let values = prometheus.values(query)?;
                ensure!(panel["title"] != "Groups with a leader" || values == [9.0], "{query}: {values:?}");
            }
        }
    }
    Ok(())
}

#[test]
fn prometheus_of_one_site_or_all_is_silent_until_no_gateway_runs() -> anyhow::Result<()> {
    let mut places = Vec::from(["a", "b", "c"].map(|name| Place::new(name, &format!("site-{name}"), Role::Store)));
    places.push(Place::new("g", "site-a", Role::Gateway));
    let sites = Sites::start(&Plan { places, accounts: vec!["ann".to_owned()], ..Plan::default() })?;
    let monitors = [monitor(&sites, None)?, monitor(&sites, Some("site-a"))?, monitor(&sites, Some("site-c"))?];
    for prometheus in &monitors {
        prometheus.await_result("min(securanet_survives) == 1 and min(securanet_cluster_gateways) == 1")?;
        prometheus.await_silence()?;
        check_panels(prometheus)?;
    }
    let store = sites.node("c")?;
    assert_eq!(status(store)?["problems"], serde_json::json!([]));

    // As after scaling to zero: the gateway is neither a target nor a member.
    sites.node("g")?.terminate()?;
    store.cli(&["node", "remove", "g", "--force"], "")?;
    monitors[0].scrape_only(sites.stores())?;
    monitors[1].scrape_only([sites.node("a")?])?;
    wait("the status has the problem", || Ok(store.cli(&["status"], "")?.starts_with("!! no gateway is connected")))?;
    for prometheus in &monitors {
        prometheus.await_active(&["NoGateway"])?;
    }
    let firing = r#"ALERTS{alertname="SecuranetNoGateway",alertstate="firing"}"#;
    monitors.iter().filter(|_| is_long()).try_for_each(|prometheus| prometheus.await_result(firing))
}

#[test]
fn status_warns_until_a_postmaster_is_chosen() -> anyhow::Result<()> {
    let places = vec![Place::new("a", "north", Role::Both)];
    let sites = Sites::start(&Plan { places, accounts: vec!["ann".to_owned(), "bob".to_owned()], ..Plan::default() })?;
    let node = sites.node("a")?;
    let printed = node.cli(&["status"], "")?;
    ensure!(printed.starts_with("no problems\n"), "{printed}");
    let warning_of = |action: &str, account: &str| {
        let output = node.try_cli(&["account", action, &address(account)], "")?;
        ensure!(output.status.success(), "{output:?}");
        anyhow::Ok(String::from_utf8(output.stderr)?)
    };
    let warning = warning_of("suspend", "ann")?;
    let expected = format!("warning: from now on, mail for postmaster and abuse goes to {}", address("bob"));
    ensure!(warning.contains(&expected), "{warning}");
    warning_of("resume", "ann")?;
    let command = printed.lines().find_map(|line| line.strip_prefix("warning: ")?.split('`').nth(1));
    let command = command.with_context(|| printed.clone())?.replace("ADDRESS", &address("bob"));
    node.cli(&command.split(' ').skip(1).collect::<Vec<_>>(), "")?;
    let chosen = status(node)?;
    ensure!(chosen["warnings"] == serde_json::json!([]), "{chosen}");
    ensure!(chosen["postmasters"][0]["recipients"][0] == address("bob"), "{chosen}");
    let printed = node.cli(&["status"], "")?;
    ensure!(printed.contains(&format!("\nmail for postmaster and abuse goes to {}\n", address("bob"))), "{printed}");
    let warning = warning_of("suspend", "ann")?;
    ensure!(!warning.contains("postmaster"), "{warning}");
    warning_of("resume", "ann")?;
    let warning = warning_of("suspend", "bob")?;
    ensure!(
        warning.contains(&format!("goes to {}, because its own recipient is suspended", address("ann"))),
        "{warning}"
    );
    Ok(())
}
