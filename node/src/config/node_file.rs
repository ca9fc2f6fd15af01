//! The configuration file that commands use when none is named.

use std::{
    io,
    path::{Path, PathBuf},
};

/// The node file of the machine's own node.
pub(crate) const SYSTEM_FILE: &str = "/etc/securanet/node.toml";

/// In the current directory.
const LOCAL_FILE: &str = "node.toml";

/// `node.toml` in the current directory if there is one, else that of the installed package.
pub(crate) fn default() -> PathBuf {
    choose(Path::new(LOCAL_FILE), Path::new(SYSTEM_FILE)).to_owned()
}

fn choose<'a>(local: &'a Path, system: &'a Path) -> &'a Path {
    // A file that only the service may see is there too: the error about permissions then says what to do.
    let is_there = match system.metadata() {
        Ok(_) => true,
        Err(error) => error.kind() == io::ErrorKind::PermissionDenied,
    };
    if is_there && !local.exists() { system } else { local }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_in_the_current_directory_comes_first() {
        let folder = tempfile::tempdir().unwrap();
        let local = folder.path().join("local");
        let system = folder.path().join("system");
        assert_eq!(choose(&local, &system), local, "errors name it when there is neither");
        std::fs::write(&system, "").unwrap();
        assert_eq!(choose(&local, &system), system);
        std::fs::write(&local, "").unwrap();
        assert_eq!(choose(&local, &system), local);
    }
}
