//! The format of backups. Frozen: every later release reads it.
//!
//! [`names`] has the names of objects, [`object`] their encryption, [`manifest`] the records that make chunks part of a
//! backup, and [`tree`] the sorted rows of a snapshot. The manual describes it in `backup_format.md`.

pub mod manifest;
pub mod names;
pub(crate) mod object;
pub(crate) mod tree;
