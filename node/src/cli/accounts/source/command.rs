//! `securanet source`: each action calls the admin API and prints the result.

use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use hyper::Method;
use serde_json::{Value, json};

use super::{authority, publish, routing};
use crate::{
    api::{AdminApi, escape},
    cli::{Source, SourceSettings},
    commands::{print_table, read_password, text},
    terminal::say,
};

const POLL_PAUSE: Duration = Duration::from_millis(200);
/// Longer than a gateway needs to take the lease, also from one that has failed.
const LEASE_PATIENCE: Duration = Duration::from_secs(45);
const SETTINGS: [(&str, &str); 13] = [
    ("kind", "kind"),
    ("servers", "servers"),
    ("reader", "reader"),
    ("base", "base"),
    ("filter", "filter"),
    ("member of", "member_of"),
    ("attributes", "attributes"),
    ("route", "route"),
    ("trusted route", "trusted_route"),
    ("Exchange networks", "exchange_networks"),
    ("Exchange certificates", "exchange_certificates"),
    ("second names", "second_names"),
    ("published in", "published_in"),
];

pub(crate) async fn run(api: &AdminApi, action: Source) -> anyhow::Result<()> {
    match action {
        Source::Add(settings) => {
            let source = api.json(Method::POST, &path(&settings.name), Some(body(&settings)?)).await?;
            say!("source {} added with search base {}", text(&source["name"]), text(&source["base"]));
            say!("next: securanet source sync {} --dry-run", text(&source["name"]));
        }
        Source::Set(settings) => {
            api.json(Method::PATCH, &path(&settings.name), Some(body(&settings)?)).await?;
            say!("source {} changed", settings.name);
        }
        Source::List => {
            let columns = [
                ("source", "name"),
                ("kind", "kind"),
                ("servers", "servers[]"),
                ("base", "base"),
                ("has", "last_run.summary"),
            ];
            print_table(&columns, &api.rows("/v1/sources").await?);
        }
        Source::Show { name } => show(&api.get(&path(&name)).await?),
        Source::Test { name, user } => test(api, &name, user).await?,
        Source::Sync { name, dry_run: true, .. } => {
            print_run(&api.get(&format!("{}/sync", path(&name))).await?, "would be made")?
        }
        Source::Sync { name, allow_removals, .. } => sync(api, &name, allow_removals).await?,
        Source::Publish(arguments) => publish::run(api, arguments).await?,
        Source::Link { name, address, user } => {
            api.json(Method::PUT, &link_path(&address), Some(json!({ "source": name, "user": user }))).await?;
            say!("account {address} is linked to source {name}");
        }
        Source::Unlink { address } => {
            api.json(Method::DELETE, &link_path(&address), None).await?;
            say!("account {address} is no longer linked; give it a password with `securanet password set`");
            say!("if its user is enabled, its app passwords stay valid, also if the user is disabled later");
        }
        Source::Routing { name } => print_routing(api, &name).await?,
        Source::Remove { name, .. } => {
            api.json(Method::DELETE, &path(&name), None).await?;
            say!("source {name} removed");
            say!("app passwords of enabled users stay valid, also if the user is disabled in {name} later");
        }
    }
    Ok(())
}

pub(super) fn path(name: &str) -> String {
    format!("/v1/sources/{}", escape(name))
}

fn link_path(address: &str) -> String {
    format!("/v1/accounts/{}/link", escape(address))
}

pub(super) fn lines(value: &Value) -> impl Iterator<Item = String> {
    value.as_array().into_iter().flatten().map(text)
}

fn body(settings: &SourceSettings) -> anyhow::Result<Value> {
    let authority = settings.authority.as_deref().map(authority::read).transpose()?;
    let password = settings.reader.as_ref().map(|_| read_password()).transpose()?;
    let mut body = json!({
        "kind": settings.kind, "servers": settings.server, "authority": authority, "reader": settings.reader,
        "reader_password": password, "base": settings.base, "filter": settings.filter, "member_of": settings.member_of,
        "attributes": settings.attribute, "route": settings.route, "exchange_networks": settings.exchange_network,
        "exchange_certificates": settings.exchange_certificate, "second_names": settings.second_name,
    });
    // A node of the previous release refuses a field that it does not know.
    if let Some(route) = &settings.trusted_route {
        body["trusted_route"] = json!(route);
    }
    Ok(body)
}

