//! Tests of the layout of the sources: the number of top-level modules, and which of them may import which.
//!
//! Every path that begins with `crate` or `super` counts as an import, also in tests and macros. Imports are followed
//! through other modules, so that none can serve as a detour.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src");
const GATEWAY_SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../gateway/core/src");
/// A reader can survey a list of this length.
const MODULES_MAX: usize = 15;
/// What a module must not import. The settings stand alone, and the server needs none of the operator's tools.
const FORBIDDEN: [(&str, &[&str]); 5] = [
    ("config", &["cli", "cluster", "manual", "run", "sendmail", "status", "store", "transfer"]),
    ("run", &["cli", "transfer"]),
    ("store", &["cli", "transfer"]),
    ("cluster", &["cli", "transfer"]),
    ("status", &["cli", "transfer"]),
];
/// Stands for the items of `main.rs`, and for all modules at once (`crate::*`).
const ROOT: &str = "main";

/// The text of each Rust file, by its path below `src`.
type Files = BTreeMap<String, String>;

fn read(root: &str) -> Files {
    let mut files = Files::new();
    let mut folders = vec![Path::new(root).to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).expect("a folder") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let name = path.strip_prefix(root).expect("below the root").display().to_string();
                files.insert(name, fs::read_to_string(path).expect("text"));
            }
        }
    }
    files
}

/// The path of a file's module; empty for the root of the crate.
fn module_of(file: &str) -> Vec<&str> {
    match file {
        "main.rs" | "lib.rs" => Vec::new(),
        _ => file.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect(),
    }
}

fn is_in_word(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

/// The length of the comment, string or character at the start of a text.
fn ignored_length(text: &str) -> Option<usize> {
    let through = |from: usize, end: &str| text[from..].find(end).map_or(text.len(), |at| from + at + end.len());
    let raw = ["r", "br", "cr"].iter().find_map(|prefix| text.strip_prefix(prefix));
    if text.starts_with("//") {
        Some(through(2, "\n"))
    } else if text.starts_with("/*") {
        Some(through(2, "*/"))
    } else if let Some(raw) = raw {
        let (hashes, content) = raw.split_at(raw.len() - raw.trim_start_matches('#').len());
        content.strip_prefix('"').map(|content| through(text.len() - content.len(), &format!("\"{hashes}")))
    } else if text.starts_with('"') {
        let mut at = 1;
        while *text.as_bytes().get(at)? != b'"' {
            at += if text.as_bytes()[at] == b'\\' { 2 } else { 1 };
        }
        Some(at + 1)
    } else if text.starts_with("'\\") {
        Some(through(3, "'"))
    } else {
        // Without a second quote it is a lifetime.
        let (at, after) = text.strip_prefix('\'')?.char_indices().nth(1)?;
        (after == '\'').then_some(at + 2)
    }
}

/// Words, `::` and other punctuation.
fn tokens(mut text: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    while let Some(first) = text.chars().next() {
        if let Some(length) = ignored_length(text) {
            text = &text[length..];
            continue;
        }
        let length = match first {
            _ if text.starts_with("::") => 2,
            _ if is_in_word(first) => text.find(|letter| !is_in_word(letter)).unwrap_or(text.len()),
            _ => first.len_utf8(),
        };
        if !first.is_whitespace() {
            tokens.push(&text[..length]);
        }
        text = &text[length..];
    }
    tokens
}

/// Adds the first name below the root of each path in the tree at the start of `tokens`. The tree starts in a module
/// that is `depth` levels below the root.
fn follow<'t>(tokens: &[&'t str], depth: usize, names: &mut BTreeSet<&'t str>) {
    match tokens {
        ["crate", "::", rest @ ..] => follow(rest, 0, names),
        ["super", "::", rest @ ..] => follow(rest, depth.saturating_sub(1), names),
        ["self", "::", rest @ ..] => follow(rest, depth, names),
        ["crate", "as", ..] => names.extend([ROOT]),
        ["super", ..] if depth == 1 => names.extend([ROOT]),
        ["{", ..] => {
            let mut open = 0;
            for (at, &token) in tokens.iter().enumerate() {
                open += i32::from(token == "{") - i32::from(token == "}");
                match (open, token) {
                    (0, _) => break,
                    (1, "{" | ",") => follow(&tokens[at + 1..], depth, names),
                    _ => {}
                }
            }
        }
        [name, ..] if depth == 0 && *name != "}" => names.extend([*name]),
        _ => {}
    }
}

