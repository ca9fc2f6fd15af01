//! Each source with each kind of recipient: the planned commands, and what the engine makes of them.

use securanet_model::{
    AccountId, Address, Command, DomainId, Epoch, GroupId, ReversePath, TenantId, UnixMillis,
    content::Ingested,
    delivery::{DeliverTo, QueueCommand},
    directory::{Destinations, ForwardingTarget, LocalRecipient, Quota, Resolution},
    outbound::{Notify, RecipientId},
};

use super::*;
use crate::{
    mail::srs::Srs,
    store::{
        Executed,
        test_shards::{Shards, ingested},
    },
};

const TENANT: TenantId = TenantId::new(1);
const QUEUE: GroupId = GroupId::new(9);
const PLACE: RecipientId = RecipientId { item: 2, position: 3 };
const SOURCES: [Source<'static>; 5] = [
    Source::Smtp { id: "m1", recipients: 1 },
    Source::Smtp { id: "m1", recipients: 2 },
    Source::Lmtp { id: "m1" },
    Source::Queue { group: QUEUE, place: PLACE },
    Source::Report,
];
/// Accounts: id and group.
const ANN: (u64, u32) = (1, 1);
const BOB: (u64, u32) = (2, 2);
const FULL: (u64, u32) = (3, 1);

fn address(local: &str) -> Address {
    Address::parse(&format!("{local}@example.org")).unwrap()
}

fn account((id, group): (u64, u32)) -> LocalRecipient {
    LocalRecipient {
        account: AccountId::new(id),
        tenant: TENANT,
        domain: DomainId::new(1),
        group: GroupId::new(group),
        epoch: Epoch::new(1),
        address: address(&format!("user{id}")),
        folder: None,
        list_owner: None,
    }
}

fn target(by: &str) -> ForwardingTarget {
    let (by, address) = (address(by), Address::parse("far@example.com").unwrap());
    ForwardingTarget { address, by, tenant: TENANT, group: GroupId::new(1), through_list: false, list_owner: None }
}

fn sender(source: Source<'_>) -> ReversePath {
    match source {
        Source::Report => ReversePath::Null,
        _ => ReversePath::Address(Address::parse("s@example.net").unwrap()),
    }
}

/// Plans as callers do. The cluster's postmaster is the full account.
fn plan(source: Source<'_>, to: &str, resolution: Resolution, message: Ingested) -> Request {
    let to = address(to);
    let Destinations { accounts, onward } = match Lookup::of(&to, resolution) {
        Lookup::Found(found) => found,
        Lookup::Postmaster => Lookup::postmaster(local([account(FULL)])).unwrap(),
        Lookup::Undeliverable(why) => panic!("{why:?}"),
    };
    let has_quota = quota_account(&accounts, onward.iter().map(|target| &target.by), is_role(&to)).is_some();
    let (sender, messages) = (sender(source), [(TENANT, message)]);
    let mut copies = Copies::new(source, &sender, &messages);
    let all = copies.add(Recipient { address: &to, accounts: &accounts, has_quota });
    if source != Source::Report {
        return copies.request(&all);
    }
    let (fan_out, numbers) = copies.fan_out(&messages[0], &all).unwrap();
    Request { group: QUEUE, commands: vec![Command::Queue(QueueCommand::FanOut(fan_out))], copies: vec![numbers] }
}

fn local(accounts: impl Into<Vec<LocalRecipient>>) -> Resolution {
    Resolution::Local(accounts.into().into())
}

fn forwarding(own: (u64, u32), by: &str) -> Resolution {
    Resolution::Local(Destinations { accounts: vec![account(own)], onward: vec![target(by)] })
}

fn shards() -> Shards {
    let shards = Shards::default();
    for (id, group) in [ANN, BOB, FULL] {
        shards.add_account(id, group, Quota { bytes_max: (id == FULL.0).then_some(1), messages_max: None });
    }
    shards
}

/// Commits a request; returns its group and the result of each copy.
fn commit(shards: &Shards, request: &Request) -> String {
    let committed = Ok(Executed { replies: shards.apply(request.group, request.commands.clone()), index: 1 });
    let words = request.results(&committed).map(|(_, result)| match result {
        CopyResult::Stored { duplicate: false } => " stored",
        CopyResult::Stored { duplicate: true } => " duplicate",
        CopyResult::Queued { duplicate: false } => " queued",
        CopyResult::OverQuota => " full",
        CopyResult::AccountMoved => " moving",
        other => panic!("{other:?}"),
    });
    format!("{}{}", request.group, words.collect::<String>())
}

fn first_copy(request: &Request) -> &DeliverTo {
    match &request.commands[0] {
        Command::Deliver(deliver) => &deliver.to[0],
        Command::Queue(QueueCommand::FanOut(fan_out)) => &fan_out.targets[0].to[0],
        other => panic!("{other:?}"),
    }
}

