//! Lists the partitions of a link that this broker leads.

use thalweg_model::{Offset, TopicConfig, TopicId};
use thalweg_proto::v1::LinkRecord;

use crate::machine::image::Image;
use crate::machine::link::copy::{Assignment, Expired, Mode, Retention};
use crate::partition::manager::ReplicaManager;

/// A mode and its leader epoch come from one image, so no record is copied in the epoch of the clearing (REPLICATION K6).
pub(super) fn of(manager: &ReplicaManager, image: &Image, link: &LinkRecord) -> Vec<Assignment> {
    let (node, now_ms) = (manager.registered_id(), manager.clock.bounds().latest.0);
    let zero_ms = now_ms.saturating_sub((manager.clock.mono().0 / 1_000_000).cast_signed());
    let mut assignments = Vec::new();
    for linked in image.linked_topics(&link.link_id).filter(|topic| !topic.is_promoted()) {
        let Ok(id) = linked.topic_id[..].try_into().map(TopicId) else { continue };
        let (Some(topic), Some(local)) = (image.topic_by_id(id), manager.partitions.topic_by_id(id)) else { continue };
        for partition in local.partitions() {
            let Some(led) = topic.partitions.get(&partition.index).filter(|led| node.is_some() && led.leader == node)
            else {
                continue;
            };
            let (record, config) = (image.linked_partition(id, partition.index), partition.config());
            let has_failed = !linked.failure.is_empty() || record.is_some_and(|record| !record.failure.is_empty());
            let mode = match linked.follows_source() {
                true if !link.is_paused && !has_failed => Mode::Copy,
                false if record.is_none_or(|record| record.cleared_end_offset.is_none()) => Mode::Clear,
                true | false => Mode::Hold,
            };
            let reported_ms = record.map(|record| record.caught_up_at_ms).filter(|at_ms| *at_ms > 0);
            let stored = record.and_then(|record| record.expired).unwrap_or_default();
            let expired = Expired { end: Offset(stored.end_offset), count: stored.count };
            assignments.push(Assignment {
                key: (id, partition.index),
                topic: topic.name.clone(),
                source_id: linked.source_topic_id[..].try_into().map_or(TopicId::ZERO, TopicId),
                epoch: led.leader_epoch,
                mode,
                tombstone_ms: config.cleanup_policy.compact.then_some(config.delete_retention_ms),
                follows_trims: link.follows_trims || is_purged_by_streams(topic.name.as_str(), &config),
                retention: retention(&config, partition.holds.has_groups(), zero_ms),
                expired,
                complete_ms_ago: now_ms.saturating_sub(reported_ms.unwrap_or(link.created_at_ms)),
                is_reported: reported_ms.is_some(),
            });
        }
    }
    assignments
}

/// `zero_ms` is the wall time at which the monotonic clock showed zero.
fn retention(config: &TopicConfig, has_groups: bool, zero_ms: i64) -> Retention {
    let applies = |limit: i64| config.cleanup_policy.delete && limit >= 0;
    if has_groups && applies(config.retention_ms) {
        // The copy's records cannot be deleted by age, and the size of the source's disks is a limit.
        return Retention { expired_at_zero_ms: None, has_size_limit: true };
    }
    Retention {
        expired_at_zero_ms: applies(config.retention_ms).then_some(zero_ms.saturating_sub(config.retention_ms)),
        has_size_limit: applies(config.retention_bytes),
    }
}

/// Kafka Streams deletes the records of its repartition topics as soon as it has processed them, and no retention does.
fn is_purged_by_streams(name: &str, config: &TopicConfig) -> bool {
    let suffixes = ["-repartition", "-subscription-registration-topic", "-subscription-response-topic"];
    // Unnamed foreign-key joins put a number before `-topic`.
    let is_join = name.contains("-KTABLE-FK-JOIN-SUBSCRIPTION-") && name.ends_with("-topic");
    (is_join || suffixes.iter().any(|suffix| name.ends_with(suffix)))
        && (config.retention_ms < 0 || config.retention_ms == i64::MAX)
        && !config.cleanup_policy.compact
}
