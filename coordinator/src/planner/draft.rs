//! A cluster on the way to its plan: where replicas lie now, and what each broker would hold.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::NodeId;

use super::plan::Reason;
use super::{PartitionPicture, Picture};

/// Brokers and racks are numbered here; `at` is a broker's number.
pub(super) struct Draft<'a> {
    picture: &'a Picture,
    racks: Vec<usize>,
    /// By partition: its replicas in order. A broker that the picture does not know is kept and never chosen.
    replicas: Vec<Vec<usize>>,
    /// By broker: the partitions that have a replica there which is not preferred as leader.
    followed: Vec<BTreeSet<usize>>,
    /// And those whose is.
    led: Vec<BTreeSet<usize>>,
    /// Open brokers by what they hold.
    by_count: BTreeSet<(usize, usize)>,
    /// By pair of brokers: the number of partitions that both hold.
    shared: Vec<Vec<usize>>,
    ids: Vec<NodeId>,
    /// Why a partition changes: the first reason.
    reasons: BTreeMap<usize, Reason>,
}

impl<'a> Draft<'a> {
    pub fn new(picture: &'a Picture) -> Draft<'a> {
        let mut ids: Vec<NodeId> = picture.brokers.iter().map(|broker| broker.id).collect();
        let mut numbers: BTreeMap<NodeId, usize> = ids.iter().copied().zip(0..).collect();
        for id in picture.partitions.iter().flat_map(|partition| &partition.replicas) {
            numbers.entry(*id).or_insert_with(|| {
                ids.push(*id);
                ids.len() - 1
            });
        }
        let mut names: BTreeMap<&str, usize> = BTreeMap::new();
        let mut next = 0;
        let racks = (0..ids.len()).map(|at| {
            let rack = picture.brokers.get(at).and_then(|broker| broker.rack.as_deref());
            let fresh = next;
            // Brokers without a rack share one, as those of one rack do.
            let rack = *names.entry(rack.unwrap_or_default()).or_insert(fresh);
            next += usize::from(rack == fresh);
            rack
        });
        let racks = racks.collect();
        let replicas: Vec<Vec<usize>> = picture
            .partitions
            .iter()
            .map(|partition| partition.replicas.iter().map(|id| numbers[id]).collect())
            .collect();
        let mut followed = vec![BTreeSet::new(); ids.len()];
        let mut led = vec![BTreeSet::new(); ids.len()];
        for (index, replicas) in replicas.iter().enumerate() {
            for (place, at) in replicas.iter().enumerate() {
                let held = if place == 0 { &mut led[*at] } else { &mut followed[*at] };
                held.insert(index);
            }
        }
        let open =
            (0..picture.brokers.len()).filter(|at| picture.brokers[*at].is_open && !picture.brokers[*at].is_leaving);
        let by_count = open.map(|at| (followed[at].len() + led[at].len(), at)).collect();
        let shared = vec![vec![0; ids.len()]; ids.len()];
        let mut draft =
            Draft { picture, racks, replicas, followed, led, by_count, shared, ids, reasons: BTreeMap::new() };
        (0..picture.partitions.len()).for_each(|index| draft.count_pairs(index, |count| *count += 1));
        draft
    }

    pub fn broker_count(&self) -> usize {
        self.ids.len()
    }

    pub fn is_changed(&self, index: usize) -> bool {
        self.reasons.contains_key(&index)
    }

    /// How many partitions `to` shares with the brokers that keep this one. Brokers that share many take over much from each other.
    pub fn overlap(&self, index: usize, from: Option<usize>, to: usize) -> usize {
        self.replicas[index].iter().filter(|at| Some(**at) != from).map(|at| self.shared[*at][to]).sum()
    }

    pub fn id(&self, at: usize) -> NodeId {
        self.ids[at]
    }

    /// How many replicas of the partition are in the rack of `at`, apart from that on `from`.
    pub fn in_rack(&self, index: usize, from: Option<usize>, at: usize) -> usize {
        self.replicas[index]
            .iter()
            .filter(|other| Some(**other) != from && self.racks[**other] == self.racks[at])
            .count()
    }

    pub fn partition(&self, index: usize) -> &'a PartitionPicture {
        &self.picture.partitions[index]
    }

    pub fn replicas(&self, index: usize) -> &[usize] {
        &self.replicas[index]
    }

