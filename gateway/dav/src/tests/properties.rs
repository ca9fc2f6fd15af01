//! Discovery, methods, and the properties of books: PROPFIND, PROPPATCH and MKCOL.

use securanet_gateway::model::contacts::{BOOKS_MAX, COMPANY_LIST, SYNC_CARDS_MAX};

use super::*;

fn update(root: &str, properties: &str) -> String {
    document(root, &format!("<set><prop>{properties}</prop></set>"))
}

/// RFC 6764 5 and 6, RFC 6352 7.1.1.
#[tokio::test]
async fn discovery_leads_from_the_well_known_path_to_the_books() {
    let site = Site::new();
    let redirect = site.send("PROPFIND /.well-known/carddav", "").await;
    assert_eq!((redirect.status, redirect.field("location")), (307, "/dav/"));
    let principal = site.property("/dav/", "<current-user-principal/>").await.unwrap().children.remove(0).text;
    let home = site.property(&principal, "<c:addressbook-home-set/>").await.unwrap().children.remove(0).text;
    assert_eq!(
        site.send(&format!("PROPFIND {home}"), "").await.resources(),
        [site.account.id.to_string().as_str(), "contacts", "company"]
    );
}

#[tokio::test]
async fn only_the_well_known_path_needs_no_login() {
    let dav = Dav::new(Site::new().books);
    for (method, path, needs_login) in [
        ("GET", "/.well-known/carddav/", Some(false)),
        ("GET", "/dav", Some(true)),
        ("OPTIONS", "/dav/", Some(true)),
        ("PUT", "/dav/addressbooks/1/contacts/a", Some(true)),
        ("PROPFIND", "/", Some(true)),
        ("GET", "/", None),
        ("PROPFIND", "/david", None),
        ("PROPFIND", "/.well-known/caldav", None),
    ] {
        let route = dav.route(&method.parse().unwrap(), path);
        assert_eq!(route.map(|route| route.needs_login), needs_login, "{method} {path}");
    }
}

#[tokio::test]
async fn request_that_does_not_fit_its_resource_is_refused() {
    let site = Site::new();
    site.put("a", "A").await;
    for (request, body, status, reason) in [
        ("COPY ~/contacts/a", "", 405, ""),
        ("MOVE ~/contacts/a", "", 405, ""),
        ("LOCK ~/contacts/a", "", 405, ""),
        ("PUT ~/contacts/", "", 405, ""),
        ("DELETE ~/", "", 405, ""),
        ("DELETE ~/contacts/b", "", 404, ""),
        ("DELETE ~/missing/", "", 404, ""),
        ("DELETE ~/company/", "", 403, "<d:need-privileges/>"),
        ("MKCOL ~/contacts/inner/", "", 403, "<card:addressbook-collection-location-ok/>"),
        (
            "MKCOL ~/new/",
            &update("mkcol", "<resourcetype><collection/></resourcetype>"),
            403,
            "<d:valid-resourcetype/>",
        ),
        ("PROPPATCH ~/missing/", &update("propertyupdate", "<displayname>A</displayname>"), 404, ""),
        (
            "PROPPATCH ~/company/",
            &update("propertyupdate", "<displayname>A</displayname>"),
            403,
            "<d:need-privileges/>",
        ),
        ("PROPFIND ~/missing/", "", 404, ""),
        ("PROPFIND ~/missing/\r\nDepth: 0", "", 404, ""),
        ("PROPFIND /dav/principals/99/", "", 404, ""),
        ("PROPFIND ~/", "<propfind", 400, ""),
        ("PROPFIND ~/", "<!DOCTYPE propfind><propfind/>", 400, "document types"),
        ("PROPFIND ~/", &document("propfind", &format!("<prop>{}</prop>", "<a/>".repeat(101))), 400, "100 properties"),
        ("PROPFIND ~/", &" ".repeat(4 * 1024 * 1024 + 1), 413, ""),
        ("REPORT ~/", &document("sync-collection", ""), 403, "<d:supported-report/>"),
        ("REPORT ~/contacts/", &document("expand-property", ""), 403, "<d:supported-report/>"),
    ] {
        let refusal = site.send(request, body).await;
        assert!(refusal.status == status && refusal.body.contains(reason), "{request}: {refusal:?}");
        assert_eq!(refusal.field("allow").contains("PROPFIND"), status == 405, "{request}");
    }
    assert!(site.send("OPTIONS ~/contacts/", "").await.field("dav").starts_with("1, 3, addressbook"));
}

