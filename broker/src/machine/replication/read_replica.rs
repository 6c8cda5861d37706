//! Decides when a broker that does not lead stops serving a consumer (REPLICATION F6).

use thalweg_model::{LeaderEpoch, NodeId};

use crate::machine::image::PartitionImage;

/// A consumer's fetch at broker `node`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConsumerFetch {
    pub node: NodeId,
    pub has_lease: bool,
    pub has_rack: bool,
    /// Negative if the client does not track epochs.
    pub leader_epoch: LeaderEpoch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dismissal {
    /// The client takes this broker for the leader, or has old metadata. An error makes it read the metadata again.
    Refuse,
    /// The leader may have sent the client here. After an error, librdkafka 2.0 would ask here again for five minutes.
    Redirect(NodeId),
}

impl ConsumerFetch {
    /// `None` unless another broker leads and this one may get no more records.
    pub(crate) fn dismissal(self, partition: &PartitionImage) -> Option<Dismissal> {
        let is_current = self.has_lease && partition.isr.contains(&self.node);
        let leader = partition.leader.filter(|leader| *leader != self.node && !is_current)?;
        let is_outdated = (LeaderEpoch(0)..partition.leader_epoch).contains(&self.leader_epoch);
        Some(if self.has_rack && !is_outdated { Dismissal::Redirect(leader) } else { Dismissal::Refuse })
    }
}

#[cfg(test)]
mod tests {
    use thalweg_model::PartitionEpoch;

    use super::*;

    #[test]
    fn no_consumer_stays_at_a_broker_that_gets_no_records() {
        let partition = PartitionImage {
            replicas: [1, 2, 3].map(NodeId).to_vec(),
            isr: [1, 2].map(NodeId).to_vec(),
            elr: Vec::new(),
            lost: Vec::new(),
            leader: Some(NodeId(1)),
            leader_epoch: LeaderEpoch(5),
            partition_epoch: PartitionEpoch(9),
            adding: Vec::new(),
            removing: Vec::new(),
            recovering: false,
            has_successor: false,
        };
        let dismissals = |node, has_lease| {
            [(false, -1), (true, 4), (true, 5), (true, -1)].map(|(has_rack, epoch)| {
                let fetch = ConsumerFetch { node: NodeId(node), has_lease, has_rack, leader_epoch: LeaderEpoch(epoch) };
                fetch.dismissal(&partition)
            })
        };
        let (refuse, redirect) = (Some(Dismissal::Refuse), Some(Dismissal::Redirect(NodeId(1))));
        for (node, has_lease) in [(2, false), (3, true), (4, true)] {
            assert_eq!(dismissals(node, has_lease), [refuse, refuse, redirect, redirect], "broker {node}");
        }
        assert_eq!([dismissals(1, false), dismissals(2, true)], [[None; 4]; 2]);
    }
}
