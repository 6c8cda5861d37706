//! A bar chart in SVG: one row for each label, and panels side by side.

use crate::stats::number;

/// Each panel has its own linear scale, which begins at zero.
pub(crate) fn bars<const N: usize>(titles: [&str; N], rows: &[(String, [f64; N])]) -> String {
    let (width, height) = (LABEL_WIDTH + N * PANEL_WIDTH, (rows.len() + 2) * ROW_HEIGHT);
    let text = |x: usize, row: usize, text: &str| {
        let text = text.replace('&', "&amp;").replace('<', "&lt;");
        format!(r#"<text x="{x}" y="{}">{text}</text>"#, (row + 1) * ROW_HEIGHT)
    };
    let mut lines = vec![
        format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" font-family="sans-serif" font-size="13">"#
        ),
        r#"<rect width="100%" height="100%" fill="white"/>"#.to_owned(),
    ];
    lines.extend((1..).zip(rows).map(|(row, (label, _))| text(GAP, row, label)));
    for (panel, title) in titles.iter().enumerate() {
        let x = LABEL_WIDTH + panel * PANEL_WIDTH;
        let greatest = rows.iter().map(|(_, values)| values[panel]).fold(0.0, f64::max);
        lines.push(text(x, 0, title));
        for (row, (_, values)) in (1..).zip(rows) {
            let (y, length) = (row * ROW_HEIGHT + 12, (values[panel] / greatest * BAR_LENGTH_MAX).ceil() as usize);
            lines.push(format!(r#"<rect x="{x}" y="{y}" width="{length}" height="15" fill="steelblue"/>"#));
            lines.push(text(x + length + GAP, row, &number(values[panel])));
        }
    }
    lines.join("\n") + "\n</svg>\n"
}

const LABEL_WIDTH: usize = 260;
const PANEL_WIDTH: usize = 300;
const BAR_LENGTH_MAX: f64 = 240.0;
const ROW_HEIGHT: usize = 24;
const GAP: usize = 6;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_are_proportional_within_their_panel() {
        let chart = bars(["a", "b"], &[("<x>".to_owned(), [1.0, 80.0]), ("y".to_owned(), [4.0, 40.0])]);
        let bars = chart.lines().filter(|line| line.starts_with("<rect x"));
        assert_eq!(Vec::from_iter(bars.filter_map(|bar| bar.split('"').nth(5))), ["60", "240", "240", "120"]);
        assert!(chart.contains(">&lt;x><"));
    }
}
