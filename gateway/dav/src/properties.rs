//! The properties of resources, and PROPFIND (RFC 4918 9.1).

use std::sync::Arc;

use securanet_gateway::{
    contacts::{Audience, BookOwner, Entry, Position},
    model::{
        Freshness,
        contacts::{Book, CARD_BYTES_MAX, COLLECTED_BOOK, DEFAULT_BOOK},
    },
};
use securanet_web::{Request, Response, StatusCode, escape};

use crate::{
    cards::{self, AddressData},
    habits::Program,
    multistatus::{self, Item, propstat, response, status_line},
    path::{BookPath, Resource},
    refusal::Refusal,
    session::Session,
    sync,
    xml::{self, APPLE, CARDDAV, DAV, Element, Name},
};

/// Properties in a request; each is repeated for each card.
const PROPERTIES_MAX: usize = 100;
/// The property of the home with which Apple's programs mark the user's own card.
pub(crate) const OWN_CARD: (&str, &str) = (APPLE, "me-card");
/// What `allprop` and `propname` return.
const BASIC: [&str; 5] = ["resourcetype", "displayname", "getetag", "getcontenttype", "getcontentlength"];

/// The properties that a request asks for.
pub(crate) struct Wanted {
    names: Vec<Name>,
    /// Whether the client has named them; only then missing ones are reported.
    is_named: bool,
    has_values: bool,
    data: Option<AddressData>,
}

impl Wanted {
    pub(crate) fn of(program: Program, request: &Element) -> Result<Self, Refusal> {
        let Some(prop) = request.child(DAV, "prop") else {
            let names = BASIC.map(|name| Name::new(DAV, name)).into();
            let has_values = request.child(DAV, "propname").is_none();
            return Ok(Self { names, is_named: false, has_values, data: None });
        };
        if prop.children.len() > PROPERTIES_MAX {
            return Err(Refusal::bad_request(format!("it names more than {PROPERTIES_MAX} properties")));
        }
        let mut names: Vec<Name> = Vec::new();
        for child in &prop.children {
            names.extend((!names.contains(&child.name)).then(|| child.name.clone()));
        }
        let data =
            prop.child(CARDDAV, "address-data").map(|data| AddressData::of(data, program.version())).transpose()?;
        Ok(Self { names, is_named: true, has_values: true, data })
    }
}

/// A resource with what its properties need.
pub(crate) enum Node {
    Root,
    /// Whether the company address list is visible.
    Principal(bool),
    /// The user's own card, if one is marked and the client asks for it.
    Home(Option<Resource>),
    Book(BookPath, Book, Audience),
    Card(BookPath, Arc<Entry>),
}

impl Node {
    fn resource(&self) -> Resource {
        match self {
            Self::Root => Resource::Root,
            Self::Principal(_) => Resource::Principal,
            Self::Home(_) => Resource::Home,
            Self::Book(book, ..) => Resource::Book(book.clone()),
            Self::Card(book, entry) => Resource::Card(book.clone(), entry.name.clone()),
        }
    }

    /// Its `response` element.
    pub(crate) async fn describe(&self, session: &Session, wanted: &Wanted) -> String {
        let href = session.href(&self.resource());
        let mut data = None;
        if let (Self::Card(book, entry), Some(form)) = (self, &wanted.data) {
            match session.books.text(session.owner(book), &entry.card).await {
                Ok(text) => data = Some(escape(&form.apply(text, &entry.card.uid))),
                Err(error) => {
                    tracing::warn!(account = %session.account.address, %error, "card not read");
                    return response(&href, &status_line(StatusCode::SERVICE_UNAVAILABLE));
                }
            }
        }
        let mut found = String::new();
        let mut missing = String::new();
        for name in &wanted.names {
            match if name.parts() == (CARDDAV, "address-data") { data.take() } else { self.value(session, name) } {
                Some(value) => found += &name.around(if wanted.has_values { &value } else { "" }),
                None if wanted.is_named => missing += &name.around(""),
                None => {}
            }
        }
        let content = propstat(&found, StatusCode::OK) + &propstat(&missing, StatusCode::NOT_FOUND);
        response(&href, &if content.is_empty() { status_line(StatusCode::OK) } else { content })
    }

