//! Keeps a producer's batch behind an earlier one that the producer must still retry (REPLICATION P2).
//!
//! A producer has several batches in flight. For example: 1. its first batch reaches a broker that does not lead yet,
//! and is refused; 2. the broker becomes the leader; 3. the second batch arrives, and is stored because an unknown
//! producer may begin at any sequence; 4. the retry of the first batch gets a sequence error.
//!
//! The log cannot tell that second batch from the batch of a producer whose state has expired, or that has given up a
//! batch. The producer's next step shows the difference, because after a retriable error it sends its oldest
//! unacknowledged batch first.
//!
//! So the broker refuses a batch whose predecessor may still come: it has refused an earlier batch, or it has led for
//! less than an hour. It accepts the retry, unless an earlier batch was refused in between. A retry on another
//! connection, or one that would be stored past a refused batch, passes only after three refusals. The rule does not
//! depend on how soon the producer retries.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use thalweg_model::{MonoTime, ProducerEpoch, ProducerId, mutant};

/// The batches that one replica has refused, and that their producers will send again.
#[derive(Debug, Default)]
pub struct BatchOrder {
    refusals: BTreeMap<Key, Refusal>,
    refusal_count: u64,
    /// Until then, a producer may have sent its earlier batches to another broker.
    new_leader_until: Option<MonoTime>,
}

/// One arrival of an idempotent or transactional batch.
#[derive(Clone, Copy, Debug)]
pub struct Attempt {
    pub producer_id: ProducerId,
    pub epoch: ProducerEpoch,
    pub sequence: i32,
    /// Tells the connections of one producer apart.
    pub client_port: u16,
}

/// What the log would do with a batch whose predecessor it lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gap {
    /// It would store the batch and then refuse the earlier one, which librdkafka even reports as delivered.
    Accepted,
    /// It would give a sequence error. librdkafka then takes a new epoch, which duplicates its retries in all partitions.
    Rejected { has_written_to_leader: bool },
}

/// The last field is the batch's first sequence.
type Key = (ProducerId, ProducerEpoch, i64);

#[derive(Debug)]
struct Refusal {
    /// How often this batch was refused since an earlier batch was last refused.
    attempt_count: u8,
    client_port: u16,
    /// Orders the refusals by age.
    number: u64,
    /// The time of the first [`BatchOrder::expire`] after the refusal.
    seen_at: Option<MonoTime>,
}

impl BatchOrder {
    pub fn began_leading(&mut self, now: MonoTime) {
        self.new_leader_until = Some(now.plus(NEW_LEADER_TIME));
    }

    /// Whether the batch must get a retriable error. The caller reports that to [`BatchOrder::refused`] like any other.
    pub fn must_retry(&self, now: MonoTime, attempt: Attempt, gap: Gap) -> bool {
        let mut earlier = attempt.neighbours(-SEQUENCE_COUNT / 2..0);
        let follows_refusal = earlier.any(|keys| self.refusals.range(keys).next().is_some());

        let Some(refusal) = self.refusals.get(&attempt.key(0)) else {
            let is_new_leader = self.new_leader_until.is_some_and(|until| now < until);
            return follows_refusal || (is_new_leader && gap != Gap::Rejected { has_written_to_leader: true });
        };

        // A copy on another connection need not be a reaction to the refusal: the producer may have timed out before it.
        let is_reaction = refusal.client_port == attempt.client_port;
        let drops_refused_batch = follows_refusal && gap == Gap::Accepted;
        (!is_reaction || drops_refused_batch) && refusal.attempt_count < ATTEMPT_COUNT_MAX
    }

    /// Notes an error after which the producer sends the batch's records again.
    pub fn refused(&mut self, attempt: Attempt) {
        if mutant!("producer-keeps-order") {
            return;
        }

        // librdkafka pipelines its retries too, so the return of the later batches proves nothing now.
        for keys in attempt.neighbours(1..SEQUENCE_COUNT / 2) {
            while let Some((&key, _)) = self.refusals.range(keys.clone()).next() {
                self.refusals.remove(&key);
            }
        }

        self.refusal_count += 1;
        let number = self.refusal_count;
        if self.refusals.len() as u64 >= 2 * REFUSALS_KEPT {
            self.refusals.retain(|_, refusal| number - refusal.number <= REFUSALS_KEPT);
        }

        let key = attempt.key(0);
        let attempt_count = self.refusals.get(&key).map_or(1, |last| last.attempt_count.saturating_add(1));
        self.refusals.insert(key, Refusal { attempt_count, client_port: attempt.client_port, number, seen_at: None });
    }

    pub fn expire(&mut self, now: MonoTime) {
        self.refusals.retain(|_, refusal| now.since(*refusal.seen_at.get_or_insert(now)) < RETENTION);
        if self.refusals.is_empty() {
            // An emptied map keeps its last node.
            self.refusals = BTreeMap::new();
        }
    }
}

