//! ShareGroupDescribe (key 77): state and members of share groups (KIP-932).

use thalweg_model::TopicId;

message! {
    ShareGroupDescribeRequest: ShareGroupDescribe, 1..=1, flexible 0; {
        [0..] group_ids: Vec<String>;
        [0..] include_authorized_operations: bool;
    }
}

message! {
    ShareGroupDescribeResponse: ShareGroupDescribe, 1..=1, flexible 0; {
        [0..] throttle_time_ms: i32;
        [0..] groups: Vec<DescribedGroup>;
    }
}

structure! {
    DescribedGroup {
        [0..] error_code: i16;
        [0.., null 0..] error_message: Option<String> = None;
        [0..] group_id: String;
        [0..] group_state: String;
        [0..] group_epoch: i32;
        [0..] assignment_epoch: i32;
        [0..] assignor_name: String;
        [0..] members: Vec<Member>;
        [0..] authorized_operations: i32 = i32::MIN;
    }

    Assignment {
        [0..] topic_partitions: Vec<TopicPartitions>;
    }

    TopicPartitions {
        [0..] topic_id: TopicId;
        [0..] topic_name: String;
        [0..] partitions: Vec<i32>;
    }

    Member {
        [0..] member_id: String;
        [0.., null 0..] rack_id: Option<String> = None;
        [0..] member_epoch: i32;
        [0..] client_id: String;
        [0..] client_host: String;
        [0..] subscribed_topic_names: Vec<String>;
        [0..] assignment: Assignment;
    }
}
