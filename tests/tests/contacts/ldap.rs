//! The LDAP server, with OpenLDAP's programs.

use anyhow::ensure;
use securanet_tests::{
    contacts::{self, Client, between, card, import},
    dialogue::Dialogue,
    probes::wait_until,
};

#[test]
fn searches_of_outlook_and_thunderbird_find_colleagues_and_own_contacts() -> anyhow::Result<()> {
    let server = contacts::start(&["ann", "bob"])?;
    let (ann, bob) = (Client::new(&server, "ann"), Client::new(&server, "bob"));
    server.cli(
        &["contact", "add", "p@remote.example", "--given-name", "Péter", "--surname", "Nagy", "--company", "ACME"],
        "",
    )?;
    ann.expect(201, &format!("PUT {}contacts/p", ann.home()?), &[], &card("p", "Petra", "EMAIL:own@remote.example"))?;
    for filter in [
        "(|(cn=pet*)(mail=pet*)(sn=pet*))",
        "(&(mail=*)(|(mail=PET*)(|(cn=PET*)(|(sn=PET*)(givenName=PET*)))))",
        "(anr=pet)",
    ] {
        ensure!(ann.search(filter, "mail")? == ["own@remote.example", "p@remote.example"], "{filter}");
        ensure!(bob.search(filter, "mail")? == ["p@remote.example"], "{filter}");
    }
    let search = |client: &Client<'_>, words: &[&str]| {
        client.ldap("ldapsearch", "ldaps", &[&["-LLL", "-o", "ldif-wrap=no"], words].concat(), "")
    };
    let (_, entry) = search(&ann, &["-b", "", "(anr=Nagy P)"])?;
    ensure!(
        ["sn: Nagy", "company: ACME", "o: ACME", "objectClass: inetOrgPerson", "displayName:: "]
            .iter()
            .all(|line| entry.contains(line)),
        "{entry}"
    );
    let own = between(&search(&ann, &["-b", "OU=Contacts", "(cn=petra)", "1.1"])?.1, "dn: ", "\n").remove(0);
    ensure!(search(&ann, &["-b", &own, "-s", "base", "display-name"])?.1.contains("display-name: Petra"));
    ensure!(search(&bob, &["-b", &own, "-s", "base"])?.0 == 32 && search(&bob, &["-b", "dc=other"])?.0 == 32);
    Ok(())
}

#[test]
fn rfc_2696_pages_are_complete_and_limits_have_their_codes() -> anyhow::Result<()> {
    let server = contacts::start(&["ann"])?;
    let ann = Client::new(&server, "ann");
    import(&server, 1100)?;
    ann.expect(201, &format!("PUT {}contacts/p", ann.home()?), &[], &card("p", "P", "EMAIL:own@remote.example"))?;
    let deep = format!("{}(cn=a){}", "(!".repeat(40), ")".repeat(40));
    for (words, expected) in [
        (&["-E", "!pr=300/noprompt", "(objectClass=*)"][..], (0, 1102)),
        (&["-E", "pr=1/noprompt", "-z", "3", "(mail=*)"], (4, 3)),
        (&["(objectClass=*)"], (4, 500)),
        (&["-z", "11", "(cn=guest 99*)"], (0, 11)),
        (&[&deep], (11, 0)),
        (&["-E", "!sss=cn", "(cn=*)"], (12, 0)),
    ] {
        let (code, output) =
            ann.ldap("ldapsearch", "ldap", &[&["-ZZ", "-b", "ou=contacts"], words, &["mail"]].concat(), "")?;
        let addresses: std::collections::BTreeSet<_> = between(&output, "\nmail: ", "\n").into_iter().collect();
        ensure!(
            (code, addresses.len()) == expected && output.matches("\nmail: ").count() == expected.1,
            "{words:?}: {output:.600}"
        );
    }
    Ok(())
}

