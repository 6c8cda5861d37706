//! Compares what applications did with what consumers and the registry show (invariants 16 and 21).

use std::collections::{BTreeMap, BTreeSet};

use thalweg_coordinator::registry::state::State;
use thalweg_coordinator::registry::transactions::{is_ending, is_open};
use thalweg_proto::v1::Record;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::transactional_id_record::Phase;

use super::ID_COUNT;
use super::partition::{Batch, Partition};
use super::producer::Identity;
use crate::checker::Violation;

#[derive(Default)]
pub(super) struct Checker {
    pub violation: Option<Violation>,
    transactions: Vec<Transaction>,
    /// The highest that InitProducerId has returned for each transactional id.
    initialized: BTreeMap<usize, Identity>,
    /// Producer ids and partitions that the registry has in a transaction.
    added: BTreeSet<(i64, usize)>,
    /// Producer ids and partitions that an unclean election took a marker from. Their records have no guarantee.
    damaged: BTreeSet<(i64, usize)>,
    /// Transactional ids that have run a whole transaction since the faults ended.
    recovered: BTreeSet<usize>,
}

#[derive(Debug)]
struct Transaction {
    identity: Identity,
    record_count: usize,
    has_offset: bool,
    is_after_faults: bool,
    progress: Progress,
    consumed_count: usize,
    is_offset_committed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Begun,
    CommitRequested,
    CommitAcknowledged,
}

impl Checker {
    /// Returns the index of the transaction, which is also the offset that it commits.
    pub(super) fn begin(
        &mut self,
        identity: Identity,
        record_count: usize,
        has_offset: bool,
        is_after_faults: bool,
    ) -> usize {
        self.transactions.push(Transaction {
            identity,
            record_count,
            has_offset,
            is_after_faults,
            progress: Progress::Begun,
            consumed_count: 0,
            is_offset_committed: false,
        });
        self.transactions.len() - 1
    }

    pub(super) fn initialized(&mut self, identity: Identity) {
        let highest = self.initialized.entry(identity.id).or_insert(identity);
        *highest = identity.max(*highest);
    }

    pub(super) fn commit_requested(&mut self, index: usize) {
        self.transactions[index].progress = Progress::CommitRequested;
    }

    pub(super) fn commit_acknowledged(&mut self, index: usize) {
        let transaction = &mut self.transactions[index];
        transaction.progress = Progress::CommitAcknowledged;
        if transaction.is_after_faults {
            self.recovered.insert(transaction.identity.id);
        }
        if transaction.has_offset && !transaction.is_offset_committed {
            self.fail(index, "was acknowledged without its offset");
        }
    }

    pub(super) fn has_recovered(&self, id: usize) -> bool {
        self.recovered.contains(&id)
    }

    /// The records of one command.
    pub(super) fn applied(&mut self, records: &[Record]) {
        let kinds = || records.iter().filter_map(|record| record.kind.as_ref());
        let is_commit =
            kinds().any(|kind| matches!(kind, Kind::TransactionalId(id) if id.phase() == Phase::PrepareCommit));
        for kind in kinds() {
            if let Kind::TransactionPartition(record) = kind {
                let key = (record.producer_id, record.partition as usize);
                if record.removed {
                    self.added.remove(&key);
                } else {
                    self.added.insert(key);
                }
            } else if let Kind::Offset(record) = kind {
                let index = record.offset as usize;
                let is_repeated = std::mem::replace(&mut self.transactions[index].is_offset_committed, true);
                if !is_commit || is_repeated || self.transactions[index].progress == Progress::Begun {
                    self.fail(index, "had its offset committed apart from its own commit");
                }
            }
        }
    }

    pub(super) fn appended(&mut self, batch: Batch) {
        let key = (batch.identity.producer_id, batch.partition);
        if self.damaged.contains(&key) {
            return;
        }
        if self.initialized.get(&batch.identity.id).is_some_and(|highest| batch.identity < *highest) {
            self.fail(batch.transaction, "was appended to after InitProducerId had returned a higher epoch");
        }
        if !self.added.contains(&key) {
            self.fail(batch.transaction, "has a record on a partition that will get no marker");
        }
    }

    pub(super) fn consumed(&mut self, batch: Batch) {
        let transaction = &mut self.transactions[batch.transaction];
        transaction.consumed_count += 1;
        if self.damaged.contains(&(batch.identity.producer_id, batch.partition)) {
            return;
        }
        if transaction.progress == Progress::Begun {
            self.fail(batch.transaction, "was read while open or aborted");
        } else if transaction.has_offset && !transaction.is_offset_committed {
            self.fail(batch.transaction, "was read before its offset was committed");
        }
    }

    pub(super) fn lost_marker(&mut self, producer_id: i64, partition: usize) {
        self.damaged.insert((producer_id, partition));
    }

    pub(super) fn resolved_as_committed(&mut self, first: Batch) {
        if self.transactions[first.transaction].progress == Progress::Begun {
            self.fail(first.transaction, "lost its abort marker and got a commit marker");
        }
    }

    /// Returns the number of acknowledged commits.
    pub(super) fn finish(&mut self, state: &State, partitions: &[Partition]) -> Result<u64, Violation> {
        if let Some(message) = self.stall(state, partitions) {
            self.violation.get_or_insert(Violation { invariant: 21, message });
        }
        if let Some(index) = self.transactions.iter().position(|transaction| self.is_torn(transaction)) {
            self.fail(index, "is torn, lost or duplicated");
        }
        let acknowledged = self.transactions.iter().filter(|one| one.progress == Progress::CommitAcknowledged);
        self.violation.take().map_or(Ok(acknowledged.count() as u64), Err)
    }

    fn stall(&self, state: &State, partitions: &[Partition]) -> Option<String> {
        if let Some(record) = state.transactions().all().find(|record| is_open(record) || is_ending(record)) {
            return Some(format!("a transaction stays open in the registry: {record:?}"));
        }
        if let Some(index) = partitions.iter().position(|partition| !partition.is_consumed()) {
            return Some(format!("a transaction stays open on partition {index}"));
        }
        if state
            .all_records()
            .any(|record| matches!(record.kind, Some(Kind::StagedOffset(_) | Kind::TransactionPartition(_))))
        {
            return Some("the registry keeps an offset or a partition of an ended transaction".to_owned());
        }
        (0..ID_COUNT).find(|id| !self.has_recovered(*id)).map(|id| format!("transactional id {id} cannot commit"))
    }

    fn is_torn(&self, one: &Transaction) -> bool {
        let is_committed =
            one.progress == Progress::CommitAcknowledged || one.is_offset_committed || one.consumed_count > 0;
        let is_damaged = self.damaged.iter().any(|(producer_id, _)| *producer_id == one.identity.producer_id);
        is_committed && one.consumed_count != one.record_count && !is_damaged
    }

    fn fail(&mut self, index: usize, problem: &str) {
        let message = format!("transaction {index} {problem}: {:?}", self.transactions[index]);
        self.violation.get_or_insert(Violation { invariant: 16, message });
    }
}
