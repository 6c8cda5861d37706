//! Decides when a log directory gives up the logs of deleted topics. That precedes every warning of space and every eviction.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use thalweg_model::TopicId;

/// The volume of a log directory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Room {
    pub total_bytes: u64,
    /// As the kernel reports them.
    pub unused_bytes: u64,
    pub reserve_bytes: u64,
    /// What the broker has appended lately.
    pub bytes_per_second: u64,
    /// Writes have been refused for some time, perhaps for a quota or a lack of inodes.
    pub is_refusing: bool,
}

/// A deleted topic's share of one log directory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeptTopic<'a> {
    pub id: TopicId,
    pub bytes: u64,
    /// Of its deletion.
    pub index: u64,
    pub lifetime_ms: i64,
    /// A principal and its host.
    pub deleter: Option<(&'a str, &'a str)>,
}

impl Room {
    pub(crate) fn is_low(self) -> bool {
        self.is_refusing || self.unused_bytes < self.wanted_bytes()
    }

    /// Each comes from the client that has deleted the most bytes, so a test suite displaces its own. It may share its user and host
    /// with an operator, so its short-lived topics go first, the largest first. Its others go in the order of their deletion.
    pub(crate) fn to_give_up(self, kept: &[KeptTopic<'_>]) -> Vec<TopicId> {
        let mut totals = BTreeMap::<Option<(&str, &str)>, u64>::new();
        kept.iter().for_each(|topic| *totals.entry(topic.deleter).or_default() += topic.bytes);
        let (mut topics, mut unused_bytes, mut chosen) = (kept.to_vec(), self.unused_bytes, Vec::new());
        loop {
            let urgency = |topic: &KeptTopic<'_>| {
                let short_lived_bytes = (topic.lifetime_ms < SHORT_LIFETIME_MS).then_some(topic.bytes);
                (topic.bytes >= SMALL_BYTES, totals[&topic.deleter], short_lived_bytes, Reverse(topic.index))
            };
            let Some(at) = (0..topics.len()).max_by_key(|at| urgency(&topics[*at])) else { return chosen };

            // A few bytes are no remedy for a disk that other data has filled, so they stay while writes are safe.
            let kept_bytes: u64 = topics.iter().map(|topic| topic.bytes).sum();
            let is_remedy = topics[at].bytes >= SMALL_BYTES && kept_bytes > self.total_bytes / HARMLESS_DIVISOR;
            if !self.is_refusing && unused_bytes >= if is_remedy { self.wanted_bytes() } else { self.needed_bytes() } {
                return chosen;
            }

            let topic = topics.swap_remove(at);
            *totals.entry(topic.deleter).or_default() -= topic.bytes;
            unused_bytes = unused_bytes.saturating_add(topic.bytes);
            chosen.push(topic.id);
        }
    }

    fn needed_bytes(self) -> u64 {
        self.reserve_bytes.saturating_mul(2).saturating_add(self.bytes_per_second.saturating_mul(REMOVAL_SECONDS))
    }

    fn wanted_bytes(self) -> u64 {
        self.needed_bytes().saturating_add(self.total_bytes / MARGIN_DIVISOR)
    }
}

/// Health warns, and tiered logs evict, at a twentieth.
const MARGIN_DIVISOR: u64 = 16;
/// From the measurement until the files are gone.
const REMOVAL_SECONDS: u64 = 5;
const HARMLESS_DIVISOR: u64 = 100;
const SMALL_BYTES: u64 = 1 << 20;
const SHORT_LIFETIME_MS: i64 = 3_600_000;

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn topic(number: u8, bytes: u64) -> KeptTopic<'static> {
        KeptTopic { id: TopicId([number; 16]), bytes, index: number.into(), lifetime_ms: i64::MAX, deleter: None }
    }

    fn numbers(ids: &[TopicId]) -> Vec<u8> {
        ids.iter().map(|id| id.0[0]).collect()
    }

    fn given_up(room: Room) -> Vec<u8> {
        numbers(&room.to_give_up(&[topic(0, 900), topic(1, 30 * MIB), topic(2, 50 * MIB)]))
    }

    fn room(unused_mebibytes: u64) -> Room {
        let (total_bytes, unused_bytes) = (1_600 * MIB, unused_mebibytes * MIB);
        Room { total_bytes, unused_bytes, reserve_bytes: 50 * MIB, bytes_per_second: 0, is_refusing: false }
    }

    #[test]
    fn the_oldest_go_until_there_is_room_and_small_ones_last() {
        let expected: [&[u8]; 5] = [&[], &[1], &[1, 2], &[1, 2], &[1, 2, 0]];
        assert_eq!([200, 199, 169, 20, 19].map(|unused| given_up(room(unused))), expected);
        assert_eq!([100, 99].map(|unused| room(unused).to_give_up(&[topic(0, 16 * MIB)]).len()), [0, 1]);
    }

    #[test]
    fn a_test_suite_displaces_its_own_topics_with_or_without_a_user_of_its_own() {
        let suites = [(Some(("User:ci", "10.0.0.7")), i64::MAX, i64::MAX), (None, 5_000, i64::MAX), (None, 5_000, 1)];
        for (deleter, lifetime_ms, precious_lifetime_ms) in suites {
            let precious = KeptTopic { lifetime_ms: precious_lifetime_ms, ..topic(0, 5 * MIB) };
            let [first, second] = [1, 2].map(|number| KeptTopic { deleter, lifetime_ms, ..topic(number, 48 * MIB) });
            assert_eq!(numbers(&room(110).to_give_up(&[precious, first, second])), [1, 2]);
        }
    }

    #[test]
    fn fast_producers_need_more_room_and_a_refused_write_takes_all() {
        assert_eq!(given_up(Room { bytes_per_second: 21 * MIB, ..room(300) }), [1]);
        assert_eq!(given_up(Room { is_refusing: true, ..room(1_000) }), [1, 2, 0]);
    }
}
