//! Finds a record by its timestamp, in the local log and in the bucket.
//!
//! Pages, objects and chunks each state their largest timestamp. The search always opens the part that could hold the best
//! record, until that part is a record. A part's timestamp is only a bound: it can be that of a marker or of a deleted record.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_bucket::manifest;
use thalweg_model::{ErrorCode, Offset, Timestamp};
use thalweg_proto::v1::{BucketHead, ObjectEntry};
use thalweg_storage::{ReadError, TimestampOffset};
use thalweg_wire::batch::Batches;
use thalweg_wire::records::{Records, stored_unpacked_bytes_max};
use tokio::time::Instant;

use super::chunk::Chunk;
use super::footers::{Footer, Role};
use super::{TierReader, history, is_evicted};
use crate::partition::error_map;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Goal {
    /// The first record with this timestamp or a later one.
    AtLeast(Timestamp),
    /// The first record with the largest timestamp.
    Largest,
}

/// Higher is better.
type Merit = (i64, Reverse<i64>);

enum Part {
    Bucket,
    Page(ObjectEntry),
    Object(ObjectEntry),
    Chunk(Arc<Footer>, usize),
    Record(TimestampOffset),
}

/// The parts that are left to open.
struct Candidates {
    goal: Goal,
    /// Those that are read from the bucket.
    offsets: Range<Offset>,
    parts: Vec<(Merit, Part)>,
}

impl Goal {
    /// Of the best record that a part with this largest timestamp and first offset can hold. `None` if no record matches.
    fn merit(self, max_timestamp: i64, base_offset: i64) -> Option<Merit> {
        match self {
            Goal::AtLeast(timestamp) => (max_timestamp >= timestamp.0).then_some((0, Reverse(base_offset))),
            Goal::Largest => (max_timestamp >= 0).then_some((max_timestamp, Reverse(base_offset))),
        }
    }
}

impl Candidates {
    fn add(&mut self, max_timestamp: i64, offsets: Range<i64>, part: Part) {
        if offsets.start < self.offsets.end.0 && offsets.end > self.offsets.start.0 {
            self.parts.extend(self.goal.merit(max_timestamp, offsets.start).map(|merit| (merit, part)));
        }
    }

    fn add_record(&mut self, found: Option<TimestampOffset>) {
        let rated =
            |found: TimestampOffset| Some((self.goal.merit(found.timestamp.0, found.offset.0)?, Part::Record(found)));
        self.parts.extend(found.and_then(rated));
    }

    fn add_objects(&mut self, listing: &Footer) {
        for entry in manifest::entries(&listing.content) {
            self.add(entry.max_timestamp, entry.base_offset..entry.end_offset, Part::Object(*entry));
        }
    }

    fn take_best(&mut self) -> Option<Part> {
        let best = (0..self.parts.len()).max_by_key(|index| self.parts[*index].0)?;
        Some(self.parts.swap_remove(best).1)
    }
}

