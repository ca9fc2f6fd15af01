//! Real contact programs: vdirsyncer, khard, Thunderbird, and Python's vobject.

use std::{collections::BTreeSet, fs, path::Path};

use anyhow::{Context, ensure};
use securanet_tests::{
    contacts::{self, Client, await_listed, card, photo, with_programs, xml},
    server::{DOMAIN, Options, PASSWORD, Server, must},
    test_network::{Authority, is_in_namespace, run_in_namespace},
};
use serde_json::{Value, json};

/// A card as a client of version 4 writes it.
const FOUR: &str = "BEGIN:VCARD\r\nVERSION:4.0\r\nUID:ida\r\nFN:Ida Brandt\r\nN:Brandt;Ida;;;\r\n\
    EMAIL:old@x.example\r\nEMAIL;PREF=1:ida@x.example\r\nTEL;VALUE=uri;TYPE=cell:tel:+49-1\r\nBDAY:--0412\r\n\
    ANNIVERSARY:20100612\r\nGENDER:F;she\r\nRELATED;TYPE=spouse;VALUE=text:Jan\r\nLANG:de\r\nGEO:geo:52.5,13.4\r\n\
    ADR;TYPE=home;LABEL=\"Elm 1^nBonn\":;;Elm 1;Bonn;;;\r\nPHOTO:data:image/jpeg;base64,/9j/4A==\r\nEND:VCARD\r\n";
/// A card as Outlook saves it.
const OUTLOOK: &[u8] = b"BEGIN:VCARD\r\nVERSION:2.1\r\nN;CHARSET=Windows-1252:Wei\xdf;J\xf6rg\r\nORG:A, B\r\n\
    NOTE;ENCODING=QUOTED-PRINTABLE:C:\\temp=0D=0A=\r\nsecond\r\nTEL;WORK;VOICE:+49 2\r\nX-MS-ANNIVERSARY:20010915\r\n\
    EMAIL;PREF;INTERNET:j@x.example\r\nPHOTO;TYPE=JPEG;ENCODING=BASE64:\r\n /9j/\r\n 4A==\r\n\r\nEND:VCARD\r\n";

fn script(name: &str) -> String {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("rivals/directories").join(name).display().to_string()
}

/// Imports a file into the book of `ann`.
fn import(server: &Server, content: &[u8]) -> anyhow::Result<String> {
    let file = server.folder().join("import.vcf");
    fs::write(&file, content)?;
    server.cli(&["contact", "import", &file.display().to_string(), "--account", &format!("ann@{DOMAIN}")], "")
}

/// What vobject reads in a card, and the card after these changes.
fn vobject(text: &str, changes: &[&str]) -> anyhow::Result<Value> {
    let command = with_programs(&[&["/usr/bin/python3", &script("cards.py")], changes].concat());
    Ok(serde_json::from_str(&must(command, text)?)?)
}

