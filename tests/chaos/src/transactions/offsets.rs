//! A group's offsets commit exactly when the records of their transaction do.

use super::history::{Event, History};
use super::ledger::Ledger;
use super::{Kind, Report};

pub(super) fn check(history: &History, ledger: &Ledger, report: &mut Report) {
    let mut expected = None;
    for (index, event) in history.events.iter().enumerate() {
        if let Event::Commit { txn, .. } = *event
            && ledger.is_committed(txn)
            && ledger.transactions[&txn].has_offsets
        {
            expected = Some(txn);
        }
        if let Event::Found { offset } = *event {
            report.offset_count += 1;
            if offset != expected {
                report.add(
                    Kind::OffsetsNotAtomic,
                    format!("{}: found {offset:?}, expected {expected:?}", history.place(index)),
                );
            }
        }
    }
}
