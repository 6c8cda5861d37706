//! Decides whether a request that a broker forwards may still take effect (REPLICATION B11).

use std::collections::BTreeMap;

use thalweg_model::MonoTime;
use thalweg_proto::stamp::Stamp;
use thalweg_proto::v1::BrokerRecord;

/// The leader's knowledge beside the metadata. A new leader starts without it, and then only refuses more.
#[derive(Debug, Default)]
pub(crate) struct Stamps {
    /// By broker id.
    stops: BTreeMap<i32, Stop>,
}

/// A clean stop ends in a fencing, while the broker still answers its last requests.
#[derive(Debug)]
struct Stop {
    broker_epoch: i64,
    fencing_index: u64,
    lease_end: MonoTime,
}

/// Which requests a broker may forward.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Standing {
    /// `None`: the broker was removed.
    pub fencing_index: Option<u64>,
    pub is_fenced: bool,
}

impl Stamps {
    /// The broker asks to stop. Its stamps hold until `lease_end`, when it would be fenced for silence anyway.
    pub(crate) fn note_stop(&mut self, broker: &BrokerRecord, lease_end: MonoTime) {
        if !broker.fenced {
            let stop = Stop { broker_epoch: broker.epoch, fencing_index: broker.fencing_index, lease_end };
            self.stops.insert(broker.id, stop);
        }
    }

    pub(crate) fn standing(&self, now: MonoTime, broker: Option<&BrokerRecord>) -> Standing {
        let Some(broker) = broker else { return Standing { fencing_index: None, is_fenced: true } };
        let holds = |stop: &&Stop| broker.shutting_down && stop.broker_epoch == broker.epoch && now < stop.lease_end;
        match self.stops.get(&broker.id).filter(holds) {
            Some(stop) => Standing { fencing_index: Some(stop.fencing_index), is_fenced: false },
            None => Standing { fencing_index: Some(broker.fencing_index), is_fenced: broker.fenced },
        }
    }
}

impl Standing {
    pub(crate) fn admits(self, stamp: Stamp) -> bool {
        self.fencing_index.is_some_and(|index| stamp.fencing_index >= index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STAMP: Stamp = Stamp { broker_id: 1, fencing_index: 10 };

    fn broker(fencing_index: u64, fenced: bool) -> BrokerRecord {
        BrokerRecord { id: 1, epoch: 5, fencing_index, fenced, ..BrokerRecord::default() }
    }

    #[test]
    fn a_stamp_ends_with_the_next_fencing_and_with_the_removal() {
        let brokers =
            [Some(broker(10, false)), Some(broker(10, true)), Some(broker(11, true)), Some(broker(12, false)), None];
        let admitted = brokers.map(|broker| Stamps::default().standing(MonoTime::ZERO, broker.as_ref()).admits(STAMP));
        assert_eq!(admitted, [true, true, false, false, false]);
    }

    #[test]
    fn a_clean_stop_keeps_the_stamps_of_that_registration_for_its_last_lease() {
        let (mut stamps, at) = (Stamps::default(), |ms| MonoTime::ZERO.plus_ms(ms));
        let stopped = BrokerRecord { shutting_down: true, ..broker(11, true) };
        stamps.note_stop(&broker(10, false), at(9_000));
        stamps.note_stop(&stopped, at(20_000));

        assert_eq!(stamps.standing(at(8_999), Some(&stopped)), Standing { fencing_index: Some(10), is_fenced: false });
        assert!(!stamps.standing(at(9_000), Some(&stopped)).admits(STAMP));
        assert!(!stamps.standing(at(0), Some(&BrokerRecord { epoch: 6, ..stopped })).admits(STAMP));
    }
}
