//! Stores the photo of a card as a blob, and puts it back when the card is read.
//!
//! The longest line of a card is cut out if it is large. It takes the way of a message's body, so it is replicated,
//! collected and scrubbed like one, and is not transferred again when another line of the card changes.

use std::{cmp::Reverse, collections::HashSet, ops::Range};

use securanet_model::{
    StoreError,
    contacts::{Card, NewCard, Photo},
    limits::BLOB_PART_SIZE_BYTES_MIN,
};

use super::{AddressBooks, BookOwner, tag_of, vcard};

/// The header of the message whose body is the line.
const HEADER: &[u8] = b"Content-Type: application/octet-stream\r\n\r\n";

/// The lines of photos, logos and sounds, each with its offset and what it is.
fn media_lines(text: &str) -> impl Iterator<Item = (usize, &str, &'static str)> {
    vcard::lines(text).filter_map(|(start, line)| {
        let name = line.split([';', ':']).next()?.rsplit('.').next()?;
        Some((start, line, ["photo", "logo", "sound"].into_iter().find(|media| media.eq_ignore_ascii_case(name))?))
    })
}

/// The line of a photo, logo or sound that is large enough for a blob, with its offset.
fn large_line(text: &str) -> Option<(usize, &str)> {
    let lines = media_lines(text).map(|(start, line, _)| (start, line));
    lines.filter(|(_, line)| line.len() as u64 >= BLOB_PART_SIZE_BYTES_MIN).max_by_key(|(_, line)| line.len())
}

/// Removes photos, logos and sounds from a card, the largest first, until it has this size. Returns a remark on each.
pub fn drop_media(card: &mut String, size_bytes_max: usize) -> Vec<String> {
    if card.len() <= size_bytes_max {
        return Vec::new();
    }
    let mut lines: Vec<_> = media_lines(card).map(|(start, line, kind)| (start..start + line.len(), kind)).collect();
    lines.sort_by_key(|(range, _)| Reverse(range.len()));
    let mut size_bytes = card.len();
    lines.retain(|(range, _)| {
        let is_dropped = size_bytes > size_bytes_max;
        size_bytes -= range.len();
        is_dropped
    });
    let starts: HashSet<_> = lines.iter().map(|(range, _)| range.start).collect();
    *card = vcard::lines(card).filter(|(start, _)| !starts.contains(start)).map(|(_, line)| line).collect();
    let remark = |(range, kind): (Range<usize>, &str)| {
        let [size, limit] = [range.len(), size_bytes_max].map(|bytes| bytes.div_ceil(1024));
        format!("the {kind} of {size} KiB is left out: the card may have {limit} KiB")
    };
    lines.into_iter().map(remark).collect()
}

impl AddressBooks {
    /// A card for a command, after its photo was made durable.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn prepare(&self, owner: BookOwner, uid: &str, text: &str) -> Result<Box<NewCard>, StoreError> {
        let mut card =
            Card { uid: uid.to_owned(), tag: tag_of(text, None), text: text.to_owned(), photo: None, domain: None };
        if let (BookOwner::Account(place, tenant), Some((start, line))) = (owner, large_line(text))
            && let (Ok(offset), Ok(size_bytes)) = (start.try_into(), line.len().try_into())
        {
            let size_hint_bytes = Some((HEADER.len() + line.len()) as u64);
            let mut sink =
                self.store.store().put_in(place.group, None, tenant, Vec::new(), size_hint_bytes, false).await?;
            sink.write(&[HEADER, line.as_bytes()].concat()).await?;
            card.photo = Some(Photo { offset, size_bytes, content: sink.finish().await?.message });
            card.text.replace_range(start..start + line.len(), "");
        }
        Ok(Box::new(card))
    }

    /// The text of a card as it was stored.
    ///
    /// # Errors
    /// [`StoreError::NotFound`] if the card has been replaced since it was read.
    pub async fn text(&self, owner: BookOwner, card: &Card) -> Result<String, StoreError> {
        let (BookOwner::Account(place, _), Some(photo)) = (owner, &card.photo) else { return Ok(card.text.clone()) };
        let content = self.store.store().open(place.group, place.account, photo.content).await?;
        let (before, after) = card.text.split_at_checked(photo.offset as usize).unwrap_or_default();
        let mut text = before.as_bytes().to_vec();
        let mut at = HEADER.len() as u64;
        while at < content.size_bytes()
            && let piece = content.read(at..content.size_bytes()).await?
            && !piece.is_empty()
        {
            at += piece.len() as u64;
            text.extend_from_slice(&piece);
        }
        text.extend_from_slice(after.as_bytes());
        let text = String::from_utf8(text).ok().filter(|text| tag_of(text, card.domain.as_ref()) == card.tag);
        text.ok_or_else(|| StoreError::Damaged(format!("the photo of card {:?} does not match its tag", card.uid)))
    }
}
