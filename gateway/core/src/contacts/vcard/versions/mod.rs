//! Converts a card between vCard 3 and 4 (RFC 6350 appendix A), so that it survives a client of the other version.
//!
//! A value gets the form that the other version has for it, or else Apple's form. What has neither is [`carried`] under
//! an `X-` name, because phones show garbled names if a card of version 3 has properties or components of version 4.
//! A value that has a form is not also carried: the copy would bring it back after a user has changed or removed it.

mod carried;
mod postal;
mod preference;
mod related;
mod values;

use std::collections::HashSet;

use super::{
    Version,
    dates::{self, Date},
    labels::{self, Labels, translated},
    line::Line,
    media, names,
};

const KIND: &str = "X-ADDRESSBOOKSERVER-KIND";
const MEMBER: &str = "X-ADDRESSBOOKSERVER-MEMBER";
const SHOW_AS: &str = "X-ABSHOWAS";
const GENDER: &str = "X-GENDER";

pub(super) fn convert(mut lines: Vec<Line>, to: Version) -> Vec<Line> {
    for line in &mut lines {
        line.take("CHARSET");
    }
    if let Some(name) = names::shown(&lines) {
        names::add_formatted(&mut lines, &name);
    }
    match to {
        Version::Three => to_three(lines),
        Version::Four => to_four(lines),
    }
}

fn to_three(mut lines: Vec<Line>) -> Vec<Line> {
    preference::to_three(&mut lines);
    let mut labels = Labels::of(&lines);
    postal::group_ambiguous(&mut lines, &mut labels);
    let mut shown = HashSet::new();
    let mut converted = Vec::new();
    for mut line in lines {
        let mut companion = None;
        if fits_three(&line, &mut shown) {
            companion = line_to_three(&mut line, &mut labels);
            values::escapes_to_three(&mut line);
        } else {
            carried::FOUR.hide(&mut line);
        }
        carried::THREE.restore(&mut line);
        carried::parameters_to_three(&mut line);
        if !companion.as_ref().is_some_and(|label| postal::has_only_label(&line, label)) {
            converted.push(line);
        }
        converted.extend(companion);
    }
    names::add_structured(&mut converted);
    converted
}

/// Whether version 3 has a form for a property. Of the alternative forms of a value (RFC 6350 5.4) it has the first.
fn fits_three(line: &Line, shown: &mut HashSet<(String, String)>) -> bool {
    let name = line.name.as_str();
    let has_form = match name {
        "BDAY" | "ANNIVERSARY" => Date::of(line).is_some(),
        "GEO" => values::shortened(name, &line.value).is_some(),
        "KIND" | "MEMBER" | "GENDER" | "RELATED" => true,
        _ => name.starts_with("X-") || carried::is_in_three(name),
    };
    let alternative = if matches!(name, "FN" | "N") { Some("") } else { line.values_of("ALTID").next() };
    // A pronunciation (RFC 9554 4.6) would appear as a second name.
    has_form
        && !line.has_parameter("PHONETIC")
        && alternative.is_none_or(|id| shown.insert((name.to_owned(), id.to_owned())))
}

/// Returns a further line that version 3 needs for it.
fn line_to_three(line: &mut Line, labels: &mut Labels) -> Option<Line> {
    match line.name.as_str() {
        "KIND" if line.value.eq_ignore_ascii_case("org") => *line = Line::new(SHOW_AS, "COMPANY"),
        // Apple's programs compare the kind with "group".
        "KIND" => *line = Line::new(KIND, line.value.to_lowercase()),
        "MEMBER" => line.rename(MEMBER),
        "GENDER" => line.rename(GENDER),
        "BDAY" | "REV" | labels::DATE => dates::to_three(line),
        "ANNIVERSARY" => {
            dates::to_three(line);
            line.rename(labels::DATE);
            return labels.attach(line, &translated("Anniversary"));
        }
        "RELATED" => return related::to_three(line, labels),
        "ADR" => {
            values::shorten(line);
            return postal::take_label(line);
        }
        "N" | "GEO" => values::shorten(line),
        "TEL" => values::telephone_to_text(line),
        "TZ" => values::zone_to_three(line),
        "UID" => drop(line.take("VALUE")),
        name if media::NAMES.contains(&name) => media::to_three(line),
        _ => {}
    }
    None
}

