//! Sender and subject of deleted messages, from their sealed summaries.

use securanet_blob::{BlobError, seal};
use securanet_gateway::model::{
    deleted::{DeletedPage, Heading},
    record,
    summary::Envelope,
};
use securanet_text::encoded_word;

/// Characters of a sender or a subject. With this, a page has at most some megabytes.
const CHARACTERS_MAX: usize = 250;

/// Replaces the summaries of a page by sender and subject.
pub(super) fn decode(page: &mut DeletedPage) -> Result<(), BlobError> {
    for message in &mut page.messages {
        if let Heading::Sealed(summary) = &message.heading {
            // The envelope comes first in the record.
            message.heading = of(&record::decode(&seal::open_summary(summary)?.bytes)?);
        }
    }
    Ok(())
}

fn of(envelope: &Envelope) -> Heading {
    let short = |text: String| text.chars().take(CHARACTERS_MAX).collect();
    let from = envelope.from.iter().find_map(|from| {
        let local = String::from_utf8_lossy(from.mailbox.as_ref()?);
        Some(format!("{local}@{}", String::from_utf8_lossy(from.host.as_ref()?)))
    });
    let subject = envelope.subject.as_deref().map(encoded_word::decode);
    Heading::Decoded { from: short(from.unwrap_or_default()), subject: short(subject.unwrap_or_default()) }
}
