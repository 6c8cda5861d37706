//! ShareFetch (key 78): acquires records for a member of a share group, and acknowledges earlier ones (KIP-932).
//!
//! 2 adds the acquire mode (KIP-1206) and the renewal of locks (KIP-1222).

use bytes::Bytes;
use thalweg_model::TopicId;

message! {
    ShareFetchRequest: ShareFetch, 1..=2, flexible 0; {
        [0.., null 0..] group_id: Option<String> = None;
        [0.., null 0..] member_id: Option<String> = Some(String::new());
        /// 0 opens a session, -1 closes it; otherwise one more than in the previous request.
        [0..] share_session_epoch: i32;
        [0..] max_wait_ms: i32;
        [0..] min_bytes: i32;
        [0..] max_bytes: i32 = i32::MAX;
        [1..] max_records: i32;
        [1..] batch_size: i32;
        /// 0: whole batches, which may exceed `max_records`; 1: at most `max_records`.
        [2..] share_acquire_mode: i8;
        [2..] is_renew_ack: bool;
        [0..] topics: Vec<FetchTopic>;
        [0..] forgotten_topics_data: Vec<ForgottenTopic>;
    }
}

structure! {
    FetchTopic {
        [0..] topic_id: TopicId;
        [0..] partitions: Vec<FetchPartition>;
    }

    ForgottenTopic {
        [0..] topic_id: TopicId;
        [0..] partitions: Vec<i32>;
    }

    FetchPartition {
        [0..] partition_index: i32;
        [0..] acknowledgement_batches: Vec<AcknowledgementBatch>;
    }

    AcknowledgementBatch {
        [0..] first_offset: i64;
        /// Inclusive.
        [0..] last_offset: i64;
        /// One for all offsets, or one for each: 0 gap, 1 accept, 2 release, 3 reject, 4 renew.
        [0..] acknowledge_types: Vec<i8>;
    }
}

message! {
    ShareFetchResponse: ShareFetch, 1..=2, flexible 0; {
        [0..] throttle_time_ms: i32;
        [0..] error_code: i16;
        [0.., null 0..] error_message: Option<String> = None;
        [1..] acquisition_lock_timeout_ms: i32;
        [0..] responses: Vec<ShareFetchableTopicResponse>;
        [0..] node_endpoints: Vec<NodeEndpoint>;
    }
}

structure! {
    ShareFetchableTopicResponse {
        [0..] topic_id: TopicId;
        [0..] partitions: Vec<PartitionData>;
    }

    NodeEndpoint {
        [0..] node_id: i32;
        [0..] host: String;
        [0..] port: i32;
        [0.., null 0..] rack: Option<String> = None;
    }

    PartitionData {
        [0..] partition_index: i32;
        [0..] error_code: i16;
        [0.., null 0..] error_message: Option<String> = None;
        [0..] acknowledge_error_code: i16;
        [0.., null 0..] acknowledge_error_message: Option<String> = None;
        [0..] current_leader: LeaderIdAndEpoch;
        [0..] records: Bytes;
        [0..] acquired_records: Vec<AcquiredRecords>;
    }

    LeaderIdAndEpoch {
        [0..] leader_id: i32;
        [0..] leader_epoch: i32;
    }

    AcquiredRecords {
        [0..] first_offset: i64;
        /// Inclusive.
        [0..] last_offset: i64;
        [0..] delivery_count: i16;
    }
}
