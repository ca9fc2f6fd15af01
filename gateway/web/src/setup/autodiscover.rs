//! Autodiscover for Outlook and for the Exchange accounts of phones: POX (MS-OXDSCLI, MS-ASCMD 2.2.1.1) and JSON v2.

use hyper::{StatusCode, header};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::json;

use super::{Endpoint, Endpoints, Mailbox, XML, pox_request::element};
use crate::{Request, Response, escape};

const SCHEMAS: &str = "http://schemas.microsoft.com/exchange/autodiscover";
const POX_PATH: &str = "/autodiscover/autodiscover.xml";
const JSON: &str = "application/json; charset=utf-8";

fn document(schema: &str, content: &str) -> Response {
    let body = format!(
        "<?xml version=\"1.0\" encoding=\"utf-8\"?>\n<Autodiscover xmlns=\"{SCHEMAS}/responseschema/2006\">\n\
         <Response xmlns=\"{SCHEMAS}/{schema}\">\n{content}</Response>\n</Autodiscover>\n"
    );
    Response::new(StatusCode::OK, XML, body)
}

/// After an error the client tries its other ways to find a server.
pub(super) fn error(code: u16, message: &str) -> Response {
    let error = format!(
        "<Error Time=\"00:00:00.0000000\" Id=\"0\"><ErrorCode>{code}</ErrorCode><Message>{message}</Message><DebugData/></Error>\n"
    );
    document("responseschema/2006", &error)
}

pub(super) fn pox(endpoints: &Endpoints, mailbox: &Mailbox, request: &Request) -> Response {
    let schema = element(&request.body, "AcceptableResponseSchema").unwrap_or_default();
    let is_active_sync = schema.contains("mobilesync");
    let account = |content: &str| {
        document(
            "outlook/responseschema/2006a",
            &format!("<Account>\n<AccountType>email</AccountType>{content}</Account>\n"),
        )
    };
    match mailbox {
        // This schema can only refer to another address, so its clients follow an HTTP redirect.
        Mailbox::Exchange(Some(host)) if is_active_sync => {
            Response::empty(StatusCode::FOUND).with(header::LOCATION, &format!("https://{host}{POX_PATH}"))
        }
        Mailbox::Exchange(Some(host)) => {
            account(&format!("<Action>redirectUrl</Action><RedirectUrl>https://{host}{POX_PATH}</RedirectUrl>\n"))
        }
        Mailbox::Here(_) if is_active_sync => error(601, "This server has no ActiveSync. Add an IMAP account."),
        Mailbox::Here(address) => {
            account(&format!("<Action>settings</Action>\n{}", protocols(endpoints, &escape(&address.to_string()))))
        }
        Mailbox::Exchange(None) | Mailbox::Foreign => error(500, "The email address cannot be found."),
    }
}

fn protocols(endpoints: &Endpoints, user: &str) -> String {
    let protocol = |kind: &str, Endpoint { host, port, is_implicit_tls }: &Endpoint| {
        let encryption = if *is_implicit_tls { "<SSL>on</SSL>" } else { "<Encryption>TLS</Encryption>" };
        format!(
            "<Protocol><Type>{kind}</Type><Server>{host}</Server><Port>{port}</Port><LoginName>{user}</LoginName>\
             <DomainRequired>off</DomainRequired><SPA>off</SPA>{encryption}<AuthRequired>on</AuthRequired></Protocol>\n"
        )
    };
    let all = [
        ("IMAP", endpoints.imap.as_ref()),
        // Outlook would choose POP3.
        ("POP3", endpoints.pop3.as_ref().filter(|_| endpoints.imap.is_none())),
        ("SMTP", endpoints.submission.as_ref()),
        ("CardDAV", endpoints.https.as_ref()),
        ("LDAP", endpoints.ldap.as_ref().map(|(ldap, _)| ldap)),
    ];
    all.into_iter().filter_map(|(kind, endpoint)| Some(protocol(kind, endpoint?))).collect()
}

/// From `?Email=ADDRESS` or `/v1.0/ADDRESS`.
pub(super) fn address_of_json(request: &Request) -> Option<String> {
    let in_path =
        || Some(percent_decode_str(request.uri.path().split_once("/v1.0/")?.1).decode_utf8_lossy().into_owned());
    request.parameter("email").or_else(in_path)
}

pub(super) fn json_error(code: &str, message: &str) -> Response {
    Response::new(StatusCode::BAD_REQUEST, JSON, json!({ "ErrorCode": code, "ErrorMessage": message }).to_string())
}

pub(super) fn json(endpoints: &Endpoints, mailbox: &Mailbox, address: &str, request: &Request) -> Response {
    let protocol = request.parameter("protocol").unwrap_or_default();
    match (mailbox, &endpoints.https) {
        (Mailbox::Exchange(Some(host)), _) => {
            let [address, protocol] =
                [address, &protocol].map(|value| utf8_percent_encode(value, NON_ALPHANUMERIC).to_string());
            let url = format!("https://{host}/autodiscover/autodiscover.json?Email={address}&Protocol={protocol}");
            Response::empty(StatusCode::FOUND).with(header::LOCATION, &url)
        }
        (Mailbox::Here(_), Some(https)) if protocol.eq_ignore_ascii_case("AutodiscoverV1") => Response::new(
            StatusCode::OK,
            JSON,
            json!({ "Protocol": "AutodiscoverV1", "Url": https.url(POX_PATH) }).to_string(),
        ),
        (Mailbox::Here(_), _) => json_error("InvalidProtocol", "The only supported protocol is AutodiscoverV1."),
        (Mailbox::Exchange(None) | Mailbox::Foreign, _) => {
            json_error("InvalidUser", "The email address cannot be found.")
        }
    }
}
