//! CardDAV requests against a running server.

use anyhow::ensure;
use securanet_tests::{
    contacts::{self, Client, Response, card, photo, xml},
    dialogue::Dialogue,
    real_ports::wait,
    server::{address, must},
};

/// A sync-collection report.
pub(crate) fn sync(client: &Client<'_>, book: &str, token: &str, limit: usize) -> anyhow::Result<Response> {
    let content = format!(
        "<d:sync-token>{token}</d:sync-token><d:sync-level>1</d:sync-level><d:limit><d:nresults>{limit}</d:nresults></d:limit>\
         <d:prop><d:getetag/><c:address-data/></d:prop>"
    );
    client.request(&format!("REPORT {book}"), &[], &xml("d:sync-collection", &content))
}

pub(crate) fn token(response: &Response) -> String {
    response.elements("d:sync-token").concat()
}

/// The names of the resources in a response, each with its status.
pub(crate) fn statuses(response: &Response) -> String {
    let status = |one: &String| {
        let href = contacts::between(one, "<d:href>", "<").remove(0);
        format!("{}={}", href.rsplit('/').next().unwrap(), contacts::between(one, "HTTP/1.1 ", " ")[0])
    };
    response.elements("d:response").iter().map(status).collect::<Vec<_>>().join(" ")
}

/// An addressbook-query for a text in the name or address.
pub(crate) fn query(client: &Client<'_>, book: &str, text: &str, more: &str) -> anyhow::Result<Response> {
    let test = |name| format!("<c:prop-filter name='{name}'><c:text-match>{text}</c:text-match></c:prop-filter>");
    let content =
        format!("{more}<d:prop><c:address-data/></d:prop><c:filter>{}{}</c:filter>", test("FN"), test("EMAIL"));
    client.expect(207, &format!("REPORT {book}"), &[], &xml("c:addressbook-query", &content))
}

#[test]
fn rfc_6764_books_are_found_from_the_host_alone_and_only_with_a_login() -> anyhow::Result<()> {
    let server = contacts::start(&["ann", "bob"])?;
    let (ann, stranger) = (Client::new(&server, "ann"), Client::new(&server, ""));
    ensure!(stranger.expect(307, "PROPFIND /.well-known/carddav", &[], "")?.header("location") == "/dav/");
    ensure!(stranger.expect(401, "PROPFIND /dav/", &[], "")?.header("www-authenticate").starts_with("basic "));
    let principal = ann.find("/", 0, "<d:current-user-principal/>")?.elements("d:href").remove(1);
    let links =
        ann.find(&principal, 0, "<c:addressbook-home-set/><c:directory-gateway/><x:colour xmlns:x='u:&amp;'/>")?;
    let home = ann.home()?;
    ensure!(
        links.elements("d:href")[1..] == [home.as_str(), "/dav/directory/"] && links.body.contains("404 Not Found")
    );
    let books = ann.find(&home, 1, "<d:displayname/><d:current-user-privilege-set/>")?;
    ensure!(books.elements("d:displayname") == ["Contacts", "Company address list"]);
    ensure!(books.elements("d:response").iter().map(|book| book.contains("<d:write/>")).eq([true, true, false]));
    ensure!(ann.expect(200, &format!("OPTIONS {home}"), &[], "")?.header("dav").contains("addressbook"));

    Client::new(&server, "bob").expect(404, &format!("PUT {home}contacts/a.vcf"), &[], &card("a", "A", ""))?;
    let mut phone = ann.clone();
    phone.password =
        server.cli(&["password", "app-add", &ann.user, "phone"], "")?.split_whitespace().last().unwrap().to_owned();
    ensure!(phone.home()? == home);
    server.cli(&["password", "set", &ann.user], "another long password\n")?;
    wait("the old password is refused", || Ok(ann.request("PROPFIND /dav/", &[], "")?.status == 401))?;
    ensure!(!server.log().contains("/dav/"));
    Ok(())
}

