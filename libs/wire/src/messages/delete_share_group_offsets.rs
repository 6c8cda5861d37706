//! DeleteShareGroupOffsets (key 92): deletes an empty share group's state for some topics (KIP-932).

use thalweg_model::TopicId;

message! {
    DeleteShareGroupOffsetsRequest: DeleteShareGroupOffsets, 0..=0, flexible 0; {
        [0..] group_id: String;
        [0..] topics: Vec<DeleteShareGroupOffsetsRequestTopic>;
    }
}

structure! {
    DeleteShareGroupOffsetsRequestTopic {
        [0..] topic_name: String;
    }
}

message! {
    DeleteShareGroupOffsetsResponse: DeleteShareGroupOffsets, 0..=0, flexible 0; {
        [0..] throttle_time_ms: i32;
        [0..] error_code: i16;
        [0.., null 0..] error_message: Option<String> = None;
        [0..] responses: Vec<DeleteShareGroupOffsetsResponseTopic>;
    }
}

structure! {
    DeleteShareGroupOffsetsResponseTopic {
        [0..] topic_name: String;
        [0..] topic_id: TopicId;
        [0..] error_code: i16;
        [0.., null 0..] error_message: Option<String> = None;
    }
}
