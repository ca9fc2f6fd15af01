//! Rejects expressions that readers who are new to the code do not understand: in comments, strings, docs and names of tests.

use std::{fs, path::Path};

/// Expressions that are not to be used, in any letter case.
const REJECTED: &[&str] = &[
    "whoever",
    "whom",
    "somebody",
    "hollow",
    "rude",
    "given up",
    "in vain",
    "out of turn",
    "the world's",
    "octets",
    "is told",
    "was told",
    "are told",
    "were told",
    "a fact of",
    "comes in",
    "goes out",
    "had better",
    "at three in the morning",
    // A message is no letter. Letters of an alphabet are rarely written of like this; `character` is another word for them.
    "a letter",
    "the letter",
    "each letter",
    "next letter",
    "letter's",
    "letters come",
    "letters go",
    "letters wait",
];

/// Phrases in which a rejected expression is right, with the path that they are limited to: other meanings, quotations of RFCs,
/// and names and texts that are stored, which cannot change any more. Quotation marks stand for the ends of a string.
const EXCEPTIONS: &[(&str, &str)] = &[
    ("", "the letter case"),
    ("", "is not a letter"),
    ("", "\"given_up\""),
    ("", "\"hollow\""),
    ("", "\"hollow_blobs\""),
    // RFC 1939: "+OK 2 messages (320 octets)".
    ("gateway/pop3/", "octets"),
    // Refusals of the directory are stored, and must be the same in all releases of a cluster.
    ("storage/engine/src/directory/", "octets"),
    ("storage/engine/src/directory/", "comes in"),
];

/// This file, which has to quote them.
const MYSELF: &str = "tests/tests/repository/wording.rs";
/// The endings of the files that are checked, in addition to all files in `.ci`.
const CHECKED: &[&str] = &[".rs", ".md", ".toml", ".sh", ".yaml", ".proto", "Makefile"];
/// Folders with build results, and those of the fuzzer's input. Hidden folders are left out too, except [`OUR_HIDDEN`].
const GENERATED: &[&str] = &["target", "tests/fuzz/target", "tests/fuzz/corpus", "tests/fuzz/artifacts"];
const OUR_HIDDEN: &[&str] = &[".ci", ".config", ".cargo"];

/// Ends a sentence or a string: no expression goes beyond it.
const END: &str = "";

/// A word of a text in its line, or an [`END`].
struct Word<'a> {
    text: &'a str,
    line: usize,
}

/// The length of the code at the beginning of this text, if there is some: `` `code` ``, or a placeholder such as `{name:?}`.
fn code_length(text: &str) -> Option<usize> {
    let line = text.lines().next()?;
    let (inner, end) =
        line.strip_prefix('`').map(|inner| (inner, '`')).or(line.strip_prefix('{').map(|inner| (inner, '}')))?;
    let code = &inner[..inner.find(end)?];
    (end == '`' || !code.contains([' ', '"'])).then_some(code.len() + 2)
}

/// The words of a text. An underscore separates words, so that names of tests are read too; names of metrics are single words,
/// and code is left out.
fn words(text: &str) -> Vec<Word<'_>> {
    let mut words: Vec<Word<'_>> = Vec::new();
    let (mut line, mut start, mut after_code) = (1, None, 0);
    for (at, byte) in text.bytes().chain([b'\n']).enumerate() {
        let is_metric = || start.is_some_and(|start: usize| text[start..at].starts_with("securanet"));
        if at < after_code {
            continue;
        }
        if byte.is_ascii_alphanumeric() || byte == b'_' && is_metric() {
            start.get_or_insert(at);
            continue;
        }
        if let Some(start) = start.take() {
            words.push(Word { text: &text[start..at], line });
        }
        if b"`{".contains(&byte)
            && let Some(length) = code_length(&text[at..])
        {
            words.push(Word { text: &text[at..at + length], line });
            after_code = at + length;
        } else if b".;:!?\"".contains(&byte) && words.last().is_none_or(|word| word.text != END) {
            words.push(Word { text: END, line });
        }
        line += usize::from(byte == b'\n');
    }
    words
}

