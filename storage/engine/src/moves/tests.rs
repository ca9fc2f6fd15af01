//! A directory and two shards, and the steps of a move as a mover sends them.

mod recovery;
mod requests;
mod steps;
mod twin;

use securanet_kv::Row;
use securanet_model::{
    AccountId, Address, BlobId, Command, DomainId, DomainName, Epoch, GroupId, KeyedHash, Query, Reply, TenantId,
    account::{AccountCommand, AccountRef},
    content::{BlobRef, NewMessage},
    delivery::{Deliver, DeliverTo, QuotaRule},
    directory::{DirectoryCommand, DirectoryReply, Quota},
    level::Level,
    moves::{
        DirectoryStep, MoveCommand, MoveReply, Outgoing, Page, Position, SourceStep, TargetStep, Ticket, Transfer,
    },
    queries::{self, TypedQuery},
};

use crate::{
    frozen,
    harness::Group,
    keys::{SPACE_BYTES, Table},
};

const ANN: AccountId = AccountId::new(1);

fn ann(epoch: u32) -> AccountRef {
    AccountRef { id: ANN, epoch: Epoch::new(epoch) }
}

fn provision(epoch: u32) -> Command {
    let provision =
        AccountCommand::Provision { tenant: TenantId::new(7), domain: DomainId::new(1), quota: Quota::default() };
    Command::Account(ann(epoch), provision)
}

fn blob(number: u8) -> BlobId {
    BlobId { tenant: TenantId::new(7), hash: [number; 32] }
}

/// The number decides the blob and the duplicate key.
fn delivery(epoch: u32, number: u8) -> Deliver {
    let message = NewMessage { blobs: vec![BlobRef { id: blob(number), size_bytes: 200 }], ..frozen::message() };
    let to = DeliverTo { account: ann(epoch), duplicate_key: Some(KeyedHash([number; 16])), ..frozen::to(1) };
    Deliver { key: None, message, to: vec![to], quota: QuotaRule::Admitted }
}

fn deliver(epoch: u32, number: u8) -> Command {
    Command::Deliver(delivery(epoch, number))
}

fn shard(number: u32) -> Group {
    let mut shard = Group::new(number);
    shard.run(Command::RaiseLevel(Level::MOVES));
    shard
}

fn run(group: &mut Group, command: MoveCommand) -> MoveReply {
    match group.run(Command::Move(command)) {
        Reply::Move(reply) => reply,
        other => panic!("{other:?}"),
    }
}

fn ask<T>(group: &Group, query: TypedQuery<Query, T>) -> T {
    (query.unpack)(group.query(&query.query)).unwrap()
}

fn outgoing(reply: MoveReply) -> Outgoing {
    match reply {
        MoveReply::Outgoing(outgoing) => *outgoing,
        other => panic!("{other:?}"),
    }
}

fn position(reply: MoveReply) -> Position {
    match reply {
        MoveReply::Position(position) => position,
        other => panic!("{other:?}"),
    }
}

/// The rows of accounts, of their references and of their totals, without space and with epoch 0.
fn account_rows(group: &Group) -> Vec<Row> {
    let tables = Table::BlobReachability as u8..=Table::RetiredAccount as u8;
    let rows = group.rows().into_iter().map(|(key, value)| (key[SPACE_BYTES..].to_vec(), value));
    let mut rows: Vec<Row> =
        rows.filter(|(key, _)| tables.contains(&key[0]) && key[0] != Table::AccountsGroup as u8).collect();
    for (_, value) in rows.iter_mut().filter(|(key, _)| key[0] == Table::AccountState as u8) {
        value[1] = 0;
    }
    rows
}

/// Ann has three messages in the source.
struct World {
    directory: Group,
    source: Group,
    target: Group,
}

