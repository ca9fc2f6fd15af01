//! `securanet backup restore`: selects the messages and contacts of a snapshot, and offers them to the account.
//!
//! It runs on a thread that may block. Requests to the node and reads of the backup take turns, because the backup must
//! not be read within the async runtime.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    path::Path,
};

use anyhow::{Context, bail, ensure};
use securanet_backup::read::SnapshotView;
use securanet_engine::inventory::{Inventory, Place};
use securanet_gateway::{
    contacts::tag_of,
    model::{
        EmailId, MailboxName,
        contacts::{Book, Card},
    },
};
use tokio::runtime::Handle;

use super::{
    Restore,
    browse::flag_names,
    contents::{self, Content},
    snapshot::{Snapshot, books, for_messages},
    standing::Standing,
};
use crate::{
    api::AdminApi,
    cli::backup::repository,
    terminal::{confirm, say},
    transfer::{
        self,
        restore::{Restore as Destination, Saved},
    },
};

/// Cards whose photos are in memory at a time; each has at most 1 MiB.
const CARDS_PER_BATCH: usize = 32;

/// Restores through the node of this file.
pub(crate) async fn restore(node_file: &Path, arguments: Restore) -> anyhow::Result<()> {
    let api = AdminApi::of_node(node_file)?;
    let runtime = Handle::current();
    repository::blocking(node_file, move |file| run(file, &arguments, &api, &runtime)).await
}

fn run(node_file: &Path, arguments: &Restore, api: &AdminApi, runtime: &Handle) -> anyhow::Result<()> {
    let bar = repository::progress("reading")?;
    let snapshot = Snapshot::open(node_file, &arguments.origin, &bar)?;
    let inventory = snapshot.inventory()?;
    let destination = bar.suspend(|| open(&snapshot, arguments, api, runtime))?;
    let mut job = Job { view: &snapshot.view, inventory: &inventory, runtime, destination };
    let selected = select(&inventory, arguments, &mut job.destination)?;
    bar.finish_and_clear();
    if selected.deleted > 0 {
        println!("left out: {} messages that were deleted before that time; --deleted adds them", selected.deleted);
    }
    if selected.newer > 0 {
        println!("left out: {} messages that arrived after that time; --newer adds them", selected.newer);
    }
    let mut done = job.messages(selected);
    if done.is_ok() && arguments.origin.mailbox.is_none() && arguments.ids.is_empty() {
        done = job.books();
    }
    // Also when it ends early, the operator sees what was done.
    let printed = job.destination.finish();
    println!("{} bytes read from the backup", bar.position());
    done.context("the restore is incomplete, and can be repeated without duplicates")?;
    printed
}

/// Says what is read, and opens the account that gets it.
fn open(snapshot: &Snapshot, arguments: &Restore, api: &AdminApi, runtime: &Handle) -> anyhow::Result<Destination> {
    snapshot.description(arguments.origin.time()).iter().for_each(|line| say!("{line}"));
    let own = snapshot.account.address.to_string();
    let address = arguments.to.as_deref().map_or(own.as_str(), str::trim);
    let destination = runtime.block_on(Destination::open(api, address, &snapshot.account))?;
    let shown = runtime.block_on(api.get(&format!("/v1/accounts/{}", crate::api::escape(address))))?;
    let shard = shown["group"].as_u64().and_then(|group| u32::try_from(group).ok());
    snapshot.check_target(shard.map(securanet_gateway::model::GroupId::new))?;
    if !destination.is_original() && arguments.to.is_none() && !arguments.yes {
        let question = format!("{address} now belongs to another account. Add the former account's mail to it?");
        ensure!(confirm(&question)?, "nothing was restored: confirm with --yes, or name an account with --to");
    }
    say!("restoring into {}", destination.address());
    Ok(destination)
}

/// The messages and mailboxes of a snapshot.
#[derive(Default)]
struct Selected {
    saved: Vec<Saved>,
    /// Mailboxes to create even if they get no message, and whether they were subscribed.
    mailboxes: BTreeMap<String, bool>,
    /// Numbers of the messages that only their time excludes.
    deleted: u64,
    newer: u64,
}

fn select(inventory: &Inventory<'_>, arguments: &Restore, destination: &mut Destination) -> anyhow::Result<Selected> {
    let origin = &arguments.origin;
    let mut selected = Selected::default();
    let mut has_mailbox = false;
    let mut places: HashMap<MailboxName, String> = HashMap::new();
    for info in inventory.mailboxes() {
        let name = destination.place(&info.name, info.special_use, Some(info.id));
        has_mailbox |= origin.includes(&info.name);
        if origin.includes(&info.name) && arguments.ids.is_empty() && arguments.into.is_none() {
            selected.mailboxes.insert(name.clone(), info.subscribed);
        }
        places.insert(info.name.clone(), name);
    }
    let into = arguments.into.as_ref().map(|name| destination.typed(name));
    let mut own_mailbox = |place: &Place| {
        let former = || destination.place(&place.mailbox, place.special_use, None);
        places.entry(place.mailbox.clone()).or_insert_with(former).clone()
    };
    let mut unseen: BTreeSet<u64> = arguments.ids.iter().copied().collect();
    for_messages(inventory, |message| {
        let is_included = message.places.iter().any(|place| origin.includes(&place.mailbox));
        has_mailbox |= is_included;
        let is_wanted = match Standing::of(message, origin.time()) {
            _ if !is_included => false,
            _ if !arguments.ids.is_empty() => unseen.remove(&message.email.get()),
            Standing::Present => true,
            Standing::Deleted => count_unless(arguments.deleted, &mut selected.deleted),
            Standing::Newer => count_unless(arguments.newer, &mut selected.newer),
        };
        let mut has_copy = false;
        for place in &message.places {
            let is_wanted = is_wanted && origin.includes(&place.mailbox);
            let mailbox = match into.as_ref().filter(|_| is_wanted) {
                // One mailbox needs only one copy.
                Some(_) if std::mem::replace(&mut has_copy, true) => continue,
                Some(into) => into.clone(),
                None => own_mailbox(place),
            };
            selected.saved.push(Saved {
                email: message.email.get(),
                mailbox,
                size_bytes: message.size_bytes,
                received_unix_millis: message.internal_date.get(),
                flags: flag_names(&place.flags),
                is_deleted: message.deleted.is_some(),
                is_wanted,
            });
        }
        Ok(())
    })?;
    if !has_mailbox {
        return Err(origin.no_mailbox());
    }
    if let Some(id) = unseen.first() {
        let within = if origin.mailbox.is_some() { " in that mailbox" } else { "" };
        bail!("the snapshot has no message {id}{within}: `securanet backup browse` with the same --at lists the ids");
    }
    Ok(selected)
}

