//! Decides whether a request may write now, and to which partition. No I/O.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use thalweg_client::producer::partition_of_key;
use thalweg_client::{PartitionInfo, TopicInfo};
use thalweg_model::NodeId;

/// Keeps requests away from the brokers, and out of memory, while their quota or their partition would make them wait.
#[derive(Default)]
pub(super) struct Admission {
    /// By topic.
    leaderless: HashMap<String, BTreeMap<i32, Outage>>,
    /// When each user's pause ends. Each broker enforces a quota separately.
    pauses: HashMap<String, BTreeMap<NodeId, Instant>>,
    writes: HashMap<Source, BTreeMap<i32, Writes>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Source {
    pub user: String,
    pub topic: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub partition: i32,
    pub leader: NodeId,
}

/// What chooses a request's partition.
#[derive(Clone, Copy)]
pub(super) struct Choice<'a> {
    pub key: Option<&'a [u8]>,
    /// Without a key, chooses among the partitions that can take the records now.
    pub random: usize,
    /// The partition of an earlier verdict. No pause applies any more, or a slow sender would always lose to a quick one.
    pub admitted_to: Option<i32>,
}

/// From the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Write(Place),
    Throttled(Duration),
    /// The last request for this partition has stalled. One request at a time finds out whether that still holds.
    Probe(Place),
    Wait,
    Stalled {
        partition: i32,
    },
    Leaderless {
        partition: i32,
    },
}

struct Outage {
    since: Instant,
    seen_at: Instant,
}

/// Without a request, the entry is that of one that has stalled.
struct Writes {
    request_count: usize,
    progress_at: Instant,
    ended_at: Instant,
}

impl Admission {
    pub(super) fn decide(&mut self, now: Instant, source: &Source, topic: &TopicInfo, choice: Choice<'_>) -> Verdict {
        let Choice { key, random, admitted_to } = choice;
        let chosen = key.map(|key| partition_of_key(key, topic.partition_count())).or(admitted_to);
        let candidates =
            chosen.and_then(|index| topic.partition(index)).map_or(&topic.partitions[..], std::slice::from_ref);
        let judge = |partition| self.judge(now, source, partition, admitted_to.is_some());
        let verdicts = Vec::from_iter(candidates.iter().map(judge));
        let ready = Vec::from_iter(verdicts.iter().filter(|verdict| matches!(verdict, Verdict::Write(_))));
        ready
            .get(random % ready.len().max(1))
            .copied()
            .or_else(|| verdicts.iter().min())
            .map_or(Verdict::Wait, |best| *best)
    }

    fn judge(&mut self, now: Instant, source: &Source, info: &PartitionInfo, is_admitted: bool) -> Verdict {
        let partition = info.index;
        let Some(leader) = info.leader else {
            let is_failover = self.note_leaderless(now, &source.topic, partition) < FAILOVER_TIME;
            return if is_failover { Verdict::Wait } else { Verdict::Leaderless { partition } };
        };
        let pause_end = self.pauses.get(&source.user).and_then(|ends| ends.get(&leader));
        if let Some(end) = pause_end.filter(|end| **end > now && !is_admitted) {
            return Verdict::Throttled(*end - now);
        }

        let place = Place { partition, leader };
        match self.writes.get(source).and_then(|writes| writes.get(&partition)) {
            None => Verdict::Write(place),
            Some(Writes { request_count: 0, .. }) => Verdict::Probe(place),
            Some(writes) if now - writes.progress_at < SLOW_AFTER => Verdict::Write(place),
            Some(writes) if now - writes.progress_at < PROGRESS_TIMEOUT => Verdict::Wait,
            Some(_) => Verdict::Stalled { partition },
        }
    }

    /// Returns how long the partition has been seen without a leader.
    pub(super) fn note_leaderless(&mut self, now: Instant, topic: &str, partition: i32) -> Duration {
        let outages = self.leaderless.entry(topic.to_owned()).or_default();
        let outage = outages.entry(partition).or_insert(Outage { since: now, seen_at: now });
        outage.seen_at = now;
        now - outage.since
    }

    /// Counts a request that takes `cost` at the rate of its quota, of which a user can save up to `window`. Returns when
    /// it is paid for.
    pub(super) fn charge(
        &mut self,
        now: Instant,
        user: &str,
        leader: NodeId,
        cost: Duration,
        window: Duration,
    ) -> Instant {
        let earliest = now.checked_sub(window).unwrap_or(now);
        let end = self.pauses.entry(user.to_owned()).or_default().entry(leader).or_insert(earliest);
        *end = earliest.max(*end) + cost;
        *end
    }

