//! One member's side of a classic group, without I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_model::{ErrorCode, MonoTime};

use super::handover::{Assignment, ChangeKind, Generation, Handover};
use crate::consumer::Assignor;
use crate::consumer::protocol::{Held, TopicPartitions};
use crate::error::ClientError;
use crate::metadata::Metadata;

/// ```text
/// Settled   --a rebalance, another subscription, changed topics-->  Preparing
/// Preparing --the application confirms-->                           Joining
/// Joining   --JoinGroup and SyncGroup succeed-->                    Settled
/// any       --expelled, refused, or the application is overdue-->   Settled, without a generation
/// ```
/// A member with a generation sends heartbeats unless it is joining. One request is in flight at a time.
///
/// Source: Kafka's classic group protocol, KIP-345 (static members), KIP-394 (member id required), KIP-429.
#[derive(Debug)]
pub(super) struct Classic {
    pub(super) config: ClassicConfig,
    state: State,
    /// Its id is -1 while none is held.
    pub(super) generation: Generation,
    topics: BTreeSet<String>,
    /// Cleared when a join is sent, so that a reason which arises during one join causes another.
    needs_join: bool,
    /// On the leader: the partition counts that the group's assignment covers.
    pub(super) counts: BTreeMap<String, i32>,
    held: Held,
    heartbeat_at: MonoTime,
}

