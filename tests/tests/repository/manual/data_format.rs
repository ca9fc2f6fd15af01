//! The tables of the state in the page about the data format: each table of the code has a row, with the name that it has there.

use std::{collections::BTreeMap, fmt::Write as _};

use anyhow::{Context, ensure};
use syn::{Expr, ExprLit, Item, Lit};

use super::sources::{Source, Sources};

/// The page with the names of the code.
pub(crate) fn page(sources: &Sources, text: &str) -> anyhow::Result<String> {
    let in_keys = |source: &&Source| {
        source.package == "storage/engine"
            && (source.path.ends_with("src/keys.rs") || source.path.ends_with("src/keys/mod.rs"))
    };
    let source = sources.0.iter().find(in_keys).context("storage/engine/src/keys.rs")?;
    let mut tables = source.file().items.iter().find_map(tables).context("no enum with the bytes of tables")?;
    let (mut page, mut in_state) = (String::new(), false);
    for line in text.lines() {
        if line.starts_with('#') {
            in_state = line == "### Tables";
        }
        match row(line).filter(|_| in_state) {
            Some((byte, rest)) => {
                let name =
                    tables.remove(&byte).with_context(|| format!("data_format.md: there is no table {byte:02x}"))?;
                writeln!(page, "| `{byte:02x}` {name} |{rest}")?;
            }
            None => writeln!(page, "{line}")?,
        }
    }
    ensure!(tables.is_empty(), "data_format.md: write a row for each of {tables:02x?}");
    Ok(page)
}

/// The enum whose variants are the bytes of tables.
fn tables(item: &Item) -> Option<BTreeMap<u8, String>> {
    let Item::Enum(item) = item else { return None };
    let table = |variant: &syn::Variant| match &variant.discriminant {
        Some((_, Expr::Lit(ExprLit { lit: Lit::Int(byte), .. }))) => {
            Some((byte.base10_parse().ok()?, variant.ident.to_string()))
        }
        _ => None,
    };
    item.variants.iter().map(table).collect()
}

/// The byte of a row such as "| `4a` Email | ... |", and what follows its first cell.
fn row(line: &str) -> Option<(u8, &str)> {
    let (byte, rest) = line.strip_prefix("| `")?.split_once("` ")?;
    Some((u8::from_str_radix(byte, 16).ok()?, rest.split_once(" |")?.1))
}