    /// All partitions that have a replica there, those that it is not preferred to lead first.
    pub fn held(&self, at: usize) -> impl Iterator<Item = usize> + '_ {
        self.followed[at].iter().chain(&self.led[at]).copied()
    }

    pub fn held_count(&self, at: usize) -> usize {
        self.followed[at].len() + self.led[at].len()
    }

    /// The partitions that it is preferred to lead.
    pub fn led(&self, at: usize) -> &BTreeSet<usize> {
        &self.led[at]
    }

    pub fn leads(&self, at: usize) -> usize {
        self.led[at].len()
    }

    pub fn is_leaving(&self, at: usize) -> bool {
        self.picture.brokers.get(at).is_some_and(|broker| broker.is_leaving)
    }

    /// May be given replicas.
    pub fn is_open(&self, at: usize) -> bool {
        self.picture.brokers.get(at).is_some_and(|broker| broker.is_open && !broker.is_leaving)
    }

    /// Open brokers, those with the fewest replicas first.
    pub fn open(&self) -> impl DoubleEndedIterator<Item = (usize, usize)> + '_ {
        self.by_count.iter().copied()
    }

    /// The broker that a replica should go to, instead of `from` if given: in the rack with the fewest of the others,
    /// then the one that holds the fewest, then the one with the least [`Draft::overlap`].
    pub fn best_for(&self, index: usize, from: Option<usize>) -> Option<usize> {
        let free = || self.open().filter(|(_, at)| !self.replicas[index].contains(at));
        let least = free().map(|(count, at)| (self.in_rack(index, from, at), count)).min()?;
        let best = free().filter(|(count, at)| *count == least.1 && self.in_rack(index, from, *at) == least.0);
        best.map(|(_, at)| at).min_by_key(|at| self.overlap(index, from, *at))
    }

    /// Whether the partition may have its replica on `to` instead of `from`, and is then spread over racks no less evenly.
    pub fn may_shift(&self, index: usize, from: usize, to: usize) -> bool {
        let replicas = &self.replicas[index];
        if self.partition(index).is_busy || !self.is_open(to) || replicas.contains(&to) {
            return false;
        }
        self.in_rack(index, Some(from), to) <= self.in_rack(index, Some(from), from)
    }

    /// Moves a replica; the newcomer takes its place in the order.
    pub fn shift(&mut self, index: usize, from: usize, to: usize, reason: Reason) {
        let place = self.replicas[index].iter().position(|at| *at == from);
        let Some(place) = place else { return };
        self.count_pairs(index, |count| *count -= 1);
        self.replicas[index][place] = to;
        self.count_pairs(index, |count| *count += 1);
        self.recount(from, |followed, led| followed.remove(&index) || led.remove(&index));
        self.recount(to, |followed, led| if place == 0 { led.insert(index) } else { followed.insert(index) });
        self.reasons.entry(index).or_insert(reason);
    }

    /// Adds a replica at the end of the order.
    pub fn grow(&mut self, index: usize, to: usize) {
        self.count_pairs(index, |count| *count -= 1);
        self.replicas[index].push(to);
        self.count_pairs(index, |count| *count += 1);
        let is_first = self.replicas[index].len() == 1;
        self.recount(to, |followed, led| if is_first { led.insert(index) } else { followed.insert(index) });
        self.reasons.entry(index).or_insert(Reason::Factor);
    }

    /// Makes another of its replicas the preferred leader.
    pub fn prefer(&mut self, index: usize, leader: usize) {
        let place = self.replicas[index].iter().position(|at| *at == leader);
        let Some(place) = place.filter(|place| *place > 0) else { return };
        let before = self.replicas[index][0];
        self.led[before].remove(&index);
        self.followed[before].insert(index);
        self.followed[leader].remove(&index);
        self.led[leader].insert(index);
        self.replicas[index].swap(0, place);
        self.reasons.entry(index).or_insert(Reason::Leaders);
    }

    /// Makes one of its followers the second replica.
    pub fn make_successor(&mut self, index: usize, follower: usize) {
        let place = self.replicas[index].iter().position(|at| *at == follower);
        let Some(place) = place.filter(|place| *place > 1) else { return };
        self.replicas[index][1..=place].rotate_right(1);
        self.reasons.entry(index).or_insert(Reason::Leaders);
    }

    fn count_pairs(&mut self, index: usize, change: impl Fn(&mut usize)) {
        for one in &self.replicas[index] {
            self.replicas[index].iter().for_each(|other| change(&mut self.shared[*one][*other]));
        }
    }

    fn recount(&mut self, at: usize, change: impl FnOnce(&mut BTreeSet<usize>, &mut BTreeSet<usize>) -> bool) {
        let was_there = self.by_count.remove(&(self.held_count(at), at));
        change(&mut self.followed[at], &mut self.led[at]);
        if was_there {
            self.by_count.insert((self.held_count(at), at));
        }
    }

    pub fn into_changes(self) -> impl Iterator<Item = (usize, Vec<NodeId>, Reason)> + 'a {
        let Draft { picture, replicas, ids, mut reasons, .. } = self;
        replicas.into_iter().enumerate().filter_map(move |(index, replicas)| {
            let reason = reasons.remove(&index)?;
            let to: Vec<NodeId> = replicas.into_iter().map(|at| ids[at]).collect();
            (to != picture.partitions[index].replicas).then_some((index, to, reason))
        })
    }
}
