//! What Apple's programs and Thunderbird need, and requests to single cards and missing books.

use securanet_gateway::contacts::SETTINGS_BOOK;

use super::*;
use crate::xml::APPLE;

const MAC: &str = "User-Agent: macOS/15.1 (24B83) AddressBookCore/1";

/// The last segments of the paths of the books.
async fn books(site: &Site, field: &str) -> Vec<String> {
    site.send(&format!("PROPFIND ~/\r\n{field}"), "").await.resources().split_off(1)
}

#[tokio::test]
async fn default_book_is_first_and_for_a_mac_also_by_its_path() {
    let site = Site::new();
    site.put("a", "A").await;
    site.publish(&[("boss", None)]).await;
    assert_eq!(site.send("MKCOL ~/Alps/", "").await.status, 201);
    assert_eq!(site.send("PUT ~/collected/b", &card("b", "B")).await.status, 201);
    assert_eq!(
        books(&site, "User-Agent: iOS/18.1 dataaccessd/1.0").await,
        ["contacts", "Alps", "collected", "company"]
    );
    assert_eq!(books(&site, MAC).await, ["contacts", "z--Alps", "z--collected", "z--company"]);
    for (book, name) in [("z--collected", "b"), ("collected", "b"), ("z--company", "boss.vcf")] {
        let multiget = document("c:addressbook-multiget", &format!("<href>{}/{book}/{name}</href>", site.home));
        assert_eq!(site.send(&format!("REPORT ~/{book}/\r\n{MAC}"), &multiget).await.resources(), [name]);
    }
    assert_eq!(site.send(&format!("PUT ~/z--company/c\r\n{MAC}"), &card("c", "C")).await.status, 403);
}

#[tokio::test]
async fn own_card_is_kept_on_the_home() {
    let site = Site::new();
    site.put("me", "Ann").await;
    let own = format!("{}/contacts/me", site.home);
    let me_card = |value: &str| format!("<me-card xmlns='{APPLE}'><href xmlns='{DAV}'>{value}</href></me-card>");
    let name = format!("<me-card xmlns='{APPLE}'/>");
    assert!(site.property("~/", &name).await.is_none());
    for (action, properties, status, expected) in [
        ("set", me_card(&own), "200", Some(&own)),
        ("set", me_card("/dav/addressbooks/99/contacts/other"), "403", Some(&own)),
        ("set", me_card(&format!("{own}2")) + "<displayname>A</displayname>", "403", Some(&own)),
        ("remove", name.clone(), "200", None),
        ("set", me_card(&format!("https://mail.example.org{own}")), "200", Some(&own)),
    ] {
        let update = document("propertyupdate", &format!("<{action}><prop>{properties}</prop></{action}>"));
        let response = site.send("PROPPATCH ~/", &update).await.responses().remove(0);
        assert_eq!(status_of(response.child(DAV, "propstat").unwrap()), status, "{properties}");
        assert_eq!(site.property("~/", &name).await.as_ref().map(leaves).as_ref(), expected, "{properties}");
    }
    assert_eq!(books(&site, "Depth: 1").await, ["contacts", "company"]);
    let hidden = Resource::Book(path::BookPath::named(SETTINGS_BOOK)).href(site.account.id);
    assert_eq!(site.send(&format!("DELETE {hidden}"), "").await.status, 404);
}

#[tokio::test]
async fn invalid_sync_token_gets_400_only_for_thunderbird() {
    let site = Site::new();
    let report = document("sync-collection", "<sync-token>urn:other:1</sync-token>");
    for (program, status) in [
        ("Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Thunderbird/140.5.0", 400),
        ("DAVx5/4.4 (dav4jvm; okhttp/4.12.0) Android/14", 403),
    ] {
        let refusal = site.send(&format!("REPORT ~/contacts/\r\nUser-Agent: {program}"), &report).await;
        assert!(refusal.status == status && refusal.body.contains("<d:valid-sync-token/>"), "{refusal:?}");
    }
}

/// RFC 6352 8.6 and 8.7.
#[tokio::test]
async fn report_on_a_card_is_about_that_card() {
    let site = Site::new();
    site.put("a", "Peter Li").await;
    site.put("b", "Peter Pan").await;
    for (text, expected) in [("peter", "a"), ("pan", "")] {
        let filter = format!(
            "<c:filter><c:prop-filter name='FN'><c:text-match>{text}</c:text-match></c:prop-filter></c:filter>"
        );
        let found = site.send("REPORT ~/contacts/a", &document("c:addressbook-query", &filter)).await;
        assert_eq!(found.resources().join(" "), expected, "{text}");
    }
    let both = ["a", "b"].map(|name| format!("<href>{}/contacts/{name}</href>", site.home)).concat();
    let found = site.send("REPORT ~/contacts/a", &document("c:addressbook-multiget", &both)).await;
    assert_eq!(found.resources(), ["a", "b 404"]);
    assert_eq!(site.send("REPORT ~/contacts/a", &document("sync-collection", "")).await.status, 403);
}

#[tokio::test]
async fn missing_book_or_card_is_not_found_by_any_method() {
    let site = Site::new();
    let colour = document("propertyupdate", "<set><prop><colour/></prop></set>");
    let reports = ["c:addressbook-query", "c:addressbook-multiget", "sync-collection", "expand-property"];
    let reports = reports.map(|report| ("REPORT", document(report, "")));
    let others = ["GET", "HEAD", "PROPFIND", "DELETE"].map(|method| (method, String::new()));
    for (method, body) in reports.into_iter().chain(others).chain([("PROPPATCH", colour)]) {
        for path in ["~/missing/", "~/missing/a", "~/contacts/missing"] {
            assert_eq!(site.send(&format!("{method} {path}"), &body).await.status, 404, "{method} {path} {body}");
        }
    }
}
