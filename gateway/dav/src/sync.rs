//! The report `sync-collection` (RFC 6578).
//!
//! A token is a position in a book's changes. It also names the account, the book and the visible part, so that a client
//! begins anew when one of them is another.

use securanet_gateway::contacts::{Audience, Position, hex, tag_of};
use securanet_web::StatusCode;

use crate::{
    habits::Program,
    multistatus::Item,
    path::{BookPath, Resource},
    refusal::Refusal,
    reports,
    session::Session,
    xml::{DAV, Element, Name},
};

fn prefix(session: &Session, book: &BookPath, audience: &Audience) -> String {
    let domain = if let Audience::Domain(domain) = audience { Some(domain) } else { None };
    let view = tag_of(&format!("{} {} {}", session.account.id, session.account.created.get(), book.name()), domain);
    format!("urn:securanet:sync:{}-", hex(&view.0[..8]))
}

pub(crate) fn token(
    session: &Session,
    book: &BookPath,
    audience: &Audience,
    Position { read, clean }: Position,
) -> String {
    format!("{}{read}-{clean}", prefix(session, book, audience))
}

fn position(token: &str, prefix: &str) -> Option<Position> {
    if token.is_empty() {
        return Some(Position::default());
    }
    let (read, clean) = token.strip_prefix(prefix)?.split_once('-')?;
    Some(Position { read: read.parse().ok()?, clean: clean.parse().ok()? })
}

/// RFC 6578 3.2.
fn invalid_token(program: Program) -> Refusal {
    let status = if program == Program::Thunderbird { StatusCode::BAD_REQUEST } else { StatusCode::FORBIDDEN };
    Refusal::Precondition(status, Name::new(DAV, "valid-sync-token").around(""))
}

pub(crate) async fn changes(session: &Session, book: &BookPath, report: &Element) -> Result<Vec<Item>, Refusal> {
    let results_max = reports::limit(report, DAV)?;
    let view = session.open_whole(book).await?;
    let given = report.child(DAV, "sync-token").map_or("", |token| token.text.trim());
    let from = position(given, &prefix(session, book, &view.audience)).filter(|from| from.continues_in(view.book()));
    let from = from.ok_or_else(|| invalid_token(session.program))?;
    let (visible, hidden): (Vec<_>, Vec<_>) =
        view.copy.entries().filter(|entry| entry.number > from.read).partition(|entry| view.audience.sees(&entry.card));
    // A card that is not visible may have been before its last change.
    let removed = view.copy.tombstones().chain(hidden.iter().map(|entry| (entry.name.as_str(), entry.number)));
    let removed = removed.filter(|(_, number)| from.read > 0 && *number > from.clean).map(|(name, number)| {
        (number, Item::status(&session.href(&Resource::Card(book.clone(), name.to_owned())), StatusCode::NOT_FOUND))
    });
    let mut changes: Vec<_> =
        visible.into_iter().map(|entry| (entry.number, Item::card(book, entry))).chain(removed).collect();
    changes.sort_unstable_by_key(|(number, _)| *number);
    let is_truncated = changes.len() > results_max;
    changes.truncate(results_max);
    let to = match changes.last() {
        Some((last, _)) if is_truncated => from.advanced(view.book(), *last),
        _ => Position::end_of(view.book()),
    };
    let end = Item::Xml(format!("<d:sync-token>{}</d:sync-token>\n", token(session, book, &view.audience, to)));
    let truncated = is_truncated.then(|| Item::truncated(session, book));
    Ok(changes.into_iter().map(|(_, item)| item).chain(truncated).chain([end]).collect())
}