#[test]
fn rfc_4513_reading_needs_a_protected_bind_and_writing_is_refused() -> anyhow::Result<()> {
    let server = contacts::start(&["ann"])?;
    let (ann, printer) = (Client::new(&server, "ann"), Client::new(&server, ""));
    let code =
        |client: &Client<'_>, listener| anyhow::Ok(client.ldap("ldapsearch", listener, &["-b", "ou=contacts"], "")?.0);
    let with_password = |password: &str| {
        let mut client = ann.clone();
        password.clone_into(&mut client.password);
        code(&client, "ldaps")
    };
    ensure!(
        [code(&ann, "ldap")?, code(&printer, "ldaps")?, with_password("wrong")?, with_password("")?]
            == [13, 50, 49, 53]
    );
    ensure!(
        printer
            .ldap("ldapsearch", "ldap", &["-b", "", "-s", "base", "+"], "")?
            .1
            .contains("namingContexts: ou=contacts")
    );
    ann.expect(201, &format!("PUT {}contacts/p", ann.home()?), &[], &card("p", "P", "EMAIL:own@remote.example"))?;
    server.cli(&["policy", "set", "contacts.anonymous_networks", "192.0.2.0/24, 127.0.0.1"], "")?;
    ensure!(code(&printer, "ldap")? == 0 && printer.search("(mail=*)", "mail")? == [ann.user.clone()]);
    for change in ["add\ncn: x", "modify\nreplace: cn\ncn: x", "delete", "modrdn\nnewrdn: cn=y\ndeleteoldrdn: 1"] {
        ensure!(
            ann.ldap("ldapmodify", "ldaps", &[], &format!("dn: cn=x,ou=contacts\nchangetype: {change}\n"))?.0 == 53,
            "{change}"
        );
    }
    for (bytes, cause) in [(&b"\x30\x84\x7f\xff\xff\xff"[..], "at most 131072 bytes"), (b"GE", "not LDAP")] {
        let mut client = Dialogue::connect(server.address("ldap"))?;
        client.send(bytes)?;
        let notice: String = std::iter::from_fn(|| client.line().ok()).collect();
        ensure!(notice.contains(cause), "{notice}");
    }
    Ok(())
}

#[test]
fn numbers_aliases_and_plain_letters_find_their_entry() -> anyhow::Result<()> {
    let server = contacts::start(&["ann", "bob"])?;
    let ann = Client::new(&server, "ann");
    server.cli(&["contact", "add", "l@remote.example", "--name", "Łukasz Sø", "--phone", "+49 30 5550-123"], "")?;
    for filter in ["(telephoneNumber=+49305550123)", "(telephoneNumber=*5550123)", "(cn=lukasz  so)"] {
        ensure!(ann.search(filter, "mail")? == ["l@remote.example"], "{filter}");
    }
    server.command("alias add sales@test.example bob@test.example")?;
    wait_until("the alias is found", || ann.search("(mail=sales@*)", "mail").unwrap() == ["bob@test.example"]);
    let addresses = ann.search("(proxyAddresses=smtp:sales@test.example)", "proxyAddresses")?;
    ensure!(addresses == ["SMTP:bob@test.example", "smtp:sales@test.example"], "{addresses:?}");
    server.command("alias remove sales@test.example")?;
    wait_until("the alias is gone", || ann.search("(anr=sales)", "mail").unwrap().is_empty());

    let lines = "EMAIL:old@remote.example|EMAIL;TYPE=pref:new@remote.example|\
        ADR;TYPE=home:;;Elm Road 1;Lund;;22100;|ADR;TYPE=work:;;Dock 2;Kiel;;;Germany";
    ann.expect(201, &format!("PUT {}contacts/p", ann.home()?), &[], &card("p", "Petra", lines))?;
    let (_, entry) = ann.ldap("ldapsearch", "ldaps", &["-LLL", "-b", "ou=contacts", "(cn=petra)"], "")?;
    ensure!(entry.lines().find_map(|line| line.strip_prefix("mail: ")) == Some("new@remote.example"), "{entry}");
    let parts = ["street", "l", "postalCode", "co"].map(|name| between(&entry, &format!("\n{name}: "), "\n").join("+"));
    ensure!(parts == ["Dock 2", "Kiel", "", "Germany"], "{entry}");
    Ok(())
}
