//! The names that a card must have: `FN`, and in version 3 also `N`.

use super::line::{Line, escape, split, unescape};

/// Marks an `N` that repeats `FN`, because the card had none.
const FROM_FN: &str = "X-FROM-FN";

fn is_blank(line: &Line) -> bool {
    line.value.chars().all(|character| character == ';' || character.is_whitespace())
}

fn first<'a>(lines: &'a [Line], name: &str) -> Option<&'a Line> {
    lines.iter().find(|line| line.name == name && !is_blank(line))
}

/// The first line of the first component that is not empty.
fn first_text(line: &Line) -> Option<String> {
    let first_line = |text: String| text.trim().lines().next().map(str::to_owned);
    split(&line.value, ';').map(unescape).find_map(first_line)
}

/// What a program would show for a card.
pub(super) fn shown(lines: &[Line]) -> Option<String> {
    let structured = || {
        let components: Vec<_> = split(&first(lines, "N")?.value, ';').collect();
        // Prefix, given name, additional names, surname, suffix.
        let ordered = [3, 1, 2, 0, 4].into_iter().filter_map(|at| components.get(at));
        let words = ordered.flat_map(|component| split(component, ',')).map(|word| unescape(word.trim()));
        Some(words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")).filter(|name| !name.is_empty())
    };
    let others = ["ORG", "NICKNAME", "EMAIL", "TEL", "IMPP", "URL", "ADR", "NOTE"];
    let other = || others.into_iter().find_map(|name| first_text(first(lines, name)?));
    first(lines, "FN").map(Line::text).or_else(structured).or_else(other)
}

pub(super) fn has_formatted(lines: &[Line]) -> bool {
    first(lines, "FN").is_some()
}

/// Gives a card this `FN`, unless it has one.
pub(super) fn add_formatted(lines: &mut Vec<Line>, name: &str) {
    if !has_formatted(lines) {
        lines.retain(|line| line.name != "FN");
        lines.push(Line::new("FN", escape(name)));
    }
}

/// Gives a card an `N`, unless it has one. Apple's programs show `N` or the company, and never `FN`.
pub(super) fn add_structured(lines: &mut Vec<Line>) {
    if first(lines, "N").is_some() {
        return;
    }
    let name = first(lines, "FN").map(Line::text);
    let is_company = name == first(lines, "ORG").and_then(first_text);
    let mut line = Line::new("N", ";;;;");
    if let Some(name) = name.filter(|_| !is_company) {
        line.value.insert_str(0, &escape(&name));
        line.add(FROM_FN, "TRUE");
    }
    lines.retain(|line| line.name != "N");
    lines.push(line);
}

/// Removes what [`add_structured`] has added, unless a user has changed it.
pub(super) fn remove_added(lines: &mut Vec<Line>) {
    let name = first(lines, "FN").map(|name| name.text() + ";;;;");
    lines.retain_mut(|line| {
        let is_added = !line.take(FROM_FN).is_empty() && Some(line.text()) == name;
        line.name != "N" || !(is_added || is_blank(line))
    });
}