/// The names at the root of the crate that a file uses.
fn imports<'t>(file: &str, text: &'t str) -> BTreeSet<&'t str> {
    let tokens = tokens(text);
    let mut names = BTreeSet::new();
    // For each open brace, whether it begins a module.
    let mut braces = Vec::new();
    for (at, &token) in tokens.iter().enumerate() {
        match (token, &tokens[..at]) {
            ("{", before) => braces.push(matches!(before, [.., "mod", _])),
            ("}", _) => assert!(braces.pop().is_some(), "{file} is not understood"),
            // The rest of a path, or a visibility.
            (_, [.., "::"] | [.., "pub", "("]) => {}
            ("crate" | "super" | "self", _) => {
                let depth = module_of(file).len() + braces.iter().filter(|is_module| **is_module).count();
                follow(&tokens[at..], depth, &mut names);
            }
            _ => {}
        }
    }
    assert!(braces.is_empty(), "{file} is not understood");
    names
}

fn top_level_modules(files: &Files) -> BTreeSet<&str> {
    let mut modules: BTreeSet<_> = files.keys().filter_map(|file| module_of(file).first().copied()).collect();
    for (_, root) in files.iter().filter(|(file, _)| module_of(file).is_empty()) {
        modules.extend(tokens(root).windows(2).filter(|pair| pair[0] == "mod").map(|pair| pair[1]));
    }
    modules
}

/// Each forbidden import, with the files that lead to it.
fn violations(files: &Files) -> Vec<String> {
    let modules = top_level_modules(files);
    let mut found = Vec::new();
    for (start, forbidden) in FORBIDDEN {
        let mut seen = BTreeSet::from([start]);
        let mut pending = vec![(start, String::new())];
        while let Some((module, way)) = pending.pop() {
            for (file, text) in files.iter().filter(|(file, _)| module_of(file).first() == Some(&module)) {
                for name in imports(file, text) {
                    // The root imports the command line.
                    if forbidden.contains(&name) || !modules.contains(name) {
                        found.push(format!("{way}{file} -> {name}"));
                    } else if seen.insert(name) {
                        pending.push((name, format!("{way}{file} -> ")));
                    }
                }
            }
        }
    }
    found
}

#[test]
fn node_and_gateway_core_have_few_top_level_modules() {
    for root in [SOURCES, GATEWAY_SOURCES] {
        let files = read(root);
        let modules = top_level_modules(&files);
        assert!(modules.contains("store"), "{root}: the sources are not found");
        assert!(modules.len() <= MODULES_MAX, "{root}: put new code into the module of its subject: {modules:?}");
    }
}

#[test]
fn settings_and_server_import_nothing_that_depends_on_them() {
    let files = read(SOURCES);
    let modules = top_level_modules(&files);
    for name in FORBIDDEN.iter().flat_map(|(module, forbidden)| forbidden.iter().chain([module])) {
        assert!(modules.contains(name), "a rule names the module {name}, which does not exist");
    }
    assert_eq!(violations(&files), Vec::<String>::new());
}

#[test]
fn forbidden_import_is_found_in_any_form() {
    let check = |file: &str, text: &str| {
        let mut files = Files::from([
            ("main.rs".to_owned(), "mod cli; mod config; mod store; mod transfer;".to_owned()),
            ("detour.rs".to_owned(), "pub(crate) use crate::cli::Cli;".to_owned()),
        ]);
        files.insert(file.to_owned(), text.to_owned());
        violations(&files).join("; ")
    };
    for (file, text, expected) in [
        ("config/mod.rs", "use crate::store::Disk;", "store"),
        ("run/a.rs", "use crate::{config::{self, a::{B, C}}, cli::{D, E},};", "cli"),
        ("run/a.rs", "use {std::fs, crate::{{transfer as other}}};", "transfer"),
        ("store/a.rs", "use super::super::transfer;", "transfer"),
        ("store/a/mod.rs", "use super::{b, super::{cli}};", "cli"),
        ("status/mod.rs", "fn a<'a>() { b('\"', '{', r#\"\"{\"#, \"\\\"\"); super::cli::c() }", "cli"),
        ("cluster/a.rs", "#[cfg(test)] mod tests { use super::super::super::cli; }", "cli"),
        ("cluster/a.rs", "mod b {} use super::super::cli;", "cli"),
        ("cluster/mod.rs", "use super::*;", "*"),
        ("cluster/a.rs", "use crate as root;", ROOT),
        ("run/mod.rs", "use crate::detour::Cli;", "detour.rs -> cli"),
    ] {
        assert_eq!(check(file, text), format!("{file} -> {expected}"), "{text}");
    }
    for text in [
        "use crate::{config::{a, cli}, store::transfer};",
        "use super::cli; pub(super) fn a() {}",
        "mod tests { use super::{*, super::transfer}; }",
        "// crate::cli\nconst A: &str = \"crate::cli\"; /* crate::cli */",
    ] {
        assert_eq!(check("run/a.rs", text), "", "{text}");
    }
}
