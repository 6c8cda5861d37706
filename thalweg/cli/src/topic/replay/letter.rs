//! What a dead letter (KIP-1191) says, and the record that replaces it.

use std::str::FromStr;

use thalweg_client::consumer::topic_partition;
use thalweg_client::{Header, Offset, ProducerRecord, Record, TopicPartition};

/// The record that a letter stands for.
pub(super) struct Origin {
    pub tp: TopicPartition,
    pub offset: Offset,
}

impl Origin {
    /// `None` if `letter` is an ordinary record.
    pub(super) fn of(letter: &Record) -> Option<Origin> {
        let topic: String = header(letter, "__dlq.errors.topic")?;
        let partition = header(letter, "__dlq.errors.partition").filter(|partition| *partition >= 0)?;
        let offset = Offset(header(letter, "__dlq.errors.offset")?);
        Some(Origin { tp: topic_partition(&topic, partition).ok()?, offset })
    }
}

/// No header marks a copy. A copy of a record without key, value and headers is taken for a reference to it.
pub(super) fn has_copy(letter: &Record) -> bool {
    letter.key.is_some() || letter.value.is_some() || letter.headers.iter().any(|one| !one.key.starts_with(ERRORS))
}

/// How often this record was replayed before.
pub(super) fn replay_count(record: &Record) -> u32 {
    header(record, REPLAY_COUNT).unwrap_or(0)
}

/// It gets the current time, because retention could delete a record with the old one before a worker reads it.
pub(super) fn replayed(record: &Record, topic: &str, partition: Option<i32>) -> ProducerRecord {
    let kept = record.headers.iter().filter(|one| !one.key.starts_with(ERRORS) && one.key != REPLAY_COUNT);
    let headers = kept.map(|one| Header { key: one.key_text().into_owned(), value: one.value }).collect();
    let (key, value) = (record.key.clone(), record.value.clone());
    ProducerRecord { topic: topic.to_owned(), partition, key, value, headers, timestamp: None }
        .header(REPLAY_COUNT, replay_count(record).saturating_add(1).to_string())
}

fn header<T: FromStr>(record: &Record, key: &str) -> Option<T> {
    let value = record.headers.iter().filter(|one| one.key == key).last()?.value?;
    str::from_utf8(&value).ok()?.parse().ok()
}

const ERRORS: &[u8] = b"__dlq.errors.";
/// Outside [`ERRORS`], so that a broker copies it into the next letter.
const REPLAY_COUNT: &str = "__dlq.replay.count";
