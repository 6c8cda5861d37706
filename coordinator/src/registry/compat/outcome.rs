//! The outcomes of release 0.3.0.

use thalweg_model::Timestamp;
use thalweg_proto::v1::{
    AddToTransactionResponse, AllocateProducerIdsResponse, AlterIsrResponse, AlteredConfig, CreatedTopic,
    DeleteOffsetsResponse, DeletedTopic, ElectedPartition, GroupCommitResult, GrownTopic, KafkaError,
    PartitionIsrResult, ProducerResponse, ReassignedPartition, RegisterBrokerResponse, SecurityResult, ShareResult,
};

use crate::registry::ok;
use crate::registry::outcome::Outcome as Own;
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
    /// Transactional ids were checked for expiry at this time.
    CheckedExpiry(Timestamp),
}

impl From<Own> for Outcome {
    fn from(outcome: Own) -> Self {
        match outcome {
            Own::Done => Self::Done,
            Own::Refused(result) => Self::Refused(result),
            Own::Registered(result) => Self::Registered(result),
            Own::CreatedTopics(result) => Self::CreatedTopics(result),
            Own::DeletedTopics(result) => Self::DeletedTopics(result),
            Own::GrownTopics(result) => Self::GrownTopics(result),
            Own::AlteredConfigs(result) => Self::AlteredConfigs(result),
            Own::ProducerIds(result) => Self::ProducerIds(result),
            Own::AlteredIsr(result) => Self::AlteredIsr(result),
            Own::Committed(result) => Self::Committed(result),
            Own::DeletedOffsets(result) => Self::DeletedOffsets(result),
            Own::ElectedLeaders(result) => Self::ElectedLeaders(result),
            Own::Reassigned(result) => Self::Reassigned(result),
            Own::AlteredSecurity(result) => Self::AlteredSecurity(result),
            Own::Admitted(result) => Self::Admitted(result),
            Own::Producer(result) => Self::Producer(result),
            Own::Shares(result) => Self::Shares(result),
            Own::AddedToTransaction(result) => Self::AddedToTransaction(result),
            Own::CheckedExpiry(result) => Self::CheckedExpiry(result),
            Own::CommittedHeads(results) | Own::ChangedLink(results) => {
                let partitions = results.into_iter().map(|error| PartitionIsrResult { error: Some(error) }).collect();
                Self::AlteredIsr(AlterIsrResponse { error: Some(ok()), partitions, index: 0 })
            }
        }
    }
}

impl From<Outcome> for Own {
    fn from(outcome: Outcome) -> Self {
        match outcome {
            Outcome::Done => Self::Done,
            Outcome::Refused(result) => Self::Refused(result),
            Outcome::Registered(result) => Self::Registered(result),
            Outcome::CreatedTopics(result) => Self::CreatedTopics(result),
            Outcome::DeletedTopics(result) => Self::DeletedTopics(result),
            Outcome::GrownTopics(result) => Self::GrownTopics(result),
            Outcome::AlteredConfigs(result) => Self::AlteredConfigs(result),
            Outcome::ProducerIds(result) => Self::ProducerIds(result),
            Outcome::AlteredIsr(result) => Self::AlteredIsr(result),
            Outcome::Committed(result) => Self::Committed(result),
            Outcome::DeletedOffsets(result) => Self::DeletedOffsets(result),
            Outcome::ElectedLeaders(result) => Self::ElectedLeaders(result),
            Outcome::Reassigned(result) => Self::Reassigned(result),
            Outcome::AlteredSecurity(result) => Self::AlteredSecurity(result),
            Outcome::Admitted(result) => Self::Admitted(result),
            Outcome::Producer(result) => Self::Producer(result),
            Outcome::Shares(result) => Self::Shares(result),
            Outcome::AddedToTransaction(result) => Self::AddedToTransaction(result),
            Outcome::CheckedExpiry(result) => Self::CheckedExpiry(result),
        }
    }
}
