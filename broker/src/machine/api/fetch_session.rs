//! Fetch sessions (KIP-227): the broker remembers a consumer's partitions, so that later requests name only the
//! changes.
//!
//! Transitions of a session, by the epoch of the request:
//! - `-1`: the named session ends, and the fetch has no session.
//! - `0`: the named session ends, and a new one begins if there is room, with every partition of the request.
//! - the expected epoch: partitions are added, changed and forgotten, and the epoch rises. A session left without
//!   partitions ends.
//! - any other epoch: an error, and the session is unchanged.
//!
//! The partitions of one session and of all sessions are bounded. A full fetch above a bound is served without a session. A
//! session that grows above one ends like an evicted one, so its client starts over with a full fetch.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{ErrorCode, LeaderEpoch, MonoTime, Offset, PartitionIndex, TopicId, TopicName};

/// Every session of this broker, at most `slots` of them.
#[derive(Debug)]
pub struct FetchSessions {
    slots: usize,
    sessions: BTreeMap<i32, Session>,
    /// Invariant: holds `(last_used, id)` of each session.
    by_last_use: BTreeSet<(MonoTime, i32)>,
    /// Of all sessions.
    partition_count: usize,
    limits: PartitionLimits,
    ended_count: u64,
}

#[derive(Clone, Copy, Debug)]
struct PartitionLimits {
    per_session: usize,
    total: usize,
}

/// Which topic a fetch means: by name up to version 12, by id from version 13.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TopicKey {
    Name(TopicName),
    Id(TopicId),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionKey {
    pub topic: TopicKey,
    pub partition: PartitionIndex,
}

/// One partition of a fetch, as the client asked for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    pub key: PartitionKey,
    /// The topic id when the client first asked by name; zero if unknown. A recreated topic gives an error, not its
    /// records.
    pub topic_id: TopicId,
    pub current_leader_epoch: LeaderEpoch,
    pub fetch_offset: Offset,
    pub last_fetched_epoch: LeaderEpoch,
    pub max_bytes: i32,
}

/// The session part of a fetch request.
#[derive(Clone, Debug)]
pub struct SessionRequest {
    pub session_id: i32,
    pub session_epoch: i32,
    pub by_topic_id: bool,
    pub wanted: Vec<Wanted>,
    pub forgotten: Vec<PartitionKey>,
}

/// What to fetch and how to answer it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchPlan {
    /// The session id in the response; 0 means no session.
    pub session_id: i32,
    /// Whether unchanged partitions are left out of the answer.
    pub incremental: bool,
    /// In the order in which they are served.
    pub wanted: Vec<Wanted>,
}

/// The result for one partition, which decides whether an incremental response lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answered {
    pub error: ErrorCode,
    pub high_watermark: Offset,
    pub log_start_offset: Offset,
    pub records_bytes: usize,
    /// The response has a preferred read replica or a diverging epoch, so it must list the partition.
    pub has_redirect: bool,
}

#[derive(Debug)]
struct Session {
    /// The epoch that the next request must carry; from 1, wraps to 1.
    epoch: i32,
    by_topic_id: bool,
    created: MonoTime,
    last_used: MonoTime,
    /// A partition keeps its index here, its slot, until the client forgets any partition.
    partitions: Vec<Cached>,
    slot_of: BTreeMap<PartitionKey, usize>,
    next_turn: u64,
}

#[derive(Debug)]
struct Cached {
    wanted: Wanted,
    /// Lower turns are served first. A partition that gets records goes to the end, so that it cannot starve the others.
    turn: u64,
    /// The offsets in the last response. `None` forces the next response to list the partition.
    answered: Option<(Offset, Offset)>,
}

impl FetchSessions {
    pub fn new(slots: usize) -> FetchSessions {
        FetchSessions {
            slots,
            sessions: BTreeMap::new(),
            by_last_use: BTreeSet::new(),
            partition_count: 0,
            limits: PARTITION_LIMITS,
            ended_count: 0,
        }
    }

