//! Parsing of command lines: current names, and old names that stay valid.

use clap::{CommandFactory, error::ErrorKind};

use super::*;

fn parse(line: &str) -> Command {
    match Cli::try_parse_from(line.split(' ')) {
        Ok(cli) => cli.command,
        Err(error) => panic!("{line}: {error}"),
    }
}

/// Help text of a command, as the user sees it.
fn help(line: &str) -> String {
    let help = Cli::try_parse_from(line.split(' ')).expect_err("help");
    assert_eq!(help.kind(), ErrorKind::DisplayHelp, "{line}");
    help.to_string()
}

#[test]
fn command_line_definition_is_consistent() {
    Cli::command().debug_assert();
}

#[test]
fn renamed_command_is_the_same_under_its_old_name() {
    let renamed = [
        ("create-cluster", "found"),
        ("create-cluster --config b.toml", "found --config b.toml"),
        ("send-as add ann@a.example *@a.example --on-behalf", "grant add ann@a.example *@a.example --on-behalf"),
        ("send-as list ann@a.example", "grant list ann@a.example"),
        ("demo --directory d --port-offset 7", "demo --directory d --ports-up 7"),
    ];
    for (new, old) in renamed {
        let [new, old] = [new, old].map(|line| format!("{:?}", parse(&format!("securanet {line}"))));
        assert_eq!(new, old);
    }
}

#[test]
fn distribution_list_action_is_the_same_under_group() {
    for action in
        ["set team@a.example ann@a.example b@b.example --owner ann@a.example", "list", "remove team@a.example"]
    {
        let Command::List { action: new, .. } = parse(&format!("securanet list {action}")) else {
            panic!("no action on a distribution list: {action}")
        };
        let Command::Group { action: Group::Lists(old), .. } = parse(&format!("securanet group {action}")) else {
            panic!("no action on a distribution list: {action}")
        };
        assert_eq!(format!("{new:?}"), format!("{old:?}"));
    }
}

#[test]
fn group_recover_is_for_raft_groups() {
    let line = "securanet group recover --group 0 --group 3";
    let Command::Group { action: Group::Recover(recover), .. } = parse(line) else { panic!("{line}") };
    assert_eq!(recover.group, [0, 3]);
}

#[test]
fn old_names_are_hidden_from_help() {
    let commands = help("securanet --help");
    for old in ["found", "grant"] {
        assert!(!commands.lines().any(|line| line.trim_start().starts_with(old)), "{commands}");
    }
    let group = help("securanet group --help");
    let listed = |name: &str| group.lines().any(|line| line.trim_start().starts_with(name));
    assert!(listed("recover") && !listed("set") && !listed("list") && !listed("remove"), "{group}");
}

/// The `list` and `show` commands below this one, and whether each has `--json`.
fn listings(command: &clap::Command, above: &str) -> Vec<(String, bool)> {
    let line = format!("{above} {}", command.get_name());
    if command.has_subcommands() {
        return command.get_subcommands().flat_map(|below| listings(below, &line)).collect();
    }
    let is_listing = command.get_name().split('-').any(|word| ["list", "show"].contains(&word));
    let has_json = command.get_arguments().any(|argument| argument.get_long() == Some("json"));
    is_listing.then_some((line, has_json)).into_iter().collect()
}

#[test]
fn every_list_and_show_has_json() {
    let found = listings(&Cli::command(), "");
    assert!(found.iter().any(|(line, _)| line.ends_with("password app-list")), "{found:?}");
    let without: Vec<_> = found.iter().filter(|(_, has_json)| !has_json).collect();
    assert!(without.is_empty(), "{without:?}");
}
