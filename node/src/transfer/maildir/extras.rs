//! What a Maildir cannot hold of an exported message: more than 26 keywords in a folder, and dates that the file system does
//! not store.

use std::{collections::BTreeMap, fs, io, path::Path};

use serde::{Deserialize, Serialize};

/// In the directory of a folder.
pub(crate) const FILE: &str = "securanet-messages.json";

/// More about one message.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Extra {
    /// Keywords that no character is left for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) keywords: Vec<String>,
    /// The time of receipt, if it is not that of the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) received_unix_millis: Option<u64>,
}

/// Messages by file name without flags.
#[derive(Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Extras(BTreeMap<String, Extra>);

impl Extras {
    /// Reads the file of a folder; empty if there is none.
    pub(super) fn of(folder: &Path) -> Self {
        fs::read(folder.join(FILE)).ok().and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_default()
    }

    /// More about a message.
    pub(crate) fn get(&self, name: &str) -> Option<&Extra> {
        self.0.get(name)
    }

    /// Adds a message, if there is more about it.
    pub(crate) fn add(&mut self, name: &str, extra: Extra) {
        if extra != Extra::default() {
            self.0.insert(name.to_owned(), extra);
        }
    }

    /// Writes the file, or removes it if it would be empty.
    ///
    /// # Errors
    /// I/O errors.
    pub(crate) fn save(&self, folder: &Path) -> io::Result<()> {
        let file = folder.join(FILE);
        match self.text()? {
            Some(text) => fs::write(file, text),
            None => match fs::remove_file(file) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
                _ => Ok(()),
            },
        }
    }

    /// The content of the file; none if it would be empty.
    pub(crate) fn text(&self) -> io::Result<Option<String>> {
        Ok(if self.0.is_empty() { None } else { Some(serde_json::to_string_pretty(self)? + "\n") })
    }
}
