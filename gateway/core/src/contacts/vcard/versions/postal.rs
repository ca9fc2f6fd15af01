//! The printed form of a postal address: a property `LABEL` in version 3, a parameter of `ADR` in version 4.

use crate::contacts::vcard::{
    labels::Labels,
    line::{Line, escape},
};

const NO_COMPONENTS: &str = ";;;;;;";

/// What ties a `LABEL` to its `ADR` if they are in no group.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Place {
    is_home: bool,
    is_work: bool,
}

impl Place {
    fn of(line: &Line) -> Self {
        Self { is_home: line.has("TYPE", "home"), is_work: line.has("TYPE", "work") }
    }
}

/// Puts an address with a label into a group if another address has the same types.
pub(super) fn group_ambiguous(lines: &mut [Line], labels: &mut Labels) {
    let places: Vec<_> = lines.iter().filter(|line| line.name == "ADR").map(Place::of).collect();
    for line in lines.iter_mut().filter(|line| line.name == "ADR" && line.group.is_empty()) {
        let place = Place::of(line);
        if line.has_parameter("LABEL") && places.iter().filter(|other| **other == place).nth(1).is_some() {
            line.group = labels.new_group();
        }
    }
}

/// Resolves the escapes of RFC 6868, and the `\n` of the example in RFC 6350 6.3.1.
fn from_parameter(value: &str) -> String {
    let resolve = |part: &str| part.replace("^n", "\n").replace("^'", "\"").replace("\\n", "\n").replace("\\N", "\n");
    value.split("^^").map(resolve).collect::<Vec<_>>().join("^")
}

fn to_parameter(text: &str) -> String {
    text.replace('^', "^^").replace('\n', "^n").replace('"', "^'")
}

pub(super) fn take_label(address: &mut Line) -> Option<Line> {
    let text = from_parameter(&address.take("LABEL").join(","));
    let mut label = Line { group: address.group.clone(), ..Line::new("LABEL", escape(&text)) };
    label.parameters.extend(address.parameters.iter().filter(|parameter| parameter.name == "TYPE").cloned());
    (!text.is_empty()).then_some(label)
}

/// Whether an address only exists because version 4 has no label without one.
pub(super) fn has_only_label(address: &Line, label: &Line) -> bool {
    address.value == NO_COMPONENTS && label.name == "LABEL" && address.parameters == label.parameters
}

/// Moves each label into its address, or makes it an address without components.
pub(super) fn join_labels(lines: &mut Vec<Line>) {
    let addresses = lines.iter().enumerate().filter(|(_, line)| line.name == "ADR" && !line.has_parameter("LABEL"));
    let mut free: Vec<_> = addresses.map(|(at, line)| (at, Place::of(line))).collect();
    let mut joined = Vec::new();
    for at in 0..lines.len() {
        let label = &lines[at];
        if label.name != "LABEL" {
            continue;
        }
        let text = to_parameter(&label.text());
        let place = Place::of(label);
        let belongs = |(address, other): &(usize, Place)| match label.group.as_str() {
            "" => *other == place,
            group => group.eq_ignore_ascii_case(&lines[*address].group),
        };
        if let Some(found) = free.iter().position(belongs) {
            lines[free.remove(found).0].add("LABEL", &text);
            joined.push(at);
        } else {
            lines[at].rename("ADR");
            lines[at].value = NO_COMPONENTS.to_owned();
            lines[at].add("LABEL", &text);
        }
    }
    for at in joined.into_iter().rev() {
        lines.remove(at);
    }
}