    /// Takes back `cost` of a charge that returned `paid_at`, except for the time that has passed.
    pub(super) fn refund(&mut self, now: Instant, user: &str, leader: NodeId, cost: Duration, paid_at: Instant) {
        if let Some(end) = self.pauses.get_mut(user).and_then(|ends| ends.get_mut(&leader)) {
            *end = end.checked_sub(cost.min(paid_at.saturating_duration_since(now))).unwrap_or(now);
        }
    }

    /// A broker has imposed a pause. It also counts what the user sends by other ways.
    pub(super) fn pause(&mut self, user: &str, broker: NodeId, until: Instant) {
        let end = self.pauses.entry(user.to_owned()).or_default().entry(broker).or_insert(until);
        *end = until.max(*end);
    }

    pub(super) fn end_pauses(&mut self) {
        self.pauses.clear();
    }

    /// [`Admission::end_write`] must follow.
    pub(super) fn begin_write(&mut self, now: Instant, source: &Source, partition: i32) {
        let first = Writes { request_count: 0, progress_at: now, ended_at: now };
        self.writes.entry(source.clone()).or_default().entry(partition).or_insert(first).request_count += 1;
    }

    pub(super) fn note_progress(&mut self, now: Instant, source: &Source, partition: i32) {
        if let Some(writes) = self.writes.get_mut(source).and_then(|writes| writes.get_mut(&partition)) {
            writes.progress_at = now;
        }
    }

    pub(super) fn end_write(&mut self, now: Instant, source: &Source, partition: i32, has_stalled: bool) {
        let Some(partitions) = self.writes.get_mut(source) else { return };
        let Some(writes) = partitions.get_mut(&partition) else { return };
        (writes.request_count, writes.ended_at) = (writes.request_count - 1, now);
        if !has_stalled {
            writes.progress_at = now;
            if writes.request_count == 0 {
                partitions.remove(&partition);
            }
        }
    }

    pub(super) fn expire(&mut self, now: Instant) {
        retain(&mut self.leaderless, |outage| now - outage.seen_at < OUTAGE_KEPT_FOR);
        retain(&mut self.pauses, |end| now < *end + KEPT_FOR);
        retain(&mut self.writes, |writes| writes.request_count > 0 || now - writes.ended_at < KEPT_FOR);
    }
}

fn retain<A, B: Ord, V>(maps: &mut HashMap<A, BTreeMap<B, V>>, is_kept: impl Fn(&V) -> bool) {
    maps.retain(|_, map| {
        map.retain(|_, value| is_kept(value));
        !map.is_empty()
    });
}

