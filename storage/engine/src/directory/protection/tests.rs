//! Tests of shared counters and bans.

use std::net::Ipv4Addr;

use securanet_model::{
    AccountId, Command,
    level::Level,
    protection::{BANS_MAX, Batch, Counter},
    sending::Network,
};

use super::*;
use crate::harness::Group;

fn start() -> Group {
    let mut group = Group::new(0);
    group.run(Command::RaiseLevel(Level::SIXTH));
    let initialise =
        DirectoryCommand::Initialise { cluster: [1; 16], content_key: [2; 32], login_key: [3; 32], shards: 2 };
    group.run(Command::Directory(initialise));
    group
}

fn run(group: &mut Group, command: ProtectionCommand) {
    group.run(Command::Directory(command.into()));
}

fn batch(id: u32, counts: Vec<(Counter, u32)>, banned: impl IntoIterator<Item = u32>) -> ProtectionCommand {
    let ban = |bits| (Network::around(Ipv4Addr::from_bits(bits).into(), (32, 64)), String::new());
    let bans = banned.into_iter().map(ban).collect();
    ProtectionCommand::Count(Batch { id: u128::from(id).to_be_bytes(), counts, bans, used: Vec::new() })
}

#[test]
fn repeated_batch_counts_once_and_notifies_no_watcher() {
    let (mut group, counter) = (start(), Counter::Failures(AccountId::new(1)));
    group.touched.clear();
    [1, 1, 2].into_iter().for_each(|id| run(&mut group, batch(id, vec![(counter.clone(), 3)], [])));
    let read = changes(&group.view(), Cursor::default()).unwrap();
    let sums = [0, 24 * 3_600_000].map(|later| read.counters[0].1.sum(counter.slot(group.clock.plus_millis(later))));
    assert_eq!((sums, group.touched.len()), ([6, 0], 0));
    assert!(changes(&group.view(), read.cursor).unwrap().counters.is_empty());
}

#[test]
fn each_further_ban_is_longer_up_to_thirty_days() {
    let mut group = start();
    let hours = [1, 2, 3, 4, 5, 6, 7].map(|id| {
        run(&mut group, batch(id, Vec::new(), [0xc000_0201]));
        let ban = changes(&group.view(), Cursor::default()).unwrap().bans.remove(0);
        group.clock = ban.until;
        ban.until.millis_since(ban.since) / 3_600_000
    });
    assert_eq!(hours, [1, 4, 16, 64, 256, 720, 720]);
}

#[test]
fn bans_above_the_limit_are_merged_into_networks() {
    let (mut group, first) = (start(), 0x0b00_0000);
    for start in (0..u32::try_from(BANS_MAX).unwrap()).step_by(ROWS_MAX) {
        run(&mut group, batch(start, Vec::new(), (first + start..).take(ROWS_MAX)));
    }
    run(&mut group, batch(1, Vec::new(), [first + 100_000]));
    let is_active = |network: &str| bans::is_active(&group.view(), group.clock, network.parse().unwrap()).unwrap();
    assert_eq!(["11.1.134.0/24", "11.1.134.1/32", "11.0.0.0/32"].map(is_active), [true, false, true]);
}
