//! An account that changes between all steps of its moves ends like a twin that never moved.

use securanet_model::{
    Flags, MailboxId, MailboxName, SystemFlags, Uid,
    account::{FlagChange, UidSet},
    contacts::{BookCommand, Card, CardTag, Condition, Owner, Photo},
    deleted::DeletedCommand,
};

use super::*;
use crate::harness::Noise;

/// A random change, for any epoch.
fn change(seed: u64, epoch: u32) -> Command {
    let mut noise = Noise(seed);
    let mut below = |bound: usize| noise.below(bound) as u32;
    let mailbox = MailboxId::new(if below(2) == 0 { 1 } else { 1 + below(9) });
    let to = MailboxId::new(1 + below(9));
    let first = 1 + below(12);
    let uids = UidSet::from_ranges([(Uid::new(first), Uid::new(first + below(3)))]);
    let name = MailboxName::parse(["work", "Archive", "a/b", "Trash"][below(4) as usize]).unwrap();
    let in_book = |command| Command::Contacts(Owner::Account(ann(epoch)), "club".to_owned(), command);
    let card_name = format!("card{}", below(2));
    let command = match below(14) {
        0 => AccountCommand::CreateMailbox { name, special_use: None },
        1 => AccountCommand::DeleteMailbox { name },
        2 => AccountCommand::RenameMailbox { from: name, to: MailboxName::parse("work").unwrap() },
        3 => AccountCommand::Copy { mailbox, uids, to },
        4 => AccountCommand::Move { mailbox, uids, to },
        5 => AccountCommand::Expunge { mailbox, uids, deleted_only: false },
        6 => {
            let flags = Flags::new(SystemFlags::SEEN, []);
            AccountCommand::StoreFlags { mailbox, uids, change: FlagChange::Add, flags, unchanged_since: None }
        }
        7 => return in_book(BookCommand::Put { is_new: true, title: None, description: None }),
        8 => {
            let photo = Some(Photo { offset: 1, size_bytes: 200, content: frozen::message() });
            let tag = CardTag([below(200) as u8; 16]);
            let card = Card { uid: card_name.clone(), tag, text: "card".to_owned(), photo, domain: None };
            return in_book(BookCommand::PutCard(card_name, Box::new(card), Condition::None));
        }
        9 => return in_book(BookCommand::DeleteCard(card_name, Condition::None)),
        _ => return deliver(epoch, below(200) as u8),
    };
    Command::Account(ann(epoch), command)
}

fn change_both(noise: &mut Noise, group: &mut Group, epoch: u32, twin: &mut Group) {
    for _ in 0..noise.below(3) {
        let seed = noise.next();
        assert_eq!(group.run(change(seed, epoch)), twin.run(change(seed, 0)));
    }
}

#[test]
fn account_that_moves_there_and_back_equals_its_twin() {
    for seed in 1..=20_u64 {
        let mut noise = Noise(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let mut world = World::new();
        let mut twin = World::new().source;
        if seed.is_multiple_of(2) {
            for group in [&mut world.source, &mut world.target, &mut twin] {
                group.run(Command::Deleted(DeletedCommand::Start));
            }
        }
        for epoch in 0..2 {
            (0..15).for_each(|_| change_both(&mut noise, &mut world.source, epoch, &mut twin));
            let transfer = world.begin();
            for round in 0..30 {
                change_both(&mut noise, &mut world.source, epoch, &mut twin);
                world.import(transfer, 50 + noise.below(1500) as u32);
                if round == 20 {
                    world.in_source(transfer, SourceStep::Freeze);
                    world.in_source(transfer, SourceStep::Thaw);
                }
            }
            let released = world.release(transfer);
            world.activate(&released, false);
            change_both(&mut noise, &mut world.target, epoch + 1, &mut twin);
            world.announce(transfer);
            assert_eq!(account_rows(&world.target), account_rows(&twin), "seed {seed}, epoch {epoch}");
            assert_eq!(world.in_source(transfer, SourceStep::Delete), MoveReply::Done);
            assert!(account_rows(&world.source).iter().all(|(key, _)| key[0] == Table::Retained as u8), "seed {seed}");
            world.turn_round();
        }
        assert_eq!(world.source.replayed().rows(), world.source.rows(), "seed {seed}");
    }
}
