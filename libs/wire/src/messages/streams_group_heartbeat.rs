//! StreamsGroupHeartbeat (key 88): the one call of a Kafka Streams thread to its group (KIP-1071).

message! {
    StreamsGroupHeartbeatRequest: StreamsGroupHeartbeat, 0..=1, flexible 0; {
        [0..] group_id: String;
        [0..] member_id: String;
        [0..] member_epoch: i32;
        [0..] endpoint_information_epoch: i32;
        [0.., null 0..] instance_id: Option<String> = None;
        [0.., null 0..] rack_id: Option<String> = None;
        [0..] rebalance_timeout_ms: i32 = -1;
        [0.., null 0..] topology: Option<Topology> = None;
        [0.., null 0..] active_tasks: Option<Vec<TaskIds>> = None;
        [0.., null 0..] standby_tasks: Option<Vec<TaskIds>> = None;
        [0.., null 0..] warmup_tasks: Option<Vec<TaskIds>> = None;
        [0.., null 0..] process_id: Option<String> = None;
        [0.., null 0..] user_endpoint: Option<Endpoint> = None;
        [0.., null 0..] client_tags: Option<Vec<KeyValue>> = None;
        [0.., null 0..] task_offsets: Option<Vec<TaskOffset>> = None;
        [0.., null 0..] task_end_offsets: Option<Vec<TaskOffset>> = None;
        [0..] shutdown_application: bool;
    }
}

structure! {
    Topology {
        [0..] epoch: i32;
        [0..] subtopologies: Vec<Subtopology>;
    }

    Subtopology {
        [0..] subtopology_id: String;
        [0..] source_topics: Vec<String>;
        [0..] source_topic_regex: Vec<String>;
        [0..] state_changelog_topics: Vec<TopicInfo>;
        [0..] repartition_sink_topics: Vec<String>;
        [0..] repartition_source_topics: Vec<TopicInfo>;
        [0..] copartition_groups: Vec<CopartitionGroup>;
    }

    /// Positions in the subtopology's lists of the same names.
    CopartitionGroup {
        [0..] source_topics: Vec<i16>;
        [0..] source_topic_regex: Vec<i16>;
        [0..] repartition_source_topics: Vec<i16>;
    }

    TopicInfo {
        [0..] name: String;
        [0..] partitions: i32;
        [0..] replication_factor: i16;
        [0..] topic_configs: Vec<KeyValue>;
    }

    KeyValue {
        [0..] key: String;
        [0..] value: String;
    }

    Endpoint {
        [0..] host: String;
        [0..] port: u16;
    }

    TaskOffset {
        [0..] subtopology_id: String;
        [0..] partition: i32;
        [0..] offset: i64;
    }

    TaskIds {
        [0..] subtopology_id: String;
        [0..] partitions: Vec<i32>;
    }
}

message! {
    StreamsGroupHeartbeatResponse: StreamsGroupHeartbeat, 0..=1, flexible 0; {
        [0..] throttle_time_ms: i32;
        [0..] error_code: i16;
        [0.., null 0..] error_message: Option<String> = None;
        [0..] member_id: String;
        [0..] member_epoch: i32;
        [0..] heartbeat_interval_ms: i32;
        [0..=0] acceptable_recovery_lag_legacy: i32;
        [0..] task_offset_interval_ms: i32;
        [1..] acceptable_recovery_lag: i64 = -1;
        [0.., null 0..] status: Option<Vec<Status>> = Some(Vec::new());
        [0.., null 0..] active_tasks: Option<Vec<TaskIds>> = None;
        [0.., null 0..] standby_tasks: Option<Vec<TaskIds>> = None;
        [0.., null 0..] warmup_tasks: Option<Vec<TaskIds>> = None;
        [1..] topology_description_required: bool;
        [0..] endpoint_information_epoch: i32;
        [0.., null 0..] partitions_by_user_endpoint: Option<Vec<EndpointToPartitions>> = None;
    }
}

structure! {
    Status {
        [0..] status_code: i8;
        [0..] status_detail: String;
    }

    EndpointToPartitions {
        [0..] user_endpoint: Endpoint;
        [0..] active_partitions: Vec<TopicPartition>;
        [0..] standby_partitions: Vec<TopicPartition>;
    }

    TopicPartition {
        [0..] topic: String;
        [0..] partitions: Vec<i32>;
    }
}
