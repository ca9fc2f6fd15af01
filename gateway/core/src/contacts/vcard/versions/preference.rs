//! The preferred one of several properties: `TYPE=pref` in version 3, the lowest `PREF` in version 4.

use std::collections::{HashMap, HashSet};

use super::carried;
use crate::contacts::vcard::line::Line;

fn take_type(line: &mut Line) -> bool {
    !line.take_if("TYPE", |kind| kind.eq_ignore_ascii_case("pref")).is_empty()
}

/// Also orders the properties of each name by rank, because Thunderbird ignores `TYPE=pref` and takes the first.
pub(super) fn to_three(lines: &mut [Line]) {
    let mut places: HashMap<String, Vec<usize>> = HashMap::new();
    for (at, line) in lines.iter().enumerate() {
        places.entry(line.name.clone()).or_default().push(at);
    }
    for places in places.into_values() {
        let mut namesakes: Vec<_> = places.iter().map(|at| std::mem::take(&mut lines[*at])).collect();
        namesakes.sort_by_cached_key(|line| line.rank().unwrap_or(u16::MAX));
        let best = namesakes.first().and_then(Line::rank);
        for (at, mut line) in places.into_iter().zip(namesakes) {
            let is_best = best.is_some() && line.rank() == best;
            take_type(&mut line);
            if is_best {
                line.take("PREF");
                line.add("TYPE", "PREF");
            }
            lines[at] = line;
        }
    }
}

/// Removes the carried ranks where a user has removed the preference; the second choice would become the first.
pub(super) fn remove_outdated(lines: &mut [Line]) {
    let ranked: HashSet<_> = lines.iter().filter(|line| line.rank().is_some()).map(|line| line.name.clone()).collect();
    for line in lines.iter_mut().filter(|line| !ranked.contains(&line.name) && !line.name.starts_with("X-")) {
        line.take(&carried::FOUR.name("PREF"));
    }
}

pub(super) fn to_four(lines: &mut [Line]) {
    let decided: HashSet<_> = lines.iter().filter(|line| line.has("PREF", "1")).map(|line| line.name.clone()).collect();
    for line in lines {
        let is_first = line.has("PREF", "1");
        // A carried rank is outdated if a user has chosen this property since.
        if take_type(line) && !decided.contains(&line.name) || is_first {
            line.take("PREF");
            line.add("PREF", "1");
        }
    }
}
