//! Chooses the leader's next change of the voters. It does no I/O.
//!
//! Each change is one joint consensus, which needs a majority of both sets. It skips even numbers of voters, because they survive no
//! more failures than the next lower odd number. Two voters survive none.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use thalweg_model::mutant;

/// The rack of each coordinator that answers and has one.
pub type Racks = BTreeMap<u64, String>;

/// The leader's view of the coordinators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Situation {
    /// `coordinators` of the cluster's configuration; `None` means three, or more if an operator has added them.
    pub wanted: Option<usize>,
    /// The leader, one of the voters.
    pub leader: u64,
    /// Sorted by id.
    pub voters: Vec<Voter>,
    /// The coordinators that answer and have no vote; sorted.
    pub spares: Vec<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Voter {
    pub id: u64,
    /// The time since its last response, or since this node became the leader.
    pub silent_ms: u64,
}

/// One atomic change of the voters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change {
    /// Spare ones that become voters; sorted.
    pub add: Vec<u64>,
    /// The voters that lose their vote; sorted. They keep their ids and their data, and are spares once they answer.
    pub drop: Vec<u64>,
}

impl std::fmt::Display for Change {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let added = self.add.iter().map(|id| format!("+{id}"));
        f.write_str(&Vec::from_iter(added.chain(self.drop.iter().map(|id| format!("-{id}")))).join(","))
    }
}

impl Situation {
    /// The next change. A voter that is silent for `gone_after_ms` is replaced.
    ///
    /// Also `None` unless a majority of the present voters answers, and a majority of the next ones.
    pub fn next(&self, gone_after_ms: u64) -> Option<Change> {
        self.next_in_racks(gone_after_ms, &Racks::new())
    }

    /// As [`Situation::next`], and spreads the votes evenly over the racks.
    pub fn next_in_racks(&self, gone_after_ms: u64, racks: &Racks) -> Option<Change> {
        let no_racks = Racks::new();
        let racks = if mutant!("voters-by-rack") { &no_racks } else { racks };
        let change = self.wish(gone_after_ms, racks).or_else(|| self.exchange(racks))?;

        let dropped_answering = self.voters.iter().filter(|voter| change.drop.contains(&voter.id) && self.hears(voter));
        let (count, answering) = (self.voters.len(), self.answering());
        let answering_then = answering + change.add.len() - dropped_answering.count();
        let stands = answering > count / 2 && answering_then > (count + change.add.len() - change.drop.len()) / 2;
        stands.then_some(change)
    }

    fn wish(&self, gone_after_ms: u64, racks: &Racks) -> Option<Change> {
        let (count, target) = (self.voters.len(), self.target());
        let gone = self.voters.iter().filter(|voter| voter.silent_ms >= gone_after_ms && voter.id != self.leader);
        let gone: Vec<u64> = gone.map(|voter| voter.id).collect();
        let kept = count - gone.len();
        let within_reach = odd_below(target.min(kept + self.spares.len()));
        if kept < within_reach {
            let staying = self.voter_ids().into_iter().filter(|id| !gone.contains(id)).collect();
            let mut add: Vec<u64> =
                ranked_spares(racks, staying, self.spares.clone()).take(within_reach - kept).collect();
            add.sort_unstable();
            return Some(Change { add, drop: gone });
        }

        if self.wanted.is_some_and(|wanted| count > wanted) {
            return Some(Change { add: Vec::new(), drop: self.surplus(count - target, racks) });
        }

        // Among an even number of voters, a silent one only raises the majority. Among an odd number it keeps its vote.
        let useless = gone.first().filter(|_| count.is_multiple_of(2))?;
        Some(Change { add: Vec::new(), drop: vec![*useless] })
    }

    /// Moves one vote to a rack that has at least two fewer.
    fn exchange(&self, racks: &Racks) -> Option<Change> {
        let (from, voters) = (self.crowded_voter(racks)?, self.voter_ids());
        let votes = |id: &u64| count_in_rack(racks, &voters, *id);
        let to = self.spares.iter().copied().filter(|id| racks.contains_key(id)).min_by_key(votes)?;
        (votes(&to) + 2 <= votes(&from)).then(|| Change { add: vec![to], drop: vec![from] })
    }

    /// Takes one vote from a rack that has exactly half of them, if the rest then outlasts any rack. An even number of voters
    /// survives no more failures than one less.
    pub(crate) fn break_tie(&self, racks: &Racks) -> Option<Change> {
        let (from, mut voters) = (self.crowded_voter(racks)?, self.voter_ids());
        let has_half = count_in_rack(racks, &voters, from) * 2 == voters.len();
        voters.retain(|id| *id != from);
        let is_minor = |id: &u64| racks.contains_key(id) && count_in_rack(racks, &voters, *id) * 2 < voters.len();
        (has_half && voters.iter().all(is_minor)).then(|| Change { add: Vec::new(), drop: vec![from] })
    }

