//! MKCOL (RFC 5689), PROPPATCH and DELETE of an address book, and PROPPATCH of the home.

use securanet_gateway::{contacts::BookOwner, model::contacts::BookCommand};
use securanet_web::{Request, Response, StatusCode};

use crate::{
    multistatus::{self, propstat, response},
    path::{BookPath, Resource},
    properties::OWN_CARD,
    refusal::Refusal,
    session::Session,
    xml::{self, CARDDAV, DAV, Element, Name},
};

/// The properties that a request sets or removes, in order.
#[derive(Default)]
struct Update {
    title: Option<String>,
    description: Option<String>,
    own_card: Option<OwnCard>,
    accepted: Vec<Name>,
    unsupported: Vec<Name>,
}

/// A value of the property `me-card`.
enum OwnCard {
    Marked(BookPath, String),
    None,
}

impl OwnCard {
    /// `None` if the value names something else than a card of the account.
    fn of(session: &Session, property: &Element) -> Option<Self> {
        let href = property.child(DAV, "href").unwrap_or(property).text.trim();
        if href.is_empty() {
            return Some(Self::None);
        }
        let Resource::Card(book, card) = session.resource(href)? else { return None };
        Some(Self::Marked(book, card))
    }
}

impl Update {
    fn of(session: &Session, resource: &Resource, request: &Element) -> Self {
        let mut update = Self::default();
        for property in
            request.children.iter().flat_map(|action| action.all(DAV, "prop")).flat_map(|prop| &prop.children)
        {
            let names =
                if update.take(session, resource, property) { &mut update.accepted } else { &mut update.unsupported };
            names.push(property.name.clone());
        }
        update
    }

    /// Returns whether the resource can have the property with this value.
    fn take(&mut self, session: &Session, resource: &Resource, property: &Element) -> bool {
        let text = Some(property.text.trim().to_owned());
        match (property.name.parts(), resource) {
            ((DAV, "displayname"), Resource::Book(_)) => self.title = text,
            ((CARDDAV, "addressbook-description"), Resource::Book(_)) => self.description = text,
            (OWN_CARD, Resource::Home) => {
                self.own_card = OwnCard::of(session, property);
                return self.own_card.is_some();
            }
            _ => return false,
        }
        true
    }
}

/// Other properties, such as colours, are ignored.
pub(crate) async fn create(session: &Session, book: &BookPath, request: &Request) -> Result<Response, Refusal> {
    let is_empty = request.body.trim_ascii().is_empty();
    let body = if is_empty { Element::default() } else { xml::parse(&request.body).map_err(Refusal::bad_request)? };
    let mut kinds =
        body.all(DAV, "set").flat_map(|set| set.all(DAV, "prop")).flat_map(|prop| prop.all(DAV, "resourcetype"));
    if kinds.any(|kind| kind.child(CARDDAV, "addressbook").is_none()) {
        return Err(Refusal::dav("valid-resourcetype"));
    }
    let Update { title, description, .. } = Update::of(session, &Resource::Book(book.clone()), &body);
    session
        .books
        .change(session.writer(book)?, book.name(), BookCommand::Put { is_new: true, title, description })
        .await?;
    Ok(Response::empty(StatusCode::CREATED))
}

/// All properties are changed, or none (RFC 4918 9.2).
pub(crate) async fn patch(session: &Session, resource: &Resource, request: &Request) -> Result<Response, Refusal> {
    let Update { title, description, own_card, accepted, unsupported } =
        Update::of(session, resource, &xml::parse(&request.body).map_err(Refusal::bad_request)?);
    session.check_exists(resource).await?;
    let list = |names: &[Name], status| propstat(&names.iter().map(|name| name.around("")).collect::<String>(), status);
    let answer = |content: String| Ok(multistatus::complete(&response(&session.href(resource), &content)));
    if !unsupported.is_empty() {
        return answer(list(&unsupported, StatusCode::FORBIDDEN) + &list(&accepted, StatusCode::FAILED_DEPENDENCY));
    }
    if let Resource::Book(book) = resource {
        let put = BookCommand::Put { is_new: false, title, description };
        session.books.change(session.writer(book)?, book.name(), put).await?;
    } else if let Some(mark) = own_card {
        let place = match &mark {
            OwnCard::Marked(book, card) => Some((book.name(), card.as_str())),
            OwnCard::None => None,
        };
        session.books.set_own_card(BookOwner::of(&session.account), place).await?;
    }
    answer(list(&accepted, StatusCode::OK))
}

pub(crate) async fn delete(session: &Session, book: &BookPath) -> Result<Response, Refusal> {
    session.books.change(session.writer(book)?, book.name(), BookCommand::Delete).await?;
    Ok(Response::empty(StatusCode::NO_CONTENT))
}
