//! The placement while a plan is computed, with each broker's load.

use std::collections::BTreeMap;
use std::ops::Range;

use thalweg_model::NodeId;
use thalweg_model::collect::CollectTree;

use super::cost::{Band, Measure, Trade};
use super::{Cluster, Goals, Move, Partition, Reason};

/// Brokers and racks are numbered here. `at`, `from` and `to` are brokers' numbers, and `index` is a partition's.
pub(super) struct Draft<'a> {
    pub cluster: &'a Cluster,
    pub goals: Goals,
    /// Those of the cluster first. A broker that only a partition names is kept and never chosen.
    brokers: Vec<BrokerState>,
    open: Vec<usize>,
    partitions: Vec<PartitionState>,
    topics: Vec<TopicState>,
    /// By [`Measure`].
    bands: [Band; 5],
    change_count: u64,
}

struct BrokerState {
    id: NodeId,
    rack: usize,
    is_open: bool,
    /// By [`Measure`].
    loads: [i128; 5],
    arriving_bytes: i128,
    /// By other broker: the number of partitions that both hold.
    shared: Vec<i64>,
}

struct PartitionState {
    replicas: Vec<usize>,
    /// By [`Measure`].
    weights: [u64; 5],
    /// The reason for its change: the first one, unless a later reason is the first to cause a copy.
    reason: Option<Reason>,
}

#[derive(Clone, Default)]
struct TopicState {
    partitions: Vec<usize>,
    /// Replicas and leaders, sorted by broker.
    counts: Vec<(usize, [i64; 2])>,
    limits: [Band; 2],
}

