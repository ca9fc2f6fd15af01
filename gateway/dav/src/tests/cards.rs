//! GET, PUT and DELETE of cards, with their conditions and preconditions.

use securanet_gateway::{
    model::{account::AccountCommand, directory::Quota},
    store::client::AccountLocation,
};

use super::*;

/// RFC 6352 6.3.2.3.
#[tokio::test]
async fn card_is_returned_as_it_was_sent_with_a_strong_tag() {
    let site = Site::new();
    let photo = format!("PHOTO;ENCODING=b:{}\r\n", "QUJD".repeat(20_000));
    for (name, text) in [
        ("plain", card("plain", "Zoë & <Li>")),
        ("lf", card("lf", "A").replace("\r\n", "\n")),
        ("no-uid", card("", "A").replace("UID:\r\n", "x-own;a=1:folded\r\n  line\r\n")),
        ("photo", card("photo", "A").replace("END:", &format!("{photo}END:"))),
    ] {
        let stored = site.send(&format!("PUT ~/contacts/{name}"), &text).await;
        let read = site.send(&format!("GET ~/contacts/{name}"), "").await;
        assert_eq!([stored.status, read.status], [201, 200], "{name}");
        assert_eq!(read.body, text);
        assert_eq!(read.field("content-type"), "text/vcard; charset=utf-8");
        assert!(read.field("etag").starts_with('"') && read.field("etag") == stored.field("etag"), "{read:?}");
    }
}

/// RFC 9110 13.1.1 and 13.1.2.
#[tokio::test]
async fn condition_decides_whether_a_card_is_changed() {
    let site = Site::new();
    // The statuses: PUT of a present card, PUT of a missing one, DELETE of a present one.
    for (field, expected) in [
        ("Other: 1", [204, 201, 204]),
        ("If-None-Match: *", [412, 201, 412]),
        ("If-Match: *", [204, 412, 204]),
        ("If-Match: TAG", [204, 412, 204]),
        ("If-Match: \"other\", TAG", [204, 412, 204]),
        ("If-Match: \"00000000000000000000000000000000\"", [412; 3]),
        ("If-Match: W/TAG", [412; 3]),
        ("If-Match:", [412; 3]),
        ("If-Match: TAG\r\nIf-None-Match: *", [400; 3]),
    ] {
        for (request, expected) in
            ["PUT ~/contacts/a", "PUT ~/contacts/b", "DELETE ~/contacts/a"].into_iter().zip(expected)
        {
            site.send("DELETE ~/contacts/b", "").await;
            let tag = site.put("a", "Old").await;
            let body =
                if request.starts_with("PUT") { card(&request[request.len() - 1..], "New") } else { String::new() };
            let status = site.send(&format!("{request}\r\n{}", field.replace("TAG", &tag)), &body).await.status;
            assert_eq!(status, expected, "{request}, {field}");
            let is_unchanged = site.send("GET ~/contacts/a", "").await.field("etag") == tag;
            assert_eq!(is_unchanged, status != 204, "{request}, {field}");
        }
    }
}

#[tokio::test]
async fn known_card_is_not_sent_again() {
    let site = Site::new();
    let old = site.put("a", "Old").await;
    let new = site.put("a", "New").await;
    for (known, expected) in [(&*new, 304), (&format!("{old}, {new}"), 304), ("*", 304), (&old, 200)] {
        let read = site.send(&format!("GET ~/contacts/a\r\nIf-None-Match: {known}"), "").await;
        assert_eq!((read.status, read.field("etag")), (expected, &*new), "{known}");
    }
}

