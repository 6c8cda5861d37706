//! The results of an experiment, which are printed as they come; progress goes to standard error.

use std::io::Write;

use crate::aims::{Aim, Judged};

/// What one experiment measured.
#[derive(Debug, Default)]
pub(crate) struct Report {
    pub sections: Vec<Section>,
    /// For the terminal only.
    pub judged: Judged,
    /// Rows that failed while the other rows were measured.
    pub failed_rows: Vec<String>,
}

/// Markdown below one title.
#[derive(Debug)]
pub(crate) struct Section {
    /// The name in the document's marks.
    pub id: &'static str,
    pub text: String,
    /// The path from the page, and the SVG.
    pub pictures: Vec<(&'static str, String)>,
}

impl Report {
    pub(crate) fn section(&mut self, id: &'static str, title: &str) {
        self.sections.push(Section { id, text: String::new(), pictures: Vec::new() });
        self.paragraph(&format!("## {title}"));
    }

    pub(crate) fn paragraph(&mut self, text: &str) {
        self.line(&format!("{text}\n"));
    }

    pub(crate) fn table(&mut self, table: &Table) {
        self.line(&table.to_string());
    }

    pub(crate) fn picture(&mut self, description: &str, path: &'static str, svg: String) {
        self.paragraph(&format!("![{description}]({path})"));
        if let Some(section) = self.sections.last_mut() {
            section.pictures.push((path, svg));
        }
    }

    pub(crate) fn judge(&mut self, aim: &'static Aim, what: &str, value: f64) {
        self.judged.add(aim, what, value);
    }

    /// The figures of a row, or none after its error is noted.
    pub(crate) fn keep_going<T>(&mut self, row: &str, figures: anyhow::Result<T>) -> Option<T> {
        figures
            .inspect_err(|error| {
                progress(&format!("the row {row} failed: {error:?}"));
                self.failed_rows.push(row.to_owned());
            })
            .ok()
    }

    fn line(&mut self, line: &str) {
        if let Some(section) = self.sections.last_mut() {
            section.text.push_str(line);
            section.text.push('\n');
        }
        print(line);
    }
}

pub(crate) fn print(line: &str) {
    // A reader that closed the pipe early still gets the document.
    let _ = writeln!(std::io::stdout(), "{line}");
}

/// Says on standard error what is being measured.
pub(crate) fn progress(text: &str) {
    let _ = writeln!(std::io::stderr(), "# {text}");
}

pub(crate) fn times(ratio: f64) -> String {
    if ratio.is_finite() { format!("{}x", crate::stats::number(ratio)) } else { "-".to_owned() }
}

/// A Markdown table whose columns line up as plain text too.
#[derive(Debug)]
pub(crate) struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    pub(crate) fn new(header: &[&str]) -> Table {
        Table { rows: vec![header.iter().map(|cell| (*cell).to_owned()).collect()] }
    }

    pub(crate) fn row(&mut self, cells: Vec<String>) {
        debug_assert_eq!(cells.len(), self.rows[0].len(), "a row has as many cells as the header");
        self.rows.push(cells);
    }
}

impl std::fmt::Display for Table {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let width =
            |column: usize| self.rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max();
        let widths: Vec<usize> = (0..self.rows[0].len()).map(|column| width(column).unwrap_or(0)).collect();
        for (index, row) in self.rows.iter().enumerate() {
            for (cell, width) in row.iter().zip(&widths) {
                write!(f, "| {cell:<width$} ")?;
            }
            writeln!(f, "|")?;
            if index == 0 {
                for width in &widths {
                    write!(f, "|{}", "-".repeat(width + 2))?;
                }
                writeln!(f, "|")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let mut table = Table::new(&["a", "bb"]);
        table.row(vec!["longer".to_owned(), "ü".to_owned()]);
        assert_eq!(table.to_string(), "| a      | bb |\n|--------|----|\n| longer | ü  |\n");
    }
}