impl World {
    fn new() -> Self {
        let mut directory = shard(0);
        let mut change = |command| directory.run(Command::Directory(command));
        change(DirectoryCommand::Initialise { cluster: [1; 16], content_key: [2; 32], login_key: [3; 32], shards: 2 });
        change(DirectoryCommand::CreateDomain {
            tenant: TenantId::new(7),
            name: DomainName::parse("a.example").unwrap(),
        });
        let created = change(DirectoryCommand::CreateAccount {
            address: Address::parse("ann@a.example").unwrap(),
            display_name: String::new(),
            password: None,
            quota: Quota::default(),
        });
        let Reply::Directory(DirectoryReply::Account(account)) = created else { panic!("{created:?}") };
        let mut source = shard(account.group.get());
        for command in [provision(0), deliver(0, 1), deliver(0, 2), deliver(0, 3)] {
            assert!(!source.run(command).is_refusal());
        }
        Self { directory, source, target: shard(3 - account.group.get()) }
    }

    fn in_directory(&mut self, step: DirectoryStep) -> MoveReply {
        run(&mut self.directory, MoveCommand::Directory(step))
    }

    fn in_source(&mut self, transfer: Transfer, step: SourceStep) -> MoveReply {
        run(&mut self.source, MoveCommand::Source(transfer, step))
    }

    fn in_target(&mut self, transfer: Transfer, step: TargetStep) -> MoveReply {
        run(&mut self.target, MoveCommand::Target(transfer, step))
    }

    fn request(&mut self) -> Ticket {
        let target: GroupId = self.target.space.group;
        let reply = self.in_directory(DirectoryStep::Request { accounts: vec![ANN], target });
        let MoveReply::Requested(ids) = reply else { panic!("{reply:?}") };
        Ticket { id: ids[0].unwrap(), account: ANN, source: self.source.space.group, target }
    }

    fn begin(&mut self) -> Transfer {
        let ticket = self.request();
        outgoing(run(&mut self.source, MoveCommand::Begin(ticket))).transfer
    }

    fn open(&mut self, transfer: Transfer) -> Position {
        position(self.in_target(transfer, TargetStep::Open))
    }

    fn page(&self, transfer: Transfer, position: Position, bytes_max: u32) -> Box<Page> {
        ask(&self.source, queries::move_page(transfer, position, bytes_max, 1000)).unwrap()
    }

    /// Imports one page; returns whether it was the last.
    fn import(&mut self, transfer: Transfer, bytes_max: u32) -> bool {
        let position = self.open(transfer);
        let page = self.page(transfer, position, bytes_max);
        assert!(page.size_bytes() <= bytes_max as usize || page.rows.len() + page.cleared.len() == 1);
        let is_last = page.is_last();
        assert!(matches!(self.in_target(transfer, TargetStep::Import(page)), MoveReply::Position(_)));
        is_last
    }

    fn copy(&mut self, transfer: Transfer) -> Position {
        while !self.import(transfer, 1000) {}
        self.open(transfer)
    }

    fn release(&mut self, transfer: Transfer) -> Outgoing {
        outgoing(self.in_source(transfer, SourceStep::Freeze));
        let position = self.copy(transfer);
        outgoing(self.in_source(transfer, SourceStep::Release(position)))
    }

    fn activate(&mut self, released: &Outgoing, is_repeated: bool) {
        let step = TargetStep::Activate { head: released.head.clone().unwrap(), notes: released.notes, is_repeated };
        assert_eq!(self.in_target(released.transfer, step), MoveReply::Arrived);
    }

    fn announce(&mut self, transfer: Transfer) {
        assert_eq!(self.in_directory(DirectoryStep::Update(transfer.ticket, transfer.epoch)), MoveReply::Done);
        outgoing(self.in_source(transfer, SourceStep::Confirm(1)));
    }

    /// A whole move, up to the retention.
    fn move_ann(&mut self) -> Outgoing {
        let transfer = self.begin();
        let released = self.release(transfer);
        self.activate(&released, false);
        self.announce(transfer);
        released
    }

    fn turn_round(&mut self) {
        std::mem::swap(&mut self.source, &mut self.target);
    }
}
