//! The lines of the status about fill ratios, round trips, placements and what moves.

use serde_json::Value;

use super::shard_numbers;
use crate::terminal::{items, text};

const COLUMNS: usize = 100;

/// None for a node of an earlier release. The homes of a `default` without sites are shown only with `all`.
pub(super) fn lines(capacity: &Value, all: bool) -> Vec<String> {
    let fill = |store: &Value| match store["fill_ratio"].as_f64() {
        Some(ratio) => format!("{} {} %", text(&store["node"]), (ratio * 100.0).floor()),
        None => format!("{} unknown", text(&store["node"])),
    };
    let round_trip = |link: &Value| {
        let time = link["round_trip_micros"].as_u64().map(|micros| format!("{} ms", micros.div_ceil(1000)));
        format!("{} to {} {}", text(&link["from"]), text(&link["to"]), time.as_deref().unwrap_or("unknown"))
    };
    let mut lines = wrapped("fill:", items(&capacity["stores"]).iter().map(fill));
    lines.extend(wrapped("round trips:", items(&capacity["links"]).iter().map(round_trip)));
    let placements = items(&capacity["placements"]);
    if all || placements.iter().any(|placement| !items(&placement["sites"]).is_empty()) {
        lines.extend(placements.iter().flat_map(placement));
    }
    let counted = |counts: &[(&Value, &str)]| -> Vec<String> {
        let positive = counts.iter().filter(|(count, _)| count.as_u64().is_some_and(|count| count > 0));
        positive.map(|(count, what)| format!("{count} {what}")).collect()
    };
    let replicas = [(&capacity["replicas_joining"], "being copied"), (&capacity["replicas_leaving"], "leaving")];
    lines.extend(wrapped("replicas:", counted(&replicas)));
    let moves = &capacity["moves"];
    let moves = [
        (&moves["unfinished"], "unfinished"),
        (&moves["stalled"], "of them stalled"),
        (&moves["retained"], "complete and retained by their source"),
    ];
    lines.extend(wrapped("account moves:", counted(&moves)));
    lines
}

fn placement(placement: &Value) -> Vec<String> {
    let has = |field: &str| !items(&placement[field]).is_empty();
    let mut parts =
        vec![if has("sites") { format!("at {}", text(&placement["sites"])) } else { "on each store".to_owned() }];
    parts.extend(has("copies").then(|| format!("copies at {}", text(&placement["copies"]))));
    parts.extend((placement["restricted"] == true).then(|| "restricted".to_owned()));
    for (site, shards) in placement["homes"].as_object().into_iter().flatten() {
        parts.push(format!("{} is home of {}", text(&Value::from(site.as_str())), shard_numbers(shards)));
    }
    wrapped(&format!("placement {}:", text(&placement["name"])), parts)
}

/// The parts behind a title, on as few lines as fit; none without parts.
fn wrapped(title: &str, parts: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for part in parts {
        match lines.last_mut() {
            None => lines.push(format!("{title} {part}")),
            Some(line) if line.len() + 2 + part.len() <= COLUMNS => line.push_str(&format!("; {part}")),
            Some(_) => lines.push(format!("   {part}")),
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn capacity_has_a_line_for_each_subject() {
        let capacity = json!({
            "stores": [{ "node": "a", "fill_ratio": 0.257 }, { "node": "b", "fill_ratio": null }],
            "links": [{ "from": "fra", "to": "syd", "round_trip_micros": 290_000 }],
            "placements": [{ "name": "eu", "sites": ["fra", "ams", "par"], "restricted": true, "homes": { "fra": [9, 10, 11] } }],
            "replicas_joining": 1, "replicas_leaving": 0, "moves": { "unfinished": 3, "stalled": 1, "retained": 0 }
        });
        let expected = [
            "fill: a 25 %; b unknown",
            "round trips: fra to syd 290 ms",
            "placement eu: at fra, ams, par; restricted; fra is home of 9-11",
            "replicas: 1 being copied",
            "account moves: 3 unfinished; 1 of them stalled",
        ];
        assert_eq!(lines(&capacity, false), expected);
        assert!(lines(&Value::Null, true).is_empty());
    }
}
