//! Directory listings as JSON arrays, streamed page by page: only one page is in memory.
//!
//! The first page is read before the response begins, so that an error still has an HTTP status. A later error closes
//! the connection and leaves the array unterminated.

use std::io;

use axum::{
    body::Body,
    http::header,
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures::stream;
use securanet_gateway::model::{
    directory::{DirectoryQuery, Page},
    queries::TypedQuery,
};
use serde::Serialize;

use crate::{Api, ApiError};

/// Rows per page.
const PAGE_ROWS: u32 = 500;

/// A kind of listing: paging and representation of its rows.
pub(crate) struct Kind<T, V> {
    /// Key of a row; the next page begins behind that of the last row.
    pub(crate) name: fn(&T) -> String,
    /// Representation of a row in the response.
    pub(crate) view: fn(T) -> V,
}

/// State of a listing between two chunks of the response.
struct Progress<Q, T, V> {
    api: Api,
    query: Q,
    kind: Kind<T, V>,
    /// The page to send next; `None` when the array is closed.
    rows: Option<Vec<T>>,
    is_first: bool,
}

/// Responds with all rows.
pub(crate) async fn answer<T: Send + 'static, V: Serialize + 'static>(
    api: &Api,
    query: impl Fn(Page) -> TypedQuery<DirectoryQuery, Vec<T>> + Send + Sync + 'static,
    kind: Kind<T, V>,
) -> Result<Response, ApiError> {
    let first = page(api, &query, None).await?;
    let begun = Progress { api: api.clone(), query, kind, rows: Some(first), is_first: true };
    let body = stream::try_unfold(begun, |mut progress| async move {
        let Some(rows) = progress.rows.take() else { return Ok(None) };
        let Some(last) = rows.last().map(progress.kind.name) else {
            let end = if progress.is_first { "[]" } else { "]" };
            return Ok(Some((Bytes::from_static(end.as_bytes()), progress)));
        };
        let text = text(rows, progress.kind.view, progress.is_first)?;
        let next = page(&progress.api, &progress.query, Some(last)).await;
        let next = next.map_err(|error| io::Error::other(format!("{error:?}")))?;
        Ok::<_, io::Error>(Some((text, Progress { rows: Some(next), is_first: false, ..progress })))
    });
    Ok(([(header::CONTENT_TYPE, "application/json")], Body::from_stream(body)).into_response())
}

async fn page<T>(
    api: &Api,
    query: &impl Fn(Page) -> TypedQuery<DirectoryQuery, Vec<T>>,
    after: Option<String>,
) -> Result<Vec<T>, ApiError> {
    Ok(api.client.read(query(Page { after, rows_max: PAGE_ROWS })).await?)
}

/// Serialises rows, each with a comma before it; the very first one has the opening bracket instead.
fn text<T, V: Serialize>(rows: Vec<T>, view: fn(T) -> V, is_first: bool) -> io::Result<Bytes> {
    let mut text = Vec::with_capacity(rows.len() * 128);
    let mut before = if is_first { b'[' } else { b',' };
    for row in rows {
        text.push(before);
        serde_json::to_writer(&mut text, &view(row))?;
        before = b',';
    }
    Ok(text.into())
}
