//! The mailboxes and messages of one account, through the admin API of a node of this or the previous release.

use std::time::Duration;

use hyper::{Method, StatusCode};
use serde_json::{Value, json};

use crate::api::{AdminApi, Refusal, escape};

/// Pauses between attempts to import a message while the node restarts or a group elects its leader.
const RETRY_PAUSES: [Duration; 7] = [
    Duration::from_millis(300),
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(4),
    Duration::from_secs(8),
    Duration::from_secs(15),
    Duration::from_secs(30),
];

/// One message in the form that the node accepts.
pub(super) struct NewMessage<'m> {
    pub(super) mailbox: &'m str,
    /// The shard accepts a key once within 72 hours, so that a repeated request makes no second copy.
    pub(super) key: &'m str,
    pub(super) flags: &'m [String],
    pub(super) received_unix_millis: Option<u64>,
    pub(super) content: &'m [u8],
    /// Whether it has line ends without CR, as IMAP clients can store them.
    pub(super) bare_lf: bool,
}

/// How the node has answered an import.
pub(super) enum Answer {
    /// Stored with this UID.
    Stored(u32),
    /// The key was used before.
    Known,
    /// This message cannot be stored; others can.
    Refused(String),
    /// The node is of a release that does not accept line ends without CR.
    NoBareLf,
}

/// An account.
#[derive(Clone)]
pub(crate) struct Account {
    api: AdminApi,
    address: String,
    path: String,
}

impl Account {
    /// The account with this address.
    pub(crate) fn new(api: AdminApi, address: &str) -> Self {
        Self { api, address: address.to_owned(), path: format!("/v1/accounts/{}", escape(address)) }
    }

    /// The node's API.
    pub(super) const fn api(&self) -> &AdminApi {
        &self.api
    }

    /// Its address.
    pub(super) fn address(&self) -> &str {
        &self.address
    }

    /// All mailboxes with their counters, sorted by name.
    pub(crate) async fn mailboxes(&self) -> anyhow::Result<Vec<Value>> {
        self.api.rows(&format!("{}/mailboxes", self.path)).await
    }

    /// Creates a mailbox and its missing parents; it may exist.
    pub(super) async fn create(&self, mailbox: &str) -> anyhow::Result<()> {
        let path = format!("{}/mailboxes", self.path);
        match self.api.json(Method::POST, &path, Some(json!({ "name": mailbox }))).await {
            Err(error) if status(&error) == Some(StatusCode::CONFLICT) => {
                let there = self.mailboxes().await?.iter().any(|row| row["name"] == mailbox);
                if there { Ok(()) } else { Err(error) }
            }
            other => other.map(drop),
        }
    }

    /// Creates a mailbox with a special use (`\Sent`); false if the node refuses, as one of the previous release does.
    pub(super) async fn create_special(&self, mailbox: &str, attribute: &str) -> anyhow::Result<bool> {
        let path = format!("{}/mailboxes", self.path);
        match self.api.json(Method::POST, &path, Some(json!({ "name": mailbox, "special_use": attribute }))).await {
            Err(error) if !is_temporary(&error) => Ok(false),
            other => other.map(|_| true),
        }
    }

    /// Renames a mailbox and its child mailboxes.
    pub(super) async fn rename(&self, mailbox: &str, to: &str) -> anyhow::Result<()> {
        let path = format!("{}/mailboxes/{}", self.path, escape(mailbox));
        self.api.json(Method::PATCH, &path, Some(json!({ "name": to }))).await.map(drop)
    }

    /// Subscribes a mailbox name; false if the node's release cannot.
    pub(super) async fn subscribe(&self, mailbox: &str) -> anyhow::Result<bool> {
        let path = format!("{}/subscriptions/{}", self.path, escape(mailbox));
        match self.api.json(Method::PUT, &path, None).await {
            Err(error) if is_unsupported(&error) => Ok(false),
            other => other.map(|_| true),
        }
    }

    /// Up to 1,000 messages with UIDs above this one.
    pub(crate) async fn messages(&self, mailbox: &str, after_uid: u32) -> anyhow::Result<Vec<Value>> {
        let path = format!("{}/messages?mailbox={}&after_uid={after_uid}", self.path, escape(mailbox));
        self.api.rows(&path).await
    }

