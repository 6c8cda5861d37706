//! gRPC contracts between brokers and coordinators, and the stored form of the coordinators' state.

mod clocks;
mod codec;
mod consumer;
pub mod dismissal;
pub mod headers;
mod levels;
mod limit;
mod link;
mod metadata;
mod offset_set;
mod quota;
mod security;
mod share;
pub mod stamp;
pub mod subscription;
pub mod timeline;
pub mod undeletion;

pub use crate::levels::*;
pub use crate::offset_set::OffsetSet;

/// Generated from `proto/thalweg/v1`.
pub mod v1 {
    tonic::include_proto!("thalweg.v1");
    tonic::include_proto!("servers/thalweg.v1");
}

/// A reading of a clock that takes longer than this to reach a coordinator, or to be answered, is not used.
pub const CLOCK_DELAY_MS_MAX: i64 = 2_000;

/// The refusal of a change of schemas below [`LEVEL_OF_SCHEMAS`].
pub const SCHEMAS_NEED_LEVEL: &str =
    "schemas need level 12 of thalweg.version; upgrade every node, then run `thalweg cluster upgrade finalize`";

/// The cluster-wide property that names the bucket.
pub const BUCKET_URL_KEY: &str = "remote.storage.url";

/// The cluster-wide property that turns automatic rebalancing on. Its other properties have this prefix.
pub const AUTO_REBALANCE_KEY: &str = "rebalance.auto";

/// The most replicas in a broker's report of its disk.
pub const DISK_REPORT_REPLICAS_MAX: usize = 2_000;

/// The `log.flush.interval.ms` of a new cluster.
pub const FOUNDING_FLUSH_INTERVAL_MS: &str = "250";

/// A cluster's own range of producer ids begins at or above this id. Kafka, and Thalweg up to release 0.2.0, count from 0.
pub const OWN_PRODUCER_ID_MIN: i64 = 1 << 40;

/// The most ACLs or credentials that one request changes.
pub const SECURITY_CHANGES_MAX: usize = thalweg_model::limits::CHANGES_MAX;

/// The refusal for a broker process that started before the registries were recovered. A node restarts when it gets it.
pub const RESTART_AFTER_RECOVERY: &str = "the registries were recovered; the broker must restart and report its logs";

/// What nodes with logins need before they may form a cluster.
pub const NODE_CHOICE: &str = "Give the nodes certificates (docs/operate/security.md). Or, if only the nodes can reach the \
    gRPC port and the inter-broker listener, start every broker with node.authentication=off \
    (KAFKA_NODE_AUTHENTICATION=off among Kafka's variables)";
