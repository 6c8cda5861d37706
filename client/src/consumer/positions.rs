//! A consumer's partitions and the records buffered for them, without I/O.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use thalweg_model::{LeaderEpoch, MonoTime, NodeId, Offset, TopicId, TopicName, TopicPartition};

use super::added::AddedPartitions;
use super::budget::Charge;
use super::fetch::{FetchResult, ToFetch};
use super::lookup::{Found, Lookup};
use super::partition::{Context, Need, Partition, PositionVersion};
use super::progress::Progress;
use super::{ConsumerRecord, ConsumerStats, OffsetReset, RETRY_PAUSE, RecordSet, StartAt};
use crate::error::Result;
use crate::member::{Activity, Position};
use crate::metadata::Metadata;

/// Records are handed out only while [`Positions::is_planned`], because only a plan drops the void ones.
#[derive(Debug)]
pub(super) struct Positions {
    partitions: BTreeMap<TopicPartition, Partition>,
    /// Oldest first. The first may be ahead of its partition's position, until [`Positions::settle`].
    ready: VecDeque<Buffered>,
    /// Of paused partitions, until another partition needs the room.
    held: VecDeque<Buffered>,
    /// The last two ids under which each topic gave records, newest first. They outlast the assignment, as the
    /// application's own offsets may.
    read_ids: BTreeMap<TopicName, [TopicId; 2]>,
    /// How much the application has taken of the set that the last poll returned, until that counts as processed.
    pub(super) polled: Option<Arc<Progress>>,
    pub(super) context: Context,
    metadata: Arc<Metadata>,
    activity: Activity,
    assignment_count: u64,
    /// Whether nothing has happened since the last plan that could change it.
    pub(super) is_planned: bool,
    planned_at: MonoTime,
}

#[derive(Debug)]
struct Buffered {
    set: RecordSet,
    position_version: PositionVersion,
    marks: Arc<Progress>,
    charge: Arc<Charge>,
}

/// The requests that are due.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// These count as sent.
    pub(super) lookups: Vec<Lookup>,
    pub(super) fetches: BTreeMap<NodeId, Vec<ToFetch>>,
    pub(super) retry_at: Option<MonoTime>,
}

impl Positions {
    pub(super) fn new(policy: OffsetReset, activity: Activity) -> Positions {
        Positions {
            partitions: BTreeMap::new(),
            ready: VecDeque::new(),
            held: VecDeque::new(),
            read_ids: BTreeMap::new(),
            polled: None,
            context: Context {
                policy,
                added: AddedPartitions::default(),
                stats: ConsumerStats::default(),
                error: None,
                needs_metadata: false,
            },
            metadata: Arc::default(),
            activity,
            assignment_count: 0,
            is_planned: false,
            planned_at: MonoTime::ZERO,
        }
    }

    pub(super) fn partitions(&self) -> &BTreeMap<TopicPartition, Partition> {
        &self.partitions
    }

    pub(super) fn edit(&mut self) -> &mut BTreeMap<TopicPartition, Partition> {
        self.settle();
        self.is_planned = false;
        &mut self.partitions
    }

    /// Returns `false` for a partition that is assigned already, which keeps its position.
    pub(super) fn add(&mut self, tp: &TopicPartition, start: StartAt, assigned_id: Option<TopicId>) -> bool {
        if self.partitions.contains_key(tp) {
            return false;
        }
        self.assignment_count += 1;
        let marks = Progress::new(tp.clone(), self.activity.clone());
        let mut partition = Partition::new(marks, start, assigned_id, self.assignment_count);
        partition.on_metadata(&self.metadata, &mut self.context);
        self.polled.take_if(|polled| polled.tp == *tp);
        self.edit().insert(tp.clone(), partition);
        true
    }

    pub(super) fn remove(&mut self, gone: &BTreeSet<TopicPartition>) {
        for tp in gone {
            if self.offset(tp) > Some(Offset::ZERO) {
                self.context.added.on_read(tp);
            }
        }
        self.edit().retain(|tp, _| !gone.contains(tp));
        self.ready.retain(|buffered| !gone.contains(&buffered.set.tp));
    }

