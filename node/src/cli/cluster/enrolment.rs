//! `securanet enrolment`

use clap::Subcommand;
use hyper::Method;

use crate::{
    api::{AdminApi, escape},
    terminal::{print_json, print_table, time},
};

/// Actions on enrolment secrets.
#[derive(Debug, Subcommand)]
pub(crate) enum Enrolment {
    /// List the secrets, without their values.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Revoke a secret for good: no further node can join with it.
    Revoke {
        /// Its id in the list.
        id: String,
    },
}

const COLUMNS: [(&str, &str); 6] = [
    ("id", "id"),
    ("role", "role"),
    ("names", "names"),
    ("at most", "nodes_max"),
    ("added", "added"),
    ("revoked", "revoked"),
];

pub(crate) async fn run(api: &AdminApi, action: Enrolment) -> anyhow::Result<()> {
    match action {
        Enrolment::List { json: true } => print_json(&api.get("/v1/enrolment-secrets").await?),
        Enrolment::List { json: false } => {
            let mut rows = api.rows("/v1/enrolment-secrets").await?;
            rows.iter_mut().for_each(|row| row["added"] = time(row["added_unix_millis"].as_u64()).into());
            print_table(&COLUMNS, &rows);
        }
        Enrolment::Revoke { id } => {
            api.json(Method::DELETE, &format!("/v1/enrolment-secrets/{}", escape(&id)), None).await?;
            println!("{id} is revoked; nodes that have joined with it stay: see `securanet node list`");
        }
    }
    Ok(())
}
