//! The tables of `node.toml`, from the types that the node reads the file into.
//!
//! They begin at the node's `Config` and follow the types of its fields. A type that refuses unknown keys is a table of the
//! file; the doc comments of its fields are the meaning of its keys.

use std::fmt::Write as _;

use anyhow::{Context, ensure};
use syn::{Field, GenericArgument, Item, ItemEnum, ItemStruct, PathArguments, Type, ext::IdentExt};

use super::{
    default::{Defaults, Value},
    sources::{Source, Sources, doc, serde},
};

/// The tables. A key that the page itself lists with its whole path has a default that depends on others.
pub(crate) fn tables(sources: &Sources, page: &str) -> anyhow::Result<String> {
    let in_config = |source: &&Source| {
        source.package == "node" && source.path.iter().any(|part| part == "config" || part == "config.rs")
    };
    let mut files = sources.0.iter().filter(in_config).filter(|source| source.may_define("Config"));
    let found =
        files.find_map(|source| Some((source, source.file().items.iter().find_map(|item| settings(item, "Config"))?)));
    let (source, root) = found.context("the module config of the node has no struct Config")?;
    let mut pages = Tables { sources, page, text: String::new() };
    pages.table(source, root, "", false, "Keys at the top of the file, before the first `[table]`.")?;
    ensure!(pages.text.contains("## `[store]`"), "the tables of the file are not found any more");
    Ok(pages.text)
}

struct Tables<'s> {
    sources: &'s Sources,
    page: &'s str,
    text: String,
}

impl<'s> Tables<'s> {
    /// Writes a table of the file, then those below it.
    fn table(
        &mut self,
        source: &'s Source,
        table: &'s ItemStruct,
        path: &str,
        is_list: bool,
        about: &str,
    ) -> anyhow::Result<()> {
        let heading = match (path, is_list) {
            ("", _) => "Top level".to_owned(),
            (path, true) => format!("`[[{path}]]`"),
            (path, false) => format!("`[{path}]`"),
        };
        let defaults = Defaults { sources: self.sources, source };
        let of_type = defaults.of_fields(&table.ident.to_string());
        let is_optional = serde(&table.attrs, "default").is_some();
        let (mut rows, mut below) = (String::new(), Vec::new());
        let is_key = |field: &&Field| serde(&field.attrs, "skip").is_none();
        for field in table.fields.iter().filter(is_key) {
            let name = field.ident.as_ref().context("a field without a name")?.unraw().to_string();
            let key = serde(&field.attrs, "rename").unwrap_or_else(|| name.clone());
            let shape = Shape::of(&field.ty);
            if let Some((source, inner)) = self.sources.find(source, &shape.name, |item| settings(item, &shape.name)) {
                let path = if path.is_empty() { key } else { format!("{path}.{key}") };
                below.push((source, inner, path, shape.is_list, doc(&field.attrs)));
                continue;
            }
            let (meaning, said) = split_default(&doc(&field.attrs));
            let default = match serde(&field.attrs, "default") {
                Some(function) if !function.is_empty() => defaults.of_function(&function),
                None if is_optional => of_type.get(&name).cloned().flatten(),
                _ => None,
            };
            let default = default.or_else(|| self.default_of_type(source, field, &shape, is_optional));
            let is_required = serde(&field.attrs, "default").is_none() && !is_optional;
            let default = match (default, said) {
                _ if self.page.contains(&format!("| `{path}.{key}` |")) => "see above".to_owned(),
                // A number in the code is surer than one in a comment; words may name another key.
                (Some(number @ Value::Number(_)), _) => number.to_string(),
                (Some(Value::Text(text)), Some(said)) if text == said => format!("`{text}`"),
                (_, Some(said)) => said,
                (Some(value), None) => value.to_string(),
                (None, None) if is_required => "required".to_owned(),
                (None, None) => anyhow::bail!("{path}.{key}: say its default in its doc comment: `Default: ...`"),
            };
            let values = self.values(source, &shape);
            let kind = shape.describe(&key, values.is_some());
            let meaning = [meaning, values.unwrap_or_default()].join(" ");
            writeln!(rows, "| `{key}` | {kind} | {default} | {} |", meaning.trim())?;
        }
        // Its first sentence says the same as the comment of the field.
        let of_type = doc(&table.attrs);
        let more = if path.is_empty() { "" } else { of_type.split_once(". ").map_or("", |(_, more)| more) };
        let about = format!("{about} {more}");
        write!(self.text, "\n## {heading}\n\n{}\n", about.trim())?;
        if !rows.is_empty() {
            write!(self.text, "\n| key | type | default | meaning |\n|---|---|---|---|\n{rows}")?;
        }
        for (source, inner, path, is_list, about) in below {
            self.table(source, inner, &path, is_list, &about)?;
        }
        Ok(())
    }