    /// The content of a property as XML.
    fn value(&self, session: &Session, name: &Name) -> Option<String> {
        let link = |resource| format!("<d:href>{}</d:href>", session.href(&resource));
        let account = &session.account;
        Some(match (name.parts(), self) {
            ((DAV, "current-user-principal" | "owner"), _) | ((DAV, "principal-URL"), Self::Principal(_)) => {
                link(Resource::Principal)
            }
            ((CARDDAV, "addressbook-home-set"), Self::Root | Self::Principal(_)) => link(Resource::Home),
            ((CARDDAV, "directory-gateway"), Self::Principal(true)) => link(Resource::Book(BookPath::Directory)),
            (OWN_CARD, Self::Home(Some(card))) => link(card.clone()),
            ((DAV, "current-user-privilege-set"), _) => self.privileges(),
            ((DAV, "resourcetype"), Self::Root | Self::Home(_)) => "<d:collection/>".to_owned(),
            ((DAV, "resourcetype"), Self::Principal(_)) => "<d:collection/><d:principal/>".to_owned(),
            ((DAV, "displayname"), Self::Principal(_)) if account.display_name.is_empty() => {
                escape(&account.address.to_string())
            }
            ((DAV, "displayname"), Self::Principal(_)) => escape(&account.display_name),
            ((DAV, "resourcetype"), Self::Card(..)) => String::new(),
            ((DAV, "getetag"), Self::Card(_, entry)) => cards::entity_tag(entry.card.tag),
            ((DAV, "getcontenttype"), Self::Card(..)) => cards::MEDIA_TYPE.to_owned(),
            ((DAV, "getcontentlength"), Self::Card(_, entry)) => entry.card.size_bytes().to_string(),
            ((DAV, "sync-token") | (APPLE, "getctag"), Self::Book(path, book, audience))
                if *path != BookPath::Directory =>
            {
                sync::token(session, path, audience, Position::end_of(book))
            }
            (_, Self::Book(path, book, _)) => return value_of_book(path, book, name),
            _ => return None,
        })
    }

    /// RFC 3744 5.4. Clients show a book without `write` as read-only.
    fn privileges(&self) -> String {
        let is_writable = matches!(
            self,
            Self::Home(_) | Self::Book(BookPath::Personal(_), ..) | Self::Card(BookPath::Personal(_), _)
        );
        let writing =
            ["write", "write-properties", "write-content", "bind", "unbind"].into_iter().filter(|_| is_writable);
        let all = ["read", "read-current-user-privilege-set"].into_iter().chain(writing);
        all.map(|privilege| format!("<d:privilege><d:{privilege}/></d:privilege>")).collect()
    }
}

fn value_of_book(path: &BookPath, book: &Book, name: &Name) -> Option<String> {
    let is_directory = *path == BookPath::Directory;
    let each = |items: &[&str], pattern: &str| items.iter().map(|item| pattern.replace("{}", item)).collect();
    Some(match name.parts() {
        (DAV, "resourcetype") => {
            format!("<d:collection/><card:addressbook/>{}", if is_directory { "<card:directory/>" } else { "" })
        }
        (DAV, "displayname") => escape(match (path, book.name.as_str()) {
            _ if !book.title.is_empty() => &book.title,
            (BookPath::Company | BookPath::Directory, _) => "Company address list",
            (_, DEFAULT_BOOK) => "Contacts",
            (_, COLLECTED_BOOK) => "Collected addresses",
            (_, name) => name,
        }),
        (CARDDAV, "addressbook-description") => escape(&book.description),
        (CARDDAV, "max-resource-size") => CARD_BYTES_MAX.to_string(),
        (CARDDAV, "supported-address-data") => {
            each(&["3.0", "4.0"], "<card:address-data-type content-type=\"text/vcard\" version=\"{}\"/>")
        }
        (CARDDAV, "supported-collation-set") => {
            each(&crate::filter::COLLATIONS, "<card:supported-collation>{}</card:supported-collation>")
        }
        (DAV, "supported-report-set") => {
            let reports = ["card:addressbook-multiget", "card:addressbook-query", "d:sync-collection"];
            each(
                &reports[..if is_directory { 2 } else { 3 }],
                "<d:supported-report><d:report><{}/></d:report></d:supported-report>",
            )
        }
        _ => return None,
    })
}

