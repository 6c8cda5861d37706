//! The `uniform` assignor: even partition counts first, then replicas in the member's rack, then even counts of each topic, then
//! few moves.

mod spread;

use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::ops::Range;

use self::spread::Holding;
use super::{Member, Owners, Partition, Problem, Racks, SEARCH_STEPS_MAX};

pub(crate) fn assign(problem: &Problem) -> Owners {
    complete(problem, problem.owners(), |_| true)
}

/// Starts from `owners`, and assigns or moves only the partitions that `is_movable` accepts.
pub(super) fn complete(problem: &Problem, owners: Owners, is_movable: impl Fn(&Partition) -> bool) -> Owners {
    let mut draft = Draft::new(problem, owners, problem.partitions.iter().map(is_movable).collect());
    let mut topics = topics(problem);
    // Topics with few subscribers have the least choice.
    topics.sort_by_key(|topic| problem.audiences[problem.partitions[topic.start].audience].len());
    topics.iter().for_each(|topic| draft.fill(topic.clone()));

    let mut movable = Vec::from_iter(topics.iter().cloned().flatten().filter(|at| draft.is_movable[*at]));
    // The counts of a single topic are the totals.
    if topics.len() == 1 {
        topics.clear();
    }
    let spread = |draft: &mut Draft<'_>, may_swap| {
        topics.iter().filter(|topic| draft.spread((*topic).clone(), may_swap)).count() > 0
    };
    // These moves come first because they even out the totals too.
    spread(&mut draft, false);
    draft.balance(&mut movable);
    for _ in 0..ROUNDS_MAX {
        let has_moved = spread(&mut draft, true);
        if topics.iter().filter(|topic| draft.undo_needless_moves((*topic).clone())).count() == 0 && !has_moved {
            break;
        }
        draft.balance(&mut movable);
    }
    draft.owners
}

/// The positions of each topic's partitions.
fn topics(problem: &Problem) -> Vec<Range<usize>> {
    let mut end = 0;
    let positions = |topic: &[Partition]| {
        end += topic.len();
        end - topic.len()..end
    };
    problem.partitions.chunk_by(|a, b| a.topic == b.topic).map(positions).collect()
}

struct Draft<'a> {
    problem: &'a Problem,
    owners: Owners,
    is_movable: Vec<bool>,
    counts: Vec<u32>,
    /// By member and topic. Invariant: none is empty.
    holdings: Vec<BTreeMap<usize, Holding>>,
    /// Members by subscription and rack, ordered by their partition count.
    classes: Vec<BTreeMap<Racks, BTreeSet<(u32, usize)>>>,
    /// The topic that each member last returned in a swap.
    last_returned: Vec<usize>,
    rack_step_count: usize,
    /// What is left for the search of swaps that spread topics.
    spread_step_count: usize,
}

impl<'a> Draft<'a> {
    fn new(problem: &'a Problem, owners: Owners, is_movable: Vec<bool>) -> Draft<'a> {
        let counts: Vec<u32> = problem.totals(&owners).into_iter().map(|(count, _)| count).collect();
        let subscription_count = problem.members.iter().map(|member| member.subscription + 1).max().unwrap_or(0);
        let mut classes = vec![BTreeMap::<_, BTreeSet<_>>::new(); subscription_count];
        for (at, member) in problem.members.iter().enumerate() {
            classes[member.subscription].entry(member.rack).or_default().insert((counts[at], at));
        }
        let mut draft = Draft {
            problem,
            owners,
            is_movable,
            holdings: vec![BTreeMap::new(); counts.len()],
            last_returned: vec![0; counts.len()],
            counts,
            classes,
            rack_step_count: 0,
            spread_step_count: SEARCH_STEPS_MAX + SPREAD_STEPS_PER_PARTITION * problem.partitions.len(),
        };
        for at in 0..draft.owners.len() {
            if let Some(owner) = draft.owners[at] {
                draft.hold(at, owner);
            }
        }
        draft
    }

    /// Evens out the totals, and then brings partitions into racks.
    fn balance(&mut self, movable: &mut [usize]) {
        let problem = self.problem;
        // Moves take from the end: partitions that change their owner anyway first, then from all topics in turn.
        movable.sort_by_key(|at| (self.owners[*at] != problem.partitions[*at].owner, problem.partitions[*at].index));
        for _ in 0..PASSES_MAX {
            if !self.even_out(movable) {
                break;
            }
        }
        if problem.members.iter().any(|member| member.rack != 0) {
            movable.sort_by_key(|at| self.owners[*at] != problem.partitions[*at].owner);
            for _ in 0..PASSES_MAX {
                let has_moved = self.move_into_racks(movable);
                if !self.swap_into_racks(movable) && !has_moved {
                    break;
                }
            }
        }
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
            self.release(at, previous);
        }
        self.set_count(member, self.counts[member] + 1);
        self.hold(at, member);
    }

