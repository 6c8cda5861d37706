//! Finds where two logs part, and which local records the source lacks. All I/O is behind [`Log`].

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use thalweg_admin::failure::Failure;
use thalweg_broker::machine::link::copy::batches::agree;
use thalweg_model::collect::CollectTree;
use thalweg_model::{Offset, ProducerId};
use thalweg_wire::batch::BatchHeader;
use thalweg_wire::records::{ControlRecord, Record, Records, stored_unpacked_bytes_max};

pub(super) trait Log {
    /// The start may rise during a read.
    fn offsets(&self) -> Range<Offset>;

    fn seek(&mut self, offset: Offset);

    /// The next batch that has records; `None` only at the end.
    async fn next(&mut self) -> Result<Option<Batch>, Failure>;

    /// The first offsets of the aborted transactions that are open at `offset`.
    async fn aborted_across(&mut self, offset: Offset) -> Result<BTreeMap<ProducerId, Offset>, Failure>;
}

/// Its CRC is verified.
#[derive(Clone)]
pub(super) struct Batch {
    pub header: BatchHeader,
    pub bytes: Bytes,
}

/// The result of a comparison. All ends are exclusive.
#[derive(Debug)]
pub(super) struct Fork {
    /// Of the last equal batch before the first difference. Without one, the local log's start or an earlier fork.
    pub common_end: Offset,
    /// Of the part that stays; zero for a fresh copy.
    pub kept_end: Offset,
    /// From here on the source certainly lacks the local records.
    lost_from: Offset,
    compared_from: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It is committed here, and the source never had it or has aborted it.
    Lost,
    /// The source has removed its offset, or its transaction has no end.
    Unverified,
}

impl Fork {
    /// `promoted_at` is where the source remembers that its copy ended. It removes no record: it guides the search, and the
    /// verdict on offsets that the source has removed. If the source has removed its whole copy, the local records below it stay.
    pub(super) async fn find<L: Log>(
        local: &mut L,
        source: &mut L,
        is_compacted: bool,
        promoted_at: Option<Offset>,
    ) -> Result<Fork, Failure> {
        let (end, source_end) = (local.offsets().end, source.offsets().end);
        let top = end.min(source_end).min(promoted_at.unwrap_or(Offset::MAX));
        let mut distance = RUN_MIN;
        let (compared_from, equal, difference) = loop {
            distance = distance.saturating_mul(2);
            let floor = local.offsets().start.max(source.offsets().start);
            let from = Offset(top.0.saturating_sub(distance)).max(floor);
            let (equal, difference) = compare(local, source, from, is_compacted).await?;
            // A producer that sent the same batches to both clusters can make a short run equal after the fork.
            if from == floor || equal.as_ref().is_some_and(|run| run.end.since(run.start) >= RUN_MIN) {
                break (from, equal, difference);
            }
        };
        // A standby with a short retention may have nothing left of a quiet topic, whose history only this log has.
        if let Some(fork) = promoted_at.filter(|at| equal.is_none() && !is_compacted && *at == source.offsets().start)
            && has_batch_ending_at(local, fork).await?
        {
            return Ok(Fork { common_end: fork, kept_end: fork, lost_from: fork, compared_from: fork });
        }
        // Retention may have passed the fork here, and a group must not skip the source's records after it.
        let unproven_end = local.offsets().start.min(promoted_at.unwrap_or(source.offsets().start));
        let common_end = equal.as_ref().map_or(unproven_end, |run| run.end);
        let proved = if is_compacted { difference.unwrap_or(source_end) } else { source.offsets().start };
        let lost_from = proved.min(promoted_at.unwrap_or(Offset::MAX)).max(common_end);
        // Any replica's cleaner may have removed common values in favour of later ones (C5), and the source's cleaner the
        // tombstones for common values (K5).
        let may_keep = equal.is_some() && (!is_compacted || (common_end == end && is_uncleaned(source, end).await?));
        Ok(Fork { common_end, kept_end: if may_keep { common_end } else { Offset::ZERO }, lost_from, compared_from })
    }

    /// Gives `take` each local record that may be unreadable after the failback, in order. Aborted records never were readable.
    pub(super) async fn set_aside<L: Log>(
        &self,
        local: &mut L,
        source: &mut L,
        take: &mut (dyn FnMut(Verdict, &Record) -> Result<(), Failure> + Send),
    ) -> Result<(), Failure> {
        let start = local.offsets().start;
        // A fresh copy begins at the source's start.
        let restored_from = if self.kept_end == Offset::ZERO { source.offsets().start } else { start };
        let torn = source.aborted_across(self.common_end).await?;
        let first_needed = if restored_from > start { start } else { self.compared_from.min(self.common_end) };
        let from = torn.values().copied().fold(first_needed, Offset::min);
        let transactions = Transactions::read(local, from, self.common_end).await?;
        local.seek(from);
        while let Some(batch) = local.next().await? {
            let (header, base) = (&batch.header, batch.header.base_offset);
            let is_in = |firsts: &BTreeMap<ProducerId, Offset>| {
                header.is_transactional() && firsts.get(&header.producer_id).is_some_and(|first| *first <= base)
            };
            let is_across = is_in(&transactions.across);
            let is_common = (restored_from..self.common_end).contains(&base) && !is_across;
            if is_common || header.is_control() || transactions.is_aborted(header) {
                continue;
            }
            let is_lost = (base >= self.lost_from || (is_across && is_in(&torn))) && !is_in(&transactions.open);
            for record in batch.records()?.iter().filter(|record| record.offset >= start) {
                take(if is_lost { Verdict::Lost } else { Verdict::Unverified }, record)?;
            }
        }
        Ok(())
    }
}

