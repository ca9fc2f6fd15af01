//! Reads the lines of a card of any version into properties of version 3 or 4.
//!
//! vCard 2.1 differs in its folding ([`unfold`]), its parameters ([`head`]), its values ([`value`]) and the extensions of
//! its writers ([`extensions`]). Programs also write its encodings and parameters into newer cards, and so did earlier
//! imports of this server, so these are accepted in each version; the card then counts as repaired.

mod extensions;
mod head;
mod unfold;
mod value;

use encoding_rs::Encoding;

use self::{unfold::Unfolded, value::Decoder};
use super::{
    InvalidCard, Omission, Version,
    labels::{self, Labels, translated},
    line::{Line, escape},
    names,
};

/// Properties of a card; each needs some hundred bytes, and some steps of a conversion compare all pairs.
pub(super) const LINES_MAX: usize = 2000;
/// Separators in a card; each may begin a value or a parameter.
const SEPARATORS_MAX: usize = 50_000;
pub(super) const TOO_LARGE: InvalidCard = InvalidCard("it has more than 2,000 properties or 50,000 values");

/// What a card says about its version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Declared {
    Current(Version),
    /// vCard 2.1, or its predecessor.
    Old,
    Missing,
    Unknown,
}

impl Declared {
    fn of(bytes: &[u8]) -> Self {
        let value = |line: &[u8]| {
            let (name, value) = line.split_at(memchr::memchr(b':', line)?);
            let name = name.split(|byte| *byte == b';').next()?.trim_ascii_end();
            name.eq_ignore_ascii_case(b"VERSION").then(|| String::from_utf8_lossy(value[1..].trim_ascii()).into_owned())
        };
        match bytes.split(|byte| *byte == b'\n').find_map(value).as_deref() {
            None => Self::Missing,
            Some("2.1" | "2.0") => Self::Old,
            Some(number) => Version::parse(number).map_or(Self::Unknown, Self::Current),
        }
    }
}

/// The content of a card.
pub(super) struct Reading {
    pub(super) declared: Declared,
    /// Without `BEGIN`, `VERSION` and `END`.
    pub(super) lines: Vec<Line>,
    /// Whether its text is not as its version requires.
    pub(super) is_repaired: bool,
    pub(super) used_fallback: bool,
    pub(super) omissions: Vec<Omission>,
}

/// Reads the lines from `BEGIN` to `END`, the first of which has this number.
///
/// `fallback` is the encoding of values that are not UTF-8 and name no other.
pub(super) fn card(bytes: &[u8], number: usize, fallback: &'static Encoding) -> Result<Reading, InvalidCard> {
    if memchr::memchr2_iter(b';', b',', bytes).count() > SEPARATORS_MAX {
        return Err(TOO_LARGE);
    }
    let declared = Declared::of(bytes);
    let unfolded = unfold::lines(bytes, number, declared == Declared::Old).ok_or(TOO_LARGE)?;
    let mut decoder = Decoder::new(bytes, declared, fallback);
    let mut rest = unfolded.get(1..unfolded.len().saturating_sub(1)).unwrap_or_default().iter().peekable();
    let mut lines: Vec<Line> = Vec::new();
    let mut agents = Vec::new();
    while let Some(next) = rest.next() {
        let begins_card = |line: &&Unfolded| line.is("BEGIN:VCARD");
        if next.is("AGENT:BEGIN:VCARD") || next.is("AGENT:") && rest.next_if(begins_card).is_some() {
            agents.extend(agent(&mut rest, next.number, &mut decoder));
        } else if let Some(line) = decoder.line(next, lines.last_mut()) {
            lines.push(line);
        }
    }
    let mut labels = Labels::of(&lines);
    for mut agent in agents {
        let label = labels.attach(&mut agent, &translated("Assistant"));
        lines.extend([agent].into_iter().chain(label));
    }
    if decoder.is_repaired {
        lines = extensions::resolve(lines, declared);
    }
    let Decoder { is_repaired, used_fallback, omissions, .. } = decoder;
    Ok(Reading { declared, lines, is_repaired, used_fallback, omissions })
}

/// Reads the card inside an `AGENT` as a related person.
///
/// Version 3 could embed it, but no current program shows that, and Thunderbird takes its `END` for that of the card.
fn agent<'a>(rest: &mut impl Iterator<Item = &'a Unfolded>, number: usize, decoder: &mut Decoder) -> Option<Line> {
    let mut lines = Vec::new();
    let mut depth = 1;
    let mut has_more = false;
    for next in rest {
        depth = depth + usize::from(next.is("BEGIN:VCARD") || next.is("AGENT:BEGIN:VCARD"))
            - usize::from(next.is("END:VCARD"));
        match depth {
            0 => break,
            1 if !next.is("END:VCARD") => lines.extend(decoder.line(next, None)),
            _ => has_more = true,
        }
    }
    decoder.is_repaired = true;
    if has_more || lines.iter().any(|line| !["N", "FN", "TEL", "EMAIL"].contains(&line.name.as_str())) {
        decoder.omit(number, "of the card in AGENT, all but the name, numbers and mail addresses is left out");
    }
    let name = names::shown(&lines)?;
    let contacts = lines.iter().filter(|line| line.name == "TEL" || line.name == "EMAIL").map(Line::text);
    let parts: Vec<_> = [name.clone()].into_iter().chain(contacts.filter(|text| *text != name)).collect();
    Some(Line::new(labels::RELATED, escape(&parts.join(", "))))
}
