//! What the members of an archive are in a Maildir, by their paths. No I/O.
//!
//! tar begins with the directory that it was given, so the first member shows where the Maildir is: `./`, `Maildir/` or
//! `home/ann/Maildir/`. Members come in any order after it.

use anyhow::{bail, ensure};
use securanet_gateway::mail::visible::visible;

use super::INCOMPLETE;
use crate::transfer::{books, folder_names, maildir};

/// Names of a Maildir in a home directory.
const MAILDIRS: [&str; 2] = ["Maildir", ".maildir"];

/// The path of a folder below the top of the Maildir, which has the empty path.
pub(super) type FolderPath = Vec<String>;

/// What a member is for an import.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Role {
    /// The directory `cur`, which makes a folder.
    Folder(FolderPath),
    /// A file in `cur` or `new`.
    Message { folder: FolderPath, file: String, is_new: bool },
    /// A file that describes other members.
    Control(Control),
    /// Indexes, `tmp`, and all that the import of a directory passes over too.
    Other,
}

/// The files that describe other members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Control {
    DovecotKeywords(FolderPath),
    CourierKeywords {
        folder: FolderPath,
        file: String,
    },
    Extras(FolderPath),
    FolderNames,
    DovecotSubscriptions,
    CourierSubscriptions,
    BookList,
    /// Cards of the book with this position in the list.
    Cards(usize),
    Incomplete,
}

/// The place of the Maildir in an archive.
#[derive(Default)]
pub(super) struct Layout {
    top: Option<Vec<String>>,
    has_folder: bool,
}

impl Layout {
    /// The role of the next member.
    ///
    /// # Errors
    /// If its path has `..`, or it is mail outside the Maildir.
    pub(super) fn role(&mut self, path: &[u8], is_directory: bool) -> anyhow::Result<Role> {
        let names: Vec<String> = path
            .split(|byte| *byte == b'/')
            .filter(|name| !matches!(name, [] | [b'.']))
            .map(maildir::unicode)
            .collect();
        let shown = || visible(&maildir::unicode(path)).into_owned();
        ensure!(names.iter().all(|name| name != ".."), "{}: a path in an archive must not contain `..`", shown());
        // The tar of macOS writes the attributes of a member before it, as a file.
        if !is_directory && names.last().is_none_or(|name| name.starts_with("._")) {
            return Ok(Role::Other);
        }
        let top = self.top.get_or_insert_with(|| top_of(&names[..names.len() - usize::from(!is_directory)]));
        if !self.has_folder
            && let Some([name, below @ ..]) = names.strip_prefix(top.as_slice())
            && MAILDIRS.contains(&name.as_str())
            && (is_directory || !below.is_empty())
        {
            top.push(name.clone());
        }
        let below = names.strip_prefix(top.as_slice());
        let role = role_of(below.unwrap_or(&names), is_directory);
        let is_mail = matches!(role, Role::Folder(_) | Role::Message { .. });
        // A home directory may have any directory `new` before its Maildir.
        self.has_folder |=
            is_mail && !matches!(&role, Role::Message { folder, is_new: true, .. } if !folder.is_empty());
        match below {
            Some(_) => Ok(role),
            None if is_mail => bail!(
                "{} is outside {}, the Maildir that the archive begins with: pack one Maildir, with `tar -C MAILDIR -cf - .`",
                shown(),
                visible(&top.join("/"))
            ),
            None => Ok(Role::Other),
        }
    }
}

/// The top of the Maildir, from the first directory of the archive.
fn top_of(first: &[String]) -> Vec<String> {
    let mut top = first.to_vec();
    top.pop_if(|name| maildir::NO_FOLDERS.contains(&name.as_str()) || name == books::FOLDER);
    top.pop_if(|name| name.starts_with('.') && !MAILDIRS.contains(&name.as_str()));
    top
}

fn role_of(path: &[String], is_directory: bool) -> Role {
    let names: Vec<&str> = path.iter().map(String::as_str).collect();
    let folder = |names: &[&str]| path[..names.len()].to_vec();
    let control = match names.as_slice() {
        [above @ .., "cur"] if is_directory => return Role::Folder(folder(above)),
        _ if is_directory => return Role::Other,
        [above @ .., part @ ("cur" | "new"), file] if !file.starts_with('.') => {
            return Role::Message { folder: folder(above), file: (*file).to_owned(), is_new: *part == "new" };
        }
        [above @ .., maildir::DOVECOT_KEYWORDS] => Control::DovecotKeywords(folder(above)),
        [above @ .., maildir::COURIER_KEYWORDS, file] => {
            Control::CourierKeywords { folder: folder(above), file: (*file).to_owned() }
        }
        [above @ .., maildir::EXTRAS] => Control::Extras(folder(above)),
        [folder_names::FILE] => Control::FolderNames,
        [maildir::DOVECOT_SUBSCRIPTIONS] => Control::DovecotSubscriptions,
        [maildir::COURIER_SUBSCRIPTIONS] => Control::CourierSubscriptions,
        [books::FOLDER, books::LIST] => Control::BookList,
        [books::FOLDER, file] => return books::number_of(file).map(Control::Cards).map_or(Role::Other, Role::Control),
        [INCOMPLETE] => Control::Incomplete,
        _ => return Role::Other,
    };
    Role::Control(control)
}

/// The levels of a folder's name as the file system has them; none if a Maildir has no folder at this path.
pub(super) fn levels(folder: &[String]) -> Option<Vec<String>> {
    if let [only] = folder
        && let Some(dotted) = only.strip_prefix('.')
    {
        return Some(dotted.split('.').map(str::to_owned).collect());
    }
    let is_level = |name: &String| !name.starts_with('.') && !maildir::NO_FOLDERS.contains(&name.as_str());
    folder.iter().all(is_level).then(|| folder.to_vec())
}
