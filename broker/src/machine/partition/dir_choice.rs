//! Chooses the log directory for a replica.

use std::cmp::Reverse;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate {
    pub room_bytes: u64,
    pub replica_count: usize,
}

/// The position of the directory with the most room for each of its replicas, so that the partitions of one topic spread over
/// similar disks. One with much less room than the best is passed over, however few replicas have filled it.
pub(crate) fn choose(candidates: &[Candidate]) -> Option<usize> {
    let most = candidates.iter().map(|one| one.room_bytes).max()?;
    // Directories of one volume are measured at different moments, and must count as equal.
    let room = |one: &Candidate| if one.room_bytes >= most - most / NOISE_DIVISOR { most } else { one.room_bytes };
    let roomy = candidates.iter().enumerate().filter(|(_, one)| one.room_bytes >= most / ROOM_DIVISOR);
    let best = roomy.min_by_key(|(_, one)| (Reverse(room(one) / (one.replica_count as u64 + 1)), one.replica_count));
    best.map(|(position, _)| position)
}

const NOISE_DIVISOR: u64 = 20;
const ROOM_DIVISOR: u64 = 4;

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of 60 new replicas each directory gets.
    fn spread<const N: usize>(dirs: [(u64, usize); N]) -> [usize; N] {
        let mut candidates = dirs.map(|(room_bytes, replica_count)| Candidate { room_bytes, replica_count });
        for _ in 0..60 {
            candidates[choose(&candidates).unwrap()].replica_count += 1;
        }
        std::array::from_fn(|at| candidates[at].replica_count - dirs[at].1)
    }

    #[test]
    fn replicas_spread_by_room_and_avoid_a_disk_that_few_have_filled() {
        assert_eq!(spread([(1_000_000, 0), (999_000, 0), (1_001_000, 0)]), [20, 20, 20]);
        assert_eq!(spread([(1_000_000, 0), (500_000, 0)]), [40, 20]);
        assert_eq!(spread([(50_000, 1), (1_000_000, 500)]), [0, 60]);
        assert_eq!(spread([(0, 10), (0, 0)]), [25, 35]);
        assert_eq!(choose(&[]), None);
    }
}
