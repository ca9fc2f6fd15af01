//! The responses for mail programs that set themselves up: autoconfig, Autodiscover and Apple's profile.

use std::sync::OnceLock;

use securanet_gateway::model::{StoreError, contacts::EXCHANGE_HOST};

use super::*;
use crate::setup::{ClientSetup, Endpoint, Endpoints};

const AUTOCONFIG: &str = "GET /mail/config-v1.1.xml?emailaddress=";
const PROFILE: &str = "GET /apple.mobileconfig?emailaddress=";
const JSON: &str = "GET /autodiscover/autodiscover.json";

fn endpoint(port: u16, is_implicit_tls: bool) -> Endpoint {
    Endpoint { host: domain("mail.example.org"), port, is_implicit_tls }
}

fn endpoints() -> Endpoints {
    Endpoints {
        imap: Some(endpoint(993, true)),
        pop3: Some(endpoint(995, true)),
        submission: Some(endpoint(587, false)),
        https: Some(endpoint(443, true)),
        ldap: Some((endpoint(636, true), "ou=contacts")),
    }
}

fn service(store: &Arc<TestStore>, endpoints: Endpoints) -> ClientSetup {
    ClientSetup::new(store.client(), Arc::new(OnceLock::from(endpoints)))
}

fn get(start: &str, rest: &str) -> Request {
    request(&format!("{start}{rest}"), "")
}

fn pox(address: &str, kind: &str) -> Request {
    let schema = format!("http://schemas.microsoft.com/exchange/autodiscover/{kind}/responseschema/2006a");
    let body = format!(
        "<Autodiscover><Request><EMailAddress>{address}</EMailAddress>\
         <AcceptableResponseSchema>{schema}</AcceptableResponseSchema></Request></Autodiscover>"
    );
    request("POST /Autodiscover/Autodiscover.xml", body)
}

/// The text after each `start`, up to the next tag.
fn texts(document: &str, start: &str) -> String {
    Vec::from_iter(document.split(start).skip(1).filter_map(|rest| rest.split('<').next())).join(" ")
}

/// Checks the status, and a part of the body or the whole target of the redirect.
async fn check(service: &ClientSetup, request: Request, status: u16, expected: &str) {
    let shown = format!("{} {:?}", request.uri, request.body);
    let response = respond(service, request).await;
    let location = response.headers().get(header::LOCATION);
    let fits = location.map_or_else(|| response.body().contains(expected), |location| location == expected);
    assert!(response.status() == status && fits, "{shown}: {response:?}");
}

#[tokio::test]
async fn known_paths_are_served_in_any_letter_case_without_a_login() {
    let service = service(&store(), endpoints());
    for (method, path, is_served) in [
        (Method::GET, "/mail/config-v1.1.xml", true),
        (Method::HEAD, "/.well-known/autoconfig/mail/config-v1.1.xml", true),
        (Method::POST, "/AutoDiscover/AutoDiscover.xml", true),
        (Method::GET, "/autodiscover/autodiscover.json/v1.0/a@x", true),
        (Method::GET, "/apple.mobileconfig", true),
        (Method::PUT, "/autodiscover/autodiscover.xml", false),
        (Method::POST, "/autodiscover/autodiscover.svc", false),
    ] {
        let expected = is_served.then_some(Route { needs_login: false, body_bytes_max: 16 * 1024 });
        assert_eq!(service.route(&method, path), expected, "{method} {path}");
    }
}

#[tokio::test]
async fn each_format_has_its_response_for_a_local_foreign_or_missing_address() {
    let service = service(&store(), endpoints());
    let url = "\"Url\":\"https://mail.example.org/autodiscover/autodiscover.xml\"";
    for (request, status, expected) in [
        (get(AUTOCONFIG, "o'b%26c+d@EXAMPLE.org"), 200, "<username>o'b&amp;c+d@example.org<"),
        (get(AUTOCONFIG, ""), 200, "<username>%EMAILADDRESS%<"),
        (get(AUTOCONFIG, "ann@remote.example"), 404, "not an address of a domain of this server"),
        (get(AUTOCONFIG, "ann"), 404, "not an address of a domain of this server"),
        (get(PROFILE, "b%26c@example.org"), 200, "<key>EmailAddress</key><string>b&amp;c@example.org<"),
        (get(PROFILE, ""), 200, "<form>"),
        (get(PROFILE, "ann@remote.example"), 404, "not an address of a domain of this server"),
        (pox("o&apos;b&amp;c@example.org", "outlook"), 200, "<LoginName>o'b&amp;c@example.org<"),
        (pox("o'b&c@example.org", "outlook"), 200, "<LoginName>o'b&amp;c@example.org<"),
        (pox("ann@example.org", "mobilesync"), 200, "<ErrorCode>601<"),
        (pox("ann@remote.example", "outlook"), 200, "<ErrorCode>500<"),
        (pox("&entity;@example.org", "outlook"), 200, "&amp;entity;"),
        (pox(" ", "outlook"), 200, "<ErrorCode>600<"),
        (get("GET /autodiscover/autodiscover.xml", ""), 200, "<ErrorCode>600<"),
        (get(JSON, "?Email=ann%40example.org&Protocol=AutodiscoverV1"), 200, url),
        (get(JSON, "/v1.0/ann%40example.org?protocol=autodiscoverv1"), 200, url),
        (get(JSON, "?Email=ann@example.org&Protocol=ActiveSync"), 400, "InvalidProtocol"),
        (get(JSON, "?Email=ann@remote.example&Protocol=AutodiscoverV1"), 400, "InvalidUser"),
        (get(JSON, "?Protocol=AutodiscoverV1"), 400, "MandatoryParameterMissing"),
    ] {
        check(&service, request, status, expected).await;
    }
}

