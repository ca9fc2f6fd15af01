//! Text keys of a search, prepared once, and their results for one message.

use std::{collections::HashMap, sync::Arc};

use securanet_gateway::model::{
    StoreError,
    summary::{Envelope, EnvelopeAddress, Part},
};
use securanet_text::{
    date::DateTime,
    header,
    search::{Folded, Needle, StreamMatcher},
};

use super::{
    Reader,
    body::{self, BodyNeedles},
    matching,
};
use crate::grammar::{
    date::Date,
    search::{Comparison, TextKey},
};

/// Maximum number of different search strings for bodies: each is compared with all text of the mailbox.
const BODY_TEXTS_MAX: usize = 64;

/// Index of the key in [`KeyResults`], and the string that the header field must contain.
type FieldNeedle = (usize, Needle);

/// The keys of a search that need more than a row.
#[derive(Default)]
pub(crate) struct TextKeys {
    count: usize,
    /// With their indexes in [`KeyResults`].
    envelope: Vec<(usize, EnvelopeKey)>,
    /// By the name of the field in lower case.
    fields: Arc<HashMap<Vec<u8>, Vec<FieldNeedle>>>,
    /// `key_indexes` has the index in [`KeyResults`] for each search string.
    bodies: Option<Arc<BodyNeedles>>,
    key_indexes: Vec<usize>,
}

/// A key that is evaluated on the envelope.
enum EnvelopeKey {
    From(Needle),
    To(Needle),
    Cc(Needle),
    Bcc(Needle),
    Subject(Needle),
    Sent(Comparison, Date),
}

/// Results for one message: one for each key.
pub(crate) struct KeyResults(Vec<Option<bool>>);

impl KeyResults {
    /// Result of a key; `None` if it is not known yet.
    pub(crate) fn get(&self, key: usize) -> Option<bool> {
        self.0[key]
    }
}

impl TextKeys {
    /// Prepares keys; `None` if they have too many search strings for bodies.
    pub(crate) fn new(keys: &[&TextKey]) -> Option<Self> {
        let mut texts = Self { count: keys.len(), ..Self::default() };
        let mut fields: HashMap<Vec<u8>, Vec<(usize, Needle)>> = HashMap::new();
        let mut of_body = Vec::new();
        let mut of_text = Vec::new();
        for (at, &key) in keys.iter().enumerate() {
            let envelope = match key {
                TextKey::From(text) => EnvelopeKey::From(Needle::new(text)),
                TextKey::To(text) => EnvelopeKey::To(Needle::new(text)),
                TextKey::Cc(text) => EnvelopeKey::Cc(Needle::new(text)),
                TextKey::Bcc(text) => EnvelopeKey::Bcc(Needle::new(text)),
                TextKey::Subject(text) => EnvelopeKey::Subject(Needle::new(text)),
                TextKey::Sent(comparison, date) => EnvelopeKey::Sent(*comparison, *date),
                TextKey::Header { name, text } => {
                    let name = name.as_bytes().to_ascii_lowercase();
                    fields.entry(name).or_default().push((at, Needle::new(text)));
                    continue;
                }
                TextKey::Body(text) => {
                    of_body.push((at, Needle::new(text)));
                    continue;
                }
                TextKey::Text(text) => {
                    of_text.push((at, Needle::new(text)));
                    continue;
                }
            };
            texts.envelope.push((at, envelope));
        }
        let first_of_text = of_body.len();
        let (key_indexes, needles): (Vec<usize>, Vec<Needle>) = of_body.into_iter().chain(of_text).unzip();
        if needles.len() > BODY_TEXTS_MAX {
            return None;
        }
        texts.fields = Arc::new(fields);
        texts.bodies = (!needles.is_empty()).then(|| Arc::new(BodyNeedles { needles, first_of_text }));
        texts.key_indexes = key_indexes;
        Some(texts)
    }

    /// Whether there are no keys.
    pub(crate) const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Results before any key was evaluated.
    pub(crate) fn empty_results(&self) -> KeyResults {
        KeyResults(vec![None; self.count])
    }

    /// Evaluates the keys that need only the envelope.
    pub(crate) fn evaluate_envelope(&self, envelope: &Envelope<&[u8]>, results: &mut KeyResults) {
        for (at, key) in &self.envelope {
            results.0[*at] = Some(match key {
                EnvelopeKey::From(needle) => is_in_addresses(&envelope.from, needle),
                EnvelopeKey::To(needle) => is_in_addresses(&envelope.to, needle),
                EnvelopeKey::Cc(needle) => is_in_addresses(&envelope.cc, needle),
                EnvelopeKey::Bcc(needle) => is_in_addresses(&envelope.bcc, needle),
                EnvelopeKey::Subject(needle) => {
                    envelope.subject.is_some_and(|subject| needle.is_in(&Folded::new(&header::text(subject))))
                }
                EnvelopeKey::Sent(comparison, date) => {
                    envelope.date.and_then(day).is_some_and(|day| comparison.fits(day, *date))
                }
            });
        }
    }

