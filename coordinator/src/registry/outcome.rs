//! The result of applying a command.

use thalweg_model::Timestamp;
use thalweg_proto::v1::{
    AddToTransactionResponse, AllocateProducerIdsResponse, AlterIsrResponse, AlteredConfig, CreatedTopic,
    DeleteOffsetsResponse, DeletedTopic, ElectedPartition, GroupCommitResult, GrownTopic, KafkaError, ProducerResponse,
    ReassignedPartition, RegisterBrokerResponse, SecurityResult, ShareResult, UndeleteResponse,
};

use crate::registry::tokens::Admitted;

/// The result of a command. It is not stored; the node that proposed the command responds with it.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// Done, or there was nothing to do.
    Done,
    /// Nothing happened, for this reason.
    Refused(KafkaError),
    Registered(RegisterBrokerResponse),
    CreatedTopics(Vec<CreatedTopic>),
    DeletedTopics(Vec<DeletedTopic>),
    Undeleted {
        response: Box<UndeleteResponse>,
        /// The groups whose members were removed.
        fenced_group_ids: Vec<String>,
    },
    GrownTopics(Vec<GrownTopic>),
    AlteredConfigs(Vec<AlteredConfig>),
    ProducerIds(AllocateProducerIdsResponse),
    AlteredIsr(AlterIsrResponse),
    Committed(GroupCommitResult),
    DeletedOffsets(DeleteOffsetsResponse),
    ElectedLeaders(Vec<ElectedPartition>),
    Reassigned(Vec<ReassignedPartition>),
    AlteredSecurity(Vec<SecurityResult>),
    Admitted(Admitted),
    Producer(ProducerResponse),
    Shares(Vec<ShareResult>),
    AddedToTransaction(AddToTransactionResponse),
    /// Transactional ids, or restorable topics, were checked for expiry at this time.
    CheckedExpiry(Timestamp),
    /// One result for each change of a head.
    CommittedHeads(Vec<KafkaError>),
    /// One result for each item of the change.
    ChangedLink(Vec<KafkaError>),
}
