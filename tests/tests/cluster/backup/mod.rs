//! Backups to a directory, and restores from them.

mod commands;
mod restore_account;
mod restore_cluster;
mod writer;
