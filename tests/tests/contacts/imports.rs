//! `securanet contact import` against a running server. Python's `vobject` reads the stored cards.

use std::{fs, process::Command};

use anyhow::ensure;
use securanet_tests::{
    contacts::{self, Client, card, photo},
    real_ports::wait,
    server::{Server, address, must},
};

use crate::carddav::query;

/// The exit code of an import, and all that it printed.
fn import(server: &Server, content: impl AsRef<[u8]>, more: &[&str]) -> anyhow::Result<String> {
    let file = server.folder().join("file");
    fs::write(&file, content)?;
    let output = server.try_cli(&[&["contact", "import", &file.display().to_string()], more].concat(), "")?;
    let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
    Ok(format!("{printed}exit {}", output.status.code().unwrap()))
}

/// One sorted line for each card, as `vobject` reads it.
fn read_by_vobject(cards: &str) -> anyhow::Result<String> {
    let script = "import sys, vobject
def shown(card):
    card.validate()
    values = lambda name: card.contents.get(name, [])
    places = [f'{one.type_param}={one.value.street}/{one.value.city}' for one in values('adr')]
    texts = [one.value for name in ('email', 'tel', 'bday', 'note') for one in values(name)]
    assert card.uid.value
    return '|'.join([card.fn.value, *texts, *sorted(places)])
print('\\n'.join(sorted(map(shown, vobject.readComponents(sys.stdin.read())))), end='')";
    let mut command = Command::new("/usr/bin/python3");
    command.args(["-c", script]).env("PYTHONUTF8", "1");
    must(command, cards)
}

const PEOPLE: &str = "Kunden\nName;Vorname;E-Mail;Handy;Straße privat;Ort privat;Ort geschäftlich;Geburtstag;Notizen\n\
    Meier;Jan;;+49 1;;;;;\nMeier;Jan;;+49 2;;;;;\n\
    Brandt;Ida;office@x.example;;Weg 1;Celle;Wien;12.4.1980;\"a; b, c\"\n\
    Falk;Otto;office@x.example;;;;;;father\nFalk;Otto;office@x.example;;;;;;son\n";
const CARDS: &str = "Ida Brandt|office@x.example|1980-04-12|a; b, c|HOME=Weg 1/Celle|WORK=/Wien\nJan Meier|+49 1\n\
    Jan Meier|+49 2\nOtto Falk|office@x.example|father\nOtto Falk|office@x.example|son";

#[test]
fn company_list_keeps_people_apart_and_takes_its_exports_back() -> anyhow::Result<()> {
    let server = contacts::start(&["ann"])?;
    server.cli(&["contact", "set", &address("ann"), "--hidden", "true"], "")?;
    let export = |format| server.cli(&["contact", "list", "--format", format], "");
    wait("the account is hidden", || Ok(export("vcard")?.is_empty()))?;
    ensure!(import(&server, PEOPLE, &[])?.ends_with("5 added, 0 changed, 0 there before\nexit 0"));
    ensure!(import(&server, PEOPLE, &[])?.ends_with("0 added, 0 changed, 5 there before\nexit 0"));
    ensure!(import(&server, PEOPLE.replace("Weg 1", "Weg 2"), &[])?.contains("0 added, 1 changed"));
    ensure!(import(&server, PEOPLE, &[])?.contains("0 added, 1 changed"));
    for format in ["csv", "ldif", "vcard"] {
        let printed = import(&server, export(format)?, &[])?;
        ensure!(printed.starts_with("contacts: 0 added") && printed.ends_with("exit 0"), "{printed}");
        assert_eq!(read_by_vobject(&export("vcard")?)?, CARDS, "{format}");
    }

    let printed = import(&server, card("e", "Eva", &format!("EMAIL:office@x.example|{}", photo(50_000))), &[])?;
    ensure!(
        printed.contains("line 1: \"Eva\" is added beside") && printed.contains("line 1: the photo of"),
        "{printed}"
    );
    let refused = server.try_cli(&["contact", "remove", "office@x.example"], "")?;
    let refused = String::from_utf8(refused.stderr)?;
    ensure!(refused.contains("4 contacts have the address") && refused.contains("contact remove ID"), "{refused}");
    let table = server.cli(&["contact", "list", "office@"], "")?;
    let eva = table.lines().find(|line| line.contains("Eva")).unwrap();
    server.cli(&["contact", "remove", &contacts::between(eva, "(", ")")[0]], "")?;
    assert_eq!(read_by_vobject(&export("vcard")?)?, CARDS);

    let printed = import(&server, format!("Name,Notes\nAnn,\n,x\nBob,{}\n", "y".repeat(40_000)), &[])?;
    ensure!(
        printed.contains("!! line 3: the contact is left out") && printed.contains("!! line 4: a card has at most")
    );
    ensure!(printed.contains("1 added") && printed.contains("left out: 2") && printed.ends_with("exit 1"), "{printed}");
    let printed = import(&server, "Name,Phone\nAnn,1\n", &[])?;
    ensure!(printed.contains("\"Ann\" is added beside another contact with this name"), "{printed}");
    Ok(())
}

