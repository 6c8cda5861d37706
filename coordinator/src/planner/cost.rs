//! How unequal the brokers are, and what a move does to that.
//!
//! Each rank is a sum over the brokers of a convex function of their load, in integers. Every balancing move lowers one rank and
//! raises no earlier one, so balancing ends.

use super::draft::Draft;

/// A load that partitions put on brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Measure {
    In,
    Out,
    Bytes,
    Replicas,
    Leaders,
}

impl Measure {
    pub(super) const ALL: [Measure; 5] =
        [Measure::In, Measure::Out, Measure::Bytes, Measure::Replicas, Measure::Leaders];

    /// Only the preferred leader bears it. Every replica bears the others.
    pub(super) fn is_of_leader(self) -> bool {
        matches!(self, Measure::Out | Measure::Leaders)
    }

    pub(super) fn rank(self) -> Rank {
        match self {
            Measure::In | Measure::Out => Rank::Traffic,
            Measure::Bytes => Rank::Bytes,
            Measure::Replicas => Rank::Replicas,
            Measure::Leaders => Rank::Leaders,
        }
    }
}

/// The goals of balancing, the most important first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rank {
    TopicReplicaLimits,
    TopicLeaderLimits,
    Traffic,
    TopicReplicas,
    TopicLeaders,
    Bytes,
    Replicas,
    Leaders,
}

/// The change of each [`Rank`]. Negative is better.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Cost([i128; 8]);

/// The loads that are near enough to the mean to cost nothing. Later goals move freely within them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Band {
    low: i128,
    high: i128,
    /// Gives a percent of incoming traffic the weight of a percent of outgoing traffic.
    scale: i128,
}

impl Band {
    /// Its cost is the square of the load, so any two loads are better equal.
    pub(super) const ZERO: Band = Band { low: 0, high: 0, scale: 1 };

    /// The replicas or leaders of a topic that a broker may have: its share, rounded either way, and one more or less. That
    /// leaves room for single moves of a lead, and lets the broker of a hot partition have fewer of the others.
    pub(super) fn of_topic(count: i64, broker_count: usize) -> Band {
        let (count, brokers) = (i128::from(count), broker_count.max(1) as i128);
        Band { low: count / brokers - 1, high: (count + brokers - 1) / brokers + 1, scale: 1 }
    }

    pub(super) fn around(mean: i128, measure: Measure) -> Band {
        let width = (mean * BAND_PERCENT / 100).max(match measure {
            Measure::In | Measure::Out => TRAFFIC_BAND_MIN,
            Measure::Bytes => BYTES_BAND_MIN,
            Measure::Replicas | Measure::Leaders => return Band::ZERO,
        });
        Band { low: mean - width / 2, high: mean + width / 2, scale: ((1 << 62) / width / width).max(1) }
    }

    pub(super) fn width(self) -> i128 {
        self.high - self.low
    }

    /// The cost of adding `amount` to `load`.
    pub(super) fn change(self, load: i128, amount: i128) -> i128 {
        let outside = |load: i128| (load - self.high).max(self.low - load).max(0);
        let (before, after) = (outside(load), outside(load + amount));
        (after - before) * (after + before) * self.scale
    }
}

/// A partition goes from one broker to another, and perhaps a second one goes the other way. A broker that already holds the
/// partition gets only the lead. Otherwise it gets the replica, with its place in the order.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trade {
    /// `None`: the replica is added.
    pub from: Option<usize>,
    pub to: usize,
    pub gives: usize,
    pub takes: Option<usize>,
}

impl Trade {
    pub(super) fn plain(gives: usize, from: usize, to: usize) -> Trade {
        Trade { from: Some(from), to, gives, takes: None }
    }

    pub(super) fn cost(self, draft: &Draft<'_>) -> Cost {
        // For each partition: whether a replica moves, and whether the lead does.
        let parts = |index: usize, from: Option<usize>, to: usize| {
            let replicas = draft.replicas(index);
            [i128::from(!replicas.contains(&to)), i128::from(replicas.first().copied() == from)]
        };
        let given = parts(self.gives, self.from, self.to);
        let taken = self.takes.zip(self.from).map(|(index, from)| (index, parts(index, Some(self.to), from)));

        let mut cost = Cost::default();
        for measure in Measure::ALL {
            let part = usize::from(measure.is_of_leader());
            let back = taken.map_or(0, |(index, parts)| parts[part] * draft.weight(index, measure));
            let amount = given[part] * draft.weight(self.gives, measure) - back;
            if amount != 0 {
                let change = |at: usize, amount: i128| draft.band(measure).change(draft.load(at, measure), amount);
                let relief = self.from.filter(|from| draft.is_open(*from)).map_or(0, |from| change(from, -amount));
                cost.0[measure.rank() as usize] += change(self.to, amount) + relief;
            }
        }

        let topic = draft.partition(self.gives).topic;
        match taken.map(|(index, parts)| (draft.partition(index).topic, parts)) {
            Some((same, parts)) if same == topic => {
                self.add_topic(&mut cost, draft, topic, [given[0] - parts[0], given[1] - parts[1]]);
            }
            Some((other, parts)) => {
                self.add_topic(&mut cost, draft, topic, given);
                self.add_topic(&mut cost, draft, other, [-parts[0], -parts[1]]);
            }
            None => self.add_topic(&mut cost, draft, topic, given),
        }
        cost
    }

    /// `amounts`: the replicas and the leaders of the topic that `to` gains.
    fn add_topic(self, cost: &mut Cost, draft: &Draft<'_>, topic: usize, amounts: [i128; 2]) {
        let (source, target) = (self.from.map(|from| draft.of_topic(topic, from)), draft.of_topic(topic, self.to));
        let ranks = [[Rank::TopicReplicaLimits, Rank::TopicReplicas], [Rank::TopicLeaderLimits, Rank::TopicLeaders]];
        for part in (0..2).filter(|part| amounts[*part] != 0) {
            for (rank, band) in ranks[part].into_iter().zip([draft.topic_limits(topic)[part], Band::ZERO]) {
                let relief = source.map_or(0, |source| band.change(source[part].into(), -amounts[part]));
                cost.0[rank as usize] += band.change(target[part].into(), amounts[part]) + relief;
            }
        }
    }
}

impl Cost {
    pub(super) fn of(&self, rank: Rank) -> i128 {
        self.0[rank as usize]
    }

    /// Whether it lowers `rank` and raises no earlier one.
    pub(super) fn improves(&self, rank: Rank, draft: &Draft<'_>) -> bool {
        self.of(rank) < 0 && self.keeps_those_before(rank, draft)
    }

    /// The spread of topics always counts. Traffic and bytes count only if they are goals. So do leaders where
    /// replicas are counted, because a leader's replica may be the only one that can move.
    pub(super) fn keeps_those_before(&self, rank: Rank, draft: &Draft<'_>) -> bool {
        let leaders = draft.goals.leaders || !matches!(rank, Rank::TopicReplicas | Rank::Replicas);
        let counts = [true, leaders, draft.goals.traffic, true, leaders, draft.goals.bytes, true];
        (0..rank as usize).all(|earlier| self.0[earlier] <= 0 || !counts[earlier])
    }
}

/// The width of a band, of the mean.
const BAND_PERCENT: i128 = 5;
/// Bytes per second.
const TRAFFIC_BAND_MIN: i128 = 64 << 10;
const BYTES_BAND_MIN: i128 = 4 << 20;
