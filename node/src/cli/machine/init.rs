//! `securanet init`: writes an annotated configuration file for this machine.
//!
//! The node can run at once, with a self-signed certificate that the operator replaces. The cluster's secrets and its
//! shards are made when the node first runs.
//!
//! The file may contain passwords of smarthosts, so only its owner and its group can read it. If root runs the command, the
//! file's group becomes that of the shipped systemd unit, because the service runs as another user.

use std::{
    fs,
    io::{self, Write},
    os::unix::fs::{OpenOptionsExt, PermissionsExt, fchown},
    path::{Path, PathBuf},
};

use anyhow::{Context, bail};
use clap::Args;

use crate::{config::node_file::SYSTEM_FILE, run::self_signed};

/// Arguments of `init`.
#[derive(Debug, Args)]
pub(crate) struct Init {
    /// Directory for the configuration file and the certificate.
    pub(crate) directory: PathBuf,
    /// Public hostname of the node.
    #[arg(long)]
    pub(crate) hostname: String,
    /// Data directory of the store; a relative path starts at the directory of the configuration file.
    #[arg(long, default_value = crate::cli::machine::init::DATA_DIRECTORY)]
    pub(crate) data_directory: String,
}

/// The annotated file; also shipped in `deploy/`.
const SAMPLE: &str = include_str!("../../../../deploy/node.toml");
/// Data directory in the sample; the shipped systemd unit permits writes there.
pub(crate) const DATA_DIRECTORY: &str = "/var/lib/securanet";

/// The group of the shipped systemd unit; `useradd --system securanet` creates it.
const SERVICE_GROUP: &str = "securanet";
/// The groups of this machine.
const GROUPS_FILE: &str = "/etc/group";
/// Writable for the owner, readable for the group.
const FILE_MODE: u32 = 0o640;
/// The same for the folder.
const FOLDER_MODE: u32 = 0o750;

/// Writes the configuration file; an existing one is never overwritten.
pub(crate) fn init(init: &Init) -> anyhow::Result<()> {
    let file = init.directory.join("node.toml");
    if file.exists() {
        bail!("{} exists already; nothing was changed", file.display());
    }
    let is_root = rustix::process::geteuid().is_root();
    let group = if is_root { group_id(&fs::read_to_string(GROUPS_FILE).unwrap_or_default()) } else { None };
    let tls = init.directory.join("tls");
    let certificate = tls.join("certificate.pem");
    let key = tls.join("key.pem");
    let is_missing = !certificate.exists() && !key.exists();
    let self_signed = if is_missing { Some(self_signed::make(&init.hostname)?) } else { None };
    make_folders(&init.directory, group).with_context(|| format!("{}", init.directory.display()))?;
    if let Some(made) = &self_signed {
        make_folders(&tls, group).with_context(|| format!("{}", tls.display()))?;
        write(&certificate, &made.certificate, group).with_context(|| format!("{}", certificate.display()))?;
        write(&key, &made.key, group).with_context(|| format!("{}", key.display()))?;
    }
    write(&file, &text(&init.hostname, &init.data_directory), group).with_context(|| format!("{}", file.display()))?;
    println!("{} written.", file.display());
    if is_root && group.is_none() {
        println!(
            "Only root can read it, because there is no group {SERVICE_GROUP} yet. If the node runs as another user:"
        );
        println!("  chgrp GROUP {} {}", init.directory.display(), file.display());
    }
    if self_signed.is_some() {
        println!("The certificate is self-signed: mail programs will warn. Replace it and its key by a real one for");
        println!(
            "{}: {} and key.pem beside it. The node needs no restart for that.",
            init.hostname,
            certificate.display()
        );
    }
    let is_default = file == Path::new(SYSTEM_FILE);
    let config = if is_default { String::new() } else { format!(" --config {}", file.display()) };
    println!("Next:");
    for command in ["check-config", "run", "domain add DOMAIN", "account add NAME@DOMAIN"] {
        println!("  securanet {command}{config}");
    }
    Ok(())
}

/// The id of the service's group.
fn group_id(groups: &str) -> Option<u32> {
    let of_service = |line: &str| line.split(':').next() == Some(SERVICE_GROUP);
    groups.lines().find(|line| of_service(line))?.split(':').nth(2)?.parse().ok()
}