impl<'a> Draft<'a> {
    pub(super) fn new(cluster: &'a Cluster, goals: Goals) -> Draft<'a> {
        let mut ids: Vec<NodeId> = cluster.brokers.iter().map(|broker| broker.id).collect();
        let mut numbers: BTreeMap<NodeId, usize> = ids.iter().copied().zip(0..).collect_tree();
        let mut number = |id: &NodeId| {
            *numbers.entry(*id).or_insert_with(|| {
                ids.push(*id);
                ids.len() - 1
            })
        };
        let partition = |one: &Partition| {
            let flow = one.traffic.on_replica(0, one.factor.max(one.replicas.len()));
            let weights = [flow.bytes_in, flow.bytes_out, one.bytes, 1, 1].map(|weight| weight.min(WEIGHT_MAX));
            PartitionState { replicas: one.replicas.iter().map(&mut number).collect(), weights, reason: None }
        };
        let partitions = cluster.partitions.iter().map(partition).collect();

        let mut racks: BTreeMap<&str, usize> = BTreeMap::new();
        let broker = |(at, id): (usize, &NodeId)| {
            let (known, fresh) = (cluster.brokers.get(at), racks.len());
            BrokerState {
                id: *id,
                // Brokers without a rack share one.
                rack: *racks.entry(known.and_then(|one| one.rack.as_deref()).unwrap_or_default()).or_insert(fresh),
                is_open: known.is_some_and(|one| one.is_open && !one.is_leaving),
                loads: [0; 5],
                arriving_bytes: 0,
                shared: vec![0; ids.len()],
            }
        };
        let brokers: Vec<BrokerState> = ids.iter().enumerate().map(broker).collect();
        let open = (0..brokers.len()).filter(|at| brokers[*at].is_open).collect();

        let topic_count = cluster.partitions.iter().map(|one| one.topic + 1).max().unwrap_or(0);
        let topics = vec![TopicState::default(); topic_count];
        let bands = [Band::default(); 5];
        let mut draft = Draft { cluster, goals, brokers, open, partitions, topics, bands, change_count: 0 };
        for (index, partition) in cluster.partitions.iter().enumerate() {
            draft.topics[partition.topic].partitions.push(index);
            (0..partition.replicas.len()).for_each(|place| draft.count_replica(index, place, 1));
            draft.count_pairs(index, 1);
        }
        draft.set_bands(|draft, at| draft.is_open(at) || draft.is_leaving(at));
        draft
    }

    /// Centres the bands on an open broker's equal share of the counted brokers' load.
    pub(super) fn set_bands(&mut self, is_counted: impl Fn(&Draft<'a>, usize) -> bool) {
        self.bands = Measure::ALL.map(|measure| {
            let counted = (0..self.brokers.len()).filter(|at| is_counted(self, *at));
            let sum: i128 = counted.map(|at| self.load(at, measure)).sum();
            Band::around(sum / self.open.len().max(1) as i128, measure)
        });
        for topic in 0..self.topics.len() {
            let counted = || self.topic_counts(topic).iter().filter(|(at, _)| is_counted(self, *at));
            let limits =
                [0, 1].map(|part| Band::of_topic(counted().map(|(_, counts)| counts[part]).sum(), self.open.len()));
            self.topics[topic].limits = limits;
        }
    }

    pub(super) fn band(&self, measure: Measure) -> Band {
        self.bands[measure as usize]
    }

    pub(super) fn change_count(&self) -> u64 {
        self.change_count
    }

    pub(super) fn broker_count(&self) -> usize {
        self.brokers.len()
    }

    pub(super) fn id(&self, at: usize) -> NodeId {
        self.brokers[at].id
    }

    pub(super) fn rack(&self, at: usize) -> usize {
        self.brokers[at].rack
    }

    pub(super) fn is_leaving(&self, at: usize) -> bool {
        self.cluster.brokers.get(at).is_some_and(|broker| broker.is_leaving)
    }

    /// May be given replicas and leaders.
    pub(super) fn is_open(&self, at: usize) -> bool {
        self.brokers[at].is_open
    }

    pub(super) fn open(&self) -> &[usize] {
        &self.open
    }

    pub(super) fn load(&self, at: usize, measure: Measure) -> i128 {
        self.brokers[at].loads[measure as usize]
    }

    pub(super) fn topic_count(&self) -> usize {
        self.topics.len()
    }

    pub(super) fn topic_partitions(&self, topic: usize) -> &[usize] {
        &self.topics[topic].partitions
    }

    /// The replicas and leaders of a topic on each broker that has had any.
    pub(super) fn topic_counts(&self, topic: usize) -> &[(usize, [i64; 2])] {
        &self.topics[topic].counts
    }

    /// For a broker's replicas and leaders of the topic.
    pub(super) fn topic_limits(&self, topic: usize) -> [Band; 2] {
        self.topics[topic].limits
    }

    /// The replicas and leaders of a topic on one broker.
    pub(super) fn of_topic(&self, topic: usize, at: usize) -> [i64; 2] {
        let counts = self.topic_counts(topic);
        counts.binary_search_by_key(&at, |(at, _)| *at).map_or([0; 2], |found| counts[found].1)
    }

    pub(super) fn partitions(&self) -> Range<usize> {
        0..self.partitions.len()
    }

    pub(super) fn partition(&self, index: usize) -> &'a Partition {
        &self.cluster.partitions[index]
    }

    pub(super) fn replicas(&self, index: usize) -> &[usize] {
        &self.partitions[index].replicas
    }

    pub(super) fn weight(&self, index: usize, measure: Measure) -> i128 {
        i128::from(self.partitions[index].weights[measure as usize])
    }

    pub(super) fn is_movable(&self, index: usize) -> bool {
        !self.partition(index).is_busy && !self.replicas(index).is_empty()
    }

    pub(super) fn is_changed(&self, index: usize) -> bool {
        self.partitions[index].reason.is_some()
    }

    /// How many partitions `to` shares with the brokers that keep this one. Brokers that share many take over much from each other.
    pub(super) fn overlap(&self, index: usize, from: Option<usize>, to: usize) -> i64 {
        self.replicas(index).iter().filter(|at| Some(**at) != from).map(|at| self.brokers[*at].shared[to]).sum()
    }

    /// How many replicas of the partition are in the rack of `at`, apart from that on `from`.
    pub(super) fn in_rack(&self, index: usize, from: Option<usize>, at: usize) -> usize {
        self.replicas(index).iter().filter(|other| Some(**other) != from && self.rack(**other) == self.rack(at)).count()
    }

    /// Whether the partition is spread over racks no less evenly with `to` in the place of `from`.
    pub(super) fn keeps_racks(&self, index: usize, from: usize, to: usize) -> bool {
        self.in_rack(index, Some(from), to) <= self.in_rack(index, Some(from), from)
    }

    /// The bytes that the plan copies for a replica on that broker.
    pub(super) fn copied_bytes(&self, index: usize, at: usize) -> i128 {
        let partition = self.partition(index);
        if partition.replicas.contains(&self.id(at)) { 0 } else { i128::from(partition.copied_bytes) }
    }

    /// `to` is open.
    pub(super) fn has_room(&self, index: usize, to: usize) -> bool {
        self.fits(index, to, self.cluster.brokers[to].room_bytes)
    }

    /// Whether balancing may put a replica on the open broker `to`. One that copies nothing still needs room to grow.
    pub(super) fn may_take(&self, index: usize, to: usize) -> bool {
        let spare_bytes = self.cluster.brokers[to].spare_bytes;
        !self.cluster.leads_only
            && spare_bytes > 0
            && !self.replicas(index).contains(&to)
            && self.fits(index, to, spare_bytes)
    }

    fn fits(&self, index: usize, to: usize, limit_bytes: u64) -> bool {
        let bytes = self.copied_bytes(index, to);
        bytes == 0 || self.brokers[to].arriving_bytes + bytes <= i128::from(limit_bytes)
    }

    pub(super) fn apply(&mut self, trade: Trade, reason: Reason) {
        self.hand_over(trade.gives, trade.from, trade.to, reason);
        if let Some((index, from)) = trade.takes.zip(trade.from) {
            self.hand_over(index, Some(trade.to), from, reason);
        }
    }

    fn hand_over(&mut self, index: usize, from: Option<usize>, to: usize, reason: Reason) {
        self.change_count += 1;
        let place_of = |at: usize| self.replicas(index).iter().position(|one| *one == at);
        let (source, target) = (from.and_then(place_of), place_of(to));
        if let Some(place) = target {
            [0, place].into_iter().for_each(|place| self.count_replica(index, place, -1));
            self.partitions[index].replicas.swap(0, place);
            [0, place].into_iter().for_each(|place| self.count_replica(index, place, 1));
            self.partitions[index].reason.get_or_insert(reason);
            return;
        }

        let origin = &self.partition(index).replicas;
        if self.replicas(index).iter().all(|at| origin.contains(&self.id(*at))) {
            self.partitions[index].reason = Some(reason);
        }
        self.count_pairs(index, -1);
        let place = source.unwrap_or(self.replicas(index).len());
        if source.is_some() {
            self.count_replica(index, place, -1);
            self.partitions[index].replicas[place] = to;
        } else {
            self.partitions[index].replicas.push(to);
        }
        self.count_replica(index, place, 1);
        self.count_pairs(index, 1);
    }

    /// Makes one of its followers the second replica.
    pub(super) fn make_successor(&mut self, index: usize, follower: usize) {
        let partition = &mut self.partitions[index];
        let Some(place) = partition.replicas.iter().position(|at| *at == follower).filter(|place| *place > 1) else {
            return;
        };
        partition.replicas[1..=place].rotate_right(1);
        partition.reason.get_or_insert(Reason::Leaders);
    }

    /// Adds a replica to the sums of its broker, or with a `sign` of -1 takes it out.
    fn count_replica(&mut self, index: usize, place: usize, sign: i64) {
        let (at, topic) = (self.replicas(index)[place], self.partition(index).topic);
        self.brokers[at].arriving_bytes += i128::from(sign) * self.copied_bytes(index, at);
        for measure in Measure::ALL {
            if place == 0 || !measure.is_of_leader() {
                self.brokers[at].loads[measure as usize] += i128::from(sign) * self.weight(index, measure);
            }
        }

        let counts = &mut self.topics[topic].counts;
        let found = counts.binary_search_by_key(&at, |(at, _)| *at).unwrap_or_else(|gap| {
            counts.insert(gap, (at, [0; 2]));
            gap
        });
        counts[found].1[0] += sign;
        counts[found].1[1] += if place == 0 { sign } else { 0 };
    }

    fn count_pairs(&mut self, index: usize, sign: i64) {
        let replicas = &self.partitions[index].replicas;
        for one in replicas {
            replicas.iter().for_each(|other| self.brokers[*one].shared[*other] += sign);
        }
    }

    pub(super) fn into_moves(self) -> Vec<Move> {
        let change = |partition: usize| {
            let reason = self.partitions[partition].reason?;
            let from = &self.partition(partition).replicas;
            let to: Vec<NodeId> = self.replicas(partition).iter().map(|at| self.id(*at)).collect();
            (to != *from).then(|| Move { partition, from: from.clone(), to, reason })
        };
        self.partitions().filter_map(change).collect()
    }
}

/// Larger sizes and rates count as this, which keeps the squares of their sums in range.
const WEIGHT_MAX: u64 = 1 << 42;
