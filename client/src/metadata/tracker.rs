//! Decides which topics to ask for and when, and merges the answers into snapshots. No I/O.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{Backoff, ErrorCode, MonoTime, TopicId};

use super::{Metadata, TopicInfo};
use crate::config::ClientConfig;

/// A topic is tracked from the first answer that describes it until it is deleted or forbidden. A topic that a
/// producer or consumer *holds* is tracked in any state.
#[derive(Debug)]
pub(crate) struct Tracker {
    config: ClientConfig,
    snapshot: Arc<Metadata>,
    topics: BTreeMap<String, Tracked>,
    /// The next refresh is due at once and covers every topic.
    is_stale: bool,
    /// No refresh starts earlier.
    paused_until: MonoTime,
    backoff: Backoff,
}

#[derive(Debug, Default)]
struct Tracked {
    holder_count: usize,
    asked_at: Option<MonoTime>,
    /// The last request got a current answer with a leader for every partition.
    is_healthy: bool,
    /// The last description without an error. It outlasts errors, which a lagging broker may report.
    known: Option<TopicInfo>,
    /// The topic's previous id, and until when answers with it are ignored. Ids have no order, so this must expire.
    replaced: Option<(TopicId, MonoTime)>,
}

impl Tracker {
    pub(crate) fn new(config: &ClientConfig) -> Tracker {
        Tracker {
            config: config.clone(),
            snapshot: Arc::default(),
            topics: BTreeMap::new(),
            is_stale: false,
            paused_until: MonoTime::ZERO,
            backoff: Backoff::around(config.backoff, config.backoff_max),
        }
    }

    /// The same allocation for as long as nothing changes.
    pub(crate) fn snapshot(&self) -> &Arc<Metadata> {
        &self.snapshot
    }

    pub(crate) fn hold(&mut self, name: &str) {
        self.topics.entry(name.to_owned()).or_default().holder_count += 1;
    }

    pub(crate) fn release(&mut self, name: &str) {
        if let Some(tracked) = self.topics.get_mut(name) {
            tracked.holder_count -= 1;
        }
    }

    pub(crate) fn on_stale(&mut self) {
        self.is_stale = true;
    }

    /// A client without producers and consumers does not reconnect for this.
    pub(crate) fn on_connection_closed(&mut self) {
        self.is_stale |= self.topics.values().any(|tracked| tracked.holder_count > 0);
    }

    pub(crate) fn is_stale(&self) -> bool {
        self.is_stale
    }

    /// When the next refresh is due.
    pub(crate) fn refresh_at(&self) -> Option<MonoTime> {
        let due =
            |tracked: &Tracked| tracked.asked_at.map_or(MonoTime::ZERO, |at| at.plus(tracked.age_max(&self.config)));
        let first = if self.is_stale { MonoTime::ZERO } else { self.topics.values().map(due).min()? };
        Some(first.max(self.paused_until))
    }

    /// Returns the topics to ask for. Those past half of their age are included, so that topics share requests.
    pub(crate) fn start_refresh(&mut self, now: MonoTime) -> Vec<String> {
        let is_stale = std::mem::take(&mut self.is_stale);
        let mut names = Vec::new();
        for (name, tracked) in &mut self.topics {
            if is_stale || tracked.asked_at.is_none_or(|at| now.since(at) >= tracked.age_max(&self.config) / 2) {
                tracked.asked_at = Some(now);
                tracked.is_healthy = false;
                names.push(name.clone());
            }
        }
        names
    }

    /// `jitter` is uniform in 0.0..1.0.
    pub(crate) fn end_refresh(&mut self, is_answered: bool, now: MonoTime, jitter: f64) {
        if is_answered {
            self.backoff.reset();
        }
        self.paused_until = now.plus(self.backoff.next(jitter));
    }

    /// Merges an answer. An answer that lists the whole cluster (`is_listing`) adds no topic to the tracked ones.
    ///
    /// Returns `false` if the broker lags behind an earlier answer.
    pub(crate) fn on_answer(&mut self, answer: &Metadata, is_listing: bool, now: MonoTime) -> bool {
        let Metadata { cluster_id, controller, brokers, topics } = answer;
        let known = &self.snapshot;
        if (cluster_id, controller, brokers) != (&known.cluster_id, &known.controller, &known.brokers) {
            let snapshot = Arc::make_mut(&mut self.snapshot);
            snapshot.cluster_id.clone_from(cluster_id);
            snapshot.controller = *controller;
            snapshot.brokers.clone_from(brokers);
        }

        let mut is_current = true;
        for topic in topics.values() {
            if self.topics.contains_key(&topic.name) || (!is_listing && topic.error.is_none()) {
                is_current &= self.on_topic(topic, now);
            }
        }
        is_current
    }

    /// This client has deleted the topic.
    pub(crate) fn on_deleted(&mut self, name: &str, now: MonoTime) {
        let error = Some(ErrorCode::UnknownTopicOrPartition as i16);
        let name = name.to_owned();
        self.on_topic(&TopicInfo { name, id: TopicId::ZERO, is_internal: false, error, partitions: Vec::new() }, now);
    }