    /// Lowers the total of partitions, so that the sessions take about `bytes` at most.
    pub(crate) fn fit_to(&mut self, bytes: usize) {
        self.limits.total = self.limits.total.min(bytes / PARTITION_BYTES);
    }

    pub fn session_count(&self) -> usize {
        self.sessions.len()
    }

    /// Merges a request into its session. `fresh_id` is positive and random; it names a new session if one begins.
    ///
    /// # Errors
    /// `FETCH_SESSION_ID_NOT_FOUND`, `INVALID_FETCH_SESSION_EPOCH`, `FETCH_SESSION_TOPIC_ID_ERROR`; the client starts over.
    pub fn begin(
        &mut self,
        now: MonoTime,
        request: SessionRequest,
        mut fresh_id: impl FnMut() -> i32,
    ) -> Result<FetchPlan, ErrorCode> {
        if request.session_epoch == EPOCH_FINAL || request.session_epoch == EPOCH_INITIAL {
            self.end(request.session_id);
            let wanted = last_of_each(request.wanted);
            let session_id = if request.session_epoch == EPOCH_INITIAL && !wanted.is_empty() {
                self.open(now, request.by_topic_id, &wanted, &mut fresh_id)
            } else {
                NO_SESSION
            };
            return Ok(FetchPlan { session_id, incremental: false, wanted });
        }
        let id = request.session_id;
        self.resume(now, request, |_, _| {})?;
        Ok(self.plan(id, &mut (0..self.size(id)).collect()))
    }