#[test]
fn vobject_reads_all_cards_as_version_3_and_its_edit_loses_nothing_of_version_4() -> anyhow::Result<()> {
    let server = contacts::start(&["ann"])?;
    let ann = Client::new(&server, "ann");
    let book = format!("{}contacts/", ann.home()?);
    ann.expect(201, &format!("PUT {book}ida.vcf"), &[], FOUR)?;
    let three = ann.expect(200, &format!("GET {book}ida.vcf"), &[], "")?.body;
    let edited = vobject(&three, &["TEL=+49 9", "X-ABDATE=2011-07-13"])?;
    let expected = json!({
        "VERSION": ["3.0"], "UID": ["ida"], "FN": ["Ida Brandt"], "N": ["Brandt|Ida"],
        "EMAIL;PREF": ["ida@x.example"], "EMAIL": ["old@x.example"], "TEL;cell": ["+49-1"],
        "BDAY": ["1604-04-12"], "_$!<Anniversary>!$_": ["2010-06-12"], "_$!<Spouse>!$_": ["Jan"],
        "X-GENDER": ["F;she"], "X-VCARD4-LANG": ["de"], "GEO": ["52.5;13.4"],
        "ADR;home": ["Elm 1|Bonn"], "LABEL;home": ["Elm 1\nBonn"], "PHOTO;JPEG": ["ffd8ffe0"],
    });
    ensure!(edited["read"] == expected, "{edited}");

    ann.expect(204, &format!("PUT {book}ida.vcf"), &[], edited["card"].as_str().unwrap_or_default())?;
    let four = ann.expect(200, &format!("GET {book}ida.vcf"), &["Accept: text/vcard; version=4.0"], "")?.body;
    let expected = FOUR.replace("VALUE=uri;TYPE=cell:tel:+49-1", "TYPE=cell:+49 9").replace("20100612", "20110713");
    ensure!(four.lines().collect::<BTreeSet<_>>() == expected.lines().collect(), "{four}");

    import(&server, OUTLOOK)?;
    let paths = ann.find(&book, 1, "<d:getetag/>")?.elements("d:href");
    let imported = paths.iter().find(|path| path.contains("import-")).context("the imported card is missing")?;
    let mut read = vobject(&ann.expect(200, &format!("GET {imported}"), &[], "")?.body, &[])?["read"].take();
    ensure!(read["UID"].take()[0].is_string(), "{read}");
    let expected = json!({
        "VERSION": ["3.0"], "UID": null, "FN": ["Jörg Weiß"], "N": ["Weiß|Jörg"], "ORG": ["A, B"],
        "NOTE": ["C:\\temp\nsecond"], "TEL;WORK;VOICE": ["+49 2"], "_$!<Anniversary>!$_": ["2001-09-15"],
        "EMAIL;PREF;INTERNET": ["j@x.example"], "PHOTO;JPEG": ["ffd8ffe0"],
    });
    ensure!(read == expected, "{read}");
    Ok(())
}

#[test]
fn vdirsyncer_synchronises_in_both_directions_and_khard_finds_people() -> anyhow::Result<()> {
    let server = contacts::start(&["ann"])?;
    let (ann, folder) = (Client::new(&server, "ann"), server.folder().display().to_string());
    let settings = format!(
        "[general]\nstatus_path = \"{folder}/status\"\n[pair all]\na = \"here\"\nb = \"server\"\ncollections = [\"from b\"]\n\
         [storage here]\ntype = \"filesystem\"\npath = \"{folder}/books\"\nfileext = \".vcf\"\n\
         [storage server]\ntype = \"carddav\"\nurl = \"https://localhost:{}/\"\nusername = \"{}\"\npassword = \"{PASSWORD}\"\n\
         verify = \"{folder}/certificate.pem\"\n",
        server.port("https"),
        ann.user
    );
    fs::write(format!("{folder}/vdirsyncer"), settings)?;
    let books = ["contacts", "company"].map(|book| format!("[[{book}]]\npath = {folder}/books/{book}\n")).concat();
    fs::write(format!("{folder}/khard"), format!("[addressbooks]\n{books}[general]\n[vcard]\n"))?;
    let run = |program: &str, words: &[&str]| {
        let mut command = with_programs(&[&[program, "-c", &format!("{folder}/{program}")], words].concat());
        command.env_remove("REQUESTS_CA_BUNDLE");
        must(command, "y\ny\n")
    };
    let book = format!("{}contacts/", ann.home()?);
    let (remote, local) =
        (card("r", "Łukasz 李", &format!("EMAIL:l@x.example|{}", photo(60_000))), card("l", "Zoë", &photo(40_000)));
    ann.expect(201, &format!("PUT {book}r.vcf"), &[], &remote)?;
    server.cli(&["contact", "set", &ann.user, "--surname", "Müller", "--phone", "+49 1"], "")?;
    await_listed(&server, "+49 1")?;
    run("vdirsyncer", &["discover"])?;
    fs::write(format!("{folder}/books/contacts/l.vcf"), &local)?;
    run("vdirsyncer", &["sync"])?;
    ensure!(ann.expect(200, &format!("GET {book}l.vcf"), &[], "")?.body == local);
    ensure!(fs::read_to_string(format!("{folder}/books/contacts/r.vcf"))? == remote);
    ensure!(run("khard", &["email", "--parsable", "李"])?.contains("l@x.example"));

    fs::remove_file(format!("{folder}/books/contacts/l.vcf"))?;
    server.cli(&["contact", "set", &ann.user, "--phone", "+49 2"], "")?;
    await_listed(&server, "+49 2")?;
    run("vdirsyncer", &["sync"])?;
    ann.expect(404, &format!("GET {book}l.vcf"), &[], "")?;
    ensure!(run("khard", &["phone", "--parsable", "Müller"])?.contains("+49 2"));
    Ok(())
}

