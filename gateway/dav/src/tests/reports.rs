//! The reports: multiget, query, and synchronisation with its tokens.

use securanet_gateway::model::contacts::{COMPANY_LIST, SYNC_CARDS_MAX};

use super::*;

impl Site {
    async fn sync(&self, book: &str, token: &str, results_max: usize) -> Received {
        let content = format!("<sync-token>{token}</sync-token><limit><nresults>{results_max}</nresults></limit>");
        self.send(&format!("REPORT {book}"), &document("sync-collection", &content)).await
    }

    async fn query(&self, book: &str, name: &str, more: &str) -> Received {
        let filter = format!(
            "<c:filter><c:prop-filter name='FN'><c:text-match>{name}</c:text-match></c:prop-filter></c:filter>"
        );
        self.send(&format!("REPORT {book}"), &document("c:addressbook-query", &format!("{filter}{more}"))).await
    }
}

impl Received {
    fn token(&self) -> String {
        xml::parse(self.body.as_bytes()).unwrap().child(DAV, "sync-token").unwrap().text.clone()
    }
}

/// RFC 6352 8.7.
#[tokio::test]
async fn multiget_has_a_response_for_each_reference() {
    let site = Site::new();
    site.put("a", "A").await;
    let home = &site.home;
    let references = [
        format!("{home}/contacts/a"),
        format!("\n https://mail.example.org{home}/contacts/%61 "),
        format!("{home}/contacts/b&amp;c"),
        format!("{home}/company/a"),
        "/dav/addressbooks/99/contacts/a".to_owned(),
    ];
    let body = document("c:addressbook-multiget", &references.map(|href| format!("<href>{href}</href>")).concat());
    assert_eq!(site.send("REPORT ~/contacts/", &body).await.resources(), ["a", "a", "b&c 404", "a 404", "a 404"]);
}

/// RFC 6352 10.4.
#[tokio::test]
async fn address_data_has_the_requested_version_and_properties() {
    let site = Site::new();
    site.put("a", "A & B").await;
    let request = async |attributes: &str, content: &str| {
        site.query("~/contacts/", "", &format!("<prop><c:address-data {attributes}>{content}</c:address-data></prop>"))
            .await
    };
    for (attributes, content, expected) in [
        ("", "", "VERSION:3.0\r\nUID:a\r\nFN:A & B"),
        ("content-type='text/vcard' version='4.0'", "", "VERSION:4.0\r\nUID:a\r\nFN:A & B"),
        ("version='4.0'", "<c:prop name='fn'/>", "VERSION:4.0\r\nFN:A & B"),
        ("version='4.0'", "<c:prop name='UID'/><c:prop name='FN' novalue='yes'/>", "VERSION:4.0\r\nUID:a\r\nFN:"),
    ] {
        let response = request(attributes, content).await.responses().remove(0);
        let data = &response.child(DAV, "propstat").unwrap().children[0].children[0].text;
        assert_eq!(*data, format!("BEGIN:VCARD\r\n{expected}\r\nEND:VCARD\r\n"), "{attributes} {content}");
    }
    for attributes in ["version='2.1'", "content-type='application/vcard+json'", "content-type='text/calendar'"] {
        let refusal = request(attributes, "").await;
        assert!(refusal.status == 403 && refusal.body.contains("<card:supported-address-data/>"), "{refusal:?}");
    }
}

/// RFC 6352 8.6.1 and 8.6.2.
#[tokio::test]
async fn query_says_when_its_limit_has_cut_the_results() {
    let site = Site::new();
    for (name, full_name) in [("a", "Péter Li"), ("b", "Paul"), ("c", "Peter Pan")] {
        site.put(name, full_name).await;
    }
    let limit = |count| format!("<c:limit><c:nresults>{count}</c:nresults></c:limit>");
    for (name, more, expected) in [
        ("peter", String::new(), "a c"),
        ("peter", limit("2"), "a c"),
        ("peter", limit("1"), "a contacts 507"),
        ("mary", limit("1"), ""),
    ] {
        assert_eq!(site.query("~/contacts/", name, &more).await.resources().join(" "), expected, "{name} {more}");
    }
    assert_eq!(site.query("~/contacts/", "peter", &limit("many")).await.status, 400);
}

