//! Admin requests.

pub mod alter_configs;
pub mod alter_partition_reassignments;
pub mod alter_replica_log_dirs;
pub mod config_resource;
pub mod create_partitions;
pub mod create_topics;
pub mod delete_topics;
pub mod describe_cluster;
pub mod describe_configs;
pub mod describe_log_dirs;
pub mod describe_quorum;
pub mod describe_topic_partitions;
pub mod elect_leaders;
pub mod incremental_alter_configs;
pub mod inspect;
mod inspect_compaction;
pub mod inspect_health;
pub mod inspect_node;
pub mod inspect_placement;
pub mod inspect_replicas;
pub mod list_config_resources;
pub mod list_partition_reassignments;
pub mod unregister_broker;
pub mod update_features;
