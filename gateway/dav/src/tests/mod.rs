//! Requests of one account to the service, through the HTTP server and against the test store.

mod cards;
mod habits;
mod properties;
mod reports;

use securanet_gateway::{
    contacts::CompanyCard,
    listener::connection::{Connection, DrainHandle, Protocol},
    login::{Authenticator, LoginSettings, make_verifiers},
    model::{DomainName, directory::Account},
};
use securanet_test_store::TestStore;
use securanet_web::Web;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::xml::{CARDDAV, DAV, Element};

/// `ann@example.org:correct horse`
const AUTHORIZATION: &str = "Authorization: Basic YW5uQGV4YW1wbGUub3JnOmNvcnJlY3QgaG9yc2U=";

struct Site {
    store: Arc<TestStore>,
    web: Arc<Web>,
    books: Arc<AddressBooks>,
    account: Account,
    /// The path of the account's books, without its last slash.
    home: String,
}

#[derive(Debug)]
struct Received {
    status: u16,
    head: String,
    body: String,
}

impl Site {
    fn new() -> Self {
        let store = Arc::new(TestStore::new());
        store.create_domain("example.org");
        let account = store.create_account("ann@example.org", Some(make_verifiers("correct horse", false).unwrap()));
        let client = store.client();
        let books = AddressBooks::new(client.clone());
        let authenticator = Authenticator::new(client, LoginSettings::default()).unwrap();
        let web = Arc::new(Web::new(authenticator, vec![Arc::new(Dav::new(books.clone()))]));
        Self { store, web, books, home: format!("/dav/addressbooks/{}", account.id), account }
    }

    /// Stores cards in the company address list, each with its name and its domain.
    async fn publish(&self, cards: &[(&str, Option<&str>)]) {
        let commands = cards.iter().map(|(name, domain)| {
            let domain = domain.map(|domain| DomainName::parse(domain).unwrap());
            CompanyCard { uid: (*name).to_owned(), text: card(name, name), domain }.put()
        });
        assert_eq!(self.books.change_company(commands.collect()).await, Ok(None));
    }

    /// `head`: method and path, in which `~` is the home, and further lines. HTTP/1.0 has no chunks to decode.
    async fn send(&self, head: &str, body: &str) -> Received {
        let head = format!("{}\r\n", head.replace('~', &self.home)).replacen("\r\n", " HTTP/1.0\r\n", 1);
        let request = format!("{head}{AUTHORIZATION}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        let (mut near, far) = tokio::io::duplex(64 * 1024);
        let connection = Connection { trusted: true, ..Connection::over(far, DrainHandle::new().1) };
        let mut response = String::new();
        tokio::join!(self.web.clone().serve(connection), async {
            near.write_all(request.as_bytes()).await.unwrap();
            near.read_to_string(&mut response).await.unwrap();
        });
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        Received { status: head[9..12].parse().unwrap(), head: head.to_owned(), body: body.to_owned() }
    }

    /// Stores a card in the default book, and returns its entity tag.
    async fn put(&self, name: &str, full_name: &str) -> String {
        let stored = self.send(&format!("PUT ~/contacts/{name}"), &card(name, full_name)).await;
        assert!([201, 204].contains(&stored.status), "{stored:?}");
        stored.field("etag").to_owned()
    }

    /// `None` if the resource reports the property as missing.
    async fn property(&self, path: &str, property: &str) -> Option<Element> {
        let body = document("propfind", &format!("<prop>{property}</prop>"));
        let response = self.send(&format!("PROPFIND {path}\r\nDepth: 0"), &body).await.responses().remove(0);
        let propstat = response.child(DAV, "propstat").unwrap();
        (status_of(propstat) != "404").then(|| propstat.children[0].children[0].clone())
    }
}

impl Received {
    /// Empty if the field is missing.
    fn field(&self, name: &str) -> &str {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).unwrap_or_default()
    }

    fn responses(&self) -> Vec<Element> {
        assert_eq!(self.status, 207, "{self:?}");
        xml::parse(self.body.as_bytes()).unwrap().all(DAV, "response").cloned().collect()
    }

    /// The last segment of each path in a multistatus, with the status if there is one instead of properties.
    fn resources(&self) -> Vec<String> {
        let resource = |response: &Element| {
            let name = response.child(DAV, "href").unwrap().text.trim_end_matches('/').rsplit('/').next().unwrap();
            format!("{name} {}", status_of(response)).trim_end().to_owned()
        };
        self.responses().iter().map(resource).collect()
    }
}

fn status_of(element: &Element) -> &str {
    element.child(DAV, "status").map_or("", |status| &status.text[9..12])
}

/// The innermost elements: the text of each, or else its name.
fn leaves(element: &Element) -> String {
    match &element.children[..] {
        [] if element.text.is_empty() => element.name.local.clone(),
        [] => element.text.clone(),
        children => Vec::from_iter(children.iter().map(leaves)).join(" "),
    }
}

/// The prefix `c` is that of CardDAV.
fn document(root: &str, content: &str) -> String {
    format!("<{root} xmlns='{DAV}' xmlns:c='{CARDDAV}'>{content}</{root}>")
}

fn card(uid: &str, full_name: &str) -> String {
    format!("BEGIN:VCARD\r\nVERSION:3.0\r\nUID:{uid}\r\nFN:{full_name}\r\nEND:VCARD\r\n")
}