fn show(source: &Value) {
    lines(&source["problems"]).for_each(|problem| println!("!! {problem}"));
    for (title, field) in SETTINGS.iter().filter(|(_, field)| !source[field].is_null() && source[field] != json!([])) {
        println!("{title:<22}{}", text(&source[field]));
    }
    let state = if source["runs_requested"] == 0 { "no".to_owned() } else { text(&source["last_run"]["summary"]) };
    println!("{:<22}{state}", "synchronised");
    print_findings(&source["last_run"]);
}

async fn test(api: &AdminApi, name: &str, user: Option<String>) -> anyhow::Result<()> {
    let password = user.as_ref().map(|_| read_password()).transpose()?.filter(|password| !password.is_empty());
    let steps = api
        .json(Method::POST, &format!("{}/test", path(name)), Some(json!({ "user": user, "password": password })))
        .await?;
    let mut remedies = Vec::new();
    for step in steps.as_array().into_iter().flatten() {
        let result = if step["remedy"].is_null() { "ok" } else { "FAILED" };
        println!("{result:<8}{:<10}{}", text(&step["step"]), text(&step["text"]));
        remedies.extend(step["remedy"].as_str().map(|_| text(&step["remedy"])));
    }
    remedies.first().map_or(Ok(()), |remedy| bail!("{remedy}"))
}

async fn sync(api: &AdminApi, name: &str, allow_removals: bool) -> anyhow::Result<()> {
    print_run(&full_run(api, name, allow_removals).await?, "made")?;
    say!("source {name} is synchronised continuously");
    Ok(())
}

/// Requests a full run, and returns its result.
pub(super) async fn full_run(api: &AdminApi, name: &str, allow_removals: bool) -> anyhow::Result<Value> {
    let request = Some(json!({ "allow_removals": allow_removals }));
    let mut source = api.json(Method::POST, &format!("{}/sync", path(name)), request).await?;
    let requested = source["runs_requested"].as_u64();
    let mut last_lease = Instant::now();
    while source["runs_completed"].as_u64() < requested {
        if source["is_synchronising"] == true {
            last_lease = Instant::now();
        }
        ensure!(
            last_lease.elapsed() < LEASE_PATIENCE,
            "no gateway reaches the source; the run begins when one does, see `securanet source test {name}`"
        );
        tokio::time::sleep(POLL_PAUSE).await;
        source = api.get(&path(name)).await?;
    }
    Ok(source["last_run"].take())
}

fn print_run(run: &Value, verb: &str) -> anyhow::Result<()> {
    lines(&run["changes"]).for_each(|change| println!("{change}"));
    print_findings(run);
    ensure!(run["failure"].is_null(), "{}", text(&run["failure"]));
    say!("{}; {} changes {verb}", text(&run["summary"]), run["changed"]);
    Ok(())
}

fn print_findings(run: &Value) {
    lines(&run["notes"]).for_each(|note| println!("note: {note}"));
    lines(&run["conflicts"]).for_each(|conflict| println!("conflict: {conflict}"));
}

async fn print_routing(api: &AdminApi, name: &str) -> anyhow::Result<()> {
    let source = api.get(&path(name)).await?;
    let second_names: Vec<String> = lines(&source["second_names"]).collect();
    ensure!(
        !second_names.is_empty(),
        "source {name} has no second name: `securanet source set {name} --second-name here.DOMAIN`"
    );
    let second_names: Vec<_> = second_names.iter().filter_map(|pair| pair.split_once('=')).collect();
    let hostname = text(&api.get("/v1/status").await?["hostname"]);
    routing::commands(&hostname, &second_names).iter().for_each(|line| println!("{line}"));
    if source["trusted_route"].is_null() {
        println!("# Until the source has a trusted route, Exchange treats the users of this server as outsiders:");
        println!("#   securanet source set {name} --trusted-route ROUTE");
    }
    Ok(())
}