#[tokio::test]
async fn search_of_a_list_that_cannot_be_synchronised_has_500_visible_results() {
    let site = Site::new();
    let names: Vec<String> = (0..501).map(|number| format!("person{number}")).collect();
    site.publish(&Vec::from_iter(names.iter().map(|name| (name.as_str(), None)))).await;
    site.publish(&[("person-of-another-domain", Some("other.example"))]).await;
    site.store.set_policy(COMPANY_LIST, "domain");
    for (book, cards_max, last) in [
        ("~/company/", "501", "person99.vcf"),
        ("~/company/", "500", "company 507"),
        ("/dav/directory/", "501", "directory 507"),
    ] {
        site.store.set_policy(SYNC_CARDS_MAX, cards_max);
        let found = site.query(book, "person", "").await.resources();
        assert_eq!((found.len(), found[0].as_str(), found[500].as_str()), (501, "person0.vcf", last));
        assert_eq!(site.sync(book, "", 1).await.status, if last.ends_with("507") { 403 } else { 207 });
    }
}

/// RFC 6578 3.4 and 3.5.
#[tokio::test]
async fn synchronisation_reports_each_change_since_the_token_once() {
    let site = Site::new();
    let mut token = String::new();
    for (changes, expected) in [
        ("", ""),
        ("a=1 b=1 c=1 c=", "a, b"),
        ("", ""),
        ("a=1", ""),
        ("b=2 d=1 b=3", "d, b"),
        ("a= b= b=4", "a 404, b"),
        ("e=1 e=", "e 404"),
    ] {
        for change in changes.split_whitespace() {
            match change.split_once('=').unwrap() {
                (name, "") => assert_eq!(site.send(&format!("DELETE ~/contacts/{name}"), "").await.status, 204),
                (name, full_name) => drop(site.put(name, full_name).await),
            }
        }
        let report = site.sync("~/contacts/", &token, 100).await;
        assert_eq!(report.resources().join(", "), expected, "{changes}");
        token = report.token();
        for property in ["<sync-token/>", "<getctag xmlns='http://calendarserver.org/ns/'/>"] {
            assert_eq!(site.property("~/contacts/", property).await.unwrap().text, token, "{changes}");
        }
    }
    assert_eq!(site.sync("~/contacts/", "", 100).await.resources(), ["d", "b"]);
}

/// RFC 6578 3.6.
#[tokio::test]
async fn truncated_synchronisation_continues_and_sees_changes_between_its_pages() {
    let site = Site::new();
    for name in ["a", "b", "c", "d", "e"] {
        site.put(name, "1").await;
    }
    site.send("DELETE ~/contacts/e", "").await;
    let first = site.sync("~/contacts/", "", 2).await;
    assert_eq!(first.resources(), ["a", "b", "contacts 507"]);
    site.send("DELETE ~/contacts/a", "").await;
    site.put("b", "2").await;
    let second = site.sync("~/contacts/", &first.token(), 2).await;
    assert_eq!(second.resources(), ["c", "d", "contacts 507"]);
    assert_eq!(site.sync("~/contacts/", &second.token(), 2).await.resources(), ["a 404", "b"]);
}

/// RFC 6578 3.2.
#[tokio::test]
async fn token_of_another_book_view_or_time_is_invalid() {
    let site = Site::new();
    site.publish(&[("a", None)]).await;
    site.send("MKCOL ~/new/", "").await;
    site.put("a", "A").await;
    let own = site.sync("~/contacts/", "", 9).await.token();
    let of_whole_list = site.sync("~/company/", "", 9).await.token();
    let of_deleted_book = site.sync("~/new/", "", 9).await.token();
    site.store.set_policy(COMPANY_LIST, "domain");
    site.send("DELETE ~/new/", "").await;
    site.send("MKCOL ~/new/", "").await;
    for (book, token) in [
        ("~/contacts/", "urn:other:1"),
        ("~/contacts/", &format!("{own}x")),
        ("~/contacts/", &format!("{}-99-99", own.split('-').next().unwrap())),
        ("~/new/", &own),
        ("~/new/", &of_deleted_book),
        ("~/company/", &of_whole_list),
    ] {
        let refusal = site.sync(book, token, 9).await;
        assert!(refusal.status == 403 && refusal.body.contains("<d:valid-sync-token/>"), "{book} {token}: {refusal:?}");
    }
}

#[tokio::test]
async fn card_that_moves_to_another_domain_is_reported_as_removed() {
    let site = Site::new();
    site.store.set_policy(COMPANY_LIST, "domain");
    site.publish(&[("a", Some("example.org")), ("b", Some("other.example"))]).await;
    let first = site.sync("~/company/", "", 9).await;
    assert_eq!(first.resources(), ["a.vcf"]);
    site.publish(&[("a", Some("other.example")), ("b", Some("example.org"))]).await;
    assert_eq!(site.sync("~/company/", &first.token(), 9).await.resources(), ["a.vcf 404", "b.vcf"]);
}
