//! The inputs and outputs of a [`Session`](super::Session). These enums gain variants between releases.

use thalweg_model::NodeId;
use thalweg_proto::v1;
use thalweg_proto::v1::Command;
use thalweg_proto::v1::transaction_command::Action;

use super::{BrokerRegistration, ProposalId, Ticket};
use crate::registry::outcome::Outcome;

/// An input of the leader's session.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// A call that waits for [`Effect::Reply`] under the ticket.
    Call(Ticket, Call),
    /// The caller has stopped waiting for the response. If it is a member with a generation, it stays in its group.
    Withdrawn(Ticket),
    /// The connection of this broker registration's last request has closed.
    ConnectionLost(BrokerRegistration),
    /// The listener of this broker registration refuses connections.
    ConnectionRefused(BrokerRegistration),
    /// A proposed command was applied, and brokers know of it at `feed_index`.
    Settled { proposal: ProposalId, outcome: Outcome, feed_index: u64 },
    /// Time has passed.
    Tick,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Call {
    ReportUnreachable(v1::ReportUnreachableRequest),
    RegisterBroker(v1::RegisterBrokerRequest),
    BrokerHeartbeat(v1::BrokerHeartbeatRequest),
    /// `fresh_id` is random and used where the member needs an id.
    Join {
        request: Box<v1::JoinRequest>,
        fresh_id: String,
    },
    Sync(v1::SyncRequest),
    Heartbeat(v1::HeartbeatRequest),
    Leave(v1::LeaveRequest),
    Commit(v1::CommitRequest),
    Delete(v1::DeleteRequest),
    DeleteOffsets(v1::DeleteOffsetsRequest),
    Describe(v1::DescribeRequest),
    List(v1::ListRequest),
    Explain(v1::ExplainRequest),
    ShareHeartbeat(v1::ShareHeartbeatRequest),
    DescribeShareGroup(String),
    ConsumerHeartbeats(Vec<v1::ConsumerHeartbeat>),
    DescribeConsumers(v1::DescribeConsumersRequest),
    RebalanceConsumers(v1::RebalanceConsumersRequest),
    ChangePause(v1::ChangePauseRequest),
    DescribePauses(v1::DescribePausesRequest),
    ReportLoad(v1::LoadReport),
    ReportBounds(v1::BoundsReport),
    ReportReaders(v1::ReaderReports),
    ReportSizes(v1::SizeReport),
    StreamsHeartbeat(Box<v1::StreamsHeartbeat>),
    /// A broker could not create an internal topic of a streams group.
    ReportCreationFailure {
        group_id: String,
        failure: v1::StreamsCreationFailure,
    },
    /// Of brokers only.
    DescribeLevels,
    /// Every coordinator supports the level.
    RaiseLevel {
        level: u32,
        validate_only: bool,
        /// A coordinator's file has `min.insync.replicas=1`.
        has_coordinator_min_isr_1: bool,
    },
    /// A request of a producer or an operator.
    Transaction(Action),
    /// Waits for markers. `stream` comes from the previous reply; `None` starts a stream.
    PollMarkers {
        broker: NodeId,
        stream: Option<Ticket>,
    },
    ReportMarkers(v1::ReportMarkersRequest),
    FindEmptyTopics(Vec<v1::TopicRef>),
    FollowUndeletion {
        fenced_group_ids: Vec<String>,
    },
}

impl Call {
    /// Decodes the request of the gRPC method `StreamsGroups.Heartbeat`, which serves two calls.
    pub(crate) fn decode_streams(mut request: Box<v1::StreamsHeartbeat>) -> Call {
        match request.creation_failure.take() {
            Some(failure) => Call::ReportCreationFailure { group_id: request.group_id, failure },
            None => Call::StreamsHeartbeat(request),
        }
    }

    /// Whether repeating the call at the next leader has the effect of a single call, even if the first one took
    /// effect.
    ///
    /// Other calls cannot be repeated: a late commit could undo a newer one, and a repeated deletion finds nothing.
    pub fn can_be_repeated(&self) -> bool {
        match self {
            Call::ReportUnreachable(_)
            | Call::RegisterBroker(_)
            | Call::BrokerHeartbeat(_)
            | Call::Join { .. }
            | Call::Sync(_)
            | Call::Heartbeat(_)
            | Call::Describe(_)
            | Call::List(_)
            | Call::Explain(_)
            | Call::DescribeLevels
            | Call::ShareHeartbeat(_)
            | Call::DescribeShareGroup(_)
            | Call::PollMarkers { .. }
            | Call::ReportMarkers(_)
            | Call::Transaction(Action::Add(_))
            | Call::RaiseLevel { .. } => true,
            Call::DescribeConsumers(_) | Call::ReportLoad(_) | Call::ReportBounds(_) | Call::ReportSizes(_) => true,
            Call::ChangePause(_) | Call::DescribePauses(_) => true,
            Call::FindEmptyTopics(_) | Call::FollowUndeletion { .. } => true,
            // A repeated partial heartbeat could be fenced. After an error, the client sends a full one.
            Call::ConsumerHeartbeats(_) | Call::StreamsHeartbeat(_) => false,
            Call::RebalanceConsumers(_) | Call::ReportCreationFailure { .. } => false,
            // The next leader has heard nothing of the first.
            Call::ReportReaders(_) => true,
            Call::Leave(_) | Call::Commit(_) | Call::Delete(_) | Call::DeleteOffsets(_) | Call::Transaction(_) => false,
        }
    }

