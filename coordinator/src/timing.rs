//! Raft's timing: the configured values, the deadlines derived from them, and when a voter starts an election.

use std::time::Duration;

use thalweg_model::growing_timeout::GrowingTimeout;

/// The timing of the coordinators' Raft group. All coordinators of a cluster should use the same values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftTiming {
    heartbeat_interval: Duration,
    election_timeout: Duration,
}

/// Why a [`RaftTiming`] is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimingError {
    #[error(
        "coordinator.election.timeout.ms is {ms}; set it between {} and {}",
        ELECTION_TIMEOUT_MIN.as_millis(),
        ELECTION_TIMEOUT_MAX.as_millis()
    )]
    ElectionTimeout { ms: u128 },
    #[error(
        "coordinator.heartbeat.interval.ms is {ms}; set it between {} and {ms_max}, a third of coordinator.election.timeout.ms",
        HEARTBEAT_INTERVAL_MIN.as_millis()
    )]
    HeartbeatInterval { ms: u128, ms_max: u128 },
}

/// The last event that reset a voter's election timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimerReset {
    /// The process started, or sent a round of pre-votes.
    Attempt,
    /// A request from the leader arrived.
    Leader,
    /// The voter voted for a candidate, possibly itself. `failed_count` elections since the last leader came before this one.
    Vote { failed_count: u64 },
}

impl RaftTiming {
    /// `election_timeout` must exceed a round trip between coordinators plus `heartbeat_interval`.
    ///
    /// # Errors
    /// A value is out of range; the configuration's fault.
    pub fn new(heartbeat_interval: Duration, election_timeout: Duration) -> Result<RaftTiming, TimingError> {
        if !(ELECTION_TIMEOUT_MIN..=ELECTION_TIMEOUT_MAX).contains(&election_timeout) {
            return Err(TimingError::ElectionTimeout { ms: election_timeout.as_millis() });
        }
        let max = election_timeout / 3;
        if !(HEARTBEAT_INTERVAL_MIN..=max).contains(&heartbeat_interval) {
            return Err(TimingError::HeartbeatInterval { ms: heartbeat_interval.as_millis(), ms_max: max.as_millis() });
        }
        Ok(RaftTiming { heartbeat_interval, election_timeout })
    }

    pub(crate) fn heartbeat_interval(self) -> Duration {
        self.heartbeat_interval
    }

    pub(crate) fn election_timeout(self) -> Duration {
        self.election_timeout
    }

    /// How long the leader's next heartbeat can wait; `None` if it is due. `ages` has, for each follower, the time since the leader
    /// sent the last request that it acknowledged. Appends and the confirmations of reads serve as heartbeats too.
    pub(crate) fn heartbeat_delay(self, ages: impl Iterator<Item = Option<Duration>>) -> Option<Duration> {
        let oldest = ages.map(|age| age.unwrap_or(Duration::MAX)).max()?;
        // A shorter wait would cost a wake-up and save almost nothing.
        self.heartbeat_interval.checked_sub(oldest).filter(|delay| *delay > self.heartbeat_interval / 10)
    }

    /// How long after `reset` a voter starts an election. `jitter` is random, from 0 to 1.
    pub(crate) fn election_delay(self, reset: TimerReset, jitter: f64) -> Duration {
        let spread = self.election_timeout / 4;
        let base = match reset {
            TimerReset::Attempt => spread,
            // The other voters refuse to vote before this time.
            TimerReset::Leader => self.election_timeout,
            // The voter syncs its vote, then the winner syncs the result, before the first heartbeat arrives.
            TimerReset::Vote { failed_count } => {
                GrowingTimeout::after_failures(failed_count).of(self.election_timeout * 2)
            }
        };
        base + spread.mul_f64(jitter)
    }

    /// How long a candidate waits for a vote: as long as the longest election lasts. The wait does not delay the next election.
    pub(crate) fn vote_timeout(self) -> Duration {
        GrowingTimeout::LONGEST.of(self.election_timeout * 2)
    }

    /// The deadline for a name lookup and the handshakes of TCP and TLS.
    pub(crate) fn connect_timeout(self) -> Duration {
        self.election_timeout * 3
    }

    /// How long a node without data listens for its cluster before it founds one. If it was the leader, the other voters are
    /// silent until their election.
    pub(crate) fn founding_wait(self) -> Duration {
        self.election_timeout * 3 / 2
    }
}

impl Default for RaftTiming {
    fn default() -> RaftTiming {
        RaftTiming { heartbeat_interval: Duration::from_millis(100), election_timeout: Duration::from_secs(1) }
    }
}

/// How long a node has listened in vain. Time in which it did not run is left out, because messages may be waiting for it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Silence {
    listened: Duration,
    pause: Duration,
}

