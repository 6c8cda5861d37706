//! Which brokers hold a new partition.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use thalweg_model::NodeId;
use thalweg_model::collect::CollectTree;

use super::context::Seed;

/// A broker that can take replicas.
#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    pub id: NodeId,
    pub rack: Option<String>,
}

/// Replicas of `count` partitions, `factor` each, leaders and followers spread evenly and over racks.
///
/// Brokers form a ring in which racks alternate; partition `p` takes `factor` neighbours from a random start plus `p`,
/// so that each broker leads its share. If the racks have one size, the replicas of a partition lie in as many as there
/// are.
///
/// Returns an empty list for each partition if `factor` is not within `1..=candidates.len()`.
pub(crate) fn place(candidates: &[Candidate], count: usize, factor: usize, mut seed: Seed) -> Vec<Vec<NodeId>> {
    let ring = interleave(&racks(candidates));
    if factor == 0 || factor > ring.len() {
        return vec![Vec::new(); count];
    }
    let start = seed.below(ring.len());
    (0..count).map(|p| (0..factor).map(|i| ring[(start + p + i) % ring.len()]).collect()).collect()
}

/// As [`place`], with the same leaders, and with each leader's successors spread over the other brokers. A *successor* is the
/// second replica, which takes over when the leader fails.
///
/// A *round* is as many partitions as there are brokers. Each round takes its followers from another ring with the same pattern
/// of racks, so it has the balance and the racks of [`place`]. With `starts_plain`, the first round is that of [`place`].
pub(super) fn place_spread(
    candidates: &[Candidate],
    count: usize,
    factor: usize,
    mut seed: Seed,
    starts_plain: bool,
) -> Vec<Vec<NodeId>> {
    let mut placed = place(candidates, count, factor, seed);
    if factor < 2 || factor > candidates.len() {
        return placed;
    }
    // `place` has used the first number.
    seed.next_u64();
    let mut racks = racks(candidates);
    let mut successions = Successions::default();
    for (number, round) in placed.chunks_mut(candidates.len()).enumerate() {
        if number > 0 || !starts_plain {
            let ring_count = if number == 0 { 1 } else { RINGS_PER_ROUND };
            let options = (0..ring_count).map(|_| successions.round(round, &shuffled_ring(&mut racks, &mut seed)));
            let best =
                options.min_by_key(|option| option.iter().map(|one| successions.count(one[0], one[1])).sum::<usize>());
            round.swap_with_slice(&mut best.expect("there is at least one ring"));
        }
        round.iter().for_each(|replicas| *successions.0.entry((replicas[0], replicas[1])).or_default() += 1);
    }
    placed
}

