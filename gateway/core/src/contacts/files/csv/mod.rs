//! CSV files of Outlook, Thunderbird, Google, PowerShell and spreadsheets.

mod columns;
mod export;
mod records;
mod titles;

pub use self::export::{write, write_cards};
use self::{
    columns::Columns,
    records::{Record, Records},
};
use super::{
    Builder, FileError,
    dates::{Evidence, Order},
    draft::Draft,
    mailboxes::Mailboxes,
    quoted,
};

/// The header is one of the first lines that are not blank, and has at most this size.
const HEADER_LINES_MAX: usize = 30;
const HEADER_BYTES_MAX: usize = 32 * 1024;
const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];

/// Whether a spreadsheet would take a value for a formula, or [`unwrap_cell`] would change it.
fn is_formula(value: &str) -> bool {
    value.trim_start_matches('\'').starts_with(['=', '+', '-', '@', '\t', '\r'])
}

/// Removes what keeps a spreadsheet from computing a cell: an apostrophe, or `="..."`.
fn unwrap_cell(cell: &mut String) {
    if cell.starts_with('\'') && is_formula(cell) {
        cell.remove(0);
    } else if let Some(text) = cell.strip_prefix("=\"").and_then(|rest| rest.strip_suffix('"'))
        && !text.contains('"')
    {
        *cell = text.to_owned();
    }
}

/// A line with the rest of the file from its start.
#[derive(Clone, Copy)]
struct Start<'a> {
    number: usize,
    line: &'a str,
    rest: &'a str,
}

fn starts(text: &str) -> impl Iterator<Item = Start<'_>> {
    let all = (1..).zip(text.split_inclusive('\n')).scan(text, |rest, (number, line)| {
        let start = Start { number, line: line.trim(), rest };
        *rest = &start.rest[line.len()..];
        Some(start)
    });
    all.filter(|start| start.line.contains(char::is_alphanumeric))
}

/// Excel reads and writes a line such as `sep=;` before the header.
fn named_separator(start: Start<'_>) -> Option<char> {
    let (name, value) = start.rest.trim_start_matches([' ', '"']).split_at_checked(4)?;
    value.chars().next().filter(|separator| name.eq_ignore_ascii_case("sep=") && !"\n\"".contains(*separator))
}

/// Whether a line is for programs. PowerShell names the class of the rows in `#TYPE`.
fn is_directive(start: Start<'_>) -> bool {
    named_separator(start).is_some() || start.line.trim_start_matches('"').starts_with("#TYPE ")
}

/// The line and the separator that give the most known titles.
fn find_header(text: &str) -> Option<(Start<'_>, char)> {
    let first = || starts(text).take(HEADER_LINES_MAX);
    let separators = first().take(3).find_map(named_separator).map_or(SEPARATORS.to_vec(), |named| vec![named]);
    let mut best = None;
    let mut best_score = 0;
    for start in first().filter(|start| !is_directive(*start)) {
        // A separator that the line lacks gives one cell, like any other such separator.
        for separator in separators.iter().filter(|one| **one == separators[0] || start.line.contains(**one)) {
            let rest = &start.rest[..start.rest.floor_char_boundary(HEADER_BYTES_MAX)];
            let record = Records::new(rest, start.number, *separator).next().and_then(Result::ok);
            // A whole line of titles is not one title.
            let titles =
                record.map(|record| record.cells).filter(|cells| cells.len() > 1 || !start.line.contains(SEPARATORS));
            let score = titles.map_or(0, |titles| Columns::score(&titles));
            if score > best_score {
                best_score = score;
                best = Some((start, *separator));
            }
        }
    }
    best
}

