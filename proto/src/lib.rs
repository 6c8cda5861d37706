//! gRPC contracts between brokers and coordinators, and the stored form of the coordinators' state.

mod clocks;
mod codec;
mod compat;
mod consumer;
pub mod dismissal;
pub mod headers;
mod limit;
mod link;
pub mod link_kinds;
pub mod metadata;
mod quota;
mod security;
mod share;
pub mod stamp;
pub mod timeline;

use std::fmt;
use std::ops::RangeInclusive;

pub use crate::compat::extension;

/// Generated from `proto/thalweg/v1`.
pub mod v1 {
    tonic::include_proto!("thalweg.v1");
    tonic::include_proto!("servers/thalweg.v1");
}

/// The levels of the feature `thalweg.version` that this program supports (REPLICATION R4). Each addition to commands
/// or records needs a new level; none has been dropped yet.
pub const LEVELS: RangeInclusive<u32> = 1..=17;

/// The level from which brokers apply `log.durability`, because the coordinators do.
pub const LEVEL_OF_ONE_DURABILITY: u32 = 6;

/// The level of the `Replicas` service, of records of accepted losses, and of log start markers.
pub const LEVEL_OF_REPAIR: u32 = 8;

/// A reading of a clock that takes longer than this to reach a coordinator, or to be answered, is not used.
pub const CLOCK_DELAY_MS_MAX: i64 = 2_000;

/// At which logs store when records with future or missing timestamps arrived.
pub const LEVEL_OF_ARRIVAL_TIMES: u32 = 12;

/// The level at which logs are compacted. Older binaries treat the resulting offset gaps as damage.
pub const LEVEL_OF_COMPACTION: u32 = 9;

/// The level of the transaction registry and the transaction APIs.
pub const LEVEL_OF_TRANSACTIONS: u32 = 9;

/// The level of users and ACLs.
pub const LEVEL_OF_SECURITY: u32 = 10;

/// The level of node certificates.
pub const LEVEL_OF_NODE_IDENTITY: u32 = 11;

/// The level at which the brokers' catalogs hold the configuration of groups.
pub const LEVEL_OF_GROUP_CATALOG: u32 = 12;

/// The level at which a share partition's state counts the records that were deleted unprocessed.
pub const LEVEL_OF_DELETED_JOBS: u32 = 12;

/// The level at which a broker's catalog may continue in a file of changes.
pub const LEVEL_OF_CATALOG_CHANGES: u32 = 12;

/// The level at which the coordinators keep the ids of deleted topics.
pub const LEVEL_OF_DELETED_TOPICS: u32 = 12;

/// The level at which every coordinator has the `Lags` service.
pub const LEVEL_OF_LAGS: u32 = 12;

/// The level of `retention.groups` and the `RetentionGroups` service.
pub const LEVEL_OF_RETENTION_GROUPS: u32 = 13;

/// The level at which every coordinator has the `GroupChanges` service, and brokers serve `__consumer_offsets`.
pub const LEVEL_OF_OFFSETS_TOPIC: u32 = 12;

/// The level of tiered storage.
pub const LEVEL_OF_TIERING: u32 = 12;

/// From this level on, a topic accepts every configuration that Kafka 4.4 accepts.
pub const LEVEL_OF_KAFKA_VALUES: u32 = 12;

/// The level at which a link can take over local topics.
pub const LEVEL_OF_FAILBACK: u32 = 13;

/// The level at which the coordinators count the offsets that a link's source deleted before they were copied.
pub const LEVEL_OF_EXPIRED_COUNTS: u32 = 13;

/// From this level on, share groups can delay their retries.
pub const LEVEL_OF_RETRY_DELAYS: u32 = 13;

/// From this level on, topics can refuse records without a schema id.
pub const LEVEL_OF_SCHEMA_VALIDATION: u32 = 13;

/// The level at which links store what is missing, follow group settings and deletions, and protect groups that have moved.
pub const LEVEL_OF_COMPLETE_LINKS: u32 = 13;

/// The level at which a link can be a standby, can be reversed after its own promotion, and rewinds the bucket.
pub const LEVEL_OF_STANDBY: u32 = 14;

/// The level at which a leader hands its partition over before a planned election.
pub const LEVEL_OF_HANDOVER: u32 = 15;

/// The level of cluster links.
pub const LEVEL_OF_LINKS: u32 = 12;

/// The level of the schema registry.
pub const LEVEL_OF_SCHEMAS: u32 = 12;