    /// As [`FetchSessions::begin`] for an incremental request, without making a plan. `named` gets each partition of the request, with
    /// its slot.
    pub(crate) fn resume(
        &mut self,
        now: MonoTime,
        request: SessionRequest,
        named: impl FnMut(usize, &Wanted),
    ) -> Result<(), ErrorCode> {
        let id = request.session_id;
        let session = self.sessions.get_mut(&id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.epoch != request.session_epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.by_topic_id != request.by_topic_id {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        self.by_last_use.remove(&(session.last_used, id));
        session.last_used = now;
        self.by_last_use.insert((now, id));
        let size_before = session.partitions.len();
        session.update(request.wanted, &request.forgotten, named);
        session.epoch = next_epoch(session.epoch);
        let size = session.partitions.len();
        self.partition_count = self.partition_count - size_before + size;
        if size > self.limits.per_session || self.partition_count > self.limits.total {
            self.end(id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        if size == 0 {
            self.end(id);
        }
        Ok(())
    }

    pub(crate) fn contains(&self, id: i32) -> bool {
        self.sessions.contains_key(&id)
    }

    /// The number of partitions in a session; 0 if it has ended.
    pub(crate) fn size(&self, id: i32) -> usize {
        self.sessions.get(&id).map_or(0, |session| session.partitions.len())
    }

    /// Rises whenever a session ends.
    pub(crate) fn ended_count(&self) -> u64 {
        self.ended_count
    }

    /// A plan for some slots of a session. Sorts `slots` into the plan's order, and removes those that no longer exist.
    pub(crate) fn plan(&self, id: i32, slots: &mut Vec<usize>) -> FetchPlan {
        let session = self.sessions.get(&id);
        let partitions = session.map_or(&[][..], |session| &session.partitions);
        slots.retain(|slot| *slot < partitions.len());
        slots.sort_unstable_by_key(|slot| partitions[*slot].turn);

        let wanted = slots.iter().map(|slot| partitions[*slot].wanted.clone()).collect();
        FetchPlan { session_id: session.map_or(NO_SESSION, |_| id), incremental: session.is_some(), wanted }
    }

    /// Records the results of a fetch. Returns, in the plan's order, whether the response must list each partition.
    /// Only an incremental response omits any.
    pub fn finish(&mut self, plan: &FetchPlan, answers: &[Answered]) -> Vec<bool> {
        let mut named = vec![!plan.incremental; plan.wanted.len()];
        let Some(session) = self.sessions.get_mut(&plan.session_id) else { return vec![true; plan.wanted.len()] };
        for ((wanted, answer), named) in plan.wanted.iter().zip(answers).zip(&mut named) {
            *named |= session.answered(&wanted.key, *answer);
        }
        named
    }

    fn open(&mut self, now: MonoTime, by_topic_id: bool, wanted: &[Wanted], fresh_id: &mut impl FnMut() -> i32) -> i32 {
        if !self.make_room(now, wanted.len()) {
            return NO_SESSION;
        }
        // Ids are random, so a few tries find a free one; without one the fetch has no session.
        let free = (0..ID_TRIES).map(|_| fresh_id()).find(|id| *id > 0 && !self.sessions.contains_key(id));
        let Some(id) = free else { return NO_SESSION };
        let mut session = Session {
            epoch: next_epoch(EPOCH_INITIAL),
            by_topic_id,
            created: now,
            last_used: now,
            partitions: Vec::new(),
            slot_of: BTreeMap::new(),
            next_turn: 0,
        };
        session.update(wanted.to_vec(), &[], |_, _| {});
        self.partition_count += session.partitions.len();
        self.sessions.insert(id, session);
        self.by_last_use.insert((now, id));
        id
    }

    pub(crate) fn end(&mut self, id: i32) {
        if let Some(session) = self.sessions.remove(&id) {
            self.by_last_use.remove(&(session.last_used, id));
            self.partition_count -= session.partitions.len();
            self.ended_count += 1;
        }
    }

    /// Whether a new session of `size` partitions fits. Only idle sessions are evicted for the sake of their partitions.
    fn make_room(&mut self, now: MonoTime, size: usize) -> bool {
        if size > self.limits.per_session {
            return false;
        }
        while self.partition_count + size > self.limits.total {
            if !self.evict_idle(now) {
                return false;
            }
        }
        self.sessions.len() < self.slots || self.evict_idle(now) || self.evict_smaller(now, size)
    }

    /// Ends the session that has been idle for longest, if that is long enough.
    fn evict_idle(&mut self, now: MonoTime) -> bool {
        let Some((last_used, idlest)) = self.by_last_use.first().copied() else { return false };
        let is_idle = now.since(last_used).as_millis() >= EVICTION_MS;
        if is_idle {
            self.end(idlest);
        }
        is_idle
    }

    /// Ends an old session that saves less than a new one of `size` partitions.
    fn evict_smaller(&mut self, now: MonoTime, size: usize) -> bool {
        let old = self.by_last_use.iter().filter(|(_, id)| {
            self.sessions.get(id).is_some_and(|session| now.since(session.created).as_millis() >= EVICTION_MS)
        });
        match old.map(|(_, id)| (self.size(*id), *id)).min() {
            Some((smallest, id)) if smallest < size => {
                self.end(id);
                true
            }
            Some(_) | None => false,
        }
    }
}

impl Session {
    fn update(&mut self, wanted: Vec<Wanted>, forgotten: &[PartitionKey], mut named: impl FnMut(usize, &Wanted)) {
        for wanted in wanted {
            let slot = self.slot_of.get(&wanted.key).copied().unwrap_or(self.partitions.len());
            named(slot, &wanted);
            if let Some(cached) = self.partitions.get_mut(slot) {
                // The topic id that the client began with stays, until it forgets the partition and adds it again.
                cached.wanted = Wanted { topic_id: cached.wanted.topic_id, ..wanted };
            } else {
                self.slot_of.insert(wanted.key.clone(), slot);
                self.partitions.push(Cached { wanted, turn: self.next_turn, answered: None });
                self.next_turn += 1;
            }
        }

        for key in forgotten {
            let Some(slot) = self.slot_of.remove(key) else { continue };
            self.partitions.swap_remove(slot);
            self.slot_of.extend(self.partitions.get(slot).map(|moved| (moved.wanted.key.clone(), slot)));
        }
        self.partitions.shrink_to(2 * self.partitions.len());
    }

    /// Whether the answer must name this partition.
    fn answered(&mut self, key: &PartitionKey, answer: Answered) -> bool {
        let Some(slot) = self.slot_of.get(key) else { return true };
        let cached = &mut self.partitions[*slot];
        let marks = (answer.high_watermark, answer.log_start_offset);
        let failed = answer.error.is_error();
        let changed = cached.answered != Some(marks);
        // After an error the next response always lists the partition, so that the client learns that the error has
        // ended.
        cached.answered = (!failed).then_some(marks);
        if answer.records_bytes > 0 {
            cached.turn = self.next_turn;
            self.next_turn += 1;
        }
        failed || changed || answer.has_redirect || answer.records_bytes > 0
    }
}

/// A partition named twice in one fetch is answered once, for the last mention.
fn last_of_each(wanted: Vec<Wanted>) -> Vec<Wanted> {
    let mut last = BTreeMap::new();
    for (index, wanted) in wanted.iter().enumerate() {
        last.insert(wanted.key.clone(), index);
    }
    if last.len() == wanted.len() {
        return wanted;
    }
    let kept = wanted.into_iter().enumerate().filter(|(index, wanted)| last.get(&wanted.key) == Some(index));
    kept.map(|(_, wanted)| wanted).collect()
}

fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).filter(|next| *next > 0).unwrap_or(1)
}

const NO_SESSION: i32 = 0;
const EPOCH_INITIAL: i32 = 0;
const EPOCH_FINAL: i32 = -1;
/// Kafka's `min.incremental.fetch.session.eviction.ms`.
const EVICTION_MS: u128 = 120_000;
const ID_TRIES: usize = 8;
/// A partition's entries in a session and in its watch take less.
const PARTITION_BYTES: usize = 400;
/// The total allows 1,000 partitions in each of the default 1,000 slots.
const PARTITION_LIMITS: PartitionLimits = PartitionLimits { per_session: 100_000, total: 1_000_000 };

#[cfg(test)]
mod tests {
    use super::*;

    fn key(topic: &str, partition: i32) -> PartitionKey {
        PartitionKey { topic: TopicKey::Name(TopicName::new(topic).unwrap()), partition: PartitionIndex(partition) }
    }

    fn wanted(topic: &str, partition: i32, offset: i64) -> Wanted {
        Wanted {
            key: key(topic, partition),
            topic_id: TopicId([1; 16]),
            current_leader_epoch: LeaderEpoch::NONE,
            fetch_offset: Offset(offset),
            last_fetched_epoch: LeaderEpoch::NONE,
            max_bytes: 1 << 20,
        }
    }

    fn request(session_id: i32, session_epoch: i32, wanted: Vec<Wanted>) -> SessionRequest {
        SessionRequest { session_id, session_epoch, by_topic_id: false, wanted, forgotten: vec![] }
    }

    fn answer(high_watermark: i64, records_bytes: usize) -> Answered {
        Answered {
            error: ErrorCode::None,
            high_watermark: Offset(high_watermark),
            log_start_offset: Offset::ZERO,
            records_bytes,
            has_redirect: false,
        }
    }

    fn at(ms: u64) -> MonoTime {
        MonoTime::ZERO.plus_ms(ms)
    }

    fn opened(sessions: &mut FetchSessions, count: i32) -> FetchPlan {
        let all = (0..count).map(|partition| wanted("t", partition, 0)).collect();
        sessions.begin(at(0), request(0, 0, all), || 7).unwrap()
    }

    #[test]
    fn an_incremental_answer_names_only_what_changed() {
        let mut sessions = FetchSessions::new(10);
        let full = opened(&mut sessions, 3);
        assert_eq!((full.session_id, full.incremental), (7, false));
        assert_eq!(sessions.finish(&full, &[answer(5, 0), answer(0, 0), answer(0, 0)]), [true, true, true]);
        let plan = sessions.begin(at(1), request(7, 1, vec![]), || 8).unwrap();
        assert!(plan.incremental && plan.wanted.len() == 3);
        assert_eq!(sessions.finish(&plan, &[answer(5, 0), answer(1, 0), answer(0, 9)]), [false, true, true]);
    }

    #[test]
    fn a_redirect_or_divergence_is_listed_although_no_offset_moved() {
        let mut sessions = FetchSessions::new(10);
        let plan = opened(&mut sessions, 1);
        sessions.finish(&plan, &[answer(5, 0)]);
        let plan = sessions.begin(at(1), request(7, 1, vec![]), || 8).unwrap();
        assert_eq!(sessions.finish(&plan, &[Answered { has_redirect: true, ..answer(5, 0) }]), [true]);
    }

    #[test]
    fn after_an_error_the_next_answer_names_the_partition_again() {
        let mut sessions = FetchSessions::new(10);
        let plan = opened(&mut sessions, 1);
        sessions.finish(&plan, &[answer(5, 0)]);
        let plan = sessions.begin(at(1), request(7, 1, vec![]), || 8).unwrap();
        let failed = Answered { error: ErrorCode::NotLeaderOrFollower, ..answer(5, 0) };
        assert_eq!(sessions.finish(&plan, &[failed]), [true]);
        let plan = sessions.begin(at(2), request(7, 2, vec![]), || 8).unwrap();
        assert_eq!(sessions.finish(&plan, &[answer(5, 0)]), [true]);
        let plan = sessions.begin(at(3), request(7, 3, vec![]), || 8).unwrap();
        assert_eq!(sessions.finish(&plan, &[answer(5, 0)]), [false]);
    }

    #[test]
    fn a_partition_that_was_given_records_waits_for_the_others() {
        let mut sessions = FetchSessions::new(10);
        let plan = opened(&mut sessions, 3);
        sessions.finish(&plan, &[answer(9, 100), answer(9, 0), answer(9, 0)]);
        let plan = sessions.begin(at(1), request(7, 1, vec![]), || 8).unwrap();
        let order: Vec<i32> = plan.wanted.iter().map(|wanted| wanted.key.partition.0).collect();
        assert_eq!(order, [1, 2, 0]);
    }

    #[test]
    fn a_wrong_id_epoch_or_naming_is_refused_and_changes_nothing() {
        let mut sessions = FetchSessions::new(10);
        opened(&mut sessions, 1);
        let begin =
            |sessions: &mut FetchSessions, request| sessions.begin(at(1), request, || 8).map(|plan| plan.session_id);
        assert_eq!(begin(&mut sessions, request(9, 1, vec![])), Err(ErrorCode::FetchSessionIdNotFound));
        assert_eq!(begin(&mut sessions, request(7, 2, vec![])), Err(ErrorCode::InvalidFetchSessionEpoch));
        let by_id = SessionRequest { by_topic_id: true, ..request(7, 1, vec![]) };
        assert_eq!(begin(&mut sessions, by_id), Err(ErrorCode::FetchSessionTopicIdError));
        assert_eq!(begin(&mut sessions, request(7, 1, vec![])), Ok(7));
    }

    #[test]
    fn forgotten_partitions_leave_and_an_empty_session_ends() {
        let mut sessions = FetchSessions::new(10);
        opened(&mut sessions, 2);
        let forget =
            |epoch, partition| SessionRequest { forgotten: vec![key("t", partition)], ..request(7, epoch, vec![]) };
        let plan = sessions.begin(at(1), forget(1, 0), || 8).unwrap();
        assert_eq!(plan.wanted.iter().map(|wanted| wanted.key.clone()).collect::<Vec<_>>(), [key("t", 1)]);
        let plan = sessions.begin(at(2), forget(2, 1), || 8).unwrap();
        assert_eq!((plan.session_id, sessions.session_count()), (0, 0));
    }

    #[test]
    fn a_full_fetch_of_a_known_session_replaces_it_and_a_final_one_ends_it() {
        let mut sessions = FetchSessions::new(10);
        opened(&mut sessions, 2);
        let plan = sessions.begin(at(1), request(7, 0, vec![wanted("t", 0, 4)]), || 8).unwrap();
        assert_eq!((plan.session_id, sessions.session_count()), (8, 1));
        let plan = sessions.begin(at(2), request(8, -1, vec![wanted("t", 0, 4)]), || 9).unwrap();
        assert_eq!((plan.session_id, plan.wanted.len(), sessions.session_count()), (0, 1, 0));
    }

    #[test]
    fn a_full_cache_gives_no_session_until_one_is_old_and_smaller_or_idle() {
        let mut sessions = FetchSessions::new(1);
        opened(&mut sessions, 1);
        let two = || vec![wanted("u", 0, 0), wanted("u", 1, 0)];
        assert_eq!(sessions.begin(at(1), request(0, 0, two()), || 8).unwrap().session_id, 0);
        // In use all along, but old and smaller than the newcomer.
        sessions.begin(at(119_999), request(7, 1, vec![]), || 8).unwrap();
        assert_eq!(sessions.begin(at(120_000), request(0, 0, two()), || 8).unwrap().session_id, 8);
        // Larger than the newcomer: stays until it is idle.
        let one = || vec![wanted("v", 0, 0)];
        sessions.begin(at(239_000), request(8, 1, vec![]), || 9).unwrap();
        assert_eq!(sessions.begin(at(240_001), request(0, 0, one()), || 9).unwrap().session_id, 0);
        assert_eq!(sessions.begin(at(359_000), request(0, 0, one()), || 9).unwrap().session_id, 9);
    }

    /// At most 3 partitions in a session, and 5 in all.
    fn bounded() -> FetchSessions {
        FetchSessions { limits: PartitionLimits { per_session: 3, total: 5 }, ..FetchSessions::new(10) }
    }

    fn partitions(indexes: std::ops::Range<i32>) -> Vec<Wanted> {
        indexes.map(|partition| wanted("t", partition, 0)).collect()
    }

    #[test]
    fn a_full_fetch_above_a_bound_is_served_without_a_session() {
        let mut sessions = bounded();
        let mut open = |ms, count, id| {
            let plan = sessions.begin(at(ms), request(0, 0, partitions(0..count)), || id).unwrap();
            assert_eq!(plan.wanted, partitions(0..count));
            plan.session_id
        };
        assert_eq!(open(0, 4, 7), 0);
        assert_eq!(open(0, 3, 7), 7);
        assert_eq!(open(1, 3, 8), 0);
        assert_eq!(open(1, 2, 8), 8);
        assert_eq!(open(119_999, 1, 9), 0);
        assert_eq!(open(120_000, 3, 9), 9, "an idle session makes room");
        assert_eq!([7, 8, 9].map(|id| sessions.size(id)), [0, 2, 3]);
    }

    #[test]
    fn the_total_follows_the_memory() {
        let mut sessions = FetchSessions::new(10);
        sessions.fit_to(2 * PARTITION_BYTES);
        let mut open = |count| sessions.begin(at(0), request(0, 0, partitions(0..count)), || 7).unwrap().session_id;
        assert_eq!((open(3), open(2)), (0, 7));
    }

    #[test]
    fn a_session_that_grows_above_a_bound_ends_and_frees_its_room() {
        let mut sessions = bounded();
        opened(&mut sessions, 3);
        sessions.begin(at(0), request(0, 0, partitions(0..2)), || 8).unwrap();
        let mut resume = |request| sessions.resume(at(1), request, |_, _| {});
        assert_eq!(resume(SessionRequest { forgotten: vec![key("t", 0)], ..request(7, 1, partitions(3..4)) }), Ok(()));
        assert_eq!(resume(request(8, 1, partitions(2..3))), Err(ErrorCode::FetchSessionIdNotFound), "6 in all");
        assert_eq!(resume(request(7, 2, partitions(4..5))), Err(ErrorCode::FetchSessionIdNotFound), "4 in one");
        assert_eq!((sessions.session_count(), sessions.partition_count), (0, 0));
    }

    #[test]
    fn a_partition_named_twice_counts_once_for_the_last_mention() {
        let mut sessions = FetchSessions::new(0);
        let plan = sessions.begin(at(0), request(0, 0, vec![wanted("t", 0, 1), wanted("t", 0, 2)]), || 7).unwrap();
        assert_eq!(plan.wanted, [wanted("t", 0, 2)]);
    }

    #[test]
    fn epochs_wrap_to_one() {
        assert_eq!((next_epoch(0), next_epoch(i32::MAX)), (1, 1));
    }
}
