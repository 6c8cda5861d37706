//! The picture on a terminal.

use ratatui::backend::TestBackend;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, Cell, Paragraph, Row, Table};
use ratatui::{Frame, Terminal};
use thalweg_admin::clients::ClientView;
use thalweg_common::format::{bytes, grouped};
use thalweg_common::text::printable;
use thalweg_common::time;

use super::state::{GroupRow, Pane, TopicRow, View};

/// Draws everything.
pub(super) fn draw(frame: &mut Frame, view: &View) {
    let lines = trouble_lines(view, usize::from(frame.area().width));
    let trouble_rows = u16::try_from(lines.len()).unwrap_or(0);
    let [head, troubles, topics, groups, clients, foot] = Layout::vertical([
        Constraint::Length(1),
        Constraint::Length(trouble_rows),
        Constraint::Fill(3),
        Constraint::Fill(3),
        Constraint::Fill(if view.pane == Pane::Clients { 6 } else { 2 }),
        Constraint::Length(1),
    ])
    .areas(frame.area());
    frame.render_widget(headline(view), head);
    frame.render_widget(Paragraph::new(lines), troubles);
    draw_topics(frame, view, topics);
    draw_groups(frame, view, groups);
    draw_clients(frame, view, clients);
    frame.render_widget(Line::styled(HELP, Style::new().add_modifier(Modifier::DIM)), foot);
}

/// The same screen as plain text, for output that is not a terminal.
pub(super) fn as_text(view: &View, columns: u16, rows: u16) -> String {
    let Ok(mut terminal) = Terminal::new(TestBackend::new(columns, rows));
    let Ok(_) = terminal.draw(|frame| draw(frame, view));
    let buffer = terminal.backend().buffer();
    let line = |row: u16| {
        let cells = (0..columns).filter_map(|column| buffer.cell((column, row)));
        let line: String = cells.map(ratatui::buffer::Cell::symbol).collect();
        line.trim_end().to_owned()
    };
    (0..rows).map(line).collect::<Vec<_>>().join("\n").trim_end().to_owned()
}

/// Problems, then warnings. A long one continues on a second line, because it may end with the names of clients.
fn trouble_lines(view: &View, width: usize) -> Vec<Line<'static>> {
    let problems = view.picture.troubles.iter().map(|text| (text, bad()));
    let warnings = view.picture.warnings.iter().map(|text| (text, Style::new().fg(Color::Yellow)));
    let mut lines = Vec::new();
    for (text, style) in problems.chain(warnings).take(TROUBLES_MAX) {
        let text = printable(text);
        let space = text.char_indices().nth(width).and_then(|(end, _)| text[..end].rfind(' '));
        let (first, rest) = text.split_at(space.unwrap_or(text.len()));
        let parts = [first, rest].into_iter().filter(|part| !part.is_empty());
        lines.extend(parts.map(|part| Line::styled(part.to_owned(), style)));
    }
    let count = view.picture.troubles.len() + view.picture.warnings.len();
    if count > TROUBLES_MAX {
        lines.push(Line::raw(format!("and {} more; see `thalweg cluster health`", count - TROUBLES_MAX)));
    }
    lines
}

fn headline(view: &View) -> Line<'_> {
    let picture = &view.picture;
    let state = match (&view.failure, picture.troubles.is_empty()) {
        (Some(reason), _) => Span::styled(format!("not answering: {}", printable(reason)), bad()),
        (None, true) => Span::styled("healthy", Style::new().fg(Color::Green)),
        (None, false) => Span::styled(format!("{} problem(s)", picture.troubles.len()), bad()),
    };
    let rate: f64 = picture.topics.iter().filter_map(|topic| topic.records_per_s).sum();
    let byte_rate: f64 = picture.topics.iter().filter_map(|topic| topic.bytes_per_s).sum();
    let facts = format!(
        "  {}  {} broker(s)  {} topic(s)  {} group(s)  in {}/s, {}/s  refresh {} ms",
        picture.cluster_id,
        picture.broker_count,
        picture.topics.len(),
        picture.groups.len(),
        grouped(rate as u64),
        bytes(byte_rate as u64),
        picture.took_ms,
    );
    Line::from(vec![Span::styled("thalweg ", Style::new().add_modifier(Modifier::BOLD)), state, Span::raw(facts)])
}