/// Creates a folder and its missing parents, all accessible for the service.
fn make_folders(folder: &Path, group: Option<u32>) -> io::Result<()> {
    let is_missing = |path: &&Path| !path.as_os_str().is_empty() && !path.exists();
    let missing: Vec<&Path> = folder.ancestors().take_while(is_missing).collect();
    for folder in missing.into_iter().rev() {
        fs::create_dir(folder)?;
        set_access(&fs::File::open(folder)?, FOLDER_MODE, group)?;
    }
    Ok(())
}

fn write(path: &Path, text: &str, group: Option<u32>) -> io::Result<()> {
    let mut file = fs::OpenOptions::new().write(true).create_new(true).mode(FILE_MODE).open(path)?;
    set_access(&file, FILE_MODE, group)?;
    file.write_all(text.as_bytes())
}

/// Sets the mode independently of the umask, and the group if there is one.
fn set_access(file: &fs::File, mode: u32, group: Option<u32>) -> io::Result<()> {
    if group.is_some() {
        fchown(file, None, group)?;
    }
    file.set_permissions(fs::Permissions::from_mode(mode))
}

fn text(hostname: &str, data_directory: &str) -> String {
    SAMPLE.replace("mail.example.org", hostname).replace(DATA_DIRECTORY, data_directory)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::Config;

    const UNIT: &str = include_str!("../../../../deploy/securanet.service");

    /// Loads a configuration file after creating the certificate files that it names.
    fn load(text: &str) -> Config {
        let folder = tempfile::tempdir().expect("folder");
        fs::create_dir(folder.path().join("tls")).expect("folder");
        for file in ["tls/certificate.pem", "tls/key.pem"] {
            fs::write(folder.path().join(file), "").expect("file");
        }
        let file = folder.path().join("node.toml");
        fs::write(&file, text).expect("file");
        Config::load(&file).expect("the sample is a node file")
    }

    #[test]
    fn shipped_unit_permits_writes_to_the_shipped_data_directory() {
        let config = load(SAMPLE);
        assert!(UNIT.lines().any(|line| line == "ProtectSystem=strict"), "otherwise this test means nothing");
        let state = UNIT.lines().find_map(|line| line.strip_prefix("StateDirectory=")).expect("one folder to write to");
        let data = config.data_directory.clone().expect("it is a store");
        assert_eq!(data, Path::new("/var/lib").join(state));
        assert!(config.token_file().starts_with(&data), "the token is made there");
        assert!(UNIT.contains("--config /etc/securanet/node.toml"));
    }

    #[test]
    fn shipped_file_contains_the_default_values() {
        let shipped = load(SAMPLE).store;
        let default = crate::config::Store::default();
        assert_eq!((shipped.cache_bytes, shipped.shards), (default.cache_bytes, default.shards));
        assert_eq!(shipped.message_size_bytes_max, default.message_size_bytes_max);
    }

    #[test]
    fn configuration_file_is_readable_for_owner_and_service_group_only() {
        use std::os::unix::fs::MetadataExt;
        let groups = "root:x:0:\nsecuranet-backup:x:7:\nsecuranet:x:998:ann\n";
        assert_eq!((group_id(groups), group_id("root:x:0:\n")), (Some(998), None));
        let folder = tempfile::tempdir().expect("folder");
        let directory = folder.path().join("securanet");
        let hostname = "mx.example.net".to_owned();
        let data_directory = "data".to_owned();
        init(&Init { directory: directory.clone(), hostname, data_directory }).expect("written");
        let mode = |path: &Path| fs::metadata(path).expect("there").mode() & 0o777;
        assert_eq!((mode(&directory), mode(&directory.join("node.toml"))), (0o750, 0o640));
        assert_eq!((mode(&directory.join("tls")), mode(&directory.join("tls/key.pem"))), (0o750, 0o640));
        let config = Config::load(&directory.join("node.toml")).expect("a node file");
        crate::run::check(&config).expect("the node can run at once");
        // Only root may give a file to a group that it is not in.
        let own = rustix::process::getgroups().expect("groups").pop().unwrap_or_else(rustix::process::getegid);
        let group = if rustix::process::geteuid().is_root() { 998 } else { own.as_raw() };
        let file = folder.path().join("given.toml");
        write(&file, "", Some(group)).expect("written");
        assert_eq!(fs::metadata(&file).expect("there").gid(), group);
    }

    #[test]
    fn written_file_has_the_given_hostname_and_data_directory() {
        let config = load(&text("mx.example.net", "data"));
        assert_eq!(config.hostname.to_string(), "mx.example.net");
        assert!(config.data_directory.is_some_and(|data| data.ends_with("data") && data.is_absolute()));
    }
}
