//! The node's configuration file (`node.toml`): settings of this machine only. All others are stored in the directory group.
//!
//! An error names the file, the key and the remedy. Unknown keys are errors, so that a typo does not silently leave a default
//! in place.

pub(crate) mod addresses;
pub(crate) mod backup;
mod check;
pub(crate) mod delivery;
pub(crate) mod egress;
pub(crate) mod endpoints;
pub(crate) mod enrolment;
pub(crate) mod environment;
pub(crate) mod inspection;
mod listener;
pub(crate) mod node_file;
mod own_addresses;
pub(crate) mod roles;
mod secrets;
#[cfg(test)]
mod tests;
mod validation;

use std::{
    env,
    ffi::OsString,
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

use securanet_gateway::{any_letter_case, model::DomainName};
use securanet_imap::MESSAGE_LIST_CACHE_BYTES;
use securanet_raft::CACHE_BYTES;
use serde::Deserialize;
use toml::de::{DeTable, Deserializer};

pub(crate) use self::listener::{BareNewline, Listener, ListenerProtocol, Tls};
use self::{
    backup::Backup,
    check::InvalidValue,
    delivery::Delivery,
    enrolment::Enrolment,
    environment::{InvalidVariable, Override},
    roles::{Cluster, Role},
};

/// The configuration of one node.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    /// The hostname in greetings, EHLO and Received fields; default: the hostname of this machine.
    #[serde(default = "machine_name")]
    pub(crate) hostname: DomainName,
    /// The roles of the node; default: store and gateway.
    #[serde(default = "roles::all")]
    pub(crate) roles: Vec<Role>,
    /// The data directory of a store; a gateway has none.
    pub(crate) data_directory: Option<PathBuf>,
    /// The directory for the files that a gateway without a store writes: `addresses.json` and, unless other keys name their
    /// places, the admin token and the folder `cluster`. Default: the folder of `admin.token_file`.
    pub(crate) state_directory: Option<PathBuf>,
    /// Networks whose connections to any listener begin with a PROXY header, besides the listener's own `proxy_networks`.
    #[serde(default)]
    pub(crate) proxy_networks: Vec<ipnet::IpNet>,
    /// Membership in a cluster; none for a single node.
    pub(crate) cluster: Option<Cluster>,
    /// The node creates or joins its cluster by itself; without this table it needs a command for that.
    pub(crate) enrolment: Option<Enrolment>,
    /// What the node does after SIGTERM, before it closes its listeners.
    #[serde(default)]
    pub(crate) shutdown: ShutdownSettings,
    /// Limits of the store.
    #[serde(default)]
    pub(crate) store: Store,
    /// Continuous backup to a directory or an S3 bucket.
    pub(crate) backup: Option<Backup>,
    /// The IMAP service of a gateway.
    #[serde(default)]
    pub(crate) imap: Imap,
    /// The admin API.
    #[serde(default)]
    pub(crate) admin: Admin,
    /// A listener for probes and metrics only.
    #[serde(default)]
    pub(crate) probes: Probes,
    /// Delivery of outbound mail.
    #[serde(default)]
    pub(crate) delivery: Delivery,
    /// Checks of incoming mail.
    #[serde(default)]
    pub(crate) inspection: crate::config::inspection::Inspection,
    /// External filters for viruses and spam, in the order in which milters are called.
    #[serde(default)]
    pub(crate) filter: Vec<securanet_inspection::filter::FilterSettings>,
    /// The log.
    #[serde(default)]
    pub(crate) log: Log,
    /// TLS certificates; the first one is for clients that send no server name (SNI).
    #[serde(default)]
    pub(crate) certificate: Vec<Certificate>,
    /// The listeners for clients.
    #[serde(default)]
    pub(crate) listener: Vec<Listener>,
    /// Where the machine's own users submit mail; not in the file.
    #[serde(skip)]
    pub(crate) sendmail_socket: Option<PathBuf>,
    /// Settings that come from environment variables.
    #[serde(skip)]
    pub(crate) overrides: Vec<Override>,
}

/// What the node does after SIGTERM, before it closes its listeners.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct ShutdownSettings {
    /// A store waits up to this time until no other store is stopping and all groups keep a majority without it; with 0 it
    /// does not request that permit. Default: 0.
    pub(crate) permit_wait_seconds: u32,
    /// The node reports that it is not ready and serves for this time, so that load balancers stop sending it new clients.
    /// Default: 0.
    pub(crate) delay_seconds: u32,
}

