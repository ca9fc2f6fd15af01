//! Stored format of deleted mail and removed accounts.

use securanet_model::{
    AccountId, Command, EmailId, MailboxId, MailboxName,
    account::{AccountCommand, UidSet},
    deleted::{DeletedCommand, KEEP},
    directory::DirectoryCommand,
    level::Level,
    policy::Scope,
};

use super::{account, address, check, directory, forwarding, sending, sent, written};
use crate::harness::{Group, START};

/// Like [`check`]; a difference prints all that this release writes.
fn check_started(group: u32, before: Vec<Command>, after: Vec<Command>, frozen: &str) {
    let start = [Command::RaiseLevel(Level::SEVENTH), Command::Deleted(DeletedCommand::Start)];
    let commands: Vec<Command> = before.into_iter().chain(start).chain(after).collect();
    let mut today = Group::new(group);
    commands.iter().for_each(|command| drop(today.run(command.clone())));
    assert!(written(&today) == frozen, "this release writes:\n{}", written(&today));
    check(group, commands, frozen);
}

fn delete(id: u64) -> Command {
    Command::Directory(DirectoryCommand::DeleteAccount { account: AccountId::new(id) })
}

#[test]
fn format_of_deleted_mail_is_unchanged() {
    let sent_mailbox = MailboxId::new(5);
    let expunge = AccountCommand::Expunge { mailbox: sent_mailbox, uids: UidSet::all(), deleted_only: false };
    let into = Some(MailboxName::parse("Recovered").unwrap());
    let after = vec![
        Command::Account(account(1), expunge),
        Command::Deleted(DeletedCommand::Recover { account: account(1), emails: vec![EmailId::new(1)], into }),
        Command::Deleted(DeletedCommand::Purge { account: account(1).id, emails: vec![(EmailId::new(1), START)] }),
        Command::Account(account(1), AccountCommand::Remove),
        Command::Deleted(DeletedCommand::PurgeAccount(AccountId::new(2))),
    ];
    check_started(1, sent(), after, include_str!("deleted_mail.txt"));
}

#[test]
fn format_of_removed_accounts_is_unchanged() {
    let [ann, bob] = [1, 2].map(AccountId::new);
    let keep =
        DirectoryCommand::SetPolicy { key: KEEP.to_owned(), scope: Scope::Account(ann), value: Some("2d".to_owned()) };
    let grants = sending().into_iter().skip(4).take(2);
    let forward = forwarding().into_iter().skip(4).take(1);
    let last = [
        Command::Directory(keep),
        delete(2),
        Command::Deleted(DeletedCommand::RecoverAccount { account: bob, address: Some(address("bo@a.example")) }),
        Command::Deleted(DeletedCommand::FinishRecovery(bob)),
        delete(1),
        delete(2),
        Command::Deleted(DeletedCommand::ClaimAccount { account: bob, removed: START }),
        Command::Deleted(DeletedCommand::ForgetAccount(bob)),
    ];
    check_started(0, directory(), grants.chain(forward).chain(last).collect(), include_str!("removed_accounts.txt"));
}