/// Returns `is_wanted`, and counts the message if it is not.
fn count_unless(is_wanted: bool, left_out: &mut u64) -> bool {
    *left_out += u64::from(!is_wanted);
    is_wanted
}

/// Both ends of a restore.
struct Job<'a> {
    view: &'a SnapshotView,
    inventory: &'a Inventory<'a>,
    runtime: &'a Handle,
    destination: Destination,
}

impl Job<'_> {
    fn messages(&mut self, Selected { saved, mut mailboxes, .. }: Selected) -> anyhow::Result<()> {
        let undecided = self.runtime.block_on(self.destination.compare(saved))?;
        let bar = transfer::progress((undecided.saved.len() + undecided.visible.len()) as u64, "comparing")?;
        contents::read(self.view, self.inventory, &self.emails(&undecided.saved), |at, content| {
            // One that cannot be read stays missing, and is reported below.
            if let Ok(content) = content {
                self.destination.note_content(undecided.saved[at], &content);
            }
            bar.inc(1);
            Ok(())
        })?;
        let missing = self.runtime.block_on(self.destination.missing(&undecided, &bar))?;
        bar.finish_and_clear();
        for at in &missing {
            mailboxes.entry(self.destination.saved(*at).mailbox.clone()).or_insert(true);
        }
        self.runtime.block_on(self.destination.create(mailboxes))?;
        let bar = transfer::progress(missing.len() as u64, "restoring")?;
        let done = contents::read(self.view, self.inventory, &self.emails(&missing), |at, content| {
            bar.inc(1);
            self.runtime.block_on(self.destination.put(missing[at], content))
        });
        bar.finish_and_clear();
        done
    }

    fn emails(&self, positions: &[usize]) -> Vec<EmailId> {
        positions.iter().map(|at| EmailId::new(self.destination.saved(*at).email)).collect()
    }

    fn books(&mut self) -> anyhow::Result<()> {
        for book in books(self.inventory)? {
            self.book(&book).with_context(|| format!("address book {:?}", book.name))?;
        }
        Ok(())
    }

    fn book(&mut self, book: &Book) -> anyhow::Result<()> {
        let names = self.runtime.block_on(self.destination.open_book(book))?;
        let mut after = 0;
        loop {
            let page = self.inventory.cards(&book.name, after)?;
            let Some(last) = page.last() else { return Ok(()) };
            after = last.number;
            for batch in page.chunks(CARDS_PER_BATCH) {
                let cards =
                    batch.iter().filter_map(|change| Some((names.contains(&change.name), change.card.as_ref()?)));
                let missing: Vec<&Card> = cards.clone().filter(|(exists, _)| !exists).map(|(_, card)| card).collect();
                let present = cards.count() - missing.len();
                let texts = self.texts(&book.name, &missing)?;
                self.runtime.block_on(self.destination.add_cards(&book.name, texts, present))?;
            }
        }
    }

    /// The cards with their photos. Those that the backup cannot provide are reported.
    fn texts(&mut self, book: &str, cards: &[&Card]) -> anyhow::Result<Vec<String>> {
        let plain = cards.iter().filter(|card| card.photo.is_none());
        let mut texts: Vec<String> = plain.map(|card| card.text.clone()).collect();
        let (illustrated, photos): (Vec<&Card>, Vec<EmailId>) =
            cards.iter().filter_map(|card| Some((*card, card.photo.as_ref()?.content))).unzip();
        contents::read(self.view, self.inventory, &photos, |at, content| {
            let card = illustrated[at];
            match with_photo(card, content) {
                Ok(text) => texts.push(text),
                Err(why) => self.destination.report(format!("address book {book}: contact {}: {why}", card.uid)),
            }
            Ok(())
        })?;
        Ok(texts)
    }
}

/// Puts the line of a photo, which is the end of its content, back into the card.
fn with_photo(card: &Card, content: Content) -> Result<String, String> {
    let content = content?;
    let text = card.photo.as_ref().and_then(|photo| {
        let line = str::from_utf8(&content[content.len().checked_sub(photo.size_bytes as usize)?..]).ok()?;
        let (before, after) = card.text.split_at_checked(photo.offset as usize)?;
        Some([before, line, after].concat())
    });
    let text = text.filter(|text| tag_of(text, card.domain.as_ref()) == card.tag);
    text.ok_or_else(|| "its photo does not match its checksum".to_owned())
}