fn draw_topics(frame: &mut Frame, view: &View, area: Rect) {
    let row = |topic: &TopicRow| {
        let style = if topic.is_well { Style::new() } else { bad() };
        Row::new([
            Cell::from(printable(&topic.name)),
            right(topic.partition_count.to_string()),
            right(grouped(topic.record_count.unsigned_abs())),
            right(bytes(topic.size_bytes)),
            right(rate(topic.records_per_s)),
            right(topic.bytes_per_s.map_or("-".to_owned(), |rate| format!("{}/s", bytes(rate.max(0.0) as u64)))),
        ])
        .style(style)
    };
    let rows = view.picture.topics.iter().skip(view.offsets[0]).map(row);
    let widths = [Constraint::Fill(1), N, N, N, N, Constraint::Length(14)];
    let heading = ["TOPIC", "PARTITIONS", "RECORDS", "SIZE", "RECORDS/S", "BYTES/S"];
    let title = title("topics", view.picture.topics.len(), view.offsets[0], area);
    frame.render_widget(table(rows, &widths, &heading, title, view.pane == Pane::Topics), area);
}

fn draw_groups(frame: &mut Frame, view: &View, area: Rect) {
    let row = |group: &GroupRow| {
        let is_late = group.lag_ms.is_some_and(|ms| ms > LATE_MS);
        Row::new([
            Cell::from(printable(&group.name)),
            Cell::from(group.state.clone()),
            right(group.member_count.to_string()),
            right(grouped(group.lag.unsigned_abs())),
            right(group.lag_ms.map_or("-".to_owned(), time::span)),
            right(rate(group.records_per_s)),
        ])
        .style(if is_late { Style::new().fg(Color::Yellow) } else { Style::new() })
    };
    let rows = view.picture.groups.iter().skip(view.offsets[1]).map(row);
    let widths = [Constraint::Fill(1), Constraint::Length(20), N, N, N, N];
    let heading = ["GROUP", "STATE", "MEMBERS", "LAG", "TIME-LAG", "COMMITS/S"];
    let title = title("groups", view.picture.groups.len(), view.offsets[1], area);
    frame.render_widget(table(rows, &widths, &heading, title, view.pane == Pane::Groups), area);
}

fn draw_clients(frame: &mut Frame, view: &View, area: Rect) {
    let row = |client: &ClientView| {
        let [texts @ .., rate, total, seen] = client.cells().map(|text| printable(&text));
        Row::new(texts.map(Cell::from).into_iter().chain([right(rate), right(total), right(seen)]))
    };
    let rows = view.picture.clients.iter().skip(view.offsets[2]).map(row);
    let [user, id, library, topic] = [2, 3, 3, 3].map(Constraint::Fill);
    let [address, role, total, seen] = [15, 6, 9, 14].map(Constraint::Length);
    let widths = [user, id, address, library, topic, role, N, total, seen];
    let title = title("clients", view.picture.clients.len(), view.offsets[2], area);
    frame.render_widget(table(rows, &widths, &ClientView::HEADINGS, title, view.pane == Pane::Clients), area);
}

/// Says how many rows are shown, unless all are.
fn title(name: &str, count: usize, skipped_count: usize, area: Rect) -> String {
    // Two borders and the heading.
    let room = usize::from(area.height.saturating_sub(3));
    match count.saturating_sub(skipped_count).min(room) {
        shown if shown < count => format!("{name} ({shown} of {count})"),
        _ => name.to_owned(),
    }
}

fn table<'a>(
    rows: impl Iterator<Item = Row<'a>>,
    widths: &[Constraint],
    heading: &[&'a str],
    title: String,
    is_chosen: bool,
) -> Table<'a> {
    let cells = heading.iter().enumerate().map(|(i, text)| {
        let is_text = i == 0 || ["STATE", "CLIENT-ID", "ADDRESS", "LIBRARY", "TOPIC", "ROLE"].contains(text);
        if is_text { Cell::from(*text) } else { right((*text).to_owned()) }
    });
    let border =
        if is_chosen { Style::new().add_modifier(Modifier::BOLD) } else { Style::new().add_modifier(Modifier::DIM) };
    Table::new(rows, widths.to_vec())
        .header(Row::new(cells).style(Style::new().add_modifier(Modifier::BOLD)))
        .block(Block::bordered().title(title).border_style(border))
}

