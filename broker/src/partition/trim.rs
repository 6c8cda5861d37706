//! Raises the log start of a partition that this broker leads.

use std::sync::Arc;
use std::time::Duration;

use thalweg_bucket::object::holds_records;
use thalweg_model::{ErrorCode, LeaderEpoch, Offset};
use thalweg_proto::v1::HeadTrim;
use thalweg_proto::v1::head_change::Kind;
use tokio::time::Instant;

use super::error_map;
use super::manager::ReplicaManager;
use super::partitions::Partition;
use super::writer::PartitionWriter;

/// A partition's start on this broker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalStart {
    pub offset: Offset,
    /// Otherwise it is durable with the directory's next checkpoint of log starts.
    pub is_durable: bool,
}

/// Returns the new start. The offset -1 means the high watermark. A tiered partition commits its start through the coordinators
/// first (REPLICATION S3).
///
/// # Errors
/// The offset is above the high watermark, this broker does not lead, or the coordinators did not answer by `deadline`.
pub(crate) async fn raise_log_start(
    manager: &ReplicaManager,
    partition: &Arc<Partition>,
    offset: Offset,
    deadline: Instant,
) -> Result<LocalStart, ErrorCode> {
    let (mut wanted, mut is_committed) = (offset, false);
    loop {
        let moved = manager.workers().ask(partition, move |writer| move_local_start(writer, wanted, is_committed));
        let (epoch, until) = match moved.await.map_err(|_| ErrorCode::NotLeaderOrFollower)?? {
            Moved::To(start) => return Ok(start),
            Moved::NeedsTrim(epoch, until) => (epoch, until),
        };
        let trim = Kind::Trim(HeadTrim { log_start_offset: until.0, trimmed_bytes: 0 });
        let trimmed = Box::pin(manager.change_head(partition.topic_id, partition.index, epoch, trim));
        let deadline = deadline.max(Instant::now() + TRIM_WAIT_MIN);
        let trimmed = tokio::time::timeout_at(deadline, trimmed).await.map_err(|_| ErrorCode::RequestTimedOut)?;
        // The partition's leader or its tiering has changed, and the client's next try sees that.
        trimmed.map_err(|_| ErrorCode::NotLeaderOrFollower)?;
        (wanted, is_committed) = (until, true);
    }
}

enum Moved {
    To(LocalStart),
    /// Nothing has changed, because the head must be trimmed first.
    NeedsTrim(LeaderEpoch, Offset),
}

/// Runs on the writer, so that tiering cannot be switched on between the check and the move.
fn move_local_start(writer: &mut PartitionWriter, wanted: Offset, is_committed: bool) -> Result<Moved, ErrorCode> {
    let (partition, high_watermark) = (writer.partition(), writer.replica().high_watermark());
    let epoch = partition.check_leader(LeaderEpoch::NONE)?;
    let until = if wanted == TO_HIGH_WATERMARK { high_watermark } else { wanted };
    if until < Offset::ZERO || until > high_watermark {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    let tier = partition.tier.load();
    let is_tiered = tier.is_some_and(|tier| tier.config.is_enabled || tier.head.as_deref().is_some_and(holds_records));
    if is_tiered && !is_committed && until > partition.log_start_offset() {
        return Ok(Moved::NeedsTrim(epoch, until));
    }
    let offset = writer.log_mut().advance_log_start(until).map_err(|error| error_map::log(&error))?;
    writer.log_started();
    Ok(Moved::To(LocalStart { offset, is_durable: writer.log_mut().is_log_start_durable() }))
}

/// For a request whose timeout leaves no time for a commit.
const TRIM_WAIT_MIN: Duration = Duration::from_secs(1);
pub(crate) const TO_HIGH_WATERMARK: Offset = Offset(-1);