/// Limits of the store.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Store {
    /// Number of shards, fixed when the cluster is created; 1 to 64.
    pub(crate) shards: u32,
    /// Maximum message size in bytes; 64 KiB to 1 GiB.
    pub(crate) message_size_bytes_max: u64,
    /// Memory for messages in transit, in bytes; at least the maximum message size and 16 MiB.
    pub(crate) transit_memory_bytes_max: u64,
    /// Free disk space below which the store accepts no mail; reading still works.
    pub(crate) disk_reserve_bytes: u64,
    /// Total size of the block caches of the store's three databases, in bytes; 16 MiB to 1 TiB.
    pub(crate) cache_bytes: usize,
    /// Bytes that this store offers for replicas, at least 1 MiB; the stores of a site are filled in proportion to it. Default: the size of its disk.
    pub(crate) capacity_bytes: Option<u64>,
}

impl Default for Store {
    fn default() -> Self {
        Self {
            shards: 8,
            message_size_bytes_max: 50 << 20,
            transit_memory_bytes_max: 256 << 20,
            disk_reserve_bytes: 1 << 30,
            cache_bytes: CACHE_BYTES,
            capacity_bytes: None,
        }
    }
}

/// The IMAP service of a gateway.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Imap {
    /// Memory for the message lists of recently opened mailboxes, in bytes: 20 for each message. 0 disables the cache.
    pub(crate) message_list_cache_bytes: usize,
}

impl Default for Imap {
    fn default() -> Self {
        Self { message_list_cache_bytes: MESSAGE_LIST_CACHE_BYTES }
    }
}

/// The admin API.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Admin {
    /// The address on which it listens; it should be on loopback.
    pub(crate) address: SocketAddr,
    /// The file with its bearer token, created if missing; default: `admin-token` in the data or state directory.
    pub(crate) token_file: Option<PathBuf>,
    /// Permitted Host names of requests besides loopback, `hostname` and `address`, for example those of a reverse proxy.
    pub(crate) hosts: Vec<DomainName>,
}

impl Default for Admin {
    fn default() -> Self {
        Self { address: SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 8025), token_file: None, hosts: Vec::new() }
    }
}

/// A listener for probes and metrics only. It serves `/livez`, `/startedz`, `/readyz` and `/metrics` to all clients, and opens
/// before the store does.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Probes {
    /// The address on which it listens, such as `0.0.0.0:8026`. Default: no such listener.
    pub(crate) address: Option<SocketAddr>,
}

/// The log.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Log {
    /// Format of the lines.
    pub(crate) format: LogFormat,
    /// A filter such as `info` or `info,securanet_smtp=debug`; default `info`.
    pub(crate) filter: Option<String>,
}

/// Format of log lines.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(remote = "Self", rename_all = "lowercase")]
pub(crate) enum LogFormat {
    /// Readable text.
    #[default]
    Human,
    /// One JSON object per line.
    Json,
}

/// A certificate and its key.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Certificate {
    /// The name by which listeners refer to it.
    pub(crate) name: String,
    /// PEM: the certificate, then its chain.
    pub(crate) certificate_file: PathBuf,
    /// PEM: the private key.
    pub(crate) key_file: PathBuf,
}

any_letter_case!(LogFormat);

#[allow(clippy::expect_used, reason = "localhost is a domain name")]
fn machine_name() -> DomainName {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    DomainName::parse(name.trim()).unwrap_or_else(|_| DomainName::parse("localhost").expect("a domain name"))
}

fn remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            "run this as root or as the user that runs the node; to permit it for that user's group, run \
             `chgrp securanet` on the file and its folder"
        }
        _ => "use --config to name the configuration file",
    }
}

/// An error in a configuration file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConfigError {
    /// The file cannot be read.
    #[error("{path}: {error}; {}", remedy(error))]
    File {
        /// The file.
        path: PathBuf,
        /// The error of the system.
        error: io::Error,
    },
    /// Not TOML, an unknown key, or a value of the wrong type.
    #[error("{path}: {message}")]
    Syntax {
        /// The file.
        path: PathBuf,
        /// Line, column and reason.
        message: String,
    },
    /// An invalid value.
    #[error("{path}: {key}: {problem}; {remedy}")]
    Value {
        /// The file.
        path: PathBuf,
        /// The path of the key.
        key: String,
        /// The problem.
        problem: String,
        /// The remedy.
        remedy: String,
    },
    /// An invalid environment variable.
    #[error(transparent)]
    Environment(#[from] InvalidVariable),
}