/// RFC 6352 6.3.2.1, RFC 4918 9.7.1.
#[tokio::test]
async fn refused_card_is_not_stored() {
    let site = Site::new();
    site.put("taken", "A").await;
    let valid = card("a", "A");
    let with = |lines: String| valid.replace("END:", &format!("{lines}END:"));
    let conflict = format!("<card:no-uid-conflict><d:href>{}/contacts/taken<", site.home);
    for (path, text, status, reason) in [
        ("~/contacts/a", String::new(), 403, "<card:valid-address-data/>"),
        ("~/contacts/a", valid.replace("VCARD", "VCALENDAR"), 403, "<card:valid-address-data/>"),
        ("~/contacts/a", valid.repeat(2), 403, "<card:valid-address-data/>"),
        ("~/contacts/a", with("NOTE:a\r\n".repeat(2001)), 403, "<card:valid-address-data/>"),
        ("~/contacts/a", valid.replace("3.0", "2.1"), 403, "<card:supported-address-data/>"),
        ("~/contacts/a", with(format!("NOTE:{}\r\n", "a".repeat(CARD_BYTES_MAX))), 403, "<card:max-resource-size/>"),
        ("~/contacts/a", card("taken", "B"), 409, &conflict),
        ("~/missing/a", valid.clone(), 409, "no such address book"),
        ("~/company/a", valid.clone(), 403, "<d:need-privileges/>"),
        ("/dav/directory/a", valid.clone(), 403, "<d:need-privileges/>"),
        ("/dav/addressbooks/99/contacts/a", valid.clone(), 404, "not found"),
    ] {
        let refusal = site.send(&format!("PUT {path}"), &text).await;
        assert!(refusal.status == status && refusal.body.contains(reason), "{path} {text:.80}: {refusal:?}");
        assert_eq!(site.send(&format!("GET {path}"), "").await.status, 404);
    }
}

/// RFC 4331 6.
#[tokio::test]
async fn card_above_the_quota_is_refused() {
    let site = Site::new();
    let quota = Quota { bytes_max: Some(1000), messages_max: None };
    let Account { tenant, domain, .. } = site.account;
    site.store.change_account(AccountLocation::of(&site.account), AccountCommand::Provision { tenant, domain, quota });
    let refusal = site.send("PUT ~/contacts/a", &card("a", &"a".repeat(1000))).await;
    assert!(refusal.status == 507 && refusal.body.contains("<d:quota-not-exceeded/>"), "{refusal:?}");
}

/// RFC 6352 5.1.1 and 10.4.
#[tokio::test]
async fn card_has_the_requested_version_or_else_version_3() {
    let site = Site::new();
    site.put("three", "A").await;
    assert_eq!(site.send("PUT ~/contacts/four", &card("four", "B").replace("3.0", "4.0")).await.status, 201);
    for (accept, expected) in [
        ("", "VERSION:3.0"),
        ("*/*", "VERSION:3.0"),
        ("text/vcard", "VERSION:3.0"),
        ("text/vcard; version=4.0", "VERSION:4.0"),
        ("text/vcard, TEXT/VCARD;Version=4.0", "VERSION:4.0"),
        ("text/vcard;version=\"4.0\", text/vcard;version=3.0", "VERSION:4.0"),
        ("text/vcard;version=3.0, text/vcard;version=4.0", "VERSION:3.0"),
        ("text/vcard;version=3.0;q=0.8, text/vcard;version=4.0;q=0.85", "VERSION:4.0"),
        ("text/vcard;version=4.0;q=0.5, text/vcard", "VERSION:3.0"),
        ("text/vcard;version=4.0;q=0", "VERSION:3.0"),
        ("application/vcard+json;version=4.0, text/vcard;q=0.5", "VERSION:3.0"),
        ("text/vcard;version=5.0", "VERSION:3.0"),
    ] {
        for name in ["three", "four"] {
            let read = site.send(&format!("GET ~/contacts/{name}\r\nAccept: {accept}"), "").await;
            assert!(read.body.contains(expected) && read.field("vary") == "Accept, User-Agent", "{accept}: {read:?}");
        }
    }
    let query = document("c:addressbook-query", "<prop><c:address-data/></prop>");
    assert_eq!(site.send("REPORT ~/contacts/", &query).await.body.matches("VERSION:3.0").count(), 2);
    let for_thunderbird = site.send("REPORT ~/contacts/\r\nUser-Agent: Gecko/20100101 Thunderbird/140.0", &query).await;
    assert_eq!(for_thunderbird.body.matches("VERSION:4.0").count(), 2);
}
