//! File permissions: other users of the machine must not read stored mail, password hashes and keys.
//!
//! New files are protected by the umask ([`restrict_new_files`]), files of earlier releases when the node starts
//! ([`close_existing`]). Group permissions are left to the operator: a Kubernetes volume with `fsGroup` gives its group read
//! and write access.

use std::{
    fs::{self, Metadata},
    io,
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
};

use rustix::{fs::Mode, process::umask};

/// Read, write and search by users who are neither the owner nor in the group.
const OTHERS: u32 = 0o007;

/// Removes the permissions of other users from all files and folders that this process creates. The umask belongs to
/// the whole process: call this before there are threads.
pub(crate) fn restrict_new_files() {
    let given = umask(Mode::RWXO);
    umask(given | Mode::RWXO);
}

/// Files and folders that were accessible for other users.
#[derive(Default, PartialEq, Eq, Debug)]
struct Open {
    /// Number of files and folders whose permissions were corrected.
    closed: usize,
    /// Files and folders of other users, which cannot be corrected, with their owners' ids.
    foreign: Vec<(PathBuf, u32)>,
}

/// Removes access for other users to a folder of the node, its subfolders and their files, and logs it. A folder that is not
/// accessible is not searched, so that only the first start after an upgrade takes time.
pub(crate) fn close_existing(folder: &Path) {
    let own = rustix::process::geteuid().as_raw();
    match close_tree(folder, own) {
        Ok(Open { closed, foreign }) => {
            if closed > 0 {
                tracing::info!(folder = %folder.display(), closed, "files were accessible for other users: permissions corrected");
            }
            if let Some((path, owner)) = foreign.first() {
                let path = path.display();
                let count = foreign.len();
                tracing::warn!(%path, owner, count, "file is accessible for other users and belongs to another user: run chmod o-rwx on it");
            }
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => tracing::warn!(folder = %folder.display(), %error, "permissions cannot be checked"),
    }
}

fn close_tree(folder: &Path, own: u32) -> io::Result<Open> {
    let mut open = Open::default();
    close_folder(folder, own, &mut open)?;
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        // A link to a folder on another disk counts as a folder.
        if path.is_dir() {
            close_folder(&path, own, &mut open)?;
        }
    }
    Ok(open)
}

/// Corrects a folder that is accessible for other users, and the files directly in it.
fn close_folder(folder: &Path, own: u32, open: &mut Open) -> io::Result<()> {
    let found = fs::metadata(folder)?;
    if found.mode() & OTHERS == 0 {
        return Ok(());
    }
    close(folder, &found, own, open)?;
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let found = entry.metadata()?;
        if found.is_file() {
            close(&entry.path(), &found, own, open)?;
        }
    }
    Ok(())
}

fn close(path: &Path, found: &Metadata, own: u32, open: &mut Open) -> io::Result<()> {
    let mode = found.mode() & 0o7777;
    if mode & OTHERS == 0 {
        return Ok(());
    }
    if found.uid() == own {
        fs::set_permissions(path, fs::Permissions::from_mode(mode & !OTHERS))?;
        open.closed += 1;
    } else {
        open.foreign.push((path.to_owned(), found.uid()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own() -> u32 {
        rustix::process::geteuid().as_raw()
    }

    fn set_mode(path: &Path, mode: u32) {
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("mode");
    }

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).expect("there").mode() & 0o7777
    }

    /// A data directory as the first release created it with umask 022.
    fn open_directory() -> tempfile::TempDir {
        let folder = tempfile::tempdir().expect("folder");
        fs::create_dir(folder.path().join("state")).expect("folder");
        for file in ["node.json", "state/000007.sst"] {
            fs::write(folder.path().join(file), "x").expect("file");
            set_mode(&folder.path().join(file), 0o644);
        }
        set_mode(&folder.path().join("state"), 0o755);
        set_mode(folder.path(), 0o755);
        folder
    }

    #[test]
    fn existing_directory_open_to_others_is_closed_once() {
        let folder = open_directory();
        let open = close_tree(folder.path(), own()).expect("checked");
        assert_eq!(open, Open { closed: 4, foreign: Vec::new() });
        let modes = ["", "node.json", "state", "state/000007.sst"].map(|path| mode(&folder.path().join(path)));
        assert_eq!(modes, [0o750, 0o640, 0o750, 0o640]);
        assert_eq!(close_tree(folder.path(), own()).expect("checked"), Open::default());
    }

    #[test]
    fn group_permissions_of_a_kubernetes_volume_stay() {
        let folder = open_directory();
        for path in ["", "state"] {
            set_mode(&folder.path().join(path), 0o2775);
        }
        set_mode(&folder.path().join("node.json"), 0o664);
        close_tree(folder.path(), own()).expect("checked");
        let modes = ["", "state", "node.json"].map(|path| mode(&folder.path().join(path)));
        assert_eq!(modes, [0o2770, 0o2770, 0o660]);
    }

    #[test]
    fn files_of_another_user_are_reported_and_not_changed() {
        let folder = open_directory();
        let open = close_tree(folder.path(), own() + 1).expect("checked");
        assert_eq!((open.closed, open.foreign.len()), (0, 4));
        assert_eq!((mode(folder.path()), mode(&folder.path().join("node.json"))), (0o755, 0o644));
    }

    #[test]
    fn linked_folder_on_another_disk_is_closed_too() {
        let folder = open_directory();
        let disk = open_directory();
        std::os::unix::fs::symlink(disk.path().join("state"), folder.path().join("log")).expect("link");
        close_tree(folder.path(), own()).expect("checked");
        assert_eq!(mode(&disk.path().join("state/000007.sst")), 0o640);
    }
}
