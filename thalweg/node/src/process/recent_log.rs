//! Keeps the latest log entries in memory, for `thalweg debug bundle`.

use std::collections::VecDeque;

use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};
use thalweg_common::time;
use thalweg_model::Timestamp;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};
use tracing_subscriber::layer::Context;

/// Leaves out the levels debug and trace, which may quote requests, and the audit log, which has what users typed as their names.
pub(crate) struct RecentLog;

impl<S: Subscriber> Layer<S> for RecentLog {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let (level, target) = (*event.metadata().level(), event.metadata().target());
        if level > Level::INFO || target == "audit" {
            return;
        }
        let mut text = format!("{target}: ");
        if DefaultFields::new().format_fields(Writer::new(&mut text), event).is_ok() {
            history().add(time::now(), level, shortened(text));
        }
    }
}

/// Oldest first.
pub(crate) fn entries() -> Vec<Value> {
    let mut all: Vec<Entry> = history().lists.iter().flatten().cloned().collect();
    all.sort_by_key(|entry| entry.number);
    let value = |entry: Entry| {
        let (first, last) = (time::format(entry.first), time::format(entry.last));
        json!({"time": first, "level": entry.level.as_str(), "text": entry.text, "count": entry.count, "last_time": last})
    };
    all.into_iter().map(value).collect()
}

#[derive(Clone)]
struct Entry {
    number: u64,
    level: Level,
    text: String,
    first: Timestamp,
    last: Timestamp,
    count: u64,
}

struct History {
    /// Warnings and errors have their own list, so that routine entries do not displace them.
    lists: [VecDeque<Entry>; 2],
    next_number: u64,
}

impl History {
    const fn new() -> History {
        History { lists: [VecDeque::new(), VecDeque::new()], next_number: 0 }
    }

    fn add(&mut self, now: Timestamp, level: Level, text: String) {
        let list = &mut self.lists[usize::from(level == Level::INFO)];
        // Retries log the same few warnings in turn.
        let depth = if level == Level::INFO { 1 } else { REPEAT_DEPTH };
        if let Some(same) = list.iter_mut().rev().take(depth).find(|entry| entry.text == text) {
            (same.last, same.count) = (now, same.count + 1);
            return;
        }
        if list.len() == ENTRIES_MAX {
            list.pop_front();
        }
        list.push_back(Entry { number: self.next_number, level, text, first: now, last: now, count: 1 });
        self.next_number += 1;
    }
}

/// Cuts between words, because a part of a secret would not be recognized as one.
fn shortened(text: String) -> String {
    if text.len() <= TEXT_BYTES_MAX {
        return text;
    }
    let end = text.as_bytes()[..TEXT_BYTES_MAX].iter().rposition(|byte| *byte == b' ').unwrap_or(0);
    format!("{} ...", &text[..end])
}

fn history() -> MutexGuard<'static, History> {
    static HISTORY: Mutex<History> = Mutex::new(History::new());
    HISTORY.lock()
}

const ENTRIES_MAX: usize = 500;
const TEXT_BYTES_MAX: usize = 1_000;
const REPEAT_DEPTH: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floods_do_not_displace_an_error() {
        let mut history = History::new();
        history.add(Timestamp(0), Level::ERROR, "cause".to_owned());
        for n in 0..2 * ENTRIES_MAX {
            history.add(Timestamp(1), Level::INFO, n.to_string());
            history.add(Timestamp(1), Level::WARN, format!("retry {}", n % 2));
        }
        let [problems, routine] = &history.lists;
        assert_eq!(Vec::from_iter(problems.iter().map(|entry| entry.count)), [1, 500, 500]);
        assert_eq!(routine.len(), ENTRIES_MAX);
        assert_eq!(shortened(format!("a {}", "é".repeat(TEXT_BYTES_MAX))), "a ...");
    }
}
