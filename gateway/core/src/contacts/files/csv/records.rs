//! Splits CSV into records (RFC 4180). The `csv` crate takes the rest of a file for the value of an unclosed quote.

use crate::contacts::files::FileError;

/// Columns of a file.
pub(super) const COLUMNS_MAX: usize = 500;

/// A row.
pub(super) struct Record {
    /// The line in which it begins.
    pub(super) line: usize,
    /// Without the empty ones after [`COLUMNS_MAX`].
    pub(super) cells: Vec<String>,
}

/// The records of a text with line feeds as line ends.
#[derive(Clone)]
pub(super) struct Records<'a> {
    rest: &'a str,
    line: usize,
    separator: char,
}

impl<'a> Records<'a> {
    /// The text begins in this line of its file.
    pub(super) const fn new(text: &'a str, line: usize, separator: char) -> Self {
        Self { rest: text, line, separator }
    }

    fn record(&mut self) -> Result<Record, FileError> {
        let mut record = Record { line: self.line, cells: Vec::new() };
        loop {
            let cell = self.cell()?;
            if record.cells.len() < COLUMNS_MAX {
                record.cells.push(cell);
            } else if !cell.trim().is_empty() {
                return Err(FileError(format!("line {} has more than {COLUMNS_MAX} columns", record.line)));
            }
            let Some(rest) = self.rest.strip_prefix(self.separator) else {
                self.rest = self.rest.strip_prefix('\n').unwrap_or(self.rest);
                self.line += 1;
                return Ok(record);
            };
            self.rest = rest;
        }
    }

    /// Reads up to the separator or line end after a cell.
    fn cell(&mut self) -> Result<String, FileError> {
        let Some(inside) = self.rest.trim_start_matches(' ').strip_prefix('"') else {
            return Ok(self.take_unquoted().to_owned());
        };
        let line = self.line;
        let unclosed =
            || FileError(format!("line {line}: a quote is not closed; write a quote within a value as \"\""));
        let end = closing_quote(inside).ok_or_else(unclosed)?;
        let value = &inside[..end];
        self.rest = &inside[end + 1..];
        let after = self.take_unquoted();
        if after.trim().is_empty() {
            self.line += value.matches('\n').count();
            Ok(value.replace("\"\"", "\""))
        } else if value.contains('\n') || after.matches('"').count() % 2 == 1 {
            // This quote opens a later value.
            Err(unclosed())
        } else {
            // Such as `"Brandt, Ida" <ida@example.org>`.
            Ok(format!("\"{value}\"{after}"))
        }
    }

    fn take_unquoted(&mut self) -> &'a str {
        let (text, rest) = self.rest.split_at(self.rest.find([self.separator, '\n']).unwrap_or(self.rest.len()));
        self.rest = rest;
        text
    }
}

impl Iterator for Records<'_> {
    type Item = Result<Record, FileError>;

    fn next(&mut self) -> Option<Self::Item> {
        (!self.rest.is_empty()).then(|| self.record().inspect_err(|_| self.rest = ""))
    }
}

fn closing_quote(text: &str) -> Option<usize> {
    let mut at = 0;
    loop {
        at += text[at..].find('"')?;
        if !text[at + 1..].starts_with('"') {
            return Some(at);
        }
        at += 2;
    }
}