impl TierReader<'_> {
    /// Among the records from the log start to `bound`.
    ///
    /// # Errors
    /// 56 if the log or an object cannot be read, or the bucket has not answered by `deadline`.
    pub(crate) async fn search(
        self,
        goal: Goal,
        bound: Offset,
        deadline: Instant,
    ) -> Result<Option<TimestampOffset>, ErrorCode> {
        loop {
            let (log_start, local_start) = (self.partition.log_start_offset(), self.local_start());
            let partition = Arc::clone(self.partition);
            let local = self.manager.tier_cache.searches.run(move || match goal {
                Goal::AtLeast(timestamp) => partition.view().offset_for_timestamp(timestamp, bound),
                Goal::Largest => partition.view().max_timestamp(bound),
            });
            let local = match local.await.ok_or(ErrorCode::NotLeaderOrFollower)? {
                Err(_) if is_evicted(self.partition, local_start) => continue,
                Err(error) => {
                    self.partition.integrity().suspect_after(self.partition.tp(), local_start, &error);
                    return Err(error_map::read(&error));
                }
                Ok(local) => local,
            };
            // After the local search, so that records which were evicted during it are included.
            let evicted = log_start..self.local_start().min(bound);
            if history(self.partition).is_none() {
                return Ok(local);
            }
            let found = self.search_bucket(goal, evicted, local, deadline).await;
            let log_start_now = self.partition.log_start_offset();
            match found {
                Err(_) if log_start_now != log_start && Instant::now() < deadline => {}
                Ok(Some(found)) if found.offset < log_start_now => {
                    // A trim has overtaken the search. The local log follows it shortly.
                    let is_trimmed = || self.local_start() > found.offset;
                    self.wait(deadline, || is_trimmed().then_some(()).ok_or_else(|| self.pending())).await?;
                }
                found => return found,
            }
        }
    }

    /// The better of `local` and the best record of `offsets`.
    async fn search_bucket(
        self,
        goal: Goal,
        offsets: Range<Offset>,
        local: Option<TimestampOffset>,
        deadline: Instant,
    ) -> Result<Option<TimestampOffset>, ErrorCode> {
        if offsets.is_empty() {
            return Ok(local);
        }
        let covers = |head: &Arc<BucketHead>| head.end_offset >= offsets.end.0;
        let head = self.wait(deadline, || history(self.partition).filter(covers).ok_or_else(|| self.pending())).await?;
        let mut candidates = Candidates { goal, offsets: offsets.clone(), parts: Vec::new() };
        candidates.add(head.max_timestamp, head.log_start_offset..head.end_offset, Part::Bucket);
        candidates.add_record(local);
        while let Some(part) = candidates.take_best() {
            match part {
                Part::Record(found) => return Ok(Some(found)),
                Part::Bucket => {
                    let listing = self.wait(deadline, || self.manifest(&head, offsets.end.plus(-1))).await?;
                    for (page, last) in listing.content.pages.iter().filter_map(|page| Some((page, page.last?))) {
                        candidates.add(page.max_timestamp, page.base_offset..last.end_offset, Part::Page(last));
                    }
                    candidates.add_objects(&listing);
                }
                Part::Page(last) => {
                    let listing = self.wait(deadline, || self.footer(Role::Manifest, &last)).await?;
                    candidates.add_objects(&listing);
                }
                Part::Object(entry) => {
                    let Some(object) = self.wait(deadline, || self.remaining(&head, &entry)).await? else { continue };
                    for (index, chunk) in object.content.chunks.iter().enumerate() {
                        let Range { start, end } = object.offsets_of(index);
                        candidates.add(chunk.max_timestamp, start.0..end.0, Part::Chunk(Arc::clone(&object), index));
                    }
                }
                Part::Chunk(object, index) => {
                    let chunk = self.wait(deadline, || self.chunk(&object, index)).await?;
                    let (searched, offsets) = (Arc::clone(&chunk), offsets.clone());
                    let found =
                        self.manager.tier_cache.searches.run(move || search_chunk(&searched, goal, &offsets)).await;
                    self.release(&chunk);
                    let found = found.ok_or(ErrorCode::NotLeaderOrFollower)?;
                    candidates.add_record(found.map_err(|error| self.discard(&chunk, &error))?);
                }
            }
        }
        Ok(None)
    }
}

/// Blocks.
fn search_chunk(chunk: &Chunk, goal: Goal, offsets: &Range<Offset>) -> Result<Option<TimestampOffset>, ReadError> {
    let slice = chunk.read(offsets.start, Offset::MAX, usize::MAX, true)?;
    let bytes = Bytes::from(slice.read()?);
    let corrupt = || ReadError::Corrupt { offset: slice.first_offset };
    let (mut best, mut best_merit) = (None, None);
    for batch in Batches::new(&bytes) {
        let (header, batch) = batch.map_err(|_| corrupt())?;
        let may_be_better = goal.merit(header.max_timestamp.0, header.base_offset.0) > best_merit;
        if !may_be_better || header.is_control() || header.record_count == 0 {
            continue;
        }
        for record in
            Records::open(&bytes.slice_ref(batch), stored_unpacked_bytes_max(&header)).map_err(|_| corrupt())?
        {
            let record = record.map_err(|_| corrupt())?;
            let (timestamp, offset, leader_epoch) = (record.timestamp, record.offset, header.leader_epoch);
            if offsets.contains(&offset) && goal.merit(timestamp.0, offset.0) > best_merit {
                best_merit = goal.merit(timestamp.0, offset.0);
                best = Some(TimestampOffset { timestamp, offset, leader_epoch });
            }
        }
    }
    Ok(best)
}
