//! The roles of a node and its `[cluster]` configuration.
//!
//! A store has all data in its data directory. A gateway serves clients and has no data; without a store in the same process it
//! uses the stores of other nodes. By default a node is both.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use anyhow::Context;
use securanet_gateway::{
    any_letter_case,
    model::{NodeName, SiteName},
};
use serde::Deserialize;

use super::{Config, check::InvalidValue};

/// With less, a replica of some gigabytes would take days to fill.
const BULK_BYTES_PER_SECOND_MIN: u64 = 64 << 10;

/// Role of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(remote = "Self", rename_all = "lowercase")]
pub(crate) enum Role {
    /// Stores mailboxes, queues and the directory group.
    Store,
    /// Serves clients and delivers outbound mail.
    Gateway,
}

any_letter_case!(Role);

/// Both roles, the default.
pub(crate) fn all() -> Vec<Role> {
    vec![Role::Store, Role::Gateway]
}

/// Membership of a node in a cluster.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Cluster {
    /// Unique name of the node in the cluster.
    pub(crate) node: NodeName,
    /// Site of the node.
    #[serde(default = "main_site")]
    pub(crate) site: SiteName,
    /// Address on which a store listens for other nodes; with port 0 the system chooses the port.
    pub(crate) address: Option<SocketAddr>,
    /// Address for other nodes to connect to, as `host:port`. If the host ends in a dot, search domains are not used. Default:
    /// `address`.
    pub(crate) advertise: Option<String>,
    /// Addresses that this node uses for some nodes instead of the advertised ones.
    #[serde(default)]
    pub(crate) reach: BTreeMap<NodeName, String>,
    /// Folder of the node's key and certificate; default: `cluster` in the data or state directory.
    pub(crate) directory: Option<PathBuf>,
    /// Maximum rate in bytes per second at which a store sends data to fill new replicas; 64 KiB or more.
    pub(crate) bulk_bytes_per_second: Option<u64>,
    /// Addresses of stores for a gateway, as `host:port`, besides those in the node list; default: the last known ones.
    #[serde(default)]
    pub(crate) stores: Vec<String>,
}

#[allow(clippy::expect_used, reason = "main is a name of a site")]
fn main_site() -> SiteName {
    "main".parse().expect("a name of a site")
}

impl Cluster {
    /// Resolves relative paths from the folder of the configuration file.
    pub(crate) fn resolve_paths(&mut self, folder: &Path) {
        self.directory = self.directory.take().map(|directory| folder.join(directory));
    }

    /// The folder of key, certificate and node list.
    pub(crate) fn folder(&self, config: &Config) -> anyhow::Result<PathBuf> {
        let in_data = || config.own_directory().map(|own| own.join("cluster"));
        self.directory.clone().or_else(in_data).context("cluster.directory: missing")
    }

    /// The address for other nodes.
    pub(crate) fn advertised(&self) -> Option<String> {
        self.advertise.clone().or_else(|| self.address.map(|address| address.to_string()))
    }
}

/// Whether a text is `host:port`.
pub(crate) fn is_address(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}

pub(crate) fn invalid(key: &str, problem: &str, remedy: &str) -> Option<InvalidValue> {
    Some(InvalidValue { key: key.to_owned(), problem: problem.to_owned(), remedy: remedy.to_owned() })
}

/// Returns the first setting that does not fit the node's roles.
pub(crate) fn check(config: &Config) -> Option<InvalidValue> {
    if config.roles.is_empty() || config.roles.len() > 2 || config.roles.first() == config.roles.get(1) {
        return invalid(
            "roles",
            "must be one or two different roles",
            "use \"store\", \"gateway\" or both (the default)",
        );
    }
    if config.enrolment.is_some() && config.cluster.is_none() {
        return invalid("cluster", "missing, but there is [enrolment]", "add [cluster] with the node's name");
    }
    let of_role = if config.is_store() { check_store(config) } else { check_gateway(config) };
    of_role.or_else(|| config.enrolment.as_ref()?.check(config.is_store()))
}

