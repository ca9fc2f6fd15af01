//! The lines of `securanet status` that say who gets the mail for `postmaster` and `abuse`.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::terminal::{items, text};

/// Lines, and addresses in a line; `--all` has a line for each address.
const LINES_MAX: usize = 4;
const ADDRESSES_MAX: usize = 2;

/// One line for each set of recipients, the most frequent first.
pub(super) fn summary(addresses: &[Value]) -> Vec<String> {
    let mut by_recipients: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for address in addresses {
        by_recipients.entry(recipients(address)).or_default().push(text(&address["address"]));
    }
    let mut sets = Vec::from_iter(by_recipients);
    sets.sort_by_key(|(_, addresses)| std::cmp::Reverse(addresses.len()));
    if let [(recipients, _)] = sets.as_slice() {
        let domains =
            if addresses.len() > 2 { format!(" of all {} domains", addresses.len() / 2) } else { String::new() };
        return vec![format!("mail for postmaster and abuse{domains} goes to {recipients}")];
    }
    let more: usize = sets.iter().skip(LINES_MAX).map(|(_, addresses)| addresses.len()).sum();
    let rest =
        (more > 0).then(|| format!("`securanet status --all` shows {more} more addresses of postmaster and abuse"));
    let line = |(recipients, addresses): &(String, Vec<String>)| {
        format!("mail for {} goes to {recipients}", first(addresses, addresses.len()))
    };
    sets.iter().take(LINES_MAX).map(line).chain(rest).collect()
}

/// One line for each address.
pub(super) fn each(addresses: &[Value]) -> Vec<String> {
    let line = |address: &Value| {
        let chosen = if address["chosen"] == true { "" } else { " (not chosen)" };
        format!("mail for {} goes to {}{chosen}", text(&address["address"]), recipients(address))
    };
    addresses.iter().map(line).collect()
}

fn recipients(address: &Value) -> String {
    let listed: Vec<String> = items(&address["recipients"]).iter().map(text).collect();
    if listed.is_empty() {
        return "no account".to_owned();
    }
    let count = address["recipient_count"].as_u64().and_then(|count| usize::try_from(count).ok());
    first(&listed, count.unwrap_or(listed.len()))
}

/// The first of `count` names, and the number of the others.
fn first(names: &[String], count: usize) -> String {
    let shown = &names[..names.len().min(ADDRESSES_MAX)];
    match count.saturating_sub(shown.len()) {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The role addresses of so many domains, with the recipient of each domain.
    fn domains(count: usize, recipient: impl Fn(usize) -> String) -> Vec<Value> {
        let row = |local: &str, number| {
            json!({
                "address": format!("{local}@d{number}"), "recipients": [recipient(number)], "recipient_count": 1,
                "chosen": number > 0
            })
        };
        (0..count).flat_map(|number| [row("abuse", number), row("postmaster", number)]).collect()
    }

    #[test]
    fn one_recipient_of_all_domains_takes_one_line() {
        let ann = |_| "ann@d0".to_owned();
        assert_eq!(summary(&domains(0, ann)), [""; 0]);
        assert_eq!(summary(&domains(1, ann)), ["mail for postmaster and abuse goes to ann@d0"]);
        assert_eq!(summary(&domains(1000, ann)), ["mail for postmaster and abuse of all 1000 domains goes to ann@d0"]);
    }

    #[test]
    fn many_different_recipients_take_five_lines() {
        let addresses = domains(1000, |number| format!("admin@d{}", number.min(500)));
        let lines = summary(&addresses);
        assert_eq!(lines[0], "mail for abuse@d500, postmaster@d500 and 998 more goes to admin@d500");
        assert_eq!(lines[1], "mail for abuse@d0, postmaster@d0 goes to admin@d0");
        assert_eq!(lines[4..], ["`securanet status --all` shows 994 more addresses of postmaster and abuse"]);
        let all = each(&addresses);
        assert_eq!((all.len(), all[0].as_str()), (2000, "mail for abuse@d0 goes to admin@d0 (not chosen)"));
    }
}