    /// The content of a message.
    pub(crate) async fn content(&self, mailbox: &str, uid: u32) -> anyhow::Result<hyper::body::Bytes> {
        let path = format!("{}/messages/{uid}?mailbox={}", self.path, escape(mailbox));
        self.api.send(Method::GET, &path, "application/json", Vec::new()).await
    }

    /// Replaces the flags of a message; false if the node's release cannot.
    pub(super) async fn set_flags(&self, mailbox: &str, uid: u32, flags: &[String]) -> anyhow::Result<bool> {
        let path = format!("{}/messages/{uid}?mailbox={}", self.path, escape(mailbox));
        match self.api.json(Method::PATCH, &path, Some(json!({ "flags": flags }))).await {
            Err(error) if is_unsupported(&error) => Ok(false),
            // Deleted meanwhile.
            Err(error) if is_missing(&error) => Ok(true),
            other => other.map(|_| true),
        }
    }

    /// Stores a message. Waits while the node is not ready.
    ///
    /// # Errors
    /// If no further message can be stored either.
    pub(super) async fn import(&self, message: &NewMessage<'_>) -> anyhow::Result<Answer> {
        for pause in RETRY_PAUSES {
            match self.try_import(message).await {
                Err(error) if is_temporary(&error) => tokio::time::sleep(pause).await,
                other => return other,
            }
        }
        self.try_import(message).await
    }

    async fn try_import(&self, message: &NewMessage<'_>) -> anyhow::Result<Answer> {
        let NewMessage { mailbox, key, flags, received_unix_millis, content, bare_lf } = message;
        let received = received_unix_millis.map(|at| format!("&internal_date_unix_millis={at}")).unwrap_or_default();
        let bare = if *bare_lf { "&bare_lf=true" } else { "" };
        let path = format!(
            "{}/messages?mailbox={}&key={key}&flags={}{received}{bare}",
            self.path,
            escape(mailbox),
            escape(&flags.join(" ")),
        );
        match self.api.send(Method::POST, &path, "message/rfc822", content.to_vec()).await {
            Ok(body) => {
                let uid = serde_json::from_slice::<Value>(&body)?["uid"].as_u64().and_then(|uid| uid.try_into().ok());
                Ok(uid.map_or(Answer::Known, Answer::Stored))
            }
            Err(error) => match status(&error) {
                Some(StatusCode::BAD_REQUEST) if *bare_lf => Ok(Answer::NoBareLf),
                // The message's own fault, and not the account's or the node's.
                Some(
                    StatusCode::BAD_REQUEST
                    | StatusCode::NOT_FOUND
                    | StatusCode::CONFLICT
                    | StatusCode::PAYLOAD_TOO_LARGE
                    | StatusCode::UNPROCESSABLE_ENTITY,
                ) => Ok(Answer::Refused(format!("{error:#}"))),
                _ => Err(error),
            },
        }
    }
}

/// The UID in a row of [`Account::messages`]. Without one, a listing ends with this row.
pub(super) fn uid_of(row: &Value) -> u32 {
    row["uid"].as_u64().and_then(|uid| uid.try_into().ok()).unwrap_or(u32::MAX)
}

/// The flags in a row of [`Account::messages`].
pub(super) fn flags_of(row: &Value) -> impl Iterator<Item = &str> {
    row["flags"].as_array().into_iter().flatten().filter_map(Value::as_str)
}

fn status(error: &anyhow::Error) -> Option<StatusCode> {
    error.downcast_ref::<Refusal>().map(|refusal| refusal.status)
}

/// Whether the message or mailbox does not exist.
pub(super) fn is_missing(error: &anyhow::Error) -> bool {
    status(error) == Some(StatusCode::NOT_FOUND)
}

/// Whether a node of the previous release has answered that it does not know the path or method.
fn is_unsupported(error: &anyhow::Error) -> bool {
    let no_path = status(error) == Some(StatusCode::NOT_FOUND) && error.to_string().contains("in this API");
    no_path || status(error) == Some(StatusCode::METHOD_NOT_ALLOWED)
}

/// Whether the same request may succeed soon: the node does not respond, or is not ready.
fn is_temporary(error: &anyhow::Error) -> bool {
    status(error).is_none_or(|status| {
        [StatusCode::SERVICE_UNAVAILABLE, StatusCode::GATEWAY_TIMEOUT, StatusCode::REQUEST_TIMEOUT].contains(&status)
    })
}
