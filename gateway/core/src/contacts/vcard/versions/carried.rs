//! Carries what one version lacks under an `X-` name, which clients keep, and restores it on the way back.

use std::collections::HashMap;

use crate::contacts::vcard::line::Line;

/// Properties of RFC 2426, RFC 2739 and RFC 4770 that version 4 has too.
const IN_BOTH: &str = "SOURCE FN N NICKNAME PHOTO BDAY ADR TEL EMAIL IMPP TZ GEO TITLE ROLE LOGO ORG CATEGORIES NOTE \
    PRODID REV SOUND UID URL KEY FBURL CALADRURI CALURI";
pub(super) const ONLY_IN_THREE: [&str; 7] = ["NAME", "PROFILE", "MAILER", "CLASS", "AGENT", "SORT-STRING", "CAPURI"];
const PARAMETERS_OF_THREE: [&str; 5] = ["TYPE", "VALUE", "ENCODING", "LANGUAGE", "CONTEXT"];
/// Types of `ADR` that version 4 has removed.
const POSTAL_TYPES: [&str; 4] = ["dom", "intl", "postal", "parcel"];
/// Properties that a card of version 4 has once, apart from alternative forms.
const SINGLE: [&str; 5] = ["N", "BDAY", "ANNIVERSARY", "GENDER", "KIND"];

/// The beginning of the names that carry properties and parameters of one version.
pub(super) struct Prefix(&'static str);

pub(super) const THREE: Prefix = Prefix("X-VCARD3-");
pub(super) const FOUR: Prefix = Prefix("X-VCARD4-");

impl Prefix {
    pub(super) fn name(&self, name: &str) -> String {
        format!("{}{name}", self.0)
    }

    /// The name that a name carries. The lines that delimit a card are never carried.
    fn carried<'a>(&self, name: &'a str) -> Option<&'a str> {
        name.strip_prefix(self.0).filter(|name| !["", "BEGIN", "END", "VERSION", "UID"].contains(name))
    }

    pub(super) fn hide(&self, line: &mut Line) {
        line.name = self.name(&line.name);
    }

    pub(super) fn restore(&self, line: &mut Line) {
        if let Some(name) = self.carried(&line.name) {
            line.name = name.to_owned();
        }
    }

    fn restore_parameters(&self, line: &mut Line) {
        for parameter in &mut line.parameters {
            if let Some(name) = self.carried(&parameter.name).filter(|name| !["ENCODING", "CHARSET"].contains(name)) {
                parameter.name = name.to_owned();
            }
        }
    }
}

pub(super) fn is_in_three(name: &str) -> bool {
    IN_BOTH.split(' ').chain(ONLY_IN_THREE).chain(["LABEL"]).any(|known| known == name)
}

pub(super) fn parameters_to_three(line: &mut Line) {
    THREE.restore_parameters(line);
    for parameter in &mut line.parameters {
        if !parameter.name.starts_with("X-") && !PARAMETERS_OF_THREE.contains(&parameter.name.as_str()) {
            parameter.name = FOUR.name(&parameter.name);
        }
    }
}

pub(super) fn parameters_to_four(line: &mut Line) {
    FOUR.restore_parameters(line);
    if line.name == "EMAIL" {
        // The default of version 3, and the only kind of version 4.
        line.take_if("TYPE", |kind| kind.eq_ignore_ascii_case("internet"));
    } else if line.name == "ADR" {
        for kind in line.take_if("TYPE", |kind| POSTAL_TYPES.iter().any(|postal| postal.eq_ignore_ascii_case(kind))) {
            line.add(&THREE.name("TYPE"), &kind);
        }
    }
}

/// Restores the properties of version 4, except where a client of version 3 has set another value in their place.
pub(super) fn restore_four(lines: &mut [Line]) {
    let alternative = |line: &Line| line.values_of("ALTID").next().map(str::to_owned);
    let single = lines.iter().filter(|line| SINGLE.contains(&line.name.as_str()));
    let present: HashMap<_, _> = single.map(|line| (line.name.clone(), alternative(line))).collect();
    for line in lines {
        let other = FOUR.carried(&line.name).and_then(|name| present.get(name));
        if other.is_none_or(|id| id.is_some() && *id == alternative(line)) {
            FOUR.restore(line);
        }
    }
}
