//! The error codes that older request versions do not know, and the codes that they get instead.
//!
//! Handlers answer with the newest code. The table is applied once, when a response is encoded.

use thalweg_model::ErrorCode::{
    self, ConcurrentTransactions, CoordinatorLoadInProgress, CoordinatorNotAvailable, GroupIdNotFound,
    IllegalGeneration, InvalidProducerEpoch, InvalidRequest, InvalidTxnState, KafkaStorageError, LeaderNotAvailable,
    ListenerNotFound, MismatchedEndpointType, NotLeaderOrFollower, OffsetNotAvailable, ProducerFenced,
    StaleMemberEpoch, TopicDeletionDisabled, TransactionAbortable, UnsupportedEndpointType,
};
use thalweg_wire::{Api, Message};

/// Replaces every code in `response` that `version` does not know.
pub(crate) fn adapt<M: Message>(response: &mut M, version: i16) {
    if replacements(M::API).iter().any(|(_, known_from, _)| version < *known_from) {
        let adapted = |code| ErrorCode::from_code(code).map_or(code, |code| for_version(M::API, version, code).code());
        response.map_error_codes(&adapted);
    }
}

/// The code that a request of this version gets for `code`.
pub(crate) fn for_version(api: Api, version: i16, code: ErrorCode) -> ErrorCode {
    let row = replacements(api).iter().find(|(newer, known_from, _)| *newer == code && version < *known_from);
    row.map_or(code, |(.., older)| *older)
}

/// Each row has a code, the first version that knows it, and the code for earlier versions.
///
/// Source: Kafka 3.9's `KafkaApis`, `AuthHelper`, `AddPartitionsToTxnManager`, `OffsetMetadataManager`, `KRaftMetadataCache` and
/// message definitions. Rows with a comment cover codes that Kafka 3.9 never has for these versions.
fn replacements(api: Api) -> &'static [(ErrorCode, i16, ErrorCode)] {
    match api {
        Api::Produce => &[
            (KafkaStorageError, 4, NotLeaderOrFollower),
            (ProducerFenced, NO_VERSION, InvalidProducerEpoch),
            (TransactionAbortable, 11, InvalidTxnState),
        ],
        Api::Fetch => &[
            (KafkaStorageError, 6, NotLeaderOrFollower),
            // KIP-392 adds it. Error 5 would not do: kafka-python 2.0.2 and kafka-go hand that to the application.
            (OffsetNotAvailable, 11, NotLeaderOrFollower),
        ],
        Api::ListOffsets => &[(OffsetNotAvailable, 5, LeaderNotAvailable)],
        Api::Metadata => &[(ListenerNotFound, 6, LeaderNotAvailable)],
        Api::OffsetCommit => &[
            (GroupIdNotFound, 9, IllegalGeneration),
            // KIP-848 adds it.
            (StaleMemberEpoch, 9, IllegalGeneration),
        ],
        Api::DeleteTopics => &[(TopicDeletionDisabled, 3, InvalidRequest)],
        Api::DescribeCluster => {
            &[(MismatchedEndpointType, 1, InvalidRequest), (UnsupportedEndpointType, 1, InvalidRequest)]
        }
        Api::InitProducerId => &[(ProducerFenced, 4, InvalidProducerEpoch), (TransactionAbortable, 5, InvalidTxnState)],
        Api::AddPartitionsToTxn => {
            &[(ProducerFenced, 2, InvalidProducerEpoch), (TransactionAbortable, 5, InvalidTxnState)]
        }
        Api::AddOffsetsToTxn | Api::EndTxn => {
            &[(ProducerFenced, 2, InvalidProducerEpoch), (TransactionAbortable, 4, InvalidTxnState)]
        }
        Api::TxnOffsetCommit => &[
            (CoordinatorLoadInProgress, 2, CoordinatorNotAvailable),
            (ProducerFenced, NO_VERSION, InvalidProducerEpoch),
            (TransactionAbortable, 4, InvalidTxnState),
            // Older clients do not retry it in this API (KIP-890).
            (ConcurrentTransactions, 5, CoordinatorNotAvailable),
            // KIP-1319 adds these two.
            (GroupIdNotFound, 6, IllegalGeneration),
            (StaleMemberEpoch, 6, IllegalGeneration),
        ],
        _ => &[],
    }
}

const NO_VERSION: i16 = i16::MAX;

#[cfg(test)]
mod tests {
    use thalweg_wire::messages::add_partitions_to_txn::{
        AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
    };
    use thalweg_wire::messages::{AddPartitionsToTxnResponse, EndTxnResponse};

    use super::*;

    /// Method: the numbers are those of Kafka's protocol guide, on both sides of each version that adds a code.
    #[test]
    fn a_code_is_replaced_up_to_the_version_that_adds_it() {
        for (api, code, known_from, older) in [
            (Api::Produce, 56, 4, 6),
            (Api::Produce, 120, 11, 48),
            (Api::Fetch, 56, 6, 6),
            (Api::Fetch, 78, 11, 6),
            (Api::ListOffsets, 78, 5, 5),
            (Api::OffsetCommit, 69, 9, 22),
            (Api::InitProducerId, 90, 4, 47),
            (Api::AddOffsetsToTxn, 90, 2, 47),
            (Api::TxnOffsetCommit, 14, 2, 15),
            (Api::TxnOffsetCommit, 51, 5, 15),
        ] {
            let given = |version| for_version(api, version, ErrorCode::from_code(code).unwrap()).code();
            assert_eq!([0, known_from - 1, known_from].map(given), [older, older, code], "{api}");
        }
    }

    #[test]
    fn codes_are_replaced_at_every_depth_and_others_stay() {
        let mut response = EndTxnResponse { error_code: 90, ..Default::default() };
        adapt(&mut response, 1);
        assert_eq!(response.error_code, 47);

        let results_by_partition = [90, 3, 0, 9_999].map(|partition_error_code| AddPartitionsToTxnPartitionResult {
            partition_index: 90,
            partition_error_code,
        });
        let topic =
            AddPartitionsToTxnTopicResult { name: "t".into(), results_by_partition: results_by_partition.into() };
        let mut response =
            AddPartitionsToTxnResponse { results_by_topic_v3_and_below: vec![topic], ..Default::default() };
        adapt(&mut response, 1);
        let results = response.results_by_topic_v3_and_below[0].results_by_partition.iter();
        let results = Vec::from_iter(results.map(|one| (one.partition_index, one.partition_error_code)));
        assert_eq!(results, [(90, 47), (90, 3), (90, 0), (90, 9_999)]);
    }
}
