//! `securanet source`: each action calls the admin API and prints the result.

mod authority;
mod publish;
mod routing;

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{bail, ensure};
use clap::{Args, Subcommand};
use hyper::Method;
use serde_json::{Value, json};

use self::publish::Publish;
use crate::{
    api::{AdminApi, escape},
    cli::cluster::placement::{ask, warn},
    terminal::{items, print_json, print_rows, read_password, say, text},
};

/// Actions on sources.
#[derive(Debug, Subcommand)]
pub(crate) enum Source {
    /// Add a source after a test of its servers. The password of the service account is read from the terminal or from
    /// standard input.
    #[command(mut_arg("kind", |arg| arg.required(true)), mut_arg("server", |arg| arg.required(true)))]
    #[command(mut_arg("reader", |arg| arg.required(true)), mut_arg("authority", |arg| arg.required(true)))]
    Add(Box<SourceSettings>),
    /// Change a source. A repeatable option replaces all earlier values; an empty value removes an optional setting.
    Set(Box<SourceSettings>),
    /// List the sources.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show a source, its problems and its conflicts.
    Show {
        /// Name of the source.
        name: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show each step of a login. With a user, the password is read; an empty one skips that step.
    Test {
        /// Name of the source.
        name: String,
        /// Address or login name of a user.
        user: Option<String>,
    },
    /// Create and change accounts, aliases and lists from the source, now and continuously.
    Sync {
        /// Name of the source.
        name: String,
        /// Only show what would change.
        #[arg(long)]
        dry_run: bool,
        /// Allow this run to deactivate any number of accounts.
        #[arg(long, conflicts_with = "dry_run")]
        allow_removals: bool,
    },
    /// Write the accounts that are not in the source as mail contacts into an OU, for Exchange's address list. Without
    /// --yes, only show the changes and the set-up on the Windows side.
    Publish(Publish),
    /// Link an existing account to a user of the source. Its own password is removed.
    Link {
        /// Name of the source.
        name: String,
        /// Address of the account.
        address: String,
        /// Address or login name of the user in the source. Default: the address of the account.
        #[arg(long)]
        user: Option<String>,
    },
    /// Remove the link of an account. It keeps its aliases and mail, and has no password.
    Unlink {
        /// Address of the account.
        address: String,
    },
    /// Print the PowerShell commands that make Exchange share the domains with this server.
    Routing {
        /// Name of the source.
        name: String,
    },
    /// Remove a source with its lists, contacts and addresses on Exchange. Accounts stay, without a password.
    Remove {
        /// Name of the source.
        name: String,
        /// Confirm the removal.
        #[arg(long, required = true)]
        yes: bool,
    },
}

/// Settings of a source.
#[derive(Debug, Args)]
pub(crate) struct SourceSettings {
    /// Name of the source: corp.
    pub(crate) name: String,
    /// `ad` for Active Directory, `ldap` for OpenLDAP, 389DS and others.
    #[arg(long)]
    pub(crate) kind: Option<String>,
    /// A server: HOST or HOST:PORT for LDAPS, ldap://HOST for StartTLS. With SITE= before it, gateways of that site try it
    /// first. Repeat for several.
    #[arg(long)]
    pub(crate) server: Option<Vec<String>>,
    /// Bind name of the service account: svc-mail@corp.example, or a DN. Its password is read.
    #[arg(long, value_name = "NAME")]
    pub(crate) reader: Option<String>,
    /// File with the certificate of the CA that has issued the servers' certificates, as PEM or DER.
    #[arg(long, value_name = "FILE")]
    pub(crate) authority: Option<PathBuf>,
    /// Search base. Default: the whole domain.
    #[arg(long, value_name = "DN")]
    pub(crate) base: Option<String>,
    /// Search filter for users, groups and contacts, instead of the preset.
    #[arg(long)]
    pub(crate) filter: Option<String>,
    /// Only direct and indirect members of this group get accounts.
    #[arg(long, value_name = "DN")]
    pub(crate) member_of: Option<String>,
    /// Read a field from another attribute: login=employeeID. Repeat for several.
    #[arg(long, value_name = "FIELD=ATTRIBUTE")]
    pub(crate) attribute: Option<Vec<String>>,
    /// Route to Exchange, from delivery.routing.routes of each node.
    #[arg(long)]
    pub(crate) route: Option<String>,
    /// Second route to Exchange, only for mail that was submitted here; "" removes it.
    #[arg(long, value_name = "ROUTE")]
    pub(crate) trusted_route: Option<String>,
    /// Network from which Exchange connects: 192.0.2.0/28. Repeat for several.
    #[arg(long, value_name = "NETWORK")]
    pub(crate) exchange_network: Option<Vec<String>>,
    /// SHA-256 fingerprint of Exchange's TLS client certificate. Needs an smtp listener with `client_certificates = true`.
    /// Repeat for several.
    #[arg(long, value_name = "FINGERPRINT")]
    pub(crate) exchange_certificate: Option<Vec<String>>,
    /// Domain in the targetAddress of users whose mailbox is here: here.corp.example, or here.example=corp.example if it
    /// is no subdomain. Repeat for several.
    #[arg(long, value_name = "DOMAIN")]
    pub(crate) second_name: Option<Vec<String>>,
    /// Placement of the new accounts below the entry --under; "" removes that rule. Other rules stay.
    #[arg(long, value_name = "PLACEMENT", requires = "under")]
    pub(crate) place: Option<String>,
    /// The entry for --place: OU=Europe,DC=corp,DC=example.
    #[arg(long, value_name = "DN", requires = "place")]
    pub(crate) under: Option<String>,
    /// Do not ask before a rule for a restricted placement is replaced.
    #[arg(long, requires = "place")]
    pub(crate) yes: bool,
}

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
            set_rule(api, &settings).await?;
            say!("next: securanet source sync {} --dry-run", text(&source["name"]));
        }
        Source::Set(settings) => {
            let body = body(&settings)?;
            if settings.place.is_none() || body.as_object().is_some_and(|fields| !fields.values().all(Value::is_null)) {
                api.json(Method::PATCH, &path(&settings.name), Some(body)).await?;
            }
            set_rule(api, &settings).await?;
            say!("source {} changed", settings.name);
        }
        Source::List { json } => {
            let columns = [
                ("source", "name"),
                ("kind", "kind"),
                ("servers", "servers[]"),
                ("base", "base"),
                ("has", "last_run.summary"),
            ];
            print_rows(&columns, api.rows("/v1/sources").await?, json);
        }
        Source::Show { name, json: true } => print_json(&api.get(&path(&name)).await?),
        Source::Show { name, json: false } => show(&api.get(&path(&name)).await?),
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

