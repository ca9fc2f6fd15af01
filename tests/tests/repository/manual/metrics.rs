//! The table of metrics, from the calls that describe and record them.
//!
//! The meaning of a metric is its row in the table at the top of its source file, if that has one (it lists the values of
//! labels), or else its HELP text.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
};

use syn::{Expr, File, ImplItemFn, Item, ItemFn, Macro, Token, parse::ParseStream, visit::Visit};

use super::sources::{Source, Sources, cell, doc_lines, string};

const PREFIX: &str = "securanet_";

#[derive(Default)]
struct Metric {
    kind: String,
    labels: BTreeSet<String>,
    meaning: String,
}

/// The metrics that these files describe or record.
fn read<'s>(sources: impl Iterator<Item = &'s Source>) -> BTreeMap<String, Metric> {
    let has_metrics =
        |source: &&Source| ["counter!", "gauge!", "histogram!", "//! |"].iter().any(|mark| source.text.contains(mark));
    let mut metrics = BTreeMap::new();
    for file in sources.filter(has_metrics).map(Source::file) {
        let mut reader = Reader { names: names(file), metrics: &mut metrics, function: Function::default() };
        reader.visit_file(file);
        for (name, meaning) in documented(file) {
            metrics.entry(name).or_default().meaning = meaning;
        }
    }
    metrics
}

/// The names of the metrics of the crates in these folders.
pub(crate) fn of_packages(sources: &Sources, packages: &[&str]) -> BTreeSet<String> {
    read(sources.0.iter().filter(|source| packages.contains(&source.package.as_str()))).into_keys().collect()
}

pub(crate) fn table(sources: &Sources) -> String {
    let metrics = read(sources.0.iter());
    let mut table = "| metric | type | labels | meaning |\n|---|---|---|---|\n".to_owned();
    for (name, Metric { kind, labels, meaning }) in metrics {
        let labels = labels.iter().map(|label| format!("`{label}`")).collect::<Vec<_>>().join(", ");
        let meaning = if meaning.is_empty() { "(not described)".to_owned() } else { cell(&meaning) };
        // Writing to a string cannot fail.
        let _ = writeln!(table, "| `{name}` | {kind} | {labels} | {meaning} |");
    }
    table
}

/// The constants of a file that hold the name of a metric.
fn names(file: &File) -> BTreeMap<String, String> {
    let name = |item: &Item| match item {
        Item::Const(item) => Some((item.ident.to_string(), string(&item.expr)?)),
        _ => None,
    };
    file.items.iter().filter_map(name).filter(|(_, name)| name.starts_with(PREFIX)).collect()
}

/// Rows such as "| `securanet_x` | counter | meaning |" at the top of a file.
fn documented(file: &File) -> Vec<(String, String)> {
    let row = |line: &String| {
        let mut cells = line.trim_matches('|').split(" | ").map(str::trim);
        let name = cells.next()?.trim_matches('`').to_owned();
        Some((name, cells.nth(1)?.to_owned()))
    };
    doc_lines(&file.attrs).iter().filter_map(row).filter(|(name, _)| name.starts_with(PREFIX)).collect()
}

/// One function: constants that it names, and labels of metrics whose name is in a variable.
#[derive(Default)]
struct Function {
    named: BTreeSet<String>,
    labels: BTreeSet<String>,
}

struct Reader<'r> {
    names: BTreeMap<String, String>,
    metrics: &'r mut BTreeMap<String, Metric>,
    function: Function,
}

impl Reader<'_> {
    /// `counter!(name, ..)` in a closure or loop records the constants that the function names elsewhere.
    fn end_function(&mut self) {
        let Function { named, labels } = std::mem::take(&mut self.function);
        for name in if labels.is_empty() { BTreeSet::new() } else { named } {
            self.metrics.entry(name).or_default().labels.extend(labels.iter().cloned());
        }
    }
}

impl<'ast> Visit<'ast> for Reader<'_> {
    fn visit_item_fn(&mut self, function: &'ast ItemFn) {
        syn::visit::visit_item_fn(self, function);
        self.end_function();
    }

    fn visit_impl_item_fn(&mut self, function: &'ast ImplItemFn) {
        syn::visit::visit_impl_item_fn(self, function);
        self.end_function();
    }

    fn visit_path(&mut self, path: &'ast syn::Path) {
        let name = path.get_ident().and_then(|ident| self.names.get(&ident.to_string()));
        self.function.named.extend(name.cloned());
    }

    fn visit_macro(&mut self, call: &'ast Macro) {
        let Some(called) = call.path.segments.last().map(|segment| segment.ident.to_string()) else { return };
        let kind = called.trim_start_matches("describe_");
        if !["counter", "gauge", "histogram"].contains(&kind) {
            return;
        }
        let Ok(arguments) = call.parse_body_with(arguments) else { return };
        let name = match arguments.first() {
            Some((Expr::Path(path), _)) => {
                path.path.get_ident().and_then(|ident| self.names.get(&ident.to_string())).cloned()
            }
            Some((first, _)) => string(first).filter(|name| name.starts_with(PREFIX)),
            None => None,
        };
        let labels = arguments.iter().filter(|(_, is_label)| *is_label).filter_map(|(label, _)| string(label));
        let Some(name) = name else {
            self.function.labels.extend(labels);
            return;
        };
        let metric = self.metrics.entry(name).or_default();
        kind.clone_into(&mut metric.kind);
        metric.labels.extend(labels);
        if called != kind
            && let Some((help, _)) = arguments.last()
            && metric.meaning.is_empty()
        {
            metric.meaning = string(help).unwrap_or_default();
        }
    }
}

/// The arguments of a call, and whether each is a label: `name, "label" => value`.
fn arguments(input: ParseStream<'_>) -> syn::Result<Vec<(Expr, bool)>> {
    let mut arguments = Vec::new();
    while !input.is_empty() {
        let argument: Expr = input.parse()?;
        let is_label = input.peek(Token![=>]);
        if is_label {
            input.parse::<Token![=>]>()?;
            input.parse::<Expr>()?;
        }
        arguments.push((argument, is_label));
        if !input.is_empty() {
            input.parse::<Token![,]>()?;
        }
    }
    Ok(arguments)
}
