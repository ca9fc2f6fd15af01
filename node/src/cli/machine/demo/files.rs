//! The demo's configuration files and TLS certificate.

use std::{
    fs,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

use anyhow::Context;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};

use super::DOMAIN;
use crate::replace::{Readers, replace};

/// Some mail programs refuse certificates that are valid for longer than 398 days.
const CERTIFICATE_DAYS: i64 = 397;

/// Port for outbound mail, without the port offset. No process of the demo listens there; the user may run a test server.
const SINK: u16 = 2526;

/// Address to which the demo sends outbound mail.
pub(super) const fn sink(port_offset: u16) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), SINK + port_offset)
}

/// One process of the demo.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct DemoNode {
    /// Its name; a store's site has the same name.
    pub(super) name: &'static str,
    /// Determines its ports.
    number: u16,
}

/// The separate gateway.
pub(super) const GATEWAY: DemoNode = DemoNode { name: "gateway", number: 0 };
/// One store at each of three sites. They serve clients too.
pub(super) const STORES: [DemoNode; 3] = [
    DemoNode { name: "north", number: 1 },
    DemoNode { name: "south", number: 2 },
    DemoNode { name: "west", number: 3 },
];

impl DemoNode {
    /// Its folder.
    pub(super) fn folder(self, directory: &Path) -> PathBuf {
        directory.join(self.name)
    }

    /// Its configuration file.
    pub(super) fn file(self, directory: &Path) -> PathBuf {
        self.folder(directory).join("node.toml")
    }

    /// Its log file.
    pub(super) fn log(self, directory: &Path) -> PathBuf {
        self.folder(directory).join("log")
    }

    /// Content of the configuration file. All ports are above 1024, so that the demo does not need root.
    fn text(self, port_offset: u16) -> String {
        let port = |first: u16| first + 10 * self.number + port_offset;
        let listener = |name: &str, protocol: &str, first: u16, tls: &str| {
            let port = port(first);
            format!(
                "\n[[listener]]\nname = \"{name}\"\nprotocol = \"{protocol}\"\naddress = \"127.0.0.1:{port}\"\n\
                 tls = \"{tls}\"\n"
            )
        };
        let name = self.name;
        let place = if self == GATEWAY {
            format!(
                "roles = [\"gateway\"]\n\n[cluster]\nnode = \"{name}\"\nsite = \"{}\"\ndirectory = \"cluster\"\n",
                STORES[0].name
            )
        } else {
            format!(
                "data_directory = \"data\"\n\n[cluster]\nnode = \"{name}\"\nsite = \"{name}\"\naddress = \"127.0.0.1:{}\"\n",
                port(2600)
            )
        };
        let token = if self == GATEWAY { "token_file = \"admin-token\"\n" } else { "" };
        let head = format!(
            "# Written by `securanet demo`; it is yours to change.\nhostname = \"{name}.{DOMAIN}\"\n{place}\n\
             [store]\ndisk_reserve_bytes = 268_435_456\n\n[admin]\naddress = \"127.0.0.1:{}\"\n{token}\n\
             [[certificate]]\nname = \"demo\"\ncertificate_file = \"../tls/certificate.pem\"\n\
             key_file = \"../tls/key.pem\"\n",
            port(8025)
        );
        let listeners = [
            listener("mx", "smtp", 2525, "starttls"),
            listener("lmtp", "lmtp", 2424, "none"),
            listener("submissions", "submission", 1465, "implicit"),
            listener("submission", "submission", 1587, "starttls"),
            listener("imaps", "imap", 1993, "implicit"),
            listener("imap", "imap", 1143, "starttls"),
            listener("pop3s", "pop3", 1995, "implicit"),
            listener("pop3", "pop3", 1110, "starttls"),
            listener("https", "https", 8443, "implicit"),
            listener("ldaps", "ldap", 7636, "implicit"),
        ];
        head + &listeners.concat()
    }

    /// Writes the configuration file; an existing one is never overwritten.
    pub(super) fn prepare(self, directory: &Path, port_offset: u16) -> anyhow::Result<()> {
        let folder = self.folder(directory);
        fs::create_dir_all(&folder).with_context(|| format!("{}", folder.display()))?;
        let file = self.file(directory);
        if !file.exists() {
            fs::write(&file, self.text(port_offset)).with_context(|| format!("{}", file.display()))?;
        }
        Ok(())
    }
}

/// Creates the TLS certificate for clients and the demo's CA that signs it.
pub(super) fn make_certificate(folder: &Path) -> anyhow::Result<()> {
    let ca_key = KeyPair::generate()?;
    let mut ca = CertificateParams::new(Vec::new())?;
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    ca.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    ca.distinguished_name.push(DnType::CommonName, "SecuraNET Mail demo CA");
    let ca_certificate = ca.self_signed(&ca_key)?;
    let issuer = Issuer::new(ca, ca_key);
    let key = KeyPair::generate()?;
    let mut names = CertificateParams::new(vec![
        "localhost".to_owned(),
        format!("mail.{DOMAIN}"),
        "127.0.0.1".to_owned(),
        "::1".to_owned(),
    ])?;
    names.distinguished_name.push(DnType::CommonName, "localhost");
    let day = |days: i64| {
        let day = jiff::Zoned::now().date().saturating_add(jiff::Span::new().days(days));
        rcgen::date_time_ymd(i32::from(day.year()), day.month().unsigned_abs(), day.day().unsigned_abs())
    };
    (names.not_before, names.not_after) = (day(-1), day(CERTIFICATE_DAYS));
    let certificate = names.signed_by(&key, &issuer)?;
    fs::write(folder.join("ca.pem"), ca_certificate.pem())?;
    replace(&folder.join("key.pem"), &key.serialize_pem(), Readers::Owner)?;
    fs::write(folder.join("certificate.pem"), certificate.pem())?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    /// All ports of a demo, ascending.
    fn ports(port_offset: u16) -> Vec<u16> {
        let directory = tempfile::tempdir().expect("folder");
        fs::create_dir(directory.path().join("tls")).expect("folder");
        make_certificate(&directory.path().join("tls")).expect("certificate");
        let mut ports = vec![sink(port_offset).port()];
        for node in [GATEWAY, STORES[0], STORES[1], STORES[2]] {
            node.prepare(directory.path(), port_offset).expect("written");
            let config = Config::load(&node.file(directory.path())).expect("a valid file");
            assert_eq!(config.is_store(), node != GATEWAY);
            ports.extend(config.listener.iter().map(|listener| listener.address.port()));
            ports.push(config.admin.address.port());
            ports.extend(config.cluster.and_then(|cluster| cluster.address).map(|address| address.port()));
        }
        ports.sort_unstable();
        ports
    }

    #[test]
    fn processes_have_valid_files_and_different_ports() {
        let mut own = ports(0);
        own.dedup();
        assert_eq!(own.len(), 1 + 4 * 11 + 3);
    }

    #[test]
    fn port_offset_applies_to_all_ports() {
        let moved: Vec<u16> = ports(0).into_iter().map(|port| port + 50_000).collect();
        assert_eq!(ports(50_000), moved);
    }
}
