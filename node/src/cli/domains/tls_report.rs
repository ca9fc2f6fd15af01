//! `securanet tls-report`: reports to other domains about TLS connections to them (RFC 8460).

use clap::Subcommand;
use hyper::Method;
use serde_json::json;

use crate::{
    api::{AdminApi, escape},
    terminal::print_rows,
};

/// Actions on TLS reports (RFC 8460).
#[derive(Debug, Subcommand)]
pub(crate) enum TlsReport {
    /// List the domains to which a day's reports are addressed. Reports are stored for a week.
    List {
        /// Day in UTC: 2026-11-22.
        #[arg(long)]
        day: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Send a day's reports within a minute, even if they were sent before.
    Send {
        /// Day in UTC: 2026-11-22.
        #[arg(long)]
        day: String,
        /// Send only the report to this domain.
        #[arg(long)]
        domain: Option<String>,
    },
}

/// `securanet tls-report`
pub(crate) async fn tls_report(api: &AdminApi, action: TlsReport) -> anyhow::Result<()> {
    let path = |day: &str| format!("/v1/tls-reports/{}", escape(day));
    match action {
        TlsReport::List { day, json } => {
            let rows = api.rows(&path(&day)).await?;
            let columns = [
                ("domain", "domain"),
                ("successes", "successes"),
                ("failures", "failures"),
                ("due", "due_unix_millis"),
            ];
            print_rows(&columns, rows, json);
        }
        TlsReport::Send { day, domain } => {
            let domains: Vec<String> = domain.into_iter().collect();
            let answer = api.json(Method::POST, &path(&day), Some(json!({ "domains": domains }))).await?;
            println!("{} reports of {day} will be sent within a minute", answer["reports"]);
        }
    }
    Ok(())
}
