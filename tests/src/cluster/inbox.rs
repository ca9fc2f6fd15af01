//! An account's INBOX as a new client reads it, for messages of [`message`].

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, ensure};

use super::{load::message, node::Node, placements::eventually};
use crate::{
    dialogue::Dialogue,
    imap::{Row, code_number},
};

/// Delivers the message with this id to accounts. It has a blob if the digits of the id are a multiple of 6.
///
/// # Errors
/// When it is not acknowledged.
pub fn deliver(gateway: &Node, to: &[&str], id: &str) -> anyhow::Result<()> {
    let mut smtp = Dialogue::smtp(gateway.address("smtp").context("it listens")?, "EHLO")?;
    let reply = smtp.deliver("s@remote.example", to, &message(id))?;
    ensure!(reply.starts_with("250"), "{id} at {}: {reply}", gateway.name);
    Ok(())
}

/// An INBOX at one time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Inbox {
    /// Its UIDVALIDITY.
    pub validity: u64,
    /// Its HIGHESTMODSEQ.
    pub modseq: u64,
    /// The Message-ID of each UID.
    pub ids: BTreeMap<u32, String>,
}

impl Inbox {
    /// Waits until the INBOX can be read and has these messages.
    ///
    /// # Errors
    /// When the time is over, a message is there twice, or a body is not what was sent.
    pub fn with(gateway: &Node, local: &str, ids: &[String]) -> anyhow::Result<Self> {
        let inbox = eventually(&format!("{local} has its mail at {}", gateway.name), || {
            let inbox = Self::read(gateway, local)?;
            let missing: Vec<&String> = ids.iter().filter(|id| !inbox.ids.values().any(|has| has == *id)).collect();
            ensure!(missing.is_empty(), "P1: {missing:?} are not in {inbox:?}");
            Ok(inbox)
        })?;
        let distinct: BTreeSet<&String> = inbox.ids.values().collect();
        ensure!(distinct.len() == inbox.ids.len(), "P2: {local} has a message twice: {inbox:?}");
        Ok(inbox)
    }

    fn read(gateway: &Node, local: &str) -> anyhow::Result<Self> {
        let mut imap = Dialogue::imap(gateway.address("imap").context("it listens")?, local)?;
        let opened = imap.imap_ok("EXAMINE INBOX (CONDSTORE)")?;
        let mut ids = BTreeMap::new();
        for row in Row::all(&imap.imap_ok("UID FETCH 1:* (BODY.PEEK[])")?) {
            // Other rows report changes.
            let Some((_, rest)) = row.text.split_once("\r\nMessage-ID: <") else { continue };
            let id = rest.split_once('>').context("a Message-ID")?.0;
            let sent = message(id);
            let body = sent.split_once("\r\n\r\n").context("a body")?.1;
            ensure!(row.text.contains(body), "P1: the body of {id} is not what was sent");
            ids.insert(row.uid.context("a UID")?, id.to_owned());
        }
        Ok(Self { validity: code_number(&opened, "UIDVALIDITY"), modseq: code_number(&opened, "HIGHESTMODSEQ"), ids })
    }
}
