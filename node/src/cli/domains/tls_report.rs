//! `securanet tls-report`

use clap::Subcommand;

/// Actions on TLS reports (RFC 8460).
#[derive(Debug, Subcommand)]
pub(crate) enum TlsReport {
    /// List the domains to which a day's reports are addressed. Reports are stored for a week.
    List {
        /// Day in UTC: 2026-11-22.
        #[arg(long)]
        day: String,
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
