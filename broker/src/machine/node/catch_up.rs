//! Measures a restarted broker's progress back into every ISR.

use thalweg_model::NodeId;

use crate::machine::image::Image;

/// A broker's replicas, without those that a move is still adding: stopping another broker does not depend on these.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CatchUp {
    pub replica_count: usize,
    /// Outside the ISR, with a leader to copy from.
    pub behind_count: usize,
    /// Outside the ISR, with no leader. Readiness must not wait for these: after a stop of all nodes, the only eligible
    /// replica may be on a node that is started only once this one is ready.
    pub leaderless_count: usize,
}

impl CatchUp {
    pub fn of(image: &Image, node: NodeId) -> CatchUp {
        let mut counts = CatchUp::default();
        for partition in image.topics().flat_map(|topic| topic.partitions.values()) {
            if !partition.replicas.contains(&node) || partition.adding.contains(&node) {
                continue;
            }
            counts.replica_count += 1;
            match partition.leader {
                _ if partition.isr.contains(&node) => {}
                Some(_) => counts.behind_count += 1,
                None => counts.leaderless_count += 1,
            }
        }
        counts
    }
}
