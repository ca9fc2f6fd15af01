//! Responses with the status of several resources (RFC 4918 13). They are made as fast as the client reads them.

use std::sync::Arc;

use futures::{StreamExt, stream};
use securanet_gateway::contacts::Entry;
use securanet_web::{Response, StatusCode};

use crate::{
    path::{BookPath, Resource},
    properties::{Node, Wanted},
    session::Session,
    xml::{DECLARATION, MEDIA_TYPE, PREFIXES},
};

/// Responses that are sent together. With photos they take up to a megabyte each.
const RESPONSES_PER_PIECE: usize = 8;

/// One response.
pub(crate) enum Item {
    /// The properties of a resource.
    Node(Node),
    /// A response that is complete.
    Xml(String),
}

impl Item {
    pub(crate) fn card(book: &BookPath, entry: &Arc<Entry>) -> Self {
        Self::Node(Node::Card(book.clone(), entry.clone()))
    }

    /// `href` must be escaped.
    pub(crate) fn status(href: &str, status: StatusCode) -> Self {
        Self::Xml(response(href, &status_line(status)))
    }

    /// The response that says that there are more results (RFC 6352 8.6.2, RFC 6578 3.6).
    pub(crate) fn truncated(session: &Session, book: &BookPath) -> Self {
        let status = status_line(StatusCode::INSUFFICIENT_STORAGE);
        let content = format!("{status}<d:error><d:number-of-matches-within-limits/></d:error>");
        Self::Xml(response(&session.href(&Resource::Book(book.clone())), &content))
    }
}

pub(crate) fn status_line(status: StatusCode) -> String {
    format!("<d:status>HTTP/1.1 {status}</d:status>")
}

pub(crate) fn response(href: &str, content: &str) -> String {
    format!("<d:response><d:href>{href}</d:href>{content}</d:response>\n")
}

/// Properties with their status; nothing if there are none.
pub(crate) fn propstat(properties: &str, status: StatusCode) -> String {
    if properties.is_empty() {
        return String::new();
    }
    format!("<d:propstat><d:prop>{properties}</d:prop>{}</d:propstat>", status_line(status))
}

/// A response without properties to look up.
pub(crate) fn complete(content: &str) -> Response {
    Response::new(StatusCode::MULTI_STATUS, MEDIA_TYPE, format!("{}{content}</d:multistatus>\n", head()))
}

fn head() -> String {
    format!("{DECLARATION}<d:multistatus {PREFIXES}>\n")
}

pub(crate) fn respond(session: Session, wanted: Wanted, items: Vec<Item>) -> Response {
    let shared = Arc::new((session, wanted));
    let responses = stream::iter(items).then(move |item| {
        let shared = shared.clone();
        async move {
            match item {
                Item::Node(node) => node.describe(&shared.0, &shared.1).await,
                Item::Xml(xml) => xml,
            }
        }
    });
    let pieces = responses.ready_chunks(RESPONSES_PER_PIECE).map(|responses| responses.concat());
    let body = stream::iter([head()]).chain(pieces).chain(stream::iter(["</d:multistatus>\n".to_owned()]));
    Response::stream(StatusCode::MULTI_STATUS, MEDIA_TYPE, body)
}
