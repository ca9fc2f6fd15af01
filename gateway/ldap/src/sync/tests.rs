//! Runs against the real directory engine: what each change of a source does here.

mod addresses;
mod company;
mod leavers;
mod members;

use std::sync::atomic::Ordering;

use securanet_gateway::{
    model::{
        account::{AccountAnswer, AccountQuery},
        directory::{Account, DirectoryCommand, DirectoryReply, List, Quota},
        outbound::WorkerId,
        placement::{PlacementCommand, PlacementName},
        policy::Scope,
        sending::SenderPermission,
        source::*,
    },
    store::client::AccountLocation,
};

use self::company::{Company, GATEWAY, address};
use super::mirror::Update;
use crate::entry::tests::entry;

const ON_EXCHANGE: &str = "msExchMailboxGuid: 1";
const DAY_MILLIS: u64 = 24 * 3_600_000;

async fn account(company: &Company, name: &str) -> Account {
    company.login(name).await.credentials.unwrap().account
}

async fn add_account(company: &Company, local: &str) -> Account {
    let (address, display_name) = (address(local), String::new());
    let create = DirectoryCommand::CreateAccount { address, display_name, password: None, quota: Quota::default() };
    let Ok(DirectoryReply::Account(account)) = company.change(create).await else { panic!("{local} exists") };
    account
}

async fn set_policy(company: &Company, key: &str, value: &str) {
    let (key, value) = (key.to_owned(), Some(value.to_owned()));
    company.change(DirectoryCommand::SetPolicy { key, scope: Scope::Cluster, value }).await.unwrap();
}

#[tokio::test]
async fn each_kind_of_entry_gets_its_addresses() {
    let mut company = Company::new(0).await;
    company.user("ann", "proxyAddresses: smtp:a@|proxyAddresses: smtp:a@old.example|targetAddress: SMTP:ak@here.c.example|legacyExchangeDN: /o=C/cn=Ann K");
    company.user("eve", &format!("{ON_EXCHANGE}|proxyAddresses: smtp:e@|proxyAddresses: X500:/cn=eve"));
    company.put(
        "pat",
        "objectClass: person|objectClass: contact|proxyAddresses: smtp:p@|targetAddress: SMTP:pat@x.example",
    );
    company.put("dyn", "objectClass: msExchDynamicDistributionList|mail: dyn@");
    company.group("team", "member: ann|member: eve|member: pat");
    company.group("all", "member: TEAM|member: boss|member: ann");
    let report = company.sync().await;
    assert_eq!(report.summary, "2 users here, 2 recipients on Exchange, 2 groups, 1 contacts");
    assert_eq!(report.notes, ["old.example is not a local domain: 1 addresses are skipped, such as a@old.example"]);
    for (recipient, expected) in [
        ("a", "ann"),
        ("ak@here.c.example", "ann"),
        ("IMCEAEX-_O=C_cn=Ann+20K", "ann"),
        ("IMCEAEX-_cn=eve", "eve>eve via ex"),
        ("e+tag", "e+tag>e+tag via ex"),
        ("dyn", "dyn>dyn via ex"),
        ("p", "p>pat via mx"),
        ("all", "ann, boss, team>eve via ex, team>pat via mx"),
        ("unknown", "Unknown"),
        ("unknown@here.c.example", "Unknown"),
    ] {
        assert_eq!(company.resolve(recipient).await, expected, "{recipient}");
    }
    company.source.exchange.route = None;
    assert!(
        company.sync().await.notes.iter().any(|note| note.starts_with("eve@c.example is on Exchange and is skipped"))
    );
}

#[tokio::test]
async fn user_keeps_the_account_when_renamed_deleted_and_restored() {
    let mut company = Company::new(0).await;
    company.user("ann", "publicDelegates: boss");
    company.group("team", "member: ann");
    company.sync().await;
    let before = account(&company, "ann").await;
    let married = "objectClass: user|sAMAccountName: anna|mail: anna@|publicDelegates: boss";
    company.put("ann", married);
    company.sync().await;
    assert_eq!([company.resolve("ann").await, company.resolve("team").await], ["anna", "anna"]);
    assert!(company.login("corp\\ann").await.credentials.is_none());
    let delegate = company.store.sender_right(account(&company, "boss").await.id, &address("anna")).await;
    assert_eq!(delegate, Ok(SenderPermission::OnBehalf));
    company.delete("ann");
    company.group("team", "");
    assert_eq!(company.sync().await.changes[0], "deactivate account anna@c.example");
    assert!(account(&company, "anna").await.credential_version > before.credential_version);
    company.put("ann", married);
    company.group("team", "member: ann");
    company.user("new", "proxyAddresses: SMTP:ann@");
    assert_eq!(company.sync().await.conflicts, [""; 0]);
    assert_eq!(
        (account(&company, "corp\\anna").await.id, company.resolve("team").await),
        (before.id, "anna".to_owned())
    );
    assert_ne!(
        account(&company, "ann@c.example").await.id,
        before.id,
        "a former address is given to the entry that has it"
    );
}

