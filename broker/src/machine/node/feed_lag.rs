//! How long ago the broker heard of a metadata change that it still lacks (REPLICATION B4).
//!
//! Each heartbeat response names the index of the feed. The lag is measured between such responses and not against the clock, so
//! it does not grow while the broker is cut off from the coordinators. The leases cover that case (B4, B10).
//!
//! ```text
//! Current --lag reaches a tenth of the limit--> Behind --lag reaches the limit--> Stopped
//!    ^---------------- lag falls below a tenth of the limit ------------------------+
//! ```
//! A broker that has stopped stays so until it is current, so that one which barely keeps up does not alternate.

use std::collections::VecDeque;
use std::time::Duration;

use thalweg_model::MonoTime;

#[derive(Debug)]
pub(crate) struct FeedLag {
    limit: Duration,
    /// Indexes that the broker lacks, and when it first heard of each. Invariant: both ascend.
    missing: VecDeque<(u64, MonoTime)>,
    last_heard_at: MonoTime,
    state: FeedState,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum FeedState {
    #[default]
    Current,
    /// The broker serves, and reports the lag.
    Behind,
    /// Its ACLs and users may be long out of date, so it serves no client.
    Stopped,
}

impl FeedLag {
    pub(crate) fn new(limit: Duration) -> FeedLag {
        FeedLag { limit, missing: VecDeque::new(), last_heard_at: MonoTime::ZERO, state: FeedState::Current }
    }

    /// A coordinator says that the feed has reached `index`.
    pub(crate) fn heard(&mut self, now: MonoTime, index: u64) {
        self.last_heard_at = now;
        let is_full = self.missing.len() >= MISSING_MAX;
        match self.missing.back_mut() {
            Some((last, _)) if *last >= index => {}
            // Overstates the age of `index` until the broker has it.
            Some((last, _)) if is_full => *last = index,
            Some(_) | None => self.missing.push_back((index, now)),
        }
    }

    /// The broker has the feed up to `index`. Returns the new state if it changed.
    pub(crate) fn received(&mut self, index: u64) -> Option<FeedState> {
        while self.missing.front().is_some_and(|(first, _)| *first <= index) {
            self.missing.pop_front();
        }
        let state = match self.lag() {
            lag if lag < self.limit / 10 => FeedState::Current,
            lag if lag < self.limit && self.state != FeedState::Stopped => FeedState::Behind,
            _ => FeedState::Stopped,
        };
        (std::mem::replace(&mut self.state, state) != state).then_some(state)
    }

    pub(crate) fn lag(&self) -> Duration {
        self.missing.front().map_or(Duration::ZERO, |(_, heard_at)| self.last_heard_at.since(*heard_at))
    }

    pub(crate) fn state(&self) -> FeedState {
        self.state
    }
}

const MISSING_MAX: usize = 4_096;

#[cfg(test)]
mod tests {
    use super::FeedState::{Behind, Current, Stopped};
    use super::*;

    fn heartbeat(lag: &mut FeedLag, second: u64, feed_index: u64, own_index: u64) -> Option<FeedState> {
        lag.heard(MonoTime::ZERO.plus_ms(second * 1_000), feed_index);
        lag.received(own_index)
    }

    fn new() -> FeedLag {
        FeedLag::new(Duration::from_secs(300))
    }

    #[test]
    fn a_frozen_feed_is_reported_then_stops_the_broker_until_it_is_current() {
        let mut lag = new();
        let changes = (0..400).filter_map(|second| Some((second, heartbeat(&mut lag, second, 10 + second, 9)?)));
        assert_eq!(changes.collect::<Vec<_>>(), [(30, Behind), (300, Stopped)]);
        assert_eq!((lag.received(300), lag.state(), lag.lag().as_secs()), (None, Stopped, 108));
        assert_eq!(lag.received(400), Some(Current));
    }

    #[test]
    fn a_broker_that_trails_a_busy_feed_by_a_moment_is_current() {
        let mut lag = new();
        assert!((5..10_000).all(|second| heartbeat(&mut lag, second, second * 100, (second - 5) * 100).is_none()));
        assert_eq!(lag.lag().as_secs(), 4);
    }

    #[test]
    fn neither_an_idle_feed_nor_an_outage_of_the_coordinators_is_lag() {
        let mut lag = new();
        assert_eq!(heartbeat(&mut lag, 0, 7, 7), None);
        assert_eq!(heartbeat(&mut lag, 1_000, 7, 7), None);
        assert_eq!(heartbeat(&mut lag, 2_000, 0, 7), None);
        assert_eq!((heartbeat(&mut lag, 3_000, 900, 7), lag.lag()), (None, Duration::ZERO));
    }

    #[test]
    fn memory_is_bounded_and_the_newest_index_is_still_awaited() {
        let mut lag = new();
        for second in 1..=10_000 {
            heartbeat(&mut lag, second, second, 0);
        }
        assert_eq!(lag.missing.len(), MISSING_MAX);
        assert_eq!([lag.received(9_999), lag.received(10_000)], [None, Some(Current)]);
    }
}