#[tokio::test]
async fn property_has_the_value_of_its_resource() {
    let site = Site::new();
    let tag = site.put("a", "A").await;
    let size = card("a", "A").len().to_string();
    let principal = format!("/dav/principals/{}/", site.account.id);
    let reading = "read read-current-user-privilege-set";
    let writing = format!("{reading} write write-properties write-content bind unbind");
    for (path, property, expected) in [
        (&*principal, "<displayname/>", Some("ann@example.org")),
        (&principal, "<resourcetype/>", Some("collection principal")),
        (&principal, "<c:directory-gateway/>", Some("/dav/directory/")),
        ("~/", "<resourcetype/>", Some("collection")),
        ("~/contacts/", "<resourcetype/>", Some("collection addressbook")),
        ("~/contacts/", "<displayname/>", Some("Contacts")),
        ("~/contacts/", "<c:max-resource-size/>", Some("1048576")),
        ("~/contacts/", "<c:supported-collation-set/>", Some("i;unicode-casemap i;ascii-casemap i;octet")),
        ("~/contacts/", "<supported-report-set/>", Some("addressbook-multiget addressbook-query sync-collection")),
        ("~/contacts/", "<current-user-privilege-set/>", Some(&writing)),
        ("~/contacts/", "<getetag/>", None),
        ("~/contacts/", "<displayname xmlns='other'/>", None),
        ("~/contacts/a", "<getetag/>", Some(&tag)),
        ("~/contacts/a", "<getcontentlength/>", Some(&size)),
        ("~/contacts/a", "<resourcetype/>", Some("resourcetype")),
        ("~/company/", "<displayname/>", Some("Company address list")),
        ("~/company/", "<current-user-privilege-set/>", Some(reading)),
        ("/dav/directory/", "<resourcetype/>", Some("collection addressbook directory")),
        ("/dav/directory/", "<supported-report-set/>", Some("addressbook-multiget addressbook-query")),
        ("/dav/directory/", "<sync-token/>", None),
    ] {
        assert_eq!(site.property(path, property).await.as_ref().map(leaves).as_deref(), expected, "{path} {property}");
    }
}

/// RFC 4918 9.1.
#[tokio::test]
async fn depth_and_kind_of_propfind_select_resources_and_values() {
    let site = Site::new();
    let tag = site.put("a", "A").await;
    for (depth, expected) in [("0", &["contacts"][..]), ("1", &["contacts", "a"]), ("infinity", &["contacts", "a"])] {
        assert_eq!(site.send(&format!("PROPFIND ~/contacts/\r\nDepth: {depth}"), "").await.resources(), expected);
    }
    for (kind, expected) in [("<allprop/>", &*tag), ("<propname/>", "<d:getetag/>")] {
        let body = site.send("PROPFIND ~/contacts/a", &document("propfind", kind)).await.body;
        assert!(body.contains(expected) && !body.contains("HTTP/1.1 404"), "{body}");
    }
}

/// RFC 5689 3, RFC 4918 9.2 and 9.3.1.
#[tokio::test]
async fn book_is_created_changed_as_a_whole_and_deleted() {
    let site = Site::new();
    let title = async || site.property("~/new/", "<displayname/>").await.unwrap().text;
    let create = update(
        "mkcol",
        "<resourcetype><collection/><c:addressbook/></resourcetype><displayname>A &amp; B</displayname><colour/>",
    );
    for expected in [201, 405] {
        assert_eq!(site.send("MKCOL ~/new/", &create).await.status, expected);
    }
    assert_eq!(title().await, "A & B");
    for (body, statuses, expected) in [
        (update("propertyupdate", "<displayname>C</displayname>"), "displayname 200", "C"),
        (update("propertyupdate", "<displayname>D</displayname><colour/>"), "colour 403, displayname 424", "C"),
        (document("propertyupdate", "<remove><prop><displayname/></prop></remove>"), "displayname 200", "new"),
    ] {
        let response = site.send("PROPPATCH ~/new/", &body).await.responses().remove(0);
        let found = response.all(DAV, "propstat").map(|one| format!("{} {}", leaves(&one.children[0]), status_of(one)));
        assert_eq!(Vec::from_iter(found).join(", "), statuses);
        assert_eq!(title().await, expected);
    }
    assert_eq!(site.send("PUT ~/new/a", &card("a", "A")).await.status, 201);
    assert_eq!(site.send("DELETE ~/new/", "").await.status, 204);
    assert_eq!(site.send("GET ~/new/a", "").await.status, 404);
}

#[tokio::test]
async fn book_above_the_limit_is_refused() {
    let site = Site::new();
    site.put("a", "A").await;
    for number in 2..=BOOKS_MAX {
        assert_eq!(site.send(&format!("MKCOL ~/{number}/"), "").await.status, 201, "{number}");
    }
    assert_eq!(site.send("MKCOL ~/last/", "").await.status, 507);
}

#[tokio::test]
async fn policies_decide_what_is_seen_of_the_company_address_list() {
    let site = Site::new();
    site.publish(&[("common", None), ("other", Some("other.example")), ("own", Some("example.org"))]).await;
    // The statuses: listing of the book, GET of a card of the own domain and of one of another domain.
    for (part, cards_max, statuses, listed) in [
        ("all", "3", [207, 200, 200], "company common.vcf other.vcf own.vcf"),
        ("domain", "2", [207, 200, 404], "company common.vcf own.vcf"),
        ("all", "2", [403, 200, 200], ""),
        ("none", "3", [404, 404, 404], ""),
    ] {
        site.store.set_policy(COMPANY_LIST, part);
        site.store.set_policy(SYNC_CARDS_MAX, cards_max);
        let listing = site.send("PROPFIND ~/company/", "").await;
        let own = site.send("GET ~/company/own.vcf", "").await;
        let other = site.send("GET /dav/directory/other.vcf", "").await;
        assert_eq!([listing.status, own.status, other.status], statuses, "{part} {cards_max}");
        assert!(listing.status != 207 || listing.resources().join(" ") == listed, "{listing:?}");
        let is_offered = site.send("PROPFIND ~/", "").await.resources().contains(&"company".to_owned());
        assert_eq!(is_offered, listing.status == 207, "{part} {cards_max}");
    }
}
