//! Estimates byte rates as moving averages with a half-life of one minute.

use std::collections::VecDeque;
use std::time::Duration;

use thalweg_model::MonoTime;

/// A rate computed from samples of a counter that only grows.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rate {
    last: Option<(MonoTime, u64)>,
    /// Bytes per second.
    per_second: f64,
}

impl Rate {
    /// Samples the counter. The first sample gives no rate yet.
    pub(crate) fn look(&mut self, now: MonoTime, count: u64) {
        self.advance(now, count);
    }

    /// Returns the bytes per second since the last sample, if time has passed.
    fn advance(&mut self, now: MonoTime, count: u64) -> Option<f64> {
        let (then, before) = self.last.replace((now, count))?;
        let seconds = now.since(then).as_secs_f64();
        if seconds <= 0.0 {
            self.last = Some((then, before));
            return None;
        }
        let lately = count.saturating_sub(before) as f64 / seconds;
        let weight = 1.0 - 0.5f64.powf(seconds / HALF_LIFE.as_secs_f64());
        self.per_second += (lately - self.per_second) * weight;
        Some(lately)
    }

    /// Bytes per second.
    pub(crate) fn per_second(&self) -> u64 {
        self.per_second.round() as u64
    }
}

/// The rates in and out since a replica became the leader, for the placement of leaders and replicas.
///
/// A [`Rate`] takes minutes to rise from zero, so a partition would look idle after each change of leader. These are divided
/// by the weight of the time that they cover. A [`Rate`] also remembers one large read for many minutes, so these are limited
/// by the [`History`].
#[derive(Clone, Debug, Default)]
pub(crate) struct LeaderRates {
    first_look: Option<MonoTime>,
    span: Duration,
    rates: [Rate; 2],
    histories: [History; 2],
}

impl LeaderRates {
    pub(crate) fn look(&mut self, now: MonoTime, counts: [u64; 2]) {
        self.span = now.since(*self.first_look.get_or_insert(now));
        for ((rate, history), count) in self.rates.iter_mut().zip(&mut self.histories).zip(counts) {
            if let Some(lately) = rate.advance(now, count) {
                history.push(lately);
            }
        }
    }

    /// The time from the first sample to the last.
    pub(crate) fn span(&self) -> Duration {
        self.span
    }

    /// Bytes per second of the `traffic`; zero before the second sample.
    pub(crate) fn per_second(&self, traffic: Counted) -> [u64; 2] {
        let weight = 1.0 - 0.5f64.powf(self.span.as_secs_f64() / HALF_LIFE.as_secs_f64());
        [0, 1].map(|at| {
            let average = if weight > 0.0 { (self.rates[at].per_second / weight).round() as u64 } else { 0 };
            let history = &self.histories[at];
            average.min(match traffic {
                Counted::Lasting => history.lasting(),
                Counted::LastingOrPresent => history.lasting().max(history.present()),
            })
        })
    }
}

/// Which traffic a rate counts. Neither counts traffic that has ended, and took under half of the measured time.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Counted {
    Lasting,
    /// Also traffic that has only begun.
    LastingOrPresent,
}

/// The bytes per second in each of the last intervals between samples.
#[derive(Clone, Debug, Default)]
struct History {
    /// Up to [`INTERVALS_MAX`].
    interval_count: usize,
    /// Oldest first. Invariant: the first is not 0, so an idle partition allocates nothing.
    rates: VecDeque<u32>,
}

impl History {
    fn push(&mut self, per_second: f64) {
        self.interval_count = INTERVALS_MAX.min(self.interval_count + 1);
        let rate = per_second.round() as u32;
        if rate > 0 || !self.rates.is_empty() {
            self.rates.push_back(rate);
        }
        while self.rates.len() > INTERVALS_MAX || self.rates.front() == Some(&0) {
            self.rates.pop_front();
        }
        if self.rates.is_empty() {
            self.rates = VecDeque::new();
        }
    }