#[test]
fn thunderbird_sets_itself_up_edits_cards_and_completes_a_name_by_carddav_and_ldap() {
    if !is_in_namespace() {
        must(with_programs(&["true"]), "").unwrap();
    }
    run_in_namespace(|| thunderbird().unwrap());
}

fn thunderbird() -> anyhow::Result<()> {
    let (authority, names) =
        (Authority::new(), [DOMAIN.to_owned(), format!("mail.{DOMAIN}"), format!("autoconfig.{DOMAIN}")]);
    let (certificate, key) = authority.issue(&names.each_ref().map(String::as_str));
    let listeners = contacts::LISTENERS.replacen(":0", ":443", 1);
    let config = format!(
        "[[certificate]]\nname = \"public\"\ncertificate_file = {certificate:?}\nkey_file = {key:?}\n{listeners}"
    );
    let server = contacts::start_with(Options { config, ..Options::default() }, &["ann", "peter"])?;
    server.cli(
        &[
            "contact",
            "set",
            &format!("peter@{DOMAIN}"),
            "--given-name",
            "Péter",
            "--surname",
            "Nagy",
            "--phone",
            "+49 1",
        ],
        "",
    )?;
    await_listed(&server, "Nagy")?;
    import(&server, &[OUTLOOK, FOUR.as_bytes()].concat())?;
    let mut command = with_programs(&["python3", &script("thunderbird.py"), &server.folder().to_string_lossy()]);
    command
        .arg(authority.root())
        .args([&format!("ann@{DOMAIN}"), PASSWORD, &server.port("ldaps").to_string(), "Nag"])
        .args(names);
    let found: Value = serde_json::from_str(&must(command, "")?)?;
    let completed = [format!("Péter Nagy <peter@{DOMAIN}>")];
    let expected = json!({
        "incoming": format!("imap mail.{DOMAIN}:{}", server.port("imaps")),
        "outgoing": format!("mail.{DOMAIN}:{}", server.port("submissions")),
        "books": ["Contacts", "Company address list"],
        "carddav": completed,
        "ldap": completed,
        "phone": "+49 1",
        "cards": {
            "Ida Brandt": {"email": "ida@x.example", "bday": "--04-12", "anniversary": "2010-06-12", "note": null},
            "Jörg Weiß": {"email": "j@x.example", "bday": null, "anniversary": "2001-09-15", "note": "C:\\temp\nsecond"},
        },
        "photos": vec!["data:image/jpeg;base64,/9j/4A=="; 2],
    });
    ensure!(found == expected, "{found}\n{}", server.log());
    let query = xml("c:addressbook-query", "<d:prop><c:address-data/></d:prop><c:filter/>");
    let mut curl = Client::new(&server, "ann").curl("/dav/addressbooks/1/contacts/");
    curl.args(["--insecure", "-X", "REPORT", "-H", "Depth: 1", "--data", &query]);
    let cards = must(curl, "")?;
    // What Thunderbird has added and edited in version 4, as a Mac gets it.
    for line in ["FN:Zoë", "NOTE:edited", ".X-ABDATE:2001-09-15", ".X-ABRELATEDNAMES:Jan", ":1604-04-12"] {
        ensure!(cards.contains(line) && !cards.contains("VERSION:4.0"), "{line}: {cards}");
    }
    Ok(())
}