fn to_four(mut lines: Vec<Line>) -> Vec<Line> {
    names::remove_added(&mut lines);
    preference::remove_outdated(&mut lines);
    postal::join_labels(&mut lines);
    let mut labels = Labels::of(&lines);
    let mut single = Single::of(&lines);
    lines.retain_mut(|line| {
        let is_needed = single.adopt(line, &mut labels);
        line_to_four(line, &mut labels);
        values::escapes_to_four(line);
        carried::parameters_to_four(line);
        is_needed
    });
    labels.remove_detached(&mut lines);
    carried::restore_four(&mut lines);
    preference::to_four(&mut lines);
    lines
}

/// The properties that version 4 allows once, as far as the card has them.
struct Single {
    has_kind: bool,
    has_gender: bool,
    anniversary: Option<String>,
}

impl Single {
    /// Thunderbird and Nextcloud also write them into cards of version 3.
    fn of(lines: &[Line]) -> Self {
        let find = |name: &str| lines.iter().find(|line| line.name == name);
        Self {
            has_kind: find("KIND").is_some(),
            has_gender: find("GENDER").is_some(),
            anniversary: find("ANNIVERSARY").map(|line| Date::of(line).map(|date| date.in_four()).unwrap_or_default()),
        }
    }

    /// Gives the first extension that stands for such a property its name. Returns false for a mere repetition.
    fn adopt(&mut self, line: &mut Line, labels: &mut Labels) -> bool {
        let is_anniversary = line.name == "X-ANNIVERSARY"
            || line.name == labels::DATE && labels.get(line) == Some(&translated("Anniversary"));
        if is_anniversary && let Some(date) = Date::of(line).map(|date| date.in_four()) {
            if self.anniversary.as_ref().is_none_or(|known| *known == date) {
                labels.detach(line);
                line.rename("ANNIVERSARY");
                return self.anniversary.replace(date).is_none();
            }
        } else if line.name == GENDER && !self.has_gender {
            self.has_gender = true;
            *line = Line::new("GENDER", values::gender_in_four(&line.value));
        } else if line.name == KIND && !self.has_kind {
            self.has_kind = true;
            *line = Line::new("KIND", line.value.to_lowercase());
        } else if line.name == SHOW_AS && line.value.eq_ignore_ascii_case("company") && !self.has_kind {
            self.has_kind = true;
            *line = Line::new("KIND", "org");
        }
        true
    }
}

fn line_to_four(line: &mut Line, labels: &mut Labels) {
    match line.name.as_str() {
        MEMBER => {
            line.rename("MEMBER");
            media::unescape_uri(line);
        }
        "BDAY" | "ANNIVERSARY" | "REV" => dates::to_four(line),
        labels::RELATED => related::to_four(line, labels),
        "AGENT" if line.has("VALUE", "uri") => {
            line.rename("RELATED");
            line.add("TYPE", "agent");
        }
        "N" | "ADR" => drop(values::restore_whole(line)),
        "GEO" => values::position_to_four(line),
        "TEL" => drop(line.take_if("VALUE", |kind| kind.eq_ignore_ascii_case("phone-number"))),
        "TZ" => values::zone_to_four(line),
        "URL" | "IMPP" | "SOURCE" | "FBURL" | "CALURI" | "CALADRURI" => media::unescape_uri(line),
        name if media::NAMES.contains(&name) => media::to_four(line),
        name if carried::ONLY_IN_THREE.contains(&name) => carried::THREE.hide(line),
        _ => {}
    }
}
