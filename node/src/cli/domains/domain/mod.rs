//! `securanet domain`

pub(crate) mod records;

use clap::Subcommand;

use crate::cli::QuotaArgs;

/// Actions on mail domains.
#[derive(Debug, Subcommand)]
pub(crate) enum Domain {
    /// Add a domain.
    Add {
        /// Domain name.
        name: String,
    },
    /// List all domains.
    List,
    /// Print the DNS records of a domain for this node's listeners: MX, SPF, DMARC, DKIM, and those for mail programs.
    Dns {
        /// Domain name.
        name: String,
    },
    /// Check the published SPF, DKIM, DMARC and PTR records, which large providers require. Exits with 1 on a problem.
    Check {
        /// Domain name.
        name: String,
        /// An address from which other servers see your mail come; repeat for several. Default: the addresses of the
        /// host names of the gateways.
        #[arg(long)]
        address: Vec<std::net::IpAddr>,
    },
    /// Set the catch-all address or the quota of a domain.
    Set {
        /// Domain name.
        name: String,
        /// Address that receives mail for unknown local parts; an empty text removes it.
        #[arg(long, value_name = "ADDRESS")]
        catch_all: Option<String>,
        /// Quota of the domain.
        #[command(flatten)]
        quota: QuotaArgs,
    },
    /// Remove a domain that has no addresses.
    Remove {
        /// Domain name.
        name: String,
    },
}
