//! What can be set on a topic, under Kafka's names.

mod codecs;
mod keys;
mod min_isr;
pub mod protection;
pub mod retention_basis;
pub mod retention_groups;
mod schemas;
mod tiering;
mod unsupported;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

pub use codecs::CodecConfig;
pub use keys::{KEYS, UNLISTED_KEYS};
pub use min_isr::MinIsr;
pub use retention_basis::RetentionBasis;
pub use schemas::{SCHEMA_KEYS, SchemaValidation, is_schema_key};
pub use tiering::{TierConfig, is_tier_key};
pub use unsupported::{check_untiered, is_fixed, is_removed, is_unlisted, why_ignored, why_untiered};

/// When a record counts as stored (REPLICATION 3.1, 3.8).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Durability {
    /// A replica counts a record once it is on stable storage. One group commit serves every waiting partition.
    #[default]
    Flushed,
    /// A replica counts a record once the kernel has it; flushed after `flush.messages` or `flush.ms`.
    Replicated,
}

impl fmt::Display for Durability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Durability::Flushed => "flushed",
            Durability::Replicated => "replicated",
        })
    }
}

impl FromStr for Durability {
    type Err = &'static str;

    /// # Errors
    /// What is expected instead.
    fn from_str(text: &str) -> Result<Durability, &'static str> {
        match text.trim() {
            "flushed" => Ok(Durability::Flushed),
            "replicated" => Ok(Durability::Replicated),
            _ => Err("flushed or replicated"),
        }
    }
}

/// `compression.type`: what the broker turns batches into. `Producer` leaves them as they came.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CompressionType {
    #[default]
    Producer,
    Uncompressed,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

/// `message.timestamp.type`: whose clock stamps a record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TimestampType {
    #[default]
    CreateTime,
    LogAppendTime,
}

/// `cleanup.policy`: a set (KIP-71). The empty set keeps every record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanupPolicy {
    pub delete: bool,
    pub compact: bool,
}

/// The kinds of value, numbered as DescribeConfigs numbers them (KIP-569).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigType {
    Boolean = 1,
    String = 2,
    Int = 3,
    Long = 5,
    Double = 6,
    List = 7,
}

/// One key that a topic knows.
#[derive(Clone, Copy, Debug)]
pub struct ConfigKey {
    pub name: &'static str,
    pub kind: ConfigType,
    /// As text, in the form DescribeConfigs shows.
    pub default: &'static str,
    /// One sentence for people.
    pub doc: &'static str,
}

/// A topic's configuration with every default filled in.
///
/// Sizes in bytes, durations in milliseconds; `-1` means "no limit" where a field says so.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicConfig {
    pub cleanup_policy: CleanupPolicy,
    pub compression_type: CompressionType,
    pub delete_retention_ms: i64,
    pub durability: Durability,
    pub file_delete_delay_ms: i64,
    pub flush_messages: i64,
    pub flush_ms: i64,
    pub index_interval_bytes: i32,
    pub max_compaction_lag_ms: i64,
    pub max_message_bytes: i32,
    pub message_timestamp_after_max_ms: i64,
    pub message_timestamp_before_max_ms: i64,
    pub message_timestamp_type: TimestampType,
    pub min_cleanable_dirty_ratio: f64,
    pub min_compaction_lag_ms: i64,
    pub min_insync_replicas: MinIsr,
    pub preallocate: bool,
    pub retention_basis: RetentionBasis,
    /// `-1`: no limit by size.
    pub retention_bytes: i64,
    /// `-1`: no limit by time.
    pub retention_ms: i64,
    pub segment_bytes: i32,
    pub segment_index_bytes: i32,
    pub segment_jitter_ms: i64,
    pub segment_ms: i64,
    pub unclean_leader_election_enable: bool,
}

impl Default for TopicConfig {
    fn default() -> TopicConfig {
        TopicConfig::from_overrides(&BTreeMap::new()).expect("the defaults of KEYS are valid")
    }
}

impl TopicConfig {
    /// Reads overrides over the defaults of [`KEYS`].
    ///
    /// # Errors
    /// An unknown key (with the nearest known one) or a value that its key does not take; the caller's fault.
    pub fn from_overrides(overrides: &BTreeMap<String, String>) -> Result<TopicConfig, TopicConfigError> {
        TopicConfig::read(overrides, false)
    }