    /// Whether the leader's lease is enough to answer the call (REPLICATION R6). Safety never relies on a grant from
    /// the sessions alone.
    ///
    /// A heartbeat's response can be outdated anyway, and the member's next action is checked separately. A commit
    /// counts only once it is in the log, to which a deposed leader cannot write; such a leader can only refuse it.
    pub fn needs_lease_only(&self) -> bool {
        match self {
            Call::Heartbeat(_) | Call::Commit(_) => true,
            Call::ShareHeartbeat(_) | Call::ReportReaders(_) => true,
            Call::DescribeShareGroup(_) => false,
            // Partitions and tasks are granted only through the log (Q6).
            Call::ConsumerHeartbeats(_) | Call::StreamsHeartbeat(_) => true,
            Call::ReportLoad(_) | Call::ReportBounds(_) | Call::ReportSizes(_) | Call::ReportCreationFailure { .. } => {
                true
            }
            Call::DescribeConsumers(_) | Call::RebalanceConsumers(_) => false,
            Call::ChangePause(_) | Call::DescribePauses(_) => false,
            Call::FindEmptyTopics(_) | Call::FollowUndeletion { .. } => true,
            // Decisions go through the log, and partitions ignore an outdated transaction number or marker (T1, T3).
            Call::Transaction(_) | Call::PollMarkers { .. } | Call::ReportMarkers(_) => true,
            Call::ReportUnreachable(_)
            | Call::RegisterBroker(_)
            | Call::BrokerHeartbeat(_)
            | Call::Join { .. }
            | Call::Sync(_)
            | Call::Leave(_)
            | Call::Delete(_)
            | Call::DeleteOffsets(_)
            | Call::Describe(_)
            | Call::List(_)
            | Call::Explain(_)
            | Call::DescribeLevels
            | Call::RaiseLevel { .. } => false,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    Reply(Ticket, Reply),
    /// Try to connect to the broker, and report [`Event::ConnectionRefused`] if it refuses.
    Probe(BrokerRegistration, v1::Endpoint),
    /// Replicate this command, and report its outcome as [`Event::Settled`].
    Propose(ProposalId, Command),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    ReportUnreachable(v1::ReportUnreachableResponse),
    RegisterBroker(v1::RegisterBrokerResponse),
    BrokerHeartbeat(v1::BrokerHeartbeatResponse),
    Join(v1::JoinResponse),
    Sync(v1::SyncResponse),
    Heartbeat(v1::HeartbeatResponse),
    Leave(v1::LeaveResponse),
    Commit(v1::CommitResponse),
    Delete(v1::DeleteResponse),
    DeleteOffsets(v1::DeleteOffsetsResponse),
    Describe(v1::DescribeResponse),
    List(v1::ListResponse),
    Explain(v1::ExplainResponse),
    ShareHeartbeat(v1::ShareHeartbeatResponse),
    DescribeShareGroup(v1::DescribedShareGroup),
    ConsumerHeartbeats(Vec<v1::ConsumerHeartbeatResult>),
    DescribeConsumers(v1::DescribeConsumersResponse),
    RebalanceConsumers(v1::RebalanceConsumersResponse),
    ChangePause(v1::ChangePauseResponse),
    DescribePauses(v1::DescribePausesResponse),
    ReportLoad,
    ReportBounds(v1::TimelineUpdate),
    ReportReaders,
    ReportSizes(v1::LimitBytes),
    StreamsHeartbeat(Box<v1::StreamsHeartbeatResult>),
    ReportCreationFailure,
    DescribeLevels(Vec<v1::NodeLevels>),
    RaiseLevel(v1::RaiseLevelResponse),
    Transaction(Outcome),
    /// The stream to poll next, and markers. `None`: the stream has ended.
    PollMarkers(Option<(Ticket, v1::MarkerBatch)>),
    ReportMarkers,
    /// Their ids.
    EmptyTopics(Vec<bytes::Bytes>),
    FollowUndeletion,
}