fn check_store(config: &Config) -> Option<InvalidValue> {
    if config.data_directory.is_none() {
        return invalid(
            "data_directory",
            "missing, but the node is a store",
            "add the folder for its data, or remove \"store\" from `roles`",
        );
    }
    if config.state_directory.is_some() {
        return invalid(
            "state_directory",
            "only for gateways without a store; a store writes to its data_directory",
            "remove it",
        );
    }
    if !config.is_gateway() && !config.listener.is_empty() {
        return invalid(
            "listener",
            "the node is not a gateway and serves no clients",
            "add \"gateway\" to `roles`, or remove the listeners",
        );
    }
    let cluster = config.cluster.as_ref()?;
    let Some(address) = cluster.address else {
        return invalid(
            "cluster.address",
            "missing",
            "add the address on which this store listens for other nodes, as ip:port",
        );
    };
    if cluster.advertise.is_none() && (address.ip().is_unspecified() || address.port() == 0) {
        return invalid(
            "cluster.advertise",
            "missing, and other nodes cannot connect to cluster.address",
            "add the address of this store for other nodes, as host:port",
        );
    }
    if !cluster.stores.is_empty() {
        return invalid("cluster.stores", "only for gateways; a store uses its own data", "remove it");
    }
    if let Some(bulk) = cluster.bulk_bytes_per_second.filter(|bulk| *bulk < BULK_BYTES_PER_SECOND_MIN) {
        return invalid(
            "cluster.bulk_bytes_per_second",
            &format!("{bulk} is too small: filling a new replica would take days"),
            "use 65536 (64 KiB) or more (default 50 MiB)",
        );
    }
    check_addresses(cluster)
}

fn check_addresses(cluster: &Cluster) -> Option<InvalidValue> {
    let given = cluster.stores.iter().map(|store| ("cluster.stores", store));
    let given = given.chain(cluster.reach.values().map(|address| ("cluster.reach", address)));
    let mut given = given.chain(cluster.advertise.iter().map(|address| ("cluster.advertise", address)));
    let (key, bad) = given.find(|(_, address)| !is_address(address))?;
    invalid(key, &format!("{bad:?} is not an address"), "use host:port")
}

