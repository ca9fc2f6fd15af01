//! A session after login: what an import requests from an IMAP server.

use securanet_text::date;

use super::{
    connection::{
        Connection, Failure,
        Part::{self, Text},
        Response,
    },
    folders::{Hierarchy, Listed, Namespaces},
    login::{Login, LoginError},
    value::{Value, condition, fetch},
};

/// A selected folder.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Selected {
    pub(super) messages: u32,
    pub(super) uid_validity: u32,
    uid_next: u32,
}

/// A message without its content.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Row {
    pub(super) uid: u32,
    pub(super) flags: Vec<String>,
    pub(super) size_bytes: u64,
    /// Gmail's id, which is the same in all folders.
    pub(super) gmail_id: Option<u64>,
}

/// A message with its content.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Fetched {
    pub(super) uid: u32,
    pub(super) flags: Vec<String>,
    pub(super) received_unix_millis: Option<u64>,
    pub(super) content: Vec<u8>,
}

/// An open session.
pub(super) struct Session {
    connection: Connection,
    capabilities: Vec<String>,
}

impl Session {
    /// Logs in and prepares the session.
    pub(super) async fn open(login: &Login) -> Result<Self, LoginError> {
        let (connection, capabilities) = login.open().await?;
        let mut session = Self { connection, capabilities };
        // Some providers refuse to open folders for clients that do not say their name.
        if session.can("ID") {
            session.optional("ID (\"name\" \"securanet import\")").await?;
        }
        // Otherwise a server may change messages with UTF-8 in their headers (RFC 6858).
        if session.can("UTF8=ACCEPT") || session.can("UTF8=ONLY") {
            let enabled = session.optional("ENABLE UTF8=ACCEPT").await?;
            let names = |line: &Vec<u8>| String::from_utf8_lossy(line).to_uppercase();
            session.connection.utf8 =
                enabled.iter().map(names).any(|line| line.starts_with("ENABLED") && line.contains("UTF8=ACCEPT"));
        }
        Ok(session)
    }

    fn can(&self, capability: &str) -> bool {
        self.capabilities.iter().any(|own| own == capability)
    }

    /// Runs a command that may be refused.
    async fn optional(&mut self, command: &str) -> Result<Vec<Vec<u8>>, Failure> {
        match self.connection.run(&[Text(command)]).await {
            Ok((responses, _)) => Ok(responses),
            Err(Failure::Refused(_)) => Ok(Vec::new()),
            Err(lost) => Err(lost),
        }
    }

    /// Lists the folders.
    pub(super) async fn hierarchy(&mut self) -> Result<Hierarchy, Failure> {
        let utf8 = self.connection.utf8;
        let namespaces = if self.can("NAMESPACE") { self.optional("NAMESPACE").await? } else { Vec::new() };
        let parsed = |responses: Vec<Vec<u8>>| -> Vec<Listed> {
            responses.iter().filter_map(|response| Listed::parse(response, utf8)).collect()
        };
        let mut listed = Vec::new();
        if self.can("SPECIAL-USE") && self.can("LIST-EXTENDED") {
            listed = parsed(self.optional("LIST \"\" \"*\" RETURN (SPECIAL-USE)").await?);
        } else if self.can("XLIST") {
            listed = parsed(self.optional("XLIST \"\" \"*\"").await?);
        }
        if listed.is_empty() {
            listed = parsed(self.connection.run(&[Text("LIST \"\" \"*\"")]).await?.0);
        }
        Ok(Hierarchy {
            listed,
            subscribed: parsed(self.optional("LSUB \"\" \"*\"").await?),
            namespaces: namespaces.iter().find_map(|line| Namespaces::parse(line, utf8)).unwrap_or_default(),
            is_gmail: self.can("X-GM-EXT-1"),
        })
    }

    /// Number of messages in a folder, as far as the server tells.
    pub(super) async fn count(&mut self, folder: &[u8]) -> Result<u64, Failure> {
        let command = [Text("STATUS "), Part::String(folder), Text(" (MESSAGES)")];
        let (responses, _) = match self.connection.run(&command).await {
            Err(Failure::Refused(_)) => return Ok(0),
            other => other?,
        };
        let text = responses
            .iter()
            .map(|line| String::from_utf8_lossy(line).to_uppercase())
            .find(|line| line.starts_with("STATUS"));
        let count = text.and_then(|text| text.rsplit_once("(MESSAGES ")?.1.split(')').next()?.trim().parse().ok());
        Ok(count.unwrap_or_default())
    }

