//! Compares what each `read_committed` consumer got with what was committed.

use std::collections::{BTreeMap, BTreeSet};

use super::history::{Event, History, RecordId};
use super::ledger::{Ledger, Record};
use super::{Kind, Report};

/// What one consumer got.
#[derive(Default)]
struct View<'a> {
    name: &'a str,
    records: BTreeSet<RecordId>,
    last_offsets: BTreeMap<u32, u64>,
    values: Values,
    /// Partitions that it read to their high watermark after the run.
    complete: BTreeSet<u32>,
}

/// The last record of each partition and key; `None` for a tombstone.
type Values = BTreeMap<(u32, u64), Option<RecordId>>;

pub(super) fn check(histories: &[History], ledger: &mut Ledger, report: &mut Report) {
    let mut views: Vec<View<'_>> = histories.iter().map(|history| View::new(history, ledger, report)).collect();
    views.retain(|view| !view.records.is_empty() || !view.complete.is_empty());
    for partition in ledger.records.values().map(|record| record.partition).collect::<BTreeSet<u32>>() {
        if !views.iter().any(|view| view.complete.contains(&partition)) {
            report.add(Kind::NotReadOut, format!("partition {partition}"));
        }
    }
    let committed = ledger.records.iter().filter(|(id, _)| ledger.is_committed(id.txn));
    let (mut keyed, plain): (Vec<_>, Vec<_>) = committed.partition(|(_, record)| record.key.is_some());
    keyed.sort_by_key(|(_, record)| record.offset);
    let mut expected = Values::new();
    for (id, record) in &keyed {
        apply(&mut expected, **id, record);
    }
    report.key_count = expected.len();
    for view in &views {
        for transaction in plain.chunk_by(|(a, _), (b, _)| a.txn == b.txn) {
            view.check_transaction(transaction, report);
        }
        view.check_values(&expected, report);
        let removed =
            keyed.iter().filter(|(id, record)| view.complete.contains(&record.partition) && !view.records.contains(id));
        report.compacted_count = report.compacted_count.max(removed.count());
    }
}

impl<'a> View<'a> {
    /// Checks each read by itself and notes it in the ledger.
    fn new(history: &'a History, ledger: &mut Ledger, report: &mut Report) -> View<'a> {
        let mut view = View { name: &history.name, ..View::default() };
        for (index, event) in history.events.iter().enumerate() {
            if let Event::End { partition, last_stable_offset, high_watermark } = *event {
                if last_stable_offset < high_watermark {
                    let place = history.place(index);
                    report.add(
                        Kind::StuckLso,
                        format!("{place}: partition {partition} at {last_stable_offset} of {high_watermark}"),
                    );
                } else {
                    view.complete.insert(partition);
                }
            }
            let Event::Got { at, partition, offset, id } = *event else { continue };
            report.read_count += 1;
            let mut add =
                |kind| report.add(kind, format!("{}: record {id} at {partition}@{offset}", history.place(index)));
            if view.last_offsets.insert(partition, offset).is_some_and(|last| last >= offset) {
                add(Kind::Reordered);
            }
            let Some(record) = ledger.records.get_mut(&id) else {
                add(Kind::Phantom);
                continue;
            };
            if !view.records.insert(id) {
                add(Kind::Duplicate);
            } else if record.partition != partition || *record.offset.get_or_insert(offset) != offset {
                add(Kind::Misplaced);
            }
            apply(&mut view.values, id, record);
            let transaction = ledger.transaction(id.txn);
            transaction.is_read = true;
            if transaction.known_outcome() == Some(false) {
                add(Kind::AbortedRead);
            } else if transaction.commit_requested_at.is_some_and(|requested| at < requested) {
                add(Kind::DirtyRead);
            }
        }
        view
    }

    /// `records`: those of one committed transaction that compaction cannot remove.
    fn check_transaction(&self, records: &[(&RecordId, &Record)], report: &mut Report) {
        for (id, record) in records.iter().filter(|(id, _)| !self.records.contains(id)) {
            let kind = if self.complete.contains(&record.partition) {
                if records.iter().any(|(id, _)| self.records.contains(id)) { Kind::Torn } else { Kind::LostCommit }
            } else if record.offset.is_some() && record.offset <= self.last_offsets.get(&record.partition).copied() {
                Kind::Skipped
            } else {
                continue;
            };
            let Record { partition, offset, .. } = record;
            report.add(kind, format!("{} lacks record {id} of partition {partition}, offset {offset:?}", self.name));
        }
    }

    fn check_values(&self, expected: &Values, report: &mut Report) {
        for (&(partition, key), expected) in expected {
            let found = self.values.get(&(partition, key)).copied().flatten();
            if self.complete.contains(&partition) && found != *expected {
                let evidence =
                    format!("{}: key {key} of partition {partition} is {found:?}, not {expected:?}", self.name);
                report.add(Kind::WrongLastValue, evidence);
            }
        }
    }
}

fn apply(values: &mut Values, id: RecordId, record: &Record) {
    if let Some(key) = record.key {
        values.insert((record.partition, key), (!record.is_tombstone).then_some(id));
    }
}
