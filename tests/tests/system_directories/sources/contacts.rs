//! The company address list from a domain, this server's people in the domain, and Autodiscover beside Exchange.

use std::time::Instant;

use anyhow::{Context, ensure};
use securanet_tests::{
    contacts::{self, Client, await_listed, between},
    real_ports::wait,
    server::{Options, PASSWORD, Server},
    sources::{Directory, WINDOWS_PASSWORD, user_dn, with_directories},
};

use super::gateway::*;

const UNIT: &str = "OU=SecuraNET,OU=Company,DC=corp,DC=example";
/// The class `contact`.
const CONTACT: &str = "5cb41ed0-0e4c-11d0-a286-00aa003049e2";
const ROUTE: &str = "[[delivery.routing.routes]]\nname = 'exchange'\nrecipient_domains = ['corp.example']\nhosts = ['[127.0.0.25]:25']\ntls = 'verified'\n";

fn synchronised(controller: &Directory) -> anyhow::Result<Server> {
    let server =
        Server::start_with(Options { config: format!("{ROUTE}{}", contacts::LISTENERS), ..Options::default() }, &[])?;
    add_source(
        &server,
        controller,
        "--server 127.0.0.1 --route exchange --exchange-network 127.0.0.25 --second-name here.corp.example --attribute photo=thumbnailPhoto",
    )?;
    server.cli(&["source", "sync", "corp"], "")?;
    Ok(server)
}

#[test]
fn company_list_follows_the_domain_and_stays_while_it_is_down() {
    with_directories(|| {
        let controller = Directory::controller()?;
        let server = synchronised(&controller)?;
        let mut client = Client::new(&server, "");
        (client.user, client.password) = ("CORP\\user2".to_owned(), WINDOWS_PASSWORD.to_owned());
        ensure!(client.search("(mail=*)", "mail")?.len() == 58);
        let card = || {
            let query = "<d:prop><c:address-data/></d:prop><c:filter><c:prop-filter name='EMAIL'><c:text-match match-type='starts-with'>user1@</c:text-match></c:prop-filter></c:filter>";
            anyhow::Ok(
                client.expect(207, "REPORT /dav/directory/", &[], &contacts::xml("c:addressbook-query", query))?.body,
            )
        };
        ensure!(
            ["Péter Number 1", "+49 30 000001", ";Sales", "PHOTO;"].iter().all(|part| card().unwrap().contains(part)),
            "{}",
            card()?
        );

        controller.set(&user_dn(3), &[("msExchHideFromAddressLists", "TRUE")])?;
        controller.set(&user_dn(1), &[("telephoneNumber", "+49 30 77")])?;
        let changed = Instant::now();
        await_listed(&server, "+49 30 77")?;
        println!("the number is listed after {:?}", changed.elapsed());
        ensure!(card()?.contains("+49 30 77") && client.search("(mail=user3@*)", "mail")?.is_empty());
        check_autodiscover(&server)?;

        controller.signal("KILL")?;
        ensure!(client.search("(mail=user1@*)", "telephoneNumber")? == ["+49 30 77"]);
        server.cli(&["source", "remove", "corp", "--yes"], "")?;
        wait("only the accounts are left", || {
            Ok(server.cli(&["contact", "list", "--format", "vcard"], "")?.matches("UID:source").count() == 0)
        })
    });
}

fn check_autodiscover(server: &Server) -> anyhow::Result<()> {
    let client = Client::new(server, "");
    let pox = |address: &str, schema: &str| {
        let body = format!(
            "<Request><EMailAddress>{address}</EMailAddress><AcceptableResponseSchema>{schema}</AcceptableResponseSchema></Request>"
        );
        client.request("POST /autodiscover/autodiscover.xml", &[], &body)
    };
    ensure!(pox(&user(1), "outlook")?.elements("ErrorCode") == ["500"]);
    server.cli(&["policy", "set", "contacts.exchange_autodiscover", "ex.corp.example"], "")?;
    let exchange = "https://ex.corp.example/autodiscover/autodiscover.xml";
    ensure!(
        pox(&user(1), "outlook")?.elements("RedirectUrl") == [exchange]
            && pox(&user(1), "mobilesync")?.header("location") == exchange
    );
    ensure!(pox("user2@here.corp.example", "outlook")?.elements("LoginName")[0] == user(2));
    ensure!(pox(&user(99), "outlook")?.elements("LoginName")[0] == user(99));
    client.expect(
        302,
        &format!("GET /autodiscover/autodiscover.json?Email={}&Protocol=ActiveSync", user(1)),
        &[],
        "",
    )?;
    for path in ["mail/config-v1.1.xml", "apple.mobileconfig"] {
        ensure!(
            client.expect(404, &format!("GET /{path}?emailaddress={}", user(1)), &[], "")?.body.contains("on Exchange")
        );
    }
    ensure!(server.cli(&["domain", "dns", "corp.example"], "")?.contains("\nautodiscover.here.corp.example. IN CNAME"));
    Ok(())
}

