//! The cards of a request, and the result of storing them.

use securanet_gateway::model::contacts::{BookRefusal, BookReply};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A card that was read from a file.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ImportedCard {
    /// A vCard of version 3 or 4.
    pub(super) vcard: String,
    /// Its line in the file, with which notes and refusals begin.
    pub(super) line: u64,
    /// The number of earlier cards in the file that have its name and address, and are other people.
    #[serde(default)]
    pub(super) namesakes: u64,
}

/// A card of a request.
#[derive(Clone, Copy)]
pub(super) enum Offered<'a> {
    Single(&'a str),
    Imported(&'a ImportedCard),
}

impl<'a> Offered<'a> {
    pub(super) fn all(cards: &'a [String], imported: &'a [ImportedCard]) -> Vec<Self> {
        cards.iter().map(|text| Self::Single(text)).chain(imported.iter().map(Self::Imported)).collect()
    }

    pub(super) fn text(self) -> &'a str {
        match self {
            Self::Single(text) => text,
            Self::Imported(card) => &card.vcard,
        }
    }

    /// What a note or a refusal begins with: its line, or else this name.
    pub(super) fn place(self, name: &str) -> String {
        match self {
            Self::Single(_) => name.to_owned(),
            Self::Imported(card) => format!("line {}", card.line),
        }
    }

    /// The refusal of a card that has no name to go by.
    pub(super) fn refusal(self, reason: impl ToString) -> String {
        match self {
            Self::Single(_) => reason.to_string(),
            Self::Imported(card) => format!("line {}: {}", card.line, reason.to_string()),
        }
    }
}

/// The result of storing cards.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(crate) struct Stored {
    /// New cards.
    added: u64,
    /// Cards that replaced others.
    changed: u64,
    /// Cards that were there already.
    pub(super) present: u64,
    /// The other cards, each with the reason.
    pub(super) refused: Vec<String>,
    /// Values that were left out of cards, and cards that may be duplicates.
    pub(super) notes: Vec<String>,
}

impl Stored {
    pub(super) fn count(&mut self, place: &str, reply: BookReply) {
        match reply {
            BookReply::Created => self.added += 1,
            BookReply::Changed => self.changed += 1,
            BookReply::Unchanged => self.present += 1,
            BookReply::Refused(BookRefusal::ConditionFailed) => {
                self.refused.push(format!("{place}: another card was stored in its place meanwhile; import it again"));
            }
            BookReply::Refused(refusal) => self.refused.push(format!("{place}: {refusal}")),
        }
    }
}
