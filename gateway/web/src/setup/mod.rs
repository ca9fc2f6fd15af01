//! Automatic set-up of mail programs: Thunderbird's autoconfig, Autodiscover, and Apple's configuration profile.
//!
//! No request needs a password. An answer depends only on the domain and on whether the mailbox is on Exchange, so it
//! does not reveal whether an address exists here.

mod autoconfig;
mod autodiscover;
mod cms;
pub(crate) mod pox_request;
mod profile;

use std::sync::{Arc, OnceLock};

use hyper::{Method, StatusCode};
use securanet_gateway::{
    mail::name,
    model::{
        Address, DomainName, Freshness, StoreError, contacts::EXCHANGE_HOST, limits::DIRECTORY_LAG_MILLIS,
        policy::Scope, queries, source::RecipientRule,
    },
    store::{BoxFuture, client::StoreClient},
};

use crate::{Request, Response, Route, Service};

/// An Autodiscover request has some hundred bytes.
const BODY_BYTES_MAX: usize = 16 * 1024;
const XML: &str = "application/xml; charset=utf-8";

/// A listener as clients reach it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Endpoint {
    /// Its name in DNS.
    pub host: DomainName,
    /// Its port.
    pub port: u16,
    /// Whether TLS begins with the connection, not with a command.
    pub is_implicit_tls: bool,
}

impl Endpoint {
    /// The URL of a path.
    #[must_use]
    pub fn url(&self, path: &str) -> String {
        match self.port {
            443 => format!("https://{}{path}", self.host),
            port => format!("https://{}:{port}{path}", self.host),
        }
    }
}

/// The listeners that are offered to clients, one for each protocol.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Endpoints {
    /// IMAP.
    pub imap: Option<Endpoint>,
    /// POP3.
    pub pop3: Option<Endpoint>,
    /// Message submission.
    pub submission: Option<Endpoint>,
    /// HTTPS, for CardDAV.
    pub https: Option<Endpoint>,
    /// LDAP, with the search base.
    pub ldap: Option<(Endpoint, &'static str)>,
}

/// The service.
pub struct ClientSetup {
    store: StoreClient,
    /// Known when all listeners have their ports.
    endpoints: Arc<OnceLock<Endpoints>>,
}

/// Where the mailbox of an address is.
enum Mailbox {
    /// Here, if anywhere; with its login name.
    Here(Address),
    /// On Exchange, with the host of its Autodiscover service if policy names one.
    Exchange(Option<String>),
    /// It is no address, or none of a local domain.
    Foreign,
}

#[derive(Clone, Copy)]
enum Format {
    Autoconfig,
    Pox,
    Json,
    Profile,
}

/// Outlook and phones write the paths in several letter cases.
fn format_of(path: &str) -> Option<Format> {
    Some(match path.to_ascii_lowercase().as_str() {
        "/mail/config-v1.1.xml" | "/.well-known/autoconfig/mail/config-v1.1.xml" => Format::Autoconfig,
        "/autodiscover/autodiscover.xml" => Format::Pox,
        "/apple.mobileconfig" => Format::Profile,
        path if path.starts_with("/autodiscover/autodiscover.json") => Format::Json,
        _ => return None,
    })
}

impl ClientSetup {
    /// The service for these endpoints.
    #[must_use]
    pub const fn new(store: StoreClient, endpoints: Arc<OnceLock<Endpoints>>) -> Self {
        Self { store, endpoints }
    }

    async fn locate(&self, typed: &str) -> Result<Mailbox, StoreError> {
        let near = Freshness::Within(DIRECTORY_LAG_MILLIS);
        let Ok(address) = name::new_address(typed.trim()) else { return Ok(Mailbox::Foreign) };
        // After a move, Exchange refers Outlook to the user's target address.
        let sources = self.store.sources(near).await?;
        let domain = sources.iter().find_map(|source| source.exchange.second_names.get(address.domain()));
        let address = domain.and_then(|domain| Address::new(address.local(), domain.clone()).ok()).unwrap_or(address);
        let Some(domain) = self.store.read_nearby(queries::domain(address.domain().clone())).await? else {
            return Ok(Mailbox::Foreign);
        };
        if !matches!(self.store.recipient_rule(&address, None, near).await?, RecipientRule::Elsewhere(..)) {
            return Ok(Mailbox::Here(address));
        }
        let host = self.store.policy(EXCHANGE_HOST, Scope::Domain(domain.id)).await?;
        Ok(Mailbox::Exchange(DomainName::parse(&host).ok().map(|host| host.to_string())))
    }

    async fn answer(&self, request: &Request) -> Result<Response, StoreError> {
        let (Some(format), Some(endpoints)) = (format_of(request.uri.path()), self.endpoints.get()) else {
            return Err(StoreError::Unavailable("the node is starting".to_owned()));
        };
        let typed = match format {
            Format::Autoconfig | Format::Profile => request.parameter("emailaddress"),
            Format::Pox => pox_request::element(&request.body, "EMailAddress"),
            Format::Json => autodiscover::address_of_json(request),
        };
        let Some(typed) = typed.filter(|typed| !typed.is_empty()) else {
            return Ok(match format {
                // Clients may omit the address for privacy.
                Format::Autoconfig => autoconfig::respond(endpoints, None),
                Format::Pox => autodiscover::error(600, "Invalid Request"),
                Format::Json => {
                    autodiscover::json_error("MandatoryParameterMissing", "The parameter Email is missing.")
                }
                Format::Profile => profile::form(),
            });
        };
        Ok(match (format, self.locate(&typed).await?) {
            (Format::Autoconfig, Mailbox::Here(address)) => autoconfig::respond(endpoints, Some(&address)),
            (Format::Profile, Mailbox::Here(address)) => profile::respond(endpoints, &address, request.key.as_deref()),
            (Format::Pox, mailbox) => autodiscover::pox(endpoints, &mailbox, request),
            (Format::Json, mailbox) => autodiscover::json(endpoints, &mailbox, &typed, request),
            (_, Mailbox::Exchange(_)) => {
                Response::text(StatusCode::NOT_FOUND, "this mailbox is on Exchange: add an Exchange account")
            }
            (_, Mailbox::Foreign) => {
                Response::text(StatusCode::NOT_FOUND, "this is not an address of a domain of this server")
            }
        })
    }
}

impl Service for ClientSetup {
    fn name(&self) -> &'static str {
        "setup"
    }

    fn route(&self, method: &Method, path: &str) -> Option<Route> {
        let is_known = format_of(path).is_some() && [Method::GET, Method::HEAD, Method::POST].contains(method);
        is_known.then_some(Route { needs_login: false, body_bytes_max: BODY_BYTES_MAX })
    }

    fn respond(&self, request: Request) -> BoxFuture<'_, Response> {
        Box::pin(async move { self.answer(&request).await.unwrap_or_else(|error| Response::unavailable(&error)) })
    }
}
