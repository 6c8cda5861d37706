//! Equal traffic and equal bytes, by moving and exchanging leads or replicas between a heavy broker and a light one.

use super::Reason;
use super::cost::{Measure, Trade};
use super::draft::Draft;
use super::ranking::{Patience, Ranking};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Means {
    /// A follower becomes the leader.
    Lead,
    /// A replica moves.
    Copy,
}

/// Starts when it can help two brokers that differ by twice the width of the band, and then goes on until they differ by one
/// width. Small changes of the load therefore start no new moves.
pub(super) struct Balancer {
    measure: Measure,
    means: Means,
    has_started: bool,
    /// The partitions that may move, the lightest first. Sorted when first needed.
    by_weight: Vec<usize>,
    /// Less is not worth a move.
    amount_min: i128,
}

impl Balancer {
    pub(super) fn new(measure: Measure, means: Means) -> Balancer {
        Balancer { measure, means, has_started: false, by_weight: Vec::new(), amount_min: 0 }
    }

    /// Offers each replica of the heavy brokers once. Exchanges cost twice as much, so they wait for a pass without plain moves.
    /// Returns whether anything changed.
    pub(super) fn pass(&mut self, draft: &mut Draft<'_>) -> bool {
        let Balancer { measure, means, .. } = *self;
        let copies_for_traffic = means == Means::Copy && measure != Measure::Bytes;
        let width = draft.band(measure).width().max(if copies_for_traffic { COPY_GAP_MIN } else { 0 });
        let gap_min = if self.has_started { width } else { 2 * width };
        let loads = || draft.open().iter().map(|at| draft.load(*at, measure));
        if loads().max().unwrap_or(0) - loads().min().unwrap_or(0) <= gap_min {
            return false;
        }

        if self.by_weight.is_empty() {
            self.by_weight.extend(draft.partitions().filter(|index| draft.is_movable(*index)));
            self.by_weight.sort_by_cached_key(|index| draft.weight(*index, measure));
            self.amount_min = (self.typical_weight(draft, width).min(width) / 4).max(1);
        }
        let mut held = vec![Vec::new(); draft.broker_count()];
        for &index in &self.by_weight {
            bearers(draft, index, measure).iter().for_each(|at| held[*at].push(index));
        }
        let mut pass = Pass {
            measure,
            means,
            gap_min,
            has_started: self.has_started,
            amount_min: self.amount_min,
            ranking: Ranking::new(draft, |at| (draft.load(at, measure), 0)),
            partners: vec![Vec::new(); held.len()],
            held,
        };
        let has_changed = pass.run(draft, false) || pass.run(draft, true);
        self.has_started |= has_changed;
        has_changed
    }

    /// Half of the load is in heavier partitions, not counting the few that are large parts of a broker's.
    fn typical_weight(&self, draft: &Draft<'_>, width: i128) -> i128 {
        let weights = || {
            self.by_weight
                .iter()
                .map(|index| draft.weight(*index, self.measure))
                .take_while(|weight| *weight <= 4 * width)
        };
        let mut left = weights().sum::<i128>() / 2;
        let is_middle = |weight: &i128| {
            left -= weight;
            left < 0
        };
        weights().find(is_middle).unwrap_or(width)
    }
}

struct Pass {
    measure: Measure,
    means: Means,
    /// Brokers that differ by no more are left alone.
    gap_min: i128,
    has_started: bool,
    amount_min: i128,
    ranking: Ranking,
    /// By broker: the partitions that it bore when the pass began, the lightest first.
    held: Vec<Vec<usize>>,
    /// The same as sorted [`Partner`]s, filled when first needed.
    partners: Vec<Vec<Partner>>,
}

/// A group, a weight and a partition.
type Partner = (Group, i128, usize);
/// The follower that would get the lead, if only leads move, and the topic. Each partition is also listed without its topic.
type Group = (Option<usize>, Option<usize>);

impl Pass {
    fn run(&mut self, draft: &mut Draft<'_>, exchanges: bool) -> bool {
        let (measure, before) = (self.measure, draft.change_count());
        let mut untried: Vec<usize> = self.held.iter().map(Vec::len).collect();
        loop {
            let load = |at: &usize| draft.load(*at, measure);
            let limit = draft.open().iter().map(load).min().unwrap_or(0) + self.gap_min;
            let heavy = draft.open().iter().copied().filter(|at| untried[*at] > 0 && load(at) > limit);
            let Some(from) = heavy.max_by_key(load) else { return draft.change_count() != before };

            let mut patience = Patience::default();
            while untried[from] > 0 {
                untried[from] -= 1;
                if !patience.tries_next() {
                    continue;
                }
                patience.note(false);
                let Some(trade) = self.best(draft, self.held[from][untried[from]], from, exchanges) else { continue };
                draft.apply(trade, if measure == Measure::Bytes { Reason::Bytes } else { Reason::Traffic });
                [from, trade.to].into_iter().for_each(|at| self.ranking.set(draft, at, (draft.load(at, measure), 0)));
                break;
            }
        }
    }

