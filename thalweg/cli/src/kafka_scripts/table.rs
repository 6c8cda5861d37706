//! The tables of Kafka's tools.

use thalweg_common::text::printable;

/// Each column is a heading and its least width, and grows with its cells. A width of 0 means no padding.
pub(super) fn render(columns: &[(&str, usize)], rows: &[Vec<String>], separator: &str) -> String {
    let headings = Vec::from_iter(columns.iter().map(|(heading, _)| (*heading).to_owned()));
    let rows = std::iter::once(&headings).chain(rows);
    let rows: Vec<Vec<String>> = rows.map(|row| row.iter().map(|cell| printable(cell)).collect()).collect();
    let width = |(index, (_, least)): (usize, &(&str, usize))| {
        let lengths = rows.iter().filter_map(|row| row.get(index)).map(|cell| cell.chars().count());
        if *least == 0 { 0 } else { lengths.fold(*least, usize::max) }
    };
    let widths = Vec::from_iter(columns.iter().enumerate().map(width));

    // The width of a format is limited to 16 bits, and a cell's is not.
    let pad = |(cell, width): (&String, &usize)| cell.clone() + &" ".repeat(width.saturating_sub(cell.chars().count()));
    let line = |row: &Vec<String>| Vec::from_iter(row.iter().zip(&widths).map(pad)).join(separator);
    Vec::from_iter(rows.iter().map(line)).join("\n")
}

/// A cell whose value may be missing.
pub(super) fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}