    /// A follower in the rack with the most votes, if that has several. `None` while a voter is silent: its rack is not known,
    /// so a restart would move votes.
    pub(crate) fn crowded_voter(&self, racks: &Racks) -> Option<u64> {
        let voters = self.voter_ids();
        let followers = voters.iter().copied().filter(|id| *id != self.leader && racks.contains_key(id));
        let (votes, id) = followers.map(|id| (count_in_rack(racks, &voters, id), id)).max()?;
        (votes > 1 && self.voters.iter().all(|voter| voter.id == self.leader || voter.silent_ms == 0)).then_some(id)
    }

    fn voter_ids(&self) -> Vec<u64> {
        self.voters.iter().map(|voter| voter.id).collect()
    }

    /// Whether spares would fill a vacancy.
    pub fn needs_spares(&self, gone_after_ms: u64) -> bool {
        let everybody = Situation { spares: (1..=MORE_THAN_ENOUGH).map(|id| u64::MAX - id).collect(), ..self.clone() };
        everybody.next(gone_after_ms).is_some_and(|change| !change.add.is_empty())
    }

    fn target(&self) -> usize {
        match self.wanted {
            Some(wanted) => odd_below(wanted),
            None => odd_below(self.voters.len()).max(UNLESS_SAID),
        }
    }

    fn answering(&self) -> usize {
        self.voters.iter().filter(|voter| self.hears(voter)).count()
    }

    fn hears(&self, voter: &Voter) -> bool {
        voter.id == self.leader || voter.answers()
    }

    /// Silent ones first, then those in the rack with the most votes, then the youngest; never the leader.
    fn surplus(&self, count: usize, racks: &Racks) -> Vec<u64> {
        let mut kept = self.voter_ids();
        for _ in 0..count {
            let others = self.voters.iter().filter(|voter| voter.id != self.leader && kept.contains(&voter.id));
            let next = others
                .min_by_key(|voter| (voter.answers(), Reverse((count_in_rack(racks, &kept, voter.id), voter.id))));
            let next = next.map(|voter| voter.id);
            kept.retain(|id| Some(*id) != next);
        }
        self.voter_ids().into_iter().filter(|id| !kept.contains(id)).collect()
    }
}

impl Voter {
    fn answers(&self) -> bool {
        self.silent_ms < SILENT_MS
    }
}

/// `spares` in the order in which they should join `voters`: each is from the rack that has the fewest votes by then.
pub(crate) fn ranked_spares(racks: &Racks, mut voters: Vec<u64>, spares: Vec<u64>) -> impl Iterator<Item = u64> {
    std::iter::from_fn(move || {
        let left = spares.iter().copied().filter(|id| !voters.contains(id));
        let best = left.min_by_key(|id| (count_in_rack(racks, &voters, *id), !racks.contains_key(id)))?;
        voters.push(best);
        Some(best)
    })
}

/// How many of `voters` are in the rack of `id`. Coordinators without a rack share one.
fn count_in_rack(racks: &Racks, voters: &[u64], id: u64) -> usize {
    voters.iter().filter(|voter| racks.get(*voter) == racks.get(&id)).count()
}

/// The largest odd number up to the argument, and at least 1.
fn odd_below(number: usize) -> usize {
    if number.is_multiple_of(2) { number.saturating_sub(1).max(1) } else { number }
}

