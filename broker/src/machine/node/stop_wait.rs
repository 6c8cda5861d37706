//! Bounds a controlled shutdown (REPLICATION H5).
//!
//! Progress is judged for the whole broker. Its partitions share the followers' connections, so one of them can stand still for
//! seconds while the others catch up.

use std::time::Duration;

use thalweg_model::MonoTime;

use crate::machine::replication::handover::STOP_HOLD;

#[derive(Debug)]
pub(crate) struct StopWait {
    began_at: MonoTime,
    progress_at: MonoTime,
    ends_at: MonoTime,
    backlog: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Wait,
    /// Hand over without the records that the followers lack.
    Force,
    /// Stop without the coordinators' approval.
    GiveUp,
}

impl StopWait {
    pub(crate) fn new(now: MonoTime) -> StopWait {
        StopWait { began_at: now, progress_at: now, ends_at: now.plus(APPROVAL_WAIT), backlog: 0 }
    }

    /// A handover still waits for the workers of an ordered queue, so its drain has not begun.
    pub(crate) fn await_workers(&mut self, now: MonoTime) {
        (self.began_at, self.ends_at) = (now, self.ends_at.max(now.plus(ELECTION_WAIT)));
    }

    /// `backlog` is the number of records that all handovers still wait for.
    pub(crate) fn observe(&mut self, now: MonoTime, backlog: i64) -> Verdict {
        if std::mem::replace(&mut self.backlog, backlog) != backlog {
            self.progress_at = now;
        }

        let is_patient = now.since(self.began_at) < STOP_HOLD && now.since(self.progress_at) < STALL_MAX;
        if backlog > 0 && is_patient {
            self.ends_at = self.ends_at.max(now.plus(ELECTION_WAIT));
        }

        if now >= self.ends_at {
            Verdict::GiveUp
        } else if backlog > 0 && !is_patient {
            Verdict::Force
        } else {
            Verdict::Wait
        }
    }
}

/// The wait of a broker without a backlog, for example for a replica that is still out of sync.
const APPROVAL_WAIT: Duration = Duration::from_secs(10);
const STALL_MAX: Duration = Duration::from_secs(5);
/// After the last drain: for the elections, and for the other brokers to learn of them.
const ELECTION_WAIT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which the wait first forces, and at which it gives up.
    fn run(backlog: impl Fn(i64) -> i64) -> [Option<usize>; 2] {
        let mut wait = StopWait::new(MonoTime::ZERO);
        let observe = |second: u64| wait.observe(MonoTime::ZERO.plus_ms(second * 1_000), backlog(second as i64));
        let verdicts: Vec<Verdict> = (0..60).map(observe).collect();
        [Verdict::Force, Verdict::GiveUp].map(|wanted| verdicts.iter().position(|verdict| *verdict == wanted))
    }

    #[test]
    fn a_stop_waits_while_followers_make_progress_but_not_for_ever() {
        assert_eq!(run(|_| 0), [None, Some(10)]);
        assert_eq!(run(|_| 7), [Some(5), Some(10)]);
        assert_eq!(run(|second| (13 - second).max(0)), [None, Some(17)]);
        assert_eq!(run(|second| 100 - second), [Some(15), Some(19)]);
    }

    #[test]
    fn a_drain_after_the_wait_for_workers_has_its_full_time() {
        let (mut wait, at) =
            (StopWait::new(MonoTime::ZERO), |second: i64| MonoTime::ZERO.plus_ms(second as u64 * 1_000));
        for second in 0..14 {
            wait.await_workers(at(second));
            assert_eq!(wait.observe(at(second), 0), Verdict::Wait);
        }
        assert_eq!((14..60).find(|second| wait.observe(at(*second), 100 - second) != Verdict::Wait), Some(28));
    }
}
