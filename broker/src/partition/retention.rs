//! One check of a replica's retention.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{MonoTime, Offset, PartitionIndex, TopicId};
use thalweg_storage::AppendError;
use thalweg_storage::retention::DeleteReason;

use super::holds::Cause;
use super::manager::ReplicaManager;
use super::partitions::Partition;
use super::writer::PartitionWriter;
use crate::machine::partition::hold::released_end;

/// A topic id in base64, a partition, and the offset below which a nearly full disk needs the space of expired records.
pub(crate) type WantedSpace = (String, i32, i64);

/// Checks those of the partitions that this broker leads.
pub(crate) async fn make_space(manager: &ReplicaManager, wanted: Vec<WantedSpace>) {
    let began = manager.clock.mono();
    for (id, index, end) in wanted {
        if let Some(topic) = TopicId::from_base64(&id).and_then(|id| manager.partitions.topic_by_id(id))
            && let Some(partition) = topic.partition(PartitionIndex(index)).filter(|one| one.leader_epoch().is_some())
        {
            check(manager, partition, began, Offset(end)).await;
        }
    }
}

/// Closes the active segment if it is old enough, and deletes the segments that need not be kept. Returns their number.
///
/// The checks that `began` together share an answer of the coordinator. No group holds the records below `released`.
pub(crate) async fn check(
    manager: &ReplicaManager,
    partition: &Arc<Partition>,
    began: MonoTime,
    released: Offset,
) -> usize {
    let (answer, clock) = (manager.answer_for(partition, began).await, manager.clock.clone());
    let outcome = manager.workers().ask(partition, move |writer: &mut PartitionWriter| {
        let (start, high_watermark) = (writer.log().log_start_offset(), writer.replica().high_watermark());
        let now = clock.bounds();
        writer.log_mut().note_arrivals(now, clock.mono(), high_watermark);
        let rolled = writer.log_mut().roll_if_due(now.latest);
        let hold = writer.partition().hold(&answer, clock.mono());
        let mut read_end = hold.read_end();
        if released > start {
            read_end = read_end.max(released_end(&writer.partition().view().segment_extents(), released));
        }
        writer.log_mut().defer_removal();
        let gone = writer.apply_retention(now.earliest, read_end);
        let removal = writer.log_mut().take_removal();
        if gone.as_ref().is_err_and(|error| error.shortage().is_none()) {
            // The scrubber distinguishes a shortened index, which is rebuilt, from lost records.
            writer.partition().integrity().suspect(writer.partition().tp(), writer.log().log_start_offset());
        }
        if matches!(rolled, Err(AppendError::LogDirOffline)) {
            writer.fail();
            return None;
        }
        writer.log_started();
        writer.partition().report_holds(writer.log(), &hold, now.earliest, clock.mono());
        Some((hold, start, gone.unwrap_or_default(), writer.log_mut().take_retired(), removal))
    });
    let Ok(Some((hold, start, gone, mut retired, removal))) = outcome.await else { return 0 };
    for one in &gone {
        let cause = match one.reason {
            DeleteReason::RetentionMs { .. } => Cause::FullDisk,
            DeleteReason::RetentionBytes { .. } => Cause::Size,
            DeleteReason::LogStart { .. } => continue,
        };
        manager.note_deleted(partition, &hold, one.segment.base_offset.max(start)..one.segment.next_offset, cause);
    }
    if let Some(removal) = removal {
        retired.extend(tokio::task::spawn_blocking(move || removal.finish()).await.unwrap_or_default());
    }
    if let Some(dirs) = manager.dirs().filter(|_| !retired.is_empty()) {
        dirs.remove_retired(retired, file_delay(manager, partition));
    }
    gone.len()
}

/// How long the files of deleted segments stay. No limit counts them, so a topic could otherwise fill the disk with them.
pub(crate) fn file_delay(manager: &ReplicaManager, partition: &Partition) -> Duration {
    let delay = Duration::from_millis(u64::try_from(partition.config().file_delete_delay_ms).unwrap_or(0));
    let is_capped =
        manager.image().limits.values().any(|one| one.bytes.is_some() && one.covers(partition.topic.as_str()));
    if is_capped { delay.min(CAPPED_FILE_DELAY) } else { delay }
}

/// The replicas under a limit on bytes, with their log starts at the last look. They make room between the regular checks.
#[derive(Default)]
pub(crate) struct CappedLogs(BTreeMap<u64, Offset>);

impl CappedLogs {
    /// Checks those whose limit is full or whose start has moved. Followers need the second, because the limit may be open by then.
    pub(crate) async fn check(&mut self, manager: &ReplicaManager) {
        let (before, began) = (std::mem::take(&mut self.0), manager.clock.mono());
        for (number, Capped { partition, is_full }) in capped(manager) {
            let start = partition.view().log_start_offset();
            self.0.insert(number, start);
            if is_full || start != before.get(&number).copied().unwrap_or(Offset::ZERO) {
                check(manager, &partition, began, Offset::ZERO).await;
            }
        }
    }
}

/// A replica under a limit on bytes.
pub(crate) struct Capped {
    pub partition: Arc<Partition>,
    /// Whether one of its limits is.
    pub is_full: bool,
}

/// By the replica's number.
pub(crate) fn capped(manager: &ReplicaManager) -> BTreeMap<u64, Capped> {
    let (image, mut found) = (manager.image(), BTreeMap::new());
    for limit in image.limits.values().filter(|limit| limit.bytes.is_some()) {
        for topic in image.limited_topics(limit).filter_map(|topic| manager.partitions.topic_by_id(topic.id)) {
            for partition in topic.partitions() {
                let open = || Capped { partition: Arc::clone(partition), is_full: false };
                found.entry(partition.number).or_insert_with(open).is_full |= limit.is_full;
            }
        }
    }
    found
}

pub(crate) const CAPPED_INTERVAL: Duration = Duration::from_secs(5);
const CAPPED_FILE_DELAY: Duration = Duration::from_secs(1);
