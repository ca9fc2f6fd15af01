//! `securanet backup init`: creates the key, prepares the destination and checks its Object Lock.
//!
//! A new key is stored only after the operator has a copy, since a running store uses it as soon as it exists.

use std::{
    fs::{self, File},
    io::{self, BufRead, Write},
    os::unix::fs::{MetadataExt, fchown, lchown},
    path::Path,
    time::Duration,
};

use anyhow::{Context, bail, ensure};
use clap::Args;
use securanet_backup::{
    BackupError, BackupKey,
    destination::{MARKER, Protection},
    read::Repository,
};

use crate::{
    config::{Config, backup::Backup},
    terminal::say,
};

/// The user of the shipped systemd unit.
const SERVICE_USER: &str = "securanet";
/// Attempts to enter the key.
const ATTEMPTS: usize = 3;

/// Arguments of `backup init`.
#[derive(Debug, Args)]
pub(crate) struct Init {
    /// Do not ask for proof that the new key was copied.
    #[arg(long)]
    yes: bool,
    /// Continue although the destination has backups with another key, which only that key can restore.
    #[arg(long)]
    new_key: bool,
}

/// The user that the node runs as.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Service {
    uid: u32,
    gid: u32,
}

/// Sets up what is missing; an existing key is never replaced.
pub(super) fn init(node_file: &Path, arguments: Init) -> anyhow::Result<()> {
    let settings = Backup::load(node_file)?;
    let key_name = format!("backup.key_file: {}", settings.key_file.display());
    let has_key = settings.key_file.try_exists().context(key_name.clone())?;
    let key = if has_key { settings.key()? } else { BackupKey::generate()? };
    let destination = settings.destination()?;
    let location = destination.location();
    let repository = Repository::new(destination.clone(), key.clone());
    let is_prepared = matches!(destination.find(MARKER), Ok(Some(_)));
    // A directory can be listed only with its marker.
    destination.prepare()?;
    if let Some(obstacle) = other_backups(&repository, has_key)? {
        let remedy = "copy their key there, or keep that key elsewhere and continue with --new-key";
        ensure!(arguments.new_key, "{key_name} {obstacle}; {remedy}");
    }
    let protection = destination.protection()?;
    let service = service(node_file);
    if protection == Protection::Directory {
        share_directory(Path::new(&location), service, !is_prepared)?;
    }
    if has_key {
        say!("{} has the key {}; it was not changed.", settings.key_file.display(), key.id());
    } else {
        create_key(&settings.key_file, &key, service, arguments.yes).context(key_name)?;
    }
    say!("{location} is ready for backups.");
    match lock(&protection, settings.keep() + settings.full_every()) {
        Ok(text) => say!("{text}"),
        Err(text) => say!("warning: {text}"),
    }
    println!("Next:");
    if protection == Protection::Directory {
        say!("  Under systemd, run `systemctl edit securanet` and add to [Service]: ReadWritePaths=\"-{location}\"");
    }
    println!("  In a cluster, copy [backup] to all nodes, and the key and any credentials to the stores that write.");
    println!("  The stores of a restricted placement need their own [backup], with a site.");
    println!("  Restart those nodes, then run `securanet backup run` and `securanet backup verify`.");
    Ok(())
}

/// What is wrong with the key file, if the destination has backups and it reads none of them.
fn other_backups(repository: &Repository, has_key: bool) -> anyhow::Result<Option<String>> {
    let clusters = repository.clusters()?;
    if clusters.iter().any(|cluster| !cluster.chains.is_empty()) {
        return Ok(None);
    }
    let faults = clusters.iter().flat_map(|cluster| &cluster.unreadable).filter_map(|chain| chain.error.as_ref());
    let faults: Vec<&BackupError> = faults.collect();
    let other_key = faults.iter().rev().find_map(|fault| match fault {
        BackupError::WrongKey { found, .. } => Some(found),
        _ => None,
    });
    let problem = if has_key { "has another key" } else { "is missing" };
    Ok(match other_key {
        Some(id) => Some(format!("{problem}, and the destination has backups with the key {id}")),
        None if !has_key && !faults.is_empty() => Some(format!("{problem}, and the destination has backups")),
        None => None,
    })
}

/// Shows the key, asks for it, and stores it.
fn create_key(path: &Path, key: &BackupKey, service: Option<Service>, is_copied: bool) -> anyhow::Result<()> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    // Created first, so that no key is copied that cannot be stored. Only its owner can read it.
    let mut file = tempfile::Builder::new().prefix(".backup-key-").tempfile_in(folder)?;
    if let Some(Service { uid, gid }) = service {
        fchown(file.as_file(), Some(uid), Some(gid))?;
    }
    println!("This is the key of your backups. Without it they cannot be restored.");
    println!("Store a copy outside this machine and outside the backup, such as in a password manager:\n");
    println!("  {}\n", key.text().as_str());
    if !is_copied {
        demand_copy(key, &mut io::stdin().lock())?;
    }
    writeln!(file, "{}", key.text().as_str())?;
    file.as_file().sync_all()?;
    file.persist_noclobber(path).map_err(|refused| refused.error)?;
    File::open(folder)?.sync_all()?;
    say!("{} written; the key's id is {}.", path.display(), key.id());
    Ok(())
}

