//! Reads one partition's range.

use std::time::{Duration, Instant};

use thalweg_admin::failure::Failure;
use thalweg_client::{Client, ClientError, Consumer, ConsumerConfig, Isolation, OffsetReset, RecordSet, StartAt};
use thalweg_model::{Offset, TopicPartition};

use super::range::Task;

pub struct Reader {
    consumer: Consumer,
    next: Offset,
    /// Exclusive.
    end: Offset,
}

impl Reader {
    pub fn new(client: &Client, tp: &TopicPartition, task: &Task) -> Result<Reader, Failure> {
        let mut consumer = Consumer::new(client, config())?;
        consumer.assign([(tp.clone(), StartAt::Offset(task.at))])?;
        Ok(Reader { consumer, next: task.at, end: Offset(task.begun.to) })
    }

    /// The next records, and how many offsets of the range they cover. The last set can reach beyond the range.
    pub async fn read(&mut self) -> Result<Option<(RecordSet, u64)>, Failure> {
        let (next, end, started) = (self.next, self.end, Instant::now());
        if next >= end {
            return Ok(None);
        }
        loop {
            match self.consumer.poll(POLL_TIMEOUT).await {
                Ok(Some(set)) => {
                    self.next = set.next_offset.min(end);
                    return Ok(Some((set, self.next.since(next).unsigned_abs())));
                }
                Ok(None) if started.elapsed() > SILENCE_MAX => {
                    return Err(Failure::no_cluster(format!(
                        "no record arrived for {} s, at offset {next} of {end}; see `thalweg cluster health`",
                        SILENCE_MAX.as_secs()
                    )));
                }
                Ok(None) => {}
                Err(ClientError::OffsetOutOfRange { .. }) => {
                    return Err(Failure::failed(format!(
                        "offset {next} is not in the log any more; run it again to see which records were deleted"
                    )));
                }
                Err(error) => return Err(error.into()),
            }
        }
    }
}

/// Reads without the group: its offsets are stored by hand, its members are none.
pub fn config() -> ConsumerConfig {
    ConsumerConfig {
        offset_reset: OffsetReset::None,
        isolation: Isolation::ReadCommitted,
        auto_commit: None,
        partition_bytes_max: 8 << 20,
        ..ConsumerConfig::default()
    }
}

const POLL_TIMEOUT: Duration = Duration::from_millis(500);
pub const SILENCE_MAX: Duration = Duration::from_secs(60);
