//! Tests of the limits and times of the quarantine and of training jobs.

use securanet_model::{
    AccountId, Command, EmailId, Epoch, GroupId, Reply, ReversePath,
    account::AccountRef,
    delivery::{FanOut, FanOutTarget},
    level::Level,
    outbound::Acceptance,
    screening::*,
};

use super::*;
use crate::{
    frozen::{message, to},
    harness::{Group, START},
};

const DAY: u64 = 86_400_000;

/// Quarantines a message for the accounts 1 and 2.
pub(crate) fn quarantine(id: u64, size_bytes: u64) -> ScreeningCommand {
    let [check, result, policy, recipient] = ["virus", "malware", "filter.malware", "ann@a.example"].map(str::to_owned);
    let record = Record {
        trace_id: "ab".to_owned(),
        message_id: Some("1@a.example".to_owned()),
        at: START,
        sender: ReversePath::Null,
        client: [192, 0, 2, 1].into(),
        decisions: vec![Decision {
            action: Action::Quarantine,
            check,
            result,
            policy,
            recipients: vec![recipient],
            count: 1,
        }],
    };
    let targets = vec![FanOutTarget { group: GroupId::new(2), to: vec![to(1), to(2)] }];
    let fan_out = vec![FanOut { message: message(), sender: ReversePath::Null, targets }];
    let copies =
        Copies { acceptances: vec![Acceptance { fan_out, outbound: Vec::new() }], fields: "A: b\r\n".to_owned() };
    let message = Quarantined { id, record, author: "s@a.example".to_owned(), subject: "S".to_owned(), size_bytes };
    ScreeningCommand::Quarantine(Box::new((message, copies)))
}

fn start() -> Group {
    let mut group = Group::new(1);
    group.run(Command::RaiseLevel(Level::SIXTH));
    group
}

fn run(group: &mut Group, command: ScreeningCommand) -> ScreeningReply {
    match group.run(Command::Screening(command)) {
        Reply::Screening(reply) => reply,
        other => panic!("{other:?}"),
    }
}

/// The messages of each due notice, and the size of the quarantine.
fn due(group: &Group) -> (Vec<usize>, u64) {
    match answer(&group.view(), &ScreeningQuery::Due(group.clock)).unwrap() {
        ScreeningAnswer::Due { notices, size_bytes, .. } => {
            (notices.iter().map(|one| one.messages.len()).collect(), size_bytes)
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn full_quarantine_refuses_until_messages_expire() {
    let mut group = start();
    assert_eq!(run(&mut group, quarantine(1, QUARANTINE_BYTES_MAX)), ScreeningReply::Done);
    assert_eq!(run(&mut group, quarantine(1, QUARANTINE_BYTES_MAX)), ScreeningReply::Done, "a duplicate");
    for (days, expected) in [(29, ScreeningReply::Full), (31, ScreeningReply::Done)] {
        group.clock = START.plus_millis(days * DAY);
        run(&mut group, ScreeningCommand::Expire);
        assert_eq!(run(&mut group, quarantine(2, 20_000)), expected);
    }
    assert_eq!(due(&group), (vec![1, 1], 20_000));
    assert_eq!(run(&mut group, ScreeningCommand::Release(1)), ScreeningReply::NotFound);
    assert!(matches!(run(&mut group, ScreeningCommand::Release(2)), ScreeningReply::Released { accounts: 2, .. }));
    assert_eq!(due(&group), (vec![], 0));
}

#[test]
fn recipient_gets_one_notice_a_day() {
    let (mut group, announce) = (start(), || ScreeningCommand::Announce(AccountId::new(1), START, None));
    run(&mut group, quarantine(1, 1));
    assert_eq!(run(&mut group, announce()), ScreeningReply::Done);
    run(&mut group, quarantine(2, 1));
    assert_eq!(due(&group).0, [2], "only for the other account");
    assert_eq!(run(&mut group, announce()), ScreeningReply::NotFound);
    group.clock = group.clock.plus_millis(DAY);
    assert_eq!(due(&group).0, [1, 2]);
}

#[test]
fn account_has_200_training_jobs_a_day_and_unsettled_ones_return() {
    use securanet_model::{
        DomainId, MailboxId, TenantId,
        account::{AccountCommand, AppendMessage, UidSet},
    };
    let (mut group, account) = (start(), AccountRef { id: AccountId::new(1), epoch: Epoch::new(0) });
    let (inbox, append) = (MailboxId::new(1), AppendMessage { message: message(), flags: Default::default() });
    let provision =
        AccountCommand::Provision { tenant: TenantId::new(7), domain: DomainId::new(1), quota: Default::default() };
    let appends = vec![AccountCommand::Append { mailbox: inbox, messages: vec![append] }; 201];
    let copy = AccountCommand::Copy { mailbox: inbox, uids: UidSet::all(), to: crate::frozen::defence::JUNK };
    for command in [provision].into_iter().chain(appends).chain([copy]) {
        group.run(Command::Account(account, command));
    }
    let take_all = |group: &mut Group| {
        let mut jobs = Vec::new();
        while let ScreeningReply::Taken(more) = run(group, ScreeningCommand::TakeTraining)
            && !more.is_empty()
        {
            jobs.extend(more);
        }
        jobs
    };
    let jobs = take_all(&mut group);
    assert_eq!((jobs.len(), jobs[0]), (200, Training { account, email: EmailId::new(1), is_spam: true }));
    jobs[1..].iter().for_each(|job| drop(run(&mut group, ScreeningCommand::SettleTraining(*job))));
    group.clock = group.clock.plus_millis(600_000);
    assert_eq!(take_all(&mut group), jobs[..1]);
}
