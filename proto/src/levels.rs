//! Every level of the feature `thalweg.version` (REPLICATION R4).
//!
//! Raft replicates commands, so a log replays under the rules of the level at which it was written. Only those rules and the stored
//! forms test a level below [`SERVING_LEVEL_MIN`].

use std::fmt;
use std::ops::RangeInclusive;

use crate::v1;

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

/// The levels whose data this program reads. Each addition to commands or records needs a new one.
pub const LEVELS: RangeInclusive<u32> = 1..=17;

/// The highest level of the previous release. A cluster below it serves no client until it has raised itself to it.
pub const SERVING_LEVEL_MIN: u32 = 16;

/// Ends the message of a node that meets one of another version below that level.
pub const UPGRADE_WAYS: &str = "and the cluster is below feature level 16, where the two cannot run together. Either stop \
    all nodes, and then start them all with the newer version. Or, to upgrade without an outage, first bring every node to \
    release 0.7.0 and run `thalweg cluster upgrade finalize` (docs/operate/upgrading.md)";

/// The level of the defaults of release 0.8.0 that all nodes must agree on.
pub const LEVEL_OF_SAFE_DEFAULTS: u32 = 17;
/// From this level on, a link copies the pauses of its groups.
pub const LEVEL_OF_LINKED_PAUSES: u32 = 17;
/// From this level on, a link stores its source's log starts, and limits do not count the records below them.
pub const LEVEL_OF_SOURCE_STARTS: u32 = 17;
/// From this level on, the registries store where a group starts, and what it subscribes to while it has no members.
pub const LEVEL_OF_STARTS: u32 = 17;
/// From this level on, a deleted topic stays restorable for a time.
pub const LEVEL_OF_UNDELETION: u32 = 17;
/// From this level on, the journal of a log directory may have compressed frames.
pub const LEVEL_OF_COMPRESSED_JOURNALS: u32 = 17;

/// A cluster that is founded at this level or above stores [`crate::FOUNDING_FLUSH_INTERVAL_MS`].
pub const LEVEL_OF_LATE_SYNCS: u32 = 16;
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
/// From this level on, a topic that is created again continues the leader epochs of deleted ones.
pub const LEVEL_OF_CONTINUED_EPOCHS: u32 = 16;
/// From this level on, registrations have a `joined_epoch`.
pub const LEVEL_OF_JOINS: u32 = 16;
/// From this level on, several brokers can be named as slow at once.
pub const LEVEL_OF_SEVERAL_MARKS: u32 = 16;
/// From this level on, groups start added partitions at their first record.
pub const LEVEL_OF_FIRST_RECORDS: u32 = 16;

/// The level at which a leader hands its partition over before a planned election.
pub const LEVEL_OF_HANDOVER: u32 = 15;
/// The level from which the disconnect grace of group members can be stored.
pub const LEVEL_OF_DISCONNECT_GRACE: u32 = 15;
/// The level of `share.ordering`, and of [`v1::ShareState::undelivered`].
pub const LEVEL_OF_KEY_ORDER: u32 = 15;
/// From this level on, the metadata has each broker's fencing index. Below it, the index is 0.
pub const LEVEL_OF_STAMPS: u32 = 15;
/// From this level on, an unclean election prefers an eligible leader replica.
pub const LEVEL_OF_ELR_FIRST: u32 = 15;
/// The level of the marks of slow brokers.
pub const LEVEL_OF_SLOW_BROKERS: u32 = 15;

/// The level at which a link can be a standby, can be reversed after its own promotion, and rewinds the bucket.
pub const LEVEL_OF_STANDBY: u32 = 14;
/// From this level on, the registries store each broker's security settings.
pub const LEVEL_OF_ACCESS: u32 = 14;

/// The level of `retention.groups` and the `RetentionGroups` service.
pub const LEVEL_OF_RETENTION_GROUPS: u32 = 13;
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
/// The level at which schemas follow links, and imported schemas keep their GUIDs.
pub const LEVEL_OF_LINKED_SCHEMAS: u32 = 13;
/// From this level on, commands and records are stored without carriers.
pub const LEVEL_OF_OWN_NAMES: u32 = 13;
/// From this level on, new replicas are spread evenly over racks of different sizes.
pub const LEVEL_OF_EVEN_RACKS: u32 = 13;