    /// As [`TopicConfig::from_overrides`], but refuses what clusters below level 12 refuse.
    ///
    /// # Errors
    /// Also some keys and values that Kafka accepts.
    pub fn from_overrides_strictly(overrides: &BTreeMap<String, String>) -> Result<TopicConfig, TopicConfigError> {
        TopicConfig::read(overrides, true)
    }

    fn read(overrides: &BTreeMap<String, String>, is_strict: bool) -> Result<TopicConfig, TopicConfigError> {
        for name in overrides.keys() {
            if key(name).is_none() && (is_strict || !is_unlisted(name)) {
                return Err(TopicConfigError::UnknownKey { key: name.clone(), nearest: nearest_key(name) });
            }
        }
        if is_strict {
            unsupported::check_fixed(overrides)?;
        }
        CodecConfig::from_overrides(overrides)?;
        TierConfig::from_overrides(overrides)?;
        SchemaValidation::from_overrides(overrides)?;
        let values = Values { overrides };
        values.read("errors.deadletterqueue.group.enable", parse_bool)?;
        values.read(protection::KEY, parse_bool)?;
        values.read(retention_groups::KEY, retention_groups::check)?;
        let (retention_bytes_min, index_bytes_min) = if is_strict { (-1, INDEX_BYTES_MIN) } else { (i64::MIN, 4) };
        let config = TopicConfig {
            cleanup_policy: values.read("cleanup.policy", parse_cleanup_policy)?,
            compression_type: values.read("compression.type", parse_compression_type)?,
            delete_retention_ms: values.at_least("delete.retention.ms", 0)?,
            durability: values.read("durability", Durability::from_str)?,
            file_delete_delay_ms: values.at_least("file.delete.delay.ms", 0)?,
            flush_messages: values.at_least("flush.messages", 1)?,
            flush_ms: values.at_least("flush.ms", 0)?,
            index_interval_bytes: values.at_least("index.interval.bytes", 0)?,
            max_compaction_lag_ms: values.at_least("max.compaction.lag.ms", 1)?,
            max_message_bytes: values.at_least("max.message.bytes", 0)?,
            message_timestamp_after_max_ms: values.at_least("message.timestamp.after.max.ms", 0)?,
            message_timestamp_before_max_ms: values.at_least("message.timestamp.before.max.ms", 0)?,
            message_timestamp_type: values.read("message.timestamp.type", parse_timestamp_type)?,
            min_cleanable_dirty_ratio: values.read("min.cleanable.dirty.ratio", |text| {
                // Java reads `0.5f` and `0.5d` as numbers.
                parse_ratio(text.strip_suffix(['f', 'F', 'd', 'D']).filter(|_| !is_strict).unwrap_or(text))
            })?,
            min_compaction_lag_ms: values.at_least("min.compaction.lag.ms", 0)?,
            min_insync_replicas: match overrides.contains_key(MinIsr::KEY) {
                true => MinIsr::Set(values.at_least(MinIsr::KEY, 1)?),
                false => MinIsr::Unset,
            },
            preallocate: values.read("preallocate", parse_bool)?,
            retention_basis: values.read(retention_basis::KEY, RetentionBasis::parse)?,
            retention_bytes: values.at_least("retention.bytes", retention_bytes_min)?.max(-1),
            retention_ms: values.at_least("retention.ms", -1)?,
            segment_bytes: values.at_least("segment.bytes", SEGMENT_BYTES_MIN)?,
            segment_index_bytes: values.at_least("segment.index.bytes", index_bytes_min)?.max(INDEX_BYTES_MIN),
            segment_jitter_ms: values.at_least("segment.jitter.ms", 0)?,
            segment_ms: values.at_least("segment.ms", 1)?,
            unclean_leader_election_enable: values.read("unclean.leader.election.enable", parse_bool)?,
        };
        Ok(config)
    }
}

/// Looks a key of [`KEYS`] or of schema validation up by its exact name.
pub fn key(name: &str) -> Option<&'static ConfigKey> {
    KEYS.iter().chain(SCHEMA_KEYS).find(|key| key.name == name)
}

