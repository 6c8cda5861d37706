//! ShareAcknowledge (key 79): acknowledges acquired records without fetching (KIP-932).
//!
//! 2 adds the renewal of locks (KIP-1222).

use thalweg_model::TopicId;

pub use super::share_fetch::{AcknowledgementBatch, LeaderIdAndEpoch, NodeEndpoint};

message! {
    ShareAcknowledgeRequest: ShareAcknowledge, 1..=2, flexible 0; {
        [0.., null 0..] group_id: Option<String> = None;
        [0.., null 0..] member_id: Option<String> = Some(String::new());
        /// 0 opens a session, -1 closes it; otherwise one more than in the previous request.
        [0..] share_session_epoch: i32;
        [2..] is_renew_ack: bool;
        [0..] topics: Vec<AcknowledgeTopic>;
    }
}

structure! {
    AcknowledgeTopic {
        [0..] topic_id: TopicId;
        [0..] partitions: Vec<AcknowledgePartition>;
    }

    AcknowledgePartition {
        [0..] partition_index: i32;
        [0..] acknowledgement_batches: Vec<AcknowledgementBatch>;
    }
}

message! {
    ShareAcknowledgeResponse: ShareAcknowledge, 1..=2, flexible 0; {
        [0..] throttle_time_ms: i32;
        [0..] error_code: i16;
        [0.., null 0..] error_message: Option<String> = None;
        [2..] acquisition_lock_timeout_ms: i32;
        [0..] responses: Vec<ShareAcknowledgeTopicResponse>;
        [0..] node_endpoints: Vec<NodeEndpoint>;
    }
}

structure! {
    ShareAcknowledgeTopicResponse {
        [0..] topic_id: TopicId;
        [0..] partitions: Vec<PartitionData>;
    }

    PartitionData {
        [0..] partition_index: i32;
        [0..] error_code: i16;
        [0.., null 0..] error_message: Option<String> = None;
        [0..] current_leader: LeaderIdAndEpoch;
    }
}