    /// `None` if the partition is not assigned. A plan visits every partition, and a reader with an end pauses each of them, so only
    /// buffered records ask for a new one.
    pub(super) fn pause(&mut self, tp: &TopicPartition) -> Option<()> {
        self.settle();
        let partition = self.partitions.get_mut(tp)?;
        partition.is_paused = true;
        let is_being_read = self.ready.front().is_some_and(|buffered| buffered.set.tp == *tp);
        self.is_planned &= !partition.has_buffered() && !is_being_read;
        Some(())
    }

    /// The next record for the application; `None` until it is known.
    pub(super) fn offset(&self, tp: &TopicPartition) -> Option<Offset> {
        let partition = self.partitions.get(tp)?;
        let reading = self.ready.front().filter(|buffered| buffered.position_version == partition.position_version);
        reading.and_then(|buffered| buffered.set.taken_end()).or(partition.offset())
    }

    /// Adds the topic id and the epoch to an offset that the application names.
    pub(super) fn position_at(&self, tp: &TopicPartition, offset: Offset) -> Position {
        let unknown = Position { topic_id: TopicId::ZERO, leader_epoch: LeaderEpoch::NONE, offset };
        let position = self.partitions.get(tp).map_or(unknown, |partition| partition.position_at(offset));
        if offset <= self.offset(tp).unwrap_or(Offset::ZERO) {
            return position;
        }
        // The consumer has not reached this offset, so it may come from a deleted topic of the same name.
        let earlier = self.read_ids.get(&tp.topic).into_iter().flatten().rfind(|id| **id != position.topic_id);
        Position { topic_id: earlier.copied().unwrap_or(position.topic_id), ..position }
    }

    /// What counts as processed.
    pub(super) fn processed(&mut self, is_marked_only: bool) -> BTreeMap<TopicPartition, Position> {
        self.settle();
        let processed = |(tp, partition): (&TopicPartition, &Partition)| {
            let offset = if is_marked_only { partition.marked_offset() } else { partition.offset() }?;
            let polled = self.polled.as_ref().filter(|polled| polled.tp == *tp);
            Some((tp.clone(), partition.position_at(polled.map_or(offset, |polled| polled.offset().min(offset)))))
        };
        self.partitions.iter().filter_map(processed).collect()
    }

    /// Keeps a later automatic commit from falling below `offsets`. Those beyond the position are left out.
    pub(super) fn on_committed_by_hand(&self, offsets: &BTreeMap<TopicPartition, Offset>) {
        for progress in self.partitions.values().map(|partition| &partition.marks).chain(&self.polled) {
            if let Some((named, position)) = offsets.get(&progress.tp).zip(self.offset(&progress.tp))
                && *named <= position
            {
                progress.raise(*named);
            }
        }
    }

    pub(super) fn has_buffered(&self) -> bool {
        !self.ready.is_empty()
    }

    pub(super) fn on_metadata(&mut self, metadata: Arc<Metadata>) {
        if !Arc::ptr_eq(&self.metadata, &metadata) {
            self.edit();
            self.partitions.values_mut().for_each(|partition| partition.on_metadata(&metadata, &mut self.context));
            self.context.added.on_metadata(&metadata);
            self.metadata = metadata;
        }
    }

    pub(super) fn plan(&mut self, now: MonoTime) -> Plan {
        self.settle();
        let mut plan = Plan::default();
        for partition in self.partitions.values_mut() {
            match partition.need(&self.metadata, &mut self.context, now) {
                Some(Need::Lookup(lookup)) => {
                    partition.is_in_flight = true;
                    plan.lookups.push(lookup);
                }
                Some(Need::Fetch(node, fetch)) => plan.fetches.entry(node).or_default().push(fetch),
                None if partition.retry_at > now => {
                    plan.retry_at = Some(plan.retry_at.map_or(partition.retry_at, |at| at.min(partition.retry_at)));
                }
                None => {}
            }
        }

        for buffered in std::mem::take(&mut self.held).into_iter().chain(std::mem::take(&mut self.ready)) {
            match if_current(&mut self.partitions, &buffered.set.tp, buffered.position_version) {
                Some(partition) if partition.is_held_back() => self.held.push_back(buffered),
                Some(_) => self.ready.push_back(buffered),
                None => {}
            }
        }
        (self.is_planned, self.planned_at) = (true, now);
        plan
    }

    /// Frees what paused partitions have buffered. Returns whether there was anything.
    pub(super) fn drop_held(&mut self) -> bool {
        let held = std::mem::take(&mut self.held);
        for buffered in &held {
            if let Some(partition) = if_current(&mut self.partitions, &buffered.set.tp, buffered.position_version) {
                partition.refetch();
            }
        }
        !held.is_empty()
    }