fn right(text: String) -> Cell<'static> {
    Cell::from(Line::from(text).right_aligned())
}

fn rate(rate: Option<f64>) -> String {
    rate.map_or("-".to_owned(), |rate| grouped(rate.max(0.0).round() as u64))
}

fn bad() -> Style {
    Style::new().fg(Color::Red)
}

const N: Constraint = Constraint::Length(12);
const HELP: &str = "q quit  Tab topics/groups/clients  arrows scroll  s order by name or by rate and lag";
const TROUBLES_MAX: usize = 5;
/// Behind by this much a group is shown in another colour.
const LATE_MS: i64 = 60_000;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::top::state::{Key, Picture};

    fn view() -> View {
        View::new(Picture {
            cluster_id: "c1".into(),
            broker_count: 3,
            troubles: Vec::new(),
            warnings: vec![format!("{}used most by backfill", "long ".repeat(24))],
            topics: vec![TopicRow {
                name: "orders\u{1b}[2J".into(),
                partition_count: 6,
                record_count: 1_234_567,
                size_bytes: 3 << 30,
                records_per_s: Some(1_500.4),
                bytes_per_s: Some(2048.0),
                is_well: true,
            }],
            groups: vec![GroupRow {
                name: "billing".into(),
                state: "Stable".into(),
                member_count: 2,
                lag: 4_200,
                lag_ms: Some(3_200),
                records_per_s: None,
            }],
            clients: Vec::new(),
            took_ms: 12,
        })
    }

    /// Goal: the screen says what the value says. Method: a terminal in memory.
    #[test]
    fn a_value_is_drawn_with_units_and_without_escape_codes() {
        let text = as_text(&view(), 120, 20);
        let find =
            |word: &str| text.lines().find(|line| line.contains(word)).unwrap_or_else(|| panic!("{word}: {text}"));
        assert!(find("thalweg healthy").contains("3 broker(s)"));
        find("used most by backfill");
        let orders = find("orders");
        for part in ["1,234,567", "3.0 GiB", "1,500", "2.0 KiB/s", r"\u{1b}[2J"] {
            assert!(orders.contains(part), "{part}: {orders}");
        }
        let billing = find("billing");
        for part in ["Stable", "4,200", "3.2 s", " - "] {
            assert!(billing.contains(part) || (part == " - " && billing.contains("-│")), "{part}: {billing}");
        }
        assert!(!text.contains('\u{1b}'), "{text}");
    }

    #[test]
    fn troubles_and_silence_stand_above_the_rest() {
        let mut view = view();
        view.picture.troubles = (0..9).map(|i| format!("trouble {i}")).collect();
        let text = as_text(&view, 100, 24);
        assert!(text.contains("9 problem(s)") && text.contains("trouble 4") && !text.contains("trouble 5"), "{text}");
        assert!(text.contains("and 5 more"), "{text}");
        view.fail("nothing listens");
        assert!(as_text(&view, 100, 24).contains("not answering: nothing listens"));
    }

    #[test]
    fn a_table_that_does_not_fit_says_how_much_it_shows() {
        let mut view = view();
        view.picture.groups = Vec::from_iter((0..50).flat_map(|_| self::view().picture.groups));
        let text = as_text(&view, 120, 40);
        assert!(text.contains(&format!("groups ({} of 50)", text.matches("billing").count())), "{text}");
        assert!(!text.contains("topics ("), "{text}");
    }

    #[test]
    fn it_draws_on_a_terminal_of_any_size() {
        let mut view = view();
        view.press(Key::Switch);
        for (columns, rows) in [(1, 1), (10, 3), (300, 100)] {
            as_text(&view, columns, rows);
        }
    }
}
