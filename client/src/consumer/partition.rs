//! Where a consumer stands in one partition, without I/O.

use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{LeaderEpoch, MonoTime, NodeId, Offset, TopicId, TopicPartition};
use thalweg_wire::batch::Batches;
use tracing::{debug, warn};

use super::added::AddedPartitions;
use super::epochs::Epochs;
use super::fetch::{FetchResult, ToFetch};
use super::lookup::{Found, Lookup, Question};
use super::progress::Progress;
use super::records::{Fetched, RecordSet};
use super::route::{Route, RouteEvent};
use super::{ConsumerStats, OffsetReset, RETRY_PAUSE, StartAt};
use crate::error::{ClientError, Result};
use crate::member::Position;
use crate::metadata::Metadata;
use crate::offsets::OffsetSpec;

/// ```text
/// Committed --the group's offset-->            At       (without one: Listing, by the reset policy)
/// Listing   --the leader's offset-->           At
/// At        --a new leader epoch-->            At, and no fetch until the position is validated
/// At        --truncation-->                    At the divergence, or Invalid without a policy
/// At        --out of range, a new topic id-->  Listing; without a policy, an error until a seek
/// ```
#[derive(Debug)]
pub(super) struct Partition {
    state: State,
    /// Changes whenever buffered records and requests in flight become void.
    pub(super) position_version: PositionVersion,
    /// Zero until it is known.
    pub(super) topic_id: TopicId,
    /// The coordinator named the id, and will assign a successor of the topic by itself.
    is_id_assigned: bool,
    /// Kept until a fetch confirms `topic_id`, which may come from an outdated snapshot.
    start: Option<StartAt>,
    /// Whether the application named the partition, and no metadata has shown it yet.
    may_not_exist: bool,
    is_deleted: bool,

    leader: Option<NodeId>,
    leader_epoch: LeaderEpoch,
    is_validated: bool,
    route: Route,
    pub(super) high_watermark: Option<Offset>,

    pub(super) is_paused: bool,
    /// Its topic has left the subscription, and the group has not taken it away yet.
    pub(super) is_unsubscribed: bool,
    pub(super) is_in_flight: bool,
    pub(super) retry_at: MonoTime,

    pub(super) marks: Arc<Progress>,
    /// Exclusive end of the records that were handed out with `marks`; `None` before the first position.
    handed_end: Option<Offset>,
}

/// Changes when the partition is assigned again or its reading restarts, which makes earlier responses outdated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct PositionVersion {
    assignment_number: u64,
    restart_count: u64,
}

#[derive(Debug)]
enum State {
    Committed,
    Listing(OffsetSpec),
    /// `fetched` runs ahead of `position` by what is buffered.
    At {
        position: Offset,
        fetched: Epochs,
    },
    Invalid(ClientError),
}

/// What the partitions of one consumer share.
#[derive(Debug)]
pub(super) struct Context {
    pub(super) policy: OffsetReset,
    pub(super) added: AddedPartitions,
    pub(super) stats: ConsumerStats,
    /// For the application. One that finds this occupied arises again after a pause.
    pub(super) error: Option<ClientError>,
    pub(super) needs_metadata: bool,
}

pub(super) enum Need {
    Lookup(Lookup),
    Fetch(NodeId, ToFetch),
}

impl Partition {
    /// `assigned_id` is `None` unless a group assigned the partition.
    pub(super) fn new(
        marks: Arc<Progress>,
        start: StartAt,
        assigned_id: Option<TopicId>,
        assignment_number: u64,
    ) -> Partition {
        let mut partition = Partition {
            state: State::Committed,
            position_version: PositionVersion { assignment_number, restart_count: 0 },
            topic_id: assigned_id.unwrap_or_default(),
            is_id_assigned: assigned_id.is_some_and(|id| !id.is_zero()),
            start: Some(start),
            may_not_exist: assigned_id.is_none(),
            is_deleted: false,
            leader: None,
            leader_epoch: LeaderEpoch::NONE,
            is_validated: false,
            route: Route::Leader,
            high_watermark: None,
            is_paused: false,
            is_unsubscribed: false,
            is_in_flight: false,
            retry_at: MonoTime::ZERO,
            marks,
            handed_end: None,
        };
        partition.seek(start);
        partition
    }

    pub(super) fn offset(&self) -> Option<Offset> {
        let State::At { position, .. } = self.state else { return None };
        Some(position)
    }

    pub(super) fn position_at(&self, offset: Offset) -> Position {
        let leader_epoch =
            if let State::At { fetched, .. } = &self.state { fetched.below(offset) } else { LeaderEpoch::NONE };
        Position { topic_id: self.topic_id, leader_epoch, offset }
    }

