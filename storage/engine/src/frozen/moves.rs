//! Stored format of the steps and rows of a move.

use securanet_model::{
    AccountId, Command, DomainId, Epoch, GroupId, TenantId,
    account::AccountCommand,
    content::BlobRef,
    directory::Quota,
    moves::{
        Cursor, DirectoryStep, MoveCommand, Page, Position, Progress, SourceStep, TargetStep, Ticket, Transfer, Waiting,
    },
    record,
};

use super::{account, directory, hex, message};
use crate::{
    harness::{Group, START},
    keys::{SPACE_BYTES, Table},
};

const TICKET: Ticket = Ticket { id: 5, account: AccountId::new(1), source: GroupId::new(1), target: GroupId::new(2) };
const TRANSFER: Transfer = Transfer { ticket: TICKET, epoch: Epoch::new(1), attempt: START.get() };
/// [`START`], which is also the number of the attempt.
const TIME: &str = "80d095ffbc31";

fn rows_after(group: &mut Group, commands: Vec<MoveCommand>) -> Vec<String> {
    for command in commands {
        let reply = group.run(Command::Move(command));
        assert!(!reply.is_refusal(), "{reply:?}");
    }
    let rows = group.rows().into_iter().filter(|(key, _)| key[SPACE_BYTES] == Table::Move as u8);
    rows.map(|(key, value)| format!("{} {}", hex(&key[SPACE_BYTES + 1..]), hex(&value).replace(TIME, "T"))).collect()
}

#[test]
fn format_of_steps_is_unchanged() {
    let page = Page {
        sequence: 1,
        version: 2,
        next: Cursor::Rows(vec![3]),
        cleared: vec![(vec![4], vec![5])],
        rows: vec![(vec![6], Some(vec![7])), (vec![8], None)],
        blobs: vec![BlobRef { size_bytes: 9, ..message().blobs[0] }],
    };
    let progress = Progress { copied_bytes: 1, copied_messages: 2, messages: 3, waiting: Some(Waiting::Backup) };
    let position = Position { cursor: Cursor::Notes(4), ..Position::default() };
    let steps = [
        (MoveCommand::Directory(DirectoryStep::Report(TICKET, progress)), "0002050101020102030109"),
        (MoveCommand::Directory(DirectoryStep::Finish(TICKET)), "000405010102"),
        (MoveCommand::Source(TRANSFER, SourceStep::Release(position)), "010501010201T0200010400000000"),
        (MoveCommand::Source(TRANSFER, SourceStep::Delete), "010501010201T06"),
        (
            MoveCommand::Target(TRANSFER, TargetStep::Import(Box::new(page))),
            "020501010201T01010200010301010401050201060101070108000107B09",
        ),
        (
            MoveCommand::Target(TRANSFER, TargetStep::Activate { head: vec![7], notes: 8, is_repeated: true }),
            "020501010201T0201070801",
        ),
        (MoveCommand::Supersede(TICKET, Epoch::new(3)), "070501010203"),
        (MoveCommand::Trust, "08"),
    ];
    for (step, frozen) in steps {
        let frozen = frozen.replace('T', TIME).replace('B', &"08".repeat(32));
        assert_eq!(hex(&record::encode(&Command::Move(step))), format!("010b{frozen}"));
    }
}

#[test]
fn format_of_source_and_target_is_unchanged() {
    let mut source = Group::new(1);
    let provision =
        AccountCommand::Provision { tenant: TenantId::new(7), domain: DomainId::new(1), quota: Quota::default() };
    source.run(Command::Account(account(1), provision));
    let frozen =
        rows_after(&mut source, vec![MoveCommand::Begin(TICKET), MoveCommand::Source(TRANSFER, SourceStep::Freeze)]);
    assert_eq!(frozen, ["00 0100T0101", "010000000000000001 01010501010201T01T00000000000000", "020000000000000001 "]);
    let opened = rows_after(&mut Group::new(2), vec![MoveCommand::Target(TRANSFER, TargetStep::Open)]);
    assert_eq!(opened, ["00 01000000", "010000000000000001 010000010501010201T000000000000000000"]);
}

#[test]
fn format_of_the_directory_is_unchanged() {
    let mut group = Group::new(0);
    directory().into_iter().take(3).for_each(|command| drop(group.run(command)));
    let source = crate::directory::moves::location(&group.view(), AccountId::new(1)).unwrap().unwrap().group.get();
    let target = 3 - source;
    let request = DirectoryStep::Request { accounts: vec![AccountId::new(1)], target: GroupId::new(target) };
    let frozen = [
        "10 010101".to_owned(),
        format!("110000000000000001 0101010{source}0{target}T0000000000T"),
        "120000000000000001 0101".to_owned(),
        format!("130000000{source}0000000000000001 "),
    ];
    assert_eq!(rows_after(&mut group, vec![MoveCommand::Directory(request)]), frozen);
}
