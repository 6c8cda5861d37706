//! Equal numbers of replicas and of leaders, of one topic or of all.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use thalweg_model::collect::CollectTree;

use super::Reason;
use super::cost::{Band, Measure, Rank, Trade};
use super::draft::Draft;
use super::ranking::{Patience, Ranking};

#[derive(Clone, Copy)]
pub(super) enum Scope {
    /// Only as far as the topic's limits demand.
    TopicLimits(usize),
    Topic(usize),
    All,
}

/// One pass that moves replicas to brokers with at least two fewer. Returns whether any moved.
pub(super) fn replicas(draft: &mut Draft<'_>, scope: Scope) -> bool {
    let counter = Counter { scope, measure: Measure::Replicas };
    let Some(share) = counter.share_if_uneven(draft) else { return false };
    let key = |draft: &Draft<'_>, at: usize| (counter.of(draft, at), draft.load(at, Measure::Replicas));
    let mut ranking = Ranking::new(draft, |at| key(draft, at));
    let (partitions, before) = (counter.partitions(draft), draft.change_count());

    // Brokers above their share give first, or other brokers would both lose and gain replicas. Followers move before
    // leaders.
    for (kept, moves_leaders) in [(share, false), (share, true), (1, false), (1, true)] {
        let mut patience = vec![Patience::default(); draft.broker_count()];
        for &index in &partitions {
            let places = if moves_leaders { 0..1 } else { 1..draft.replicas(index).len() };
            for place in places.rev() {
                let from = draft.replicas(index)[place];
                if !draft.is_open(from) || ranking.load(from) <= kept || !patience[from].tries_next() {
                    continue;
                }
                let targets = ranking.targets(draft, index, from, ranking.load(from) - 1);
                let best = counter.cheapest(draft, index, from, targets.iter().copied());
                // One replica without a target says nothing about the others, but many whose moves cost too much do.
                if !targets.is_empty() {
                    patience[from].note(best.is_some());
                }
                let Some(trade) = best else { continue };
                draft.apply(trade, Reason::Replicas);
                [from, trade.to].into_iter().for_each(|at| ranking.set(draft, at, key(draft, at)));
                // One replica at a time, or the new brokers would all share the same partitions.
                break;
            }
        }
        if draft.change_count() != before {
            break;
        }
    }
    draft.change_count() != before
}

/// One pass that hands leads to followers that lead at least two fewer, or else along chains. Returns whether any moved.
pub(super) fn leaders(draft: &mut Draft<'_>, scope: Scope) -> bool {
    let counter = Counter { scope, measure: Measure::Leaders };
    let Some(share) = counter.share_if_uneven(draft) else { return false };
    let mut partitions = counter.partitions(draft);
    partitions.retain(|index| draft.is_open(draft.replicas(*index)[0]));
    let before = draft.change_count();

    let mut patience = vec![Patience::default(); draft.broker_count()];
    for &index in &partitions {
        let from = draft.replicas(index)[0];
        if counter.of(draft, from) <= share || !patience[from].tries_next() {
            continue;
        }
        let is_light = |to: &usize| draft.is_open(*to) && counter.of(draft, *to) < share;
        let best = counter.cheapest(draft, index, from, draft.replicas(index).iter().copied().filter(is_light));
        patience[from].note(best.is_some());
        best.into_iter().for_each(|trade| draft.apply(trade, Reason::Leaders));
    }
    if counter.share_if_uneven(draft).is_some() {
        Chains::new(draft, counter, &partitions).even_out(draft);
    }
    draft.change_count() != before
}

/// Counts replicas or leaders within a scope.
#[derive(Clone, Copy)]
struct Counter {
    scope: Scope,
    measure: Measure,
}

impl Counter {
    fn of(self, draft: &Draft<'_>, at: usize) -> i128 {
        match self.scope {
            Scope::TopicLimits(topic) | Scope::Topic(topic) => {
                draft.of_topic(topic, at)[usize::from(self.measure.is_of_leader())].into()
            }
            Scope::All => draft.load(at, self.measure),
        }
    }

    fn rank(self) -> Rank {
        match self.scope {
            Scope::TopicLimits(_) if self.measure.is_of_leader() => Rank::TopicLeaderLimits,
            Scope::TopicLimits(_) => Rank::TopicReplicaLimits,
            Scope::Topic(_) if self.measure.is_of_leader() => Rank::TopicLeaders,
            Scope::Topic(_) => Rank::TopicReplicas,
            Scope::All => self.measure.rank(),
        }
    }

    /// Whether a broker that has `high` should give one to a broker that has `low`.
    fn is_uneven(self, draft: &Draft<'_>, high: i128, low: i128) -> bool {
        let band = match self.scope {
            Scope::TopicLimits(topic) => draft.topic_limits(topic)[usize::from(self.measure.is_of_leader())],
            Scope::Topic(_) | Scope::All => Band::ZERO,
        };
        band.change(high, -1) + band.change(low, 1) < 0
    }

