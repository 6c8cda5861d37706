//! Judges the coordinators from successive rounds of their DescribeCoordinators responses.
//!
//! The leader's log end in the first round is the target. A member is healthy once it has stored and applied the log up to
//! the target and the leader hears from it. A fixed target means that steady load does not look like lag.

use std::collections::BTreeMap;

use thalweg_inspect::health::{MemberHealth, MemberState, QuorumReport};
use thalweg_proto::v1::{CoordinatorNode, DescribeCoordinatorsResponse};

/// The responses of one round, by the address that was queried.
pub(crate) type Responses = BTreeMap<String, DescribeCoordinatorsResponse>;

#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// The leader's term, and its log end (exclusive) when it was first seen.
    target: Option<(u64, u64)>,
    first_positions: BTreeMap<u64, u64>,
}

impl Survey {
    /// The state after a round that began `elapsed_ms` after the first, and whether waiting longer is pointless.
    pub(crate) fn observe(&mut self, responses: &Responses, elapsed_ms: u64) -> (QuorumReport, bool) {
        let Some(newest) = responses.values().max_by_key(|response| (response.term, response.last_applied)) else {
            return (QuorumReport::default(), true);
        };
        let leading = members(newest).find_map(|node| {
            let own = response_of(responses, node).filter(|own| own.term == newest.term)?;
            Some((own, members(own).find(|same| same.id == node.id && same.leader)?))
        });
        let Some((view, leader)) = leading else { return (without_leader(responses, newest), false) };
        let is_heard = |node: &CoordinatorNode| match (view.silent_ms.get(&node.id), response_of(responses, node)) {
            (Some(silent_ms), Some(_)) => *silent_ms <= SILENT_MS_MAX,
            // It may have died a moment ago, or only the path from here may be broken.
            (Some(silent_ms), None) => *silent_ms < elapsed_ms,
            (None, response) => response.is_some(),
        };
        let voters = || members(view).filter(|node| node.voter);
        if voters().filter(|node| is_heard(node)).count() * 2 <= voters().count() {
            return (without_leader(responses, view), false);
        }
        self.target.take_if(|(term, _)| *term != view.term);
        let (_, target) = *self.target.get_or_insert((view.term, leader.log_end_offset.unwrap_or(0)));
        let mut report = QuorumReport { leader: Some(leader.id), ..QuorumReport::default() };
        let mut is_final = true;
        for node in members(view) {
            let response = response_of(responses, node);
            let applied = response.map_or(u64::MAX, |own| own.last_applied.saturating_add(1));
            let position = node.log_end_offset.unwrap_or(0).min(applied);
            let first = *self.first_positions.entry(node.id).or_insert(position);
            let state = match is_heard(node) {
                false => out_of_contact(responses, node),
                true if position >= target => MemberState::Ok,
                true if position > first => MemberState::Behind,
                true => MemberState::Stuck,
            };
            let is_dead = response.is_none() && view.silent_ms.get(&node.id).is_none_or(|ms| *ms > SILENT_MS_MAX);
            is_final &= state == MemberState::Ok || is_dead;
            report.members.push(health(node, state, target.saturating_sub(position)));
        }
        (report, is_final)
    }
}

/// Voters and learners.
pub(crate) fn members(response: &DescribeCoordinatorsResponse) -> impl Iterator<Item = &CoordinatorNode> {
    response.nodes.iter().filter(|node| !node.spare)
}

pub(crate) fn response_of<'a>(
    responses: &'a Responses,
    node: &CoordinatorNode,
) -> Option<&'a DescribeCoordinatorsResponse> {
    let by_address = || responses.get(&node.address).filter(|response| response.responder_id == 0);
    responses.values().find(|response| response.responder_id == node.id).or_else(by_address)
}

fn without_leader(responses: &Responses, view: &DescribeCoordinatorsResponse) -> QuorumReport {
    let members = members(view).map(|node| health(node, out_of_contact(responses, node), 0));
    QuorumReport { members: members.collect(), ..QuorumReport::default() }
}

