//! Stored format of changes of one member of a list.

use securanet_model::{Command, directory::DirectoryCommand, level::Level};

use super::{address, check, directory};

#[test]
fn format_of_list_members_is_unchanged() {
    let set = |member: &str, is_member: bool| {
        let list = address("all@a.example");
        Command::Directory(DirectoryCommand::SetListMember { list, member: address(member), is_member })
    };
    let last = [set("ann@a.example", true), set("bob+y@a.example", false)];
    let commands = [Command::RaiseLevel(Level::SEVENTH)].into_iter().chain(directory()).chain(last);
    check(0, commands.collect(), include_str!("list_members.txt"));
}
