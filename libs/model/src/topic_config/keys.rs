//! The table of topic keys.

use super::{ConfigKey, ConfigType};

const fn entry(name: &'static str, kind: ConfigType, default: &'static str, doc: &'static str) -> ConfigKey {
    ConfigKey { name, kind, default, doc }
}

/// Every key a topic takes, in the order of names. All but a few, such as `durability`, are Kafka's (4.4).
pub const KEYS: &[ConfigKey] = &[
    entry("cleanup.policy", ConfigType::List, "delete", "delete old segments, compact by key, or both"),
    entry(
        "compression.gzip.level",
        ConfigType::Int,
        "-1",
        "1 to 9, or -1 for 6; for batches that the broker compresses",
    ),
    entry(
        "compression.lz4.level",
        ConfigType::Int,
        "9",
        "1 to 17, for batches that the broker compresses; 9 is the fast compressor",
    ),
    entry(
        "compression.type",
        ConfigType::String,
        "producer",
        "what batches are stored as; producer leaves them as sent",
    ),
    entry("compression.zstd.level", ConfigType::Int, "3", "-131072 to 22, for batches that the broker compresses"),
    entry("delete.retention.ms", ConfigType::Long, "86400000", "how long compaction keeps a tombstone"),
    entry("deletion.protection", ConfigType::Boolean, "false", "refuse deleting, trimming and a shorter retention"),
    entry(
        "durability",
        ConfigType::String,
        "flushed",
        "flushed: acknowledged means on disk; replicated: in the page cache of the in-sync replicas",
    ),
    entry("errors.deadletterqueue.group.enable", ConfigType::Boolean, "false", "share groups may write dead letters"),
    entry("file.delete.delay.ms", ConfigType::Long, "60000", "how long a deleted segment's file stays"),
    entry("flush.messages", ConfigType::Long, "9223372036854775807", "flush after this many records"),
    entry("flush.ms", ConfigType::Long, "5", "flush at the latest this long after the first unflushed record"),
    entry(
        "follower.replication.throttled.replicas",
        ConfigType::List,
        "",
        "has no effect and gives a warning: the throttle rates apply to every replica that is being moved",
    ),
    entry("index.interval.bytes", ConfigType::Int, "4096", "bytes of log between two index entries"),
    entry(
        "leader.replication.throttled.replicas",
        ConfigType::List,
        "",
        "has no effect and gives a warning: the throttle rates apply to every replica that is being moved",
    ),
    entry("local.retention.bytes", ConfigType::Long, "-2", "uploaded bytes kept on disk; -2 for retention.bytes"),
    entry("local.retention.ms", ConfigType::Long, "-2", "how long uploaded records stay on disk; -2 for retention.ms"),
    entry(
        "max.compaction.lag.ms",
        ConfigType::Long,
        "9223372036854775807",
        "the longest that a record stays uncompacted",
    ),
    entry(
        "max.decompressed.message.bytes",
        ConfigType::Int,
        "2147483639",
        "the largest record accepted in a compressed batch",
    ),
    entry("max.message.bytes", ConfigType::Int, "1048588", "the largest batch accepted, as sent"),
    entry("message.timestamp.after.max.ms", ConfigType::Long, "3600000", "how far a timestamp may lie in the future"),
    entry(
        "message.timestamp.before.max.ms",
        ConfigType::Long,
        "9223372036854775807",
        "how far a timestamp may lie in the past",
    ),
    entry(
        "message.timestamp.type",
        ConfigType::String,
        "CreateTime",
        "whose clock stamps records: the producer's or the broker's",
    ),
    entry(
        "min.cleanable.dirty.ratio",
        ConfigType::Double,
        "0.5",
        "how much of a log must be uncompacted before compaction runs",
    ),
    entry("min.compaction.lag.ms", ConfigType::Long, "0", "the shortest that a record stays uncompacted"),
    entry(
        "min.insync.replicas",
        ConfigType::Int,
        "2",
        "fewer in-sync replicas than this refuse acks=all; if unset, 1 with fewer than three replicas",
    ),
    entry(
        "preallocate",
        ConfigType::Boolean,
        "false",
        "true has no effect and gives a warning: segment files grow as records are appended",
    ),
    entry(
        "remote.copy.lag.bytes",
        ConfigType::Long,
        "-1",
        "a delayed upload starts at this backlog; -1 for local.retention.bytes",
    ),
    entry("remote.copy.lag.ms", ConfigType::Long, "0", "delays uploads by this long; -1 for local.retention.ms"),
    entry("remote.log.copy.disable", ConfigType::Boolean, "false", "pauses uploads; the bucket stays readable"),
    entry("remote.log.delete.on.disable", ConfigType::Boolean, "false", "switching tiering off deletes the objects"),
    entry("remote.storage.enable", ConfigType::Boolean, "false", "copy records to the bucket"),
    entry("remote.upload.interval.ms", ConfigType::Long, "600000", "the longest that a record waits for its upload"),
    entry(
        "retention.basis",
        ConfigType::String,
        "arrival",
        "arrival: a record ages from its arrival if that is later than its timestamp; timestamp: as in Kafka",
    ),
    entry("retention.bytes", ConfigType::Long, "-1", "bytes kept per partition; -1 for no limit"),
    entry("retention.groups", ConfigType::List, "", "groups whose unread records retention.ms does not delete"),
    entry("retention.ms", ConfigType::Long, "604800000", "how long records are kept; -1 for ever"),
    entry("segment.bytes", ConfigType::Int, "1073741824", "a segment is closed at this size"),
    entry("segment.index.bytes", ConfigType::Int, "10485760", "the largest index of a segment"),
    entry("segment.jitter.ms", ConfigType::Long, "0", "spreads closing by time over this long"),
    entry("segment.ms", ConfigType::Long, "604800000", "a segment is closed at this age"),
    entry(
        "unclean.leader.election.enable",
        ConfigType::Boolean,
        "false",
        "true has no effect and gives a warning: only an operator starts an unclean election",
    ),
];

/// Keys that a topic shows only if it sets them: one of Kafka's own tests, and those that Kafka 4.0 removed. A copy of a topic from
/// Kafka 3 may have them. Only `message.downconversion.enable` has an effect.
pub const UNLISTED_KEYS: &[ConfigKey] = &[
    entry("internal.segment.bytes", ConfigType::Int, "", "only Kafka's own tests use it; set segment.bytes"),
    entry(
        "message.downconversion.enable",
        ConfigType::Boolean,
        "",
        "false refuses the consumers that need message format 0 or 1",
    ),
    entry("message.format.version", ConfigType::String, "", "all batches have format 2, as in Kafka 4"),
    entry(
        "message.timestamp.difference.max.ms",
        ConfigType::Long,
        "",
        "Kafka 4 replaced it with message.timestamp.before.max.ms and message.timestamp.after.max.ms",
    ),
];
