//! `securanet dkim`: DKIM keys of a domain and their DNS records.

use anyhow::bail;
use clap::{Subcommand, ValueEnum};
use hyper::Method;
use serde_json::{Value, json};

use crate::{
    api::{AdminApi, escape},
    terminal::{print_json, print_table},
};

/// Actions on DKIM keys.
#[derive(Debug, Subcommand)]
pub(crate) enum Dkim {
    /// Create an RSA and an Ed25519 key, and print their DNS records. The keys sign after `activate`.
    Add {
        /// Domain whose mail the keys sign.
        domain: String,
        /// Create only a key of this algorithm.
        #[arg(long, value_enum)]
        algorithm: Option<DkimAlgorithm>,
        /// Selector of the key; default: `r` (RSA) or `e` (Ed25519) and the date.
        #[arg(long, requires = "algorithm")]
        selector: Option<String>,
    },
    /// List the keys of a domain with their DNS records.
    List {
        /// Domain name.
        domain: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Sign with a key, which replaces the active key of the same algorithm.
    Activate {
        /// Domain name.
        domain: String,
        /// Selector of the key; default: all keys that were never active.
        selector: Option<String>,
    },
    /// Stop signing with a key.
    Retire {
        /// Domain name.
        domain: String,
        /// Selector of the key.
        selector: String,
    },
    /// Remove a key that does not sign.
    Remove {
        /// Domain name.
        domain: String,
        /// Selector of the key.
        selector: String,
    },
}

/// Algorithm of a DKIM key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum DkimAlgorithm {
    /// RSA, 2,048 bits.
    Rsa,
    /// Ed25519.
    Ed25519,
}

fn path(domain: &str) -> String {
    format!("/v1/domains/{}/dkim", escape(domain))
}

/// `securanet dkim`
pub(crate) async fn dkim(api: &AdminApi, action: Dkim) -> anyhow::Result<()> {
    match action {
        Dkim::Add { domain, algorithm, selector } => add(api, &domain, algorithm, selector).await,
        Dkim::List { domain, json: true } => api.get(&path(&domain)).await.map(|keys| print_json(&keys)),
        Dkim::List { domain, json: false } => {
            let rows = api.rows(&path(&domain)).await?;
            let columns = [("selector", "selector"), ("algorithm", "algorithm"), ("state", "state")];
            print_table(&columns, &rows);
            rows.iter().for_each(print_record);
            Ok(())
        }
        Dkim::Activate { domain, selector } => activate(api, &domain, selector).await,
        Dkim::Retire { domain, selector } => {
            set(api, &domain, &selector, "retired").await?;
            println!("key {selector} of {domain} no longer signs; keep its DNS record for a week");
            Ok(())
        }
        Dkim::Remove { domain, selector } => {
            api.json(Method::DELETE, &format!("{}/{}", path(&domain), escape(&selector)), None).await?;
            println!("key {selector} of {domain} removed; you can delete its DNS record");
            Ok(())
        }
    }
}

/// Creates a key, or one of each algorithm.
async fn add(
    api: &AdminApi,
    domain: &str,
    algorithm: Option<DkimAlgorithm>,
    selector: Option<String>,
) -> anyhow::Result<()> {
    let wanted: &[DkimAlgorithm] = match &algorithm {
        Some(one) => std::slice::from_ref(one),
        None => &[DkimAlgorithm::Rsa, DkimAlgorithm::Ed25519],
    };
    let today = jiff::Zoned::now().strftime("%Y%m%d").to_string();
    let mut made = Vec::new();
    for algorithm in wanted {
        let (prefix, name) = match algorithm {
            DkimAlgorithm::Rsa => ('r', "rsa-sha256"),
            DkimAlgorithm::Ed25519 => ('e', "ed25519-sha256"),
        };
        let selector = selector.clone().unwrap_or_else(|| format!("{prefix}{today}"));
        let new = json!({ "selector": selector, "algorithm": name });
        made.push(api.json(Method::POST, &path(domain), Some(new)).await?);
    }
    println!("Publish these DNS records:");
    made.iter().for_each(print_record);
    println!("\nWhen all resolvers return them, activate the keys: securanet dkim activate {domain}");
    Ok(())
}

fn print_record(key: &Value) {
    println!("\n{}", key["zone_line"].as_str().unwrap_or_default());
}

/// Activates one key, or all that were never active.
async fn activate(api: &AdminApi, domain: &str, selector: Option<String>) -> anyhow::Result<()> {
    let selectors = match selector {
        Some(selector) => vec![selector],
        None => {
            let rows = api.rows(&path(domain)).await?;
            let waiting = rows.iter().filter(|row| row["state"] == "published");
            waiting.filter_map(|row| row["selector"].as_str().map(str::to_owned)).collect()
        }
    };
    if selectors.is_empty() {
        bail!("{domain} has no new key to activate: create one with `securanet dkim add {domain}`");
    }
    for selector in selectors {
        set(api, domain, &selector, "active").await?;
        println!("key {selector} now signs the mail of {domain}");
    }
    Ok(())
}

async fn set(api: &AdminApi, domain: &str, selector: &str, state: &str) -> anyhow::Result<()> {
    let change = json!({ "state": state });
    api.json(Method::PATCH, &format!("{}/{}", path(domain), escape(selector)), Some(change)).await?;
    Ok(())
}