#[tokio::test]
async fn mailbox_on_exchange_is_referred_to_the_host_of_the_policy() {
    let store = store();
    add_source(&store, vec![("eve@example.org", EntryKind::Elsewhere)]);
    let service = service(&store, endpoints());
    let json = || get(JSON, "?Email=eve@example.org&Protocol=Active%26Sync");
    check(&service, pox("eve@example.org", "outlook"), 200, "<ErrorCode>500<").await;
    check(&service, json(), 400, "InvalidUser").await;

    store.set_policy(EXCHANGE_HOST, "ex.example.org");
    let url = "https://ex.example.org/autodiscover/autodiscover";
    for (request, status, expected) in [
        (pox("eve@example.org", "outlook"), 200, &*format!("<Action>redirectUrl</Action><RedirectUrl>{url}.xml<")),
        (pox("eve@example.org", "mobilesync"), 302, &format!("{url}.xml")),
        (json(), 302, &format!("{url}.json?Email=eve%40example%2Eorg&Protocol=Active%26Sync")),
        (get(AUTOCONFIG, "eve@example.org"), 404, "on Exchange"),
        (get(PROFILE, "eve@example.org"), 404, "on Exchange"),
        (pox("ann@example.org", "outlook"), 200, "<LoginName>ann@example.org<"),
        (pox("ann@here.example.org", "outlook"), 200, "<LoginName>ann@example.org<"),
    ] {
        check(&service, request, status, expected).await;
    }
}

#[tokio::test]
async fn responses_do_not_reveal_whether_an_account_exists() {
    let store = store();
    let service = service(&store, endpoints());
    let responses = async || {
        let mut all = Vec::new();
        let json = get(JSON, "/v1.0/ann@example.org?Protocol=AutodiscoverV1");
        for request in [
            get(AUTOCONFIG, "ann@example.org"),
            get(PROFILE, "ann@example.org"),
            pox("ann@example.org", "outlook"),
            json,
        ] {
            all.push(format!("{:?}", respond(&service, request).await));
        }
        all
    };
    let before = responses().await;
    store.create_account("ann@example.org", None);
    assert_eq!(responses().await, before);
}

#[tokio::test]
async fn programs_get_the_listeners_that_they_can_use() {
    let store = store();
    let start_tls = Some((endpoint(389, false), "ou=contacts"));
    // The ports in autoconfig, the protocols in Autodiscover, and the accounts in the profile.
    for (endpoints, expected) in [
        (endpoints(), ["993 995 587 636", "IMAP SMTP CardDAV LDAP", "mail.managed carddav.account ldap.account"]),
        (
            Endpoints { imap: None, ..endpoints() },
            ["995 587 636", "POP3 SMTP CardDAV LDAP", "carddav.account ldap.account"],
        ),
        (
            Endpoints { https: None, ldap: start_tls, ..endpoints() },
            ["993 995 587 389", "IMAP SMTP LDAP", "mail.managed"],
        ),
        (Endpoints::default(), [""; 3]),
    ] {
        let service = service(&store, endpoints);
        let found = [
            texts(respond(&service, get(AUTOCONFIG, "ann@example.org")).await.body(), "<port>"),
            texts(respond(&service, pox("ann@example.org", "outlook")).await.body(), "<Type>"),
            texts(respond(&service, get(PROFILE, "ann@example.org")).await.body(), "<string>com.apple."),
        ];
        assert_eq!(found, expected);
    }
}

#[tokio::test]
async fn responses_name_the_kind_of_tls_and_unusual_ports() {
    let ldap = Some((endpoint(1636, true), "ou=contacts"));
    let service = service(&store(), Endpoints { https: Some(endpoint(8443, true)), ldap, ..endpoints() });
    let autoconfig = respond(&service, get(AUTOCONFIG, "ann@example.org")).await.into_body();
    assert_eq!(texts(&autoconfig, "<socketType>"), "SSL SSL STARTTLS SSL");
    assert_eq!(texts(&autoconfig, "<serverURL>"), "https://mail.example.org:8443/dav/");
    let autodiscover = respond(&service, pox("ann@example.org", "outlook")).await.into_body();
    assert_eq!(["<SSL>", "<Encryption>"].map(|start| texts(&autodiscover, start)), ["on on on", "TLS"]);
    check(&service, get(PROFILE, "ann@example.org"), 200, "LDAPAccountHostName</key><string>mail.example.org:1636<")
        .await;
}

#[tokio::test]
async fn profile_replaces_only_the_earlier_one_of_its_address() {
    let store = store();
    let ids = async |address: &str, endpoints| {
        texts(respond(&service(&store, endpoints), get(PROFILE, address)).await.body(), "PayloadUUID</key><string>")
    };
    let first = ids("ann@example.org", endpoints()).await;
    assert_eq!(ids("Ann@Example.org", Endpoints { imap: Some(endpoint(143, false)), ..endpoints() }).await, first);
    let both = format!("{first} {}", ids("bob@example.org", endpoints()).await);
    assert_eq!(std::collections::HashSet::<&str>::from_iter(both.split(' ')).len(), 8, "{both}");
}

#[tokio::test]
async fn starting_node_and_failing_store_are_temporary_errors() {
    let store = store();
    let starting = ClientSetup::new(store.client(), Arc::default());
    check(&starting, get(AUTOCONFIG, "ann@example.org"), 503, "try again later").await;
    store.fail(|_| Some(StoreError::Busy));
    for request in [get(AUTOCONFIG, "ann@example.org"), pox("ann@example.org", "outlook")] {
        check(&service(&store, endpoints()), request, 503, "try again later").await;
    }
}
