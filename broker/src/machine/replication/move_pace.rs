//! Sets the rate at which moving replicas are copied. The rate stays under a limit and falls while other work waits for disks or
//! processors. It exceeds the limit where a move would otherwise never end.
//! Without a limit the rate rises until producers or disks show strain, and never falls below [`ADAPTIVE_RATE_MIN`].
//!
//! Only moving replicas are paced. An in-sync replica is never delayed, because producers wait for it.

use std::time::Duration;

use thalweg_model::MonoTime;

/// A token bucket of bytes that moves may copy. A broker has one in total, and one for each leader that it copies from.
#[derive(Clone, Debug)]
pub struct MovePace {
    /// In bytes. It is negative after a large response, and that debt is paid before the next request.
    credit: i64,
    counted_at: MonoTime,
    /// Bytes per second at present.
    rate: u64,
    judged_at: MonoTime,
    /// Since `judged_at`.
    copied_bytes: u64,
    was_strained: bool,
    strained_at: Option<MonoTime>,
    /// How often the limit was doubled because a move made no progress under it.
    doublings: u32,
    doubled_at: MonoTime,
}

/// Tracks whether a moving replica's lag shrinks within a window of time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    since: MonoTime,
    /// The replica's lag in records at the start of the window.
    lag: i64,
}

/// The shortest time of a full response that the leader could send at once. A longer time shows strain on the leader or
/// on this broker.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AnswerTimes {
    least: Option<Duration>,
}

/// The round trip to one leader, from the recent answers with records for a move. A route can change under a connection.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Distance {
    waits: [Duration; 4],
}

/// The limits on a move's rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    /// The average limit in bytes per second. Only [`MovePace::give_way`] exceeds it.
    pub rate_max: u64,
    /// Other work waits too long for disks or processors.
    pub is_strained: bool,
}

impl MovePace {
    pub fn new(now: MonoTime, rate_max: u64) -> MovePace {
        let rate = (rate_max / 4).max(1);
        MovePace {
            credit: 0,
            counted_at: now,
            rate,
            judged_at: now,
            copied_bytes: 0,
            was_strained: false,
            strained_at: None,
            doublings: 0,
            doubled_at: now,
        }
    }

    /// Handles a move that has made no progress. If the limit is the cause, doubles it for some time and returns the
    /// new limit.
    pub fn give_way(&mut self, now: MonoTime, limit: Limit) -> Option<u64> {
        let rate_max = self.rate_max(limit);
        let is_held = self.credit < 0 && (limit.is_adaptive() || (self.rate >= rate_max && !limit.is_strained));
        if !is_held || self.doublings == DOUBLINGS_MAX {
            return None;
        }
        if self.doublings > 0 && now.since(self.doubled_at) < PROGRESS_WINDOW {
            return None;
        }
        self.doublings += 1;
        self.doubled_at = now;
        Some(self.rate_max(limit))
    }

    /// The limit with its doublings; without a limit, the lowest rate.
    fn rate_max(&self, limit: Limit) -> u64 {
        planned_rate(limit.rate_max).saturating_mul(1 << self.doublings)
    }

    /// Bytes per second at present.
    pub fn rate(&self) -> u64 {
        self.rate
    }

    /// Bytes to request for one partition: few, because records for in-sync replicas share the response, but enough to keep a long
    /// link busy. Pauses are bounded, so large pieces for many partitions would exceed the limit; a debt therefore shrinks them.
    pub(crate) fn piece_bytes(&self, now: MonoTime, distance: Distance) -> u64 {
        let debt = self.credit.saturating_add(self.earned_in(now.since(self.counted_at))).min(0);
        let distant = self.earned_in(distance.piece_time()).saturating_add(debt);
        u64::try_from(distant).unwrap_or(0).max(self.rate / PIECES_PER_SECOND).max(PIECE_BYTES_MIN)
    }

    fn earned_in(&self, time: Duration) -> i64 {
        let bytes = u128::from(self.rate.max(1)).saturating_mul(time.as_nanos()) / 1_000_000_000;
        i64::try_from(bytes).unwrap_or(i64::MAX)
    }

