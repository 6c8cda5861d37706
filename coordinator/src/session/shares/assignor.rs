//! The `simple` assignor of share groups.

use std::cmp::Reverse;
use std::collections::BTreeSet;

/// Rebalances one topic. `members` holds each subscriber's partitions, before and after, in ascending order.
///
/// Every partition gets a member and every member a partition. Partitions are shared only if there are more members than
/// partitions. A member keeps its partitions as far as the balance allows.
pub(super) fn assign(partition_count: usize, members: &mut [Vec<i32>]) {
    if partition_count == 0 || members.is_empty() {
        return members.iter_mut().for_each(Vec::clear);
    }
    let member_count = members.len();
    let sharing = member_count.div_ceil(partition_count);
    let slot_count = sharing * partition_count;
    let quota = |rank: usize| slot_count / member_count + usize::from(rank < slot_count % member_count);
    let mut ranked: Vec<&mut Vec<i32>> = members.iter_mut().collect();
    ranked.sort_by_key(|partitions| Reverse(partitions.len()));
    let mut loads = vec![0; partition_count];
    for (rank, partitions) in ranked.iter_mut().enumerate() {
        partitions.retain(|partition| loads.get(*partition as usize).is_some_and(|load| *load < sharing));
        partitions.truncate(quota(rank));
        partitions.iter().for_each(|partition| loads[*partition as usize] += 1);
    }
    let mut open: BTreeSet<(usize, i32)> = loads.into_iter().zip(0..).filter(|(load, _)| *load < sharing).collect();
    for (rank, partitions) in ranked.into_iter().enumerate() {
        while partitions.len() < quota(rank) {
            let next = open.iter().find(|(load, partition)| *load == 0 || !partitions.contains(partition));
            let Some(&(load, partition)) = next else { break };
            open.remove(&(load, partition));
            if load + 1 < sharing {
                open.insert((load + 1, partition));
            }
            partitions.push(partition);
        }
        partitions.sort_unstable();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignments_stay_complete_and_even_while_members_join_and_leave() {
        for partition_count in 1..12 {
            let mut members: Vec<Vec<i32>> = Vec::new();
            for step in 0..49 {
                if step < 25 {
                    members.push(Vec::new());
                } else {
                    members.remove(step % members.len());
                }
                let before = members.clone();
                assign(partition_count, &mut members);
                assert_eq!(members.iter().flatten().collect::<BTreeSet<_>>().len(), partition_count);
                let least = (partition_count / members.len()).max(1);
                assert!(members.iter().all(|own| (least..=least + 1).contains(&own.len())), "{members:?}");
                if (1..partition_count).contains(&step) {
                    let gained = |index: usize| members[index].iter().any(|one| !before[index].contains(one));
                    assert!(!(0..step).any(gained), "{before:?} became {members:?}");
                }
            }
        }
    }
}
