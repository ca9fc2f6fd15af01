//! Tests of the table of changes.

use securanet_model::{
    Command, DomainId, TenantId,
    directory::{AccountStatus, DirectoryCommand as C, Quota},
    protection::{Measure, ProtectionCommand},
    request::Recover,
};

use super::*;
use crate::harness::Group;

const ANN: AccountId = AccountId::new(1);

fn create(local: &str) -> C {
    let address = Address::parse(&format!("{local}@a.example")).unwrap();
    C::CreateAccount { address, display_name: String::new(), password: None, quota: Quota::default() }
}

fn start(level: Level) -> Group {
    let mut group = Group::new(0);
    group.run(Command::RaiseLevel(level));
    let initialise = C::Initialise { cluster: [1; 16], content_key: [2; 32], login_key: [3; 32], shards: 2 };
    let domain = C::CreateDomain { tenant: TenantId::new(1), name: DomainName::parse("a.example").unwrap() };
    run_all(&mut group, vec![initialise, domain, create("ann"), create("bob")]);
    group
}

fn run_all(group: &mut Group, commands: Vec<C>) {
    let request = group.request(commands.into_iter().map(Command::Directory).collect());
    group.propose(vec![request]);
}

fn head(group: &Group) -> Option<Cursor> {
    Some(changed_access(&group.view(), None).unwrap().cursor)
}

fn changed_ids(group: &Group, after: Option<Cursor>) -> Option<Vec<AccountId>> {
    let rows = changed_access(&group.view(), after).unwrap().rows;
    rows.map(|rows| rows.into_iter().map(|(id, _)| id).collect())
}

fn forbid_app_passwords(scope: Scope) -> C {
    C::SetPolicy { key: APP_PASSWORDS_POLICY.to_owned(), scope, value: Some("false".to_owned()) }
}

fn new_password() -> C {
    C::SetPassword { account: ANN, password: None }
}

#[test]
fn each_command_that_ends_sessions_names_its_account() {
    let suspend =
        C::UpdateAccount { account: ANN, display_name: None, status: Some(AccountStatus::Suspended), quota: None };
    let block = ProtectionCommand::Suspect(ANN, Measure::Block, String::new()).into();
    let (secure, delete) = (ProtectionCommand::Secure(ANN).into(), C::DeleteAccount { account: ANN });
    let mut group = start(Level::SEVENTH);
    for command in [new_password(), suspend, block, secure, forbid_app_passwords(Scope::Account(ANN)), delete] {
        let (cursor, before) = (head(&group), access(&group.view(), [ANN]).unwrap());
        group.run(Command::Directory(command.clone()));
        let after = access(&group.view(), [ANN]).unwrap();
        assert_ne!(after, before, "{command:?}");
        assert_eq!(changed_access(&group.view(), cursor).unwrap().rows, Some(after), "{command:?}");
    }
    assert_eq!(group.replayed().truth(), group.truth());
}

#[test]
fn command_that_changes_nothing_is_not_recorded() {
    let mut group = start(Level::SEVENTH);
    let cursor = head(&group);
    let unchanged = C::UpdateAccount { account: ANN, display_name: None, status: None, quota: None };
    run_all(&mut group, vec![unchanged, create("bob")]);
    assert_eq!((head(&group), changed_ids(&group, cursor)), (cursor, Some(Vec::new())));
}

#[test]
fn policy_of_a_domain_changes_all_access_and_no_entry() {
    let mut group = start(Level::SEVENTH);
    let cursor = head(&group);
    run_all(&mut group, vec![forbid_app_passwords(Scope::Domain(DomainId::new(1)))]);
    assert_eq!(changed_ids(&group, cursor), None);
    assert_eq!(changed_entries(&group.view(), cursor).unwrap().rows, Some(Vec::new()));
}

#[test]
fn overflow_invalidates_only_cursors_whose_changes_are_gone() {
    let mut group = start(Level::SEVENTH);
    let oldest = head(&group);
    run_all(&mut group, vec![new_password()]);
    let next = head(&group);
    run_all(&mut group, (0..CHANGES_MAX).map(|_| new_password()).collect());
    assert_eq!((changed_ids(&group, oldest), changed_ids(&group, next)), (None, Some(vec![ANN])));
    let rows = group.truth().into_iter().filter(|(key, _)| key[SPACE_BYTES] == Table::Changes as u8);
    assert_eq!(rows.count() as u64, CHANGES_MAX + 1);
}

#[test]
fn entries_are_read_in_pages_without_a_gap() {
    let mut group = start(Level::SEVENTH);
    let (mut cursor, mut pages, mut entries) = (head(&group), 0, 0);
    let name = |number: u64| Some(format!("{number:0250}"));
    let rename = |number| C::UpdateAccount { account: ANN, display_name: name(number), status: None, quota: None };
    run_all(&mut group, (0..CHANGES_MAX).map(rename).collect());
    while cursor != head(&group) {
        let page = changed_entries(&group.view(), cursor).unwrap();
        (cursor, pages, entries) = (Some(page.cursor), pages + 1, entries + page.rows.unwrap().len() as u64);
        assert_eq!(page.has_more, cursor != head(&group));
    }
    assert!(pages > 1 && entries == CHANGES_MAX, "{entries} entries in {pages} pages");
}

#[test]
fn recovery_invalidates_cursors_also_those_of_lost_changes() {
    let mut group = start(Level::SEVENTH);
    let (known, mut survivor) = (head(&group), group.crashed());
    run_all(&mut group, vec![new_password()]);
    let lost = head(&group);
    assert_eq!(changed_ids(&survivor, lost), None);
    survivor.run(Command::Recover(Recover::Directory { lost: Vec::new() }));
    let recovered = head(&survivor);
    run_all(&mut survivor, vec![new_password(), new_password()]);
    assert_eq!([known, lost, recovered].map(|cursor| changed_ids(&survivor, cursor)), [None, None, Some(vec![ANN])]);
}

#[test]
fn lower_level_has_no_rows_and_no_valid_cursor() {
    let mut group = start(Level::SIXTH);
    group.run(Command::Recover(Recover::Directory { lost: Vec::new() }));
    assert!(group.truth().iter().all(|(key, _)| key[SPACE_BYTES] != Table::Changes as u8));
    assert_eq!(changed_ids(&group, head(&group)), None);
}