/// The level at which the brokers' catalogs hold the configuration of groups.
pub const LEVEL_OF_GROUP_CATALOG: u32 = 12;
/// The level at which the coordinators keep the ids of deleted topics.
pub const LEVEL_OF_DELETED_TOPICS: u32 = 12;
/// The level of tiered storage.
pub const LEVEL_OF_TIERING: u32 = 12;
/// From this level on, a topic accepts every configuration that Kafka 4.4 accepts.
pub const LEVEL_OF_KAFKA_VALUES: u32 = 12;
/// The level of cluster links.
pub const LEVEL_OF_LINKS: u32 = 12;
/// The level of the schema registry.
pub const LEVEL_OF_SCHEMAS: u32 = 12;
/// The level of automatic rebalancing.
pub const LEVEL_OF_AUTO_REBALANCE: u32 = 12;
/// The level of streams groups (KIP-1071).
pub const LEVEL_OF_STREAMS_GROUPS: u32 = 12;
/// The level at which empty share groups expire.
pub const LEVEL_OF_SHARE_EXPIRY: u32 = 12;
/// The level from which a cluster issues producer ids from a range of its own.
pub const LEVEL_OF_OWN_PRODUCER_IDS: u32 = 12;
/// From this level on, the lists in configuration values are bounded.
pub const LEVEL_OF_BOUNDED_LISTS: u32 = 12;
/// From this level on, a move ends only after its partition's leader has recovered from an unclean election.
pub const LEVEL_OF_MOVE_AFTER_RECOVERY: u32 = 12;
/// From this level on, the registries store that a broker's certificate has expired.
pub const LEVEL_OF_EXPIRED_CERTIFICATES: u32 = 12;
/// From this level on, followers are not always the leader's neighbours.
pub const LEVEL_OF_SPREAD_SUCCESSORS: u32 = 12;

/// The level of node certificates.
pub const LEVEL_OF_NODE_IDENTITY: u32 = 11;
/// The level of client quotas.
pub const LEVEL_OF_QUOTAS: u32 = 11;
/// The level of consumer groups (KIP-848), share groups (KIP-932) and group configs.
pub const LEVEL_OF_ASSIGNMENT: u32 = 11;

/// The level of users and ACLs.
pub const LEVEL_OF_SECURITY: u32 = 10;

/// The level at which logs are compacted, and topics know every key of Kafka 4.4.
pub const LEVEL_OF_COMPACTION: u32 = 9;
/// The level of the transaction registry and the transaction APIs.
pub const LEVEL_OF_TRANSACTIONS: u32 = 9;
/// From this level on, a request that names a topic both by name and by id does not delete it.
pub const LEVEL_OF_NAME_OR_ID: u32 = 9;

/// The level of the `Replicas` service, of records of accepted losses, and of log start markers.
pub const LEVEL_OF_REPAIR: u32 = 8;
/// From this level on, the registries can be recovered, and a coordinator id can be bound to new data.
pub const LEVEL_OF_RECOVERY: u32 = 8;
/// From this level on, the registries store the brokers' shortages.
pub const LEVEL_OF_RESOURCES: u32 = 8;
/// From this level every new topic inherits `min.insync.replicas`, capped at the replica count.
pub const LEVEL_OF_INHERITED_MIN_ISR: u32 = 8;

/// From this level on, a topic that becomes `flushed` counts as such on a broker only once that broker has synced the
/// records that it counted before.
pub const LEVEL_OF_SYNCED_CHANGES: u32 = 7;

/// The level from which brokers apply `log.durability`, because the coordinators do.
pub const LEVEL_OF_ONE_DURABILITY: u32 = 6;
/// From this level on, a missing log directory loses only the replicas that no other directory has.
pub const LEVEL_OF_HELD_REPLICAS: u32 = 6;
/// From this level on, an unclean election chooses a replica with a doubtful disk only if there is no other.
pub const LEVEL_OF_DOUBTED_LAST: u32 = 6;

/// From this level on, a registration with other directories must know of the registration that it replaces.
pub const LEVEL_OF_REPLACEMENTS: u32 = 5;

/// From this level on, a registration stores the levels that its broker supports.
pub const LEVEL_OF_LEVELS: u32 = 4;
/// From this level on, the cluster-wide keys are checked and applied.
pub const LEVEL_OF_CLUSTER_KEYS: u32 = 4;
/// From this level on, the registries assign node ids, and never one twice.
pub const LEVEL_OF_NODE_IDS: u32 = 4;
/// From this level on, the replicas of a new partition whose brokers are down are eligible to lead.
pub const LEVEL_OF_ELIGIBLE_AT_FIRST: u32 = 4;
