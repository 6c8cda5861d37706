//! Decides when a reader that works off a backlog pauses for delayed producers.
//!
//! A reader pauses only after two pieces in a row that each brought its backlog to a new low, and for no longer than those took. So
//! it keeps at least half of its time, and all of it while it does not gain. Between two pauses its backlog shrinks by at least the
//! gain of one piece, so a reader that would end without the pauses also ends with them.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_model::{MonoTime, NodeId, PartitionIndex, TopicId};

use crate::machine::tier::chunk_admission::ClientId;

/// The readers of one broker.
#[derive(Debug, Default)]
pub(crate) struct CatchUpPace {
    readers: BTreeMap<BacklogReader, Progress>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum BacklogReader {
    /// Its replicas outside the ISR, whether they return or are moved there.
    Follower(NodeId),
    Link {
        name: String,
        source: NodeId,
    },
    Upload(TopicId, PartitionIndex),
    Consumer(ClientId),
}

/// The records of one partition that a reader has yet to fetch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backlog {
    pub partition: (TopicId, PartitionIndex),
    pub record_count: i64,
}

#[derive(Debug, Default)]
struct Progress {
    lowest: BTreeMap<(TopicId, PartitionIndex), i64>,
    /// The end of the last pause, or of the last piece without a gain.
    since: MonoTime,
    has_gained: bool,
}

impl CatchUpPace {
    /// Takes the partitions of one piece, such as a response or an object. Returns how long the reader pauses.
    pub(crate) fn pause(&mut self, now: MonoTime, reader: BacklogReader, piece: &[Backlog]) -> Option<Duration> {
        let progress = self.readers.entry(reader).or_default();
        let mut is_gain = !piece.is_empty();
        for backlog in piece {
            let lowest = progress.lowest.entry(backlog.partition).or_insert(backlog.record_count);
            is_gain &= backlog.record_count < *lowest;
            *lowest = backlog.record_count.min(*lowest);
        }

        if is_gain && !progress.has_gained {
            progress.has_gained = true;
            return None;
        }
        let pause = is_gain.then(|| now.since(progress.since).min(PAUSE_MAX));
        (progress.since, progress.has_gained) = (now.plus(pause.unwrap_or_default()), false);
        pause
    }

    pub(crate) fn forget_idle(&mut self, now: MonoTime) {
        self.readers.retain(|_, progress| now < progress.since.plus(IDLE_MAX));
    }
}

/// A consumer's other partitions wait as well.
const PAUSE_MAX: Duration = Duration::from_millis(250);
const IDLE_MAX: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    /// A reader that copies 100 records a millisecond begins 100,000 behind. Returns the milliseconds until it has caught up, or ten
    /// minutes, and those of them in pauses.
    fn catch_up(written_per_ms: u64) -> (u64, u64) {
        let mut pace = CatchUpPace::default();
        let (mut now_ms, mut paused_ms) = (0, 0);
        loop {
            now_ms += 10;
            let record_count = (100_000 + now_ms * written_per_ms) as i64 - (now_ms - paused_ms) as i64 * 100;
            if record_count <= 0 || now_ms >= 600_000 {
                return (now_ms, paused_ms);
            }

            let now = MonoTime::ZERO.plus(Duration::from_millis(now_ms));
            let piece = [Backlog { partition: (TopicId([1; 16]), PartitionIndex(0)), record_count }];
            pace.forget_idle(now);
            let pause = pace.pause(now, BacklogReader::Follower(NodeId(2)), &piece).unwrap_or_default();
            now_ms += pause.as_millis() as u64;
            paused_ms += pause.as_millis() as u64;
        }
    }

    #[test]
    fn the_reader_of_an_idle_partition_gives_up_half_of_its_time() {
        assert_eq!(catch_up(0), (1_980, 980));
    }

    #[test]
    fn a_reader_that_is_faster_than_the_producers_ends() {
        for written_per_ms in 1..=90 {
            let (took_ms, paused_ms) = catch_up(written_per_ms);
            assert!(took_ms < 600_000 && (1..=took_ms / 2).contains(&paused_ms), "{written_per_ms}: {took_ms} ms");
        }
    }

    #[test]
    fn a_reader_that_does_not_gain_never_pauses() {
        assert_eq!([100, 150].map(catch_up), [(600_000, 0); 2]);
    }
}
