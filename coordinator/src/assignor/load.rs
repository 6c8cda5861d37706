//! The `load` assignor: evens out bytes per second. Idle partitions then even out the partition counts.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::{Owners, Problem, SEARCH_STEPS_MAX, uniform};

pub(crate) fn assign(problem: &Problem) -> Owners {
    // Moves and swaps can end in a poor local optimum. A fresh start moves more, so it must be clearly better.
    let (kept, fresh) = (Draft::solve(problem, true), Draft::solve(problem, false));
    let owners = if exceeds(problem.highest_load(&kept), problem.highest_load(&fresh), TOLERANCE_PERCENT) {
        fresh
    } else {
        kept
    };
    uniform::complete(problem, owners, |partition| partition.load == 0)
}

/// New owners, if the busiest member now has over `threshold_percent` more load than the busiest would have then.
pub(crate) fn improve(problem: &Problem, threshold_percent: u32) -> Option<Owners> {
    let before = problem.highest_load(&problem.owners());
    let owners = (before >= LOAD_MIN).then(|| assign(problem))?;
    exceeds(before, problem.highest_load(&owners), threshold_percent).then_some(owners)
}

fn exceeds(load: u64, other: u64, percent: u32) -> bool {
    u128::from(load) * 100 > u128::from(other) * (100 + u128::from(percent))
}

struct Draft<'a> {
    problem: &'a Problem,
    owners: Owners,
    loads: Vec<u64>,
    by_load: BTreeSet<(u64, usize)>,
    /// Each member's busy partitions, by load.
    held: Vec<BTreeSet<(u64, usize)>>,
    step_count: usize,
}

/// A partition goes to a less loaded member, which may return a smaller one.
struct Exchange {
    to: usize,
    given: usize,
    returned: Option<usize>,
}

impl Draft<'_> {
    fn solve(problem: &Problem, keeps_owners: bool) -> Owners {
        let count = problem.members.len();
        let mut draft = Draft {
            problem,
            owners: problem.partitions.iter().map(|one| one.owner.filter(|_| one.load == 0)).collect(),
            loads: vec![0; count],
            by_load: (0..count).map(|member| (0, member)).collect(),
            held: vec![BTreeSet::new(); count],
            step_count: 0,
        };
        let mut busy: Vec<_> = problem.partitions.iter().enumerate().filter(|(_, one)| one.load > 0).collect();
        busy.sort_by_key(|(_, one)| (keeps_owners && one.owner.is_none(), Reverse(one.load)));
        for (at, partition) in busy {
            let lightest = || draft.by_load.iter().copied().find(|(_, member)| draft.may_own(*member, at));
            let stays = |owner: &usize| keeps_owners || lightest().is_some_and(|(load, _)| draft.loads[*owner] == load);
            if let Some(member) = partition.owner.filter(stays).or_else(|| Some(lightest()?.1)) {
                draft.give(at, member);
            }
        }
        while draft.relieve_members() {}
        draft.owners
    }

    /// One pass from the busiest member down. Returns whether anything moved.
    fn relieve_members(&mut self) -> bool {
        let (mut has_moved, mut bound) = (false, (u64::MAX, 0));
        while self.step_count < SEARCH_STEPS_MAX
            && let Some(&(load, from)) = self.by_load.range(..bound).next_back()
        {
            bound = (load, from);
            let mut step_count = 1;
            if let Some(Exchange { to, given, returned }) = self.find_exchange(from, &mut step_count) {
                self.give(given, to);
                if let Some(returned) = returned {
                    self.give(returned, from);
                }
                has_moved = true;
            }
            self.step_count += step_count;
        }
        has_moved
    }

    /// An exchange after which both members have less load than `from` has now.
    fn find_exchange(&self, from: usize, step_count: &mut usize) -> Option<Exchange> {
        let load = self.loads[from];
        if self.held[from].len() < 2 {
            return None;
        }
        for &(other, to) in self.by_load.iter().take_while(|(other, _)| exceeds(load, *other, TOLERANCE_PERCENT)) {
            let gap = load - other;
            let gain = |shifted: u64| shifted.min(gap.saturating_sub(shifted));
            *step_count += 1;
            let moves = self.nearest(from, gap / 2, to, step_count).map(|(shifted, at)| (gain(shifted), at));
            if let Some((_, given)) = moves.max().filter(|(gain, _)| *gain > 0) {
                return Some(Exchange { to, given, returned: None });
            }
            let mut best = None;
            *step_count += self.held[from].len();
            for &(large, given) in self.held[from].iter().filter(|(_, at)| self.may_own(to, *at)) {
                if *step_count > SEARCH_STEPS_MAX {
                    return None;
                }
                let swaps = self.nearest(to, large.saturating_sub(gap / 2), from, step_count);
                best = best.max(swaps.map(|(small, at)| (gain(large.saturating_sub(small)), given, at)).max());
            }
            if let Some((_, given, returned)) = best.filter(|(gain, ..)| *gain > load / 100) {
                return Some(Exchange { to, given, returned: Some(returned) });
            }
        }
        None
    }

    /// The partitions of `owner` next below and above `load` that `taker` may own.
    fn nearest(
        &self,
        owner: usize,
        load: u64,
        taker: usize,
        step_count: &mut usize,
    ) -> impl Iterator<Item = (u64, usize)> + use<> {
        let mut fits = |(_, at): &(u64, usize)| {
            *step_count += 1;
            self.may_own(taker, *at)
        };
        let below = self.held[owner].range(..(load, 0)).copied().rfind(&mut fits);
        below.into_iter().chain(self.held[owner].range((load, 0)..).copied().find(fits))
    }

    fn may_own(&self, member: usize, at: usize) -> bool {
        self.problem.subscribes(self.problem.members[member], self.problem.partitions[at].audience)
    }

    fn give(&mut self, at: usize, member: usize) {
        let load = self.problem.partitions[at].load;
        if let Some(previous) = self.owners[at].replace(member) {
            self.held[previous].remove(&(load, at));
            self.set_load(previous, self.loads[previous] - load);
        }
        self.held[member].insert((load, at));
        self.set_load(member, self.loads[member] + load);
    }

    fn set_load(&mut self, member: usize, load: u64) {
        self.by_load.remove(&(self.loads[member], member));
        self.by_load.insert((load, member));
        self.loads[member] = load;
    }
}

/// Loads this close count as equal.
pub(crate) const TOLERANCE_PERCENT: u32 = 3;
/// Below this many bytes per second, differences are single records or rounding.
const LOAD_MIN: u64 = 256;
