//! When a log directory counts as slow or stuck, and when a broker with a stuck one lets others lead.

use std::time::Duration;

use thalweg_model::{NodeId, mutant};

use crate::machine::image::Image;

/// Judges one directory by the age of its oldest file operation, which is sampled every [`SAMPLE_INTERVAL`].
#[derive(Debug, Default)]
pub(crate) struct DiskHistory {
    /// A bit for each of the last intervals, the newest lowest: set if a long operation lasted through it.
    long_intervals: u128,
    /// The latest long operation.
    last_long: (&'static str, Duration),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Delay {
    pub operation: &'static str,
    pub waited: Duration,
    pub is_stuck: bool,
}

impl DiskHistory {
    /// `None` if the directory is neither slow nor stuck. It is never stuck before it is slow, because a withdrawal costs far
    /// more than the smaller ISR for which `stuck_after` was chosen.
    pub(crate) fn sample(&mut self, oldest: Option<(&'static str, Duration)>, stuck_after: Duration) -> Option<Delay> {
        self.long_intervals <<= 1;
        let long = oldest.filter(|(_, waited)| *waited >= SAMPLE_INTERVAL * 2);
        if let Some(long) = long {
            self.long_intervals |= 0b11;
            self.last_long = long;
        }
        let has_lasted = |limit: Duration| long.is_some_and(|(_, waited)| waited >= limit);
        let is_stuck = has_lasted(stuck_after.max(SLOW_AFTER));
        let is_slow = has_lasted(SLOW_AFTER) || self.long_intervals.count_ones() >= u128::BITS / 2;
        let (operation, waited) = self.last_long;
        is_slow.then_some(Delay { operation, waited, is_stuck })
    }
}

/// What the cluster would gain and lose without a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    /// Another broker serves.
    pub has_peers: bool,
    pub leads: bool,
    /// Another in-sync or eligible replica could lead one of the partitions that it leads.
    pub can_be_replaced: bool,
}

impl Standing {
    pub fn of(image: &Image, own: NodeId) -> Standing {
        let is_live = |id: &NodeId| {
            let broker = image.brokers.get(id).filter(|_| *id != own);
            broker.is_some_and(|broker| broker.is_eligible())
        };
        let partitions = image.topics().flat_map(|topic| topic.partitions.values());
        let mut led = partitions.filter(|partition| partition.leader == Some(own)).peekable();
        Standing {
            has_peers: image.brokers.keys().any(is_live),
            leads: led.peek().is_some(),
            can_be_replaced: led.any(|partition| partition.isr.iter().chain(&partition.elr).any(is_live)),
        }
    }
}

/// Whether a broker with a stuck directory asks to be fenced. It stays if no other broker could lead its partitions,
/// because some of their records can still be read.
///
/// Applying metadata waits for the disk. A broker whose image is outdated may have been elected without knowing it.
pub fn withdraws(standing: Standing, is_image_outdated: bool) -> bool {
    let is_needed = standing.leads && !standing.can_be_replaced && !is_image_outdated;
    standing.has_peers && !is_needed && !mutant!("stuck-disk")
}

pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
pub(crate) const SLOW_AFTER: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(10);

    /// Whether the directory is stuck at the end of a write that lasts so many intervals; `None` if it is not even slow.
    fn write(history: &mut DiskHistory, interval_count: u32) -> Option<bool> {
        let mut delay = None;
        for count in 0..=interval_count {
            delay = history.sample(Some(("write", SAMPLE_INTERVAL * count)), LIMIT);
        }
        delay.map(|delay| delay.is_stuck)
    }

    #[test]
    fn one_operation_is_slow_then_stuck_and_forgotten_when_it_ends() {
        for (interval_count, expected) in [(19, None), (20, Some(false)), (39, Some(false)), (40, Some(true))] {
            let mut history = DiskHistory::default();
            assert_eq!(write(&mut history, interval_count), expected);
            assert_eq!(history.sample(None, LIMIT), None);
        }
    }

    #[test]
    fn a_low_limit_does_not_make_a_short_stall_a_stuck_disk() {
        let sample = |waited| DiskHistory::default().sample(Some(("sync", waited)), Duration::from_secs(1));
        assert_eq!(sample(SLOW_AFTER - SAMPLE_INTERVAL), None);
        assert!(sample(SLOW_AFTER).unwrap().is_stuck);
    }

    #[test]
    fn many_long_operations_are_slow_and_many_short_ones_are_not() {
        let mut history = DiskHistory::default();
        assert!((0..200).all(|_| write(&mut history, 1).is_none()));
        assert_eq!((0..200).position(|_| write(&mut history, 4) == Some(false)), Some(15));
        assert!((0..128).any(|_| history.sample(None, LIMIT).is_none()));
    }

    #[test]
    fn a_broker_stays_only_if_its_withdrawal_would_not_help() {
        let needed = Standing { has_peers: true, leads: true, can_be_replaced: false };
        assert!(!withdraws(needed, false));
        assert!(withdraws(needed, true));
        assert!(withdraws(Standing { can_be_replaced: true, ..needed }, false));
        assert!(withdraws(Standing { leads: false, ..needed }, false));
        assert!(!withdraws(Standing { has_peers: false, ..needed }, true));
    }
}