fn out_of_contact(responses: &Responses, node: &CoordinatorNode) -> MemberState {
    if response_of(responses, node).is_some() { MemberState::Disconnected } else { MemberState::Unreachable }
}

fn health(node: &CoordinatorNode, state: MemberState, lag_count: u64) -> MemberHealth {
    MemberHealth { id: node.id, address: node.address.clone(), is_voter: node.voter, state, lag_count }
}

const SILENT_MS_MAX: u64 = 5_000;

#[cfg(test)]
mod tests {
    use MemberState::{Behind, Disconnected, Ok, Stuck, Unreachable};

    use super::*;

    /// Three voters, led by 1. `ends`: their positions; `silent_ms`: of voter 3.
    fn round(responding: &[u64], ends: [u64; 3], silent_ms: u64) -> Responses {
        let node = |(id, end): (u64, u64)| CoordinatorNode {
            id,
            address: id.to_string(),
            voter: true,
            leader: id == 1,
            log_end_offset: Some(end),
            spare: false,
        };
        let response = |id: u64| DescribeCoordinatorsResponse {
            nodes: (1..).zip(ends).map(node).collect(),
            last_applied: ends[id as usize - 1] - 1,
            silent_ms: if id == 1 { [(2, 50), (3, silent_ms)].into() } else { BTreeMap::new() },
            responder_id: id,
            ..Default::default()
        };
        responding.iter().map(|id| (id.to_string(), response(*id))).collect()
    }

    fn third(survey: &mut Survey, responses: &Responses, elapsed_ms: u64) -> (MemberState, bool) {
        let (report, is_final) = survey.observe(responses, elapsed_ms);
        (report.members[2].state, is_final)
    }

    #[test]
    fn a_voter_is_stuck_then_behind_then_healthy_at_the_first_log_end() {
        let survey = &mut Survey::default();
        assert_eq!(third(survey, &round(&[1, 2, 3], [10, 10, 4], 50), 0), (Stuck, false));
        assert_eq!(third(survey, &round(&[1, 2, 3], [20, 20, 5], 50), 100), (Behind, false));
        assert_eq!(third(survey, &round(&[1, 2, 3], [30, 30, 10], 50), 200), (Ok, true));
    }

    #[test]
    fn a_voter_that_does_not_respond_counts_only_if_the_leader_heard_it_since_the_start() {
        let survey = &mut Survey::default();
        assert_eq!(third(survey, &round(&[1, 2], [9; 3], 250), 200), (Unreachable, false));
        assert_eq!(third(survey, &round(&[1, 2], [9; 3], 50), 200), (Ok, true));
        assert_eq!(third(survey, &round(&[1, 2], [9; 3], 9_000), 200), (Unreachable, true));
        assert_eq!(third(survey, &round(&[1, 2, 3], [9; 3], 9_000), 200), (Disconnected, false));
    }

    #[test]
    fn a_leader_that_is_dead_deposed_or_alone_is_not_named() {
        let leader = |responses: &Responses| Survey::default().observe(responses, 0).0.leader;
        let mut all = round(&[1, 2, 3], [9; 3], 50);
        assert_eq!(leader(&all), Some(1));
        assert_eq!(leader(&round(&[1], [9; 3], 50)), None);
        assert_eq!(leader(&round(&[2, 3], [9; 3], 50)), None);
        all.get_mut("2").unwrap().term = 1;
        assert_eq!(leader(&all), None);
    }

    #[test]
    fn coordinators_of_the_previous_version_are_judged_by_their_responses() {
        let mut responses = round(&[1, 2], [9; 3], 50);
        for response in responses.values_mut() {
            (response.responder_id, response.silent_ms) = (0, BTreeMap::new());
        }
        assert_eq!(third(&mut Survey::default(), &responses, 0), (Unreachable, true));
    }
}