    fn on_topic(&mut self, answer: &TopicInfo, now: MonoTime) -> bool {
        let tracked = self.topics.entry(answer.name.clone()).or_default();
        if tracked.holder_count == 0 && answer.is_unusable() {
            self.topics.remove(&answer.name);
            Arc::make_mut(&mut self.snapshot).topics.remove(&answer.name);
            return true;
        }

        tracked.asked_at = Some(now);
        tracked.is_healthy = false;
        if tracked.replaced.is_some_and(|(id, until)| id == answer.id && now < until) {
            return false;
        }

        let mut topic = answer.clone();
        if topic.error.is_none() {
            match tracked.known.take().filter(|known| !known.id.is_zero()) {
                Some(known) if known.id == topic.id => keep_newer_partitions(&mut topic, known),
                Some(known) => tracked.replaced = Some((known.id, now.plus(self.config.request_timeout))),
                None => {}
            }
            tracked.known = Some(topic.clone());
        }

        let is_current = topic == *answer;
        let is_live = |node| self.snapshot.brokers.contains_key(&node);
        let has_leaders = topic.partitions.iter().all(|partition| partition.leader.is_some_and(is_live));
        tracked.is_healthy = is_current && topic.error.is_none() && has_leaders;
        if self.snapshot.topic(&topic.name) != Some(&topic) {
            Arc::make_mut(&mut self.snapshot).topics.insert(topic.name.clone(), topic);
        }
        is_current
    }
}

impl Tracked {
    fn age_max(&self, config: &ClientConfig) -> Duration {
        if self.is_healthy || self.holder_count == 0 {
            config.metadata_max_age
        } else {
            config.metadata_max_age.min(config.backoff_max)
        }
    }
}

/// Under one topic id, neither a leader epoch nor the number of partitions falls.
fn keep_newer_partitions(topic: &mut TopicInfo, known: TopicInfo) {
    for (index, known) in known.partitions.into_iter().enumerate() {
        match topic.partitions.get_mut(index) {
            Some(partition) if partition.leader_epoch < known.leader_epoch => *partition = known,
            Some(_) => {}
            None => topic.partitions.push(known),
        }
    }
}

#[cfg(test)]
mod tests {
    use thalweg_model::{LeaderEpoch, NodeId};

    use super::*;
    use crate::metadata::tests::{with_leader, with_topic};

    fn tracker() -> Tracker {
        Tracker::new(&ClientConfig::new("a"))
    }

    fn second(count: u64) -> MonoTime {
        MonoTime::ZERO.plus(Duration::from_secs(count))
    }

    #[test]
    fn a_lagging_broker_undoes_neither_an_election_nor_added_partitions() {
        let mut tracker = tracker();
        assert!(tracker.on_answer(&with_leader(1, 2, 5), false, second(0)));
        tracker.on_answer(&with_topic("t", 3), false, second(0));
        assert!(!tracker.on_answer(&with_leader(1, 1, 4), false, second(0)));
        assert_eq!(tracker.snapshot().leader("t", 0), Some((NodeId(2), LeaderEpoch(5))));
        assert_eq!(tracker.snapshot().topics["t"].partition_count(), 3);
    }

    #[test]
    fn a_recreated_topic_starts_over_and_its_old_id_is_ignored_for_a_while() {
        let mut tracker = tracker();
        for answer in [with_leader(1, 2, 5), with_leader(2, 1, 0), with_leader(1, 2, 5)] {
            tracker.on_answer(&answer, false, second(0));
        }
        assert_eq!(tracker.snapshot().leader("t", 0), Some((NodeId(1), LeaderEpoch(0))));
        tracker.on_answer(&with_leader(1, 2, 5), false, second(30));
        assert_eq!(tracker.snapshot().topic_id("t"), Some(TopicId([1; 16])));
    }

    #[test]
    fn answers_about_other_topics_do_not_postpone_a_refresh() {
        let mut tracker = tracker();
        tracker.on_answer(&with_topic("t", 1), false, second(0));
        tracker.on_answer(&with_topic("listed", 1), true, second(0));
        tracker.on_answer(&with_topic("other", 1), false, second(299));
        assert_eq!(tracker.refresh_at(), Some(second(300)));
        assert_eq!(tracker.start_refresh(second(300)), ["t"]);
    }

    #[test]
    fn a_deleted_topic_is_asked_for_only_while_it_is_held() {
        let mut tracker = tracker();
        tracker.hold("t");
        tracker.on_deleted("t", second(0));
        assert_eq!(tracker.refresh_at(), Some(second(1)));
        tracker.release("t");
        tracker.on_deleted("t", second(1));
        tracker.on_connection_closed();
        assert_eq!((tracker.refresh_at(), tracker.snapshot().topics.len()), (None, 0));
    }

    #[test]
    fn a_connection_that_closes_during_a_refresh_causes_another_after_a_pause() {
        let mut tracker = tracker();
        tracker.hold("t");
        tracker.start_refresh(second(0));
        tracker.on_connection_closed();
        tracker.on_answer(&with_topic("t", 1), false, second(0));
        tracker.end_refresh(true, second(0), 0.5);
        assert_eq!(tracker.refresh_at(), Some(second(0).plus_ms(50)));
    }
}
