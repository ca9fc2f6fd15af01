//! `securanet digest`: digests of the replicas of a stopped store.

use std::path::Path;

use anyhow::Context;

use crate::{cluster::membership::check_user, config::Config, terminal::print_table};

const COLUMNS: [(&str, &str); 5] = [
    ("group", "group"),
    ("applied", "applied_index"),
    ("term", "applied_term"),
    ("rows", "rows"),
    ("digest", "digest"),
];

/// `securanet digest`
pub(crate) fn digest(config_file: &Path, json: bool) -> anyhow::Result<()> {
    let config = Config::load(config_file)?;
    let data = config.data_directory.as_deref().context("a gateway has no data: run this on a store")?;
    check_user(data)?;
    let digests = securanet_raft::digests(data).context("stop the node first")?;
    let rows = serde_json::to_value(digests)?;
    if json {
        println!("{rows}");
    } else {
        print_table(&COLUMNS, rows.as_array().map_or(&[][..], Vec::as_slice));
    }
    Ok(())
}
