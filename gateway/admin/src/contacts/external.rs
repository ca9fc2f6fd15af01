//! Chooses the name under which an external contact is stored, which decides what it replaces.
//!
//! The first contact with an address has the name of that address. Further people who share it, and namesakes without
//! one, have names of their own.

use std::collections::HashSet;

use securanet_gateway::{
    contacts::{
        BookCopy, CompanyCard, Contact, Field, card_name,
        files::{drop_media, identity},
        vcard::{Property, VCard, Version},
    },
    model::{
        DomainName,
        contacts::{BookCommand, COMPANY_CARD_BYTES_MAX, Condition},
    },
};

use super::imported::Offered;

pub(super) const EXTERNAL: &str = "external-";

/// An external contact before it has a name.
pub(super) struct External<'a> {
    offered: Offered<'a>,
    card: VCard,
    contact: Contact,
    /// Its first address, whichever is preferred; or else its name.
    address_or_name: String,
    domain: Option<&'a DomainName>,
}

/// The command for an external contact.
pub(super) struct Placed {
    /// What a refusal begins with.
    pub(super) place: String,
    pub(super) command: BookCommand,
    pub(super) notes: Vec<String>,
}

/// The name of a card, and what may be stored there.
pub(super) struct Slot {
    name: String,
    condition: Condition,
    note: Option<String>,
}

impl<'a> External<'a> {
    pub(super) fn parse(offered: Offered<'a>, domain: Option<&'a DomainName>) -> Result<Self, String> {
        let card = VCard::parse(offered.text()).map_err(|error| offered.refusal(error))?;
        let contact = card.contact();
        let addresses = card.properties().filter(|property| property.is_named("EMAIL"));
        let texts = addresses.flat_map(Property::components).chain([contact.get(Field::Name).to_owned()]);
        let address_or_name = texts.map(|text| text.trim().to_owned()).find(|text| !text.is_empty());
        let address_or_name = address_or_name.ok_or_else(|| offered.refusal("a card has no name and no address"))?;
        Ok(Self { offered, card, contact, address_or_name, domain })
    }

    fn name(&self, identity: &str) -> String {
        card_name(EXTERNAL, &format!("{} {identity}", self.domain.map_or("", DomainName::as_str)))
    }

    /// `taken` has the names of the earlier cards of the request.
    pub(super) fn slot(&self, book: &BookCopy, taken: &mut HashSet<String>) -> Slot {
        let first = self.name(&self.address_or_name.to_lowercase());
        let replace = |name| Slot { name, condition: Condition::None, note: None };
        let Offered::Imported(imported) = self.offered else {
            taken.insert(first.clone());
            return replace(first);
        };
        let person = identity::person(&self.contact);
        let own = self.name(&format!("{}\n{person}", imported.namesakes));
        if imported.namesakes > 0 || book.get(&own).is_some() {
            return replace(own);
        }
        // An export may have changed the order of the addresses.
        let others = self.contact.all(Field::Email).map(|address| self.name(&address.to_lowercase()));
        let has_person =
            |name: &String| book.get(name).is_some_and(|entry| identity::person(&entry.contact()) == person);
        if let Some(name) = [first.clone()].into_iter().chain(others).find(has_person) {
            return replace(name);
        }
        match book.get(&first).map(|entry| entry.contact()) {
            Some(_) if self.contact.get(Field::Email).is_empty() => {
                let note = format!("{:?} is added beside another contact with this name", self.address_or_name);
                Slot { note: Some(note), ..replace(own) }
            }
            Some(holder) => {
                let note = format!(
                    "{:?} is added beside {:?}, who also has {:?}",
                    self.contact.get(Field::Name),
                    holder.get(Field::Name),
                    self.address_or_name
                );
                Slot { note: Some(note), ..replace(own) }
            }
            None if taken.insert(first.clone()) => Slot { condition: Condition::Absent, ..replace(first) },
            None => replace(own),
        }
    }

    pub(super) fn into_command(mut self, slot: Slot) -> Placed {
        let place = self.offered.place(&self.address_or_name);
        let uid = slot.name.trim_end_matches(".vcf").to_owned();
        self.card.set_uid(&uid);
        let mut text = self.card.into_text(Version::Three);
        let notes = slot.note.into_iter().chain(drop_media(&mut text, COMPANY_CARD_BYTES_MAX));
        let notes = notes.map(|note| format!("{place}: {note}")).collect();
        let mut command = CompanyCard { uid, text, domain: self.domain.cloned() }.put();
        if let BookCommand::PutCard(_, _, condition) = &mut command {
            *condition = slot.condition;
        }
        Placed { place, command, notes }
    }
}
