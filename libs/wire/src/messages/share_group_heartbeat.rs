//! ShareGroupHeartbeat (key 76): joins, leaves and keeps the membership of a share group (KIP-932).

use thalweg_model::TopicId;

message! {
    ShareGroupHeartbeatRequest: ShareGroupHeartbeat, 1..=1, flexible 0; {
        [0..] group_id: String;
        [0..] member_id: String;
        [0..] member_epoch: i32;
        [0.., null 0..] rack_id: Option<String> = None;
        [0.., null 0..] subscribed_topic_names: Option<Vec<String>> = None;
    }
}

message! {
    ShareGroupHeartbeatResponse: ShareGroupHeartbeat, 1..=1, flexible 0; {
        [0..] throttle_time_ms: i32;
        [0..] error_code: i16;
        [0.., null 0..] error_message: Option<String> = None;
        [0.., null 0..] member_id: Option<String> = None;
        [0..] member_epoch: i32;
        [0..] heartbeat_interval_ms: i32;
        [0.., null 0..] assignment: Option<Assignment> = None;
    }
}

structure! {
    Assignment {
        [0..] topic_partitions: Vec<TopicPartitions>;
    }

    TopicPartitions {
        [0..] topic_id: TopicId;
        [0..] partitions: Vec<i32>;
    }
}
