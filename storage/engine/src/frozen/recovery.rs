//! Stored format of a recovery whose counters jump by the clock.

use securanet_model::{AccountId, Command, UnixMillis, level::Level, request::Recover};

use super::{check, directory, sent};
use crate::harness::START;

/// The commands of a log that ends with the recovery of a copy that is an hour old.
fn recovered(before: Vec<Command>, parts: Vec<Recover>) -> Vec<Command> {
    let copied = UnixMillis::new(START.get() - 3_600_000);
    let recovery = parts.into_iter().map(|part| Command::RecoverByClock(copied, part));
    [Command::RaiseLevel(Level::SEVENTH)].into_iter().chain(before).chain(recovery).collect()
}

#[test]
fn format_of_a_recovered_directory_is_unchanged() {
    let commands = recovered(directory().into_iter().take(3).collect(), vec![Recover::Directory { lost: Vec::new() }]);
    check(0, commands, include_str!("recovered_directory.txt"));
}

#[test]
fn format_of_a_recovered_shard_is_unchanged() {
    let accounts = Recover::Accounts { first: AccountId::new(0), last: AccountId::new(u64::MAX) };
    let commands = recovered(sent().into_iter().take(2).collect(), vec![Recover::Queues { shards: 2 }, accounts]);
    check(1, commands, include_str!("recovered_shard.txt"));
}
