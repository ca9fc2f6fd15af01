//! Keeps the manual equal to the code: its reference pages, and the files that it names.
//!
//! The tables of these pages are generated from the sources. When a page and the code differ, the test fails;
//! `UPDATE_MANUAL=1 cargo test -p securanet-tests --test repository manual` rewrites the page.

mod configuration;
mod data_format;
mod default;
pub(crate) mod metrics;
mod policies;
pub(crate) mod sources;

use std::{
    env, fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, ensure};

use self::sources::Sources;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
/// The generated part of a page stands between these lines; the text around it is written by hand.
const BEGIN: &str = "<!-- generated from the code, see tests/tests/repository/manual/ -->\n";
const END: &str = "<!-- end of the generated part -->\n";

/// Compares a page with what the code makes of it, or rewrites it.
fn check(page: &str, make: impl FnOnce(&str) -> anyhow::Result<String>) -> anyhow::Result<()> {
    let path = Path::new(ROOT).join("node/src/manual").join(page);
    let found = fs::read_to_string(&path).with_context(|| page.to_owned())?;
    let expected = make(&found)?;
    if env::var_os("UPDATE_MANUAL").is_some() {
        return Ok(fs::write(&path, expected)?);
    }
    let differs = |(old, new): &(&str, &str)| old != new;
    let first = found.lines().chain([""]).zip(expected.lines().chain([""])).find(differs);
    ensure!(
        found == expected,
        "{page} differs from the code, first here:\npage: {}\ncode: {}\n\
         `UPDATE_MANUAL=1 cargo test -p securanet-tests --test repository manual` rewrites it",
        first.map_or("", |(old, _)| old),
        first.map_or("", |(_, new)| new),
    );
    Ok(())
}

/// A page with another generated part.
fn with_generated(page: &str, generated: &str) -> anyhow::Result<String> {
    let parts = page.split_once(BEGIN).and_then(|(before, rest)| Some((before, rest.split_once(END)?.1)));
    let (before, after) = parts.context("the lines around the generated part are missing")?;
    Ok(format!("{before}{BEGIN}{generated}{END}{after}"))
}

#[test]
fn configuration_page_has_every_key_of_the_node_file() -> anyhow::Result<()> {
    let sources = Sources::read()?;
    check("configuration.md", |page| with_generated(page, &configuration::tables(&sources, page)?))
}

#[test]
fn policies_page_has_every_row_of_the_catalogue() -> anyhow::Result<()> {
    check("policies.md", |page| with_generated(page, &policies::table()))
}

#[test]
fn metrics_page_has_every_metric() -> anyhow::Result<()> {
    let table = metrics::table(&Sources::read()?);
    check("metrics.md", |page| with_generated(page, &table))
}

#[test]
fn data_format_page_has_every_table_of_the_state() -> anyhow::Result<()> {
    let sources = Sources::read()?;
    check("data_format.md", |page| data_format::page(&sources, page))
}

/// The Markdown files of the manual, and the README.
fn pages() -> anyhow::Result<Vec<PathBuf>> {
    let manual = Path::new(ROOT).join("node/src/manual");
    let mut pages = vec![Path::new(ROOT).join("README.md")];
    for folder in [manual.join("adr"), manual] {
        for entry in fs::read_dir(folder)? {
            pages.push(entry?.path());
        }
    }
    pages.retain(|page| page.extension().is_some_and(|extension| extension == "md"));
    Ok(pages)
}

#[test]
fn manual_names_files_that_exist() -> anyhow::Result<()> {
    const FOLDERS: [&str; 8] = ["node/", "raft/", "storage/", "gateway/", "tests/", "deploy/", ".ci/", ".config/"];
    let mut missing = Vec::new();
    for page in pages()? {
        let text = fs::read_to_string(&page)?;
        let is_path = |word: &&str| {
            let starts = FOLDERS.iter().any(|folder| word.starts_with(folder));
            starts && word.chars().all(|letter| letter.is_ascii_alphanumeric() || "/._-".contains(letter))
        };
        let quoted = text.split('`').skip(1).step_by(2).filter(is_path).map(|word| Path::new(ROOT).join(word));
        let links = text.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
        let links = links.filter(|link| !link.is_empty() && !link.contains(':'));
        let links = links.map(|link| page.with_file_name(link));
        let lost = quoted.chain(links).filter(|path| !path.exists());
        missing.extend(lost.map(|path| format!("{}: {}", page.display(), path.display())));
    }
    ensure!(missing.is_empty(), "the manual names files that do not exist:\n{}", missing.join("\n"));
    Ok(())
}
