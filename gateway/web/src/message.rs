//! Requests and responses as services see them.

use std::{io, sync::Arc};

use bytes::Bytes;
use futures::{Stream, StreamExt};
use http_body_util::{BodyExt, Full, StreamBody, combinators::UnsyncBoxBody};
use hyper::{
    HeaderMap, Method, StatusCode, Uri,
    body::Frame,
    header::{self, HeaderName, HeaderValue},
};
use percent_encoding::percent_decode_str;
use rustls::sign::CertifiedKey;
use securanet_gateway::{login::Login, model::StoreError};

/// A request with its whole body.
pub struct Request {
    /// Its method.
    pub method: Method,
    /// Its target.
    pub uri: Uri,
    /// Its header.
    pub headers: HeaderMap,
    /// Its body.
    pub body: Bytes,
    /// The client, if the route needs a login.
    pub login: Option<Login>,
    /// The certificate and key of the connection.
    pub key: Option<Arc<CertifiedKey>>,
}

impl Request {
    /// The value of a header field; empty if it is not ASCII.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap_or_default().trim())
    }

    /// A parameter of the query, whose name may be in any letter case. A `+` stays, since addresses have no spaces.
    #[must_use]
    pub fn parameter(&self, name: &str) -> Option<String> {
        let mut pairs = self.uri.query()?.split('&').filter_map(|pair| pair.split_once('='));
        let (_, value) = pairs.find(|(other, _)| other.eq_ignore_ascii_case(name))?;
        Some(percent_decode_str(value).decode_utf8_lossy().into_owned())
    }
}

/// A response.
pub struct Response(pub(crate) hyper::Response<UnsyncBoxBody<Bytes, io::Error>>);

impl Response {
    /// Without a body.
    #[must_use]
    pub fn empty(status: StatusCode) -> Self {
        Self::of(status, Full::default().map_err(io::Error::other).boxed_unsync())
    }

    /// With a body of this media type.
    #[must_use]
    pub fn new(status: StatusCode, media_type: &str, body: impl Into<Bytes>) -> Self {
        Self::of(status, Full::new(body.into()).map_err(io::Error::other).boxed_unsync())
            .with(header::CONTENT_TYPE, media_type)
    }

    /// With a line of text.
    #[must_use]
    pub fn text(status: StatusCode, text: impl std::fmt::Display) -> Self {
        Self::new(status, "text/plain; charset=utf-8", format!("{text}\n"))
    }

    /// With a body that is made as fast as the client reads it.
    #[must_use]
    pub fn stream(status: StatusCode, media_type: &str, body: impl Stream<Item = String> + Send + 'static) -> Self {
        let frames = body.map(|piece| Ok(Frame::data(Bytes::from(piece))));
        Self::of(status, StreamBody::new(frames).boxed_unsync()).with(header::CONTENT_TYPE, media_type)
    }

    /// For a failure of the store. The client does not learn the cause, which is logged.
    #[must_use]
    pub fn unavailable(error: &StoreError) -> Self {
        tracing::warn!(%error, "store request failed, HTTP request temporarily refused");
        if matches!(error, StoreError::DiskFull { .. }) {
            return Self::text(StatusCode::INSUFFICIENT_STORAGE, "insufficient system storage");
        }
        Self::text(StatusCode::SERVICE_UNAVAILABLE, "temporary server error, try again later")
            .with(header::RETRY_AFTER, "10")
    }

    /// Adds a header field, unless its value has a control character.
    #[must_use]
    pub fn with(mut self, name: HeaderName, value: &str) -> Self {
        if let Ok(value) = HeaderValue::from_str(value) {
            self.0.headers_mut().append(name, value);
        }
        self
    }

    fn of(status: StatusCode, body: UnsyncBoxBody<Bytes, io::Error>) -> Self {
        let mut response = hyper::Response::new(body);
        *response.status_mut() = status;
        // A card is a user's text; a browser must never take it for a page.
        Self(response).with(header::X_CONTENT_TYPE_OPTIONS, "nosniff")
    }
}

/// A text for an element or attribute of XML or HTML, without the characters that XML cannot contain.
#[must_use]
pub fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            // A parser would remove it before a line feed.
            '\r' => escaped.push_str("&#13;"),
            '\0'..='\x08' | '\x0b'..='\x1f' | '\u{fffe}' | '\u{ffff}' => {}
            c => escaped.push(c),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::request;

    #[test]
    fn parameter_is_decoded_and_keeps_a_plus() {
        for (target, expected) in [
            ("/?email=a%40x", Some("a@x")),
            ("/?other=1&EMail=a+b@x&email=c", Some("a+b@x")),
            ("/?email=zo%C3%AB%26=", Some("zoë&=")),
            ("/?email=", Some("")),
            ("/?email", None),
            ("/?emails=a", None),
            ("/", None),
        ] {
            assert_eq!(request(&format!("GET {target}"), "").parameter("email").as_deref(), expected, "{target}");
        }
    }

    #[test]
    fn escaped_text_has_no_markup_and_only_characters_of_xml() {
        assert_eq!(escape("<a b=\"c\">&amp;é"), "&lt;a b=&quot;c&quot;&gt;&amp;amp;é");
        assert_eq!(escape("a\0\x08\t\r\n\x0b\x1f\u{fffe}\u{ffff}b"), "a\t&#13;\nb");
    }

    #[test]
    fn value_with_a_line_break_adds_no_field() {
        let response = Response::empty(StatusCode::FOUND).with(header::LOCATION, "/a\r\nOther: b");
        assert_eq!(Vec::from_iter(response.0.headers().keys()), [header::X_CONTENT_TYPE_OPTIONS]);
    }
}
