//! Stored format of address books, and of the publication in a source.

use securanet_model::{
    Command, DomainId, TenantId,
    account::AccountCommand,
    contacts::*,
    directory::{DirectoryCommand, Quota},
    level::Level,
    source::{Exchange, SourceCommand, SourceKind},
};

use super::{account, check, domain, message, source::source};

fn put(name: &str, photo: Option<Photo<securanet_model::content::NewMessage>>, condition: Condition) -> BookCommand {
    let domain = photo.is_none().then(domain);
    let card = Card { uid: format!("uid-{name}"), tag: CardTag([4; 16]), text: "card".to_owned(), photo, domain };
    BookCommand::PutCard(name.to_owned(), Box::new(card), condition)
}

#[test]
fn format_of_personal_books_is_unchanged() {
    let book = || BookCommand::Put { is_new: true, title: Some("T".to_owned()), description: Some("D".to_owned()) };
    let changes = [
        ("old", book()),
        ("old", BookCommand::Delete),
        ("club", book()),
        ("club", put("a", Some(Photo { offset: 1, size_bytes: 200, content: message() }), Condition::Absent)),
        ("club", put("b", None, Condition::None)),
        ("club", put("b", None, Condition::Present)),
        ("club", BookCommand::DeleteCard("b".to_owned(), Condition::Tagged(vec![CardTag([4; 16])]))),
    ];
    let provision =
        AccountCommand::Provision { tenant: TenantId::new(7), domain: DomainId::new(1), quota: Quota::default() };
    let changes = changes.map(|(book, change)| Command::Contacts(Owner::Account(account(1)), book.to_owned(), change));
    let first = [Command::RaiseLevel(Level::FIFTH), Command::Account(account(1), provision)];
    check(1, first.into_iter().chain(changes).collect(), include_str!("contacts.txt"));
}

#[test]
fn format_of_company_books_is_unchanged() {
    let commands = vec![
        Command::RaiseLevel(Level::FIFTH),
        Command::Directory(DirectoryCommand::Initialise {
            cluster: [1; 16],
            content_key: [2; 32],
            login_key: [3; 32],
            shards: 2,
        }),
        Command::Directory(source("corp", SourceKind::ActiveDirectory, Exchange::default()).into()),
        Command::Directory(SourceCommand::Publish("corp".parse().unwrap(), Some("OU=a".to_owned())).into()),
        Command::Contacts(Owner::Company, COMPANY_BOOK.to_owned(), put("a", None, Condition::None)),
    ];
    check(0, commands, include_str!("company_contacts.txt"));
}