#[test]
fn rfc_6352_card_is_stored_as_sent_and_never_overwritten_unseen() -> anyhow::Result<()> {
    let server = contacts::start(&["ann"])?;
    let ann = Client::new(&server, "ann");
    let path = format!("{}contacts/zo%C3%AB%20%26.vcf", ann.home()?);
    let [put, get, delete] = ["PUT", "GET", "DELETE"].map(|method| format!("{method} {path}"));
    let first = card("z", "Zoë <&>", &format!("x-Odd;a=\"b\":c|{}|NOTE:after", photo(900_000)));
    let tag = format!("If-Match: {}", ann.expect(201, &put, &["If-None-Match: *"], &first)?.header("etag"));
    ensure!(ann.expect(200, &get, &[], "")?.body == first);
    ann.expect(304, &get, &[&tag.replace("If-", "If-None-")], "")?;
    ann.expect(412, &put, &["If-None-Match: *"], &first)?;
    let second = first.replace("after", "later");
    ann.expect(204, &put, &[&tag], &second)?;
    ann.expect(412, &put, &[&tag], &card("z", "Other device", ""))?;
    ann.expect(412, &delete, &[&tag], "")?;
    ensure!(ann.expect(200, &get, &[], "")?.body == second);
    let scrub = server.cli(&["scrub"], "")?;
    ensure!(scrub.starts_with("1 blobs") && scrub.contains(" 0 findings"), "both versions share their photo: {scrub}");

    let other = put.replace("zo%", "other%");
    for (status, text, cause) in [
        (409, card("z", "Same UID", ""), "no-uid-conflict"),
        (403, card("l", "Large", &photo(1 << 20)), "max-resource-size"),
        (403, "FN:No card".to_owned(), "valid-address-data"),
        (403, card("t", "Two", "").repeat(2), "valid-address-data"),
        (403, card("o", "Old", "").replace("3.0", "2.1"), "supported-address-data"),
    ] {
        ensure!(ann.expect(status, &other, &[], &text)?.body.contains(cause), "{cause}");
    }
    server.cli(&["account", "quota", &ann.user, "--quota-bytes", "1000000"], "")?;
    ensure!(ann.expect(507, &other, &[], &card("q", "Q", &photo(200_000)))?.body.contains("quota-not-exceeded"));
    ann.expect(204, &delete, &[], "")?;
    ann.expect(404, &get, &[], "")?;
    ann.expect(201, &other, &[], &card("q", "Q", &photo(200_000))).map(drop)
}

#[test]
fn rfc_6578_changes_are_reported_once_and_in_pages() -> anyhow::Result<()> {
    let server = contacts::start(&["ann"])?;
    let ann = Client::new(&server, "ann");
    let book = format!("{}club/", ann.home()?);
    let title = |text: &str| format!("<d:set><d:prop><d:displayname>{text}</d:displayname></d:prop></d:set>");
    let put = |name: &str, text: &str| {
        ann.request(&format!("PUT {book}{name}"), &[], &card(name, text, "")).map(|response| response.status)
    };
    ensure!(put("a", "A")? == 409);
    ann.expect(201, &format!("MKCOL {book}"), &[], &xml("d:mkcol", &title("Club")))?;
    ann.expect(405, &format!("MKCOL {book}"), &[], "")?;
    ann.expect(207, &format!("PROPPATCH {book}"), &[], &xml("d:propertyupdate", &title("Chess &amp; Go")))?;
    ensure!(ann.find(&book, 0, "<d:displayname/>")?.elements("d:displayname") == ["Chess &amp; Go"]);
    ["a", "b", "c", "d"].into_iter().try_for_each(|name| put(name, "First").map(drop))?;
    ann.expect(204, &format!("DELETE {book}d"), &[], "")?;

    let first = sync(&ann, &book, "", 2)?;
    ensure!(statuses(&first) == "a=200 b=200 =507");
    ann.expect(204, &format!("DELETE {book}a"), &[], "")?;
    let second = sync(&ann, &book, &token(&first), 2)?;
    ensure!(statuses(&second) == "c=200 a=404", "{second:?}");
    ensure!(put("b", "Second")? == 204 && put("c", "First")? == 204);
    let third = sync(&ann, &book, &token(&second), 0)?;
    ensure!(statuses(&third) == "b=200" && third.body.contains("FN:Second&#13;\n"));
    ensure!(statuses(&sync(&ann, &book, &token(&third), 0)?).is_empty());
    ensure!(token(&ann.find(&book, 0, "<d:sync-token/>")?) == token(&third));

    ann.expect(204, &format!("DELETE {book}"), &[], "")?;
    ann.expect(201, &format!("MKCOL {book}"), &[], "")?;
    for old in [token(&third), "x".to_owned()] {
        ensure!(sync(&ann, &book, &old, 0)?.body.contains("valid-sync-token"));
    }
    Ok(())
}