impl Attempt {
    /// The keys at `distances` from this batch. Sequences wrap from `i32::MAX` to 0.
    fn neighbours(self, distances: Range<i64>) -> impl Iterator<Item = Range<Key>> {
        let wraps = [-SEQUENCE_COUNT, 0, SEQUENCE_COUNT].into_iter();
        wraps.map(move |wrap| self.key(distances.start + wrap)..self.key(distances.end + wrap))
    }

    fn key(self, distance: i64) -> Key {
        (self.producer_id, self.epoch, i64::from(self.sequence) + distance)
    }
}

const SEQUENCE_COUNT: i64 = 1 << 31;
/// sarama retries three times by default.
const ATTEMPT_COUNT_MAX: u8 = 3;
/// Twelve times the default `metadata.max.age.ms`. It has an end because a retry can cost franz-go 5 s, which a producer would
/// otherwise pay in each partition after an idle day.
const NEW_LEADER_TIME: Duration = Duration::from_secs(3_600);
/// Far above a client's request timeout and retry delay. Each failed retry starts it again.
const RETENTION: Duration = Duration::from_secs(600);
const REFUSALS_KEPT: u64 = 16_384;

#[cfg(test)]
mod tests {
    use super::*;

    const START: MonoTime = MonoTime::ZERO;
    const REJECTED: Gap = Gap::Rejected { has_written_to_leader: true };

    fn at(sequence: i32) -> Attempt {
        Attempt { producer_id: ProducerId(1), epoch: ProducerEpoch(0), sequence, client_port: 1 }
    }

    fn new_leader() -> BatchOrder {
        let mut order = BatchOrder::default();
        order.began_leading(START);
        order
    }

    fn passes(order: &mut BatchOrder, attempt: Attempt, gap: Gap) -> bool {
        let must_retry = order.must_retry(START, attempt, gap);
        if must_retry {
            order.refused(attempt);
        }
        !must_retry
    }

    #[test]
    fn a_forgotten_producer_goes_on_when_its_oldest_batch_returns() {
        let order = &mut new_leader();
        let passed = [6, 7, 5, 6, 7, 5].map(|sequence| passes(order, at(sequence), Gap::Accepted));
        assert_eq!(passed, [false, false, false, false, false, true]);
    }

    #[test]
    fn without_a_refusal_only_a_new_leader_doubts_a_producer_that_is_new_to_it() {
        let gaps = [Gap::Accepted, Gap::Rejected { has_written_to_leader: false }, REJECTED];
        let doubts = |now| gaps.map(|gap| new_leader().must_retry(now, at(5), gap));
        assert_eq!(doubts(START), [true, true, false]);
        assert_eq!(doubts(START.plus(NEW_LEADER_TIME)), [false; 3]);
    }

    #[test]
    fn later_batches_wait_as_long_as_the_first_is_refused() {
        for (gap, first, second) in [(Gap::Accepted, 0, 1), (REJECTED, 5, 6), (REJECTED, i32::MAX, 0)] {
            let order = &mut BatchOrder::default();
            for minute in 0..100 {
                order.refused(at(first));
                order.expire(START.plus_ms(minute * 60_000));
                assert!(!passes(order, at(second), gap), "{first}, minute {minute}");
            }
        }
    }

    #[test]
    fn a_refusal_holds_back_only_later_batches_of_its_producer_and_epoch() {
        let order = &mut BatchOrder::default();
        order.refused(at(5));

        let others = [Attempt { producer_id: ProducerId(2), ..at(6) }, Attempt { epoch: ProducerEpoch(1), ..at(6) }];
        for attempt in others.into_iter().chain([4, 5, i32::MAX].map(at)) {
            assert!(passes(order, attempt, Gap::Accepted), "{attempt:?}");
        }
    }

    #[test]
    fn a_producer_may_give_up_a_refused_batch() {
        for (gap, retry_count) in [(REJECTED, 1), (Gap::Accepted, 3)] {
            let order = &mut BatchOrder::default();
            order.refused(at(0));
            assert_eq!((0..9).find(|_| passes(order, at(1), gap)), Some(retry_count));
        }
    }

    #[test]
    fn a_batch_that_always_returns_on_another_connection_needs_three_retries() {
        let order = &mut new_leader();
        assert_eq!((0..9).find(|&client_port| passes(order, Attempt { client_port, ..at(5) }, Gap::Accepted)), Some(3));
    }

    #[test]
    fn only_the_latest_refusals_are_kept() {
        let mut order = BatchOrder::default();
        let of = |id, sequence| Attempt { producer_id: ProducerId(id), ..at(sequence) };
        (0..40_000).rev().for_each(|id| order.refused(of(id, 0)));
        assert!(order.refusals.len() as u64 <= 2 * REFUSALS_KEPT);
        assert!((0..16_384).all(|id| order.must_retry(START, of(id, 1), REJECTED)));

        order.expire(START);
        order.expire(START.plus(RETENTION));
        assert!(order.refusals.is_empty());
    }
}