fn demand_copy(key: &BackupKey, input: &mut dyn BufRead) -> anyhow::Result<()> {
    for _ in 0..ATTEMPTS {
        eprint!("Enter the key from your copy: ");
        let mut line = String::new();
        if input.read_line(&mut line)? == 0 {
            break;
        }
        match BackupKey::parse(&line) {
            Ok(copy) if copy.id() == key.id() => return Ok(()),
            Ok(_) => eprintln!("this is another key"),
            Err(error) => eprintln!("{error}"),
        }
    }
    bail!("no proof of a copy, so the key was discarded; run this again for a new one (--yes skips the question)")
}

/// The node's user, if this is root and that is another one: the owner of the data directory, else that of the unit.
fn service(node_file: &Path) -> Option<Service> {
    if !rustix::process::geteuid().is_root() {
        return None;
    }
    let data = Config::load(node_file).ok().and_then(|config| fs::metadata(config.addresses_directory()).ok());
    let owner = data.map(|data| Service { uid: data.uid(), gid: data.gid() }).filter(|owner| owner.uid != 0);
    owner.or_else(|| unit_user(&fs::read_to_string("/etc/passwd").ok()?))
}

fn unit_user(users: &str) -> Option<Service> {
    let line = users.lines().find(|line| line.split(':').next() == Some(SERVICE_USER))?;
    let mut ids = line.split(':').skip(2);
    Some(Service { uid: ids.next()?.parse().ok()?, gid: ids.next()?.parse().ok()? })
}

/// Gives a new marker to the node's user, and warns if the directory's mode excludes that user.
fn share_directory(directory: &Path, service: Option<Service>, is_new: bool) -> anyhow::Result<()> {
    let Some(Service { uid, gid }) = service else { return Ok(()) };
    let marker = directory.join(MARKER);
    // A file server may refuse this to root. The node only checks that the marker exists.
    if is_new && let Err(error) = lchown(&marker, Some(uid), Some(gid)) {
        say!("warning: {} was not given to user {uid}: {error}", marker.display());
    }
    let found = fs::metadata(directory).with_context(|| directory.display().to_string())?;
    let needed = match (found.uid() == uid, found.gid() == gid) {
        (true, _) => 0o700,
        (false, true) => 0o070,
        (false, false) => 0o007,
    };
    if found.mode() & needed != needed {
        say!("warning: the node's user may be unable to write there; run: chown {uid}:{gid} {directory:?}");
    }
    Ok(())
}

/// Describes the protection; an error if it does not keep a chain's first object for the `needed` time.
fn lock(protection: &Protection, needed: Duration) -> Result<String, String> {
    let needed = needed.as_secs().div_ceil(86_400);
    let remedy = format!("set a default retention of at least {needed} days (keep + full_every) in compliance mode");
    match protection {
        Protection::Directory => {
            Err("a directory is not immutable: protect it with snapshots on its file server".to_owned())
        }
        Protection::Unlocked => {
            Err(format!("the bucket has no Object Lock, so stolen credentials can destroy the backups: {remedy}"))
        }
        Protection::Unknown(why) => Err(format!("the bucket's Object Lock is unknown: {why}")),
        Protection::Governance { days } | Protection::Compliance { days } if u64::from(*days) < needed => {
            Err(format!("the Object Lock of {days} days is too short: {remedy}"))
        }
        Protection::Governance { days } => {
            Err(format!("the Object Lock of {days} days is in governance mode, which privileged users can lift"))
        }
        Protection::Compliance { days } => {
            Ok(format!("Object Lock: {days} days in compliance mode; {needed} are needed."))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_compliance_lock_passes() {
        let check = |protection: Protection| lock(&protection, Duration::from_secs(60 * 86_400));
        assert!(check(Protection::Compliance { days: 60 }).is_ok());
        for (protection, expected) in [
            (Protection::Compliance { days: 59 }, "at least 60 days"),
            (Protection::Governance { days: 90 }, "can lift"),
            (Protection::Unlocked, "no Object Lock"),
            (Protection::Unknown("denied".to_owned()), "unknown: denied"),
            (Protection::Directory, "not immutable"),
        ] {
            assert!(check(protection).unwrap_err().contains(expected), "{expected}");
        }
    }

    #[test]
    fn only_the_same_key_proves_a_copy() {
        let [key, other] = [(); 2].map(|()| BackupKey::generate().unwrap());
        let proves = |input: String| demand_copy(&key, &mut input.as_bytes()).is_ok();
        assert!(proves(format!("yes\n {}\r\n", key.text().to_uppercase())));
        assert!(!proves(format!("{}\n", other.text().as_str())));
        assert!(!proves(String::new()));
    }

    #[test]
    fn user_of_the_unit_is_found_by_its_whole_name() {
        let users = "securanet-backup:x:7:7::/:/bin/false\nsecuranet:x:998:997::/:/bin/false\n";
        assert_eq!(unit_user(users), Some(Service { uid: 998, gid: 997 }));
        assert_eq!(unit_user("root:x:0:0::/root:/bin/sh\n"), None);
    }
}
