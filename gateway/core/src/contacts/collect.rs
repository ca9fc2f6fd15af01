//! Collects the external recipients of submitted mail in a book of the sender, if policy says so.
//!
//! It happens after the reply to the client, and a failure loses only these cards.

use std::{collections::BTreeMap, sync::Arc};

use securanet_model::{
    Address,
    contacts::{BookCommand, COLLECT, COLLECTED_BOOK, Condition},
    directory::Account,
    policy::Scope,
};
use tokio::sync::mpsc;

use super::{AddressBooks, BookError, BookOwner, Contact, Field, card_name, fold};

/// Messages that wait; the recipients of further ones are not collected.
const QUEUE_MAX: usize = 1000;
/// A message with more recipients is a mailing, not correspondence.
const RECIPIENTS_MAX: usize = 50;

/// Accepts the recipients of messages.
#[derive(Clone)]
pub struct Collector(mpsc::Sender<(Arc<Account>, Vec<Address>)>);

impl Collector {
    /// A collector, and the task that does its work until all clones are dropped.
    pub fn new(books: Arc<AddressBooks>) -> (Self, impl Future<Output = ()>) {
        let (sender, mut receiver) = mpsc::channel::<(Arc<Account>, Vec<Address>)>(QUEUE_MAX);
        let task = async move {
            while let Some((account, recipients)) = receiver.recv().await {
                if let Err(error) = collect(&books, &account, &recipients).await {
                    tracing::debug!(account = %account.address, %error, "recipients not collected");
                }
            }
        };
        (Self(sender), task)
    }

    /// Notes the external recipients of a message.
    pub fn note(&self, sender: &Arc<Account>, recipients: Vec<Address>) {
        if (1..=RECIPIENTS_MAX).contains(&recipients.len()) {
            drop(self.0.try_send((sender.clone(), recipients)));
        }
    }
}

async fn collect(books: &AddressBooks, account: &Account, recipients: &[Address]) -> Result<(), BookError> {
    if books.store.policy(COLLECT, Scope::Account(account.id)).await? != "true" {
        return Ok(());
    }
    let owner = BookOwner::of(account);
    let mut new: BTreeMap<_, _> = recipients.iter().map(|address| (fold(&address.to_string()), address)).collect();
    for book in books.list(owner, AddressBooks::FOR_SEARCH).await? {
        let copy = books.open(owner, &book.name, AddressBooks::FOR_SEARCH).await?;
        for known in copy.candidates(None, "").flat_map(|(index, _)| index.values(Field::Email)) {
            new.remove(known);
        }
    }
    let mut commands = Vec::new();
    for (folded, address) in new {
        let name = card_name("collected-", &folded);
        let mut contact = Contact::default();
        contact.add(Field::Email, &address.to_string());
        let uid = name.trim_end_matches(".vcf");
        let card = books.prepare(owner, uid, &contact.named().to_vcard(uid)).await?;
        commands.push(BookCommand::PutCard(name, card, Condition::Absent));
    }
    Ok(books.change_all(owner, COLLECTED_BOOK, commands).await.map(drop)?)
}