    fn hold(&mut self, at: usize, member: usize) {
        let Partition { topic, owner, .. } = self.problem.partitions[at];
        let holding = self.holdings[member].entry(topic).or_default();
        holding.count += 1;
        holding.movable.extend(self.is_movable[at].then_some((owner != Some(member), at)));
    }

    fn release(&mut self, at: usize, member: usize) {
        let Partition { topic, owner, .. } = self.problem.partitions[at];
        let holding = self.holdings[member].entry(topic).or_default();
        holding.count -= 1;
        holding.movable.remove(&(owner != Some(member), at));
        if holding.count == 0 {
            self.holdings[member].remove(&topic);
        }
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
        // Offers that would make their topic less even. They count once the member has no others.
        let mut last_offers = vec![Vec::new(); self.counts.len()];
        let lowest = self.counts.iter().copied().min().unwrap_or(0);
        // The lowest count seen among each audience, which saves a search of all its subscriptions.
        let mut floors = vec![lowest; self.problem.audiences.len()];
        let mut fullest: BinaryHeap<(u32, usize)> = self.counts.iter().copied().zip(0..).collect();
        let mut has_moved = false;
        while let Some((_, from)) = fullest.pop().filter(|(count, _)| *count > lowest + 1) {
            loop {
                let is_last = offers[from].is_empty();
                let Some(at) = offers[from].pop().or_else(|| last_offers[from].pop()) else { break };
                let Partition { topic, audience, .. } = self.problem.partitions[at];
                let floor = &mut floors[audience];
                if *floor + 1 >= self.counts[from] {
                    continue;
                }
                let Some(to) = self.emptiest(at, false) else { continue };
                *floor = self.counts[to];
                if *floor + 1 >= self.counts[from] {
                    continue;
                }
                if !is_last && self.held(from, topic) <= self.held(to, topic) {
                    last_offers[from].push(at);
                    continue;
                }
                self.give(at, to);
                fullest.push((self.counts[from], from));
                has_moved = true;
                break;
            }
        }
        has_moved
    }

    /// Moves partitions to a member in a replica's rack if that member has fewer.
    fn move_into_racks(&mut self, movable: &[usize]) -> bool {
        let mut has_moved = false;
        // The lowest count seen among the local members of each audience, which saves a search of all its subscriptions.
        let mut floors = BTreeMap::new();
        for &at in movable.iter().rev() {
            let Partition { audience, racks, .. } = self.problem.partitions[at];
            let Some(from) = self.owners[at].filter(|from| self.problem.members[*from].rack & racks == 0) else {
                continue;
            };
            let floor = floors.entry((audience, racks)).or_insert(0);
            if *floor >= self.counts[from] {
                continue;
            }
            let to = self.emptiest(at, true);
            *floor = to.map_or(u32::MAX, |to| self.counts[to]);
            if let Some(to) = to.filter(|_| *floor < self.counts[from]) {
                self.give(at, to);
                has_moved = true;
            }
        }
        has_moved
    }

    /// Swaps pairs of partitions if more of them are then read within a rack.
    fn swap_into_racks(&mut self, movable: &[usize]) -> bool {
        let problem = self.problem;
        let is_local = |at: &usize| {
            self.owners[*at].is_none_or(|owner| problem.members[owner].rack & problem.partitions[*at].racks != 0)
        };
        if self.rack_step_count > SEARCH_STEPS_MAX || movable.iter().all(is_local) {
            return false;
        }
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
                if local(one, racks) == 1 || self.rack_step_count > SEARCH_STEPS_MAX {
                    continue;
                }
                self.rack_step_count += keys.len();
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
                        self.give(at, other_owner);
                        self.give(other_at, owner);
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
/// Equal subscriptions without racks need one round of swaps.
const ROUNDS_MAX: usize = 6;
/// Enough to swap every partition.
const SPREAD_STEPS_PER_PARTITION: usize = 32;
