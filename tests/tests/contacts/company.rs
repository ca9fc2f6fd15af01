//! The company address list without a source: accounts, lists, external contacts, and who sees them.

use anyhow::ensure;
use securanet_tests::{
    contacts::{self, Client, await_listed, card, import},
    real_ports::wait,
    server::{DOMAIN, PASSWORD, address},
};

use crate::carddav::{query, statuses, sync, token};

#[test]
fn accounts_lists_and_external_contacts_are_listed_and_read_only() -> anyhow::Result<()> {
    let server = contacts::start(&["ann", "bob"])?;
    let ann = Client::new(&server, "ann");
    let book = format!("{}company/", ann.home()?);
    server.cli(&["list", "set", &address("team"), &ann.user], "")?;
    server.cli(&["contact", "add", "eve@remote.example", "--name", "=1+1\nEve", "--phone", "+1 555"], "")?;
    server.cli(&["contact", "set", &ann.user, "--given-name", "Änne", "--surname", "Lee", "--phone", "+49 1"], "")?;
    await_listed(&server, "Änne Lee")?;
    ensure!(
        ann.search("(mail=*)", "mail")?
            == [address("ann"), address("bob"), "eve@remote.example".to_owned(), address("team")]
    );
    ensure!(server.cli(&["contact", "list", "EVE", "--format", "csv"], "")?.contains("\n\"'=1+1 Eve\","));
    let before = sync(&ann, &book, "", 0)?;
    let path = before.elements("d:href").remove(0);
    ann.expect(403, &format!("PUT {path}"), &[], &card("x", "X", ""))?;
    [&path, &book].into_iter().try_for_each(|path| ann.expect(403, &format!("DELETE {path}"), &[], "").map(drop))?;

    server.cli(&["contact", "set", &address("bob"), "--hidden", "true"], "")?;
    server.cli(&["contact", "remove", "Eve@remote.example"], "")?;
    server.cli(&["list", "remove", &address("team")], "")?;
    wait("all three are removed", || {
        Ok(statuses(&sync(&ann, &book, &token(&before), 0)?).matches("=404").count() == 3)
    })?;
    ensure!(ann.search("(mail=*)", "telephoneNumber")? == ["+49 1"]);
    ensure!(!server.try_cli(&["contact", "remove", &ann.user], "")?.status.success());
    ensure!(
        import(&server, 3)?.contains("3 added") && import(&server, 4)?.contains("1 added, 0 changed, 3 there before")
    );
    Ok(())
}

#[test]
fn policy_decides_who_sees_which_part_and_who_may_synchronise() -> anyhow::Result<()> {
    let server = contacts::start(&["ann"])?;
    let ann = Client::new(&server, "ann");
    let (home, book) = (ann.home()?, format!("{}company/", ann.home()?));
    server.cli(&["domain", "add", "other.example"], "")?;
    server.cli(&["account", "add", "olga@other.example"], &format!("{PASSWORD}\n"))?;
    server.cli(&["contact", "add", "supplier@remote.example", "--domain", "other.example"], "")?;
    import(&server, 1)?;
    await_listed(&server, "olga@")?;
    let all = sync(&ann, &book, "", 0)?;
    let olga = all.elements("d:response").into_iter().find(|one| one.contains("olga@")).unwrap();
    let policy = |key, value| server.cli(&["policy", "set", key, value, "--domain", DOMAIN], "");
    policy("contacts.company_list", "domain")?;
    ensure!(all.elements("d:response").len() == 4 && sync(&ann, &book, &token(&all), 0)?.status == 403);
    ensure!(ann.search("(mail=*)", "mail")? == [address("ann"), "g0@remote.example".to_owned()]);
    ensure!(sync(&ann, &book, "", 0)?.elements("d:response").len() == 2);
    ensure!(statuses(&query(&ann, "/dav/directory/", "olga", "")?).is_empty());
    ann.expect(404, &format!("GET {}", contacts::between(&olga, "<d:href>", "<")[0]), &[], "")?;

    import(&server, 600)?;
    policy("contacts.sync_cards_max", "600")?;
    ensure!(
        statuses(&ann.find(&home, 1, "<d:displayname/>")?).split(' ').count() == 2
            && sync(&ann, &book, "", 0)?.status == 403
    );
    ann.expect(403, &format!("PROPFIND {book}"), &["Depth: 1"], "")?;
    ensure!(query(&ann, "/dav/directory/", "guest 59", "")?.elements("card:address-data").len() == 11);
    let everybody = query(&ann, "/dav/directory/", "", "")?;
    ensure!(everybody.elements("card:address-data").len() == 500 && statuses(&everybody).ends_with("=507"));

    policy("contacts.company_list", "none")?;
    ensure!(ann.search("(mail=*)", "mail")?.is_empty());
    ann.expect(404, "PROPFIND /dav/directory/", &[], "").map(drop)
}
