//! Where brokers and voters stand. Each node is a broker and offers itself as a coordinator, with the same id.

use thalweg_coordinator::planner::coordinators::{Situation, Voter};

use crate::rng::Rng;

#[derive(Debug)]
pub(super) struct Racks {
    pub of_brokers: Vec<usize>,
    pub of_voters: Vec<usize>,
}

impl Racks {
    /// No rack is empty. The planner starts from one founder, or from three voters that were chosen without regard to racks.
    pub(super) fn draw(broker_count: usize, rng: &mut Rng) -> Racks {
        let mut of_brokers = Vec::from_iter(0..RACK_COUNT);
        while of_brokers.len() < broker_count {
            of_brokers.insert(rng.index(of_brokers.len() + 1), rng.index(RACK_COUNT));
        }
        let names = (1..).zip(of_brokers.iter().map(usize::to_string)).collect();
        let mut voters: Vec<u64> = if rng.chance(500) { vec![1] } else { vec![1, 2, 3] };
        let leader = voters[rng.index(voters.len())];
        for _ in 0..CHANGES_MAX {
            let situation = Situation {
                wanted: None,
                leader,
                voters: voters.iter().map(|id| Voter { id: *id, silent_ms: 0 }).collect(),
                spares: (1..=broker_count as u64).filter(|id| !voters.contains(id)).collect(),
            };
            let Some(change) = situation.next_in_racks(u64::MAX, &names) else {
                return Racks { of_voters: voters.iter().map(|id| of_brokers[*id as usize - 1]).collect(), of_brokers };
            };
            voters.retain(|id| !change.drop.contains(id));
            voters.extend(change.add);
            voters.sort_unstable();
        }
        panic!("the planner keeps changing the voters in racks {of_brokers:?}");
    }

    pub(super) fn has_quorum_without(&self, is_lost: impl Fn(usize) -> bool) -> bool {
        self.of_voters.iter().filter(|rack| !is_lost(**rack)).count() > self.of_voters.len() / 2
    }
}

const RACK_COUNT: usize = 3;
const CHANGES_MAX: usize = 10;