    /// The trade of this partition that evens out most for the bytes that it copies.
    fn best(&mut self, draft: &Draft<'_>, gives: usize, from: usize, exchanges: bool) -> Option<Trade> {
        let measure = self.measure;
        let (weight, load) = (draft.weight(gives, measure), draft.load(from, measure));
        if weight < self.amount_min || !bearers(draft, gives, measure).contains(&from) {
            return None;
        }
        let limit = load - self.gap_min;
        let targets = match self.means {
            Means::Lead => {
                let is_light = |at: &usize| draft.is_open(*at) && draft.load(*at, measure) < limit;
                draft.replicas(gives).iter().copied().filter(is_light).collect()
            }
            Means::Copy => self.ranking.targets(draft, gives, from, limit),
        };

        // The difference between two similar partitions may be noise, and so may a trade that only reverses the gap.
        let amount_min = self.amount_min.max(weight / 8);
        let mut best: Option<(f64, Trade)> = None;
        for to in targets {
            let gap = load - draft.load(to, measure);
            let plain = Trade::plain(gives, from, to);
            let wanted = weight - amount_min.max(gap / 2);
            let trades = match exchanges {
                true if gap - amount_min < self.gap_min / 2 => continue,
                true => self.exchanges(draft, plain, from, wanted),
                false => vec![plain],
            };
            for trade in trades {
                let amount = weight - trade.takes.map_or(0, |index| draft.weight(index, measure));
                if amount < amount_min || gap - amount < self.gap_min / 2 {
                    continue;
                }
                let copied = draft.copied_bytes(gives, to) + trade.takes.map_or(0, |one| draft.copied_bytes(one, from));
                let worth = (amount * (gap - amount)) as f64 / (copied + MOVE_BYTES) as f64;
                if best.is_none_or(|(most, _)| worth > most) && self.helps(draft, trade, from, amount, amount_min) {
                    best = Some((worth, trade));
                }
            }
        }
        best.map(|(_, trade)| trade)
    }

    /// The first trade must help clearly, also after what it does to the other direction of traffic. Otherwise noise would
    /// start moves around a broker that stays heavy.
    fn helps(&self, draft: &Draft<'_>, trade: Trade, from: usize, amount: i128, amount_min: i128) -> bool {
        let (measure, cost) = (self.measure, trade.cost(draft));
        let change = |at: usize, amount: i128| draft.band(measure).change(draft.load(at, measure), amount);
        let is_clear = || {
            amount >= 2 * amount_min
                && cost.of(measure.rank()) <= (change(from, -amount) + change(trade.to, amount)) / 2
        };
        cost.improves(measure.rank(), draft) && (self.has_started || is_clear())
    }

    /// `plain` with the partitions of its target that weigh nearest to `wanted`, of the same topic and of any.
    fn exchanges(&mut self, draft: &Draft<'_>, plain: Trade, from: usize, wanted: i128) -> Vec<Trade> {
        let (measure, means, to) = (self.measure, self.means, plain.to);
        if self.partners[to].is_empty() {
            self.partners[to] = self.partners_on(draft, to);
        }
        let partners = &self.partners[to];
        let can_return = |index: &usize| {
            bearers(draft, *index, measure).contains(&to)
                && (means == Means::Lead || draft.may_take(*index, from) && draft.keeps_racks(*index, to, from))
        };

        let mut found = Vec::new();
        for topic in [Some(draft.partition(plain.gives).topic), None] {
            let group = ((means == Means::Lead).then_some(from), topic);
            let (lighter, heavier) =
                partners.split_at(partners.partition_point(|one| (one.0, one.1) <= (group, wanted)));
            let in_group = |one: &Partner| (one.0 == group).then_some(one.2);
            found.extend(lighter.iter().rev().map_while(in_group).take(SCAN_MAX).filter(can_return).take(NEIGHBOURS));
            found.extend(heavier.iter().map_while(in_group).take(SCAN_MAX).filter(can_return).take(NEIGHBOURS));
        }
        found.into_iter().map(|index| Trade { takes: Some(index), ..plain }).collect()
    }

    fn partners_on(&self, draft: &Draft<'_>, at: usize) -> Vec<Partner> {
        let mut partners = Vec::new();
        for &index in &self.held[at] {
            let (weight, topic) = (draft.weight(index, self.measure), draft.partition(index).topic);
            let mut add = |next| partners.extend([Some(topic), None].map(|topic| ((next, topic), weight, index)));
            match self.means {
                Means::Lead => draft.replicas(index)[1..].iter().copied().map(Some).for_each(add),
                Means::Copy => add(None),
            }
        }
        // Stable, so each group stays in the order of weight.
        partners.sort_by_key(|one| one.0);
        partners
    }
}

/// The brokers that bear this load of the partition.
fn bearers<'a>(draft: &'a Draft<'_>, index: usize, measure: Measure) -> &'a [usize] {
    let replicas = draft.replicas(index);
    if measure.is_of_leader() { &replicas[..1] } else { replicas }
}

/// Bytes per second: a smaller difference of traffic is not worth a copy.
const COPY_GAP_MIN: i128 = 512 << 10;
/// A move is as much trouble as copying this many more bytes.
const MOVE_BYTES: i128 = 16 << 20;
/// On each side of the ideal weight: the partners that are looked at, and those that are priced.
const SCAN_MAX: usize = 32;
const NEIGHBOURS: usize = 3;
