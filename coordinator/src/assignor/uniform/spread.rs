//! Spreads each topic over its subscribers. Topics differ in load, so equal totals alone can leave a busy topic with one member.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};

use super::Draft;
use crate::assignor::Racks;

/// A member's partitions of one topic.
#[derive(Clone, Default)]
pub(super) struct Holding {
    pub count: u32,
    /// Those that may move, each with whether it changes its owner anyway. These sort last, and move on at no cost.
    pub movable: BTreeSet<(bool, usize)>,
}

/// Subscribers of one topic, by rack.
struct Subscribers(BTreeMap<Racks, BTreeSet<Rank>>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    topic_count: u32,
    total_count: u32,
    member: usize,
}

impl Draft<'_> {
    /// Gives each partition of a topic that has no owner to the subscriber with the fewest of that topic, and then of all.
    /// A tie goes to one in a replica's rack.
    pub(super) fn fill(&mut self, partitions: Range<usize>) {
        let is_free = |at: &usize| self.owners[*at].is_none() && self.is_movable[*at];
        let free = Vec::from_iter(partitions.clone().filter(is_free));
        if free.is_empty() {
            return;
        }
        let mut subscribers = self.subscribers(partitions);
        for at in free {
            let racks = self.problem.partitions[at].racks;
            let firsts = subscribers.0.iter().filter_map(|(rack, ranks)| Some((*ranks.first()?, rack & racks == 0)));
            let best =
                firsts.min_by_key(|(rank, is_remote)| (rank.topic_count, rank.total_count, *is_remote, rank.member));
            let Some((rank, _)) = best else { return };
            self.give(at, rank.member);
            self.update(&mut subscribers, rank, at);
        }
    }

    /// Moves partitions of a topic to subscribers with at least two fewer of it. Neither the totals nor the reads within racks
    /// get worse, so a member that has no smaller total must return a partition of another topic, if `may_swap`.
    ///
    /// Returns whether anything moved.
    pub(super) fn spread(&mut self, partitions: Range<usize>, may_swap: bool) -> bool {
        let (first, topic) = (partitions.start, self.problem.partitions[partitions.start].topic);
        if self.owners[partitions.clone()].iter().flatten().all(|owner| self.held(*owner, topic) < 2) {
            return false;
        }
        let mut subscribers = self.subscribers(partitions);
        let mut has_moved = false;
        while let Some(from) = subscribers.0.values().filter_map(BTreeSet::last).max().copied() {
            let has_fewer = |to: &&Rank| to.topic_count + 1 < from.topic_count;
            let tried_count = if may_swap && self.spread_step_count > 0 { TAKERS_MAX } else { 1 };
            let takers = subscribers.0.values().flat_map(|ranks| ranks.iter().take_while(has_fewer).take(tried_count));
            let mut takers = Vec::from_iter(takers.copied());
            if takers.is_empty() {
                break;
            }
            takers.sort_unstable();
            match takers.into_iter().find(|to| self.shift(topic, from.member, to.member, may_swap)) {
                Some(to) => {
                    self.update(&mut subscribers, from, first);
                    self.update(&mut subscribers, to, first);
                    has_moved = true;
                }
                None => {
                    subscribers.0.entry(self.problem.members[from.member].rack).or_default().remove(&from);
                }
            }
        }
        has_moved
    }

    /// Returns partitions of a topic to their owners, where these got others of it in their place. Returns whether any did.
    pub(super) fn undo_needless_moves(&mut self, partitions: Range<usize>) -> bool {
        let (problem, mut has_moved) = (self.problem, false);
        for mut at in partitions {
            // The partition that goes in exchange may have an owner to return to as well.
            while let (Some(before), Some(now)) = (problem.partitions[at].owner, self.owners[at])
                && before != now
                && self.is_movable[at]
                && let Some(other) = self.offer(before, problem.partitions[at].topic, now, -self.gain(at, before))
                && problem.partitions[other].owner != Some(before)
            {
                self.give(at, before);
                self.give(other, now);
                (at, has_moved) = (other, true);
            }
        }
        has_moved
    }

    /// How many partitions of `topic` the member has.
    pub(super) fn held(&self, member: usize, topic: usize) -> u32 {
        self.holdings[member].get(&topic).map_or(0, |holding| holding.count)
    }

    /// Moves one partition of `topic`, if the rules of [`Draft::spread`] allow it.
    fn shift(&mut self, topic: usize, from: usize, to: usize, may_swap: bool) -> bool {
        self.spread_step_count = self.spread_step_count.saturating_sub(1);
        let Some(given) = self.offer(from, topic, to, 0) else { return false };
        if self.counts[from] <= self.counts[to] {
            let Some(returned) = may_swap.then(|| self.find_return(to, from)).flatten() else { return false };
            self.last_returned[to] = self.problem.partitions[returned].topic;
            self.give(returned, from);
        }
        self.give(given, to);
        true
    }

    /// A partition that `from` can give to `to` without making its topic less even. With equal subscriptions and no racks,
    /// a member that takes part in a swap always has one.
    fn find_return(&mut self, from: usize, to: usize) -> Option<usize> {
        let (problem, topics, last) = (self.problem, &self.holdings[from], self.last_returned[from]);
        let (mut found, mut step_count) = (Vec::new(), self.spread_step_count);
        // Topics before the last one that was returned have been searched already.
        for (&topic, holding) in topics.range((Bound::Excluded(last), Bound::Unbounded)).chain(topics.range(..=last)) {
            if found.len() == RETURNS_MAX || step_count == 0 {
                break;
            }
            step_count -= 1;
            let surplus = holding.count.saturating_sub(self.held(to, topic));
            if surplus > 0
                && let Some(at) = self.offer(from, topic, to, 0)
                && problem.subscribes(problem.members[to], problem.partitions[at].audience)
            {
                let owner = problem.partitions[at].owner;
                found.push((surplus > 1, owner == Some(to), owner != Some(from), std::cmp::Reverse(found.len()), at));
            }
        }
        self.spread_step_count = step_count;
        found.into_iter().max().map(|(.., at)| at)
    }

    /// A partition of `topic` whose move changes the reads within racks by at least `gain_min`, and if possible costs nothing.
    fn offer(&self, from: usize, topic: usize, to: usize, gain_min: i32) -> Option<usize> {
        let offers = self.holdings[from].get(&topic)?.movable.iter().rev().take(OFFERS_MAX);
        offers.map(|(_, at)| *at).find(|at| self.gain(*at, to) >= gain_min)
    }

    /// 1 if the move brings a partition into a replica's rack, and -1 if it takes it out.
    fn gain(&self, at: usize, to: usize) -> i32 {
        let local =
            |member: usize| i32::from(self.problem.members[member].rack & self.problem.partitions[at].racks != 0);
        local(to) - self.owners[at].map_or(0, local)
    }

    /// A topic's owners, and as many of each rack's emptiest subscribers as could get a partition. Listing all members would
    /// cost their number for every small topic.
    fn subscribers(&self, partitions: Range<usize>) -> Subscribers {
        let (first, size) = (self.problem.partitions[partitions.start], partitions.len());
        let mut emptiest: BTreeMap<Racks, Vec<(u32, usize)>> = BTreeMap::new();
        for (rack, members) in self.problem.audiences[first.audience].iter().flat_map(|one| &self.classes[*one]) {
            emptiest.entry(*rack).or_default().extend(members.iter().take(size));
        }
        let mut members = Vec::from_iter(self.owners[partitions].iter().flatten().copied());
        for mut of_rack in emptiest.into_values() {
            if of_rack.len() > size {
                of_rack.select_nth_unstable(size);
            }
            members.extend(of_rack.into_iter().take(size).map(|(_, member)| member));
        }
        let mut subscribers = Subscribers(BTreeMap::new());
        for member in members {
            subscribers.0.entry(self.problem.members[member].rack).or_default().insert(self.rank(member, first.topic));
        }
        subscribers
    }

    /// Replaces a member's outdated rank. `at` is any partition of the topic.
    fn update(&self, subscribers: &mut Subscribers, outdated: Rank, at: usize) {
        let ranks = subscribers.0.entry(self.problem.members[outdated.member].rack).or_default();
        ranks.remove(&outdated);
        ranks.insert(self.rank(outdated.member, self.problem.partitions[at].topic));
    }

    fn rank(&self, member: usize, topic: usize) -> Rank {
        Rank { topic_count: self.held(member, topic), total_count: self.counts[member], member }
    }
}

// These bound the search for one move. The first candidate fits unless racks or subscriptions differ.
const TAKERS_MAX: usize = 8;
const OFFERS_MAX: usize = 32;
const RETURNS_MAX: usize = 16;
