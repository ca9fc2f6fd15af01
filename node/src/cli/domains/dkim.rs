//! `securanet dkim`

use clap::{Subcommand, ValueEnum};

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