    /// Counts `bytes` as copied from a leader at `distance`. Returns the pause before the next request, if one is needed.
    pub(crate) fn copied(&mut self, distance: Distance, now: MonoTime, bytes: u64, limit: Limit) -> Option<Duration> {
        self.copied_bytes = self.copied_bytes.saturating_add(bytes);
        self.judge(now, limit);
        let rate = i64::try_from(self.rate).unwrap_or(i64::MAX).max(1);
        let earned = self.earned_in(now.since(self.counted_at));
        if earned > 0 {
            self.counted_at = now;
        }
        // Unused credit is kept only briefly, so that no burst follows a pause.
        let credit = self.credit.saturating_add(earned).min(self.earned_in(BURST_TIME.max(distance.piece_time())));
        self.credit = credit.saturating_sub_unsigned(bytes);
        let missing = u64::try_from(self.credit.saturating_neg()).ok().filter(|missing| *missing > 0)?;
        let nanos = u128::from(missing) * 1_000_000_000 / rate.unsigned_abs() as u128;
        Some(Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX)).clamp(WAIT_MIN, WAIT_MAX))
    }

    /// Halves the rate under strain, and otherwise raises it towards the limit in steps.
    fn judge(&mut self, now: MonoTime, limit: Limit) {
        if self.doublings > 0 && now.since(self.doubled_at) >= DOUBLING_KEPT {
            self.doublings -= 1;
            self.doubled_at = now;
        }
        if limit.is_adaptive() {
            return self.adapt(now, limit);
        }
        let least = RATE_MIN.min(limit.rate_max).max(1);
        if now.since(self.judged_at) >= JUDGE_INTERVAL {
            (self.judged_at, self.copied_bytes) = (now, 0);
            self.rate = if limit.is_strained { self.rate / 2 } else { self.rate.saturating_add(self.rate / 4 + 1) };
        }
        self.rate = self.rate.clamp(least, self.rate_max(limit).max(least));
    }

    /// Follows the rate that was reached, so that halving it has an effect. Doubles it while there is no recent strain.
    fn adapt(&mut self, now: MonoTime, limit: Limit) {
        self.was_strained |= limit.is_strained;
        let elapsed = now.since(self.judged_at);
        if elapsed >= JUDGE_INTERVAL {
            let reached = std::mem::take(&mut self.copied_bytes).saturating_mul(1000) / elapsed.as_millis() as u64;
            self.judged_at = now;
            self.rate = if std::mem::take(&mut self.was_strained) {
                self.strained_at = Some(now);
                self.rate.min(reached) / 2
            } else if self.strained_at.is_some_and(|at| now.since(at) < PROGRESS_WINDOW) {
                self.rate.saturating_add(self.rate / 8).min(reached.saturating_mul(2))
            } else {
                reached.saturating_mul(2)
            };
        }
        self.rate = self.rate.max(self.rate_max(limit));
    }
}

impl Limit {
    /// No rate is configured.
    pub(crate) fn is_adaptive(self) -> bool {
        self.rate_max == NO_LIMIT
    }
}

/// The rate that a move can count on under this setting.
pub(crate) fn planned_rate(rate_max: u64) -> u64 {
    if rate_max == NO_LIMIT { ADAPTIVE_RATE_MIN } else { rate_max }
}

impl Progress {
    pub(crate) fn new(now: MonoTime, lag: i64) -> Progress {
        Progress { since: now, lag }
    }

    /// Records the current lag. Returns whether it has not shrunk for a whole window.
    pub(crate) fn is_stuck(&mut self, now: MonoTime, lag: i64) -> bool {
        if now.since(self.since) < PROGRESS_WINDOW {
            return false;
        }
        let is_stuck = lag >= self.lag;
        *self = Progress::new(now, lag);
        is_stuck
    }
}

impl Distance {
    /// Takes the time from a request to the first byte of its answer. A strained leader adds pauses, which are no distance.
    pub(crate) fn observe(&mut self, wait: Duration, is_leader_strained: bool) {
        if !is_leader_strained {
            self.waits.rotate_right(1);
            self.waits[0] = wait;
        }
    }

    fn round_trip(self) -> Duration {
        self.waits.into_iter().min().unwrap_or_default()
    }

    /// One request asks for the bytes that the rate allows in this time.
    fn piece_time(self) -> Duration {
        (self.round_trip() * ROUND_TRIPS_PER_PIECE).min(WAIT_MAX)
    }
}

impl AnswerTimes {
    /// Records the time of a full response, and returns whether it shows strain. The comparison with the shortest time
    /// allows for the network's delay.
    pub(crate) fn is_slow(&mut self, took: Duration) -> bool {
        let least = self.least.map_or(took, |least| least.min(took));
        self.least = Some(least);
        took > ANSWER_MAX.max(least * ANSWER_FACTOR)
    }
}

