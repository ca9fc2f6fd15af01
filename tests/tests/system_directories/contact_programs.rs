//! Real contact programs: vdirsyncer, khard and Thunderbird.

use std::{fs, path::Path};

use anyhow::ensure;
use securanet_tests::{
    contacts::{self, Client, await_listed, card, photo, with_programs},
    server::{DOMAIN, Options, PASSWORD, must},
    test_network::{Authority, is_in_namespace, run_in_namespace},
};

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
fn thunderbird_sets_itself_up_and_completes_a_name_by_carddav_and_ldap() {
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
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("rivals/directories/thunderbird.py");
    let mut command = with_programs(&["python3", &script.to_string_lossy(), &server.folder().to_string_lossy()]);
    command
        .arg(authority.root())
        .args([&format!("ann@{DOMAIN}"), PASSWORD, &server.port("ldaps").to_string(), "Nag"])
        .args(names);
    let found: serde_json::Value = serde_json::from_str(&must(command, "")?)?;
    let completed = [format!("Péter Nagy <peter@{DOMAIN}>")];
    let expected = serde_json::json!({
        "incoming": format!("imap mail.{DOMAIN}:{}", server.port("imaps")),
        "outgoing": format!("mail.{DOMAIN}:{}", server.port("submissions")),
        "books": ["Contacts", "Company address list"],
        "carddav": completed,
        "ldap": completed,
        "phone": "+49 1",
    });
    ensure!(found == expected, "{found}\n{}", server.log());
    let ann = Client::new(&server, "ann");
    let mut curl = ann.curl("/dav/addressbooks/1/contacts/");
    curl.args(["--insecure", "-X", "PROPFIND"]);
    ensure!(must(curl, "")?.contains("getetag"), "the card that Thunderbird has added is missing");
    Ok(())
}
