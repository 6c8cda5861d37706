//! Decides which consumers are prompted to fetch metadata after a broker has died in silence.
//!
//! A dead machine closes no connection, so a consumer waits for its fetch there until its own timeout. A *prompt* is error 6
//! without a leader hint, for a healthy partition of the same topic. The client then fetches metadata and retries. Each topic
//! needs its own prompt, because librdkafka refreshes only the topic that failed. A prompt stops the healthy partitions of some
//! libraries, so only a [`Library`] that gains from it gets one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{BrokerEpoch, MonoTime, NodeId, PartitionIndex, TopicId};

use crate::machine::image::Image;
use crate::machine::network::libraries::Library;

/// The partitions that lost their leader in one unplanned fencing.
#[derive(Debug)]
pub(crate) struct Failover {
    at: MonoTime,
    partitions: BTreeMap<TopicId, BTreeSet<PartitionIndex>>,
}

impl Failover {
    /// `None` if no leader was lost. `is_silent` tells whether clients may still be waiting for a lost broker.
    pub(crate) fn between(
        now: MonoTime,
        before: &Image,
        after: &Image,
        is_silent: impl Fn(NodeId, BrokerEpoch) -> bool,
    ) -> Option<Failover> {
        let lost = before.live_brokers().filter(|(id, broker)| {
            let is_gone = after.brokers.get(id).is_none_or(|next| next.fenced || next.epoch != broker.epoch);
            is_gone && !broker.shutting_down && is_silent(*id, broker.epoch)
        });
        let lost: Vec<Option<NodeId>> = lost.map(|(id, _)| Some(id)).collect();
        if lost.is_empty() {
            return None;
        }

        let mut partitions: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for topic in before.topics() {
            for (index, _) in topic.partitions.iter().filter(|(_, partition)| lost.contains(&partition.leader)) {
                partitions.entry(topic.id).or_default().insert(*index);
            }
        }
        (!partitions.is_empty()).then_some(Failover { at: now, partitions })
    }

    pub(crate) fn is_recent(&self, now: MonoTime) -> bool {
        now.since(self.at) < CLIENT_TIMEOUT_MAX
    }
}

/// The prompts of one consumer's connection or share session.
///
/// A failover after the consumer's first fetch waits for the consumer's turn. Then each of its topics is prompted at most once,
/// until it is no longer recent. Earlier failovers give no prompt, or a client that reconnects after an error would never read.
#[derive(Debug, Default)]
pub(crate) struct Prompts {
    /// Failovers up to this time have been added to `open`. `None` before the first fetch.
    known_until: Option<MonoTime>,
    open: Vec<Open>,
    library: Library,
}

#[derive(Debug)]
struct Open {
    failover: Arc<Failover>,
    /// `None` once the turn has come.
    turn_at: Option<MonoTime>,
    may_prompt: bool,
    /// The affected topics that the consumer has fetched since its turn.
    seen: BTreeSet<TopicId>,
    /// Those of them for which it has asked this broker for a partition that has moved.
    found: BTreeSet<TopicId>,
}

impl Prompts {
    pub(crate) fn set_library(&mut self, library: Library) {
        self.library = library;
    }

    /// Learns of new `failovers`, which are in the order of time. `next_turn` counts the consumers that have learned of one.
    /// Returns whether a turn has come.
    pub(crate) fn advance(&mut self, now: MonoTime, failovers: &[Arc<Failover>], next_turn: impl Fn() -> u32) -> bool {
        if !self.library.gains_from_prompt {
            return false;
        }

        let (known_until, may_prompt) = (self.known_until, self.known_until.is_some());
        self.known_until.get_or_insert(now);
        for failover in failovers.iter().filter(|failover| Some(failover.at) > known_until).cloned() {
            let turn_at = may_prompt.then(|| failover.at.plus(FIRST_TURN + TURN_INTERVAL * (next_turn() % TURN_COUNT)));
            self.known_until = self.known_until.max(Some(failover.at));
            self.open.push(Open { failover, turn_at, may_prompt, seen: BTreeSet::new(), found: BTreeSet::new() });
        }

        self.open.retain(|open| open.failover.is_recent(now));
        self.open.iter_mut().filter_map(|open| open.turn_at.take_if(|at| *at <= now)).count() > 0
    }

    pub(crate) fn next_turn_at(&self) -> Option<MonoTime> {
        self.open.iter().filter_map(|open| open.turn_at).min()
    }

    /// Shortens the wait of a fetch by an affected consumer. It can ask for a partition that has moved here only in its next
    /// fetch. franz-go reconnects after new metadata, and would first wait 5 s for its other partitions.
    pub(crate) fn limit_wait(&self, wait: Duration) -> Duration {
        let is_affected = self.open.iter().any(|open| open.seen.len() > open.found.len());
        if is_affected { wait.min(AFFECTED_WAIT_MAX) } else { wait }
    }

