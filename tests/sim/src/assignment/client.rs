//! A consumer with one request in flight. It takes new partitions at once and gives up revoked ones slowly.
//!
//! Like librdkafka, it reports only changes, and skips the partitions of a topic that is deleted before it has taken them.

use std::collections::BTreeSet;

use thalweg_coordinator::session::Ticket;
use thalweg_coordinator::session::events::{Call, Event, Reply};
use thalweg_model::ErrorCode;
use thalweg_proto::v1::{self, ConsumerHeartbeat, ConsumerHeartbeatResult, KafkaError, PartitionSet};

use super::classic::{Assignor, Classic, Next};
use super::coordinator::Coordinator;
use super::{GROUP, REBALANCE_TIMEOUT_MS, SESSION_MS, TOPICS, Tp};
use crate::rng::Rng;

#[derive(Default)]
pub(super) struct Client {
    pub id: String,
    pub epoch: i32,
    pub topics: Vec<usize>,
    pub assigned: BTreeSet<Tp>,
    pub consuming: BTreeSet<Tp>,
    pub classic: Option<Classic>,
    pub paused_until_ms: u64,
    /// Another member has its instance id, or a pause excludes its assignor.
    pub is_refused: bool,
    /// From then on its session may have expired. It no longer counts as an owner, and only its commits are checked.
    pub lease_end_ms: Option<u64>,
    /// No fault justifies this while its session lasts.
    pub fenced_with: Option<ErrorCode>,
    instance_id: Option<String>,
    rack: Option<String>,
    /// `None`: the next heartbeat sends every field.
    reported: Option<BTreeSet<Tp>>,
    /// With the time at which it was sent.
    in_flight: Option<(Ticket, u64)>,
}

impl Client {
    pub(super) fn new(is_classic: bool, rng: &mut Rng) -> Client {
        let mut client = Client { topics: vec![0, 1], classic: is_classic.then(Classic::default), ..Client::default() };
        if !is_classic {
            client.id = format!("m{}", rng.below(1 << 40));
            client.instance_id = rng.chance(300).then(|| format!("i{}", rng.below(2)));
            client.rack = rng.chance(500).then(|| format!("rack{}", rng.between(1, 2)));
        }
        client
    }

    pub(super) fn has_own_assignor(&self) -> bool {
        self.classic.as_ref().is_some_and(|classic| classic.assignor == Assignor::Own)
    }

    pub(super) fn resubscribe(&mut self, rng: &mut Rng) {
        if self.classic.is_none() {
            self.topics = (0..TOPICS.len()).filter(|_| rng.chance(600)).collect();
            self.reported = None;
        }
    }

    pub(super) fn stop(mut self, coordinator: &mut Coordinator, is_clean: bool) {
        self.cancel(coordinator);
        if is_clean && self.classic.is_some() {
            let members = vec![v1::LeavingMember { member_id: self.id, ..Default::default() }];
            coordinator.call(Call::Leave(v1::LeaveRequest { group_id: GROUP.into(), members }));
        } else if is_clean {
            self.epoch = if self.instance_id.is_some() { -2 } else { -1 };
            let call = self.heartbeat(coordinator);
            coordinator.call(call);
        }
    }

    /// Returns the response that it handled.
    pub(super) fn step(&mut self, coordinator: &mut Coordinator, rng: &mut Rng, loss_per_mille: u32) -> Option<Reply> {
        let now_ms = coordinator.now_ms;
        if self.lease_end_ms.is_some_and(|end_ms| end_ms <= now_ms) {
            // A classic member keeps waiting at the barrier.
            if !self.classic.as_ref().is_some_and(Classic::is_joining) {
                self.cancel(coordinator);
            }
            self.start_again();
        }
        if now_ms < self.paused_until_ms || rng.chance(600) {
            return None;
        }
        if rng.chance(250) {
            self.consuming.retain(|tp| self.assigned.contains(tp));
        }
        let Some((ticket, sent_ms)) = self.in_flight else {
            let call = if self.classic.is_some() {
                self.classic_request(coordinator, rng)
            } else {
                self.heartbeat(coordinator)
            };
            self.in_flight = Some((coordinator.call(call), now_ms));
            return None;
        };
        let reply = coordinator.replies.remove(&ticket);
        if reply.is_none() && ticket >= coordinator.first_ticket {
            return None;
        }
        self.in_flight = None;
        let lease_end_ms = sent_ms + SESSION_MS;
        let is_fresh = lease_end_ms > now_ms || matches!(reply, Some(Reply::Join(_)));
        let reply = reply.filter(|_| is_fresh && !rng.chance(loss_per_mille));
        match &reply {
            Some(Reply::ConsumerHeartbeats(results)) => self.handle(coordinator, &results[0], lease_end_ms),
            Some(reply) => self.classic_response(reply, lease_end_ms),
            None => self.reported = None,
        }
        self.consuming.extend(&self.assigned);
        reply
    }

    pub(super) fn start_again(&mut self) {
        (self.epoch, self.reported, self.lease_end_ms) = (0, None, None);
        self.assigned.clear();
        self.consuming.clear();
        if let Some(classic) = &mut self.classic {
            classic.next = Next::Join;
        }
    }

    fn cancel(&mut self, coordinator: &mut Coordinator) {
        if let Some((ticket, _)) = self.in_flight.take() {
            coordinator.notify(Event::Withdrawn(ticket));
        }
    }

    fn heartbeat(&mut self, coordinator: &Coordinator) -> Call {
        let reported = self.reported.replace(self.consuming.clone());
        let names = self.topics.iter().map(|topic| TOPICS[*topic].to_owned());
        let owned = self.consuming.iter().map(|tp| PartitionSet::new(coordinator.topic_id(tp.0), vec![tp.1]));
        let heartbeat = ConsumerHeartbeat {
            group_id: GROUP.into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            instance_id: self.instance_id.clone(),
            rack: self.rack.clone(),
            rebalance_timeout_ms: reported.is_none().then_some(REBALANCE_TIMEOUT_MS.into()),
            topics: reported.is_none().then(|| v1::TopicNames { names: names.collect() }),
            owned: (reported != self.reported).then(|| v1::PartitionSets { topics: owned.collect() }),
            settings: Some(coordinator.settings),
            ..Default::default()
        };
        Call::ConsumerHeartbeats(vec![heartbeat])
    }

    fn handle(&mut self, coordinator: &Coordinator, result: &ConsumerHeartbeatResult, lease_end_ms: u64) {
        let code = code(result.error.as_ref());
        self.is_refused = code == ErrorCode::UnreleasedInstanceId;
        if self.is_refused || is_retriable(code) {
            self.reported = None;
            return;
        }
        if code.is_error() {
            self.fenced_with = Some(code);
            return self.start_again();
        }
        (self.epoch, self.lease_end_ms) = (result.member_epoch, Some(lease_end_ms));
        if let Some(assignment) = &result.assignment {
            let has = |set: &PartitionSet, tp: &Tp| {
                set.topic_id() == coordinator.topic_id(tp.0) && set.partitions.contains(&tp.1)
            };
            let known = coordinator.partitions().chain(self.assigned.iter().copied());
            self.assigned = known.filter(|tp| assignment.topics.iter().any(|set| has(set, tp))).collect();
        }
    }
}

pub(super) fn code(error: Option<&KafkaError>) -> ErrorCode {
    ErrorCode::from_code(error.map_or(0, |error| error.code as i16)).expect("the coordinator uses known codes")
}

pub(super) fn is_retriable(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::CoordinatorNotAvailable | ErrorCode::CoordinatorLoadInProgress)
}