/// The known key that a mistyped one most likely means.
pub fn nearest_key(name: &str) -> &'static str {
    // Longer than any key. The search costs about a thousand steps for each byte.
    let name = crate::limits::prefix(name, 48);
    // A broker's spelling, or another unit of time, is far from the right key by its letters.
    if let Some((stem, "days" | "hours" | "minutes" | "seconds" | "time")) = name.rsplit_once('.')
        && let Some(key) = key(&format!("{}.ms", stem.trim_start_matches("log.")))
    {
        return key.name;
    }
    let known = KEYS.iter().chain(SCHEMA_KEYS.iter().filter(|_| name.contains("schema") || name.contains("valid")));
    known.map(|key| key.name).min_by_key(|known| strsim::levenshtein(name, known)).unwrap_or("retention.ms")
}

/// A list after APPEND or SUBTRACT of the items of `change` (KIP-339). APPEND skips items that the list has.
pub fn edited_list(before: &str, change: &str, append: bool) -> String {
    fn items(text: &str) -> impl Iterator<Item = &str> {
        text.split(',').map(str::trim).filter(|item| !item.is_empty())
    }
    let list: Vec<&str> = if append {
        let mut known: BTreeSet<&str> = items(before).collect();
        items(before).chain(items(change).filter(|item| known.insert(item))).collect()
    } else {
        let removed: BTreeSet<&str> = items(change).collect();
        items(before).filter(|item| !removed.contains(item)).collect()
    };
    list.join(",")
}

/// Why a topic's configuration is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicConfigError {
    UnknownKey { key: String, nearest: &'static str },
    InvalidValue { key: &'static str, value: String, expected: String },
}

impl fmt::Display for TopicConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TopicConfigError::UnknownKey { key, nearest } => {
                write!(f, "unknown topic configuration '{key:.1000}'; did you mean '{nearest}'?")
            }
            TopicConfigError::InvalidValue { key, value, expected } => {
                write!(f, "invalid value '{value:.1000}' for {key}: expected {expected}")
            }
        }
    }
}

impl std::error::Error for TopicConfigError {}

struct Values<'a> {
    overrides: &'a BTreeMap<String, String>,
}

impl Values<'_> {
    fn read<T>(
        &self,
        name: &'static str,
        parse: impl Fn(&str) -> Result<T, &'static str>,
    ) -> Result<T, TopicConfigError> {
        let default = key(name).expect("from_overrides reads only keys of KEYS").default;
        let text = self.overrides.get(name).map_or(default, String::as_str);
        parse(text.trim()).map_err(|expected| TopicConfigError::InvalidValue {
            key: name,
            value: text.to_owned(),
            expected: expected.to_owned(),
        })
    }

    fn at_least<T>(&self, name: &'static str, least: T) -> Result<T, TopicConfigError>
    where
        T: FromStr + PartialOrd + fmt::Display + Copy,
    {
        let value = self.read(name, |text| text.parse::<T>().map_err(|_| "a whole number"))?;
        if value < least {
            return Err(TopicConfigError::InvalidValue {
                key: name,
                value: value.to_string(),
                expected: format!("at least {least}"),
            });
        }
        Ok(value)
    }
}

fn parse_bool(text: &str) -> Result<bool, &'static str> {
    match text.to_ascii_lowercase().as_str() {
        "true" => Ok(true),
        "false" => Ok(false),
        _ => Err("true or false"),
    }
}

fn parse_ratio(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio)).ok_or("a number from 0 to 1")
}

fn parse_timestamp_type(text: &str) -> Result<TimestampType, &'static str> {
    match text {
        "CreateTime" => Ok(TimestampType::CreateTime),
        "LogAppendTime" => Ok(TimestampType::LogAppendTime),
        _ => Err("CreateTime or LogAppendTime"),
    }
}

fn parse_compression_type(text: &str) -> Result<CompressionType, &'static str> {
    match text {
        "producer" => Ok(CompressionType::Producer),
        "uncompressed" => Ok(CompressionType::Uncompressed),
        "gzip" => Ok(CompressionType::Gzip),
        "snappy" => Ok(CompressionType::Snappy),
        "lz4" => Ok(CompressionType::Lz4),
        "zstd" => Ok(CompressionType::Zstd),
        _ => Err("producer, uncompressed, gzip, snappy, lz4 or zstd"),
    }
}

