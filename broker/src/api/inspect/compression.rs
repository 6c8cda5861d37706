//! Measures what compression would save of the batches that a log directory is storing, as a leader or as a follower.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use thalweg_inspect::compression::{DirSample, TopicSample};
use thalweg_model::Offset;
use thalweg_model::acl::ResourceType;
use thalweg_model::topic_config::CompressionType;
use thalweg_wire::batch::{BATCH_HEADER_BYTES, Batches};
use thalweg_wire::compression::{Compression, compress};

use crate::api::access::Access;
use crate::api::access::table::Action;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::partition::partitions::Partition;

/// A log, and what was appended to it from an offset on.
struct Growth {
    partition: Arc<Partition>,
    from: Offset,
    bytes: u64,
}

/// Reads only batches that have just arrived, which are likely to be in memory.
pub(super) async fn sample(services: &Services, cx: &RequestContext, dir: &str) -> DirSample {
    let mut by_topic = BTreeMap::<String, Vec<Growth>>::new();
    for growth in watch(services, Path::new(dir)).await {
        by_topic.entry(growth.partition.topic.to_string()).or_default().push(growth);
    }
    let stored_bytes = by_topic.values().map(|logs| bytes_of(logs)).sum();
    if let Some(access) = Access::of(services, cx).map(|access| access.to(Action::Inspect("usage"))) {
        by_topic.retain(|topic, _| access.allows(ResourceType::Topic, topic));
    }

    let mut heaviest = Vec::from_iter(by_topic);
    heaviest.sort_by_cached_key(|(_, logs)| Reverse(bytes_of(logs)));
    heaviest.truncate(TOPIC_COUNT_MAX);
    let samples = move || Vec::from_iter(heaviest.into_iter().map(|(topic, logs)| of_topic(topic, logs)));
    DirSample { stored_bytes, topics: tokio::task::spawn_blocking(samples).await.unwrap_or_default() }
}

/// The logs that grow. A disk at its limit admits writes in bursts, so one interval may have none.
async fn watch(services: &Services, dir: &Path) -> Vec<Growth> {
    let in_dir = services.partitions.all().into_iter().filter(|partition| partition.is_in(dir));
    let before = Vec::from_iter(in_dir.map(|one| (one.view().log_end_offset(), one.view().size_bytes(), one)));
    for _ in 0..INTERVAL_COUNT_MAX {
        tokio::time::sleep(INTERVAL).await;
        let grown = Vec::from_iter(before.iter().filter_map(|(from, size_bytes, partition)| {
            let bytes = partition.view().size_bytes().saturating_sub(*size_bytes);
            (bytes > 0).then(|| Growth { partition: Arc::clone(partition), from: *from, bytes })
        }));
        if bytes_of(&grown) >= WATCHED_BYTES_MIN {
            return grown;
        }
    }
    Vec::new()
}

fn of_topic(topic: String, mut logs: Vec<Growth>) -> TopicSample {
    let mut sample = TopicSample { topic, stored_bytes: bytes_of(&logs), ..TopicSample::default() };
    logs.sort_by_key(|log| Reverse(log.bytes));
    for Growth { partition, from, .. } in logs.iter().take(LOG_COUNT_MAX) {
        sample.is_decompressed = partition.config().compression_type == CompressionType::Uncompressed;
        let slice = partition.view().locate(*from, partition.view().log_end_offset(), READ_BYTES, true).ok();
        let slice = slice.filter(|slice| !slice.is_empty() && slice.len <= BATCH_BYTES_MAX);
        let bytes = slice.and_then(|slice| slice.read().ok()).unwrap_or_default();
        for (header, batch) in Batches::new(&bytes).map_while(Result::ok) {
            let is_plain = header.compression() == Some(Compression::None) && !header.is_control();
            let records = batch.get(BATCH_HEADER_BYTES..).filter(|_| is_plain);
            let packed = records.and_then(|records| compress(Compression::Zstd, records).ok());
            sample.sampled_bytes += batch.len() as u64;
            sample.compressed_bytes += packed.map_or(batch.len(), |packed| BATCH_HEADER_BYTES + packed.len()) as u64;
        }
    }
    sample
}

fn bytes_of(logs: &[Growth]) -> u64 {
    logs.iter().map(|log| log.bytes).sum()
}

const INTERVAL: Duration = Duration::from_secs(1);
const INTERVAL_COUNT_MAX: u32 = 4;
/// Less says nothing about a load that fills a disk.
const WATCHED_BYTES_MIN: u64 = 256 << 10;
const TOPIC_COUNT_MAX: usize = 5;
/// Of each topic.
const LOG_COUNT_MAX: usize = 4;
/// Of each log, or one larger batch.
const READ_BYTES: usize = 256 << 10;
const BATCH_BYTES_MAX: usize = 4 << 20;
