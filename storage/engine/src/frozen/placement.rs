//! Stored format of placements, shards and the rules of sources.

use securanet_model::{
    Command, GroupId, ReplicaId,
    directory::DirectoryCommand,
    level::Level,
    nodes::{JoinToken, NodeFacts},
    outbound::WorkerId,
    placement::{Placement, PlacementCommand as P, ReplicaState, ShardState},
    record,
    source::{EntryId, Exchange, SourceCommand, SourceKind, SyncChange},
};

use super::source::source;
use crate::{
    harness::{Group, START},
    keys::{SPACE_BYTES, Table},
};

fn name<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> T {
    text.parse().unwrap()
}

fn placement() -> Placement {
    Placement {
        name: name("e"),
        sites: vec![name("a"), name("b"), name("c")],
        voters: 3,
        copies: Vec::new(),
        is_restricted: true,
    }
}

/// Three stores, a placement with a shard that is being founded, a rule, and the name of an entry.
pub(crate) fn commands() -> Vec<Command> {
    let facts = |text| NodeFacts {
        name: name(text),
        site: name(text),
        store: true,
        gateway: true,
        address: Some("h:1".to_owned()),
    };
    let mut commands = vec![
        DirectoryCommand::Initialise { cluster: [1; 16], content_key: [2; 32], login_key: [3; 32], shards: 1 },
        DirectoryCommand::FoundCluster(facts("a")),
    ];
    for (secret, store) in [(1, "b"), (2, "c")] {
        let token = JoinToken { digest: [secret; 32], expires: START.plus_millis(60_000), replaces: None };
        commands.push(DirectoryCommand::PutJoinToken(token));
        commands.push(DirectoryCommand::Join { token: [secret; 32], key: [secret; 32], facts: facts(store) });
    }
    let locate = SyncChange::Locate(EntryId::new(b"i").unwrap(), Some("CN=n".to_owned()));
    let of_source = [
        source("s", SourceKind::Ldap, Exchange::default()),
        SourceCommand::RequestSync { source: name("s"), allow_removals: false },
        SourceCommand::TakeLease(name("s"), WorkerId([9; 16])),
        SourceCommand::Sync(name("s"), WorkerId([9; 16]), Box::new(locate)),
    ];
    commands.extend(of_source.map(DirectoryCommand::from));
    let of_layout = [
        P::Start,
        P::Add(placement()),
        P::AddShard { version: 2, placement: name("e"), node: name("a") },
        P::SetSourceRule { source: name("s"), under: "OU=E".to_owned(), placement: Some(name("e")) },
    ];
    commands.extend(of_layout.map(DirectoryCommand::Placement));
    [Command::RaiseLevel(Level::SEVENTH)].into_iter().chain(commands.into_iter().map(Command::Directory)).collect()
}

#[test]
fn placement_rows_keep_their_format() {
    let mut group = Group::new(0);
    for command in commands() {
        let reply = group.run(command.clone());
        assert!(!reply.is_refusal(), "{command:?}: {reply:?}");
    }
    let frozen: [(&[u8], &[u8]); 8] = [
        (b"\x00", b"\x01\x04\x01\x01a"),
        (b"\x01default", b"\x01\x07default\x00\x03\x00\x00"),
        (b"\x01e", b"\x01\x01e\x03\x01a\x01b\x01c\x03\x00\x01"),
        (b"\x02\x00\x00\x00\x01", b"\x01\x01\x07default\x01\x01b\x01\x00"),
        (b"\x02\x00\x00\x00\x02", b"\x01\x02\x01e\x01\x01a\x00\x01\x01\x82\x80\x80\x80\x80\x20\x01a\x01\x01\x00"),
        (b"\x03default", b"\x01\x01\x01\x01\x01b\x01"),
        (b"\x04s\x00ou=e", b"\x01\x01s\x04OU=E\x01e"),
        (b"\x05s\x00i", b"\x01\x04CN=n"),
    ];
    let rows = group.replayed().rows();
    let rows = rows.iter().filter(|(key, _)| key[SPACE_BYTES] == Table::Placement as u8);
    let rows: Vec<(&[u8], &[u8])> = rows.map(|(key, value)| (&key[SPACE_BYTES + 1..], value.as_slice())).collect();
    assert_eq!(rows, frozen);
}

#[test]
fn placement_commands_keep_their_format_and_need_their_level() {
    let group = GroupId::new(2);
    let replica = ReplicaId::new(7);
    let frozen: [(P, &[u8]); 11] = [
        (P::Start, b"\x00"),
        (P::Add(placement()), b"\x01\x01e\x03\x01a\x01b\x01c\x03\x00\x01"),
        (P::Set(placement()), b"\x02\x01e\x03\x01a\x01b\x01c\x03\x00\x01"),
        (P::SetSourceRule { source: name("s"), under: "o=e".to_owned(), placement: None }, b"\x03\x01s\x03o=e\x00"),
        (P::AddShard { version: 9, placement: name("e"), node: name("a") }, b"\x04\x09\x01e\x01a"),
        (P::AddReplica { version: 9, group, node: name("a"), is_voter: true }, b"\x05\x09\x02\x01a\x01"),
        (P::SetVoter { version: 9, group, replica, is_voter: false }, b"\x06\x09\x02\x07\x00"),
        (P::Advance { group, replica, state: ReplicaState::Removed }, b"\x07\x02\x07\x04"),
        (P::Forget { group, replica }, b"\x08\x02\x07"),
        (P::SetShardState { group, state: ShardState::Full }, b"\x09\x02\x02"),
        (P::Register { group, placement: name("e"), node: name("a"), replica }, b"\x0a\x02\x01e\x01a\x07"),
    ];
    for (command, bytes) in frozen {
        assert_eq!(&record::encode(&command)[1..], bytes, "{command:?}");
        assert_eq!(Command::Directory(DirectoryCommand::Placement(command)).level(), Level::SEVENTH);
    }
}
