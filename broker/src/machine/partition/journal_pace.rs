//! Spaces the commits of a journal under sustained load, so that each sync covers more flushes.
//!
//! Load shows as flushes that begin while a commit runs. A producer that waits for each acknowledgement begins none then, and a
//! group of them stops doing so once a pause has put them into one commit.

use std::time::Duration;

#[derive(Debug, Default)]
pub(crate) struct JournalPace {
    /// Rises while more than two commits in three are overlapped.
    load: u8,
}

impl JournalPace {
    /// Returns the pause before the next commit. `is_overlapped`: another flush was wanted before this commit had answered any.
    pub(crate) fn committed(&mut self, took: Duration, is_overlapped: bool) -> Duration {
        self.load = if is_overlapped { (self.load + 1).min(LOAD_MAX) } else { self.load.saturating_sub(2) };
        let pause = PERIOD.saturating_sub(took);
        if self.load >= LOAD_PACED && pause >= PAUSE_MIN { pause } else { Duration::ZERO }
    }
}

/// From the start of one paced commit to the next. A disk whose sync takes this long is never paced.
const PERIOD: Duration = Duration::from_millis(1);
/// A shorter pause is not worth the sleep.
const PAUSE_MIN: Duration = Duration::from_micros(100);
/// Above the commits that one request can overlap when several workers write its partitions.
const LOAD_PACED: u8 = 6;
const LOAD_MAX: u8 = 12;

#[cfg(test)]
mod tests {
    use super::*;

    const FAST: Duration = Duration::from_micros(300);

    fn pauses(took: Duration, overlaps: impl IntoIterator<Item = bool>) -> Vec<u128> {
        let mut pace = JournalPace::default();
        overlaps.into_iter().map(|is_overlapped| pace.committed(took, is_overlapped).as_micros()).collect()
    }

    #[test]
    fn a_synchronous_producer_never_waits() {
        for request in [&[false][..], &[true, false], &[true, true, false]] {
            assert_eq!(pauses(FAST, request.repeat(100)).into_iter().max(), Some(0), "{request:?}");
        }
    }

    #[test]
    fn sustained_load_is_paced_until_it_ends() {
        let found = pauses(FAST, [true; 100].into_iter().chain([false; 5]));
        assert_eq!(found[..7], [0, 0, 0, 0, 0, 700, 700]);
        assert_eq!(found[99..], [700, 700, 700, 700, 0, 0]);
    }

    #[test]
    fn a_slow_commit_is_not_paced() {
        assert_eq!(pauses(Duration::from_micros(950), [true; 100]).into_iter().max(), Some(0));
    }
}