#[tokio::test]
async fn mailbox_moves_in_both_directions_and_stays_in_local_lists() {
    let mut company = Company::new(0).await;
    company.user("eve", ON_EXCHANGE);
    company.sync().await;
    let list = List { address: address("own"), owner: None, members: vec![address("eve")] };
    company.change(DirectoryCommand::PutListAnywhere(list)).await.unwrap();
    company.put("eve", "objectClass: user");
    company.sync().await;
    assert_eq!(company.rule("eve", None).await, RecipientRule::Moving);
    company.user("eve", "targetAddress: SMTP:eve@here.c.example");
    company.sync().await;
    assert_eq!(
        (company.resolve("own").await.as_str(), company.rule("eve", None).await),
        ("eve", RecipientRule::Normal)
    );
    company.user("eve", ON_EXCHANGE);
    company.sync().await;
    assert_eq!([company.resolve("own").await, company.resolve("eve").await], ["own>eve via ex", "eve>eve via ex"]);
    assert!(company.login("eve").await.link.is_some_and(|link| link.state == UserState::Enabled));
}

#[tokio::test]
async fn group_with_too_many_members_is_a_conflict() {
    let mut company = Company::new(0).await;
    let members: Vec<_> = (0..10_001).map(|number| format!("c{number}")).collect();
    members.iter().for_each(|name| company.put(name, &format!("objectClass: contact|mail: {name}@x.example")));
    company.group("all", &members.iter().map(|name| format!("member: {name}|")).collect::<String>());
    let report = company.run(None, false).await;
    assert!(
        matches!(&report.conflicts[..], [only] if only.contains("more than 10000 members")),
        "{:?}",
        report.conflicts
    );
}

#[tokio::test]
async fn run_that_finds_too_few_entries_removes_nothing_unless_allowed() {
    let mut company = Company::new(0).await;
    (0..99).for_each(|number| company.user(&format!("u{number}"), ""));
    (0..4).for_each(|number| company.group(&format!("g{number}"), "member: boss"));
    company.sync().await;
    (0..5).for_each(|number| company.delete(&format!("u{number}")));
    assert_eq!(company.sync().await.changed, 5);
    (5..11).for_each(|number| company.delete(&format!("u{number}")));
    company.user("new", "");
    assert!(company.sync().await.failure.unwrap().starts_with("the run would deactivate 6 of 100 linked accounts"));
    assert_eq!(company.resolve("new").await, "Unknown");
    assert_eq!(company.run(Some(GATEWAY), true).await.changed, 7);
    (0..4).for_each(|number| company.delete(&format!("g{number}")));
    assert!(company.sync().await.failure.unwrap().starts_with("the run would remove 4 of 4"));
    company.mirror.entries.clear();
    assert!(company.sync().await.failure.unwrap().contains("no user"));
}

#[tokio::test]
async fn policies_decide_about_mail_and_accounts_of_users_who_left() {
    let mut company = Company::new(31 * DAY_MILLIS).await;
    company.user("left", "userAccountControl: 514");
    company.user("info", "userAccountControl: 514|msExchRecipientTypeDetails: 4");
    company.user("temp", "accountExpires: 130000000000000000");
    company.user("gone", "");
    set_policy(&company, RETENTION, "32").await;
    company.sync().await;
    company.delete("gone");
    company.sync().await;
    let all = async || {
        [
            company.resolve("left").await,
            company.resolve("info").await,
            company.resolve("temp").await,
            company.resolve("gone").await,
        ]
    };
    assert_eq!(all().await, ["left", "info", "temp", "gone"]);
    set_policy(&company, MAIL_AFTER_LEAVING, "false").await;
    assert_eq!(all().await, ["Suspended", "info", "Suspended", "Suspended"]);
    set_policy(&company, RETENTION, "30").await;
    assert_eq!(company.sync().await.changes, ["remove account gone@c.example with its mail"]);
    assert_eq!(company.resolve("gone").await, "Unknown");
}