    /// Chooses the partitions of a fetch that get a prompt.
    pub(crate) fn take(&mut self, fetched: impl Iterator<Item = PartitionId> + Clone) -> BTreeSet<PartitionId> {
        let mut prompted = BTreeSet::new();
        for Open { failover, may_prompt, seen, found, .. } in self.open.iter_mut().filter(|open| open.turn_at.is_none())
        {
            let affected = fetched.clone().filter(|(topic, _)| failover.partitions.contains_key(topic));
            let moved = affected.clone().filter(|(topic, index)| failover.partitions[topic].contains(index));
            found.extend(moved.map(|(topic, _)| topic));
            prompted.extend(affected.filter(|(topic, _)| seen.insert(*topic) && *may_prompt && !found.contains(topic)));
        }
        prompted
    }
}

pub(crate) type PartitionId = (TopicId, PartitionIndex);

/// The consumer may ask any broker for metadata, so the others get time to learn of the failover too.
const FIRST_TURN: Duration = Duration::from_millis(250);
const TURN_INTERVAL: Duration = Duration::from_micros(500);
/// Further consumers share turns, so that the last turn comes after 10 s.
const TURN_COUNT: u32 = 20_000;
/// The default of Java and librdkafka.
const AFFECTED_WAIT_MAX: Duration = Duration::from_millis(500);
/// librdkafka's `socket.timeout.ms`. By then, stock clients have given up on the dead machine by themselves.
const CLIENT_TIMEOUT_MAX: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> MonoTime {
        MonoTime::ZERO.plus_ms(ms)
    }

    fn partition(topic: u8, index: i32) -> PartitionId {
        (TopicId([topic; 16]), PartitionIndex(index))
    }

    /// Of partition 0 of topics 1 and 2.
    fn failover(ms: u64) -> Arc<Failover> {
        let partitions = [partition(1, 0), partition(2, 0)].map(|(topic, index)| (topic, BTreeSet::from([index])));
        Arc::new(Failover { at: at(ms), partitions: partitions.into() })
    }

    fn new(library: &str) -> Prompts {
        let mut prompts = Prompts::default();
        prompts.set_library(Library::of(library, ""));
        prompts
    }

    fn reading() -> Prompts {
        let mut prompts = new("librdkafka");
        prompts.advance(at(0), &[], || 0);
        prompts
    }

    fn take(prompts: &mut Prompts, fetched: &[(u8, i32)]) -> Vec<PartitionId> {
        Vec::from_iter(prompts.take(fetched.iter().map(|(topic, index)| partition(*topic, *index))))
    }

    #[test]
    fn each_affected_topic_is_prompted_once_for_each_failover() {
        let mut prompts = reading();
        assert!(prompts.advance(at(2_000), &[failover(1_000)], || 0));
        assert_eq!(take(&mut prompts, &[(3, 1), (1, 1), (1, 2)]), [partition(1, 1)]);
        assert!(!prompts.advance(at(3_000), &[failover(1_000)], || 0));
        assert_eq!(take(&mut prompts, &[(1, 2), (2, 1)]), [partition(2, 1)]);

        assert!(prompts.advance(at(5_000), &[failover(1_000), failover(4_000)], || 0));
        assert_eq!(take(&mut prompts, &[(1, 2)]), [partition(1, 2)]);
    }

    #[test]
    fn only_a_library_that_gains_is_prompted() {
        let gaining = ["apache-kafka-java", "librdkafka", "confluent-kafka-go", "kgo"].map(|name| (name, 1));
        for (name, count) in gaining.into_iter().chain(["sarama", "kafka-go", "unknown", ""].map(|name| (name, 0))) {
            let mut prompts = new(name);
            prompts.advance(at(0), &[], || 0);
            prompts.advance(at(2_000), &[failover(1_000)], || 0);
            assert_eq!(take(&mut prompts, &[(1, 1)]).len(), count, "{name}");
        }
    }

    #[test]
    fn a_consumer_waits_for_its_turn() {
        let mut prompts = reading();
        assert!(!prompts.advance(at(2_000), &[failover(1_000)], || 2_000));
        assert_eq!((take(&mut prompts, &[(1, 1)]), prompts.next_turn_at()), (vec![], Some(at(2_250))));
        assert!(prompts.advance(at(2_250), &[failover(1_000)], || 0));
    }

    #[test]
    fn a_consumer_that_is_new_or_late_or_has_found_a_new_leader_is_not_prompted() {
        for (mut prompts, ms, index) in [(new("librdkafka"), 2_000, 2), (reading(), 61_000, 2), (reading(), 2_000, 0)] {
            prompts.advance(at(ms), &[failover(1_000)], || 0);
            assert_eq!(take(&mut prompts, &[(1, 1), (1, index)]), []);
        }
    }
}