/// Gives `take` each readable record of a log whose copy the source has deleted. That copy ended at `promoted_at`, but nothing is
/// left to show that its records were these.
pub(super) async fn set_aside_all(
    log: &mut impl Log,
    promoted_at: Option<Offset>,
    take: &mut (dyn FnMut(Verdict, &Record) -> Result<(), Failure> + Send),
) -> Result<(), Failure> {
    let start = log.offsets().start;
    let transactions = Transactions::read(log, start, start).await?;

    log.seek(start);
    while let Some(batch) = log.next().await? {
        let (header, base) = (&batch.header, batch.header.base_offset);
        if header.is_control() || transactions.is_aborted(header) {
            continue;
        }
        let is_open =
            header.is_transactional() && transactions.open.get(&header.producer_id).is_some_and(|first| *first <= base);
        let is_lost = promoted_at.is_some_and(|end| base >= end) && !is_open;
        for record in batch.records()?.iter().filter(|record| record.offset >= start) {
            take(if is_lost { Verdict::Lost } else { Verdict::Unverified }, record)?;
        }
    }
    Ok(())
}

/// Reads both logs up to their first difference. Returns the offsets from the first to the last equal batch, and the base offset
/// of the local batch at the difference.
async fn compare<L: Log>(
    local: &mut L,
    source: &mut L,
    from: Offset,
    is_compacted: bool,
) -> Result<(Option<Range<Offset>>, Option<Offset>), Failure> {
    local.seek(from);
    source.seek(from);
    let (mut ours, mut theirs, mut equal) = (local.next().await?, source.next().await?, None::<Range<Offset>>);
    while let (Some(one), Some(other)) = (&ours, &theirs) {
        let is_removed = |batch: &Batch, log: &L, next: &Batch| {
            batch.header.next_offset() <= if is_compacted { next.header.base_offset } else { log.offsets().start }
        };
        if is_removed(one, source, other) {
            ours = local.next().await?;
        } else if is_removed(other, local, one) {
            theirs = source.next().await?;
        } else if agree(&one.bytes, &other.bytes) {
            if one.shares_a_record(other)? {
                equal = Some(equal.map_or(one.header.base_offset, |run| run.start)..one.header.next_offset());
            }
            (ours, theirs) = (local.next().await?, source.next().await?);
        } else {
            return Ok((equal, Some(one.header.base_offset)));
        }
    }
    Ok((equal, None))
}

async fn has_batch_ending_at(log: &mut impl Log, end: Offset) -> Result<bool, Failure> {
    if end <= log.offsets().start {
        return Ok(false);
    }
    log.seek(end.plus(-1));
    Ok(log.next().await?.is_some_and(|batch| batch.header.next_offset() == end))
}

/// Whether the log has a record at each offset from `from` on, and no tombstone or marker there has begun to expire.
async fn is_uncleaned(log: &mut impl Log, mut from: Offset) -> Result<bool, Failure> {
    log.seek(from);
    while let Some(Batch { header, .. }) = log.next().await? {
        from = from.plus(header.record_count.into());
        if from != header.next_offset() || header.attributes.has_delete_horizon() {
            return Ok(false);
        }
    }
    Ok(from >= log.offsets().end)
}

/// How the local transactions end. The offsets are first offsets, unless stated.
#[derive(Default)]
struct Transactions {
    open: BTreeMap<ProducerId, Offset>,
    /// Those that are open at the common end.
    across: BTreeMap<ProducerId, Offset>,
    /// By producer and the offset of the marker.
    aborted: BTreeMap<(ProducerId, Offset), Offset>,
}

impl Transactions {
    async fn read(log: &mut impl Log, from: Offset, common_end: Offset) -> Result<Transactions, Failure> {
        let mut all = Transactions::default();
        log.seek(from);
        while let Some(batch) = log.next().await? {
            let (producer, base) = (batch.header.producer_id, batch.header.base_offset);
            if batch.header.is_control() {
                let Some(first) = all.open.remove(&producer) else { continue };
                if matches!(batch.records()?.first().and_then(ControlRecord::read), Some(ControlRecord::Abort { .. })) {
                    all.aborted.insert((producer, base), first);
                }
                if base < common_end {
                    all.across.remove(&producer);
                }
            } else if batch.header.is_transactional() {
                all.open.entry(producer).or_insert(base);
                if base < common_end {
                    all.across.entry(producer).or_insert(base);
                }
            }
        }
        Ok(all)
    }

    fn is_aborted(&self, header: &BatchHeader) -> bool {
        let (producer, base) = (header.producer_id, header.base_offset);
        let next = self.aborted.range((producer, base)..=(producer, Offset::MAX)).next();
        header.is_transactional() && next.is_some_and(|(_, first)| *first <= base)
    }
}

impl Batch {
    fn records(&self) -> Result<Vec<Record>, Failure> {
        let unreadable =
            |cause: String| Failure::failed(format!("the batch at offset {}: {cause}", self.header.base_offset));
        let records = Records::open(&self.bytes, stored_unpacked_bytes_max(&self.header));
        let records = records.map_err(|error| unreadable(error.to_string()))?;
        records.map(|record| record.map_err(|error| unreadable(error.to_string()))).collect()
    }

    /// Of two batches that agree. Compaction may have left them no record to compare.
    fn shares_a_record(&self, other: &Batch) -> Result<bool, Failure> {
        if self.header.crc == other.header.crc {
            return Ok(true);
        }
        let ours: BTreeSet<Offset> = self.records()?.iter().map(|record| record.offset).collect_tree();
        Ok(other.records()?.iter().any(|record| ours.contains(&record.offset)))
    }
}

/// The offsets before a fork in which both logs must be equal, if they have that many.
const RUN_MIN: i64 = 1_000;

#[cfg(test)]
mod tests;