impl Config {
    /// Reads and checks a file, with the settings in this process's environment. Relative paths in it start at the file's
    /// folder.
    pub(crate) fn load(path: &Path) -> Result<Self, ConfigError> {
        Self::load_with(path, |variable| env::var_os(variable))
    }

    /// The same, with another environment.
    pub(crate) fn load_with(path: &Path, variable: impl Fn(&str) -> Option<OsString>) -> Result<Self, ConfigError> {
        let text = std::fs::read_to_string(path).map_err(|error| ConfigError::File { path: path.to_owned(), error })?;
        let mut config = Self::parse(path, &text, environment::overrides(variable)?)?;
        config.resolve_paths(path.parent().unwrap_or(Path::new(".")));
        if let Err(InvalidValue { key, problem, remedy }) = secrets::read(&mut config.delivery.routing) {
            return Err(ConfigError::Value { path: path.to_owned(), key: format!("delivery.{key}"), problem, remedy });
        }
        for listener in &mut config.listener {
            listener.proxy_networks.extend(&config.proxy_networks);
            if (listener.protocol, listener.tls) == (ListenerProtocol::Https, Tls::Starttls) {
                listener.tls = Tls::Implicit;
            }
        }
        config.delivery.set_hostname(&config.hostname);
        let is_mx = |listener: &&Listener| listener.protocol == ListenerProtocol::Smtp;
        config.delivery.add_own_addresses(config.listener.iter().filter(is_mx).map(|listener| listener.address.ip()));
        config.check(path)?;
        Ok(config)
    }

    fn parse(path: &Path, text: &str, overrides: Vec<Override>) -> Result<Self, ConfigError> {
        let parsed = DeTable::parse(text).and_then(|mut file| {
            environment::apply(file.get_mut(), &overrides);
            Self::deserialize(Deserializer::from(file))
        });
        let config = parsed.map_err(|mut error| {
            // With the text, the error shows its line.
            error.set_input(Some(text));
            ConfigError::Syntax { path: path.to_owned(), message: error.to_string() }
        })?;
        Ok(Self { overrides, ..config })
    }

    fn resolve_paths(&mut self, folder: &Path) {
        for directory in [&mut self.data_directory, &mut self.state_directory].into_iter().flatten() {
            *directory = folder.join(&directory);
        }
        if let Some(cluster) = &mut self.cluster {
            cluster.resolve_paths(folder);
        }
        self.enrolment.iter_mut().for_each(|enrolment| enrolment.resolve_paths(folder));
        self.backup.iter_mut().for_each(|backup| backup.resolve_paths(folder));
        self.admin.token_file = self.admin.token_file.take().map(|file| folder.join(file));
        for file in self.filter.iter_mut().filter_map(|filter| filter.password_file.as_mut()) {
            *file = folder.join(&file);
        }
        for certificate in &mut self.certificate {
            certificate.certificate_file = folder.join(&certificate.certificate_file);
            certificate.key_file = folder.join(&certificate.key_file);
        }
        let dns = &mut self.delivery.dns;
        let client = &mut self.delivery.client;
        let logins = self.delivery.routing.routes.iter_mut().filter_map(|route| route.login.as_mut());
        let passwords = logins.filter_map(|login| login.password_file.as_mut());
        for file in [&mut dns.trust_anchor, &mut client.roots].into_iter().flatten().chain(passwords) {
            *file = folder.join(&file);
        }
    }

    /// Whether the node stores mail.
    pub(crate) fn is_store(&self) -> bool {
        self.roles.contains(&Role::Store)
    }

    /// Whether the node serves clients.
    pub(crate) fn is_gateway(&self) -> bool {
        self.roles.contains(&Role::Gateway)
    }

    /// The file with the admin token.
    pub(crate) fn token_file(&self) -> PathBuf {
        let in_own = || self.own_directory().unwrap_or(Path::new("")).join("admin-token");
        self.admin.token_file.clone().unwrap_or_else(in_own)
    }

    /// The directory for all files that the node writes, if there is one.
    pub(crate) fn own_directory(&self) -> Option<&Path> {
        self.data_directory.as_deref().or(self.state_directory.as_deref())
    }

    /// The folder for [`crate::config::addresses`]: the node's own directory, or for a gateway without one the folder of its admin token.
    pub(crate) fn addresses_directory(&self) -> &Path {
        let of_token = || self.admin.token_file.as_deref().and_then(Path::parent);
        self.own_directory().or_else(of_token).unwrap_or(Path::new("."))
    }
}