fn parse_cleanup_policy(text: &str) -> Result<CleanupPolicy, &'static str> {
    let mut policy = CleanupPolicy { delete: false, compact: false };
    if text.is_empty() {
        return Ok(policy);
    }
    for word in text.split(',') {
        match word.trim() {
            "delete" => policy.delete = true,
            "compact" => policy.compact = true,
            _ => return Err("a list of delete and compact"),
        }
    }
    Ok(policy)
}

const SEGMENT_BYTES_MIN: i32 = 1 << 20;
/// One entry of the time index.
const INDEX_BYTES_MIN: i32 = 12;

#[cfg(test)]
mod tests {
    use super::*;

    fn overrides(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect()
    }

    #[test]
    fn keys_stand_in_order_and_once() {
        assert!(KEYS.windows(2).all(|pair| pair[0].name < pair[1].name));
    }

    #[test]
    fn defaults_are_safe() {
        let config = TopicConfig::default();
        assert_eq!(config.durability, Durability::Flushed);
        assert_eq!(config.retention_ms, 7 * 24 * 3600 * 1000);
        assert!(!config.unclean_leader_election_enable);
    }

    #[test]
    fn an_unknown_key_names_the_nearest() {
        let error = TopicConfig::from_overrides(&overrides(&[("retention.m", "1")])).unwrap_err();
        assert_eq!(error, TopicConfigError::UnknownKey { key: "retention.m".into(), nearest: "retention.ms" });
    }

    #[test]
    fn a_bad_value_names_its_key_and_what_is_expected() {
        for (key, value) in [
            ("retention.ms", "-2"),
            ("segment.bytes", "12"),
            ("cleanup.policy", "none"),
            ("durability", "maybe"),
            ("min.insync.replicas", "0"),
            ("preallocate", "yes"),
            ("retention.basis", "now"),
            ("compression.gzip.level", "0"),
            ("compression.lz4.level", "18"),
            ("compression.zstd.level", "23"),
            ("errors.deadletterqueue.group.enable", "maybe"),
            ("max.decompressed.message.bytes", "0"),
            ("max.message.bytes", "4294967296"),
        ] {
            match TopicConfig::from_overrides(&overrides(&[(key, value)])) {
                Err(TopicConfigError::InvalidValue { key: named, .. }) => assert_eq!(named, key),
                other => panic!("{key}={value}: {other:?}"),
            }
        }
    }

    #[test]
    fn values_that_kafka_accepts_are_refused_only_strictly() {
        let pairs = [
            ("compression.gzip.level", "9"),
            ("compression.lz4.level", "17"),
            ("compression.zstd.level", "-131072"),
            ("internal.segment.bytes", "100"),
            ("max.decompressed.message.bytes", "1"),
            ("message.format.version", "3.0-IV1"),
            ("min.cleanable.dirty.ratio", "0.25d"),
            ("retention.bytes", "-5"),
            ("segment.index.bytes", "4"),
        ];
        for pair in pairs {
            assert!(TopicConfig::from_overrides_strictly(&overrides(&[pair])).is_err(), "{pair:?}");
        }
        let config = TopicConfig::from_overrides(&overrides(&pairs)).unwrap();
        assert_eq!((config.retention_bytes, config.segment_index_bytes), (-1, 12));
        assert_eq!((config.min_cleanable_dirty_ratio, config.segment_bytes), (0.25, 1 << 30));
        let codecs = CodecConfig::from_overrides(&overrides(&pairs)).unwrap();
        assert_eq!((codecs.gzip_level, codecs.lz4_level, codecs.zstd_level), (9, 17, -131_072));
    }

    /// Stored Raft entries are applied with this function, so its results must not change.
    #[test]
    fn lists_grow_without_new_repeats_and_shrink() {
        assert_eq!(edited_list("b, a,,b", "c,a, c ,d", true), "b,a,b,c,d");
        assert_eq!(edited_list("b, a,,b,c,c", "b,x", false), "a,c,c");
        assert_eq!(edited_list("", "a", false), "");
    }

    #[test]
    fn cleanup_policy_is_a_set() {
        let config = TopicConfig::from_overrides(&overrides(&[("cleanup.policy", "compact, delete")])).unwrap();
        assert_eq!(config.cleanup_policy, CleanupPolicy { delete: true, compact: true });
    }
}
