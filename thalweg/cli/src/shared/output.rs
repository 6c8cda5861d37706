//! Tables for people, JSON and YAML for programs. Verbs write only through this module, which escapes for a terminal.

use std::io::{self, BufWriter, IsTerminal, StdoutLock, Write};

use clap::{Args, ValueEnum};
use serde::Serialize;
use serde_json::Value;
use thalweg_admin::Notes;
use thalweg_admin::failure::Failure;
use thalweg_common::redact::messages::presentable;
use thalweg_common::terminal::Escaping;
use thalweg_common::text::{printable, printable_lines};

use super::suggest;

/// Options of every verb that shows a list.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Output {
    /// Output format
    #[arg(long, value_enum, ignore_case = true, default_value_t = Format::Table)]
    pub format: Format,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// A table
    #[value(alias = "text")]
    Table,
    /// More columns
    Wide,
    /// JSON on one line
    Json,
    /// YAML
    Yaml,
}

impl Format {
    /// Whether the output is a value rather than a table.
    pub(crate) fn is_data(self) -> bool {
        matches!(self, Format::Json | Format::Yaml)
    }

    /// Whether all columns are wanted.
    pub(crate) fn is_wide(self) -> bool {
        self == Format::Wide
    }
}

/// Rows of text in aligned columns.
#[derive(Debug)]
pub(crate) struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    pub(crate) fn new(headings: &[&str]) -> Table {
        Table { rows: vec![headings.iter().map(|heading| printable(heading)).collect()] }
    }

    pub(crate) fn row(&mut self, cells: Vec<String>) {
        self.rows.push(cells.iter().map(|cell| printable(cell)).collect());
    }

    /// The rows of text, each ending in a newline; two spaces between columns, none at the end of a line.
    pub(crate) fn render(&self) -> String {
        let column_count = self.rows.iter().map(Vec::len).max().unwrap_or(0);
        let width = |column: usize| {
            self.rows.iter().filter_map(|row| row.get(column)).map(|cell| columns(cell)).max().unwrap_or(0)
        };
        let widths: Vec<usize> = (0..column_count).map(width).collect();
        let mut text = String::new();
        for row in &self.rows {
            let line: Vec<String> = row
                .iter()
                .zip(&widths)
                .map(|(cell, width)| cell.clone() + &" ".repeat(width - columns(cell)))
                .collect();
            text.push_str(line.join("  ").trim_end());
            text.push('\n');
        }
        text
    }

    pub(crate) fn print(&self) -> Result<(), Failure> {
        Ok(stdout().write_all(self.render().as_bytes())?)
    }
}

/// The width on a terminal.
fn columns(text: &str) -> usize {
    ratatui::text::Span::raw(text).width()
}

/// Prints a report as JSON or YAML. The conversion to a [`Value`] sorts its keys.
pub(crate) fn print_report(format: Format, report: &impl Serialize) -> Result<(), Failure> {
    print_value(format, &serde_json::to_value(report)?)
}

/// As [`print_report`], for an array.
pub(crate) fn print_reports(format: Format, reports: impl Iterator<Item = impl Serialize>) -> Result<(), Failure> {
    print_report(format, &reports.collect::<Vec<_>>())
}

/// A value: JSON on one line, or YAML.
pub(crate) fn print_value(format: Format, value: &Value) -> Result<(), Failure> {
    let mut out = stdout();
    if format == Format::Yaml {
        return Ok(out.write_all(yaml(value)?.as_bytes())?);
    }
    serde_json::to_writer(&mut out, value)?;
    Ok(out.write_all(b"\n")?)
}

pub(crate) fn yaml(value: &Value) -> Result<String, Failure> {
    let options = serde_saphyr::ser_options! { compact_list_indent: false, prefer_block_scalars: false };
    serde_saphyr::to_string_with_options(value, options).map_err(|error| Failure::failed(error.to_string()))
}

/// A line of data.
pub(crate) fn print_line(line: &str) -> Result<(), Failure> {
    Ok(writeln!(stdout(), "{}", printable_lines(line))?)
}

/// For data that a pipe must get byte for byte.
pub(crate) fn stdout() -> Escaping<StdoutLock<'static>> {
    Escaping::of(io::stdout().lock())
}

/// As [`stdout`], for many lines. The caller must flush it.
pub(crate) fn buffered_stdout() -> impl Write {
    Escaping::buffered(BufWriter::with_capacity(64 << 10, io::stdout().lock()), io::stdout().is_terminal())
}

/// Replaces the current line of stderr, which must be a terminal. An empty `line` erases it.
pub(crate) fn redraw(line: &str) {
    // Progress is optional, so a closed stderr is no error.
    let _ = io::stderr().write_all(format!("\r{}\x1b[K", printable(line)).as_bytes());
}

/// A line for people, on stderr, without the secrets that it may quote.
pub(crate) fn note(line: &str) {
    thalweg_node::process::stdio::pass_on(&printable_lines(&presentable(&suggest::complete(line))));
}

/// Runs an operation and prints its notes, whether or not it succeeds.
pub(crate) async fn with_notes<T>(operation: impl AsyncFnOnce(&mut Notes) -> T) -> T {
    let mut notes = Notes::new();
    let result = operation(&mut notes).await;
    notes.iter().for_each(|line| note(line));
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_escaped_and_measured_in_terminal_columns() {
        let mut table = Table::new(&["a\nb", "N"]);
        table.row(vec!["日本".into(), "\x1b".into()]);
        assert_eq!(table.render(), "a\\nb  N\n日本  \\u{1b}\n");
    }

    #[test]
    fn yaml_quotes_text_that_a_parser_would_take_for_another_type() {
        for text in [
            "no",
            "On",
            "~",
            "null",
            "007",
            "1_000",
            "1:30",
            "0x1f",
            "1e3",
            "2026-01-31",
            "<<",
            "=",
            "a: b",
            "\x7f",
            "",
        ] {
            let printed = yaml(&serde_json::json!([text])).unwrap();
            assert!(printed[2..].starts_with(['"', '\'']) && !printed.contains('\x7f'), "{printed}");
        }
    }

    #[test]
    fn columns_are_aligned_and_lines_end_without_spaces() {
        let mut table = Table::new(&["NAME", "N"]);
        table.row(vec!["a-long-name".into(), "1".into()]);
        table.row(vec!["b".into(), String::new()]);
        assert_eq!(table.render(), "NAME         N\na-long-name  1\nb\n");
    }
}
