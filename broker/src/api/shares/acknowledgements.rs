//! The part that ShareFetch and ShareAcknowledge have in common: the session, acknowledgements and the response's partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{ErrorCode, NodeId, Refusal};
use thalweg_wire::messages::ShareFetchResponse;
use thalweg_wire::messages::share_fetch::{
    AcknowledgementBatch, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use tokio::time::Instant;

use super::{GROUP_ID_BYTES_MAX, MEMBER_ID_BYTES_MAX};
use crate::api::access::Access;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::cluster::share_client::failure;
use crate::config::group_keys;
use crate::config::groups::check_shares_are_on;
use crate::machine::api::fetch_session::TopicKey;
use crate::machine::share::partition::{Acknowledgement, Acknowledgements, Version, not_held};
use crate::machine::share::sessions::{Member, PartitionId, Session};
use crate::share::queue::{Queue, with_config};
use crate::share::queues::Connection;

/// One member's request while it is handled.
pub(super) struct Exchange<'a> {
    pub services: &'a Services,
    pub member: Member,
    pub cx: &'a RequestContext,
    partitions: BTreeMap<PartitionId, PartitionData>,
    unconfirmed: Vec<(PartitionId, Arc<Queue>, Version)>,
}

impl<'a> Exchange<'a> {
    pub(super) fn new(
        services: &'a Services,
        cx: &'a RequestContext,
        group_id: Option<&str>,
        member_id: Option<&str>,
    ) -> Result<Exchange<'a>, Refusal> {
        check_shares_are_on(&services.config.properties)?;
        let (group, id) = (group_id.unwrap_or_default(), member_id.unwrap_or_default());
        check_ids(group, id)?;
        let member = Member { group: group.into(), id: id.into() };
        Ok(Exchange { services, member, cx, partitions: BTreeMap::new(), unconfirmed: Vec::new() })
    }

    pub(super) fn advance_session<T>(
        &self,
        epoch: i32,
        update: impl FnOnce(&mut Session<Connection>) -> T,
    ) -> Result<T, Refusal> {
        let connection = Arc::downgrade(&self.cx.connection);
        self.services.queues.advance_session(&self.member, epoch, connection, update).map_err(failure)
    }

    /// The partition's entry in the response.
    pub(super) fn partition(&mut self, id: PartitionId) -> &mut PartitionData {
        self.partitions.entry(id).or_insert_with(|| PartitionData { partition_index: id.1.0, ..Default::default() })
    }

    /// Checks the permissions each time: a session outlives a request, and a fetch may wait.
    pub(super) fn open(&self, id: PartitionId) -> Result<Arc<Queue>, ErrorCode> {
        let denial = Access::of(self.services, self.cx).and_then(|access| access.fetch_denial(&TopicKey::Id(id.0)));
        denial.map_or_else(|| self.services.queues.open(self.services, &self.member.group, id), Err)
    }

    pub(super) fn acknowledge(&mut self, id: PartitionId, batches: &[AcknowledgementBatch], is_renewal: bool) {
        self.partition(id);
        if !batches.is_empty()
            && let Err(refusal) = self.apply(id, batches, is_renewal)
        {
            self.refuse(id, refusal);
        }
    }

    fn apply(&mut self, id: PartitionId, batches: &[AcknowledgementBatch], is_renewal: bool) -> Result<(), Refusal> {
        let queue = self.open(id).map_err(failure)?;
        let acks = Acknowledgements::parse(batches, is_renewal)?;
        let now = self.services.clock.mono();
        let (start_offset, version) = queue
            .update(|machine| (machine.start_offset(), machine.acknowledge(now, &self.member.id, &acks)))
            .ok_or_else(not_held)?;
        self.unconfirmed.push((id, queue, version?));
        let metrics = &self.services.metrics.shares;
        metrics.accepted.inc_by(acks.count_from(start_offset, Acknowledgement::Accept));
        metrics.released.inc_by(acks.count_from(start_offset, Acknowledgement::Release));
        metrics.rejected.inc_by(acks.count_from(start_offset, Acknowledgement::Reject));
        Ok(())
    }

    fn refuse(&mut self, id: PartitionId, Refusal { code, message }: Refusal) {
        let partition = self.partition(id);
        partition.acknowledge_error_code = code.code();
        partition.acknowledge_error_message = Some(message);
    }

    /// Waits until the acknowledgements are durable.
    async fn confirm(&mut self) {
        let deadline = Instant::now() + WRITE_TIMEOUT;
        for (id, queue, version) in std::mem::take(&mut self.unconfirmed) {
            if !queue.wait_durable(version, deadline).await {
                self.refuse(
                    id,
                    Refusal::new(ErrorCode::NotLeaderOrFollower, "the acknowledgements may not have been stored"),
                );
            }
        }
    }

    pub(super) async fn respond(mut self) -> ShareFetchResponse {
        self.confirm().await;
        let lock_ms = with_config(self.services, &self.member.group, |config| {
            config.read(group_keys::SHARE_RECORD_LOCK_DURATION_MS)
        });
        let mut response = ShareFetchResponse { acquisition_lock_timeout_ms: lock_ms as i32, ..Default::default() };
        let mut endpoints = BTreeMap::new();
        for (id, mut partition) in std::mem::take(&mut self.partitions) {
            if [partition.error_code, partition.acknowledge_error_code].contains(&ErrorCode::NotLeaderOrFollower.code())
            {
                let unknown = LeaderIdAndEpoch { leader_id: -1, leader_epoch: -1 };
                partition.current_leader = self.other_leader(id, &mut endpoints).unwrap_or(unknown);
            }
            match response.responses.last_mut() {
                Some(topic) if topic.topic_id == id.0 => topic.partitions.push(partition),
                _ => {
                    response.responses.push(ShareFetchableTopicResponse { topic_id: id.0, partitions: vec![partition] })
                }
            }
        }
        response.node_endpoints = endpoints.into_values().collect();
        response
    }

    fn other_leader(
        &self,
        id: PartitionId,
        endpoints: &mut BTreeMap<NodeId, NodeEndpoint>,
    ) -> Option<LeaderIdAndEpoch> {
        let image = self.services.next_image();
        let partition = image.topic_by_id(id.0)?.partitions.get(&id.1)?;
        let leader = partition.leader.filter(|leader| *leader != self.services.node_id())?;
        let broker = image.brokers.get(&leader)?;
        let (host, port) = self.cx.address_of(self.services, leader, broker)?;
        endpoints
            .insert(leader, NodeEndpoint { node_id: leader.0, host, port: port.into(), rack: broker.rack.clone() });
        Some(LeaderIdAndEpoch { leader_id: leader.0, leader_epoch: partition.leader_epoch.0 })
    }
}

pub(super) fn check_ids(group_id: &str, member_id: &str) -> Result<(), Refusal> {
    for (name, id, max) in [("group", group_id, GROUP_ID_BYTES_MAX), ("member", member_id, MEMBER_ID_BYTES_MAX)] {
        if id.trim().is_empty() || id.len() > max {
            return Err(Refusal::new(ErrorCode::InvalidRequest, format!("the {name} id must have 1 to {max} bytes")));
        }
    }
    Ok(())
}

/// Bounds a request's work: each list of acknowledgements costs a pass over its partition's unfinished records.
pub(super) fn check_acknowledged(mut partitions: impl Iterator<Item = PartitionId>) -> Result<(), Refusal> {
    let mut seen = BTreeSet::new();
    if partitions.all(|id| seen.insert(id) && seen.len() <= SESSION_PARTITIONS_MAX) {
        return Ok(());
    }
    let message = format!("a request may acknowledge at most {SESSION_PARTITIONS_MAX} partitions, each once");
    Err(Refusal::new(ErrorCode::InvalidRequest, message))
}

pub(super) const SESSION_PARTITIONS_MAX: usize = 10_000;
/// Below the request timeout of clients.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(12);