    /// Once every record is marked, this also passes the transaction markers after the last.
    pub(super) fn marked_offset(&self) -> Option<Offset> {
        let mark = Some(self.marks.offset()).filter(|mark| *mark >= Offset::ZERO)?;
        self.offset().filter(|_| Some(mark) >= self.handed_end).or(Some(mark))
    }

    /// Whether the first attempt to find the position is still under way.
    pub(super) fn is_starting(&self) -> bool {
        matches!(self.state, State::Committed | State::Listing(_)) && self.retry_at == MonoTime::ZERO
    }

    pub(super) fn is_held_back(&self) -> bool {
        self.is_paused || self.is_unsubscribed
    }

    pub(super) fn has_buffered(&self) -> bool {
        matches!(&self.state, State::At { position, fetched } if *position < fetched.end)
    }

    /// Whether its topic was deleted, according to `metadata`.
    pub(super) fn is_obsolete(&self, metadata: &Metadata) -> bool {
        let name = self.tp().topic.as_str();
        self.is_id_assigned && (self.is_deleted || metadata.topic_id(name).is_some_and(|id| id != self.topic_id))
    }

    pub(super) fn seek(&mut self, start: StartAt) {
        // Any other offset refers to the topic that was read so far.
        if self.start.is_some() || !matches!(start, StartAt::Offset(offset) if offset > Offset::ZERO) {
            self.start = Some(start);
        }
        match (start, &mut self.state) {
            (StartAt::Committed, _) => self.state = State::Committed,
            (StartAt::Spec(spec), _) => self.state = State::Listing(spec),
            (StartAt::Offset(offset), State::At { position, .. }) => {
                *position = offset;
                self.restart_marks(offset);
            }
            (StartAt::Offset(offset), _) => self.begin_at(offset, LeaderEpoch::NONE),
        }
        self.refetch();
    }

    /// Voids what is buffered or in flight.
    pub(super) fn refetch(&mut self) {
        self.position_version.restart_count += 1;
        (self.is_in_flight, self.retry_at) = (false, MonoTime::ZERO);
        if let State::At { position, fetched } = &mut self.state {
            fetched.move_to(*position);
        }
    }

    /// The application has received the records below `end`, one by one.
    pub(super) fn on_handed(&mut self, end: Offset) {
        self.handed_end = Some(end);
        self.advance_to(end);
    }

    pub(super) fn advance_to(&mut self, offset: Offset) {
        if let State::At { position, .. } = &mut self.state {
            *position = offset;
        }
    }

    pub(super) fn on_metadata(&mut self, metadata: &Metadata, context: &mut Context) {
        let tp = self.tp().clone();
        let topic = metadata.topic(tp.topic.as_str());
        let was_deleted = std::mem::replace(&mut self.is_deleted, topic.is_some_and(|topic| topic.is_missing()));
        if self.is_deleted && !was_deleted {
            warn!(%tp, "the topic does not exist, waiting for it");
        }
        let exists = topic.is_some_and(|topic| topic.partition(tp.partition.0).is_some());
        self.may_not_exist &= !exists;

        let had_leader = self.leader.take().is_some();
        match metadata.topic_id(tp.topic.as_str()).filter(|id| *id != self.topic_id) {
            Some(id) if self.topic_id.is_zero() => self.topic_id = id,
            Some(_) if self.is_id_assigned => return self.refetch(),
            Some(id) => {
                self.on_new_topic(id, context);
                if !exists {
                    warn!(%tp, "the new topic lacks this partition, waiting for it");
                }
            }
            None => {}
        }

        let Some((leader, leader_epoch)) = metadata.leader(tp.topic.as_str(), tp.partition.0) else { return };
        self.leader = Some(leader);
        if !had_leader {
            self.retry_at = MonoTime::ZERO;
        }
        if std::mem::replace(&mut self.leader_epoch, leader_epoch) != leader_epoch {
            self.is_validated = false;
            self.refetch();
        }
    }

    fn on_new_topic(&mut self, topic_id: TopicId, context: &mut Context) {
        if self.start.is_none() {
            warn!(tp = %self.tp(), "the topic was deleted and created again, resetting");
            context.stats.reset_count += 1;
        }
        (self.topic_id, self.high_watermark, self.handed_end, self.route) = (topic_id, None, None, Route::Leader);
        (self.state, self.marks) = (State::Invalid(self.no_offset()), self.marks.restarted(Offset::NONE));
        match self.start.or(context.policy.spec().map(StartAt::Spec)) {
            Some(start) => self.seek(start),
            None => self.refetch(),
        }
    }

