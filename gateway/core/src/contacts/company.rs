//! Writes a part of the company address list. Each writer owns the cards whose names begin with its prefixes.

use std::{collections::BTreeMap, sync::Arc};

use securanet_model::{
    DomainName, Freshness,
    contacts::{BookCommand, BookReply, COMPANY_BOOK, Card, Condition},
    source::SourceName,
};

use super::{AddressBooks, BookError, BookOwner, Contact, copy::Entry, tag_of};

/// A card of the company address list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CompanyCard {
    /// Its UID, which is also its name without `.vcf`.
    pub uid: String,
    /// Its vCard.
    pub text: String,
    /// The local domain that it belongs to.
    pub domain: Option<DomainName>,
}

impl CompanyCard {
    /// The card of a contact, with this name.
    #[must_use]
    pub fn new(name: &str, contact: &Contact, domain: Option<DomainName>) -> Self {
        let uid = name.trim_end_matches(".vcf").to_owned();
        Self { text: contact.to_vcard(&uid), uid, domain }
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> String {
        format!("{}.vcf", self.uid)
    }

    /// The command that stores it.
    #[must_use]
    pub fn put(self) -> BookCommand {
        let name = self.name();
        let tag = tag_of(&self.text, self.domain.as_ref());
        let card = Card { uid: self.uid, tag, text: self.text, photo: None, domain: self.domain };
        BookCommand::PutCard(name, Box::new(card), Condition::None)
    }
}

/// The beginning of the names of a source's cards.
#[must_use]
pub fn source_prefix(source: &SourceName) -> String {
    format!("source-{source}_")
}

/// Whether a card is that of one of this server's accounts or lists.
pub(super) fn is_own_card(name: &str) -> bool {
    name.starts_with("account-") || name.starts_with("list-")
}

/// The commands that replace stored cards with the wanted ones.
pub(super) fn replacing<'a>(
    stored: impl Iterator<Item = &'a Arc<Entry>>,
    wanted: Vec<CompanyCard>,
) -> Vec<BookCommand> {
    let mut wanted: BTreeMap<_, _> = wanted.into_iter().map(|card| (card.name(), card)).collect();
    let mut commands = Vec::new();
    for entry in stored {
        match wanted.remove(&entry.name) {
            Some(card) if card.text == entry.card.text && card.domain == entry.card.domain => {}
            Some(card) => commands.push(card.put()),
            None => commands.push(BookCommand::DeleteCard(entry.name.clone(), Condition::None)),
        }
    }
    commands.extend(wanted.into_values().map(CompanyCard::put));
    commands
}

impl AddressBooks {
    /// The commands after which the cards with an owned name are exactly the wanted ones.
    ///
    /// # Errors
    /// [`BookError`].
    pub async fn company_changes(
        &self,
        is_owned: impl Fn(&str) -> bool,
        wanted: Vec<CompanyCard>,
    ) -> Result<Vec<BookCommand>, BookError> {
        let copy = self.open(BookOwner::Company, COMPANY_BOOK, Freshness::Now).await?;
        Ok(replacing(copy.entries().filter(|entry| is_owned(&entry.name)), wanted))
    }

    /// Applies such commands; returns the first reason why a card was not stored.
    ///
    /// # Errors
    /// [`BookError`].
    pub async fn change_company(&self, commands: Vec<BookCommand>) -> Result<Option<String>, BookError> {
        use securanet_model::contacts::BookRefusal::NoCard;
        Ok(self.change_all(BookOwner::Company, COMPANY_BOOK, commands).await?.into_iter().find_map(
            |reply| match reply {
                BookReply::Refused(refusal) if refusal != NoCard => Some(refusal.to_string()),
                _ => None,
            },
        ))
    }
}