#[tokio::test]
async fn invalid_quota_and_expiry_are_conflicts() {
    let mut company = Company::new(0).await;
    company.user("ann", "mDBOverHardQuotaLimit: 2");
    company.sync().await;
    company.user("ann", "mDBOverHardQuotaLimit: 5 GB|accountExpires: soon");
    let conflicts = company.sync().await.conflicts.concat();
    assert!(conflicts.contains("field quota") && conflicts.contains("field expires"), "{conflicts}");
    assert_eq!(account(&company, "ann").await.quota.bytes_max, Some(2048));
}

#[tokio::test]
async fn forwarding_loop_is_a_conflict_and_keeps_the_quotas() {
    let mut company = Company::new(0).await;
    company.user("ann", "altRecipient: bob|mDBOverHardQuotaLimit: 2");
    company.user("bob", "altRecipient: ann|mDBOverHardQuotaLimit: 2");
    assert!(company.run(Some(GATEWAY), false).await.conflicts.concat().contains("would form a loop"));
    for name in ["ann", "bob"] {
        assert_eq!(account(&company, name).await.quota.bytes_max, Some(2048), "{name}");
    }
}

#[tokio::test]
async fn quota_and_forwarding_follow_the_source() {
    let mut company = Company::new(0).await;
    for (lines, quota_bytes, recipients) in [
        ("mDBOverHardQuotaLimit: 2|altRecipient: boss|deliverAndRedirect: TRUE", Some(2048), "ann, boss"),
        ("mDBOverHardQuotaLimit: 3|altRecipient: boss", Some(3072), "boss"),
        ("mDBOverHardQuotaLimit: 3|mDBUseDefaults: TRUE", None, "ann"),
    ] {
        company.user("ann", lines);
        company.sync().await;
        let ann = account(&company, "ann").await;
        let Ok(AccountAnswer::Quota(shard)) =
            company.store.query_account(AccountLocation::of(&ann), AccountQuery::Quota).await
        else {
            panic!("no mailboxes")
        };
        assert_eq!((ann.quota.bytes_max, shard.quota.bytes_max), (quota_bytes, quota_bytes));
        assert_eq!(company.resolve("ann").await, recipients);
    }
}

#[tokio::test]
async fn gateway_that_lost_the_lease_writes_nothing() {
    let company = Company::new(DAY_MILLIS).await;
    let take = SourceCommand::TakeLease(company.source.name.clone(), WorkerId([2; 16]));
    assert!(company.change(take.clone().into()).await.is_err());
    company.behind_millis.store(DAY_MILLIS - SYNC_LEASE_MILLIS - 1000, Ordering::Relaxed);
    company.change(take.into()).await.unwrap();
    assert_eq!(
        (company.run(Some(GATEWAY), false).await.changed, company.resolve("boss").await.as_str()),
        (0, "Unknown")
    );
}

#[tokio::test]
async fn mirror_follows_renames_and_reads_all_when_in_doubt() {
    let mut company = Company::new(0).await;
    company.group("team", "member: boss");
    let id = |name: &str| [EntryId::new(name.as_bytes()).unwrap()].into();
    let mut boss = company.mirror.entries[&EntryId::new(b"boss").unwrap()].clone();
    assert_eq!(company.mirror.merge(&id("boss"), vec![boss.clone()]), Update::Unchanged);
    assert_eq!(company.mirror.merge(&id("computer"), Vec::new()), Update::Unchanged);
    assert_eq!(company.mirror.merge(&id("boss"), Vec::new()), Update::NeedsFullRead);
    let team = entry("team", "objectClass: group|member: cn=boss,ou=renamed");
    assert_eq!(company.mirror.merge(&id("team"), vec![team]), Update::NeedsFullRead);
    boss.dn = crate::entry::Dn::new("cn=boss,ou=other");
    assert_eq!(company.mirror.merge(&id("boss"), vec![boss]), Update::Changed);
    company.sync().await;
    assert_eq!(company.resolve("team").await, "boss");
}

#[tokio::test]
async fn placement_rule_that_matches_no_user_is_a_note() {
    let mut company = Company::new(0).await;
    company.put(r"CN=Lee\, Eva,OU=Europe,DC=c", "objectClass: user|sAMAccountName: eva|mail: eva@");
    company.sync().await;
    for under in ["ou=europe, dc=c", "OU=Europa,DC=c"] {
        let (source, placement) = (company.source.name.clone(), Some(PlacementName::default()));
        let rule = PlacementCommand::SetSourceRule { source, under: under.to_owned(), placement };
        company.change(DirectoryCommand::Placement(rule)).await.unwrap();
    }
    let mut notes = company.run(None, false).await.notes;
    notes.retain(|note| note.contains("placement"));
    assert_eq!(notes, ["the rule for placement default matches no user: none is under OU=Europa,DC=c"]);
}
