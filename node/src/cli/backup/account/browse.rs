//! `securanet backup browse`: lists the mailboxes, messages and address books of an account in a snapshot.

use std::{collections::BTreeMap, path::Path};

use anyhow::Context;
use securanet_engine::inventory::{Inventory, Message};
use securanet_gateway::model::{Flags, SystemFlags, UnixMillis, record, summary::Summary};
use securanet_text::encoded_word;
use serde::Serialize;
use serde_json::{Value, json};

use super::{
    Browse, Origin,
    snapshot::{Snapshot, books, for_messages},
    standing::Standing,
};
use crate::{
    cli::backup::repository::progress,
    terminal::{format_times, print_json, print_table, say},
};

/// Senders and subjects are cut to this length, so that one message cannot widen the table without limit.
const CHARACTERS_MAX: usize = 120;

/// The messages of a mailbox at the requested time.
#[derive(Default, Serialize)]
struct Counts {
    name: String,
    present: u64,
    /// Of the present ones.
    size_bytes: u64,
    deleted: u64,
    newer: u64,
}

/// Rows for tables and for JSON.
struct Listing {
    mailboxes: Vec<Value>,
    messages: Vec<Value>,
    books: Vec<Value>,
}

/// Prints the account.
pub(crate) fn browse(node_file: &Path, arguments: Browse) -> anyhow::Result<()> {
    let origin = &arguments.origin;
    let bar = progress("reading")?;
    let snapshot = Snapshot::open(node_file, origin, &bar)?;
    let Listing { mailboxes, mut messages, books } = list(&snapshot.inventory()?, origin)?;
    bar.finish_and_clear();
    let description = snapshot.description(origin.time());
    if arguments.json {
        print_json(&json!({
            "address": snapshot.account.address.to_string(),
            "account_id": snapshot.account.id.get(),
            "removed_unix_millis": snapshot.removed.map(UnixMillis::get),
            "chain": snapshot.view.chain().name().to_string(),
            "snapshot_unix_millis": snapshot.view.time().get(),
            "directory_snapshot_unix_millis": snapshot.directory_time.get(),
            "notes": description,
            "mailboxes": mailboxes,
            "messages": messages,
            "address_books": books,
        }));
        return Ok(());
    }
    description.iter().for_each(|line| say!("{line}"));
    println!();
    let columns = [
        ("mailbox", "name"),
        ("present", "present"),
        ("bytes", "size_bytes"),
        ("deleted", "deleted"),
        ("newer", "newer"),
    ];
    print_table(&columns, &mailboxes);
    if !books.is_empty() {
        println!();
        print_table(&[("address book", "name"), ("title", "title"), ("contacts", "cards")], &books);
    }
    println!();
    format_times(&mut messages, &["internal_date_unix_millis", "deleted_unix_millis"]);
    let columns = [
        ("id", "id"),
        ("time", "internal_date_unix_millis"),
        ("mailbox", "mailbox"),
        ("bytes", "size_bytes"),
        ("sender", "from"),
        ("subject", "subject"),
        ("state", "state"),
        ("deleted", "deleted_unix_millis"),
    ];
    print_table(&columns, &messages);
    Ok(())
}

fn list(inventory: &Inventory<'_>, origin: &Origin) -> anyhow::Result<Listing> {
    let names = inventory.mailboxes().map(|info| &info.name).filter(|name| origin.includes(name));
    let mut counts: BTreeMap<String, Counts> = names.map(|name| (name.to_string(), Counts::default())).collect();
    let mut messages = Vec::new();
    for_messages(inventory, |message| {
        let standing = Standing::of(message, origin.time());
        for place in message.places.iter().filter(|place| origin.includes(&place.mailbox)) {
            let counts = counts.entry(place.mailbox.to_string()).or_default();
            match standing {
                Standing::Present => {
                    counts.present += 1;
                    counts.size_bytes += message.size_bytes;
                }
                Standing::Deleted => counts.deleted += 1,
                Standing::Newer => counts.newer += 1,
            }
            let [from, subject] = heading(message).with_context(|| format!("message {}", message.email))?;
            messages.push(json!({
                "id": message.email.get(),
                "mailbox": place.mailbox.as_str(),
                "internal_date_unix_millis": message.internal_date.get(),
                "size_bytes": message.size_bytes,
                "from": from,
                "subject": subject,
                "flags": flag_names(&place.flags),
                "state": standing.name(),
                "deleted_unix_millis": message.deleted.map(UnixMillis::get),
            }));
        }
        Ok(())
    })?;
    if counts.is_empty() {
        return Err(origin.no_mailbox());
    }
    let books = if origin.mailbox.is_none() { books(inventory)? } else { Vec::new() };
    Ok(Listing {
        mailboxes: counts.into_iter().map(|(name, counts)| json!(Counts { name, ..counts })).collect(),
        messages,
        books: books
            .iter()
            .map(|book| json!({ "name": book.name, "title": book.title, "cards": book.cards }))
            .collect(),
    })
}

/// The first address of From, and the subject.
fn heading(message: &Message) -> anyhow::Result<[String; 2]> {
    let Summary { envelope, .. } = record::decode::<Summary>(&securanet_blob::open_summary(&message.summary)?.bytes)?;
    let from =
        envelope.from.iter().find_map(|from| Some([from.mailbox.as_deref()?, from.host.as_deref()?].join(&b'@')));
    let from = String::from_utf8_lossy(&from.unwrap_or_default()).into_owned();
    let subject = encoded_word::decode(&envelope.subject.unwrap_or_default());
    Ok([from, subject].map(|text| text.chars().take(CHARACTERS_MAX).collect()))
}

/// The flags that a restored message gets, in IMAP syntax: with `\Deleted`, the next EXPUNGE would delete it again.
pub(super) fn flag_names(flags: &Flags) -> Vec<String> {
    let system = flags.system.minus(SystemFlags::DELETED);
    let names = SystemFlags::NAMED.into_iter().filter(|(flag, _)| system.contains(*flag));
    let keywords = flags.keywords().iter().map(|keyword| keyword.as_str().to_owned());
    names.map(|(_, name)| name.to_owned()).chain(keywords).collect()
}
