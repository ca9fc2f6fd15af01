//! Client of the admin API for the command line; its errors say what to do.

use std::{io, path::Path};

use anyhow::{anyhow, bail};
use http_body_util::{BodyExt, Full};
use hyper::{Method, Request, StatusCode, body::Bytes, header};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use securanet_gateway::mail::visible::visible;
use serde_json::Value;

use crate::config::Config;

/// An error response of the node.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub(crate) struct Refusal {
    /// HTTP status.
    pub(crate) status: StatusCode,
    text: String,
}

/// A connection to a running node's admin API.
#[derive(Clone)]
pub(crate) struct AdminApi {
    http: Client<HttpConnector, Full<Bytes>>,
    base: String,
    token: String,
}

impl AdminApi {
    /// Reads address and token of a node through its configuration file.
    pub(crate) fn of_node(config_file: &Path) -> anyhow::Result<Self> {
        let config = Config::load(config_file)?;
        let token_file = config.token_file();
        let token = std::fs::read_to_string(&token_file).map_err(|error| no_token(&token_file, &error))?;
        let address = crate::config::addresses::admin(config.addresses_directory()).unwrap_or(config.admin.address);
        Ok(Self {
            http: Client::builder(TokioExecutor::new()).build_http(),
            base: format!("http://{address}"),
            token: token.trim().to_owned(),
        })
    }

    /// Sends a request and returns the body of a successful response.
    pub(crate) async fn send(&self, method: Method, path: &str, kind: &str, body: Vec<u8>) -> anyhow::Result<Bytes> {
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.base))
            .header(header::AUTHORIZATION, format!("Bearer {}", self.token))
            .header(header::CONTENT_TYPE, kind)
            .body(Full::new(Bytes::from(body)))?;
        let response = self.http.request(request).await.map_err(|error| {
            anyhow!(
                "no response from {} ({error}): start the node with `securanet run`, or give its configuration file with \
                 --config",
                self.base
            )
        })?;
        let status = response.status();
        let body = response.into_body().collect().await?.to_bytes();
        if status.is_success() {
            return Ok(body);
        }
        Err(refusal(status, &body))
    }

    /// Sends and returns JSON; an empty body is null.
    pub(crate) async fn json(&self, method: Method, path: &str, body: Option<Value>) -> anyhow::Result<Value> {
        let body = body.map(|body| body.to_string().into_bytes()).unwrap_or_default();
        let answer = self.send(method, path, "application/json", body).await?;
        if answer.is_empty() { Ok(Value::Null) } else { Ok(serde_json::from_slice(&answer)?) }
    }

    /// Gets JSON.
    pub(crate) async fn get(&self, path: &str) -> anyhow::Result<Value> {
        self.json(Method::GET, path, None).await
    }

    /// Gets JSON rows.
    pub(crate) async fn rows(&self, path: &str) -> anyhow::Result<Vec<Value>> {
        match self.get(path).await? {
            Value::Array(rows) => Ok(rows),
            other => bail!("unexpected response of the node: {other} instead of a list"),
        }
    }
}

fn no_token(file: &Path, error: &io::Error) -> anyhow::Error {
    let file = file.display();
    match error.kind() {
        io::ErrorKind::PermissionDenied => anyhow!(
            "{file}: no permission to read the admin token: run this as root or as the user that runs the node \
             (`sudo -u securanet securanet ...`)"
        ),
        _ => anyhow!("{file}: no admin token: start the node once to create it ({error})"),
    }
}

fn refusal(status: StatusCode, body: &[u8]) -> anyhow::Error {
    Refusal { status, text: refusal_text(status, body) }.into()
}

fn refusal_text(status: StatusCode, body: &[u8]) -> String {
    let Ok(problem) = serde_json::from_slice::<Value>(body) else {
        return format!("request refused ({status}): {}", visible(&String::from_utf8_lossy(body)));
    };
    let error = visible(problem["error"].as_str().unwrap_or("refused"));
    match problem["remedy"].as_str() {
        Some(remedy) => format!("{error}; {}", visible(remedy)),
        None => error.into_owned(),
    }
}

/// All but the unreserved characters (RFC 3986 2.3) and `@`.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'@');

/// Percent-encodes a path segment or a query value of a URL.
pub(crate) fn escape(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unreserved_characters_and_at_stay_unescaped() {
        let unchanged: String = (char::MIN..='\u{ff}').filter(|one| escape(&one.to_string()).len() == 1).collect();
        assert_eq!(unchanged, "-.0123456789@ABCDEFGHIJKLMNOPQRSTUVWXYZ_abcdefghijklmnopqrstuvwxyz~");
        assert_eq!(escape("a+b/ä %\n@example.org"), "a%2Bb%2F%C3%A4%20%25%0A@example.org");
    }
}