#[derive(Clone, Debug)]
pub(crate) struct ClassicConfig {
    pub(crate) assignors: Vec<Assignor>,
    pub(crate) session_timeout: Duration,
    pub(crate) heartbeat_interval: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Settled,
    Preparing,
    Joining,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Request {
    Heartbeat(Generation),
    Join(Join),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Join {
    pub(super) generation: Generation,
    pub(super) topics: BTreeSet<String>,
    pub(super) owned: TopicPartitions,
    pub(super) held: Held,
}

/// The outcome of a SyncGroup.
#[derive(Debug, Default)]
pub(super) struct Synced {
    pub(super) assignment: Assignment,
    /// Empty unless this member leads.
    pub(super) counts: BTreeMap<String, i32>,
}

impl Classic {
    pub(super) fn new(config: ClassicConfig) -> Classic {
        Classic {
            config,
            state: State::Settled,
            generation: Generation { member_id: String::new(), generation_id: -1 },
            topics: BTreeSet::new(),
            needs_join: false,
            counts: BTreeMap::new(),
            held: Held::default(),
            heartbeat_at: MonoTime::ZERO,
        }
    }

    pub(super) fn is_joining(&self) -> bool {
        self.state == State::Joining
    }

    pub(super) fn is_stable(&self) -> bool {
        self.state == State::Settled && !self.needs_join && self.has_generation()
    }

    /// `None` while the member sends no heartbeats.
    pub(super) fn heartbeat_at(&self) -> Option<MonoTime> {
        (self.has_generation() && !self.is_joining()).then_some(self.heartbeat_at)
    }

    pub(super) fn subscribe(&mut self, topics: &BTreeSet<String>) {
        self.needs_join |= self.topics != *topics || !(self.has_generation() || self.is_joining());
        self.topics.clone_from(topics);
    }

    /// The leader assigns again when one of the group's topics appears, grows or is deleted.
    pub(super) fn on_metadata(&mut self, metadata: &Metadata) {
        self.needs_join |= self.counts.iter().any(|(name, count)| {
            let topic = metadata.topic(name).filter(|topic| topic.error.is_none() || topic.is_missing());
            topic.is_some_and(|topic| topic.partition_count() != *count)
        });
    }

    /// Makes the transitions that wait for the application.
    pub(super) fn reconcile(&mut self, handover: &mut Handover) {
        if handover.waiting().is_some() {
            return;
        }
        match self.state {
            State::Settled if self.needs_join => {
                // Any of the assignors may be chosen.
                let keeps_partitions = self.config.assignors.iter().all(|assignor| assignor.is_cooperative());
                handover.offer(ChangeKind::PrepareJoin { keeps_partitions });
                self.state = State::Preparing;
            }
            State::Preparing => self.state = State::Joining,
            State::Settled | State::Joining => {}
        }
    }

    pub(super) fn next_request(&mut self, handover: &Handover, now: MonoTime) -> Option<Request> {
        if !self.is_joining() {
            return (self.heartbeat_at()? <= now).then(|| Request::Heartbeat(self.generation.clone()));
        }
        self.needs_join = false;
        self.counts.clear();
        Some(Request::Join(Join {
            generation: self.generation.clone(),
            topics: self.topics.clone(),
            owned: by_name(&handover.owned),
            held: self.held.clone(),
        }))
    }

    pub(super) fn on_heartbeat(&mut self, now: MonoTime) {
        self.heartbeat_at = now.plus(self.config.heartbeat_interval);
    }

    pub(super) fn on_synced(&mut self, synced: Synced, handover: &mut Handover, now: MonoTime) {
        let Synced { assignment, counts } = synced;
        // Another round passes on what a cooperative member gives up, or replaces the assignment that a static
        // member inherits from an instance with other topics.
        self.needs_join |= handover.owned.keys().any(|tp| !assignment.contains_key(tp))
            || assignment.keys().any(|tp| !self.topics.contains(tp.topic.as_str()));
        self.held = Held { partitions: by_name(&assignment), generation_id: self.generation.generation_id };
        (self.state, self.counts) = (State::Settled, counts);
        self.on_heartbeat(now);
        handover.offer(ChangeKind::Assign(assignment, self.generation.clone()));
    }

    pub(super) fn on_error(&mut self, error: ClientError, handover: &mut Handover, now: MonoTime) {
        match error.code() {
            Some(ErrorCode::RebalanceInProgress) => {
                self.needs_join = true;
                self.on_heartbeat(now);
            }
            Some(code @ ErrorCode::IllegalGeneration) => self.lose(code, None, handover),
            // In response to a first join, this means that the id belongs to another kind of group.
            Some(code @ ErrorCode::GroupIdNotFound) if !self.has_generation() => self.lose(code, Some(error), handover),
            Some(code @ (ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound)) => {
                self.generation.member_id.clear();
                self.lose(code, None, handover);
            }
            _ if error.is_retriable() => {}
            code => self.lose(code.unwrap_or(ErrorCode::UnknownMemberId), Some(error), handover),
        }
    }

    /// Returns the member id that leaves; empty for none.
    pub(super) fn leave(&mut self, handover: &mut Handover) -> String {
        self.lose(ErrorCode::UnknownMemberId, None, handover);
        std::mem::take(&mut self.generation.member_id)
    }

    fn lose(&mut self, code: ErrorCode, failure: Option<ClientError>, handover: &mut Handover) {
        (self.state, self.needs_join, self.generation.generation_id) = (State::Settled, true, -1);
        handover.lose(code, failure);
    }

    fn has_generation(&self) -> bool {
        self.generation.generation_id >= 0
    }
}

fn by_name(assignment: &Assignment) -> TopicPartitions {
    let mut topics = TopicPartitions::new();
    for tp in assignment.keys() {
        topics.entry(tp.topic.to_string()).or_default().push(tp.partition.0);
    }
    topics
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: MonoTime = MonoTime::ZERO;
    const SECOND: Duration = Duration::from_secs(1);

    fn begin_join(member: &mut Classic, handover: &mut Handover) -> Join {
        member.reconcile(handover);
        assert_eq!(handover.accept(), ChangeKind::PrepareJoin { keeps_partitions: false });
        member.reconcile(handover);
        let Some(Request::Join(join)) = member.next_request(handover, NOW) else { panic!("no join") };
        join
    }

    /// A member that joined for topic `a`, and was subscribed to `then` during that join.
    fn joined(then: &str) -> (Classic, Handover) {
        let config =
            ClassicConfig { assignors: vec![Assignor::Range], session_timeout: 9 * SECOND, heartbeat_interval: SECOND };
        let (mut member, mut handover) = (Classic::new(config), Handover::default());
        member.subscribe(&["a".to_owned()].into());
        begin_join(&mut member, &mut handover);
        member.subscribe(&[then.to_owned()].into());
        member.generation = Generation { member_id: "m".to_owned(), generation_id: 4 };
        member.on_synced(Synced::default(), &mut handover, NOW);
        handover.accept();
        (member, handover)
    }

    fn after(code: ErrorCode) -> (Classic, Handover) {
        let (mut member, mut handover) = joined("a");
        member.on_error(ClientError::from_code(code.code(), "g", None), &mut handover, NOW);
        member.reconcile(&mut handover);
        (member, handover)
    }

    #[test]
    fn heartbeats_continue_while_a_rebalance_waits_for_the_application() {
        let (mut member, handover) = after(ErrorCode::RebalanceInProgress);
        assert_eq!((member.next_request(&handover, NOW), member.is_stable(), handover.lost_by), (None, false, None));
        let generation = Generation { member_id: "m".to_owned(), generation_id: 4 };
        assert_eq!(member.next_request(&handover, NOW.plus(SECOND)), Some(Request::Heartbeat(generation)));
    }

    #[test]
    fn a_subscription_that_changes_during_a_join_causes_another() {
        let (mut member, mut handover) = joined("b");
        assert_eq!(begin_join(&mut member, &mut handover).topics, ["b".to_owned()].into());
    }

    #[test]
    fn an_expelled_member_joins_only_after_it_has_dropped_its_partitions() {
        use ErrorCode::{GroupIdNotFound, IllegalGeneration, UnknownMemberId};
        for (code, member_id) in [(UnknownMemberId, ""), (GroupIdNotFound, ""), (IllegalGeneration, "m")] {
            let (mut member, mut handover) = after(code);
            assert_eq!((member.next_request(&handover, NOW.plus(SECOND)), handover.lost_by), (None, Some(code)));
            assert_eq!(handover.accept(), ChangeKind::Lose(None));
            assert_eq!(begin_join(&mut member, &mut handover).generation.member_id, member_id);
        }
    }

    #[test]
    fn a_moved_coordinator_does_not_end_the_generation() {
        assert!(after(ErrorCode::NotCoordinator).0.is_stable());
    }
}
