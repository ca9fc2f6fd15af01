//! Root works on a node's files as their owner.
//!
//! The service runs as a user of its own. What root wrote into the data directory (`securanet join`, or `securanet run`
//! in a container) the service could not read. So a command that writes there replaces itself by one that runs as the
//! directory's owner; ports below 1024 stay open to it.

use std::{
    env, fs,
    os::unix::{fs::MetadataExt, process::CommandExt},
    path::Path,
    process::Command,
};

use anyhow::Context;

use crate::{config::Config, sendmail::login_name};

/// Continues as the owner of the node's data directory, if that is another user and this is root.
pub(crate) fn become_owner(config: &Config) -> anyhow::Result<()> {
    let folder = config.addresses_directory();
    let Ok(found) = fs::metadata(folder) else { return Ok(()) };
    if !rustix::process::geteuid().is_root() || found.uid() == 0 {
        return Ok(());
    }
    let binary = env::current_exe().context("this program's path")?;
    let is_named = login_name(found.uid()).is_some();
    let error = command(&binary, found.uid(), found.gid(), is_named).args(env::args_os().skip(1)).exec();
    Err(error).with_context(|| {
        format!("{} belongs to user {}: run this as that user, or install setpriv", folder.display(), found.uid())
    })
}

fn command(binary: &Path, uid: u32, gid: u32, is_named: bool) -> Command {
    let mut command = Command::new("setpriv");
    command.arg(format!("--reuid={uid}")).arg(format!("--regid={gid}"));
    command.arg(if is_named { "--init-groups" } else { "--clear-groups" });
    command.args(["--inh-caps=+net_bind_service", "--ambient-caps=+net_bind_service"]).arg(binary);
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_of_the_directory_keeps_low_ports() {
        let command = command(Path::new("/usr/bin/securanet"), 101, 102, true);
        let words: Vec<_> = command.get_args().map(|word| word.to_string_lossy().into_owned()).collect();
        assert_eq!(words[..3], ["--reuid=101", "--regid=102", "--init-groups"]);
        assert_eq!(words[4..], ["--ambient-caps=+net_bind_service", "/usr/bin/securanet"]);
    }
}
