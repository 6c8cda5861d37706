//! Decides when a broker without a lease sends a client elsewhere for metadata (REPLICATION B4).
//!
//! Such a broker may never learn the new leaders, and librdkafka keeps asking on the connection that it used last. A
//! new connection still gets answers, because no broker has better ones while the quorum is lost.

use std::time::Duration;

use thalweg_model::MonoTime;

/// Since when the Metadata responses of one connection have all been possibly stale.
#[derive(Debug, Default)]
pub(crate) struct StaleAnswers(Option<MonoTime>);

impl StaleAnswers {
    /// Notes a Metadata request, and returns whether the connection ends instead of an answer.
    pub(crate) fn closes(&mut self, now: MonoTime, is_stale: bool) -> bool {
        self.0 = self.0.or(Some(now)).filter(|_| is_stale);
        self.0.is_some_and(|first| now.since(first) >= STALE_TIME_MAX)
    }
}

const STALE_TIME_MAX: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unbroken_series_of_stale_answers_ends_a_connection() {
        let mut answers = StaleAnswers::default();
        let requests = [(5_000, true), (6_999, true), (7_000, false), (9_000, true), (11_000, true)];
        let closes = requests.map(|(ms, is_stale)| answers.closes(MonoTime::ZERO.plus_ms(ms), is_stale));
        assert_eq!(closes, [false, false, false, false, true]);
    }
}
