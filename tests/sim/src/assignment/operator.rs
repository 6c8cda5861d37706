//! An operator who changes `classic.assignment`, pauses and resumes partitions, and sets their offsets (invariant 59).

use std::collections::BTreeSet;

use thalweg_coordinator::session::Ticket;
use thalweg_coordinator::session::events::{Call, Reply};
use thalweg_proto::v1::{self, CommitOffset, GroupCommit, SelectedTopic};

use super::client::Client;
use super::coordinator::Coordinator;
use super::{FAULTS_END_MS, GROUP, TOPICS, Tp, slot};
use crate::rng::Rng;

/// It has one request in flight.
#[derive(Default)]
pub(super) struct Operator {
    /// The partitions that the coordinator has described as paused and released, since the last request to resume.
    pub released: BTreeSet<Tp>,
    /// The paused partitions whose offsets it has set, since the last request to resume.
    pub moved: BTreeSet<Tp>,
    /// As last described.
    pub pause: Option<v1::GroupPause>,
    pub has_holders: bool,
    in_flight: Option<Ticket>,
}

impl Operator {
    pub(super) fn step(&mut self, coordinator: &mut Coordinator, clients: &[Client], rng: &mut Rng) -> Option<String> {
        if let Some(ticket) = self.in_flight {
            let reply = coordinator.replies.remove(&ticket);
            if reply.is_some() || ticket < coordinator.first_ticket {
                self.in_flight = None;
            }
            if let Some(Reply::DescribePauses(response)) = &reply {
                self.take_description(coordinator, response);
            }
            return reply.map(|reply| format!("operator gets {reply:?}"));
        }

        let is_faulty = coordinator.now_ms < FAULTS_END_MS;
        let call = match rng.below(100) {
            0 if is_faulty => {
                coordinator.settings.assigns_classic ^= true;
                return Some(format!("assigns_classic={}", coordinator.settings.assigns_classic));
            }
            1..3 if is_faulty => change(coordinator, false, rng),
            3..5 if is_faulty => self.resume(coordinator, rng),
            // A member with its own assignor can join while a pause is being stored. Only a resume ends that state.
            0..30 if !is_faulty && self.pause.is_some() && clients.iter().any(Client::has_own_assignor) => {
                self.resume(coordinator, rng)
            }
            5..12 if is_faulty => {
                let tp = *rng.pick(&Vec::from_iter(coordinator.partitions()))?;
                commit("", -1, tp, SEEK.to_owned())
            }
            12..30 if is_faulty => {
                // An application may commit a record long after its partition was revoked, with its present generation.
                let (tp, client) = (*rng.pick(&Vec::from_iter(self.moved.iter().copied()))?, rng.pick(clients)?);
                commit(&client.id, client.epoch, tp, tp.0.to_string())
            }
            30..50 => Call::DescribePauses(v1::DescribePausesRequest {
                group_id: GROUP.to_owned(),
                settings: Some(coordinator.settings),
            }),
            _ => return None,
        };
        let event = format!("operator sends {call:?}");
        self.in_flight = Some(coordinator.call(call));
        Some(event)
    }

    fn resume(&mut self, coordinator: &Coordinator, rng: &mut Rng) -> Call {
        self.released.clear();
        self.moved.clear();
        change(coordinator, true, rng)
    }

    fn take_description(&mut self, coordinator: &Coordinator, response: &v1::DescribePausesResponse) {
        let Some(described) = &response.group else { return };
        (self.pause, self.has_holders) = (described.pause.clone(), !described.holders.is_empty());
        if !self.has_holders {
            self.released = coordinator.partitions().filter(|tp| self.is_paused(tp)).collect();
        }
    }

    pub(super) fn is_paused(&self, tp: &Tp) -> bool {
        let names = |one: &SelectedTopic| {
            one.name == TOPICS[slot(tp)] && (one.partitions.is_empty() || one.partitions.contains(&tp.1))
        };
        self.pause.as_ref().is_some_and(|pause| pause.topics.is_empty() || pause.topics.iter().any(names))
    }
}

/// Of the whole group, a topic or a partition.
fn change(coordinator: &Coordinator, is_resume: bool, rng: &mut Rng) -> Call {
    let partitions = Vec::from_iter(rng.chance(600).then(|| rng.index(3) as i32));
    let topic = SelectedTopic { name: TOPICS[rng.index(TOPICS.len())].to_owned(), partitions };
    let change = v1::ChangePause {
        group_id: GROUP.to_owned(),
        is_resume,
        topics: Vec::from_iter(rng.chance(if is_resume { 400 } else { 800 }).then_some(topic)),
        first_offsets: coordinator.partitions().map(|tp| offset(tp, String::new())).collect(),
        ..Default::default()
    };
    let settings = Some(coordinator.settings);
    Call::ChangePause(v1::ChangePauseRequest { change: Some(change), dry_run: false, settings })
}

fn commit(member_id: &str, generation_id: i32, tp: Tp, metadata: String) -> Call {
    let (group_id, member_id, offsets) = (GROUP.to_owned(), member_id.to_owned(), vec![offset(tp, metadata)]);
    let commit = GroupCommit { group_id, member_id, generation_id, offsets, ..Default::default() };
    Call::Commit(v1::CommitRequest { groups: vec![commit] })
}

/// No consumer commits offset 0.
fn offset(tp: Tp, metadata: String) -> CommitOffset {
    CommitOffset { topic: TOPICS[slot(&tp)].to_owned(), partition: tp.1, metadata, ..Default::default() }
}

/// The metadata of the offsets that the operator sets.
pub(super) const SEEK: &str = "seek";