/// Outlasts a failover.
pub(super) const PROGRESS_TIMEOUT: Duration = Duration::from_secs(20);
/// A broker's lease, and an election among the coordinators before it.
pub(super) const FAILOVER_TIME: Duration = Duration::from_secs(15);
const SLOW_AFTER: Duration = Duration::from_secs(1);
const OUTAGE_KEPT_FOR: Duration = Duration::from_secs(5);
const KEPT_FOR: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use thalweg_model::{LeaderEpoch, TopicId};

    use super::*;

    fn at(seconds: u64) -> Instant {
        static START: LazyLock<Instant> = LazyLock::new(Instant::now);
        *START + Duration::from_secs(seconds)
    }

    fn source(user: &str) -> Source {
        Source { user: user.to_owned(), topic: "logs".to_owned() }
    }

    fn decide(admission: &mut Admission, seconds: u64, user: &str, leaders: &[i32]) -> Verdict {
        admission.decide(
            at(seconds),
            &source(user),
            &topic(leaders),
            Choice { key: None, random: 0, admitted_to: None },
        )
    }

    /// The leader 0 stands for none.
    fn topic(leaders: &[i32]) -> TopicInfo {
        let partition = |(leader, index): (&i32, i32)| PartitionInfo {
            index,
            leader: (*leader > 0).then_some(NodeId(*leader)),
            leader_epoch: LeaderEpoch(0),
            replicas: Vec::new(),
            isr: Vec::new(),
            offline: Vec::new(),
        };
        let partitions = leaders.iter().zip(0..).map(partition).collect();
        TopicInfo { name: "logs".into(), id: TopicId::ZERO, is_internal: false, error: None, partitions }
    }

    fn place(partition: i32, leader: i32) -> Place {
        Place { partition, leader: NodeId(leader) }
    }

    #[test]
    fn a_request_waits_for_a_leader_only_as_long_as_a_failover_takes() {
        let admission = &mut Admission::default();
        admission.note_leaderless(at(0), "logs", 0);
        assert_eq!(decide(admission, 14, "a", &[0]), Verdict::Wait);
        assert_eq!(decide(admission, 15, "a", &[0]), Verdict::Leaderless { partition: 0 });
        assert_eq!(decide(admission, 15, "a", &[0, 2]), Verdict::Write(place(1, 2)));
        assert_eq!(decide(admission, 16, "a", &[1]), Verdict::Write(place(0, 1)));

        admission.expire(at(20));
        assert_eq!(decide(admission, 20, "a", &[0]), Verdict::Wait);
    }

    #[test]
    fn a_pause_follows_the_request_that_causes_it_and_holds_for_one_user_and_broker() {
        let (admission, seconds) = (&mut Admission::default(), Duration::from_secs);
        admission.charge(at(10), "a", NodeId(1), seconds(1), seconds(1));
        assert_eq!(decide(admission, 10, "a", &[1]), Verdict::Write(place(0, 1)));
        admission.charge(at(10), "a", NodeId(1), seconds(100), seconds(1));
        admission.pause("a", NodeId(1), at(20));
        admission.expire(at(100));
        assert_eq!(decide(admission, 100, "a", &[1]), Verdict::Throttled(seconds(10)));
        assert_eq!(decide(admission, 100, "b", &[1]), Verdict::Write(place(0, 1)));
        assert_eq!(decide(admission, 100, "a", &[1, 2]), Verdict::Write(place(1, 2)));

        admission.pause("a", NodeId(2), at(103));
        assert_eq!(decide(admission, 100, "a", &[1, 2]), Verdict::Throttled(seconds(3)));
        let admitted = Choice { key: None, random: 0, admitted_to: Some(1) };
        assert_eq!(admission.decide(at(100), &source("a"), &topic(&[1, 2]), admitted), Verdict::Write(place(1, 2)));
        assert_eq!(decide(admission, 110, "a", &[1]), Verdict::Write(place(0, 1)));
    }

    #[test]
    fn a_refund_does_not_shorten_the_pause_of_a_later_request() {
        let (admission, seconds) = (&mut Admission::default(), Duration::from_secs);
        let paid_at = admission.charge(at(10), "a", NodeId(1), seconds(100), seconds(1));
        admission.refund(at(20), "a", NodeId(1), seconds(100), paid_at);
        assert_eq!(decide(admission, 20, "a", &[1]), Verdict::Write(place(0, 1)));

        let paid_at = admission.charge(at(30), "a", NodeId(1), seconds(100), seconds(1));
        admission.charge(at(200), "a", NodeId(1), seconds(51), seconds(1));
        admission.refund(at(200), "a", NodeId(1), seconds(100), paid_at);
        assert_eq!(decide(admission, 200, "a", &[1]), Verdict::Throttled(seconds(50)));
    }

    #[test]
    fn a_stalled_partition_gets_one_request_at_a_time_until_it_responds() {
        let (admission, a) = (&mut Admission::default(), source("a"));
        admission.begin_write(at(0), &a, 0);
        let verdicts = [0, 1, 19, 20].map(|seconds| decide(admission, seconds, "a", &[1]));
        let (write, stalled) = (Verdict::Write(place(0, 1)), Verdict::Stalled { partition: 0 });
        assert_eq!(verdicts, [write, Verdict::Wait, Verdict::Wait, stalled]);
        assert_eq!(decide(admission, 20, "b", &[1]), write);

        admission.end_write(at(20), &a, 0, true);
        assert_eq!(decide(admission, 21, "a", &[1, 1]), Verdict::Write(place(1, 1)));
        assert_eq!(decide(admission, 21, "a", &[1]), Verdict::Probe(place(0, 1)));
        admission.begin_write(at(21), &a, 0);
        assert_eq!(decide(admission, 21, "a", &[1]), stalled);
        admission.note_progress(at(22), &a, 0);
        assert_eq!(decide(admission, 22, "a", &[1]), write);

        admission.end_write(at(23), &a, 0, false);
        admission.expire(at(23));
        assert!(admission.writes.is_empty());
    }
}