    /// Opens a folder for reading.
    pub(super) async fn examine(&mut self, folder: &[u8]) -> Result<Selected, Failure> {
        let (responses, _) = self.connection.run(&[Text("EXAMINE "), Part::String(folder)]).await?;
        let mut selected = Selected::default();
        for response in responses {
            if let Some(told) = condition(&response) {
                let number = |text: &str| text.trim().parse().unwrap_or_default();
                match told.code.split_once(' ') {
                    Some(("UIDVALIDITY", text)) => selected.uid_validity = number(text),
                    Some(("UIDNEXT", text)) => selected.uid_next = number(text),
                    _ => {}
                }
            } else if let Some((number, b"EXISTS")) = split(&response) {
                selected.messages = number;
            }
        }
        Ok(selected)
    }

    /// All messages of the open folder above a UID, ascending. The folder must not be empty.
    pub(super) async fn rows(&mut self, after_uid: u32) -> Result<Vec<Row>, Failure> {
        let gmail = if self.can("X-GM-EXT-1") { " X-GM-MSGID" } else { "" };
        let first = after_uid.saturating_add(1);
        self.connection.send(&[Text(&format!("UID FETCH {first}:* (UID FLAGS RFC822.SIZE{gmail})"))]).await?;
        let mut rows = Vec::new();
        while let Response::Untagged(response) = self.connection.next().await? {
            let Some(items) = fetch(&response) else { continue };
            let mut row = Row::default();
            for (name, value) in &items {
                match name.as_str() {
                    "UID" => row.uid = value.number().unwrap_or_default(),
                    "FLAGS" => row.flags = flags(value),
                    "RFC822.SIZE" => row.size_bytes = value.number().unwrap_or_default(),
                    "X-GM-MSGID" => row.gmail_id = value.number(),
                    _ => {}
                }
            }
            // `*` is the last message, also if it is not above the UID.
            if row.uid > after_uid {
                rows.push(row);
            }
        }
        rows.sort_by_key(|row| row.uid);
        rows.dedup_by_key(|row| row.uid);
        Ok(rows)
    }

    /// Requests messages of the open folder; [`Self::fetched`] returns them.
    pub(super) async fn fetch(&mut self, uids: &str) -> Result<(), Failure> {
        self.connection.send(&[Text(&format!("UID FETCH {uids} (UID FLAGS INTERNALDATE BODY.PEEK[])"))]).await
    }

    /// The next requested message; none at the end.
    pub(super) async fn fetched(&mut self) -> Result<Option<Fetched>, Failure> {
        while let Response::Untagged(response) = self.connection.next().await? {
            let Some(items) = fetch(&response) else { continue };
            let mut fetched = Fetched::default();
            let mut content = None;
            for (name, value) in &items {
                match name.as_str() {
                    "UID" => fetched.uid = value.number().unwrap_or_default(),
                    "FLAGS" => fetched.flags = flags(value),
                    "INTERNALDATE" => {
                        fetched.received_unix_millis = value.text().and_then(|text| date::strict_unix_millis(&text))
                    }
                    "BODY[]" | "RFC822" => content = value.bytes().map(<[u8]>::to_vec),
                    _ => {}
                }
            }
            if let (Some(content), true) = (content, fetched.uid > 0) {
                return Ok(Some(Fetched { content, ..fetched }));
            }
        }
        Ok(None)
    }

    /// Ends the session.
    pub(super) async fn close(mut self) {
        self.connection.run(&[Text("LOGOUT")]).await.ok();
    }
}

/// `12 EXISTS`
fn split(response: &[u8]) -> Option<(u32, &[u8])> {
    let response = response.trim_ascii();
    let blank = response.iter().position(|&byte| byte == b' ')?;
    let number = std::str::from_utf8(&response[..blank]).ok()?.parse().ok()?;
    Some((number, &response[blank + 1..]))
}

fn flags(value: &Value<'_>) -> Vec<String> {
    value.items().iter().filter_map(|flag| flag.text().map(std::borrow::Cow::into_owned)).collect()
}