    /// What a key without a value of its own gets: the default of its type.
    fn default_of_type(&self, source: &Source, field: &Field, shape: &Shape, is_optional: bool) -> Option<Value> {
        if shape.is_optional {
            return Some(Value::Nothing);
        }
        if !is_optional && serde(&field.attrs, "default").is_none() {
            return None;
        }
        match shape.name.as_str() {
            _ if shape.is_list => Some(Value::List(Vec::new())),
            "bool" => Some(Value::Text("false".to_owned())),
            name => {
                let (_, item) = self.sources.find(source, name, |item| words(item, name))?;
                let is_default = |attribute: &syn::Attribute| attribute.path().is_ident("default");
                let default = item.variants.iter().find(|variant| variant.attrs.iter().any(is_default))?;
                Some(Value::Text(default.ident.to_string().to_lowercase()))
            }
        }
    }

    /// The words that a key takes, each with its meaning.
    fn values(&self, source: &Source, shape: &Shape) -> Option<String> {
        let (_, item) = self.sources.find(source, &shape.name, |item| words(item, &shape.name))?;
        let word = |variant: &syn::Variant| {
            let meaning = doc(&variant.attrs);
            format!("`{}`: {}", variant.ident.to_string().to_lowercase(), meaning.trim_end_matches('.'))
        };
        Some(item.variants.iter().map(word).collect::<Vec<_>>().join("; ") + ".")
    }
}

/// A struct that is a table of the file.
fn settings<'s>(item: &'s Item, name: &str) -> Option<&'s ItemStruct> {
    match item {
        Item::Struct(item) if item.ident == name && serde(&item.attrs, "deny_unknown_fields").is_some() => Some(item),
        _ => None,
    }
}

/// An enum that is written as a word.
fn words<'s>(item: &'s Item, name: &str) -> Option<&'s ItemEnum> {
    match item {
        Item::Enum(item) if item.ident == name && serde(&item.attrs, "rename_all").is_some() => Some(item),
        _ => None,
    }
}

/// The type of a field without `Option`, `Vec` and `BTreeMap` around it.
struct Shape {
    name: String,
    is_optional: bool,
    is_list: bool,
    is_map: bool,
}

impl Shape {
    fn of(of: &Type) -> Self {
        let Type::Path(path) = of else { return Self::named("") };
        let Some(last) = path.path.segments.last() else { return Self::named("") };
        let name = last.ident.to_string();
        let inner = match &last.arguments {
            PathArguments::AngleBracketed(arguments) => arguments.args.last(),
            _ => None,
        };
        match (name.as_str(), inner) {
            ("Option", Some(GenericArgument::Type(inner))) => Self { is_optional: true, ..Self::of(inner) },
            ("Vec", Some(GenericArgument::Type(inner))) => Self { is_list: true, ..Self::of(inner) },
            ("BTreeMap", Some(GenericArgument::Type(inner))) => Self { is_list: true, is_map: true, ..Self::of(inner) },
            _ => Self::named(&name),
        }
    }

    fn named(name: &str) -> Self {
        Self { name: name.to_owned(), is_optional: false, is_list: false, is_map: false }
    }

    fn describe(&self, key: &str, is_word: bool) -> String {
        let is_number = matches!(self.name.as_str(), "u16" | "u32" | "u64" | "usize" | "Duration");
        let (one, many) = match self.name.as_str() {
            _ if is_word => ("word", "words"),
            _ if is_number && key.contains("bytes_per_second") => ("bytes per second", "bytes per second"),
            _ if is_number && key.contains("bytes") => ("bytes", "bytes"),
            _ if is_number && key.contains("seconds") => ("seconds", "seconds"),
            _ if is_number => ("integer", "integers"),
            "bool" => ("boolean", "booleans"),
            "PathBuf" => ("path", "paths"),
            "SocketAddr" => ("`address:port`", "`address:port`"),
            "IpAddr" => ("IP address", "IP addresses"),
            "IpNet" => ("network", "networks"),
            "DomainName" => ("host name", "host names"),
            _ => ("string", "strings"),
        };
        match (self.is_map, self.is_list) {
            (true, _) => format!("table of {many}"),
            (_, true) => format!("list of {many}"),
            _ => one.to_owned(),
        }
    }
}

/// Takes the clause with the default (`; default: X.` or `Default X;`) out of a doc comment.
fn split_default(text: &str) -> (String, Option<String>) {
    let clause = ["; default", ". Default", "default", "Default"].iter().find_map(|mark| match text.find(mark) {
        Some(at) if at == 0 || !mark.starts_with(['d', 'D']) => Some((at, at + mark.len())),
        _ => None,
    });
    let Some((begin, after)) = clause else { return (text.to_owned(), None) };
    let rest = text[after..].trim_start_matches([':', ' ']);
    let end = ["; ", ". "].iter().filter_map(|mark| rest.find(mark)).min().unwrap_or(rest.len());
    let (said, rest) = (rest[..end].trim_end_matches('.'), rest[end..].trim_start_matches(['.', ';', ' ']));
    let kept = text[..begin].trim_end_matches('.');
    let dot = if kept.is_empty() { "" } else { ". " };
    let mut letters = rest.chars();
    let first = letters.next().map(|first| first.to_uppercase().to_string()).unwrap_or_default();
    (format!("{kept}{dot}{first}{}", letters.as_str()).trim().to_owned(), Some(said.to_owned()))
}
