//! Output and input of commands: lines, tables, times, arguments and passwords. Control characters in names and remote
//! texts are escaped.

use std::{
    ffi::OsString,
    io::{BufRead, IsTerminal},
};

use anyhow::{Context, bail};
use comfy_table::{Table, presets::NOTHING};
use securanet_gateway::mail::visible::{self, visible};
use serde_json::{Value, json};

/// Prints one line with control characters escaped.
macro_rules! say {
    ($($argument:tt)*) => {
        println!("{}", ::securanet_gateway::mail::visible::visible(&format!($($argument)*)))
    };
}
pub(crate) use say;

/// The command line arguments, with escapes as listings print them (`\u{301}`) decoded: names that cannot be typed can be
/// copied from a listing.
pub(crate) fn arguments() -> impl Iterator<Item = OsString> {
    std::env::args_os()
        .map(|argument| argument.to_str().map(|text| visible::read(text).into_owned().into()).unwrap_or(argument))
}

/// A JSON value as printable text in one line.
pub(crate) fn text(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => visible(text).into_owned(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(", "),
        other => other.to_string(),
    }
}

/// A time in the local time zone; `-` for none.
pub(crate) fn time(unix_millis: Option<u64>) -> String {
    let millis = unix_millis.and_then(|millis| i64::try_from(millis).ok());
    let stamp = millis.and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok());
    stamp.map_or_else(
        || "-".to_owned(),
        |stamp| stamp.to_zoned(jiff::tz::TimeZone::system()).strftime("%Y-%m-%d %H:%M:%S").to_string(),
    )
}

/// The items of a JSON array; none for another value.
pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Replaces times in milliseconds by readable ones.
pub(crate) fn format_times(rows: &mut [Value], fields: &[&str]) {
    for row in rows {
        for field in fields {
            row[*field] = json!(time(row[*field].as_u64()));
        }
    }
}

/// Rows as a table: a title and the path of a field (`quota.bytes_max`) for each column. Each item of a field whose path ends
/// with `[]` has a line of its own.
pub(crate) fn table(columns: &[(&str, &str)], rows: &[Value]) -> Table {
    let mut table = Table::new();
    table.load_style(NOTHING).set_header(columns.iter().map(|(title, _)| *title));
    for row in rows {
        let field = |path: &str| path.split('.').fold(row, |value, key| &value[key]);
        let cell = |path: &str| match path.strip_suffix("[]") {
            Some(path) => field(path).as_array().into_iter().flatten().map(text).collect::<Vec<_>>().join("\n"),
            None => text(field(path)),
        };
        table.add_row(columns.iter().map(|(_, path)| cell(path)));
    }
    table
}

/// Prints rows as a [`table`].
pub(crate) fn print_table(columns: &[(&str, &str)], rows: &[Value]) {
    println!("{}", table(columns, rows));
}

/// Prints a response of the admin API for scripts.
pub(crate) fn print_json(value: &Value) {
    println!("{value:#}");
}

/// Prints the rows of a listing as a JSON array with all their fields, or as a [`table`].
pub(crate) fn print_rows(columns: &[(&str, &str)], rows: Vec<Value>, as_json: bool) {
    if as_json { print_json(&Value::Array(rows)) } else { print_table(columns, &rows) }
}

/// Asks a question on standard error. Only `y` and `yes` agree; the end of the input does not.
pub(crate) fn confirm(question: &str) -> anyhow::Result<bool> {
    eprint!("{} [y/N] ", visible(question));
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer)?;
    Ok(["y", "yes"].iter().any(|word| answer.trim().eq_ignore_ascii_case(word)))
}

/// Reads a password: from the terminal twice, or one line from standard input.
pub(crate) fn read_password() -> anyhow::Result<String> {
    let stdin = std::io::stdin();
    if !stdin.is_terminal() {
        let mut line = String::new();
        stdin.lock().read_line(&mut line).context("no password on standard input")?;
        return Ok(line.trim_end_matches(['\r', '\n']).to_owned());
    }
    let password = rpassword::prompt_password("password: ")?;
    if rpassword::prompt_password("again:    ")? != password {
        bail!("the passwords differ; nothing was changed");
    }
    Ok(password)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_in_table_cells_are_escaped() {
        let rows = [json!({ "address": "ann\u{202e}\nbob@example.org", "set": ["a=1", "b\u{1b}=2"] })];
        let shown = table(&[("address", "address"), ("set", "set[]")], &rows).to_string();
        let lines: Vec<&str> = shown.lines().map(str::trim).collect();
        assert_eq!(lines.len(), 3, "{shown}");
        assert!(lines[1].starts_with("ann\\u{202e}\\nbob@example.org ") && lines[1].ends_with("a=1"), "{shown}");
        assert_eq!(lines[2], "b\\u{1b}=2");
    }
}