/// Replaces followers until no replica could go to a rack that has two fewer of its partition. A ring leaves such replicas
/// where racks differ in size. A broker without a rack may stand anywhere, so it neither gives nor takes a replica.
///
/// A broker that is `away` is taken only if no live one is in as good a rack, and only while `live_min` replicas stay on live
/// brokers. Every broker in `placed` is in `live` or `away`.
pub(super) fn even_out_racks(
    placed: &mut [Vec<NodeId>],
    live: &[Candidate],
    away: &[Candidate],
    live_min: usize,
    mut seed: Seed,
) {
    let brokers: Vec<&Candidate> = live.iter().chain(away).collect();
    // Brokers go by their position, and a rack by that of its last broker.
    let numbers: BTreeMap<Option<&str>, usize> = brokers.iter().map(|one| one.rack.as_deref()).zip(0..).collect_tree();
    if numbers.len() < 2 {
        return;
    }
    let racks: Vec<usize> = brokers.iter().map(|one| numbers[&one.rack.as_deref()]).collect();
    let positions: BTreeMap<NodeId, usize> = brokers.iter().map(|one| one.id).zip(0..).collect_tree();
    let has_rack: Vec<bool> = brokers.iter().map(|one| one.rack.is_some()).collect();
    let is_away = |at: usize| at >= live.len();
    let mut loads = vec![0usize; brokers.len()];
    placed.iter().flatten().for_each(|id| loads[positions[id]] += 1);
    for replicas in placed {
        loop {
            let held: Vec<usize> = replicas.iter().map(|id| positions[id]).collect();
            let (mut in_rack, mut is_free) = (vec![0usize; brokers.len()], has_rack.clone());
            for at in &held {
                in_rack[racks[*at]] += 1;
                is_free[*at] = false;
            }
            let cost = |at: usize| (in_rack[racks[at]], is_away(at), loads[at]);
            let has_live_to_spare = held.iter().filter(|at| !is_away(**at)).count() > live_min;
            let mut followers: Vec<(usize, usize)> = held.iter().copied().enumerate().skip(1).collect();
            followers.retain(|(_, at)| has_rack[*at] && cost(*at).0 > 1);
            followers.sort_by_key(|(_, at)| Reverse(cost(*at)));
            let exchange = followers.into_iter().find_map(|(place, from)| {
                let keeps_enough = |to: usize| !is_away(to) || is_away(from) || has_live_to_spare;
                let better = (0..brokers.len())
                    .filter(|to| is_free[*to] && cost(*to).0 + 2 <= cost(from).0 && keeps_enough(*to));
                // Ties are broken at random, or topics of one partition would all take the same broker.
                let (_, _, to) = better.map(|to| (cost(to), seed.next_u64(), to)).min()?;
                Some((place, from, to))
            });
            let Some((place, from, to)) = exchange else { break };
            replicas[place] = brokers[to].id;
            loads[from] -= 1;
            loads[to] += 1;
        }
    }
}

/// The number of partitions by leader and successor.
#[derive(Default)]
struct Successions(BTreeMap<(NodeId, NodeId), usize>);

impl Successions {
    fn count(&self, leader: NodeId, successor: NodeId) -> usize {
        self.0.get(&(leader, successor)).copied().unwrap_or(0)
    }

    /// `partitions` with the followers that come after their leaders in `ring`, the rarest successor first.
    fn round(&self, partitions: &[Vec<NodeId>], ring: &[NodeId]) -> Vec<Vec<NodeId>> {
        let positions: BTreeMap<NodeId, usize> = ring.iter().copied().zip(0..).collect_tree();
        let with_followers = |before: &Vec<NodeId>| {
            let (leader, start) = (before[0], positions[&before[0]]);
            let mut replicas: Vec<NodeId> = (0..before.len()).map(|i| ring[(start + i) % ring.len()]).collect();
            let rarest = (1..replicas.len()).min_by_key(|i| self.count(leader, replicas[*i])).unwrap_or(1);
            replicas[1..=rarest].rotate_right(1);
            replicas
        };
        partitions.iter().map(with_followers).collect()
    }
}

/// Exchanges only brokers of one rack and racks of one size, which keeps the pattern of racks.
fn shuffled_ring(racks: &mut [Vec<NodeId>], seed: &mut Seed) -> Vec<NodeId> {
    for last in 0..racks.len() {
        let peers: Vec<usize> = (0..=last).filter(|other| racks[*other].len() == racks[last].len()).collect();
        racks.swap(last, peers[seed.below(peers.len())]);
    }
    for ids in racks.iter_mut() {
        (1..ids.len()).for_each(|last| ids.swap(last, seed.below(last + 1)));
    }
    let mut ring = interleave(racks);
    if seed.below(2) == 0 {
        ring.reverse();
    }
    ring
}

/// Brokers in an order in which each takes its turn rack by rack.
fn interleave(racks: &[Vec<NodeId>]) -> Vec<NodeId> {
    let longest = racks.iter().map(Vec::len).max().unwrap_or(0);
    (0..longest).flat_map(|turn| racks.iter().filter_map(move |ids| ids.get(turn).copied())).collect()
}

/// The brokers of each rack, sorted.
fn racks(candidates: &[Candidate]) -> Vec<Vec<NodeId>> {
    let mut racks: BTreeMap<Option<&str>, Vec<NodeId>> = BTreeMap::new();
    for candidate in candidates {
        racks.entry(candidate.rack.as_deref()).or_default().push(candidate.id);
    }
    for ids in racks.values_mut() {
        ids.sort_unstable();
    }
    racks.into_values().collect()
}

