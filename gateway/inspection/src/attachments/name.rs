//! The extensions that a file may have after a mail program has saved it under a given name.

use std::collections::BTreeSet;

use percent_encoding::percent_decode_str;

/// The longest type that can be blocked.
const EXTENSION_BYTES_MAX: usize = 20;
/// File systems store no longer names, so a program may cut a name there.
const NAME_CHARACTERS_MAX: usize = 255;

/// All extensions of a name, in lower case.
pub(super) fn extensions(name: &str) -> BTreeSet<String> {
    let mut extensions = BTreeSet::new();
    for name in [name, &percent_decode_str(name).decode_utf8_lossy()] {
        let name: String = name.chars().map(narrow).collect();
        let mut ends = vec![
            Some(name.len()),
            name.find('\0'),
            name.find(|c: char| c.is_control() && c != '\t'),
            name.char_indices().nth(NAME_CHARACTERS_MAX).map(|(at, _)| at),
            // Explorer hides a class id at the end.
            name.rfind(".{").filter(|_| name.ends_with('}')),
        ];
        // SMTP replaces NUL by a question mark. In a sentence it is an ordinary character.
        ends.push(name.find("?.").filter(|_| !name.contains(' ')));
        for name in ends.into_iter().flatten().map(|end| &name[..end]) {
            let visible: String = name.chars().filter(|&c| !is_invisible(c)).collect();
            let file = without_ignored_end(&visible).rsplit(['/', '\\']).next().unwrap_or_default();
            extensions.extend(extension(file));
            // On NTFS, `name:stream` writes to the file `name`.
            let streams = file.match_indices(':').filter(|(at, _)| !file[at + 1..].starts_with(' '));
            extensions.extend(streams.take(2).filter_map(|(at, _)| extension(&file[..at])));
        }
    }
    extensions
}

/// Whether a name reads like a sentence or an address, so that its end may be that of a domain.
pub(super) fn is_phrase(name: &str) -> bool {
    name.trim().contains([' ', '@', '!']) || name.contains("://") || name.starts_with("www.")
}

fn extension(file: &str) -> Option<String> {
    let extension = without_ignored_end(file).rsplit_once('.')?.1.trim_start();
    let is_valid = extension.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    (is_valid && extension.len() <= EXTENSION_BYTES_MAX).then(|| extension.to_ascii_lowercase())
}

/// Windows ignores dots and spaces at the end of a name, and programs remove characters that it forbids.
fn without_ignored_end(name: &str) -> &str {
    name.trim_end_matches(|c: char| c.is_whitespace() || "./\\\"'<>|*?:;\u{fffd}".contains(c))
}

/// Control and format characters, which programs remove from names.
fn is_invisible(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{ad}' | '\u{61c}' | '\u{180e}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}')
        || matches!(c, '\u{2060}'..='\u{206f}' | '\u{feff}')
}

/// The ASCII character to which Windows converts a full-width one in a code page that lacks it.
fn narrow(c: char) -> char {
    match c {
        '\u{ff01}'..='\u{ff5e}' => char::from((u32::from(c) - 0xfee0) as u8),
        '\u{2024}' => '.',
        _ => c,
    }
}
