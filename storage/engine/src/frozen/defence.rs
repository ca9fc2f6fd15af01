//! Stored format of the quarantine, records, training jobs, counters, bans, restrictions, DMARC reports and changes.

use securanet_model::{
    AccountId, AppPasswordId, Command, DomainId, MailboxId, TenantId,
    account::{AccountCommand, UidSet},
    changes::APP_PASSWORDS_POLICY,
    contacts::{BookCommand, DETAILS_BOOK, Owner},
    delivery::{Deliver, QuotaRule},
    directory::{DirectoryCommand, Quota},
    dmarc_report::{Disposition, DmarcCounts, DmarcRow},
    level::Level,
    outbound::OutboundCommand,
    policy::Scope,
    protection::*,
    screening::*,
    tls_report::day_of,
};

use super::{account, address, check, directory, domain, message, to};
use crate::{harness::START, screening::tests::quarantine};

#[test]
fn format_of_screening_is_unchanged() {
    let provision =
        AccountCommand::Provision { tenant: TenantId::new(7), domain: DomainId::new(1), quota: Quota::default() };
    let junk = securanet_model::delivery::DeliverTo { folder: Some(JUNK_FOLDER.to_owned()), ..to(1) };
    let copy = AccountCommand::Copy { mailbox: JUNK, uids: UidSet::all(), to: MailboxId::new(1) };
    let ScreeningCommand::Quarantine(first) = quarantine(1, 300) else { unreachable!() };
    let first = [
        Command::RaiseLevel(Level::SIXTH),
        Command::Account(account(1), provision),
        Command::Deliver(Deliver { key: None, message: message(), to: vec![junk], quota: QuotaRule::Admitted }),
        Command::Account(account(1), copy),
        Command::Outbound(OutboundCommand::HoldSender(AccountId::new(1), true)),
        Command::Screening(ScreeningCommand::Record(vec![first.0.record])),
    ];
    let last = [
        quarantine(1, 300),
        quarantine(2, 300),
        ScreeningCommand::Announce(AccountId::new(1), START, None),
        ScreeningCommand::Release(2),
        ScreeningCommand::TakeTraining,
    ];
    check(1, first.into_iter().chain(last.map(Command::Screening)).collect(), include_str!("screening.txt"));
}

/// The Junk mailbox of a new account.
pub(crate) const JUNK: MailboxId = MailboxId::new(4);

#[test]
fn format_of_protection_is_unchanged() {
    let (ann, network) = (AccountId::new(1), "192.0.2.0/24".parse().unwrap());
    let counts =
        vec![(Counter::Sent(ann, Activity::Spam), 2), (Counter::Failures(ann), 3), (Counter::Gateway(domain()), 1)];
    let batch = Batch {
        id: [5; 16],
        counts,
        bans: vec![(network, "guessing".to_owned())],
        used: vec![(ann, AppPasswordId::new(1))],
    };
    let row = DmarcRow {
        source: [192, 0, 2, 1].into(),
        author: "a.example".to_owned(),
        spf: ("a.example".to_owned(), "pass".to_owned()),
        dkim: vec![("a.example".to_owned(), "s".to_owned(), "fail".to_owned())],
        is_spf_aligned: true,
        is_dkim_aligned: false,
        requested: Disposition::Reject,
        disposition: Disposition::Quarantine,
    };
    let report =
        DmarcCounts { day: day_of(START), domain: domain(), record: "v=DMARC1".to_owned(), rows: vec![(row, 2)] };
    let commands = [
        ProtectionCommand::Count(batch),
        ProtectionCommand::Ban("2001:db8::/64".parse().unwrap(), Some(60), "scanner".to_owned()),
        ProtectionCommand::Unban(network),
        ProtectionCommand::Suspect(ann, Measure::Hold, "spam".to_owned()),
        ProtectionCommand::Secure(AccountId::new(2)),
        ProtectionCommand::Unsubscribe { list: address("all@a.example"), member: address("x@a.example") },
        ProtectionCommand::CountDmarc([6; 16], vec![report]),
    ];
    let commands = commands.map(|command| Command::Directory(DirectoryCommand::from(command)));
    let commands = [Command::RaiseLevel(Level::SIXTH)].into_iter().chain(directory()).chain(commands);
    check(0, commands.collect(), include_str!("protection.txt"));
}

#[test]
fn format_of_held_forwarding_is_unchanged() {
    let hold = |id, text, is_held| {
        Command::Outbound(OutboundCommand::HoldForwarding(AccountId::new(id), address(text), is_held))
    };
    let commands = vec![
        Command::RaiseLevel(Level::SEVENTH),
        hold(1, "ann@a.example", true),
        hold(2, "bob@a.example", true),
        hold(2, "renamed@a.example", false),
    ];
    check(1, commands, include_str!("held_forwarding.txt"));
}

#[test]
fn format_of_changes_is_unchanged() {
    let forbid = DirectoryCommand::SetPolicy {
        key: APP_PASSWORDS_POLICY.to_owned(),
        scope: Scope::Cluster,
        value: Some("false".to_owned()),
    };
    let details = BookCommand::Put { is_new: true, title: None, description: None };
    let last = [
        Command::Directory(forbid),
        Command::Directory(DirectoryCommand::DeleteAccount { account: AccountId::new(2) }),
        Command::Contacts(Owner::Company, DETAILS_BOOK.to_owned(), details),
    ];
    let commands = [Command::RaiseLevel(Level::SEVENTH)].into_iter().chain(directory()).chain(last);
    check(0, commands.collect(), include_str!("changes.txt"));
}
