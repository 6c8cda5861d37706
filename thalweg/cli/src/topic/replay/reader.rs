//! Reads partitions from given offsets.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::time::{Duration, Instant};

use thalweg_admin::failure::Failure;
use thalweg_client::{
    Client, Consumer, ConsumerConfig, Isolation, Offset, OffsetReset, Record, RecordSet, StartAt, TopicPartition,
};

use crate::shared::outage::check_silence;

pub(super) struct Reader {
    client: Client,
    isolation: Isolation,
    consumer: Consumer,
    /// Where the consumer continues.
    position: Option<(TopicPartition, Offset)>,
    fetched: BTreeMap<TopicPartition, Fetched>,
    /// Of all of `fetched`.
    bytes: usize,
}

/// The last fetch of a partition.
struct Fetched {
    records: Peekable<RecordSet>,
    /// The offset after the last record that was returned.
    next: Offset,
    /// The offset after all records.
    end: Offset,
    bytes: usize,
}

impl Reader {
    pub(super) fn new(client: &Client, isolation: Isolation) -> Result<Reader, Failure> {
        let consumer = Consumer::new(client, config(isolation))?;
        Ok(Reader { client: client.clone(), isolation, consumer, position: None, fetched: BTreeMap::new(), bytes: 0 })
    }

    /// Whether a read from this offset begins without a fetch.
    pub(super) fn has(&self, tp: &TopicPartition, from: Offset) -> bool {
        self.fetched.get(tp).is_some_and(|fetched| (fetched.next..fetched.end).contains(&from))
    }

    /// Fetches the first records of many partitions together. What fails or is late is left to [`Reader::first_in`], which
    /// reports it.
    pub(super) async fn read_ahead(&mut self, mut wanted: BTreeMap<TopicPartition, Offset>) -> Result<(), Failure> {
        wanted.retain(|tp, from| !self.has(tp, *from));
        if wanted.len() < 2 {
            return Ok(());
        }
        let share = (AHEAD_BYTES / wanted.len()).min(PARTITION_BYTES);
        let config = ConsumerConfig { partition_bytes_max: share as i32, ..config(self.isolation) };
        let (mut consumer, mut bytes) = (Consumer::new(&self.client, config)?, 0);
        consumer.assign(wanted.iter().map(|(tp, from)| (tp.clone(), StartAt::Offset(*from))))?;
        self.make_room(AHEAD_BYTES);
        while !wanted.is_empty()
            && bytes < AHEAD_BYTES
            && let Ok(Some(set)) = consumer.poll(POLL_TIMEOUT).await
        {
            consumer.pause(&set.tp)?;
            if let Some(from) = wanted.remove(&set.tp) {
                bytes += set.size_bytes();
                self.keep(set, from);
            }
        }
        Ok(())
    }

    /// The first record in `from..end`, where `end` must not exceed the end of the log. Ascending calls for a partition share
    /// fetches.
    pub(super) async fn first_in(
        &mut self,
        tp: &TopicPartition,
        mut from: Offset,
        end: Offset,
    ) -> Result<Option<Record>, Failure> {
        while from < end {
            if !self.has(tp, from) {
                let set = self.fetch(tp, from).await?;
                self.make_room(set.size_bytes());
                self.keep(set, from);
            }
            let fetched = self.fetched.get_mut(tp).expect("it was just found or kept");
            let is_before_end =
                |next: &thalweg_client::Result<Record>| !next.as_ref().is_ok_and(|one| one.offset >= end);
            while let Some(record) = fetched.records.next_if(is_before_end).transpose()? {
                fetched.next = record.offset.plus(1);
                if record.offset >= from {
                    return Ok(Some(record));
                }
            }
            from = fetched.end;
        }
        Ok(None)
    }

    async fn fetch(&mut self, tp: &TopicPartition, from: Offset) -> Result<RecordSet, Failure> {
        if self.position.take().is_none_or(|(at, next)| at != *tp || next != from) {
            self.consumer.assign([(tp.clone(), StartAt::Offset(from))])?;
            self.consumer.seek(tp, StartAt::Offset(from))?;
        }
        let began = Instant::now();
        loop {
            if let Some(set) = self.consumer.poll(POLL_TIMEOUT).await? {
                self.position = Some((tp.clone(), set.next_offset));
                return Ok(set);
            }
            let checked = check_silence(&self.client, tp.topic.as_str(), began).await;
            checked.map_err(|failure| failure.at(&tp.to_string()))?;
        }
    }

    fn make_room(&mut self, bytes: usize) {
        if self.bytes + bytes > KEPT_BYTES_MAX {
            (self.fetched, self.bytes) = (BTreeMap::new(), 0);
        }
    }

    fn keep(&mut self, set: RecordSet, from: Offset) {
        let (tp, end, bytes) = (set.tp.clone(), set.next_offset, set.size_bytes());
        let replaced = self.fetched.insert(tp, Fetched { records: set.peekable(), next: from, end, bytes });
        self.bytes = self.bytes + bytes - replaced.map_or(0, |replaced| replaced.bytes);
    }
}

fn config(isolation: Isolation) -> ConsumerConfig {
    ConsumerConfig {
        offset_reset: OffsetReset::None,
        isolation,
        auto_commit: None,
        // A fetch that waits at the end of one partition delays the next.
        fetch_wait: Duration::from_millis(20),
        ..ConsumerConfig::default()
    }
}

const POLL_TIMEOUT: Duration = Duration::from_secs(1);
/// For the partitions of one [`Reader::read_ahead`], and for each of them.
const AHEAD_BYTES: usize = 16 << 20;
const PARTITION_BYTES: usize = 1 << 20;
const KEPT_BYTES_MAX: usize = 64 << 20;
