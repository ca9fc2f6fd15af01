//! Changes of one member of a list.

use securanet_model::{level::Level, record};

use super::*;

const TEAM: &str = "team@example.org";

fn set(list: &str, member: &str, is_member: bool) -> DirectoryCommand {
    DirectoryCommand::SetListMember { list: address(list), member: address(member), is_member }
}

/// A list with the member `ann`, and the account `bob`.
fn team() -> TestDirectory {
    let mut directory = TestDirectory::new();
    directory.group.run(Command::RaiseLevel(Level::LIST_MEMBERS));
    directory.account("ann@example.org");
    directory.account("bob@example.org");
    directory.list(TEAM, &["ann@example.org"]);
    directory
}

#[test]
fn change_of_one_member_keeps_the_others() {
    let mut directory = team();
    for member in ["bob@example.org", "eve@remote.example", "BOB@example.org"] {
        directory.done(set(TEAM, member, true));
    }
    assert_eq!(directory.resolve(TEAM), "ann@example.org bob@example.org team>eve@remote.example");
    directory.done(set("Team@example.org", "Ann@example.org", false));
    assert_eq!(directory.resolve(TEAM), "bob@example.org team>eve@remote.example");
}

#[test]
fn unknown_list_unknown_member_and_loop_are_refused() {
    let mut directory = team();
    directory.list("all@example.org", &[TEAM]);
    for command in [
        set("typo@example.org", "bob@example.org", true),
        set("ann@example.org", "bob@example.org", true),
        set(TEAM, "typo@example.org", true),
        set(TEAM, "bob@example.org", false),
    ] {
        let refusal = directory.refused(command);
        assert!(matches!(refusal, DirectoryRefusal::NotFound(_)), "{refusal:?}");
    }
    assert!(matches!(directory.refused(set(TEAM, "all@example.org", true)), DirectoryRefusal::Loop(_)));
    assert_eq!(directory.resolve(TEAM), "ann@example.org");
}

#[test]
fn format_and_level_of_the_command_are_unchanged() {
    let command = set("a@b.example", "c@b.example", true);
    assert_eq!(record::encode(&command), b"\x01\x28\x0ba@b.example\x0bc@b.example\x01");
    assert_eq!(Command::Directory(command).level(), Level::SEVENTH);
}