pub(super) fn read(text: &str, builder: &mut Builder) -> Result<(), FileError> {
    let Some((header, separator)) = find_header(text) else { return read_without_header(text, builder) };
    for start in starts(text).take_while(|start| start.number < header.number).filter(|start| !is_directive(*start)) {
        let what = format!("{} is above the header in line {}", quoted(start.line), header.number);
        if start.line.contains('@') {
            builder.lose(start.number, &what);
        } else {
            builder.note(start.number, format!("{what}, and is skipped"));
        }
    }
    let mut records = Records::new(header.rest, header.number, separator);
    let titles = records.next().transpose()?.map(|record| record.cells).unwrap_or_default();
    let columns = Columns::new(&titles);
    if columns.is_address_list() {
        return read_addresses(starts(text).filter(|start| start.number > header.number), builder);
    }
    let order = date_order(records.clone(), &columns, builder)?;
    for record in records {
        let Record { line, mut cells } = record?;
        // Joined files repeat the header.
        if cells.iter().all(|cell| cell.trim().is_empty()) || cells == titles {
            continue;
        }
        if cells.iter().skip(columns.len()).any(|cell| !cell.trim().is_empty()) {
            return Err(FileError(format!(
                "line {line} has values after the last column {}: put quotes around values that contain the separator",
                quoted(titles.last().map_or("", String::as_str))
            )));
        }
        cells.iter_mut().for_each(unwrap_cell);
        let mut draft = Draft::new(order);
        builder.note_unknown(line, "columns", &columns.unknown(&cells));
        columns.fill(&cells, &mut draft).into_iter().for_each(|remark| builder.note(line, remark));
        builder.add_row(line, draft)?;
    }
    Ok(())
}

/// One date such as `25/04/1980` decides for all. Without one, the language of the header does.
fn date_order(records: Records<'_>, columns: &Columns, builder: &mut Builder) -> Result<Order, FileError> {
    let mut evidence = Evidence::default();
    if columns.has_dates() {
        for record in records {
            let record = record?;
            columns.dates(&record.cells).for_each(|date| evidence.add(record.line, date));
        }
    }
    if let Some(order) = evidence.order() {
        return Ok(order);
    }
    let order = if columns.suggests_day_first() { Order::DayFirst } else { Order::MonthFirst };
    if let Some((line, date)) = evidence.ambiguous {
        let first = if order == Order::DayFirst { "day" } else { "month" };
        let remedy = "if that is wrong, write them as 1980-04-12";
        builder.note(line, format!("dates such as {} are guessed to begin with the {first}; {remedy}", quoted(&date)));
    }
    Ok(order)
}

/// A list of addresses, as it is copied from a message, needs no header.
fn read_without_header(text: &str, builder: &mut Builder) -> Result<(), FileError> {
    let lines = || starts(text).filter(|start| !is_directive(*start));
    let first = lines().next().ok_or_else(|| FileError("the file is empty".to_owned()))?;
    if Mailboxes::read(first.line).is_complete() {
        return read_addresses(lines(), builder);
    }
    let separator =
        SEPARATORS.into_iter().max_by_key(|separator| first.line.matches(*separator).count()).unwrap_or(',');
    let titles = Records::new(first.rest, first.number, separator).next().transpose()?.map(|record| record.cells);
    let some: Vec<_> = titles.iter().flatten().take(8).map(|title| quoted(title)).collect();
    Err(FileError(format!(
        "none of the columns {} is known as a name or an address: name them \"Display Name\" and \"E-mail Address\" in the first line",
        some.join(", ")
    )))
}

/// Each address is a contact.
fn read_addresses<'a>(lines: impl Iterator<Item = Start<'a>>, builder: &mut Builder) -> Result<(), FileError> {
    for start in lines {
        // A spreadsheet puts the whole line in quotes.
        let record = Records::new(start.line, start.number, '\0').next().transpose()?;
        let cell = record.map(|record| record.cells.concat()).unwrap_or_default();
        let Mailboxes { found, rest } = Mailboxes::read(&cell);
        for text in rest {
            builder.check_limits(start.number)?;
            builder.lose(start.number, &format!("{} is not a mail address", quoted(&text)));
        }
        for mailbox in found {
            let mut draft = Draft::default();
            draft.add_mailboxes(Mailboxes { found: vec![mailbox], rest: Vec::new() }, "").map_err(FileError)?;
            builder.add_row(start.number, draft)?;
        }
    }
    Ok(())
}