/// The length of the string, raw string or character at the beginning of this code, if there is one.
fn literal_length(code: &str) -> Option<usize> {
    if let Some(raw) = code.strip_prefix("br").or_else(|| code.strip_prefix('r')) {
        let hashes = &raw[..raw.bytes().take_while(|&byte| byte == b'#').count()];
        let text = raw[hashes.len()..].strip_prefix('"')?;
        let end = format!("\"{hashes}");
        return Some(text.find(&end).map_or(code.len(), |length| code.len() - text.len() + length + end.len()));
    }
    let quote = code.bytes().next().filter(|quote| b"\"'".contains(quote))?;
    if quote == b'\'' && !code.starts_with("'\\") {
        // A character, or else a lifetime.
        let length = 1 + code[1..].chars().next()?.len_utf8();
        return code[length..].starts_with('\'').then_some(length + 1);
    }
    let mut is_escaped = false;
    let end = code.bytes().skip(1).position(|byte| {
        let is_end = byte == quote && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_end
    });
    Some(end.map_or(code.len(), |end| end + 2))
}

/// The comments, strings and names of tests in Rust or Protocol Buffers code, at their lines, with an [`END`] for other code.
fn texts(code: &str) -> String {
    let mut texts = String::with_capacity(code.len());
    let (mut at, mut is_test, mut is_name) = (0, false, false);
    while let Some(&byte) = code.as_bytes().get(at) {
        let rest = &code[at..];
        let length = if rest.starts_with("//") {
            let length = rest.find('\n').unwrap_or(rest.len());
            texts.push_str(&rest[..length]);
            length
        } else if let Some(length) = literal_length(rest) {
            // `\n` and the like are no letters of a word.
            texts.push_str(&rest[..length].replace("\\n", "  ").replace("\\r", "  ").replace("\\t", "  "));
            length
        } else if byte.is_ascii_alphanumeric() || byte == b'_' {
            let is_word = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
            let length = rest.bytes().take_while(is_word).count();
            let word = &rest[..length];
            texts.push_str(if is_name && is_test { word } else { ";" });
            is_test = word == "test" || is_test && !is_name;
            is_name = word == "fn";
            length
        } else {
            let length = rest.chars().next().map_or(1, char::len_utf8);
            texts.push_str(if byte.is_ascii_whitespace() { &rest[..length] } else { ";" });
            length
        };
        at += length;
    }
    texts
}

/// The rejected expressions in the text of a file, with their lines.
fn rejected(file: &str, text: &str) -> Vec<(usize, &'static str)> {
    let phrase = |text: &'static str| (text, words(text).iter().map(|word| word.text).collect::<Vec<_>>());
    let rejected: Vec<_> = REJECTED.iter().copied().map(phrase).collect();
    let is_initial = |byte: u8| REJECTED.iter().any(|phrase| phrase.as_bytes()[0].eq_ignore_ascii_case(&byte));
    let initials: Vec<bool> = (0..=u8::MAX).map(is_initial).collect();
    let exceptions = EXCEPTIONS.iter().filter(|(path, _)| file.starts_with(path));
    let exceptions: Vec<_> = exceptions.map(|(_, text)| phrase(text)).collect();
    let words = words(text);
    let is_at = |at: usize, phrase: &[&str]| {
        let here = words.get(at..at + phrase.len());
        here.is_some_and(|here| here.iter().zip(phrase).all(|(word, of)| word.text.eq_ignore_ascii_case(of)))
    };
    let is_exception = |at: usize| {
        let mut places =
            exceptions.iter().flat_map(|(_, phrase)| (0..phrase.len()).map(move |before| (before, phrase)));
        places.any(|(before, phrase)| at.checked_sub(before).is_some_and(|at| is_at(at, phrase)))
    };
    let mut found = Vec::new();
    for (at, word) in words.iter().enumerate() {
        // Most words end here, which makes this fast.
        if !word.text.bytes().next().is_some_and(|byte| initials[usize::from(byte)]) {
            continue;
        }
        let here = rejected.iter().filter(|(_, phrase)| is_at(at, phrase));
        found.extend(here.filter(|_| !is_exception(at)).map(|(text, _)| (word.line, *text)));
    }
    found
}

