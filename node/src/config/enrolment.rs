//! `[enrolment]` in the node's file.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use anyhow::Context;
use jiff::Timestamp;
use securanet_gateway::{link::SharedSecret, model::lifecycle::SecretScope};
use serde::Deserialize;

use super::{
    check::InvalidValue,
    roles::{Role, invalid, is_address},
};

/// The node creates or joins its cluster by itself, with a reusable secret instead of a token.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Enrolment {
    /// The file with the secret with which this node joins: at least 32 random characters.
    pub(crate) secret_file: PathBuf,
    /// The advertised addresses of the stores that create the cluster, in the same order on all nodes. Nodes join at them.
    pub(crate) initial_stores: Vec<String>,
    /// Until this time, such as `"2030-01-31T12:00:00Z"`, the initial stores create a cluster if all of them are empty.
    /// Default: they never do.
    pub(crate) bootstrap_until: Option<String>,
    /// Stores delete a gateway that joined with a secret after this time without contact; 3 or more.
    #[serde(default = "gateway_timeout_seconds")]
    pub(crate) gateway_timeout_seconds: u64,
    /// The secrets that this store adds to the cluster, also when their files change.
    #[serde(default)]
    pub(crate) admit: Vec<Admit>,
}

/// A secret that a store adds to the cluster.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Admit {
    /// The nodes that it admits; a node with both roles counts as a store.
    pub(crate) role: Role,
    /// The file with the secret.
    pub(crate) secret_file: PathBuf,
    /// Their names; one `*` stands for any text.
    pub(crate) names: String,
    /// It admits no further node while so many members have this role and such a name; 1 to 256.
    pub(crate) nodes_max: u32,
}

/// Longer than most failures of a link, after which the gateway would have to join again.
pub(crate) fn gateway_timeout_seconds() -> u64 {
    900
}

impl Admit {
    pub(crate) fn scope(&self) -> SecretScope {
        SecretScope { stores: self.role == Role::Store, names: self.names.clone(), nodes_max: self.nodes_max }
    }
}

/// Reads a secret. It is not kept, because its file may change.
pub(crate) fn read_secret(file: &Path) -> anyhow::Result<SharedSecret> {
    let read = || anyhow::Ok(fs::read_to_string(file)?.parse()?);
    read().with_context(|| file.display().to_string())
}

impl Enrolment {
    /// Resolves relative paths from the folder of the configuration file.
    pub(crate) fn resolve_paths(&mut self, folder: &Path) {
        for file in self.admit.iter_mut().map(|admit| &mut admit.secret_file).chain([&mut self.secret_file]) {
            *file = folder.join(&file);
        }
    }

    /// The end of the bootstrap period.
    pub(crate) fn bootstrap_end(&self) -> Option<Timestamp> {
        self.bootstrap_until.as_ref()?.parse().ok()
    }

    /// Checks that all secrets can be read.
    pub(crate) fn check_files(&self) -> anyhow::Result<()> {
        let mut files = self.admit.iter().map(|admit| &admit.secret_file).chain([&self.secret_file]);
        files.try_for_each(|file| read_secret(file).map(drop))
    }

    /// Returns the first invalid setting.
    pub(crate) fn check(&self, is_store: bool) -> Option<InvalidValue> {
        let valid: BTreeSet<_> = self.initial_stores.iter().filter(|store| is_address(store)).collect();
        if valid.is_empty() || valid.len() != self.initial_stores.len() {
            let problem = format!("{:?} is not a list of different addresses", self.initial_stores);
            return invalid("enrolment.initial_stores", &problem, "name each store once, as host:port");
        }
        if self.bootstrap_until.is_some() && self.bootstrap_end().is_none() {
            return invalid("enrolment.bootstrap_until", "not a time with a zone", "write it as 2030-01-31T12:00:00Z");
        }
        if self.gateway_timeout_seconds < 3 {
            return invalid("enrolment.gateway_timeout_seconds", "too short", "give 3 or more (default 900)");
        }
        if !is_store && !self.admit.is_empty() {
            return invalid("enrolment.admit", "only for stores", "remove it");
        }
        let needs_stores = is_store && self.bootstrap_until.is_some() && self.initial_stores.len() > 1;
        if needs_stores && !self.admit.iter().any(|admit| admit.role == Role::Store) {
            let remedy = "add [[enrolment.admit]] with role = \"store\"";
            return invalid("enrolment.admit", "the other initial stores could not join", remedy);
        }
        let mut secrets = self.admit.iter().enumerate();
        secrets.find_map(|(at, admit)| {
            invalid(&format!("enrolment.admit[{at}]"), "invalid", &admit.scope().check().err()?)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_setting_is_named() {
        let key = |stores: &str, more: &str| {
            let text = format!("secret_file = 's'\ninitial_stores = [{stores}]\n{more}");
            toml::from_str::<Enrolment>(&text).expect("TOML").check(true).map(|invalid| invalid.key)
        };
        assert_eq!(key("'a:1'", "bootstrap_until = '2030-01-31 12:00+01:00'"), None);
        for (stores, more, expected) in [
            ("", "", "initial_stores"),
            ("'a:1', 'a:1'", "", "initial_stores"),
            ("'a'", "", "initial_stores"),
            ("'a:1'", "bootstrap_until = '2030-01-31'", "bootstrap_until"),
            ("'a:1', 'b:1'", "bootstrap_until = '2030-01-31T12:00:00Z'", "admit"),
            ("'a:1'", "admit = [{ role = 'store', secret_file = 's', names = '.*', nodes_max = 1 }]", "admit[0]"),
        ] {
            assert_eq!(key(stores, more), Some(format!("enrolment.{expected}")));
        }
    }
}
