//! Flags of other mail systems in the form that the store accepts.

use securanet_gateway::model::{Keyword, SystemFlags, limits::KEYWORDS_PER_MESSAGE_MAX};
use securanet_imap::grammar::utf7;

/// The keyword for a flag or label of another system, which may contain blanks and letters of any language.
pub(crate) fn keyword(text: &str) -> Option<String> {
    const LENGTH_MAX: usize = 128;
    let accepted = |c: char| if Keyword::parse(c.encode_utf8(&mut [0; 4])).is_ok() { c } else { '_' };
    let name: String = utf7::encode(text.trim()).chars().map(accepted).take(LENGTH_MAX).collect();
    (!name.is_empty()).then_some(name)
}

/// The flags to import, without duplicates: system flags that exist here, and as many keywords as a message can have.
pub(crate) fn accepted<'a>(flags: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let mut system = Vec::new();
    let mut keywords = Vec::new();
    for flag in flags {
        if flag.starts_with('\\') {
            let known = SystemFlags::NAMED.iter().find(|(_, name)| name.eq_ignore_ascii_case(flag));
            system.extend(known.map(|(_, name)| (*name).to_owned()));
        } else {
            keywords.extend(keyword(flag));
        }
    }
    for list in [&mut system, &mut keywords] {
        list.sort_by_key(|flag| flag.to_ascii_lowercase());
        list.dedup_by(|a, b| a.eq_ignore_ascii_case(b));
    }
    keywords.truncate(KEYWORDS_PER_MESSAGE_MAX);
    system.extend(keywords);
    system
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_flags_are_accepted_as_far_as_they_exist_here() {
        let given = ["\\seen", "\\Recent", "\\Seen", "$Forwarded", "To Do", "[Gmail]", "Müller", "work", "WORK", ""];
        let expected = ["\\Seen", "$Forwarded", "[Gmail_", "M&APw-ller", "To_Do", "work"];
        assert_eq!(accepted(given), expected);
        let many: Vec<String> = (0..100).map(|number| format!("k{number}")).collect();
        assert_eq!(accepted(many.iter().map(String::as_str)).len(), KEYWORDS_PER_MESSAGE_MAX);
    }
}
