//! Tracks the leaders that this broker has just lost contact with.
//!
//! Between the end of a broker's process and the election that follows (REPLICATION B5), the image still names it as
//! leader. A client that gets this leader asks again only after some time, while one that gets no leader (error 5) asks
//! again at once. So for a short time after a leader has refused a connection, this broker reports no leader.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_model::{BrokerEpoch, MonoTime, NodeId};

/// Brokers that have refused a connection from this one, until a connection succeeds.
#[derive(Debug, Default)]
pub struct Suspects(BTreeMap<NodeId, Suspect>);

#[derive(Debug)]
struct Suspect {
    /// A suspicion applies only to this broker epoch.
    epoch: BrokerEpoch,
    since: MonoTime,
}

impl Suspects {
    /// Records a refused connection. Only the first refusal starts the suspicion.
    pub fn refused(&mut self, now: MonoTime, broker: NodeId, epoch: BrokerEpoch) {
        let suspect = self.0.entry(broker).or_insert(Suspect { epoch, since: now });
        if suspect.epoch != epoch {
            *suspect = Suspect { epoch, since: now };
        }
    }

    /// Records a successful connection, which ends the suspicion.
    pub fn answers(&mut self, broker: NodeId) {
        self.0.remove(&broker);
    }

    /// Whether the broker is suspected, so that clients must not be sent there.
    pub fn holds(&self, now: MonoTime, broker: NodeId, epoch: BrokerEpoch) -> bool {
        self.0.get(&broker).is_some_and(|suspect| suspect.epoch == epoch && now.since(suspect.since) < SUSPICION_MAX)
    }
}

/// Clients may still reach a broker that this one cannot reach for longer. The coordinator decides whether it leads.
const SUSPICION_MAX: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: NodeId = NodeId(1);
    const FIRST: BrokerEpoch = BrokerEpoch(7);

    #[test]
    fn a_leader_is_suspected_from_its_refusal_until_it_answers() {
        let mut suspects = Suspects::default();
        let now = MonoTime::ZERO.plus_ms(500);
        assert!(!suspects.holds(now, LEADER, FIRST));
        suspects.refused(now, LEADER, FIRST);
        assert!(suspects.holds(now, LEADER, FIRST) && !suspects.holds(now, NodeId(2), FIRST));
        suspects.answers(LEADER);
        assert!(!suspects.holds(now, LEADER, FIRST));
    }

    /// Goal: a broken path between two brokers does not hide a leader that clients reach. Method: the leader keeps
    /// refusing.
    #[test]
    fn a_suspicion_ends_however_often_the_connection_fails() {
        let mut suspects = Suspects::default();
        let at = |ms| MonoTime::ZERO.plus_ms(ms);
        for ms in (0..10_000).step_by(500) {
            suspects.refused(at(ms), LEADER, FIRST);
            assert_eq!(suspects.holds(at(ms), LEADER, FIRST), ms < 3_000, "{ms} ms");
        }
        suspects.answers(LEADER);
        suspects.refused(at(20_000), LEADER, FIRST);
        assert!(suspects.holds(at(20_000), LEADER, FIRST), "it had come back in between");
    }

    #[test]
    fn a_new_broker_epoch_starts_without_suspicion() {
        let mut suspects = Suspects::default();
        let now = MonoTime::ZERO;
        suspects.refused(now, LEADER, FIRST);
        let second = BrokerEpoch(8);
        assert!(!suspects.holds(now, LEADER, second));
        suspects.refused(now, LEADER, second);
        assert!(suspects.holds(now, LEADER, second));
    }
}
