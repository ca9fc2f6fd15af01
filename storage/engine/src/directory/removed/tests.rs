//! What the recovery of an account restores.

use securanet_model::{
    Command, Reply, TenantId,
    deleted::DeletedCommand,
    directory::{Alias, DirectoryCommand as C, Forwarding, List, Quota, Verifiers},
    level::Level,
};

use super::{
    super::{forwardings, lists},
    *,
};
use crate::harness::Group;

const ANN: AccountId = AccountId::new(1);

fn address(local: &str) -> Address {
    Address::parse(&format!("{local}@a.example")).unwrap()
}

fn create(local: &str) -> C {
    let password = Some(Verifiers { argon2id: "$argon2id$v=19$m=1$AAAA$AAAA".to_owned(), scram: None });
    C::CreateAccount { address: address(local), display_name: String::new(), password, quota: Quota::default() }
}

fn change(group: &mut Group, command: C) {
    let reply = group.run(Command::Directory(command));
    assert!(!reply.is_refusal(), "{reply:?}");
}

/// Ann has a password, an alias, a forwarding, a policy, and two places in a list that she owns.
fn directory() -> Group {
    let mut group = Group::new(0);
    group.run(Command::RaiseLevel(Level::DELETED_MAIL));
    group.run(Command::Deleted(DeletedCommand::Start));
    let forwarding = Some(Forwarding { to: vec![Address::parse("ann@b.example").unwrap()], keep: true });
    let members = vec![address("ann+x"), address("sales")];
    for command in [
        C::Initialise { cluster: [1; 16], content_key: [2; 32], login_key: [3; 32], shards: 2 },
        C::CreateDomain { tenant: TenantId::new(1), name: address("ann").domain().clone() },
        create("ann"),
        C::CreateAlias(Alias { address: address("sales"), target: address("ann") }),
        C::PutList(List { address: address("all"), owner: Some(address("ann")), members }),
        C::SetForwarding { account: ANN, forwarding },
        C::SetPolicy { key: KEEP.to_owned(), scope: Scope::Account(ANN), value: Some("2d".to_owned()) },
    ] {
        change(&mut group, command);
    }
    group
}

fn recover_as(group: &mut Group, local: &str) -> Vec<String> {
    match group.run(Command::Deleted(DeletedCommand::RecoverAccount { account: ANN, address: Some(address(local)) })) {
        Reply::Deleted(DeletedReply::Account { notes, .. }) => notes,
        other => panic!("{other:?}"),
    }
}

#[test]
fn references_follow_the_account_to_its_new_address() {
    let mut group = directory();
    change(&mut group, C::DeleteAccount { account: ANN });
    assert_eq!(recover_as(&mut group, "anna"), Vec::<String>::new());
    let view = group.view();
    let members = vec![address("anna+x"), address("sales")];
    let list = List { address: address("all"), owner: Some(address("anna")), members };
    assert_eq!(lists::get(&view, &address("all")), Ok(Some(list)));
    let login = credentials::by_login(&view, "sales@a.example").unwrap().unwrap();
    assert!(login.password.is_some() && login.account.status == AccountStatus::Suspended);
    assert!(forwardings::get(&view, ANN).unwrap().is_some());
    assert_eq!(policies::own(&view, KEEP, Scope::Account(ANN)), Ok(Some("2d".to_owned())));
}

#[test]
fn new_owner_of_an_alias_does_not_get_its_place_in_a_list() {
    let mut group = directory();
    change(&mut group, C::DeleteAccount { account: ANN });
    change(&mut group, create("sales"));
    let notes = recover_as(&mut group, "ann");
    assert!(notes.len() == 2 && notes.iter().all(|note| note.contains("sales@a.example")), "{notes:?}");
    assert_eq!(lists::get(&group.view(), &address("all")).unwrap().unwrap().members, [address("ann+x")]);
    assert_eq!(recover_as(&mut group, "ann"), notes, "a repetition gets the same reply");
}

#[test]
fn suspected_account_returns_without_password_and_forwarding() {
    use securanet_model::protection::{Measure, ProtectionCommand};
    let mut group = directory();
    let suspect = ProtectionCommand::Suspect(ANN, Measure::Block, "spam".to_owned());
    change(&mut group, suspect.into());
    change(&mut group, C::DeleteAccount { account: ANN });
    assert!(recover_as(&mut group, "ann")[0].contains("suspected"));
    assert!(credentials::by_login(&group.view(), "ann@a.example").unwrap().unwrap().password.is_none());
    assert_eq!(forwardings::get(&group.view(), ANN), Ok(None));
}