/// PROPFIND. A request without a depth, or with an infinite one, is answered for one level.
pub(crate) async fn find(session: Session, resource: Resource, request: &Request) -> Result<Response, Refusal> {
    let is_empty = request.body.trim_ascii().is_empty();
    let body = if is_empty { Element::default() } else { xml::parse(&request.body).map_err(Refusal::bad_request)? };
    let wanted = Wanted::of(session.program, &body)?;
    let has_members = request.header("depth") != Some("0");
    let items = match resource {
        Resource::Root => vec![Item::Node(Node::Root)],
        Resource::Principal => vec![Item::Node(Node::Principal(session.audience().await? != Audience::Nothing))],
        Resource::Home => {
            let books = if has_members { books(&session).await? } else { Vec::new() };
            [home(&session, &wanted).await?].into_iter().chain(books).map(Item::Node).collect()
        }
        Resource::Book(path) => book(&session, &path, has_members && path != BookPath::Directory).await?,
        Resource::Card(path, name) => {
            vec![Item::card(&path, &session.open(&path).await?.get(&name).ok_or(Refusal::NotFound)?)]
        }
    };
    Ok(multistatus::respond(session, wanted, items))
}

async fn home(session: &Session, wanted: &Wanted) -> Result<Node, Refusal> {
    if wanted.names.iter().all(|name| name.parts() != OWN_CARD) {
        return Ok(Node::Home(None));
    }
    let place = session.books.own_card(BookOwner::of(&session.account)).await?;
    Ok(Node::Home(place.map(|(book, card)| Resource::Card(BookPath::named(&book), card))))
}

/// The default book is first, because some programs use only the first one.
async fn personal_books(session: &Session) -> Result<Vec<Node>, Refusal> {
    let mut books = session.books.list(BookOwner::of(&session.account), Freshness::Now).await?;
    books.sort_by_key(|book| (book.name != DEFAULT_BOOK, book.name == COLLECTED_BOOK));
    Ok(books.into_iter().map(|book| Node::Book(BookPath::Personal(book.name.clone()), book, Audience::All)).collect())
}

async fn books(session: &Session) -> Result<Vec<Node>, Refusal> {
    let mut nodes = personal_books(session).await?;
    match session.open_whole(&BookPath::Company).await {
        Ok(view) => nodes.push(Node::Book(BookPath::Company, view.book().clone(), view.audience)),
        Err(Refusal::NotFound | Refusal::Text(StatusCode::FORBIDDEN, _)) => {}
        // A client would delete its copy of a book that is missing.
        Err(other) => return Err(other),
    }
    Ok(nodes)
}

async fn book(session: &Session, path: &BookPath, has_members: bool) -> Result<Vec<Item>, Refusal> {
    // Clients poll for the token, which needs no copy.
    if !has_members && matches!(path, BookPath::Personal(_)) {
        let node = personal_books(session)
            .await?
            .into_iter()
            .find(|node| matches!(node, Node::Book(other, ..) if other == path));
        return Ok(vec![Item::Node(node.ok_or(Refusal::NotFound)?)]);
    }
    let view = if has_members { session.open_whole(path).await? } else { session.open(path).await? };
    let own = Item::Node(Node::Book(path.clone(), view.book().clone(), view.audience.clone()));
    Ok([own]
        .into_iter()
        .chain(view.entries().take_while(|_| has_members).map(|entry| Item::card(path, entry)))
        .collect())
}