    /// The request that is due. The caller sets `is_in_flight` if it sends it.
    pub(super) fn need(&mut self, metadata: &Metadata, context: &mut Context, now: MonoTime) -> Option<Need> {
        if self.is_in_flight || self.retry_at > now {
            return None;
        }
        let question = match (&self.state, self.leader) {
            (State::At { .. } | State::Invalid(_), _) if self.is_held_back() => return None,
            (State::Invalid(error), _) => return self.fail(error.clone(), context, now),
            (State::Committed, _) => Question::Committed,
            (State::Listing(_), None) if self.may_not_exist => Question::Exists,
            (State::Listing(_) | State::At { .. }, None) => return self.await_leader(metadata, context, now),
            (State::Listing(spec), Some(leader)) => Question::Offset(leader, *spec),
            (State::At { fetched, .. }, Some(leader)) => {
                let (offset, epoch) = (fetched.end, fetched.below(fetched.end));
                self.is_validated |= epoch == self.leader_epoch || epoch.min(self.leader_epoch) <= LeaderEpoch::NONE;
                if self.is_validated {
                    return Some(self.fetch_at(offset, leader, context));
                }
                Question::EpochEnd(leader, epoch)
            }
        };
        Some(Need::Lookup(Lookup {
            tp: self.tp().clone(),
            position_version: self.position_version,
            leader_epoch: self.leader_epoch,
            question,
        }))
    }

    fn await_leader(&mut self, metadata: &Metadata, context: &mut Context, now: MonoTime) -> Option<Need> {
        let topic = metadata.topic(self.tp().topic.as_str())?;
        let Some(code) = topic.error else {
            // The snapshot may predate the partition, or the topic id.
            (context.needs_metadata, self.retry_at) = (true, now.plus(LEADER_PAUSE));
            return None;
        };
        let error = ClientError::from_code(code, format!("topic {}", topic.name), None);
        if error.is_retriable() { None } else { self.fail(error, context, now) }
    }

    fn fetch_at(&self, offset: Offset, leader: NodeId, context: &Context) -> Need {
        let node = self.route.follower(self.leader_epoch).unwrap_or(leader);
        let fetch = ToFetch {
            tp: self.tp().clone(),
            topic_id: self.topic_id,
            position_version: self.position_version,
            offset,
            leader_epoch: self.leader_epoch,
            is_first: self.high_watermark.is_none(),
            is_from_follower: node != leader,
            hides_rack: self.route.hides_rack(),
            reports_deleted: context.policy.spec().is_none(),
        };
        Need::Fetch(node, fetch)
    }

    pub(super) fn on_lookup(&mut self, question: Question, found: Result<Found>, context: &mut Context, now: MonoTime) {
        self.is_in_flight = false;
        match (question, found) {
            (_, Err(error)) if error.is_retriable() => self.retry(&error, context, now),
            (_, Err(error)) => self.report(error, context, now),
            (Question::Exists, Ok(_)) => self.may_not_exist = false,
            (Question::Committed | Question::Offset(..), Ok(Some((offset, epoch)))) => self.begin_at(offset, epoch),
            (Question::Committed, Ok(None)) => match context.policy.spec() {
                Some(_) if context.added.is_unread(self.tp()) => self.state = State::Listing(OffsetSpec::Earliest),
                Some(spec) => self.state = State::Listing(spec),
                None => self.report(self.no_offset(), context, now),
            },
            (Question::Offset(_, OffsetSpec::Earliest | OffsetSpec::Latest), Ok(None)) => {
                self.retry_at = now.plus(RETRY_PAUSE);
            }
            // No record is as late as the time, so the next one will be.
            (Question::Offset(..), Ok(None)) => self.state = State::Listing(OffsetSpec::Latest),
            (Question::EpochEnd(..), Ok(found)) => self.validate(found, context),
        }
    }

    fn begin_at(&mut self, offset: Offset, epoch: LeaderEpoch) {
        self.state = State::At { position: offset, fetched: Epochs::new(offset, epoch) };
        self.is_validated = false;
        self.restart_marks(offset);
    }

    /// Keeps the marks below a new position, and ignores further ones of earlier records.
    fn restart_marks(&mut self, position: Offset) {
        // The first position counts as marked. Without a commit, the next owner could reset beyond unfinished records.
        let (mark, end) = self.handed_end.map_or((position, position), |end| (self.marks.offset(), end));
        (self.marks, self.handed_end) = (self.marks.restarted(mark.min(position)), Some(end.min(position)));
    }