    /// Evaluates all other keys: reads the header (the recipient's fields, then the message's) and then the body,
    /// unless `is_settled` says that the results so far are sufficient.
    ///
    /// # Errors
    /// [`StoreError`] of reading.
    pub(crate) async fn evaluate_content(
        &self,
        reader: &mut Reader<'_>,
        structure: &Part,
        results: &mut KeyResults,
        is_settled: impl Fn(&KeyResults) -> bool,
    ) -> Result<(), StoreError> {
        let matcher = StreamMatcher::new(self.bodies.as_ref().map_or(&[], |bodies| &bodies.needles));
        let header_size_bytes = reader.prefix_size_bytes.saturating_add(structure.body_offset);
        let bytes = match &self.bodies {
            // BODY keys do not apply to the header.
            Some(bodies) if self.fields.is_empty() && bodies.first_of_text == bodies.needles.len() => Vec::new(),
            _ => reader.header(0..header_size_bytes.min(reader.content.size_bytes())).await?,
        };
        if !self.fields.is_empty() {
            self.evaluate_fields(bytes.clone(), results).await?;
        }
        let Some(bodies) = &self.bodies else { return Ok(()) };
        let matcher = body::in_header(bytes, bodies.first_of_text, bodies, matcher).await?;
        self.take_found(&matcher, results);
        if is_settled(results) {
            return Ok(());
        }
        let matcher = body::search(reader, structure, bodies, matcher).await?;
        self.key_indexes.iter().zip(matcher.found()).for_each(|(&at, &found)| results.0[at] = Some(found));
        Ok(())
    }

    /// Records the strings that were found; others may still be found later.
    fn take_found(&self, matcher: &StreamMatcher, results: &mut KeyResults) {
        let found = self.key_indexes.iter().zip(matcher.found()).filter(|(_, found)| **found);
        found.for_each(|(&at, _)| results.0[at] = Some(true));
    }

    async fn evaluate_fields(&self, bytes: Vec<u8>, results: &mut KeyResults) -> Result<(), StoreError> {
        let wanted = self.fields.clone();
        let found = matching(bytes.len(), move || {
            let mut found = Vec::new();
            for field in header::fields(&bytes) {
                let Some((name, value)) = header::name(&field) else { continue };
                let Some(needles) = wanted.get(&name) else { continue };
                let value = Folded::new(&header::text(&field[value..]));
                found.extend(needles.iter().filter(|(_, needle)| needle.is_in(&value)).map(|(at, _)| *at));
            }
            found
        })
        .await?;
        self.fields.values().flatten().for_each(|(at, _)| results.0[*at] = Some(false));
        found.into_iter().for_each(|at| results.0[at] = Some(true));
        Ok(())
    }
}

fn is_in_addresses(addresses: &[EnvelopeAddress<&[u8]>], needle: &Needle) -> bool {
    addresses.iter().any(|address| {
        let part = |part: Option<&[u8]>| header::text(part.unwrap_or_default());
        let name = part(address.name);
        let mailbox = part(address.mailbox);
        let host = part(address.host);
        needle.is_in(&Folded::new(&format!("{name} <{mailbox}@{host}>")))
    })
}

/// The day of a Date field, as its author saw it (RFC 9051 6.4.4: without time and time zone).
fn day(field: &[u8]) -> Option<Date> {
    let date = DateTime::parse(field)?;
    Date::new(date.year, i8::try_from(date.month).ok()?, i8::try_from(date.day).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_strings_are_limited_for_bodies_but_not_for_headers() {
        let keys =
            |count: usize, make: fn(String) -> TextKey| (0..count).map(|n| make(n.to_string())).collect::<Vec<_>>();
        let fits = |keys: &[TextKey]| TextKeys::new(&keys.iter().collect::<Vec<_>>()).is_some();
        assert!(fits(&keys(BODY_TEXTS_MAX, TextKey::Body)) && !fits(&keys(BODY_TEXTS_MAX + 1, TextKey::Text)));
        assert!(fits(&keys(2000, |text| TextKey::Header { name: "Message-ID".to_owned(), text })));
    }

    #[test]
    fn sent_day_is_that_of_the_author() {
        for field in ["Sun, 13 Feb 2022 23:04:00 -0500", "13 Feb 22 00:04 EST", "Sun,13 Feb 2022", "13\tFeb  2022 (x)"]
        {
            assert_eq!(day(field.as_bytes()), Date::new(2022, 2, 13), "{field}");
        }
        assert_eq!(day(b"7 Feb 1964 21:52:25 -0800"), Date::new(1964, 2, 7));
        assert_eq!(day(b"yesterday"), None);
    }
}
