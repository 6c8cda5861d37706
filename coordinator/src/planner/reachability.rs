//! Which voter should lead when some cannot connect to the leader (REPLICATION R11).

use std::collections::{BTreeMap, BTreeSet};

/// For each working voter other than the leader, the voters that answer it, itself included.
pub(crate) type Survey = BTreeMap<u64, BTreeSet<u64>>;

/// Remembers for how many surveys in a row the same voter was the better leader.
#[derive(Default)]
pub(crate) struct Succession(Option<(u64, u32)>);

impl Succession {
    /// The voter that should take over now. All surveyed voters reach it, so it will find no reason to pass the lead on.
    pub(crate) fn surveyed(&mut self, leader: u64, voter_count: usize, survey: &Survey) -> Option<u64> {
        let is_reached = |id: u64| survey.values().all(|reached| reached.contains(&id));
        let votes =
            |reached: &BTreeSet<u64>| reached.iter().filter(|id| **id == leader || survey.contains_key(*id)).count();
        let better = survey.iter().filter(|(id, reached)| is_reached(**id) && votes(reached) > voter_count / 2);
        let best = better.max_by_key(|(_, reached)| votes(reached)).map(|(id, _)| *id).filter(|_| !is_reached(leader));
        let earlier_count = self.0.filter(|(id, _)| Some(*id) == best).map_or(0, |(_, count)| count);
        self.0 = best.map(|id| (id, earlier_count + 1));
        self.0.take_if(|(_, count)| *count >= SURVEYS_MIN).map(|(id, _)| id)
    }
}

/// A pause of the leader spoils one survey.
const SURVEYS_MIN: u32 = 3;

#[cfg(test)]
mod tests {
    use super::*;

    /// Of voters 2 and up.
    fn survey(reached: &[&[u64]]) -> Survey {
        (2..).zip(reached.iter().map(|ids| ids.iter().copied().collect())).collect()
    }

    #[test]
    fn the_lead_goes_only_to_a_voter_that_all_reach_and_that_can_be_elected() {
        let chosen = |reached: &[&[u64]]| {
            let mut succession = Succession::default();
            (0..SURVEYS_MIN).find_map(|_| succession.surveyed(1, 3, &survey(reached)))
        };
        assert_eq!(chosen(&[&[2, 3], &[2, 3]]), Some(3));
        assert_eq!(chosen(&[&[1, 2, 3], &[2, 3]]), Some(2), "it reaches more");
        assert_eq!(chosen(&[&[1, 2, 3], &[1, 2, 3]]), None);
        assert_eq!(chosen(&[&[2], &[1, 2, 3]]), None, "the fault is at voter 2");
        assert_eq!(chosen(&[&[2, 3]]), None, "voter 3 answers, but stores nothing");
    }

    #[test]
    fn a_good_survey_restarts_the_count() {
        let (mut succession, cut, well) = (Succession::default(), survey(&[&[2, 3], &[2, 3]]), Survey::new());
        let chosen = [&cut, &cut, &well, &cut, &cut, &cut].map(|survey| succession.surveyed(1, 3, survey));
        assert_eq!(chosen, [None, None, None, None, None, Some(3)]);
    }
}
