//! The Kafka broker. It stores partition logs, serves clients, and keeps a copy of the cluster's metadata.
//!
//! Each folder uses only those after it: `node`, `network`, `api`, `share`, `link`, `replication`, `tier`, `partition`, `cluster`,
//! `transport`, `machine`. docs/internals/architecture.md lists the folders of each feature.

pub mod api;
mod cluster;
pub mod config;
mod error;
mod link;
pub mod machine;
mod metrics;
mod network;
mod node;
mod partition;
mod readiness;
mod replication;
mod share;
mod tier;
mod transport;

pub use api::services::Services;
pub use api::state::registered_ids::RegisteredIds;
pub use cluster::coordinator_client::CoordinatorClient;
pub use cluster::endpoints::{Interface, interfaces};
pub use cluster::quorum_probe;
pub use cluster::schema_client::SchemaClient;
pub use config::{Advertised, BrokerConfig, ListenerConfig};
pub use error::BrokerError;
pub use link::schemas::{LinkedRegistry, SchemaFollower, SchemaPass, SchemaReport};
pub use machine::api::authorizer::Groups;
pub use machine::link::subjects::SubjectUse;
pub use metrics::Metrics;
pub use network::http_gate;
pub use network::schema_gate::SchemaGate;
pub use network::token_gate::TokenGate;
pub use node::broker::Broker;
pub use node::safeguards::check_safeguards;
pub use node::topic_metrics;
pub use partition::disk::log_dirs::{Identity, boot_id, stored_identity};
pub use partition::partitions::Partition;
pub use readiness::Readiness;