/// Sets or removes the rule of `--place`, if that is given.
async fn set_rule(api: &AdminApi, settings: &SourceSettings) -> anyhow::Result<()> {
    let (Some(placement), Some(under)) = (&settings.place, &settings.under) else { return Ok(()) };
    let path = format!("{}/placement-rules", path(&settings.name));
    let body = |dry_run: bool| Some(json!({ "placement": placement, "under": under, "dry_run": dry_run }));
    let planned = api.json(Method::PUT, &path, body(true)).await?;
    if settings.yes || items(&planned["warnings"]).is_empty() {
        warn(&planned["warnings"]);
    } else {
        ask(&planned["warnings"], "change the rule?")?;
    }
    api.json(Method::PUT, &path, body(false)).await?;
    println!("existing accounts stay where they are until `securanet account move --misplaced`");
    Ok(())
}

fn show(source: &Value) {
    lines(&source["problems"]).for_each(|problem| println!("!! {problem}"));
    for (title, field) in SETTINGS.iter().filter(|(_, field)| !source[field].is_null() && source[field] != json!([])) {
        println!("{title:<22}{}", text(&source[field]));
    }
    for rule in items(&source["placement_rules"]) {
        println!("{:<22}{} under {}", "placement", text(&rule["placement"]), text(&rule["under"]));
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