/// The files to check, relative to the root. A copy of the sources may have no `.git`, so the folders are read.
fn checked_files(root: &Path) -> Vec<String> {
    let mut files = Vec::new();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).expect("a folder of the repository") {
            let entry = entry.expect("an entry of a folder");
            let path = entry.path().strip_prefix(root).expect("below the root").to_string_lossy().into_owned();
            if entry.file_type().expect("the type of a file").is_dir() {
                let is_foreign =
                    path.starts_with('.') && !OUR_HIDDEN.iter().any(|ours| Path::new(&path).starts_with(ours));
                if !is_foreign && !GENERATED.contains(&path.as_str()) && !path.ends_with("__pycache__") {
                    folders.push(entry.path());
                }
            } else if path.starts_with(".ci/") || CHECKED.iter().any(|ending| path.ends_with(ending)) {
                files.push(path);
            }
        }
    }
    files.sort();
    files
}

#[test]
fn tracked_files_use_no_rejected_expression() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let files = checked_files(&root);
    for expected in [MYSELF, "README.md", "Makefile", ".ci/run", ".config/nextest.toml", "node/src/main.rs"] {
        assert!(files.iter().any(|file| file == expected), "{expected} is not among the files");
    }
    let mut found = Vec::new();
    for file in files.iter().filter(|file| *file != MYSELF) {
        let mut text = fs::read_to_string(root.join(file)).expect(file);
        if file.ends_with(".rs") || file.ends_with(".proto") {
            text = texts(&text);
        }
        found
            .extend(rejected(file, &text).into_iter().map(|(line, expression)| format!("{file}:{line}: {expression}")));
    }
    assert!(
        found.is_empty(),
        "{} rejected expressions (see REJECTED and EXCEPTIONS):\n{}",
        found.len(),
        found.join("\n")
    );
}

#[test]
fn rejected_expression_is_found_with_its_line() {
    let found = |text: &str| rejected("a.md", text);
    assert_eq!(found("A replica.\nA Hollow one, and\n// given\n/// up."), [(2, "hollow"), (3, "given up")]);
    assert_eq!(found("the world’s end; the world's end"), [(1, "the world's"); 2]);
    assert_eq!(found("It is given. Up it goes."), []);
}

#[test]
fn exception_covers_only_its_phrase_and_path() {
    assert_eq!(rejected("a.md", "In the letter case of a capital letter, and the letter"), [(1, "the letter")]);
    assert_eq!(rejected("a.md", "{\"hollow\": 1}, a hollow one"), [(1, "hollow")]);
    assert_eq!(rejected("gateway/pop3/src/lib.rs", "62 octets"), []);
    assert_eq!(rejected("gateway/smtp/src/lib.rs", "62 octets"), [(1, "octets")]);
}

#[test]
fn metrics_and_code_in_texts_are_ignored() {
    assert_eq!(rejected("a.md", "sum(securanet_group_hollow_blobs), `octets`, {octets}, {octets:?}"), []);
    assert_eq!(rejected("a.md", "```sh\nhollow\n```\n{ octets }"), [(2, "hollow"), (4, "octets")]);
}

#[test]
fn code_is_read_for_its_comments_strings_and_test_names_only() {
    let found = |code: &str| rejected("a.rs", &texts(code));
    assert_eq!(found("let octets = ip.octets(); // octets"), [(1, "octets")]);
    assert_eq!(found("fn f<'a>(whom: &'a str) {}\nlet c = ['\"', '\\'', 'ä']; let whom = 1;"), []);
    assert_eq!(found("\"250 Ok\\r\\nwhom\" + r#\"a \"rude\" one\"# + rude"), [(1, "whom"), (1, "rude")]);
    assert_eq!(found("#[tokio::test]\nasync fn a_rude_peer_is_dropped() {}\nfn rude() {}"), [(2, "rude")]);
}
