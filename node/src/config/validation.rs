//! Checks the values of a parsed configuration, and names key and remedy of the first wrong one.

use std::path::Path;

use securanet_raft::CACHE_BYTES_MIN;

use super::{
    Config, ConfigError, Listener, ListenerProtocol, Tls, backup,
    check::{self, InvalidValue},
    inspection, roles,
};

/// More than any machine has: a typo.
const CACHE_BYTES_MAX: usize = 1 << 40;

impl Config {
    pub(super) fn check(&self, path: &Path) -> Result<(), ConfigError> {
        let wrong = |key: &str, problem: String, remedy: &str| {
            Err(ConfigError::Value { path: path.to_owned(), key: key.to_owned(), problem, remedy: remedy.to_owned() })
        };
        let invalid = roles::check(self).or_else(|| inspection::check(self)).or_else(|| backup::check(self));
        if let Some(InvalidValue { key, problem, remedy }) = invalid {
            return wrong(&key, problem, &remedy);
        }
        let store = &self.store;
        if !(1..=64).contains(&store.shards) {
            return wrong("store.shards", format!("{} is out of range", store.shards), "give 1 to 64 (default 8)");
        }
        if !((64 << 10)..=(1 << 30)).contains(&store.message_size_bytes_max) {
            return wrong(
                "store.message_size_bytes_max",
                format!("{} is out of range", store.message_size_bytes_max),
                "give 65536 (64 KiB) to 1073741824 (1 GiB)",
            );
        }
        let transit_min = store.message_size_bytes_max + (16 << 20);
        if store.transit_memory_bytes_max < transit_min {
            return wrong(
                "store.transit_memory_bytes_max",
                format!(
                    "{} is too small for a message of store.message_size_bytes_max",
                    store.transit_memory_bytes_max
                ),
                &format!("give at least {transit_min}"),
            );
        }
        if let Some(bytes) = store.capacity_bytes.filter(|bytes| *bytes < 1 << 20) {
            let remedy = "give at least 1048576 (1 MiB), or omit it to use the size of the disk";
            return wrong("store.capacity_bytes", format!("{bytes} is too small"), remedy);
        }
        if !(CACHE_BYTES_MIN..=CACHE_BYTES_MAX).contains(&store.cache_bytes) {
            return wrong(
                "store.cache_bytes",
                format!("{} is out of range", store.cache_bytes),
                "give 16777216 (16 MiB) or more, but at most half of the memory for this process (default 128 MiB)",
            );
        }
        if let Some(InvalidValue { key, problem, remedy }) = check::delivery(&self.delivery) {
            return wrong(&format!("delivery.{key}"), problem, &remedy);
        }
        self.check_certificates(path)?;
        self.listener.iter().enumerate().try_for_each(|(at, listener)| self.check_listener(path, at, listener))
    }

    fn check_certificates(&self, path: &Path) -> Result<(), ConfigError> {
        for (at, certificate) in self.certificate.iter().enumerate() {
            for (key, file) in
                [("certificate_file", &certificate.certificate_file), ("key_file", &certificate.key_file)]
            {
                if let Err(error) = std::fs::File::open(file) {
                    return Err(ConfigError::Value {
                        path: path.to_owned(),
                        key: format!("certificate[{at}].{key}"),
                        problem: format!("{}: {error}", file.display()),
                        remedy: "give a PEM file that the node's user can read".to_owned(),
                    });
                }
            }
        }
        Ok(())
    }

    fn check_listener(&self, path: &Path, at: usize, listener: &Listener) -> Result<(), ConfigError> {
        let wrong = |key: &str, problem: String, remedy: &str| {
            Err(ConfigError::Value {
                path: path.to_owned(),
                key: format!("listener[{at}] ({}).{key}", listener.name),
                problem,
                remedy: remedy.to_owned(),
            })
        };
        if self.listener[..at].iter().any(|other| other.name == listener.name) {
            return wrong("name", format!("{:?} is used twice", listener.name), "give each listener a different name");
        }
        if listener.protocol == ListenerProtocol::Lmtp && listener.address.port() == 25 {
            return wrong("address", "LMTP on port 25".to_owned(), "use another port (RFC 2033 section 5)");
        }
        if let Some(given) =
            listener.advertise.as_ref().filter(|given| crate::config::endpoints::parse(given).is_none())
        {
            return wrong(
                "advertise",
                format!("{given:?} is not a host name"),
                "use host, host:port or :port, such as mail.example.org:993",
            );
        }
        let known = |name: &String| self.certificate.iter().any(|certificate| certificate.name == *name);
        if let Some(name) = listener.certificates.iter().find(|name| !known(name)) {
            return wrong(
                "certificates",
                format!("there is no [[certificate]] named {name:?}"),
                "add it, or use the name of an existing one",
            );
        }
        if listener.tls != Tls::None && self.certificate.is_empty() {
            return wrong(
                "tls",
                "TLS needs a certificate and there is none".to_owned(),
                "add a [[certificate]], or set tls = \"none\"",
            );
        }
        if listener.client_certificates
            && (!matches!(listener.protocol, ListenerProtocol::Submission | ListenerProtocol::Smtp)
                || listener.tls == Tls::None)
        {
            return wrong(
                "client_certificates",
                "only smtp and submission listeners with TLS support client certificates".to_owned(),
                "remove it, or set it on the listener of your devices or of Exchange",
            );
        }
        let limits = [
            ("connections_max", listener.connections_max),
            ("connections_per_address_max", listener.per_address_max()),
            ("unauthenticated_per_address_max", listener.unauthenticated_per_address_max),
        ];
        if let Some((key, _)) = limits.into_iter().find(|(_, limit)| *limit == 0) {
            return wrong(key, "0 would refuse all clients".to_owned(), "give at least 1");
        }
        Ok(())
    }
}
