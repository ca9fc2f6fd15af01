//! `securanet enrolment`

use clap::Subcommand;

/// Actions on enrolment secrets.
#[derive(Debug, Subcommand)]
pub(crate) enum Enrolment {
    /// List the secrets, without their values.
    List,
    /// Revoke a secret for good: no further node can join with it.
    Revoke {
        /// Its id in the list.
        id: String,
    },
}
