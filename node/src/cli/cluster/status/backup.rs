//! The lines of the status about backups: how far each can restore, and whether its storage is immutable.

use serde_json::Value;

use super::age;
use crate::terminal::{items, text, time};

/// None for a node of a release without backups.
pub(super) fn lines(backup: &Value, now_millis: u64) -> Vec<String> {
    match (items(&backup["writers"]), items(&backup["silent_stores"])) {
        _ if backup.is_null() => Vec::new(),
        ([], []) => vec!["backup: none is configured".to_owned()],
        ([], _) => vec![format!("backup: none is known; no response from {}", text(&backup["silent_stores"]))],
        (writers, _) => writers.iter().map(|writer| line(writer, now_millis)).collect(),
    }
}

fn line(writer: &Value, now_millis: u64) -> String {
    let store = text(&writer["store"]);
    let until = &writer["restorable_until_unix_millis"];
    let restorable = match age(until, now_millis) {
        Some(age) => format!("restorable until {} ({age} ago)", time(until.as_u64())),
        None if !writer["error"].is_null() => return format!("backup of {store}: no restorable time is known"),
        None => format!("not complete yet, {} snapshots to go", text(&writer["groups_waiting"])),
    };
    let days = text(&writer["lock_days"]);
    let protection = match writer["protection"].as_str() {
        Some("compliance") => format!("immutable for {days} days"),
        Some("governance") => "not immutable (governance mode)".to_owned(),
        Some("unlocked") => "not immutable (no Object Lock)".to_owned(),
        Some("directory") => "not immutable (a directory)".to_owned(),
        _ => format!("not known whether immutable: {}", text(&writer["protection_note"])),
    };
    format!("backup of {store}: {restorable}; {protection}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn line_has_age_and_protection_and_does_not_guess() {
        let shown = |backup: Value| lines(&backup, 65_000).join("\n");
        let locked =
            json!({ "store": "a", "restorable_until_unix_millis": 5000, "protection": "compliance", "lock_days": 60 });
        let line = shown(json!({ "writers": [locked] }));
        assert!(line.starts_with("backup of a: restorable until 19"), "{line}");
        assert!(line.ends_with("(60 s ago); immutable for 60 days"), "{line}");
        let failing = json!({ "writers": [{ "store": "a", "error": "it does not respond" }] });
        assert_eq!(shown(failing), "backup of a: no restorable time is known");
        assert_eq!(shown(json!({ "writers": [], "silent_stores": [] })), "backup: none is configured");
        assert_eq!(
            shown(json!({ "writers": [], "silent_stores": ["b"] })),
            "backup: none is known; no response from b"
        );
        assert_eq!(shown(Value::Null), "");
    }
}