impl Silence {
    /// How long to wait next; `None` once the silence has lasted for `limit`. A stall counts as one pause, so pauses are short.
    pub(crate) fn next_pause(&mut self, limit: Duration, election_timeout: Duration) -> Option<Duration> {
        self.pause = limit.saturating_sub(self.listened).min(election_timeout / 4);
        Some(self.pause).filter(|pause| !pause.is_zero())
    }

    /// The last pause has ended after `elapsed`.
    pub(crate) fn waited(&mut self, elapsed: Duration) {
        self.listened += elapsed.min(self.pause);
    }

    /// The silence was last broken so long `ago`.
    pub(crate) fn heard(&mut self, ago: Duration) {
        self.listened = self.listened.min(ago);
    }
}

/// The deadline for sending `bytes` of entries to a follower and syncing them there.
///
/// A retry starts from the first byte, so a short deadline would stall the log permanently. HTTP/2 pings detect a dead
/// connection independently of this deadline.
pub(crate) fn append_timeout(election_timeout: Duration, bytes: usize) -> Duration {
    election_timeout * 5 + Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND_MIN)
}

/// Every leader's [`crate::shell::raft::proposer::LEASE`] relies on this lower bound.
const ELECTION_TIMEOUT_MIN: Duration = Duration::from_millis(600);
const ELECTION_TIMEOUT_MAX: Duration = Duration::from_secs(60);
const HEARTBEAT_INTERVAL_MIN: Duration = Duration::from_millis(10);
/// The slowest link or disk that deadlines allow for.
const BYTES_PER_SECOND_MIN: f64 = 256.0 * 1024.0;

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    #[test]
    fn invalid_timing_is_refused_with_the_property_and_its_range() {
        let error = |heartbeat, election| RaftTiming::new(ms(heartbeat), ms(election)).unwrap_err().to_string();
        assert!(error(100, 599).contains("election.timeout.ms is 599; set it between 600 and 60000"));
        assert!(error(100, 60_001).contains("election.timeout.ms is 60001"));
        assert!(error(301, 900).contains("heartbeat.interval.ms is 301; set it between 10 and 300"));
        assert!(error(0, 900).contains("heartbeat.interval.ms is 0"));
        assert_eq!(RaftTiming::new(ms(100), ms(1_000)), Ok(RaftTiming::default()));
    }

    #[test]
    fn the_defaults_replace_a_dead_leader_quickly_and_let_a_slow_election_finish() {
        let (timing, sync, round_trip) = (RaftTiming::default(), ms(500), ms(150));
        assert!(timing.election_delay(TimerReset::Leader, 1.0) <= ms(1_250));
        assert!(timing.election_delay(TimerReset::Vote { failed_count: 0 }, 0.0) > (sync + round_trip) * 2);
    }

    #[test]
    fn a_stall_of_the_listener_is_not_silence() {
        let (mut silence, limit) = (Silence::default(), ms(1_100));
        silence.next_pause(limit, ms(1_000));
        silence.waited(ms(60_000));
        silence.heard(ms(60_000));
        let rest = |mut silence: Silence| -> Duration {
            std::iter::from_fn(|| silence.next_pause(limit, ms(1_000)).inspect(|pause| silence.waited(*pause))).sum()
        };
        assert_eq!(rest(silence), ms(850));
        silence.heard(ms(30));
        assert_eq!(rest(silence), ms(1_070));
    }

    #[test]
    fn each_failed_election_doubles_the_time_for_the_next() {
        let seconds =
            |failed_count| RaftTiming::default().election_delay(TimerReset::Vote { failed_count }, 0.0).as_secs();
        assert_eq!([0, 1, 2, 3, u64::MAX].map(seconds), [2, 4, 8, 16, 16]);
    }

    #[test]
    fn a_founder_listens_until_its_former_followers_have_asked_for_votes() {
        for election_ms in [600, 1_000, 60_000] {
            let timing = RaftTiming::new(ms(100), ms(election_ms)).unwrap();
            assert!(timing.founding_wait() > timing.election_delay(TimerReset::Leader, 1.0));
        }
    }

    #[test]
    fn a_heartbeat_waits_only_while_every_follower_has_had_a_recent_request() {
        let delay = |ages: &[Option<u64>]| RaftTiming::default().heartbeat_delay(ages.iter().map(|age| age.map(ms)));
        assert_eq!(delay(&[Some(5), Some(30)]), Some(ms(70)));
        assert_eq!(
            [delay(&[Some(5), Some(95)]), delay(&[Some(5), Some(300)]), delay(&[Some(5), None]), delay(&[])],
            [None; 4]
        );
    }

    #[test]
    fn the_deadline_of_an_append_grows_with_its_size() {
        assert_eq!(append_timeout(ms(1_000), 0), ms(5_000));
        assert_eq!(append_timeout(ms(1_000), 8 << 20), ms(37_000));
    }
}
