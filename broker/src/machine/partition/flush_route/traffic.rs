//! Tells the light topics and connections of a saturated log directory from the heavy ones (REPLICATION J6, J7).

use core::net::SocketAddr;
use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_model::{MonoTime, TopicId};

/// The recently flushed and produced bytes, while flushes queue.
#[derive(Debug, Default)]
pub(super) struct Traffic {
    /// Flushed bytes, so they include those of followers.
    by_topic: BTreeMap<TopicId, u64>,
    bytes: u64,
    heaviest_topic_bytes: u64,
    quiet_bytes: u64,
    /// By the client's end of its connection.
    producers: BTreeMap<SocketAddr, Producer>,
}

#[derive(Debug, Default)]
struct Producer {
    bytes: u64,
    /// Since the last measurement.
    has_written: bool,
    light_since: Option<MonoTime>,
    /// When it last wrote to each.
    topics: BTreeMap<TopicId, MonoTime>,
}

impl Traffic {
    /// Returns whether the topic is quiet.
    pub(super) fn count_flush(&mut self, topic: TopicId, bytes: u64) -> bool {
        let is_quiet = self.add(topic, bytes) < self.quiet_threshold();
        self.quiet_bytes += if is_quiet { bytes } else { 0 };
        is_quiet
    }

    /// Returns the topic's bytes.
    pub(super) fn add(&mut self, topic: TopicId, bytes: u64) -> u64 {
        let own = *self.by_topic.entry(topic).and_modify(|own| *own += bytes).or_insert(bytes);
        self.bytes += bytes;
        self.heaviest_topic_bytes = self.heaviest_topic_bytes.max(own);
        own
    }

    pub(super) fn count_write(&mut self, now: MonoTime, peer: SocketAddr, topic: TopicId, bytes: u64) {
        let producer = self.producers.entry(peer).or_default();
        (producer.bytes, producer.has_written) = (producer.bytes + bytes, true);
        producer.topics.insert(topic, now);
    }

    /// Whether a connection that keeps writing far less than others has records in the backlog, because it shares their topics.
    /// Call it after each measurement.
    pub(super) fn find_light_producer_in_backlog(&mut self, now: MonoTime) -> bool {
        let sizes = self.producers.values().map(|producer| producer.bytes);
        let light_bytes = (sizes.clone().sum::<u64>() / 8).min(sizes.max().unwrap_or(0) / 2);
        // Silence proves nothing: a heavy producer sends no request for seconds while its earlier ones wait.
        for producer in self.producers.values_mut().filter(|producer| producer.has_written) {
            producer.has_written = false;
            producer.light_since = (producer.bytes < light_bytes).then(|| producer.light_since.unwrap_or(now));
        }
        let is_light =
            |producer: &&Producer| producer.light_since.is_some_and(|since| now.since(since) >= LIGHT_TIME_MIN);
        let is_busy = |topic| self.by_topic.get(topic).is_some_and(|bytes| *bytes >= self.quiet_threshold());
        self.producers.values().filter(is_light).any(|producer| producer.topics.keys().any(is_busy))
    }

    /// Call it after each measurement.
    pub(super) fn decay(&mut self, now: MonoTime) {
        for bytes in [&mut self.bytes, &mut self.heaviest_topic_bytes, &mut self.quiet_bytes] {
            *bytes /= 2;
        }
        self.by_topic.retain(|_, bytes| {
            *bytes /= 2;
            *bytes > 0
        });
        self.producers.retain(|_, producer| {
            // More slowly, because a heavy producer sends nothing while all its requests wait.
            producer.bytes -= producer.bytes / 8;
            producer.topics.retain(|_, wrote_at| now.since(*wrote_at) < PRODUCER_IDLE_MAX);
            !producer.topics.is_empty()
        });
    }

    /// Quiet topics have up to an eighth of all traffic, or up to half of the heaviest topic's. The threshold falls as they near
    /// that, so the quietest always pass.
    fn quiet_threshold(&self) -> u64 {
        let left = |share: u64| share.saturating_sub(self.quiet_bytes);
        (left(self.bytes / 8) / 8).max(left(self.heaviest_topic_bytes / 2) / 3)
    }
}

/// A heavy producer can look light for as long as its requests wait for their flushes.
const LIGHT_TIME_MIN: Duration = Duration::from_millis(1500);
const PRODUCER_IDLE_MAX: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_heavy_producer_that_waits_for_its_flushes_is_not_light() {
        let finds_light_producer = |later_bytes: Option<u64>| {
            let (mut traffic, topic) = (Traffic::default(), TopicId([0; 16]));
            let peer = |port| SocketAddr::from(([127, 0, 0, 1], port));
            traffic.count_write(MonoTime::ZERO, peer(1), topic, 10 << 20);
            (0..20).any(|window| {
                let now = MonoTime::ZERO.plus(Duration::from_millis(400) * window);
                traffic.add(topic, 10 << 20);
                traffic.count_write(now, peer(2), topic, 10 << 20);
                later_bytes.into_iter().for_each(|bytes| traffic.count_write(now, peer(1), topic, bytes));
                let found = traffic.find_light_producer_in_backlog(now);
                traffic.decay(now);
                found
            })
        };
        assert_eq!([None, Some(1000)].map(finds_light_producer), [false, true]);
    }
}