fn check_gateway(config: &Config) -> Option<InvalidValue> {
    if config.data_directory.is_some() {
        return invalid("data_directory", "a gateway has no data", "remove it, or add \"store\" to `roles`");
    }
    if config.admin.token_file.is_none() && config.state_directory.is_none() {
        return invalid(
            "admin.token_file",
            "missing; a gateway has no data directory for it",
            "add a file in a folder that the node's user may write to, such as /var/lib/securanet/admin-token, or a \
             state_directory",
        );
    }
    let Some(cluster) = &config.cluster else {
        return invalid(
            "cluster",
            "missing; a gateway needs the stores of a cluster",
            "add [cluster] with node, site and directory, then run `securanet join`",
        );
    };
    if cluster.address.is_some() {
        return invalid("cluster.address", "only stores listen for other nodes", "remove it");
    }
    if cluster.bulk_bytes_per_second.is_some() {
        return invalid("cluster.bulk_bytes_per_second", "only for stores", "remove it");
    }
    if cluster.directory.is_none() && config.state_directory.is_none() {
        return invalid(
            "cluster.directory",
            "missing; a gateway has no data directory for its certificate",
            "add a folder that the node's user may write to, such as /var/lib/securanet/cluster, or a state_directory",
        );
    }
    check_addresses(cluster)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const GATEWAY: &str = "roles = [\"gateway\"]\n[admin]\ntoken_file = \"token\"\n";
    const FILES: &str = "[cluster]\nnode = \"n\"\ndirectory = \"c\"\n";

    fn load(text: &str) -> Result<Config, String> {
        let folder = tempfile::tempdir().expect("folder");
        fs::create_dir(folder.path().join("tls")).expect("folder");
        for file in ["tls/certificate.pem", "tls/key.pem", "node.toml"] {
            fs::write(folder.path().join(file), text).expect("file");
        }
        Config::load(&folder.path().join("node.toml")).map_err(|error| error.to_string())
    }

    #[test]
    fn node_is_store_and_gateway_by_default() {
        let config = load("data_directory = \"d\"").expect("enough");
        assert!(config.is_store() && config.is_gateway() && config.cluster.is_none());
        let config = load(&format!("{GATEWAY}{FILES}stores = [\"s:1\", \"[::1]:2\"]")).expect("a gateway");
        assert!(config.is_gateway() && !config.is_store());
        assert!(config.token_file().ends_with("token"));
        assert_eq!(config.addresses_directory(), config.token_file().parent().expect("a folder"));
        let config = load(&format!("data_directory = \"d\"\nroles = [\"store\"]\n{FILES}address = \"127.0.0.1:1\""));
        assert!(config.is_ok_and(|config| config.is_store() && !config.is_gateway()));
    }

    #[test]
    fn gateway_writes_to_its_state_directory_only() {
        let text = "roles = [\"gateway\"]\nstate_directory = \"state\"\n[cluster]\nnode = \"n\"\n";
        let config = load(text).expect("a gateway");
        let state = config.state_directory.clone().expect("a directory");
        assert_eq!(config.token_file(), state.join("admin-token"));
        let config = load(&format!("{text}[admin]\ntoken_file = \"/secrets/token\"")).expect("a gateway");
        assert_eq!(config.token_file(), Path::new("/secrets/token"));
        let cluster = config.cluster.as_ref().expect("a member");
        let written = [config.addresses_directory().to_owned(), cluster.folder(&config).expect("a folder")];
        assert!(
            written.iter().all(|folder| folder.components().any(|part| part.as_os_str() == "state")),
            "{written:?}"
        );
    }

    #[test]
    fn setting_that_does_not_fit_the_roles_is_refused_with_a_remedy() {
        let cases = [
            ("roles = []".to_owned(), "roles: must be one or two different roles"),
            ("roles = [\"store\", \"store\"]".to_owned(), "roles: must be one or two different roles"),
            ("roles = [\"witness\"]".to_owned(), "unknown variant `witness`"),
            ("roles = [\"store\"]".to_owned(), "data_directory: missing, but the node is a store; add the folder"),
            (
                format!("data_directory = \"d\"\n{GATEWAY}{FILES}stores = [\"s:1\"]"),
                "data_directory: a gateway has no data; remove it, or add \"store\"",
            ),
            ("roles = [\"gateway\"]".to_owned(), "admin.token_file: missing"),
            (
                "data_directory = \"d\"\nstate_directory = \"s\"".to_owned(),
                "state_directory: only for gateways without a store",
            ),
            (GATEWAY.to_owned(), "cluster: missing; a gateway needs the stores of a cluster"),
            (format!("{GATEWAY}[cluster]\nnode = \"n\""), "cluster.directory: missing"),
            (format!("{GATEWAY}[cluster]\ndirectory = \"c\""), "missing field `node`"),
            (format!("{GATEWAY}[cluster]\nnode = \"N\""), "not a valid name of a node"),
            (format!("{GATEWAY}{FILES}reach = {{ a = \"x\" }}"), "cluster.reach: \"x\" is not an address"),
            (
                format!("data_directory = \"d\"\n{FILES}address = \"0.0.0.0:2600\""),
                "cluster.advertise: missing, and other nodes cannot connect",
            ),
            (format!("{GATEWAY}{FILES}stores = [\"s\"]"), "cluster.stores: \"s\" is not an address; use host:port"),
            (
                format!("{GATEWAY}{FILES}stores = [\"s:1\"]\naddress = \"127.0.0.1:0\""),
                "cluster.address: only stores listen for other nodes",
            ),
            (format!("data_directory = \"d\"\n{FILES}"), "cluster.address: missing"),
            (
                format!("data_directory = \"d\"\n{FILES}address = \"127.0.0.1:1\"\nstores = [\"s:1\"]"),
                "cluster.stores: only for gateways",
            ),
            (
                format!("data_directory = \"d\"\n{FILES}address = \"127.0.0.1:1\"\nbulk_bytes_per_second = 50"),
                "cluster.bulk_bytes_per_second: 50 is too small: filling a new replica would take days; use 65536",
            ),
            (
                format!("{GATEWAY}{FILES}bulk_bytes_per_second = 1_000_000"),
                "cluster.bulk_bytes_per_second: only for stores",
            ),
            (
                "data_directory = \"d\"\nroles = [\"store\"]\n[[listener]]\nname = \"mx\"\nprotocol = \"smtp\"\n\
                 address = \"127.0.0.1:0\"\ntls = \"none\""
                    .to_owned(),
                "listener: the node is not a gateway and serves no clients",
            ),
        ];
        for (text, expected) in cases {
            let problem = load(&text).err().unwrap_or_else(|| "none".to_owned());
            assert!(problem.contains(expected), "{text:?} gave {problem:?}, not {expected:?}");
        }
    }

    #[test]
    fn shipped_gateway_file_configures_a_gateway() {
        let config = load(include_str!("../../../deploy/gateway.toml")).expect("a valid file");
        assert!(config.is_gateway() && !config.is_store() && config.listener.len() == 3);
    }
}