/// Several heartbeat intervals.
const SILENT_MS: u64 = 2_000;
const UNLESS_SAID: usize = 3;
/// Enough spares for the largest allowed number of voters.
const MORE_THAN_ENOUGH: u64 = 8;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    const GONE: u64 = 600_000;

    fn situation(wanted: Option<usize>, voters: &[(u64, u64)], spares: &[u64]) -> Situation {
        let voters = voters.iter().map(|(id, silent_ms)| Voter { id: *id, silent_ms: *silent_ms }).collect();
        Situation { wanted, leader: 1, voters, spares: spares.to_vec() }
    }

    fn next(wanted: Option<usize>, voters: &[(u64, u64)], spares: &[u64]) -> Option<Change> {
        situation(wanted, voters, spares).next(GONE)
    }

    fn change(add: &[u64], drop: &[u64]) -> Option<Change> {
        Some(Change { add: add.to_vec(), drop: drop.to_vec() })
    }

    #[test]
    fn a_first_node_grows_to_three_once_there_are_two_more() {
        for wanted in [None, Some(3)] {
            assert_eq!(next(wanted, &[(1, 0)], &[2]), None, "two are no better than one");
            assert_eq!(next(wanted, &[(1, 0)], &[2, 3]), change(&[2, 3], &[]), "never through two");
            assert_eq!(next(wanted, &[(1, 0), (2, 0)], &[3]), change(&[3], &[]), "two that were put there by hand");
            assert_eq!(next(wanted, &[(1, 0), (2, 0), (3, 0)], &[4, 5]), None);
        }
        assert_eq!(next(Some(1), &[(1, 0)], &[2, 3]), None);
        assert_eq!(next(Some(5), &[(1, 0), (2, 0), (3, 0)], &[4]), None);
        assert_eq!(next(Some(5), &[(1, 0), (2, 0), (3, 0)], &[4, 5]), change(&[4, 5], &[]));
    }

    #[test]
    fn one_that_is_gone_for_good_is_replaced_in_one_change() {
        for wanted in [None, Some(3)] {
            assert_eq!(next(wanted, &[(1, 0), (2, GONE - 1), (3, 0)], &[4]), None, "not for good yet");
            assert_eq!(next(wanted, &[(1, 0), (2, GONE), (3, 0)], &[4]), change(&[4], &[2]));
            assert_eq!(next(wanted, &[(1, 0), (2, GONE), (3, 0), (4, 0)], &[]), change(&[], &[2]), "an even number");
            assert_eq!(
                next(wanted, &[(1, 0), (2, GONE), (3, 0)], &[]),
                None,
                "it may come back, and nobody else is there"
            );
        }
    }

    #[test]
    fn manually_added_voters_stay_until_a_number_is_configured() {
        let five = [(1, 0), (2, 0), (3, 0), (4, 0), (5, 0)];
        assert_eq!(next(None, &five, &[6, 7]), None);
        assert_eq!(next(None, &five[..4], &[]), None);
        assert_eq!(next(Some(3), &five, &[]), change(&[], &[4, 5]));
        assert_eq!(next(Some(3), &five[..4], &[5]), change(&[], &[4]));
        assert_eq!(next(Some(1), &five[..2], &[]), change(&[], &[2]));
        assert_eq!(next(Some(3), &[(1, 0), (2, 0), (3, 5_000), (4, 0), (5, 0)], &[]), change(&[], &[3, 5]));
    }

    #[test]
    fn nothing_is_changed_that_a_majority_could_not_carry() {
        let two_silent = [(1, 0), (2, 5_000), (3, 5_000)];
        assert_eq!(next(Some(5), &two_silent, &[4, 5]), None);
        let lame = [(1, 0), (2, 0), (3, GONE), (4, GONE)];
        assert_eq!(next(Some(3), &lame, &[5]), None, "two of four agree on nothing");
    }

    /// One letter for each coordinator from 1 on; `-` has no rack.
    fn racks(letters: &str) -> Racks {
        (1..).zip(letters.chars()).filter(|(_, rack)| *rack != '-').map(|(id, rack)| (id, rack.to_string())).collect()
    }

    #[test]
    fn growth_replacement_and_shrinking_choose_by_rack() {
        let next = |now: Situation| now.next_in_racks(GONE, &racks("aabbcc"));
        assert_eq!(next(situation(None, &[(1, 0)], &[2, 3, 4, 5, 6])), change(&[3, 5], &[]));
        assert_eq!(next(situation(None, &[(1, 0), (3, 0), (5, GONE)], &[2, 4, 6])), change(&[6], &[5]));
        assert_eq!(next(situation(Some(3), &[(1, 0), (2, 0), (3, 0), (4, 0), (5, 0)], &[])), change(&[], &[2, 4]));
    }

    #[test]
    fn a_fourth_vote_that_makes_the_quorum_need_one_rack_is_taken_for_good() {
        let four = |silent_ms: u64| situation(None, &[(1, 0), (2, 0), (3, 0), (4, silent_ms)], &[]);
        assert_eq!(four(0).break_tie(&racks("aabc")), change(&[], &[2]));
        assert_eq!(four(1).break_tie(&racks("aabc")), None);
        for letters in ["abcd", "aabb", "aaab", "aab-", "----"] {
            assert_eq!(four(0).break_tie(&racks(letters)), None, "{letters}");
        }
        for wanted in [None, Some(5)] {
            assert_eq!(situation(wanted, &[(1, 0), (3, 0), (4, 0)], &[2]).next_in_racks(GONE, &racks("aabc")), None);
        }
    }

    #[test]
    fn a_vote_moves_only_between_known_racks_and_while_every_voter_answers() {
        let next = |letters: &str, silent_ms: u64| {
            situation(None, &[(1, 0), (2, 0), (3, silent_ms)], &[4, 5]).next_in_racks(GONE, &racks(letters))
        };
        assert_eq!(next("aabbc", 0), change(&[5], &[2]));
        assert_eq!(next("aa-bc", 1), None);
        for letters in ["abcde", "aabbb", "aab--", "---bc"] {
            assert_eq!(next(letters, 0), None, "{letters}");
        }
    }

    /// Goal: the votes come to rest where any one rack may fail. Method: every way to put six nodes into three racks.
    #[test]
    fn three_votes_end_in_as_many_racks_as_there_are() {
        for (layout, leader) in (0..729u64).flat_map(|layout| (1..=3).map(move |leader| (layout, leader))) {
            let racks: Racks =
                (0..6u32).map(|at| (u64::from(at) + 1, (layout / 3u64.pow(at) % 3).to_string())).collect();
            let mut now = Situation { leader, ..situation(None, &[(1, 0), (2, 0), (3, 0)], &[4, 5, 6]) };
            for _ in 0..2 {
                let Some(Change { add, drop }) = now.next_in_racks(GONE, &racks) else { break };
                assert!(add.len() == 1 && drop.len() == 1 && drop[0] != leader, "{racks:?}");
                now.voters.iter_mut().find(|voter| voter.id == drop[0]).unwrap().id = add[0];
                *now.spares.iter_mut().find(|id| **id == add[0]).unwrap() = drop[0];
            }
            assert_eq!(now.next_in_racks(GONE, &racks), None, "{racks:?}");
            let used = BTreeSet::from_iter(now.voters.iter().map(|voter| &racks[&voter.id]));
            assert_eq!(used, BTreeSet::from_iter(racks.values()));
        }
    }

    /// Goal: from any start, and whichever nodes come and go, a cluster reaches the wanted voters and never has less
    /// than a majority. Method: random voters and spares; the planner's changes are made until it has none.
    fn settle(mut now: Situation) -> Result<Situation, TestCaseError> {
        for _ in 0..40 {
            let Some(change) = now.next(GONE) else { return Ok(now) };
            prop_assert!(change.add.iter().all(|id| now.spares.contains(id)), "{change:?} of {now:?}");
            let is_voter = |id: &u64| *id != now.leader && now.voters.iter().any(|voter| voter.id == *id);
            prop_assert!(change.drop.iter().all(is_voter), "{change:?} of {now:?}");
            let was_odd = !now.voters.len().is_multiple_of(2);
            now.spares.retain(|id| !change.add.contains(id));
            now.voters.extend(change.add.iter().map(|id| Voter { id: *id, silent_ms: 0 }));
            now.voters.retain(|voter| !change.drop.contains(&voter.id));
            now.voters.sort_by_key(|voter| voter.id);
            prop_assert!(!was_odd || !now.voters.len().is_multiple_of(2), "{change:?} gave an even number: {now:?}");
            prop_assert!(now.answering() > now.voters.len() / 2, "{change:?} gave {now:?}");
        }
        Err(TestCaseError::fail(format!("it never ends: {now:?}")))
    }

    proptest! {
        #[test]
        fn every_history_ends_and_stands_on_a_majority_at_each_step(
            wanted in prop::sample::select(vec![None, Some(1), Some(3), Some(5)]),
            silences in prop::collection::vec(prop::sample::select(vec![0, 0, 0, 5_000, GONE]), 0..7),
            spares in prop::collection::btree_set(20..30u64, 0..6),
        ) {
            let mut voters = vec![(1, 0)];
            voters.extend((2..).zip(silences));
            let spares: Vec<u64> = spares.into_iter().collect::<BTreeSet<_>>().into_iter().collect();
            let start = situation(wanted, &voters, &spares);
            prop_assume!(start.answering() > start.voters.len() / 2);
            let all_answer = start.voters.iter().all(|voter| voter.silent_ms == 0);
            let (had, spare_count) = (start.voters.len(), start.spares.len());
            let end = settle(start)?;
            if let Some(wanted) = wanted.filter(|_| all_answer) {
                let reached = if had > wanted { wanted } else { odd_below(wanted.min(had + spare_count)).max(had) };
                prop_assert_eq!(end.voters.len(), reached);
            }
            prop_assert!(!end.needs_spares(GONE) || end.spares.len() < 2 || !all_answer);
        }
    }
}
