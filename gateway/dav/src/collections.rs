//! MKCOL (RFC 5689), PROPPATCH and DELETE of an address book.

use securanet_gateway::model::{Freshness, contacts::BookCommand};
use securanet_web::{Request, Response, StatusCode};

use crate::{
    multistatus::{self, propstat, response},
    path::{BookPath, Resource},
    refusal::Refusal,
    session::Session,
    xml::{self, CARDDAV, DAV, Element, Name},
};

/// The properties that a request sets or removes, in order.
#[derive(Default)]
struct Update {
    title: Option<String>,
    description: Option<String>,
    accepted: Vec<Name>,
    unsupported: Vec<Name>,
}

impl Update {
    fn of(request: &Element) -> Self {
        let mut update = Self::default();
        for property in
            request.children.iter().flat_map(|action| action.all(DAV, "prop")).flat_map(|prop| &prop.children)
        {
            let field = match property.name.parts() {
                (DAV, "displayname") => &mut update.title,
                (CARDDAV, "addressbook-description") => &mut update.description,
                _ => {
                    update.unsupported.push(property.name.clone());
                    continue;
                }
            };
            *field = Some(property.text.trim().to_owned());
            update.accepted.push(property.name.clone());
        }
        update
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
    let Update { title, description, .. } = Update::of(&body);
    session
        .books
        .change(session.writer(book)?, book.name(), BookCommand::Put { is_new: true, title, description })
        .await?;
    Ok(Response::empty(StatusCode::CREATED))
}

/// All properties are changed, or none (RFC 4918 9.2).
pub(crate) async fn patch(session: &Session, resource: &Resource, request: &Request) -> Result<Response, Refusal> {
    let Update { title, description, accepted, unsupported } =
        Update::of(&xml::parse(&request.body).map_err(Refusal::bad_request)?);
    let list = |names: &[Name], status| propstat(&names.iter().map(|name| name.around("")).collect::<String>(), status);
    let content = match resource {
        Resource::Book(book) if unsupported.is_empty() => {
            let owner = session.writer(book)?;
            if session.books.list(owner, Freshness::Now).await?.iter().all(|other| other.name != book.name()) {
                return Err(Refusal::NotFound);
            }
            session.books.change(owner, book.name(), BookCommand::Put { is_new: false, title, description }).await?;
            list(&accepted, StatusCode::OK)
        }
        Resource::Book(_) => {
            list(&unsupported, StatusCode::FORBIDDEN) + &list(&accepted, StatusCode::FAILED_DEPENDENCY)
        }
        _ => list(&[accepted, unsupported].concat(), StatusCode::FORBIDDEN),
    };
    Ok(multistatus::complete(&response(&session.href(resource), &content)))
}

pub(crate) async fn delete(session: &Session, book: &BookPath) -> Result<Response, Refusal> {
    session.books.change(session.writer(book)?, book.name(), BookCommand::Delete).await?;
    Ok(Response::empty(StatusCode::NO_CONTENT))
}