    /// The mean without the busiest unbroken half of the intervals. That half contains a single burst, but only its share of
    /// bursts that recur, which a median would miss.
    fn lasting(&self) -> u64 {
        let half = self.interval_count / 2;
        let (mut total, mut window, mut busiest) = (0, 0, 0);
        for (at, rate) in self.rates.iter().enumerate() {
            total += u64::from(*rate);
            window += u64::from(*rate);
            window -= at.checked_sub(half).map_or(0, |oldest| u64::from(self.rates[oldest]));
            busiest = window.max(busiest);
        }
        (total - busiest).div_ceil((self.interval_count - half).max(1) as u64)
    }

    /// The higher rate of the last two intervals.
    fn present(&self) -> u64 {
        self.rates.iter().rev().take(2).max().map_or(0, |rate| u64::from(*rate))
    }
}

const HALF_LIFE: Duration = Duration::from_secs(60);
/// Five minutes, with a sample every 5 s.
const INTERVALS_MAX: usize = 60;

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> MonoTime {
        MonoTime::ZERO.plus(Duration::from_secs(seconds))
    }

    #[test]
    fn a_steady_flow_is_known_after_some_minutes_and_forgotten_by_halves() {
        let mut rate = Rate::default();
        rate.look(at(0), 7_000_000);
        assert_eq!(rate.per_second(), 0, "what came before the first look says nothing");
        (1..=60).for_each(|i| rate.look(at(i * 5), 7_000_000 + i * 5_000));
        assert!((965..=1_000).contains(&rate.per_second()), "{}", rate.per_second());
        let known = rate.per_second();
        rate.look(at(360), 7_300_000);
        assert!(rate.per_second().abs_diff(known / 2) <= 1, "{}", rate.per_second());
    }

    #[test]
    fn a_new_leader_knows_a_steady_rate_from_its_second_sample() {
        let mut rates = LeaderRates::default();
        for seconds in (0..300).step_by(5) {
            rates.look(at(100 + seconds), [9_000 + seconds * 1_000, seconds * 30]);
            let expected = if seconds == 0 { [0, 0] } else { [1_000, 30] };
            assert_eq!(rates.per_second(Counted::Lasting), expected, "after {seconds} s");
        }
    }

    /// The lasting rate, and that with the present traffic, after `end` seconds of `flow`, which gives each second's bytes.
    fn after(end: u64, flow: impl Fn(u64) -> u64) -> [u64; 2] {
        let mut rates = LeaderRates::default();
        (0..=end).step_by(5).for_each(|seconds| rates.look(at(seconds), [0, (0..seconds).map(&flow).sum()]));
        [Counted::Lasting, Counted::LastingOrPresent].map(|traffic| rates.per_second(traffic)[1])
    }

    #[test]
    fn a_read_that_has_ended_and_took_under_half_of_the_time_does_not_count() {
        for steady in [0, 1_000] {
            for (start, length) in [(77, 1), (77, 60), (0, 10), (3_600, 140)] {
                let flow = |second| steady + if (start..start + length).contains(&second) { 5_000_000 } else { 0 };
                for pause in [20, 60, 200, 400] {
                    assert_eq!(after(start + length + pause, flow), [steady; 2], "{start} + {length} + {pause} s");
                }
            }
        }
    }

    #[test]
    fn bursts_that_recur_count_between_them() {
        for period in [10, 30, 60] {
            for end in (600..660).step_by(5) {
                let [lasting, _] = after(end, |second| if second % period == 0 { 1_000 * period } else { 0 });
                assert!((700..=1_000).contains(&lasting), "every {period} s, after {end} s: {lasting}");
            }
        }
    }

    #[test]
    fn new_traffic_is_present_at_once_and_lasting_after_five_minutes() {
        let flow = |second| if second < 600 { 0 } else { 1_000 };
        assert_eq!(after(660, flow), [0, 500]);
        assert!(after(900, flow).iter().all(|rate| (960..=1_000).contains(rate)));
    }

    /// Goal: the result does not depend on how often it is read, even twice at the same instant.
    #[test]
    fn a_rate_does_not_depend_on_the_sampling_interval() {
        let (mut seldom, mut often) = (Rate::default(), Rate::default());
        for seconds in 0..=120 {
            often.look(at(seconds), seconds * 500);
            often.look(at(seconds), seconds * 500);
        }
        [0, 120].into_iter().for_each(|seconds| seldom.look(at(seconds), seconds * 500));
        assert_eq!((seldom.per_second(), often.per_second()), (375, 375));
    }
}
