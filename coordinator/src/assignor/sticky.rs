//! The assignor of streams groups (KIP-1071): even task counts, and otherwise each task near its local state.
//!
//! The members' counts of stateful active tasks differ by at most one, and so do those of all active tasks. A process gets at most
//! one copy of a task, because its threads share a state directory. Members, processes and tasks are indexes.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default)]
pub(crate) struct Problem {
    /// The process of each member.
    pub members: Vec<usize>,
    /// Each process's value of each rack tag. Invariant: all have the same length, and each process has a member.
    pub processes: Vec<Vec<Option<usize>>>,
    /// Invariant: a subtopology's tasks are adjacent.
    pub tasks: Vec<Task>,
    pub standby_count: usize,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Task {
    pub partition: i32,
    pub is_stateful: bool,
    pub present: Placement,
    /// Members that report local state of the task, the most recent state first.
    pub warm: Vec<usize>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Placement {
    pub active: Option<usize>,
    pub standbys: Vec<usize>,
}

/// The placement of each task.
pub(crate) fn assign(problem: &Problem) -> Vec<Placement> {
    let mut placements = vec![Placement::default(); problem.tasks.len()];
    if problem.members.is_empty() {
        return placements;
    }
    let mut loads = Loads::new(problem);
    let (stateful, stateless): (Vec<usize>, Vec<usize>) =
        (0..problem.tasks.len()).partition(|task| problem.tasks[*task].is_stateful);
    place_active(problem, &stateful, &mut loads, &mut placements);
    place_active(problem, &stateless, &mut loads, &mut placements);
    place_standbys(problem, &stateful, &mut loads, &mut placements);
    placements
}

fn place_active(problem: &Problem, tasks: &[usize], loads: &mut Loads, placements: &mut [Placement]) {
    loads.make_room(tasks.len());
    let mut present_counts = loads.counts.clone();
    for owner in tasks.iter().filter_map(|task| problem.tasks[*task].present.active) {
        present_counts[owner] += 1;
    }
    // An overloaded member gives up the last tasks of this order: those that a member with room can take over without a restore,
    // and then some of each subtopology.
    let mut order = tasks.to_vec();
    order.sort_by_cached_key(|task| {
        let task = &problem.tasks[*task];
        (task.present.standbys.iter().any(|member| present_counts[*member] < loads.share), task.partition)
    });
    for task in order {
        placements[task].active = problem.tasks[task].present.active.filter(|owner| loads.has_room(*owner));
        placements[task].active.iter().for_each(|owner| loads.add(*owner));
    }
    for &task in tasks {
        if placements[task].active.is_none() {
            let Task { present, warm, .. } = &problem.tasks[task];
            let holders = present.standbys.iter().chain(&present.active).chain(warm);
            let siblings = holders.flat_map(|holder| &loads.by_process[problem.members[*holder]]);
            let chosen = present.standbys.iter().chain(siblings).copied().find(|member| loads.has_room(*member));
            placements[task].active = chosen.inspect(|member| loads.add(*member));
        }
    }
    for &task in tasks {
        if placements[task].active.is_none() {
            let chosen = loads.all.first().map(|entry| entry.member);
            placements[task].active = chosen.inspect(|member| loads.add(*member));
        }
    }
}

/// Different racks come first, then an even total of tasks, then local state.
fn place_standbys(problem: &Problem, tasks: &[usize], loads: &mut Loads, placements: &mut [Placement]) {
    let count = problem.standby_count.min(problem.processes.len() - 1);
    loads.make_room(count * tasks.len());
    for &task in tasks {
        let Task { present, warm, .. } = &problem.tasks[task];
        for &member in present.standbys.iter().chain(&present.active).chain(warm) {
            let copies = Copies::of(problem, &placements[task]);
            if placements[task].standbys.len() < count
                && loads.has_room(member)
                && copies.allows(member)
                && copies.best(loads).is_some_and(|best| copies.shared_tags(member) == copies.shared_tags(best))
            {
                placements[task].standbys.push(member);
                loads.add(member);
            }
        }
    }
    for &task in tasks {
        while placements[task].standbys.len() < count
            && let Some(best) = Copies::of(problem, &placements[task]).best(loads)
        {
            placements[task].standbys.push(best);
            loads.add(best);
        }
    }
}

/// The processes that have a copy of one task.
struct Copies<'a> {
    problem: &'a Problem,
    processes: Vec<usize>,
}

impl<'a> Copies<'a> {
    fn of(problem: &'a Problem, placement: &Placement) -> Copies<'a> {
        let members = placement.active.iter().chain(&placement.standbys);
        Copies { problem, processes: members.map(|member| problem.members[*member]).collect() }
    }

    fn allows(&self, member: usize) -> bool {
        !self.processes.contains(&self.problem.members[member])
    }

    fn shared_tags(&self, member: usize) -> usize {
        self.shared_values(&self.problem.processes[self.problem.members[member]])
    }

    /// The number of tags in which `values` equal those of a copy. A missing tag counts as equal.
    fn shared_values(&self, values: &[Option<usize>]) -> usize {
        let is_used = |tag: usize, value| self.processes.iter().any(|one| self.problem.processes[*one][tag] == value);
        values.iter().enumerate().filter(|(tag, value)| value.is_none() || is_used(*tag, **value)).count()
    }

    /// The least loaded of the members that may take a copy and share the fewest tags.
    fn best(&self, loads: &Loads) -> Option<usize> {
        self.candidates(loads).min().map(|(_, entry)| entry.member)
    }

    /// Members with their shared tags. The search in a rack ends at the first member that shares none of its rare values.
    fn candidates(&self, loads: &Loads) -> impl Iterator<Item = (usize, Entry)> {
        loads.by_rack.iter().flat_map(move |rack| {
            let (fewest, mut has_ended) = (self.shared_values(&rack.values), false);
            let mut allowed = rack.entries.iter().filter(move |entry| self.allows(entry.member));
            std::iter::from_fn(move || {
                if has_ended {
                    return None;
                }
                let entry = *allowed.next()?;
                let shared = self.shared_tags(entry.member);
                has_ended = shared == fewest;
                Some((shared, entry))
            })
        })
    }
}

/// The members whose tags differ only in rare values, such as the names of hosts. A rack for each host would make every standby
/// cost a visit to every process.
struct Rack {
    /// With [`RARE`] in place of each rare value.
    values: Vec<Option<usize>>,
    entries: BTreeSet<Entry>,
}

/// The values of each process's [`Rack`]. A value is rare if at most the square root of the processes have it.
fn rack_values(processes: &[Vec<Option<usize>>]) -> Vec<Vec<Option<usize>>> {
    let mut counts: BTreeMap<_, usize> = BTreeMap::new();
    for tagged in processes.iter().flat_map(|values| values.iter().copied().enumerate()) {
        *counts.entry(tagged).or_default() += 1;
    }
    let rare_count_max = processes.len().isqrt();
    let of_rack = |(tag, value): (usize, Option<usize>)| {
        if counts[&(tag, value)] > rare_count_max { value } else { value.and(Some(RARE)) }
    };
    processes.iter().map(|values| values.iter().copied().enumerate().map(of_rack).collect()).collect()
}

/// No process has this value.
const RARE: usize = usize::MAX;

/// The members' task counts so far.
struct Loads {
    counts: Vec<usize>,
    /// Each member's position within its process, so that equally loaded processes take turns.
    ranks: Vec<usize>,
    /// Each member's position in `by_rack`.
    racks: Vec<usize>,
    by_process: Vec<Vec<usize>>,
    all: BTreeSet<Entry>,
    by_rack: Vec<Rack>,
    /// Every member has room for this many tasks, and `extra_count` more members have room for another.
    share: usize,
    extra_count: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    count: usize,
    rank: usize,
    member: usize,
}

impl Loads {
    fn new(problem: &Problem) -> Loads {
        let mut loads = Loads {
            counts: vec![0; problem.members.len()],
            ranks: Vec::new(),
            racks: Vec::new(),
            by_process: vec![Vec::new(); problem.processes.len()],
            all: BTreeSet::new(),
            by_rack: Vec::new(),
            share: 0,
            extra_count: 0,
        };
        let (values, mut racks) = (rack_values(&problem.processes), BTreeMap::new());
        for (member, &process) in problem.members.iter().enumerate() {
            let rack = *racks.entry(&values[process]).or_insert(loads.by_rack.len());
            loads
                .by_rack
                .resize_with(racks.len(), || Rack { values: values[process].clone(), entries: BTreeSet::new() });
            let entry = Entry { count: 0, rank: loads.by_process[process].len(), member };
            loads.ranks.push(entry.rank);
            loads.racks.push(rack);
            loads.by_process[process].push(member);
            loads.all.insert(entry);
            loads.by_rack[rack].entries.insert(entry);
        }
        loads
    }

    /// Sets the room for `added_count` more tasks.
    fn make_room(&mut self, added_count: usize) {
        let total = self.counts.iter().sum::<usize>() + added_count;
        self.share = total / self.counts.len();
        let above_count = self.counts.iter().filter(|count| **count > self.share).count();
        self.extra_count = (total % self.counts.len()).saturating_sub(above_count);
    }

    fn has_room(&self, member: usize) -> bool {
        self.counts[member] < self.share + usize::from(self.extra_count > 0)
    }

    fn add(&mut self, member: usize) {
        let before = Entry { count: self.counts[member], rank: self.ranks[member], member };
        self.counts[member] += 1;
        self.extra_count = self.extra_count.saturating_sub(usize::from(before.count >= self.share));
        for set in [&mut self.all, &mut self.by_rack[self.racks[member]].entries] {
            set.remove(&before);
            set.insert(Entry { count: before.count + 1, ..before });
        }
    }
}