/// Credit accumulates for at most this long.
const BURST_TIME: Duration = Duration::from_millis(100);
pub(crate) const PIECE_BYTES_MIN: u64 = 256 << 10;
const PIECES_PER_SECOND: u64 = 128;
/// The link is idle for one round trip between two pieces. An adaptive rate is twice the reached one, so that is an eighth of the time.
const ROUND_TRIPS_PER_PIECE: u32 = 4;
const NO_LIMIT: u64 = i64::MAX.unsigned_abs();
/// In bytes per second. The estimate of a plan assumes it.
const ADAPTIVE_RATE_MIN: u64 = 10 << 20;
pub(crate) const JUDGE_INTERVAL: Duration = Duration::from_millis(250);
/// The lowest rate of a move in bytes per second, so that it always ends.
const RATE_MIN: u64 = 1 << 20;
/// A move whose lag has not shrunk for this long is stuck.
const PROGRESS_WINDOW: Duration = Duration::from_secs(10);
/// One doubling is undone after this long without another.
const DOUBLING_KEPT: Duration = Duration::from_secs(30);
const DOUBLINGS_MAX: u32 = 10;
/// A response within this time is never slow.
const ANSWER_MAX: Duration = Duration::from_millis(50);
const ANSWER_FACTOR: u32 = 4;
const WAIT_MIN: Duration = Duration::from_millis(1);
const WAIT_MAX: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> MonoTime {
        MonoTime::ZERO.plus(Duration::from_millis(ms))
    }

    /// Copies responses of `answer` bytes for `seconds`, each as soon as the pace allows. Returns the bytes copied.
    fn copied(pace: &mut MovePace, from_ms: u64, seconds: u64, answer: u64, limit: Limit) -> u64 {
        let (mut now, end, mut total) = (at(from_ms), at(from_ms + seconds * 1_000), 0);
        while now < end {
            total += answer;
            let wait = pace.copied(Distance::default(), now, answer, limit).unwrap_or_default();
            now = now.plus(wait.max(Duration::from_micros(200)));
        }
        total
    }

    #[test]
    fn over_time_the_limit_holds_whatever_the_size_of_answers() {
        let limit = Limit { rate_max: 10 << 20, is_strained: false };
        for answer in [1, 10 << 10, 256 << 10, 2 << 20] {
            let mut pace = MovePace::new(at(0), limit.rate_max);
            copied(&mut pace, 0, 10, answer, limit);
            let bytes = copied(&mut pace, 10_000, 20, answer, limit);
            assert!(bytes <= 20 * limit.rate_max + limit.rate_max / 5 + 2 * answer, "{answer}: {bytes}");
            if answer >= 10 << 10 {
                assert!(bytes >= 18 * limit.rate_max, "{answer}: {bytes}");
            }
        }
    }

    #[test]
    fn strain_slows_it_down_but_never_stops_it_and_it_comes_back() {
        let strained = Limit { rate_max: 64 << 20, is_strained: true };
        let mut pace = MovePace::new(at(0), strained.rate_max);
        copied(&mut pace, 0, 10, 1 << 20, strained);
        assert_eq!(pace.rate(), RATE_MIN);
        // The margin allows for the debt of the previous response.
        assert!(copied(&mut pace, 10_000, 10, 64 << 10, strained) >= 8 * RATE_MIN);
        copied(&mut pace, 20_000, 10, 1 << 20, Limit { is_strained: false, ..strained });
        assert_eq!(pace.rate(), strained.rate_max);
    }

    /// Goal: a partition that is written to faster than the limit arrives all the same. Method: a writer of twice the limit, and
    /// a replica that copies in answers of 100 records of 1,000 bytes.
    #[test]
    fn the_limit_gives_way_to_a_move_that_makes_no_progress_and_comes_back() {
        let limit = Limit { rate_max: 1 << 20, is_strained: false };
        let mut pace = MovePace::new(at(0), limit.rate_max);
        let (mut now, mut have) = (at(0), 0i64);
        let lag = |now: MonoTime, have: i64| 10_000 + now.since(at(0)).as_millis() as i64 * 2_097 / 1_000 - have;
        let mut progress = Progress::new(now, lag(now, have));
        while lag(now, have) > 0 {
            assert!(now < at(300_000), "{} records are lacking", lag(now, have));
            have += 100;
            let wait = pace.copied(Distance::default(), now, 100_000, limit).unwrap_or_default();
            now = now.plus(wait.max(Duration::from_micros(200)));
            if progress.is_stuck(now, lag(now, have)) {
                pace.give_way(now, limit);
            }
        }
        assert!(pace.rate() > 2 * limit.rate_max);
        let after = now.since(at(0)).as_millis() as u64;
        copied(&mut pace, after, 400, 100_000, limit);
        assert_eq!(pace.rate(), limit.rate_max);
    }

    #[test]
    fn the_limit_does_not_give_way_where_something_else_holds_the_move() {
        let strained = Limit { rate_max: 4 << 20, is_strained: true };
        let mut pace = MovePace::new(at(0), strained.rate_max);
        copied(&mut pace, 0, 10, 1 << 20, strained);
        assert_eq!(pace.give_way(at(10_000), strained), None);
        assert_eq!(pace.give_way(at(10_000), Limit { is_strained: false, ..strained }), None, "it was slowed down");
    }

    /// MB/s in a minute, over a link of 100 MB/s. A response of up to 10 MB has a piece of every partition that does not pause.
    fn distant_rate(round_trip_ms: u64, partition_count: usize, rate_max: u64) -> f64 {
        let (round_trip, limit) = (Duration::from_millis(round_trip_ms), Limit { rate_max, is_strained: false });
        let (mut pace, mut distance) = (MovePace::new(at(0), 1), Distance::default());
        distance.observe(Duration::from_millis(1), false);
        let (mut now, mut total, mut ready) = (at(0), 0, vec![at(0); partition_count]);
        while now < at(60_000) {
            let asked_at = now.max(*ready.iter().min().unwrap());
            let asked = Vec::from_iter(ready.iter_mut().filter(|ready| **ready <= asked_at));
            let bytes = pace.piece_bytes(asked_at, distance).min(10_000_000 / asked.len() as u64);
            now = asked_at.plus(round_trip + Duration::from_nanos(bytes * 10 * asked.len() as u64));
            distance.observe(round_trip, false);
            for ready in asked {
                *ready = now.plus(pace.copied(distance, now, bytes, limit).unwrap_or_default());
                total += bytes;
            }
        }
        total as f64 / 1e6 / now.since(at(0)).as_secs_f64()
    }

    #[test]
    fn a_move_fills_a_distant_link_or_its_limit() {
        for (round_trip_ms, partition_count) in [(1, 1), (20, 1), (100, 1), (300, 1), (100, 20)] {
            let [free, limited] = [NO_LIMIT, 10_000_000].map(|rate| distant_rate(round_trip_ms, partition_count, rate));
            let replication = 10_000.0 / (round_trip_ms + 100) as f64;
            assert!(
                free > replication * 0.8 && (8.0..11.0).contains(&limited),
                "{round_trip_ms} ms: {free} and {limited} MB/s"
            );
        }
    }

    #[test]
    fn pieces_from_a_near_leader_stay_small_when_it_is_slow() {
        let (pace, mut distance) = (MovePace::new(at(0), 40 << 20), Distance::default());
        for (wait_ms, is_strained) in
            [[(1, false); 4], [(1, false), (90, false), (90, false), (1, false)], [(90, true); 4]].concat()
        {
            distance.observe(Duration::from_millis(wait_ms), is_strained);
            assert_eq!(pace.piece_bytes(at(0), distance), PIECE_BYTES_MIN);
        }
    }

    #[test]
    fn slow_responses_are_distinguished_from_a_long_round_trip() {
        let ms = Duration::from_millis;
        let mut near = AnswerTimes::default();
        assert_eq!([2, 40, 60, 3].map(|took| near.is_slow(ms(took))), [false, false, true, false]);
        let mut far = AnswerTimes::default();
        assert_eq!([150, 200, 700].map(|took| far.is_slow(ms(took))), [false, false, true]);
    }

    #[test]
    fn a_lower_limit_holds_at_once_and_a_pause_saves_up_little() {
        let mut pace = MovePace::new(at(0), 400 << 20);
        let low = Limit { rate_max: 1_000, is_strained: false };
        assert_eq!(pace.copied(Distance::default(), at(60_000), 0, low), None);
        assert!(pace.copied(Distance::default(), at(60_000), 1_100, low).is_some());
        assert_eq!(pace.rate(), 1_000);
        let none = Limit { rate_max: u64::MAX, is_strained: false };
        assert_eq!(MovePace::new(at(0), u64::MAX).copied(Distance::default(), at(9_000), 1 << 40, none), None);
    }

    #[test]
    fn without_a_limit_a_move_uses_the_spare_capacity() {
        let mut now = MonoTime(0);
        let mut pace = MovePace::new(now, 1);
        // MiB copied in one second, from a leader that needs 2 ms for each.
        let mut second = |is_strained| {
            let (end, mut count) = (now.plus(Duration::from_secs(1)), 0);
            while now < end {
                let wait = pace.copied(Distance::default(), now, 1 << 20, Limit { rate_max: NO_LIMIT, is_strained });
                (now, count) = (now.plus(wait.unwrap_or_default() + Duration::from_millis(2)), count + 1);
            }
            count
        };
        assert_eq!([false; 3].map(&mut second)[2], 500);
        let strained = [true; 4].map(&mut second);
        assert!(strained[0] < 300 && (9..=11).contains(&strained[3]), "{strained:?}");
        assert_eq!([false; 12].map(&mut second)[11], 500);
    }
}