    pub(super) fn on_sent(&mut self, fetch: &ToFetch) {
        if let Some(partition) = if_current(&mut self.partitions, &fetch.tp, fetch.position_version) {
            partition.is_in_flight = true;
        }
    }

    pub(super) fn on_lookups(&mut self, results: Vec<(Lookup, Result<Found>)>, now: MonoTime) {
        self.edit();
        for (lookup, found) in results {
            if let Some(partition) = if_current(&mut self.partitions, &lookup.tp, lookup.position_version) {
                partition.on_lookup(lookup.question, found, &mut self.context, now);
            }
        }
    }

    pub(super) fn on_fetch(&mut self, results: Vec<(ToFetch, FetchResult)>, charge: &Arc<Charge>, now: MonoTime) {
        self.edit();
        for (ToFetch { tp, topic_id, position_version, .. }, result) in results {
            let Some(partition) = if_current(&mut self.partitions, &tp, position_version) else { continue };
            if let Some(set) = partition.on_fetch(result, &mut self.context, now) {
                let ids = self.read_ids.entry(tp.topic).or_insert([topic_id; 2]);
                if ids[0] != topic_id {
                    *ids = [topic_id, ids[0]];
                }
                let (marks, charge) = (Arc::clone(&partition.marks), Arc::clone(charge));
                self.ready.push_back(Buffered { set, position_version, marks, charge });
            }
        }
    }

    /// Moves the position behind the whole set.
    pub(super) fn next_set(&mut self) -> Option<RecordSet> {
        let Buffered { mut set, marks, .. } = self.pop()?;
        let progress = marks.restarted(set.taken_end().unwrap_or(set.first_offset()));
        set.report_to(Arc::clone(self.polled.insert(progress)));
        Some(set)
    }

    /// Moves the position behind the record. A corrupt batch ends the records and becomes the context's error.
    #[inline]
    pub(super) fn next_record(&mut self) -> Option<ConsumerRecord> {
        self.activity.note();
        loop {
            let buffered = self.ready.front_mut()?;
            match buffered.set.next() {
                Some(Ok(record)) => return Some(ConsumerRecord { record, marks: Arc::clone(&buffered.marks) }),
                Some(Err(error)) => {
                    let (tp, retry_at) = (buffered.set.tp.clone(), self.planned_at.plus(RETRY_PAUSE));
                    self.context.error = Some(error);
                    let partition = self.edit().get_mut(&tp)?;
                    partition.refetch();
                    partition.retry_at = retry_at;
                    return None;
                }
                None => drop(self.pop()),
            }
        }
    }

    fn pop(&mut self) -> Option<Buffered> {
        self.settle();
        let buffered = self.ready.pop_front()?;
        // The last set of a response frees its part of the budget.
        self.is_planned &= Arc::strong_count(&buffered.charge) > 1;
        self.partitions.get_mut(&buffered.set.tp)?.advance_to(buffered.set.next_offset);
        Some(buffered)
    }

    /// Tells the partition that is being read how far it has come. Doing so for each record would cost a lookup.
    fn settle(&mut self) {
        if let Some(Buffered { set, position_version, .. }) = self.ready.front()
            && let Some(end) = set.taken_end()
            && let Some(partition) = if_current(&mut self.partitions, &set.tp, *position_version)
        {
            partition.on_handed(end);
        }
    }
}

fn if_current<'a>(
    partitions: &'a mut BTreeMap<TopicPartition, Partition>,
    tp: &TopicPartition,
    position_version: PositionVersion,
) -> Option<&'a mut Partition> {
    partitions.get_mut(tp).filter(|partition| partition.position_version == position_version)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consumer::topic_partition;

    #[test]
    fn a_pause_without_buffered_records_keeps_the_plan() {
        let mut positions = Positions::new(OffsetReset::Earliest, Activity::default());
        let [assigned, other] = [0, 1].map(|index| topic_partition("t", index).unwrap());
        positions.add(&assigned, StartAt::Offset(Offset(5)), None);
        positions.plan(MonoTime::ZERO);
        assert_eq!([positions.pause(&assigned), positions.pause(&other)], [Some(()), None]);
        assert!(positions.is_planned && positions.partitions()[&assigned].is_paused);
    }
}
