//! The last hour of throughput and group lag, in bounded memory.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use thalweg_inspect::history::{GroupLag, ThroughputSample};
use thalweg_model::collect::CollectTree;

#[derive(Debug, Default)]
pub(crate) struct History {
    totals: Option<Totals>,
    throughput: VecDeque<ThroughputSample>,
    /// The newest measurement.
    lags: BTreeMap<Arc<GroupTopic>, GroupLag>,
    lag_samples: VecDeque<LagSample>,
}

/// The broker's counters at one time.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Totals {
    pub time_ms: i64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub records_in: u64,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct GroupTopic {
    pub group: String,
    pub topic: String,
}

#[derive(Debug)]
struct LagSample {
    time_ms: i64,
    /// Only lags above zero.
    lags: Box<[(Arc<GroupTopic>, GroupLag)]>,
}

impl History {
    /// Stores a sample at the first call in each interval.
    pub(crate) fn record_totals(&mut self, now: Totals) {
        let time_ms = round_down(now.time_ms, THROUGHPUT_INTERVAL_MS);
        if self.totals.is_some_and(|before| round_down(before.time_ms, THROUGHPUT_INTERVAL_MS) == time_ms) {
            return;
        }
        // The upper bound matters after the clock was set back.
        self.throughput.retain(|sample| (time_ms - KEPT_MS..time_ms).contains(&sample.time_ms));
        let Some(before) = self.totals.replace(now).filter(|before| before.time_ms < now.time_ms) else { return };
        let seconds = (now.time_ms - before.time_ms) as f64 / 1_000.0;
        let rate = |now: u64, before: u64| now.saturating_sub(before) as f64 / seconds;
        self.throughput.push_back(ThroughputSample {
            time_ms,
            bytes_in: rate(now.bytes_in, before.bytes_in),
            bytes_out: rate(now.bytes_out, before.bytes_out),
            records_in: rate(now.records_in, before.records_in),
        });
    }

    pub(crate) fn throughput(&self) -> &VecDeque<ThroughputSample> {
        &self.throughput
    }

    pub(crate) fn is_lag_sample_due(&self, now_ms: i64) -> bool {
        self.lag_samples.back().is_none_or(|last| last.time_ms != round_down(now_ms, LAG_INTERVAL_MS))
    }

    /// Replaces the current lags, and stores a sample if one is due. `measured` has an item for each partition.
    pub(crate) fn record_lags(&mut self, now_ms: i64, measured: impl Iterator<Item = (GroupTopic, GroupLag)>) {
        let before = std::mem::take(&mut self.lags);
        for (key, lag) in measured {
            let key = before.get_key_value(&key).map_or_else(|| Arc::new(key), |(known, _)| Arc::clone(known));
            self.lags.entry(key).or_default().merge(lag);
        }
        if !self.is_lag_sample_due(now_ms) {
            return;
        }
        let time_ms = round_down(now_ms, LAG_INTERVAL_MS);
        self.lag_samples.retain(|sample| (time_ms - KEPT_MS..time_ms).contains(&sample.time_ms));
        let behind = self.lags.iter().filter(|(_, lag)| lag.records > 0).map(|(key, lag)| (Arc::clone(key), *lag));
        self.lag_samples.push_back(LagSample { time_ms, lags: behind.collect() });
        while self.lag_samples.len() > 1
            && self.lag_samples.iter().map(|sample| sample.lags.len()).sum::<usize>() > LAG_COUNT_MAX
        {
            self.lag_samples.pop_front();
        }
    }

    /// The current lag by group, over the wanted topics.
    pub(crate) fn lags(&self, is_wanted: impl Fn(&GroupTopic) -> bool) -> BTreeMap<&str, GroupLag> {
        let mut groups: BTreeMap<&str, GroupLag> = BTreeMap::new();
        for (key, lag) in self.lags.iter().filter(|(key, _)| is_wanted(key)) {
            groups.entry(&key.group).or_default().merge(*lag);
        }
        groups
    }

    /// The sum of the wanted lags by time.
    pub(crate) fn lag_history(&self, is_wanted: impl Fn(&GroupTopic) -> bool) -> BTreeMap<i64, GroupLag> {
        let sum = |sample: &LagSample| {
            let mut sum = GroupLag::default();
            sample.lags.iter().filter(|(key, _)| is_wanted(key)).for_each(|(_, lag)| sum.merge(*lag));
            (sample.time_ms, sum)
        };
        self.lag_samples.iter().map(sum).collect_tree()
    }
}

fn round_down(time_ms: i64, interval_ms: i64) -> i64 {
    time_ms - time_ms.rem_euclid(interval_ms)
}

pub(crate) const THROUGHPUT_INTERVAL_MS: i64 = 10_000;
const LAG_INTERVAL_MS: i64 = 60_000;
const KEPT_MS: i64 = 3_600_000;
/// Over all samples; 24 bytes each.
const LAG_COUNT_MAX: usize = 30_000;

#[cfg(test)]
mod tests {
    use super::*;

    fn lag(group: &str, topic: &str, records: i64) -> (GroupTopic, GroupLag) {
        (GroupTopic { group: group.to_owned(), topic: topic.to_owned() }, GroupLag { records, seconds: records })
    }

    #[test]
    fn throughput_is_a_rate_for_one_hour_and_survives_a_clock_step() {
        let mut history = History::default();
        for second in 0..=7_200_u32 {
            let (time_ms, bytes_in) = (i64::from(second) * 1_000 + 7, u64::from(second) * 50);
            history.record_totals(Totals { time_ms, bytes_in, ..Totals::default() });
        }
        assert_eq!(history.throughput().len(), 361);
        assert_eq!(
            history.throughput()[0],
            ThroughputSample { time_ms: 3_600_000, bytes_in: 50.0, ..Default::default() }
        );
        history.record_totals(Totals { time_ms: 3_620_000, ..Totals::default() });
        assert_eq!(history.throughput().len(), 2);
    }

    #[test]
    fn lag_adds_records_and_takes_the_oldest_age_of_the_wanted_topics() {
        let mut history = History::default();
        history.record_lags(61_000, [lag("g", "a", 2), lag("g", "a", 3), lag("g", "hidden", 9)].into_iter());
        history.record_lags(62_000, [lag("g", "a", 0)].into_iter());
        assert_eq!(history.lags(|_| true), [("g", GroupLag::default())].into());
        assert_eq!(history.lag_history(|key| key.topic == "a"), [(60_000, GroupLag { records: 5, seconds: 3 })].into());
    }

    #[test]
    fn many_lagging_groups_shorten_the_history() {
        let mut history = History::default();
        for minute in 0..5 {
            history.record_lags(minute * 60_000, (0..10_000).map(|group| lag(&group.to_string(), "a", 1)));
        }
        assert_eq!(history.lag_history(|_| true).into_keys().collect::<Vec<_>>(), [120_000, 180_000, 240_000]);
    }
}
