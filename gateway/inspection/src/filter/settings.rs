//! A filter in the node's configuration file.

use std::{path::PathBuf, time::Duration};

use securanet_gateway::{any_letter_case, model::DomainName};
use serde::Deserialize;

/// The longest timeout of a filter: clients wait for it after the final dot.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// The protocol of a filter.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(remote = "Self", rename_all = "lowercase")]
pub enum FilterKind {
    /// The daemon of ClamAV.
    Clamd,
    /// The HTTP interface of rspamd.
    Rspamd,
    /// Any program with milter protocol 6.
    Milter,
}

/// What happens to mail that a filter has not checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(remote = "Self", rename_all = "lowercase")]
pub enum WhenUnavailable {
    /// It is deferred with 451 4.7.1.
    Defer,
    /// It is accepted, with `not checked` in X-Filter-Result.
    Accept,
}

any_letter_case!(FilterKind, WhenUnavailable);

/// An external filter for received and submitted mail.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FilterSettings {
    /// Its name in logs, metrics and header fields.
    pub name: String,
    /// Its protocol.
    pub kind: FilterKind,
    /// Its address: `host:port`, or the absolute path of a Unix socket.
    pub address: String,
    /// Seconds to wait for it at each step, at most 60. Default 30.
    #[serde(default = "default_timeout", with = "securanet_gateway::config::seconds")]
    pub timeout: Duration,
    /// What happens to mail that it has not checked. Default: `accept` for rspamd, else `defer`.
    pub when_unavailable: Option<WhenUnavailable>,
    /// The names of the listeners whose mail it checks; `sendmail` for that command. Default: all.
    #[serde(default)]
    pub listeners: Vec<String>,
    /// It checks only mail with a recipient or a submitter in one of these domains. Default: all mail.
    #[serde(default)]
    pub domains: Vec<DomainName>,
    /// A text that clamd or rspamd must detect in the regular test. Default: EICAR and GTUBE.
    pub test_text: Option<String>,
    /// The address of rspamd's controller, which is trained with the mail that users move. Default: no training.
    pub controller: Option<String>,
    /// File with the controller's password, read at the start. Default: none.
    pub password_file: Option<PathBuf>,
}

const fn default_timeout() -> Duration {
    Duration::from_secs(30)
}

impl FilterSettings {
    /// Whether it checks mail for or from one of these domains.
    pub(crate) fn covers<'d>(&self, mut domains: impl Iterator<Item = &'d DomainName>) -> bool {
        self.domains.is_empty() || domains.any(|domain| self.domains.contains(domain))
    }

    pub(crate) fn defers(&self) -> bool {
        self.when_unavailable.map_or(self.kind != FilterKind::Rspamd, |when| when == WhenUnavailable::Defer)
    }
}
