//! The configuration profile for iOS and macOS, with accounts for mail, CardDAV and LDAP. The device asks for the password.

use aws_lc_rs::digest::{SHA256, digest};
use hyper::{StatusCode, header};
use rustls::sign::CertifiedKey;
use securanet_gateway::model::Address;

use super::{Endpoint, Endpoints, cms};
use crate::{Response, escape};

const FORM: &str = "<!doctype html>\n<html lang=\"en\"><meta charset=\"utf-8\">\
    <meta name=\"viewport\" content=\"width=device-width\"><title>Mail on iPhone, iPad and Mac</title>\n\
    <body style=\"font: 1.1rem/1.5 system-ui, sans-serif; max-width: 30rem; margin: 2rem auto; padding: 0 1rem\">\n\
    <h1>Mail on iPhone, iPad and Mac</h1>\n<form><p><label>Your address<br>\
    <input type=\"email\" name=\"emailaddress\" required style=\"font: inherit; width: 100%\"></label></p>\n\
    <p><button style=\"font: inherit\">Download the profile</button></p></form>\n\
    <p>Then open Settings and install the downloaded profile. It adds your mail and contacts, and asks for your password.</p>\n";

/// The page that asks for the address.
pub(super) fn form() -> Response {
    Response::new(StatusCode::OK, "text/html; charset=utf-8", FORM).with(
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; style-src 'unsafe-inline'; form-action 'self'; frame-ancestors 'none'",
    )
}

/// Without TLS, or with a key that Apple does not support, the profile is not signed.
pub(super) fn respond(endpoints: &Endpoints, address: &Address, key: Option<&CertifiedKey>) -> Response {
    let profile = property_list(endpoints, address).into_bytes();
    let body = key.and_then(|key| cms::sign(&profile, key)).unwrap_or(profile);
    Response::new(StatusCode::OK, "application/x-apple-aspen-config", body)
        .with(header::CONTENT_DISPOSITION, "attachment; filename=\"mail.mobileconfig\"")
}

fn text(key: &str, value: impl ToString) -> String {
    format!("<key>{key}</key><string>{}</string>\n", escape(&value.to_string()))
}

fn number(key: &str, value: u16) -> String {
    format!("<key>{key}</key><integer>{value}</integer>\n")
}

fn enabled(key: &str) -> String {
    format!("<key>{key}</key><true/>\n")
}

/// The ids are the same for the same address, so a new profile replaces the old one.
fn payload(kind: &str, address: &Address, settings: &[String]) -> String {
    let hash = digest(&SHA256, format!("{kind} {}", address.canonical()).as_bytes());
    let id = uuid::Builder::from_random_bytes(hash.as_ref().first_chunk().copied().unwrap_or_default()).into_uuid();
    let head = [
        text("PayloadType", kind),
        text("PayloadIdentifier", format!("securanet.{id}")),
        text("PayloadUUID", id),
        text("PayloadDisplayName", address),
        number("PayloadVersion", 1),
    ];
    format!("<dict>\n{}{}</dict>\n", head.concat(), settings.concat())
}

fn mail_server(direction: &str, endpoint: &Endpoint, address: &Address) -> String {
    [
        text(&format!("{direction}MailServerHostName"), &endpoint.host),
        number(&format!("{direction}MailServerPortNumber"), endpoint.port),
        enabled(&format!("{direction}MailServerUseSSL")),
        text(&format!("{direction}MailServerAuthentication"), "EmailAuthPassword"),
        text(&format!("{direction}MailServerUsername"), address),
    ]
    .concat()
}

fn property_list(endpoints: &Endpoints, address: &Address) -> String {
    let mail = endpoints.imap.as_ref().zip(endpoints.submission.as_ref()).map(|(imap, submission)| {
        let settings = [
            text("EmailAccountType", "EmailTypeIMAP"),
            text("EmailAccountDescription", address),
            text("EmailAddress", address),
            mail_server("Incoming", imap, address),
            mail_server("Outgoing", submission, address),
            enabled("OutgoingPasswordSameAsIncomingPassword"),
        ];
        payload("com.apple.mail.managed", address, &settings)
    });
    let carddav = endpoints.https.as_ref().map(|https| {
        let settings = [
            text("CardDAVAccountDescription", address),
            text("CardDAVHostName", &https.host),
            number("CardDAVPort", https.port),
            enabled("CardDAVUseSSL"),
            text("CardDAVUsername", address),
        ];
        payload("com.apple.carddav.account", address, &settings)
    });
    // Apple's programs have no StartTLS for LDAP.
    let ldap =
        endpoints.ldap.as_ref().filter(|(ldap, _)| ldap.is_implicit_tls).map(|(Endpoint { host, port, .. }, base)| {
            let search = [
                text("LDAPSearchSettingSearchBase", base),
                text("LDAPSearchSettingScope", "LDAPSearchSettingScopeSubtree"),
            ];
            let settings = [
                text("LDAPAccountDescription", address.domain()),
                text("LDAPAccountHostName", if *port == 636 { host.to_string() } else { format!("{host}:{port}") }),
                enabled("LDAPAccountUseSSL"),
                text("LDAPAccountUserName", address),
                format!("<key>LDAPSearchSettings</key><array><dict>\n{}</dict></array>\n", search.concat()),
            ];
            payload("com.apple.ldap.account", address, &settings)
        });
    let accounts: String = [mail, carddav, ldap].into_iter().flatten().collect();
    let profile =
        payload("Configuration", address, &[format!("<key>PayloadContent</key><array>\n{accounts}</array>\n")]);
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n\
         <!DOCTYPE plist PUBLIC \"-//Apple//DTD PLIST 1.0//EN\" \"http://www.apple.com/DTDs/PropertyList-1.0.dtd\">\n\
         <plist version=\"1.0\">\n{profile}</plist>\n"
    )
}
