//! A thread of Kafka Streams with one request in flight. It starts new tasks at once and stops revoked ones slowly.

use std::collections::BTreeSet;

use thalweg_coordinator::session::Ticket;
use thalweg_coordinator::session::events::{Call, Reply};
use thalweg_model::ErrorCode;
use thalweg_proto::v1::{self, StreamsHeartbeatResult, StreamsSettings, StreamsTaskSet, StreamsTasks};

use crate::assignment::client::{code, is_retriable};
use crate::assignment::coordinator::Coordinator;
use crate::assignment::{GROUP, REBALANCE_TIMEOUT_MS, SESSION_MS, TOPICS, position};
use crate::rng::Rng;

#[derive(Debug, Default)]
pub(super) struct Thread {
    pub id: String,
    pub process: usize,
    pub epoch: i32,
    pub running: BTreeSet<(Role, Task)>,
    pub paused_until_ms: u64,
    /// No fault justifies this while its session lasts.
    pub fenced_with: Option<ErrorCode>,
    assigned: BTreeSet<(Role, Task)>,
    instance_id: Option<String>,
    /// From then on its session may have expired. It no longer counts as an owner, and only its commits are checked.
    lease_end_ms: Option<u64>,
    /// `None` after an error.
    reported: Option<BTreeSet<(Role, Task)>>,
    /// With the time at which it was sent.
    in_flight: Option<(Ticket, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Active,
    Standby,
}

/// The position of a subtopology, and a partition.
pub(super) type Task = (usize, i32);

impl Thread {
    /// A process has two threads, and the first thread of all is a static member.
    pub(super) fn new(number: usize, rng: &mut Rng) -> Thread {
        let instance_id = (number == 0).then(|| "static".to_owned());
        Thread { id: format!("m{}", rng.below(1 << 40)), process: number / 2, instance_id, ..Thread::default() }
    }

    pub(super) fn leave(&mut self, coordinator: &mut Coordinator, settings: &StreamsSettings) {
        self.epoch = if self.instance_id.is_some() { -2 } else { -1 };
        coordinator.call(self.heartbeat(settings));
    }

    /// Returns the code of the response that it handled.
    pub(super) fn step(
        &mut self,
        coordinator: &mut Coordinator,
        settings: &StreamsSettings,
        rng: &mut Rng,
        loss_per_mille: u32,
    ) -> Option<ErrorCode> {
        let now_ms = coordinator.now_ms;
        if self.lease_end_ms.take_if(|end_ms| *end_ms <= now_ms).is_some() {
            (self.epoch, self.reported, self.in_flight) = (0, None, None);
            self.assigned.clear();
            self.running.clear();
        }
        if now_ms < self.paused_until_ms || rng.chance(700) {
            return None;
        }
        if rng.chance(300) {
            self.running.retain(|one| self.assigned.contains(one));
        }
        let Some((ticket, sent_ms)) = self.in_flight else {
            self.in_flight = Some((coordinator.call(self.heartbeat(settings)), now_ms));
            return None;
        };
        let reply = coordinator.replies.remove(&ticket);
        if reply.is_none() && ticket >= coordinator.first_ticket {
            return None;
        }
        self.in_flight = None;
        let lease_end_ms = sent_ms + SESSION_MS;
        let reply = reply.filter(|_| lease_end_ms > now_ms && !rng.chance(loss_per_mille));
        let Some(Reply::StreamsHeartbeat(result)) = reply else {
            self.reported = None;
            return None;
        };
        Some(self.handle(&result, lease_end_ms))
    }

    fn heartbeat(&mut self, settings: &StreamsSettings) -> Call {
        let has_news = self.reported.replace(self.running.clone()).as_ref() != Some(&self.running);
        let set = |(_, (subtopology, partition)): &(Role, Task)| StreamsTaskSet {
            subtopology: TOPICS[*subtopology].to_owned(),
            partitions: vec![*partition],
            epochs: Vec::new(),
        };
        let sets = |role: Role| self.running.iter().filter(|one| one.0 == role).map(set).collect();
        let joins = self.epoch == 0;
        let heartbeat = v1::StreamsHeartbeat {
            group_id: GROUP.into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            instance_id: self.instance_id.clone(),
            process_id: Some(self.process.to_string()),
            rebalance_timeout_ms: joins.then_some(REBALANCE_TIMEOUT_MS.into()),
            topology: joins.then(topology),
            owned: has_news.then(|| StreamsTasks { active: sets(Role::Active), standby: sets(Role::Standby) }),
            settings: Some(settings.clone()),
            ..Default::default()
        };
        Call::StreamsHeartbeat(Box::new(heartbeat))
    }

    fn handle(&mut self, result: &StreamsHeartbeatResult, lease_end_ms: u64) -> ErrorCode {
        let code = code(result.error.as_ref());
        if code.is_error() {
            self.reported = None;
            self.fenced_with = (code != ErrorCode::UnreleasedInstanceId && !is_retriable(code)).then_some(code);
            return code;
        }
        (self.epoch, self.lease_end_ms) = (result.member_epoch, Some(lease_end_ms));
        if let Some(tasks) = &result.assignment {
            self.assigned.clear();
            for (role, sets) in [(Role::Active, &tasks.active), (Role::Standby, &tasks.standby)] {
                for set in sets {
                    let subtopology = position(&set.subtopology);
                    self.assigned.extend(set.partitions.iter().map(|partition| (role, (subtopology, *partition))));
                }
            }
            self.running.extend(&self.assigned);
        }
        code
    }
}

/// The source topic of the store is also its changelog.
fn topology() -> v1::StreamsTopology {
    let mut subtopologies = TOPICS.map(|topic| v1::StreamsSubtopology {
        id: topic.into(),
        source_topics: vec![topic.into()],
        ..Default::default()
    });
    subtopologies[1].changelogs.push(v1::StreamsTopic { name: TOPICS[1].into(), ..Default::default() });
    v1::StreamsTopology { epoch: 0, subtopologies: subtopologies.into() }
}