/// The level at which schemas follow links, and imported schemas keep their GUIDs.
pub const LEVEL_OF_LINKED_SCHEMAS: u32 = 13;

/// The refusal of a change of schemas below that level.
pub const SCHEMAS_NEED_LEVEL: &str =
    "schemas need level 12 of thalweg.version; upgrade every node, then run `thalweg cluster upgrade finalize`";

/// The cluster-wide property that names the bucket.
pub const BUCKET_URL_KEY: &str = "remote.storage.url";

/// The level of automatic rebalancing.
pub const LEVEL_OF_AUTO_REBALANCE: u32 = 12;

/// The cluster-wide property that turns automatic rebalancing on. Its other properties have this prefix.
pub const AUTO_REBALANCE_KEY: &str = "rebalance.auto";

/// The most replicas in a broker's report of its disk.
pub const DISK_REPORT_REPLICAS_MAX: usize = 2_000;

/// The level from which the disconnect grace of group members can be stored.
pub const LEVEL_OF_DISCONNECT_GRACE: u32 = 15;

/// A cluster that is founded at this level or above stores [`FOUNDING_FLUSH_INTERVAL_MS`].
pub const LEVEL_OF_LATE_SYNCS: u32 = 16;
/// The `log.flush.interval.ms` of a new cluster.
pub const FOUNDING_FLUSH_INTERVAL_MS: &str = "250";

/// The level of `share.ordering`, and of [`v1::ShareState::undelivered`].
pub const LEVEL_OF_KEY_ORDER: u32 = 15;

/// The level of `classic.assignment` and of pauses.
pub const LEVEL_OF_PAUSES: u32 = 16;

/// The level at which the coordinators store each group's last reset of offsets.
pub const LEVEL_OF_RESETS: u32 = 16;

/// The level of `deletion.protection`.
pub const LEVEL_OF_PROTECTION: u32 = 16;

/// The level of limits on topic prefixes.
pub const LEVEL_OF_LIMITS: u32 = 16;

/// Every broker obeys ACLs for `Group:NAME`.
pub const LEVEL_OF_USER_GROUPS: u32 = 16;

/// The level of the defaults of release 0.8.0 that all nodes must agree on.
pub const LEVEL_OF_SAFE_DEFAULTS: u32 = 17;

/// The level of client quotas.
pub const LEVEL_OF_QUOTAS: u32 = 11;

/// The level at which log directories have a journal. Older binaries refuse such a directory.
pub const LEVEL_OF_JOURNAL: u32 = 11;

/// The level of consumer groups (KIP-848), share groups (KIP-932) and group configs.
pub const LEVEL_OF_ASSIGNMENT: u32 = 11;

/// The level of streams groups (KIP-1071).
pub const LEVEL_OF_STREAMS_GROUPS: u32 = 12;

/// The level at which empty share groups expire.
pub const LEVEL_OF_SHARE_EXPIRY: u32 = 12;

/// The level from which a cluster issues producer ids from a range of its own.
pub const LEVEL_OF_OWN_PRODUCER_IDS: u32 = 12;

/// Such ranges begin at or above this id. Kafka, and Thalweg up to release 0.2.0, count from 0.
pub const OWN_PRODUCER_ID_MIN: i64 = 1 << 40;

/// Below that level, the coordinators skip to a random id above this one.
pub const SKIPPED_PRODUCER_ID_COUNT: i32 = 1 << 30;

/// The most ACLs or credentials that one request changes.
pub const SECURITY_CHANGES_MAX: usize = thalweg_model::limits::CHANGES_MAX;

/// The refusal for a broker process that started before the registries were recovered. A node restarts when it gets it.
pub const RESTART_AFTER_RECOVERY: &str = "the registries were recovered; the broker must restart and report its logs";

/// What nodes with logins need before they may form a cluster.
pub const NODE_CHOICE: &str = "Give the nodes certificates (docs/operate/security.md). Or, if only the nodes can reach the \
    gRPC port and the inter-broker listener, start every broker with node.authentication=off \
    (KAFKA_NODE_AUTHENTICATION=off among Kafka's variables)";

impl v1::Levels {
    /// The levels that this program supports.
    pub fn ours() -> v1::Levels {
        v1::Levels { min: *LEVELS.start(), max: *LEVELS.end() }
    }

    pub fn contains(&self, level: u32) -> bool {
        (self.min..=self.max).contains(&level)
    }
}

impl fmt::Display for v1::Levels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}", self.min, self.max)
    }
}
