//! StreamsGroupDescribe (key 89): topology, members and tasks of streams groups (KIP-1071).

use super::streams_group_heartbeat::{Endpoint, KeyValue, TaskIds, TaskOffset, TopicInfo};

message! {
    StreamsGroupDescribeRequest: StreamsGroupDescribe, 0..=1, flexible 0; {
        [0..] group_ids: Vec<String>;
        [0..] include_authorized_operations: bool;
        [1..] include_topology_description: bool;
    }
}

message! {
    StreamsGroupDescribeResponse: StreamsGroupDescribe, 0..=1, flexible 0; {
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
        [0.., null 0..] topology: Option<Topology> = None;
        [0..] members: Vec<Member>;
        [0..] authorized_operations: i32 = i32::MIN;
        [1.., null 1..] topology_description: Option<TopologyDescription> = None;
        [1..] topology_description_status: i8;
        [1.., null 1..] assignor_name: Option<String> = None;
    }

    Topology {
        [0..] epoch: i32;
        [0.., null 0..] subtopologies: Option<Vec<Subtopology>> = None;
    }

    Subtopology {
        [0..] subtopology_id: String;
        [0..] source_topics: Vec<String>;
        [0..] repartition_sink_topics: Vec<String>;
        [0..] state_changelog_topics: Vec<TopicInfo>;
        [0..] repartition_source_topics: Vec<TopicInfo>;
    }

    Member {
        [0..] member_id: String;
        [0..] member_epoch: i32;
        [0.., null 0..] instance_id: Option<String> = None;
        [0.., null 0..] rack_id: Option<String> = None;
        [0..] client_id: String;
        [0..] client_host: String;
        [0..] topology_epoch: i32;
        [0..] process_id: String;
        [0.., null 0..] user_endpoint: Option<Endpoint> = None;
        [0..] client_tags: Vec<KeyValue>;
        [0..] task_offsets: Vec<TaskOffset>;
        [0..] task_end_offsets: Vec<TaskOffset>;
        [0..] assignment: Assignment;
        [0..] target_assignment: Assignment;
        [0..] is_classic: bool;
    }

    Assignment {
        [0..] active_tasks: Vec<TaskIds>;
        [0..] standby_tasks: Vec<TaskIds>;
        [0..] warmup_tasks: Vec<TaskIds>;
    }

    TopologyDescription {
        [1..] subtopologies: Vec<TopologyDescriptionSubtopology>;
        [1..] global_stores: Vec<TopologyDescriptionGlobalStore>;
    }

    TopologyDescriptionSubtopology {
        [1..] subtopology_id: String;
        [1..] nodes: Vec<TopologyDescriptionNode>;
    }

    TopologyDescriptionNode {
        [1..] name: String;
        [1..] node_type: i8;
        [1..] source_topics: Vec<String>;
        [1.., null 1..] sink_topic: Option<String> = None;
        [1..] stores: Vec<String>;
        [1..] successors: Vec<String>;
    }

    TopologyDescriptionGlobalStore {
        [1..] source: TopologyDescriptionNode;
        [1..] processor: TopologyDescriptionNode;
    }
}
