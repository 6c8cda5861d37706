//! DescribeLogDirs (key 35, versions 0-5): sizes of partitions per log directory.
//!
//! A null topic list asks for all. A directory whose disk failed is error 56. Version 4 adds the volume's total and
//! usable bytes (KIP-827). In version 5 a directory that drains is cordoned, as are all of a cordoned broker (KIP-1066).
//!
//! A replica that is to move to a directory is listed there as a future one. Its lag is estimated from the bytes left to copy.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use thalweg_model::ErrorCode;
use thalweg_wire::messages::describe_log_dirs::{
    DescribableLogDirTopic, DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use thalweg_wire::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};

use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::partition::moves::PlannedMove;
use crate::partition::partitions::Partition;

pub(crate) async fn handle(
    services: &Services,
    _: &RequestContext,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let asked = request.topics.map(Asked::from_request);
    let wanted = |partition: &Arc<Partition>| asked.as_ref().is_none_or(|asked| asked.contains(partition));
    let mut partitions: Vec<_> = services.partitions.all().into_iter().filter(wanted).collect();
    partitions.sort_by(|a, b| (&a.topic, a.index).cmp(&(&b.topic, b.index)));
    // At one moment, so that a replica whose move ends meanwhile is listed once.
    let locate = |partition: Arc<Partition>| {
        let planned = services.moves.planned(&partition);
        Located { dir: partition.dir(), planned, partition }
    };
    let partitions = Vec::from_iter(partitions.into_iter().map(locate));
    let mut results = Vec::with_capacity(services.config.log_dirs.len());
    for path in &services.config.log_dirs {
        results.push(directory(services, path, &partitions).await);
    }
    DescribeLogDirsResponse { results, ..Default::default() }
}

/// Kafka shows absolute paths.
pub(crate) fn shown_path(path: &Path) -> String {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).display().to_string()
}

async fn directory(services: &Services, path: &Path, partitions: &[Located]) -> DescribeLogDirsResult {
    let log_dir = shown_path(path);
    let works = services.dirs().and_then(|dirs| dirs.at(path)).is_some_and(|dir| !dir.is_offline());
    if !works {
        return DescribeLogDirsResult {
            error_code: ErrorCode::KafkaStorageError.code(),
            log_dir,
            ..Default::default()
        };
    }
    let (total_bytes, usable_bytes) = space(services, path).await;
    let is_draining = services.dirs().is_some_and(|dirs| dirs.is_draining(path));
    DescribeLogDirsResult {
        log_dir,
        topics: topics(partitions, path),
        total_bytes,
        usable_bytes,
        is_cordoned: is_draining
            || services.image().brokers.get(&services.node_id()).is_some_and(|broker| broker.cordoned),
        ..Default::default()
    }
}

/// `partitions` in the order of topics.
fn topics(partitions: &[Located], path: &Path) -> Vec<DescribeLogDirsTopic> {
    let mut topics: Vec<DescribeLogDirsTopic> = Vec::new();
    for Located { partition, dir, planned } in partitions {
        let (view, is_future_key) = (partition.view(), dir != path);
        let (size_bytes, offset_lag) = match planned {
            _ if !is_future_key => (view.size_bytes(), partition.high_watermark().since(view.log_end_offset()).max(0)),
            Some(planned) if planned.target.path() == path => {
                let left_share = 1.0 - planned.copied_bytes as f64 / view.size_bytes().max(1) as f64;
                let record_count = view.log_end_offset().since(view.log_start_offset());
                (planned.copied_bytes, (record_count as f64 * left_share.max(0.0)).ceil() as i64)
            }
            Some(_) | None => continue,
        };
        let entry = DescribeLogDirsPartition {
            partition_index: partition.index.0,
            partition_size: i64::try_from(size_bytes).unwrap_or(i64::MAX),
            offset_lag,
            is_future_key,
        };
        match topics.last_mut() {
            Some(last) if last.name == partition.topic.as_str() => last.partitions.push(entry),
            Some(_) | None => {
                topics.push(DescribeLogDirsTopic { name: partition.topic.to_string(), partitions: vec![entry] });
            }
        }
    }
    topics
}

/// The volume's total and free bytes, or -1 if unknown. Runs on another thread, because a stalled volume blocks.
async fn space(services: &Services, path: &Path) -> (i64, i64) {
    let Some(dirs) = services.dirs().map(Arc::clone) else { return (-1, -1) };
    let path = path.to_owned();
    let asked = tokio::task::spawn_blocking(move || (dirs.total_bytes(&path), dirs.free_bytes(&path))).await;
    let or_unknown = |bytes: Option<u64>| bytes.map_or(-1, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX));
    asked.map_or((-1, -1), |(total, free)| (or_unknown(total), or_unknown(free)))
}

struct Located {
    partition: Arc<Partition>,
    dir: PathBuf,
    planned: Option<PlannedMove>,
}

/// The partitions that a request names.
struct Asked(BTreeMap<String, BTreeSet<i32>>);

impl Asked {
    fn from_request(topics: Vec<DescribableLogDirTopic>) -> Asked {
        let mut asked = Asked(BTreeMap::new());
        for topic in topics {
            asked.0.entry(topic.topic).or_default().extend(topic.partitions);
        }
        asked
    }

    fn contains(&self, partition: &Partition) -> bool {
        self.0.get(partition.topic.as_str()).is_some_and(|indexes| indexes.contains(&partition.index.0))
    }
}