#[test]
fn personal_book_gets_whole_cards_once() -> anyhow::Result<()> {
    let server = contacts::start(&["ann"])?;
    let ann = Client::new(&server, "ann");
    let account = ["--account", &address("ann")];
    ensure!(import(&server, PEOPLE, &account)?.ends_with("5 added, 0 changed, 0 there before\nexit 0"));
    let printed = import(&server, PEOPLE.replace("Weg 1", "Weg 2"), &account)?;
    ensure!(
        printed.contains("line 5: the book has \"Ida Brandt\" with other values") && printed.contains("5 there before")
    );
    let book = format!("{}contacts/", ann.home()?);
    let mut cards = String::new();
    for path in ann.find(&book, 1, "<d:getetag/>")?.elements("d:href").iter().filter(|path| **path != book) {
        cards += &ann.expect(200, &format!("GET {path}"), &[], "")?.body;
    }
    assert_eq!(read_by_vobject(&cards)?, CARDS);

    let printed = import(&server, card("1", "Eva", &photo(3_000_000)), &account)?;
    ensure!(
        printed.contains("line 1: the photo of") && printed.ends_with("1 added, 0 changed, 0 there before\nexit 0")
    );
    let printed = import(&server, card("1", "Zoe", ""), &account)?;
    ensure!(printed.contains("!! line 1: the card of \"Eva\" has its UID") && printed.ends_with("exit 1"), "{printed}");

    let printed =
        import(&server, b"Name,Email\nJ\x94rg,j@x.example\n", &[&account[..], &["--encoding", "cp850"]].concat())?;
    ensure!(printed.starts_with("contacts: 1 added"), "{printed}");
    ensure!(query(&ann, &book, "j@x.example", "")?.body.contains(":Jörg"));
    ensure!(import(&server, PEOPLE, &["--encoding", "klingon"])?.contains("unknown encoding"));
    Ok(())
}

#[test]
fn card_stored_without_uid_is_not_imported_again() -> anyhow::Result<()> {
    let server = contacts::start(&["ann"])?;
    let ann = Client::new(&server, "ann");
    let jan = |number: u8| format!("BEGIN:VCARD\r\nVERSION:3.0\r\nFN:Jan Meier\r\nTEL:{number}\r\nEND:VCARD\r\n");
    let request = format!("PUT {}contacts/import-1.vcf", ann.home()?);
    ann.expect(201, &request, &["Content-Type: text/vcard"], &jan(1))?;
    let file = [jan(1), jan(2)].concat();
    for result in ["1 added, 0 changed, 1 there before", "0 added, 0 changed, 2 there before"] {
        let printed = import(&server, &file, &["--account", &address("ann")])?;
        ensure!(printed.contains("line 1: the book has \"Jan Meier\" in a card without a UID"), "{printed}");
        ensure!(printed.contains(result), "{printed}");
    }
    Ok(())
}
