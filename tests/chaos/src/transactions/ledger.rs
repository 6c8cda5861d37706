//! What the producers wrote, and the outcome of each transaction.

use std::collections::BTreeMap;

use super::history::{Event, History, RecordId};
use super::{Kind, Report};
use crate::history::Micros;

#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub(super) transactions: BTreeMap<u64, Transaction>,
    pub(super) records: BTreeMap<RecordId, Record>,
}

#[derive(Debug, Default)]
pub(super) struct Transaction {
    pub(super) commit_requested_at: Option<Micros>,
    /// Whether it committed, if the producer learned the outcome.
    reported: Option<bool>,
    is_fenced: bool,
    pub(super) has_offsets: bool,
    pub(super) is_read: bool,
}

#[derive(Debug)]
pub(super) struct Record {
    pub(super) partition: u32,
    /// As acknowledged, or as first read.
    pub(super) offset: Option<u64>,
    pub(super) key: Option<u64>,
    pub(super) is_tombstone: bool,
}

impl Ledger {
    pub(super) fn new(histories: &[History], report: &mut Report) -> Ledger {
        let mut ledger = Ledger::default();
        for event in histories.iter().flat_map(|history| &history.events) {
            ledger.apply(event);
        }
        for (txn, transaction) in &ledger.transactions {
            match transaction.known_outcome() {
                Some(true) => report.committed_count += 1,
                Some(false) => report.aborted_count += 1,
                None => report.unknown_count += 1,
            }
            report.fenced_count += usize::from(transaction.is_fenced);
            if transaction.is_fenced && transaction.reported == Some(true) {
                report.add(Kind::ZombieCommit, format!("transaction {txn}"));
            }
        }
        ledger
    }

    /// Valid once all reads are noted.
    pub(super) fn is_committed(&self, txn: u64) -> bool {
        self.transactions.get(&txn).is_some_and(|found| found.known_outcome().unwrap_or(found.is_read))
    }

    pub(super) fn transaction(&mut self, txn: u64) -> &mut Transaction {
        self.transactions.entry(txn).or_default()
    }

    fn apply(&mut self, event: &Event) {
        match *event {
            Event::Write { id, partition, key, is_tombstone } => {
                self.transaction(id.txn);
                self.records.insert(id, Record { partition, offset: None, key, is_tombstone });
            }
            Event::Wrote { id, offset } => {
                self.records.entry(id).and_modify(|record| record.offset = Some(offset));
            }
            Event::Offsets { txn } => self.transaction(txn).has_offsets = true,
            Event::Fenced { txn } => self.transaction(txn).is_fenced = true,
            Event::Commit { at, txn } => self.transaction(txn).commit_requested_at = Some(at),
            Event::Ended { txn, is_committed } => self.transaction(txn).reported = Some(is_committed),
            Event::Found { .. } | Event::Got { .. } | Event::End { .. } => {}
        }
    }
}

impl Transaction {
    /// Whether it committed, as far as its producer can know.
    pub(super) fn known_outcome(&self) -> Option<bool> {
        self.reported.or((self.is_fenced || self.commit_requested_at.is_none()).then_some(false))
    }
}
