//! The source files of all crates, and what the reference pages read from them: doc comments and attributes.
//!
//! Parsing all files takes many seconds, so a file is parsed only once its text has the word that is looked for.

use std::{
    cell::OnceCell,
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use anyhow::Context;
use syn::{Attribute, Expr, ExprLit, Item, Lit, Meta, Token, punctuated::Punctuated};

use super::ROOT;

/// One source file.
pub(crate) struct Source {
    /// The folder of its crate, such as `gateway/smtp`.
    pub(crate) package: String,
    /// The file's path.
    pub(crate) path: PathBuf,
    /// Its text.
    pub(crate) text: String,
    parsed: OnceCell<syn::File>,
    defined: OnceCell<BTreeSet<String>>,
}

impl Source {
    /// Its items.
    pub(crate) fn file(&self) -> &syn::File {
        let parse = || syn::parse_file(&self.text).unwrap_or_else(|error| panic!("{}: {error}", self.path.display()));
        self.parsed.get_or_init(parse)
    }

    /// Whether it is the module with this name: `NAME.rs` or `NAME/mod.rs`.
    pub(crate) fn is_module(&self, name: &str) -> bool {
        self.path.ends_with(format!("{name}.rs")) || self.path.ends_with(format!("{name}/mod.rs"))
    }

    /// Whether its text has a definition such as `struct NAME`; false only if it defines no such item.
    pub(crate) fn may_define(&self, name: &str) -> bool {
        self.defined.get_or_init(|| defined_names(&self.text)).contains(name)
    }
}

/// The source files of all crates, without their integration tests.
pub(crate) struct Sources(pub(crate) Vec<Source>);

impl Sources {
    pub(crate) fn read() -> anyhow::Result<Self> {
        let manifest: toml::Table = fs::read_to_string(format!("{ROOT}/Cargo.toml"))?.parse()?;
        let members = manifest["workspace"]["members"].as_array().context("workspace.members")?;
        let mut sources = Vec::new();
        for package in
            members.iter().filter_map(toml::Value::as_str).filter(|package| !Path::new(package).starts_with("tests"))
        {
            read_folder(package, &Path::new(ROOT).join(package).join("src"), &mut sources)?;
        }
        Ok(Self(sources))
    }

    /// The items with this name that `choose` accepts: from the same file, else from the same crate, else from any crate.
    pub(crate) fn find<'s, T>(
        &'s self,
        from: &Source,
        name: &str,
        choose: impl Fn(&'s Item) -> Option<T>,
    ) -> Option<(&'s Source, T)> {
        let in_file = |source: &&Source| source.path == from.path;
        let in_package = |source: &&Source| source.package == from.package;
        let item = |source: &'s Source| Some((source, source.file().items.iter().find_map(&choose)?));
        let of = |keep: &dyn Fn(&&Source) -> bool| {
            self.0.iter().filter(|source| keep(source) && source.may_define(name)).find_map(item)
        };
        of(&in_file).or_else(|| of(&in_package)).or_else(|| of(&|_| true))
    }
}

/// The words that follow `struct`, `enum`, `fn` or `const` in lines without indentation, where rustfmt puts a file's items.
fn defined_names(text: &str) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for line in text.lines().filter(|line| !line.starts_with([' ', '/'])) {
        let words: Vec<_> = line.split(|character: char| !character.is_alphanumeric() && character != '_').collect();
        let definitions = words.windows(2).filter(|pair| matches!(pair[0], "struct" | "enum" | "fn" | "const"));
        names.extend(definitions.map(|pair| pair[1].to_owned()));
    }
    names
}

fn read_folder(package: &str, folder: &Path, sources: &mut Vec<Source>) -> anyhow::Result<()> {
    let entries = fs::read_dir(folder).with_context(|| folder.display().to_string())?;
    let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<anyhow::Result<Vec<_>>>()?;
    paths.sort();
    for path in paths {
        if path.is_dir() {
            read_folder(package, &path, sources)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
            sources.push(Source {
                package: package.to_owned(),
                path,
                text,
                parsed: OnceCell::new(),
                defined: OnceCell::new(),
            });
        }
    }
    Ok(())
}

/// The lines of a doc comment.
pub(crate) fn doc_lines(attributes: &[Attribute]) -> Vec<String> {
    let line = |attribute: &Attribute| match &attribute.meta {
        Meta::NameValue(pair) if pair.path.is_ident("doc") => string(&pair.value),
        _ => None,
    };
    attributes.iter().filter_map(line).map(|line| line.trim().to_owned()).collect()
}

/// A doc comment as one line of a table.
pub(crate) fn doc(attributes: &[Attribute]) -> String {
    cell(&doc_lines(attributes).join(" "))
}

/// The value of an attribute such as `#[serde(rename = "name")]`; an empty text for `#[serde(default)]`.
pub(crate) fn serde(attributes: &[Attribute], name: &str) -> Option<String> {
    let lists = attributes.iter().filter(|attribute| attribute.path().is_ident("serde"));
    let parsed = lists.filter_map(|list| list.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated).ok());
    parsed.flatten().find(|meta| meta.path().is_ident(name)).map(|meta| match meta {
        Meta::NameValue(pair) => string(&pair.value).unwrap_or_default(),
        _ => String::new(),
    })
}

/// The text of a string literal.
pub(crate) fn string(value: &Expr) -> Option<String> {
    match value {
        Expr::Lit(ExprLit { lit: Lit::Str(text), .. }) => Some(text.value()),
        _ => None,
    }
}

/// A text that can stand in a table of the manual: links to Rust items become their names.
pub(crate) fn cell(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ").replace("[`", "`").replace("`]", "`").replace('|', "\\|")
}
