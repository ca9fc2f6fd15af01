//! Related people: `RELATED` with types in version 4, `X-ABRELATEDNAMES` with a label in version 3.

use crate::contacts::vcard::{
    labels::{self, Labels, translated},
    line::{Line, Parameter},
    media,
};

/// Apple's labels with their types. Where RFC 6350 has only a wider type, the exact one precedes it, as in DAVx⁵.
const TRANSLATED: [(&str, &[&str]); 14] = [
    ("Spouse", &["spouse"]),
    ("Child", &["child"]),
    ("Parent", &["parent"]),
    ("Friend", &["friend"]),
    ("Sibling", &["sibling"]),
    ("Colleague", &["colleague"]),
    ("Mother", &["mother", "parent"]),
    ("Father", &["father", "parent"]),
    ("Sister", &["sister", "sibling"]),
    ("Brother", &["brother", "sibling"]),
    ("Assistant", &["assistant", "co-worker"]),
    ("Manager", &["manager", "co-worker"]),
    ("Partner", &["partner"]),
    ("Other", &[]),
];
/// RFC 6350 5.6 and 6.6.6.
const TYPES: &str = "work home contact acquaintance friend met co-worker colleague co-resident neighbor child parent \
    sibling spouse kin muse crush date sweetheart me agent emergency";

fn label_of(types: &[String]) -> String {
    let is_meant = |known: &[&str]| {
        known.first().is_none_or(|exact| types.iter().any(|kind| kind == exact))
            && types.iter().all(|kind| known.contains(&kind.as_str()))
    };
    TRANSLATED.iter().find(|(_, known)| is_meant(known)).map_or_else(|| types.join(", "), |(name, _)| translated(name))
}

/// `None` for a label of the user's own.
fn types_of(label: &str) -> Option<Vec<&'static str>> {
    if label.len() > TYPES.len() {
        return None;
    }
    let known = TRANSLATED.iter().find(|(name, _)| translated(name) == label).map(|(_, types)| types.to_vec());
    known.or_else(|| label.split(", ").map(|word| TYPES.split(' ').find(|kind| *kind == word)).collect())
}

/// Returns the line of its label.
pub(super) fn to_three(line: &mut Line, labels: &mut Labels) -> Option<Line> {
    line.rename(labels::RELATED);
    line.take("VALUE");
    if labels.get(line).is_some() {
        return None;
    }
    let mut types = line.take_if("TYPE", |kind| !kind.eq_ignore_ascii_case("pref"));
    types.iter_mut().for_each(|kind| kind.make_ascii_lowercase());
    let label = label_of(&types);
    if types_of(&label).is_none() {
        line.parameters.extend(types.iter().map(|kind| Parameter::new("TYPE", kind)));
    }
    labels.attach(line, &label)
}

pub(super) fn to_four(line: &mut Line, labels: &mut Labels) {
    line.rename("RELATED");
    if let Some(types) = labels.get(line).and_then(types_of) {
        line.take_if("TYPE", |kind| !kind.eq_ignore_ascii_case("pref"));
        line.parameters.extend(types.iter().map(|kind| Parameter::new("TYPE", kind)));
        labels.detach(line);
    }
    line.take("VALUE");
    if media::is_uri(&line.text()) {
        media::unescape_uri(line);
    } else {
        line.add("VALUE", "text");
    }
}