    fn validate(&mut self, epoch_end: Found, context: &mut Context) {
        self.is_validated = true;
        let (State::At { position, fetched }, Some((end, epoch))) = (&self.state, epoch_end) else { return };
        let (offset, divergence) = (*position, fetched.divergence(epoch, end));
        if divergence >= offset {
            return;
        }

        warn!(tp = %self.tp(), %offset, %divergence, "the log was truncated below the position");
        context.stats.truncation_count += 1;
        self.restart_marks(divergence);
        self.advance_to(divergence);
        self.refetch();
        if context.policy == OffsetReset::None {
            self.state = State::Invalid(self.out_of_range(offset, divergence));
        }
    }

    /// Returns the records to buffer.
    pub(super) fn on_fetch(&mut self, result: FetchResult, context: &mut Context, now: MonoTime) -> Option<RecordSet> {
        self.is_in_flight = false;
        match result {
            FetchResult::Data(data) => {
                let set = self.on_data(data, context);
                self.route = self.route.after(if set.is_some() { RouteEvent::Records } else { RouteEvent::Empty }, now);
                return set;
            }
            FetchResult::Unchanged => (self.start, self.route) = (None, self.route.after(RouteEvent::Empty, now)),
            FetchResult::Redirected(node) => {
                self.route = self.route.after(RouteEvent::Redirected(node, self.leader_epoch), now);
            }
            FetchResult::FollowerFailed(event) => {
                debug!(tp = %self.tp(), "the follower failed, reading from the leader");
                self.route = self.route.after(event, now);
                (context.needs_metadata, self.retry_at) = (true, now.plus(RETRY_PAUSE));
            }
            // What is buffered comes first. The fetch fails again afterwards.
            FetchResult::OutOfRange if self.has_buffered() => self.retry_at = now.plus(RETRY_PAUSE),
            FetchResult::OutOfRange => self.reset(self.offset()?, context, now),
            FetchResult::Retry(error) => self.retry(&error, context, now),
            FetchResult::Failed(error) => self.report(error, context, now),
        }
        None
    }

    fn on_data(&mut self, data: Fetched, context: &mut Context) -> Option<RecordSet> {
        (self.start, self.high_watermark) = (None, Some(data.high_watermark));
        let State::At { fetched, .. } = &mut self.state else { return None };
        for (header, _) in Batches::new(&data.data).map_while(Result::ok) {
            fetched.extend(header.next_offset(), header.leader_epoch);
            if !header.is_control() {
                context.stats.fetched_record_count += u64::try_from(header.record_count).unwrap_or(0);
            }
        }
        // A start at the log's end has no record to take an epoch from.
        if fetched.end == data.high_watermark && fetched.below(fetched.end) == LeaderEpoch::NONE {
            *fetched = Epochs::new(fetched.end, self.leader_epoch);
        }
        (fetched.end > data.from).then(|| RecordSet::new(data, fetched.end))
    }

    fn reset(&mut self, offset: Offset, context: &mut Context, now: MonoTime) {
        let Some(spec) = context.policy.spec() else {
            return self.report(self.out_of_range(offset, self.high_watermark.unwrap_or(Offset::NONE)), context, now);
        };
        let policy = if spec == OffsetSpec::Earliest { "earliest" } else { "latest" };
        warn!(tp = %self.tp(), %offset, policy, "offset is not in the log, resetting");
        context.stats.reset_count += 1;
        self.handed_end = None;
        self.seek(StartAt::Spec(spec));
    }

    fn retry(&mut self, error: &ClientError, context: &mut Context, now: MonoTime) {
        debug!(tp = %self.tp(), %error, "a request failed, trying again");
        context.needs_metadata |= error.is_stale_metadata();
        self.retry_at = now.plus(RETRY_PAUSE);
    }

    fn report(&mut self, error: ClientError, context: &mut Context, now: MonoTime) {
        context.error.get_or_insert(error);
        self.retry_at = now.plus(RETRY_PAUSE);
    }

    fn fail(&mut self, error: ClientError, context: &mut Context, now: MonoTime) -> Option<Need> {
        self.report(error, context, now);
        None
    }

    fn no_offset(&self) -> ClientError {
        ClientError::NoOffset { topic: self.tp().topic.to_string(), partition: self.tp().partition.0 }
    }

    fn out_of_range(&self, offset: Offset, end: Offset) -> ClientError {
        let (topic, partition) = (self.tp().topic.to_string(), self.tp().partition.0);
        ClientError::OffsetOutOfRange { topic, partition, offset, start: Offset::NONE, end }
    }

    fn tp(&self) -> &TopicPartition {
        &self.marks.tp
    }
}

/// Between requests for metadata while a partition has no leader. New metadata ends the pause.
const LEADER_PAUSE: Duration = Duration::from_millis(500);
