//! Finds the types of a message's attachments while it arrives: by the extensions of their names, and by their first
//! bytes.
//!
//! Mail programs read a malformed message in different ways, so the result is the union of all readings. Attached
//! messages, TNEF, Outlook's `.msg` files, signed S/MIME and uuencoded files are opened, however they are declared; archives are not.
//! What cannot be read completely is reported as not checked.
//!
//! | module | reads |
//! |---|---|
//! | [`message`], [`header`] | the parts of a message, and what their fields say |
//! | [`parameter`], [`name`] | the readings of a parameter, and those of a file name |
//! | [`mod@file`], [`label`] | the content of one file, and its types by name and content |
//! | [`tnef`], [`outlook`], [`signed`], [`uuencode`] | files inside other files |

mod file;
mod header;
mod label;
mod lines;
mod message;
mod name;
mod outlook;
mod parameter;
mod signed;
#[cfg(test)]
mod tests;
mod tnef;
mod uuencode;

use std::collections::BTreeSet;

use self::message::Message;

const TYPES_MAX: usize = 1000;
/// Files that are read at the same time: inside each other, or as different readings of the same bytes. This limits
/// the memory, and how often a byte is read.
const OPEN_FILES_MAX: usize = 32;

/// The scan of one message.
pub(crate) struct Attachments {
    message: Box<Message>,
    found: Found,
}

impl Attachments {
    pub(crate) fn new() -> Self {
        Self { message: Box::new(Message::new()), found: Found::default() }
    }

    /// Reads more of the message, in the form in which it is stored.
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.message.push(bytes, &mut self.found);
    }

    /// The types, and why they are not complete.
    pub(crate) fn finish(mut self) -> (BTreeSet<String>, Option<&'static str>) {
        self.message.finish(&mut self.found);
        (self.found.types, self.found.unchecked)
    }
}

/// The result so far, and the limits that all readers of one message share.
#[derive(Default)]
struct Found {
    types: BTreeSet<String>,
    unchecked: Option<&'static str>,
    open_files: usize,
}

impl Found {
    fn add(&mut self, kind: &str) {
        if self.types.len() < TYPES_MAX {
            self.types.insert(kind.to_owned());
        } else if !self.types.contains(kind) {
            self.not_checked("there are too many types of attachments");
        }
    }

    fn not_checked(&mut self, reason: &'static str) {
        self.unchecked.get_or_insert(reason);
    }

    /// Whether another file may be opened; if so, [`Found::close_file`] must follow.
    fn open_file(&mut self) -> bool {
        if self.open_files == OPEN_FILES_MAX {
            self.not_checked("parts are nested too deeply");
            return false;
        }
        self.open_files += 1;
        true
    }

    const fn close_file(&mut self) {
        self.open_files -= 1;
    }
}