#[test]
fn each_source_and_kind_of_recipient_has_its_group_and_result() {
    // Columns: SMTP with one recipient, SMTP with several, LMTP, queue, report.
    let stored = ["1 stored", "1 stored", "1 stored", "1 stored", "9 queued"];
    let full = ["1 full", "1 stored", "1 full", "1 full", "9 queued"];
    let moving = ["1 moving", "1 moving", "1 moving", "1 moving", "9 queued"];
    let one_group = ["1 stored stored", "1 stored stored", "1 stored stored", "1 stored stored", "9 queued queued"];
    let two_groups = ["2 queued queued", "2 queued queued", "2 queued queued", "9 queued queued", "9 queued queued"];
    let table = [
        ("one account", "user1", local([account(ANN)]), stored),
        ("list in one group", "list", local([ANN, FULL].map(account)), one_group),
        ("list in two groups", "list", local([BOB, ANN].map(account)), two_groups),
        ("list with a remote member", "list", forwarding(FULL, "list"), stored),
        ("alias", "alias", local([account(ANN)]), stored),
        ("alias of a full mailbox", "alias", local([account(FULL)]), full),
        ("forwarding", "user1", forwarding(ANN, "user1"), stored),
        ("forwarding of a full mailbox", "user3", forwarding(FULL, "user3"), full),
        ("role address of a full mailbox", "abuse", local([account(FULL)]), stored),
        ("role address without an account", "PostMaster", Resolution::Unknown, stored),
        ("role address of a suspended account", "abuse", Resolution::Suspended, stored),
        ("full mailbox", "user3", local([account(FULL)]), full),
        (
            "mailbox with another epoch",
            "user1",
            local([LocalRecipient { epoch: Epoch::new(2), ..account(ANN) }]),
            moving,
        ),
        ("mailbox that left its group", "user2", local([account((BOB.0, 1))]), moving),
    ];
    for (case, to, resolution, expected) in table {
        for (source, expected) in SOURCES.into_iter().zip(expected) {
            let request = plan(source, to, resolution.clone(), ingested(None));
            assert_eq!(commit(&shards(), &request), expected, "{case} from {source:?}");
            let prefix = format!("Return-Path: {}\r\nDelivered-To: {to}@example.org\r\n", sender(source));
            assert_eq!(first_copy(&request).prefix.bytes, prefix.as_bytes(), "{case} from {source:?}");
        }
    }
}

#[test]
fn message_with_an_id_is_a_duplicate_from_any_source() {
    let shards = shards();
    let deliver = |source| commit(&shards, &plan(source, "user1", local([account(ANN)]), ingested(Some("<a@b>"))));
    assert_eq!(SOURCES.map(deliver), ["1 stored", "1 duplicate", "1 duplicate", "1 duplicate", "9 queued"]);
}

#[test]
fn message_without_an_id_has_the_key_of_its_source() {
    let key = |source| first_copy(&plan(source, "user1", local([account(ANN)]), ingested(None))).duplicate_key;
    let ann = AccountId::new(ANN.0);
    let once = Some(once_key("m1", ann));
    assert_eq!(SOURCES.map(key), [once, once, once, Some(queued_delivery_key(QUEUE, PLACE, ann)), None]);
}

#[test]
fn folder_and_list_owner_apply_to_all_but_reports() {
    let member = LocalRecipient { folder: Some("tag".to_owned()), list_owner: Some(address("owner")), ..account(ANN) };
    for source in SOURCES {
        let request = plan(source, "list", local([member.clone()]), ingested(None));
        let (path, folder) = if source == Source::Report { ("<>", None) } else { ("<owner@example.org>", Some("tag")) };
        assert!(first_copy(&request).prefix.bytes.starts_with(format!("Return-Path: {path}").as_bytes()));
        assert_eq!(first_copy(&request).folder.as_deref(), folder);
    }
}

#[test]
fn report_reaches_accounts_of_other_tenants() {
    let other = LocalRecipient { tenant: TenantId::new(2), ..account(BOB) };
    assert_eq!(plan(Source::Report, "list", local([account(ANN), other]), ingested(None)).copies, [[0, 1]]);
}

#[test]
fn forwarded_mail_has_an_srs_sender_unless_a_local_one_submitted_it() {
    let (srs, now) = (Srs::new(&[1; 32]), UnixMillis::new(0));
    let new = |sender: &ReversePath, is_submitted| {
        let is_local = sender_to_look_up(sender, is_submitted).is_some();
        ForwardedRecipient::new(target("user1"), sender, is_local, &srs, now).sender
    };
    let sender = ReversePath::Address(address("user2"));
    assert_eq!(new(&sender, true), sender);
    assert_eq!(new(&ReversePath::Null, false), ReversePath::Null);
    let ReversePath::Address(rewritten) = new(&sender, false) else { panic!("no address") };
    assert_eq!(srs.restore(&rewritten, now).unwrap(), address("user2"));
}

#[test]
fn rfc_3461_5_2_7_dsn_options_are_passed_on_by_kind_of_address() {
    let asked = Notify::On { success: true, failure: true, delay: false };
    let options = |through_list, targets| {
        let target = ForwardingTarget { through_list, ..target("user1") };
        let to = ForwardedRecipient::new(target, &ReversePath::Null, false, &Srs::new(&[1; 32]), UnixMillis::new(0));
        let outbound = to.outbound(asked, Some("rfc822;x@example.org".to_owned()), targets);
        (outbound.notify, outbound.original.is_some())
    };
    assert_eq!(options(false, 1), (asked, true));
    assert_eq!(options(false, 2), (Notify::On { success: false, failure: true, delay: false }, true));
    assert_eq!(options(true, 1), (Notify::Default, false));
}

#[test]
fn address_in_delivered_to_does_not_forward_again() {
    let message = Ingested { delivered_to: vec!["user1@example.org".to_owned()], ..ingested(None) };
    assert!(LoopCheck::of(&message).has_forwarded(&address("User1")));
    assert!(!LoopCheck::of(&message).has_forwarded(&address("user2")));
}