#[test]
fn rfc_6352_reports_search_convert_and_refuse_bad_xml() -> anyhow::Result<()> {
    let server = contacts::start(&["ann"])?;
    let ann = Client::new(&server, "ann");
    let book = format!("{}contacts/", ann.home()?);
    let four = card("z", "Zoë", "EMAIL;PREF=1:z@x.example|GENDER:F").replace("3.0", "4.0");
    ann.expect(201, &format!("PUT {book}z"), &[], &four)?;
    ann.expect(201, &format!("PUT {book}y"), &[], &card("y", "Yan", "EMAIL:y@x.example"))?;
    ensure!(statuses(&query(&ann, &book, "ZOE", "")?) == "z=200");
    ensure!(
        statuses(&query(&ann, &book, "x.example", "<c:limit><c:nresults>1</c:nresults></c:limit>")?) == "y=200 =507"
    );
    let multiget = |data: &str| {
        let content = format!("<d:prop>{data}</d:prop><d:href>https://h{book}z</d:href><d:href>{book}none</d:href>");
        let response = ann.expect(207, &format!("REPORT {book}"), &[], &xml("c:addressbook-multiget", &content))?;
        ensure!(statuses(&response) == "z=200 none=404");
        Ok(response.elements("card:address-data").concat().replace("&#13;", "\r"))
    };
    ensure!(multiget("<c:address-data version='4.0'/>")? == four);
    let three = multiget("<c:address-data content-type='text/vcard' version='3.0'/>")?;
    ensure!(three.contains("VERSION:3.0") && three.to_uppercase().contains("EMAIL;TYPE=PREF:"), "{three}");
    ensure!(
        multiget("<c:address-data/>")? == three && ann.expect(200, &format!("GET {book}z"), &[], "")?.body == three
    );
    ensure!(ann.expect(200, &format!("GET {book}z"), &["Accept: text/vcard; version=3.0"], "")?.body == three);
    ensure!(
        multiget("<c:address-data version='4.0'><c:prop name='FN'/></c:address-data>")?
            == "BEGIN:VCARD\r\nVERSION:4.0\r\nFN:Zoë\r\nEND:VCARD\r\n"
    );

    let before = server.peak_memory_bytes()?;
    let entities = "<!DOCTYPE a [<!ENTITY a 'aaaa'><!ENTITY b '&a;&a;&a;'>]><a>&b;</a>".to_owned();
    for (status, body) in [
        (400, entities),
        (400, "<a>".repeat(1_000_000)),
        (400, xml("a", &"<b/>".repeat(1_000_000))),
        (413, " ".repeat(5 << 20)),
    ] {
        ann.expect(status, &format!("REPORT {book}"), &[], &body)?;
    }
    ensure!(server.peak_memory_bytes()? < before + (64 << 20));
    Ok(())
}

#[test]
fn books_are_exported_and_imported_with_the_account() -> anyhow::Result<()> {
    let server = contacts::start(&["ann", "bob"])?;
    let (ann, bob) = (Client::new(&server, "ann"), Client::new(&server, "bob"));
    let (home, folder) = (ann.home()?, server.folder().join("export").display().to_string());
    ann.expect(
        201,
        &format!("MKCOL {home}cur/"),
        &[],
        &xml("d:mkcol", "<d:set><d:prop><d:displayname>Club</d:displayname></d:prop></d:set>"),
    )?;
    ann.expect(201, &format!("PUT {home}cur/a"), &[], &card("a", "Åsa", &photo(50_000)))?;
    ann.expect(201, &format!("PUT {home}contacts/b"), &[], &card("b", "B", ""))?;
    (0..2).try_for_each(|_| server.cli(&["export", &ann.user, &folder], "").map(drop))?;
    ensure!(server.cli(&["import", &bob.user, &folder], "")?.matches("1 added").count() == 2);
    ensure!(server.cli(&["import", &ann.user, &folder], "")?.matches("0 added").count() == 2);
    let content = |client: &Client<'_>| {
        let home = client.home()?;
        let cards = |book| anyhow::Ok(sync(client, &format!("{home}{book}/"), "", 0)?.elements("card:address-data"));
        anyhow::Ok([
            client.find(&home, 1, "<d:displayname/>")?.elements("d:displayname"),
            cards("cur")?,
            cards("contacts")?,
        ])
    };
    ensure!(content(&ann)? == content(&bob)?);
    Ok(())
}

#[test]
fn unknown_external_recipients_are_collected_by_policy() -> anyhow::Result<()> {
    let server = contacts::start(&["ann", "bob"])?;
    let (ann, bob) = (Client::new(&server, "ann"), Client::new(&server, "bob"));
    server.cli(&["policy", "set", "contacts.collect", "true", "--account", &ann.user], "")?;
    ann.expect(201, &format!("PUT {}contacts/k", ann.home()?), &[], &card("k", "K", "EMAIL:Known@remote.example"))?;
    for sender in [&bob, &ann] {
        let mut smtp = Dialogue::smtp(server.address("submission"), "EHLO")?;
        let login = must(
            securanet_tests::real_ports::program("base64", &["-w0"]),
            &format!("\0{}\0{}", sender.user, sender.password),
        )?;
        smtp.expect(&format!("AUTH PLAIN {login}"), "235")?;
        smtp.expect(&format!("MAIL FROM:<{}> HOLDFOR=3600", sender.user), "250")?;
        for to in ["new@remote.example", "known@remote.example"] {
            smtp.expect(&format!("RCPT TO:<{to}>"), "250")?;
        }
        smtp.expect("DATA", "354")?;
        smtp.expect(&format!("From: {}\r\nTo: {}\r\n\r\nHello.\r\n.", sender.user, address("bob")), "250")?;
    }
    let collected = |client: &Client<'_>| sync(client, &format!("{}collected/", client.home()?), "", 0);
    wait("the book exists", || Ok(collected(&ann)?.status == 207))?;
    ensure!(
        contacts::between(&collected(&ann)?.body, "EMAIL:", "&") == ["new@remote.example"]
            && collected(&bob)?.status == 404
    );
    Ok(())
}