/// Creates the OU, and grants the two rights that `source publish` prints.
fn create_unit(controller: &Directory) -> anyhow::Result<()> {
    controller.modify(&format!("dn: {UNIT}\nchangetype: add\nobjectClass: organizationalUnit\n\ndn: CN=Hand Made,{UNIT}\nchangetype: add\nobjectClass: contact\n"))?;
    let sid = controller.samba_tool(&["user", "show", "svc-mail", "--attributes=objectSid"])?;
    let sid = sid.lines().find_map(|line| line.strip_prefix("objectSid: ")).context("no SID")?;
    let rights = format!("--sddl=(OA;;CCDC;{CONTACT};;{sid})(OA;CIIO;RPWPSD;;{CONTACT};{sid})");
    controller.samba_tool(&["dsacl", "set", &format!("--objectdn={UNIT}"), &rights]).map(drop)
}

#[test]
fn local_accounts_are_published_as_contacts_without_a_loop() {
    with_directories(|| {
        let controller = Directory::controller()?;
        create_unit(&controller)?;
        let server = synchronised(&controller)?;
        let add = |local: &str, name: &str| {
            server.cli(&["account", "add", &format!("{local}@corp.example"), "--name", name], &format!("{PASSWORD}\n"))
        };
        add("zoe", "Lee, Zoë")?;
        add("hand", "Hand Made")?;
        server.cli(&["alias", "add", "z@corp.example", "zoe@corp.example"], "")?;
        let details = "contact set zoe@corp.example --department Lab --x500 /o=Corp/cn=zoe";
        server.cli(&details.split(' ').collect::<Vec<_>>(), "")?;
        let publish = |words: &[&str]| server.cli(&[&["source", "publish", "corp", "--ou", UNIT], words].concat(), "");
        let entries = || controller.search(&["-b", UNIT, "(objectClass=contact)", "*"]);
        let (before, plan) = (entries()?, publish(&[])?);
        let parts = [
            "create contact for zoe@",
            "conflict: hand@corp.example is not published",
            "CCDC;contact",
            "Update-Recipient",
        ];
        ensure!(parts.iter().all(|part| plan.contains(part)) && entries()? == before, "{plan}");
        let error = failure(
            &server,
            &["source", "publish", "corp", "--ou", "OU=Contacts,OU=Company,DC=corp,DC=example", "--yes"],
            "",
        )?;
        ensure!(error.contains("does not allow svc-mail@corp.example to write contacts"), "{error}");

        let file = server.folder().join("contacts.ldif");
        publish(&["--ldif", &file.to_string_lossy()])?;
        controller.modify(&std::fs::read_to_string(file)?)?;
        ensure!(publish(&["--yes"])?.contains("0 changes"), "the file has the same content");
        let written = entries()?;
        let lines = [
            "targetAddress: SMTP:zoe@here.corp.example",
            "proxyAddresses: smtp:z@corp.example",
            "X500:/o=Corp/cn=zoe",
            "mailNickname: zoe",
            "department: Lab",
        ];
        ensure!(lines.iter().all(|line| written.contains(line)) && written.contains(before.trim()), "{written}");
        server.cli(&["source", "sync", "corp"], "")?;
        ensure!(server.cli(&["source", "sync", "corp"], "")?.contains("; 0 changes made") && entries()? == written);
        ensure!(server.cli(&["contact", "list", "zoe@", "--format", "vcard"], "")?.matches("BEGIN:").count() == 1);
        ensure!(rcpt(&server, "IMCEAEX-_o=Corp_cn=zoe@corp.example")?.starts_with("250"));

        let began = Instant::now();
        add("yan", "Yan")?;
        wait("a contact is created", || Ok(entries()?.contains("dn: CN=Yan,")))?;
        server.cli(&["account", "set", "yan@corp.example", "--name", "Yan Li"], "")?;
        wait("it is renamed", || Ok(between(&entries()?, "dn: CN=Yan", ",") == [" Li"]))?;
        server.cli(&["account", "remove", "yan@corp.example", "--yes"], "")?;
        wait("it is removed", || Ok(!entries()?.contains("Yan")))?;
        println!("three changes were published in {:?}", began.elapsed());
        wait("only the conflict is left", || {
            Ok(server.cli(&["source", "show", "corp"], "")?.matches("conflict:").count() == 1)
        })?;
        ensure!(entries()? == written);
        Ok(())
    });
}
