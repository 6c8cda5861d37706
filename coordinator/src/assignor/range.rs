//! The `range` assignor: spreads each topic evenly, and co-partitions topics with equal subscribers and partition counts.

use std::collections::BTreeMap;

use super::{Owners, Partition, Problem, Racks, uniform};

pub(crate) fn assign(problem: &Problem) -> Owners {
    // The position of each topic's first partition, by audience and partition count.
    let mut bundles: BTreeMap<(usize, usize), Vec<usize>> = BTreeMap::new();
    let mut start = 0;
    for topic in problem.partitions.chunk_by(|a, b| a.topic == b.topic) {
        bundles.entry((topic[0].audience, topic.len())).or_default().push(start);
        start += topic.len();
    }
    let mut owners = vec![None; problem.partitions.len()];
    let mut merged =
        Problem { members: problem.members.clone(), audiences: problem.audiences.clone(), partitions: Vec::new() };
    for ((_, count), starts) in bundles {
        let merge = |index: usize| {
            let parts = || starts.iter().map(|start| &problem.partitions[start + index]);
            let common = parts().fold(Racks::MAX, |racks, part| racks & part.racks);
            let racks = if common == 0 { parts().fold(0, |racks, part| racks | part.racks) } else { common };
            Partition { racks, owner: parts().find_map(|part| part.owner), ..problem.partitions[starts[0] + index] }
        };
        merged.partitions = (0..count).map(merge).collect();
        let assigned = uniform::assign(&merged);
        for start in starts {
            owners[start..start + count].copy_from_slice(&assigned);
        }
    }
    owners
}
