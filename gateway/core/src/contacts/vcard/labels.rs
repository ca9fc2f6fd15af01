//! Apple's labels: a property and an `X-ABLabel` in one group. DAVx⁵, Google and Nextcloud use them too.

use std::collections::{HashMap, HashSet};

use super::line::{Line, escape};

const LABEL: &str = "X-ABLABEL";
/// A date with a label.
pub(super) const DATE: &str = "X-ABDATE";
/// The name of a person with a label.
pub(super) const RELATED: &str = "X-ABRELATEDNAMES";

/// A label that programs show in the language of the user.
pub(super) fn translated(name: &str) -> String {
    format!("_$!<{name}>!$_")
}

#[derive(Default)]
struct Group {
    lines: usize,
    label: Option<String>,
}

/// The groups of a card, and the changes to their labels.
#[derive(Default)]
pub(super) struct Labels {
    /// By their names in lower case.
    groups: HashMap<String, Group>,
    last_number: usize,
    removed: HashSet<String>,
}

impl Labels {
    pub(super) fn of(lines: &[Line]) -> Self {
        let mut labels = Self::default();
        for line in lines.iter().filter(|line| !line.group.is_empty()) {
            let group = labels.groups.entry(line.group.to_ascii_lowercase()).or_default();
            group.lines += 1;
            if line.name == LABEL {
                group.label = Some(line.text());
            }
        }
        labels
    }

    /// The label of a property.
    pub(super) fn get(&self, line: &Line) -> Option<&str> {
        self.groups.get(&line.group.to_ascii_lowercase())?.label.as_deref()
    }

    /// The name of a group that the card does not have.
    pub(super) fn new_group(&mut self) -> String {
        loop {
            self.last_number += 1;
            let name = format!("item{}", self.last_number);
            if !self.groups.contains_key(&name) {
                return name;
            }
        }
    }

    /// Returns the line of a new label for a property, unless it has one.
    pub(super) fn attach(&mut self, line: &mut Line, label: &str) -> Option<Line> {
        if self.get(line).is_some() {
            return None;
        }
        line.group = self.new_group();
        Some(Line { group: line.group.clone(), ..Line::new(LABEL, escape(label)) })
    }

    /// Takes a property out of its group and marks the label for [`Self::remove_detached`], unless others share it.
    pub(super) fn detach(&mut self, line: &mut Line) {
        let name = line.group.to_ascii_lowercase();
        if self.groups.get(&name).is_some_and(|group| group.lines == 2 && group.label.is_some()) {
            line.group.clear();
            self.removed.insert(name);
        }
    }

    pub(super) fn remove_detached(&self, lines: &mut Vec<Line>) {
        lines.retain(|line| line.name != LABEL || !self.removed.contains(&line.group.to_ascii_lowercase()));
    }
}