    /// Those that may move.
    fn partitions(self, draft: &Draft<'_>) -> Vec<usize> {
        let is_movable = |index: &usize| draft.is_movable(*index);
        match self.scope {
            Scope::TopicLimits(topic) | Scope::Topic(topic) => {
                draft.topic_partitions(topic).iter().copied().filter(is_movable).collect()
            }
            Scope::All => draft.partitions().filter(is_movable).collect(),
        }
    }

    /// The mean of the open brokers, rounded up, if two of them are uneven.
    fn share_if_uneven(self, draft: &Draft<'_>) -> Option<i128> {
        let counts: Vec<i128> = match self.scope {
            Scope::TopicLimits(topic) | Scope::Topic(topic) => {
                let open = draft.topic_counts(topic).iter().filter(|(at, _)| draft.is_open(*at));
                open.map(|(_, counts)| counts[usize::from(self.measure.is_of_leader())].into()).collect()
            }
            Scope::All => draft.open().iter().map(|at| self.of(draft, *at)).collect(),
        };
        let open_count = draft.open().len();
        let least = if counts.len() < open_count { 0 } else { *counts.iter().min()? };
        self.is_uneven(draft, *counts.iter().max()?, least)
            .then(|| (counts.iter().sum::<i128>() - 1) / open_count as i128 + 1)
    }

    fn cheapest(
        self,
        draft: &Draft<'_>,
        index: usize,
        from: usize,
        targets: impl Iterator<Item = usize>,
    ) -> Option<Trade> {
        let priced = targets.map(|to| Trade::plain(index, from, to)).map(|trade| (trade.cost(draft), trade));
        let useful = priced.filter(|(cost, _)| cost.improves(self.rank(), draft));
        useful.min_by_key(|(cost, trade)| (*cost, draft.overlap(index, Some(from), trade.to))).map(|(_, trade)| trade)
    }
}

/// Augmenting paths: a broker that leads too many hands a lead to a second, which hands another to a third, and so on.
struct Chains {
    counter: Counter,
    /// By leader and open follower: their partitions. A search drops those that have another leader by then, or whose move would
    /// raise an earlier rank, so that later searches do not price them again. The next pass lists them anew.
    edges: BTreeMap<(usize, usize), Vec<usize>>,
}

impl Chains {
    fn new(draft: &Draft<'_>, counter: Counter, partitions: &[usize]) -> Chains {
        let mut chains = Chains { counter, edges: BTreeMap::new() };
        partitions.iter().for_each(|index| chains.add(draft, *index));
        chains
    }

    fn add(&mut self, draft: &Draft<'_>, index: usize) {
        let replicas = draft.replicas(index);
        for follower in replicas[1..].iter().filter(|at| draft.is_open(**at)) {
            self.edges.entry((replicas[0], *follower)).or_default().push(index);
        }
    }

    fn even_out(&mut self, draft: &mut Draft<'_>) {
        let mut givers: BTreeSet<usize> = self.edges.keys().map(|(leader, _)| *leader).collect_tree();
        while let Some(from) = givers.iter().copied().max_by_key(|at| self.counter.of(draft, *at)) {
            let (came_by, end) = self.search(draft, from);
            let Some(mut to) = end else {
                // They lead no more than `from`, and reach no other brokers.
                givers.retain(|at| *at != from && !came_by.contains_key(at));
                continue;
            };
            while let Some(&(index, leader)) = came_by.get(&to) {
                draft.apply(Trade::plain(index, leader, to), Reason::Leaders);
                self.add(draft, index);
                to = leader;
            }
        }
    }

    /// The brokers that `from` reaches, each with the partition and the leader before it, up to the first that leads too few.
    ///
    /// Costs are convex, so a chain raises no earlier rank if none of its links does.
    fn search(&mut self, draft: &Draft<'_>, from: usize) -> (BTreeMap<usize, (usize, usize)>, Option<usize>) {
        let (counter, mut came_by) = (self.counter, BTreeMap::new());
        let mut queue = VecDeque::from([from]);
        while let Some(at) = queue.pop_front() {
            for (&(_, to), partitions) in self.edges.range_mut((at, 0)..(at + 1, 0)) {
                if to == from || came_by.contains_key(&to) {
                    continue;
                }
                let is_free = |index: usize| {
                    draft.replicas(index)[0] == at
                        && Trade::plain(index, at, to).cost(draft).keeps_those_before(counter.rank(), draft)
                };
                while partitions.pop_if(|index| !is_free(*index)).is_some() {}
                let Some(index) = partitions.last() else { continue };

                came_by.insert(to, (*index, at));
                if counter.is_uneven(draft, counter.of(draft, from), counter.of(draft, to)) {
                    return (came_by, Some(to));
                }
                queue.push_back(to);
            }
        }
        (came_by, None)
    }
}
