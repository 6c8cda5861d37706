//! The `uniform` assignor: even partition counts first, then replicas in the member's rack, then few moves.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use super::{Member, Owners, Partition, Problem, Racks, SEARCH_STEPS_MAX};

pub fn assign(problem: &Problem) -> Owners {
    complete(problem, problem.owners(), |_| true)
}

/// Starts from `owners`, and assigns or moves only the partitions that `is_movable` accepts.
pub(super) fn complete(problem: &Problem, owners: Owners, is_movable: impl Fn(&Partition) -> bool) -> Owners {
    let mut draft = Draft::new(problem, owners);
    let mut movable: Vec<usize> =
        (0..problem.partitions.len()).filter(|at| is_movable(&problem.partitions[*at])).collect();
    // Topics with few subscribers have the least choice.
    movable.sort_by_key(|at| problem.audiences[problem.partitions[*at].audience].len());
    for &at in &movable {
        if draft.owners[at].is_none()
            && let Some(member) = draft.emptiest(at, false)
        {
            draft.give(at, member);
        }
    }
    // Moves take from the end: newly assigned partitions first, then from all topics in turn.
    movable.sort_by_key(|at| (problem.partitions[*at].owner.is_none(), problem.partitions[*at].index));
    for _ in 0..PASSES_MAX {
        if !draft.even_out(&movable) {
            break;
        }
    }
    if problem.members.iter().any(|member| member.rack != 0) {
        movable.sort_by_key(|at| draft.owners[*at] != problem.partitions[*at].owner);
        for _ in 0..PASSES_MAX {
            let has_moved = draft.move_into_racks(&movable);
            if !draft.swap_into_racks(&movable) && !has_moved {
                break;
            }
        }
    }
    draft.owners
}

struct Draft<'a> {
    problem: &'a Problem,
    owners: Owners,
    counts: Vec<u32>,
    /// Members by subscription and rack, ordered by their partition count.
    classes: Vec<BTreeMap<Racks, BTreeSet<(u32, usize)>>>,
    step_count: usize,
}

impl<'a> Draft<'a> {
    fn new(problem: &'a Problem, owners: Owners) -> Draft<'a> {
        let counts: Vec<u32> = problem.totals(&owners).into_iter().map(|(count, _)| count).collect();
        let subscription_count = problem.members.iter().map(|member| member.subscription + 1).max().unwrap_or(0);
        let mut classes = vec![BTreeMap::<_, BTreeSet<_>>::new(); subscription_count];
        for (at, member) in problem.members.iter().enumerate() {
            classes[member.subscription].entry(member.rack).or_default().insert((counts[at], at));
        }
        Draft { problem, owners, counts, classes, step_count: 0 }
    }

    /// The subscriber with the fewest partitions. A tie goes to one in a replica's rack.
    fn emptiest(&self, at: usize, must_be_local: bool) -> Option<usize> {
        let partition = &self.problem.partitions[at];
        let classes = self.problem.audiences[partition.audience].iter().flat_map(|one| &self.classes[*one]);
        let candidates = classes.filter_map(|(rack, members)| {
            let (count, member) = members.first()?;
            let is_local = rack & partition.racks != 0;
            (is_local || !must_be_local).then_some((*count, !is_local, *member))
        });
        candidates.min().map(|(_, _, member)| member)
    }

    fn give(&mut self, at: usize, member: usize) {
        if let Some(previous) = self.owners[at].replace(member) {
            self.set_count(previous, self.counts[previous] - 1);
        }
        self.set_count(member, self.counts[member] + 1);
    }

    fn set_count(&mut self, member: usize, count: u32) {
        let Member { subscription, rack } = self.problem.members[member];
        let class = self.classes[subscription].entry(rack).or_default();
        class.remove(&(self.counts[member], member));
        class.insert((count, member));
        self.counts[member] = count;
    }

    /// Always takes from the fullest member, which needs the fewest moves. Returns whether anything moved.
    fn even_out(&mut self, movable: &[usize]) -> bool {
        let mut offers = vec![Vec::new(); self.counts.len()];
        for &at in movable {
            if let Some(owner) = self.owners[at] {
                offers[owner].push(at);
            }
        }
        let lowest = self.counts.iter().copied().min().unwrap_or(0);
        // The lowest count seen among each audience, which saves a search of all its subscriptions.
        let mut floors = vec![lowest; self.problem.audiences.len()];
        let mut fullest: BinaryHeap<(u32, usize)> = self.counts.iter().copied().zip(0..).collect();
        let mut has_moved = false;
        while let Some((_, from)) = fullest.pop().filter(|(count, _)| *count > lowest + 1) {
            while let Some(at) = offers[from].pop() {
                let floor = &mut floors[self.problem.partitions[at].audience];
                if *floor + 1 >= self.counts[from] {
                    continue;
                }
                let Some(to) = self.emptiest(at, false) else { continue };
                *floor = self.counts[to];
                if *floor + 1 < self.counts[from] {
                    self.give(at, to);
                    fullest.push((self.counts[from], from));
                    has_moved = true;
                    break;
                }
            }
        }
        has_moved
    }

    /// Moves partitions to a member in a replica's rack if that member has fewer.
    fn move_into_racks(&mut self, movable: &[usize]) -> bool {
        let mut has_moved = false;
        for &at in movable.iter().rev() {
            if let Some(from) = self.owners[at]
                && self.problem.members[from].rack & self.problem.partitions[at].racks == 0
                && let Some(to) = self.emptiest(at, true).filter(|to| self.counts[*to] < self.counts[from])
            {
                self.give(at, to);
                has_moved = true;
            }
        }
        has_moved
    }

    /// Swaps pairs of partitions if more of them are then read within a rack.
    fn swap_into_racks(&mut self, movable: &[usize]) -> bool {
        let problem = self.problem;
        let mut buckets: BTreeMap<(Member, usize, Racks), Vec<(usize, usize)>> = BTreeMap::new();
        for &at in movable {
            let Partition { audience, racks, .. } = problem.partitions[at];
            if let Some(owner) = self.owners[at] {
                buckets.entry((problem.members[owner], audience, racks)).or_default().push((at, owner));
            }
        }
        let (keys, mut buckets): (Vec<_>, Vec<_>) = buckets.into_iter().unzip();
        let local = |member: Member, racks: Racks| i32::from(member.rack & racks != 0);
        let mut has_moved = false;
        for wanted_gain in [2, 1] {
            for (i, &(one, audience, racks)) in keys.iter().enumerate() {
                if local(one, racks) == 1 || self.step_count > SEARCH_STEPS_MAX {
                    continue;
                }
                self.step_count += keys.len();
                for (j, &(other, other_audience, other_racks)) in keys.iter().enumerate() {
                    let gain = local(other, racks) + local(one, other_racks) - local(other, other_racks);
                    if gain < wanted_gain
                        || !problem.subscribes(other, audience)
                        || !problem.subscribes(one, other_audience)
                    {
                        continue;
                    }
                    while !buckets[j].is_empty()
                        && let Some((at, owner)) = buckets[i].pop()
                        && let Some((other_at, other_owner)) = buckets[j].pop()
                    {
                        (self.owners[at], self.owners[other_at]) = (Some(other_owner), Some(owner));
                        has_moved = true;
                    }
                }
            }
        }
        has_moved
    }
}

/// Equal subscriptions need one pass.
const PASSES_MAX: usize = 16;
