//! An account as a tar archive of its Maildir, written and read as a stream.
//!
//! Neither direction uses a file: a container may have no writable space, and a path in an archive only chooses a
//! mailbox. One message is in memory at a time.

mod export;
mod import;
mod input;
mod layout;
#[cfg(test)]
mod tests;

pub(crate) use self::export::export;
pub(super) use self::{import::import, input::is_archive};

/// The last member of an export that lacks something, with a line for each problem. In a pipe, the exit status of the
/// export is easily lost.
const INCOMPLETE: &str = "securanet-incomplete.txt";