/// A round takes the best of this many rings.
const RINGS_PER_ROUND: usize = 4;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn candidates(racks: &[(i32, Option<&str>)]) -> Vec<Candidate> {
        racks.iter().map(|(id, rack)| Candidate { id: NodeId(*id), rack: rack.map(str::to_owned) }).collect()
    }

    #[test]
    fn leaders_are_spread_evenly_and_replicas_differ() {
        let brokers = candidates(&[(1, None), (2, None), (3, None)]);
        let placed = place(&brokers, 6, 2, Seed::new(3, 4));
        for id in 1..=3 {
            assert_eq!(placed.iter().filter(|replicas| replicas[0] == NodeId(id)).count(), 2);
        }
        assert!(placed.iter().all(|replicas| replicas[0] != replicas[1]));
    }

    #[test]
    fn replicas_lie_in_different_racks() {
        let brokers = candidates(&[(1, Some("a")), (2, Some("a")), (3, Some("b")), (4, Some("b"))]);
        for replicas in place(&brokers, 8, 2, Seed::new(1, 1)) {
            let racks: BTreeSet<bool> = replicas.iter().map(|id| id.0 <= 2).collect();
            assert_eq!(racks.len(), 2, "{replicas:?}");
        }
    }

    /// Brokers from 0 on, in racks of these sizes.
    fn in_racks(sizes: &[usize]) -> Vec<Candidate> {
        let racks = sizes.iter().enumerate().flat_map(|(rack, size)| std::iter::repeat_n(rack, *size));
        (0..).zip(racks).map(|(id, rack)| Candidate { id: NodeId(id), rack: Some(rack.to_string()) }).collect()
    }

    fn tally<T: Ord>(items: impl IntoIterator<Item = T>) -> BTreeMap<T, usize> {
        let mut counts = BTreeMap::new();
        items.into_iter().for_each(|item| *counts.entry(item).or_default() += 1);
        counts
    }

    /// The largest part of one broker's partitions that has the same successor, in percent.
    fn largest_share(placed: &[Vec<NodeId>]) -> usize {
        let led = tally(placed.iter().map(|replicas| replicas[0]));
        let pairs = tally(placed.iter().map(|replicas| (replicas[0], replicas[1])));
        pairs.iter().map(|((leader, _), count)| 100 * count / led[leader]).max().unwrap()
    }

    #[test]
    fn spreading_keeps_the_leaders_the_balance_and_the_racks_of_the_ring() {
        for number in 0..500 {
            let mut seed = Seed::new(number, 1);
            let sizes: Vec<usize> = (0..=seed.below(4)).map(|_| 1 + seed.below(4)).collect();
            let brokers = in_racks(&sizes);
            let (count, factor) = (1 + seed.below(50), 1 + seed.below(brokers.len()));
            let plain = place(&brokers, count, factor, seed);
            let spread = place_spread(&brokers, count, factor, seed, false);
            for (before, after) in plain.iter().zip(&spread) {
                assert_eq!((after[0], BTreeSet::from_iter(after).len()), (before[0], factor), "seed {number}");
            }
            let rack_count =
                |ids: &Vec<NodeId>| BTreeSet::from_iter(ids.iter().map(|id| &brokers[id.0 as usize].rack)).len();
            for (before, after) in plain.chunks_exact(brokers.len()).zip(spread.chunks_exact(brokers.len())) {
                assert_eq!(tally(after.iter().flatten()), tally(before.iter().flatten()), "seed {number}");
                assert_eq!(tally(after.iter().map(rack_count)), tally(before.iter().map(rack_count)), "seed {number}");
            }
            if sizes.iter().all(|size| *size == sizes[0]) {
                assert!(spread.iter().all(|ids| rack_count(ids) == factor.min(sizes.len())), "seed {number}");
            }
            let first_round = ..count.min(brokers.len());
            assert_eq!(place_spread(&brokers, count, factor, seed, true)[first_round], plain[first_round]);
        }
    }

    #[test]
    fn successors_are_spread_in_one_wide_topic_and_over_many_topics_of_one_partition() {
        // With the share that an even spread over the other racks would give.
        for (sizes, even_share) in
            [(&[3][..], 50), (&[6], 20), (&[2, 2, 2], 25), (&[3, 3], 33), (&[1; 5], 25), (&[3, 3, 2], 33)]
        {
            let brokers = in_racks(sizes);
            for (factor, number) in [2, 3].into_iter().flat_map(|factor| (0..3).map(move |number| (factor, number))) {
                let seed = Seed::new(number, 2);
                let wide = place_spread(&brokers, 60 * brokers.len(), factor, seed, true);
                assert!(largest_share(&wide) <= even_share + 12, "{sizes:?} {factor}: {}", largest_share(&wide));
                let topic = |position| place_spread(&brokers, 1, factor, seed.of_command(position), false);
                let narrow: Vec<Vec<NodeId>> = (0..300 * brokers.len()).flat_map(topic).collect();
                assert!(largest_share(&narrow) <= even_share + 12, "{sizes:?} {factor}: {}", largest_share(&narrow));
            }
        }
    }

    #[test]
    fn racks_of_any_sizes_hold_even_shares_of_each_partition() {
        for number in 0..500 {
            let mut seed = Seed::new(number, 1);
            let sizes: Vec<usize> = (0..=seed.below(4)).map(|_| 1 + seed.below(4)).collect();
            let brokers = in_racks(&sizes);
            let factor = 1 + seed.below(brokers.len());
            let ring = place_spread(&brokers, 20, factor, seed, false);
            let mut placed = ring.clone();
            even_out_racks(&mut placed, &brokers, &[], 1, seed);
            for (before, after) in ring.iter().zip(&placed) {
                assert_eq!((after[0], BTreeSet::from_iter(after).len()), (before[0], factor), "seed {number}");
                let shares = tally(after.iter().map(|id| &brokers[id.0 as usize].rack));
                let most = *shares.values().max().unwrap();
                let mut free = brokers.iter().filter(|one| !after.contains(&one.id));
                assert!(free.all(|one| shares.get(&&one.rack).unwrap_or(&0) + 2 > most), "{sizes:?}: {after:?}");
            }
            assert!(placed == ring || sizes.iter().any(|size| *size != sizes[0]), "seed {number}");
        }
    }

    #[test]
    fn the_brokers_of_a_rack_share_its_replicas() {
        let (brokers, seed) = (in_racks(&[4, 2, 1]), Seed::new(1, 1));
        let mut placed = place_spread(&brokers, 280, 3, seed, false);
        even_out_racks(&mut placed, &brokers, &[], 1, seed);
        let loads = tally(placed.iter().flatten());
        let mut shares = loads.values().zip([70, 70, 70, 70, 140, 140, 280]);
        assert!(shares.all(|(load, even)| load.abs_diff(even) * 10 <= even), "{loads:?}");
    }

    #[test]
    fn neither_the_first_nor_the_last_broker_to_name_a_rack_gets_every_partition() {
        for (one, rest) in [(Some("a"), None), (None, Some("a"))] {
            let (brokers, seed) = (candidates(&[(1, one), (2, rest), (3, rest), (4, rest)]), Seed::new(1, 1));
            let mut placed = place(&brokers, 40, 2, seed);
            even_out_racks(&mut placed, &brokers, &[], 1, seed);
            assert_eq!(tally(placed.concat())[&NodeId(1)], 20);
        }
    }

    #[test]
    fn more_replicas_than_brokers_place_nothing() {
        assert_eq!(place(&candidates(&[(1, None)]), 1, 2, Seed::new(0, 0)), [Vec::new()]);
        assert_eq!(place(&[], 1, 1, Seed::new(0, 0)), [Vec::new()]);
    }
}
