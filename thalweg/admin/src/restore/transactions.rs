//! Finds the transactions that a restore may tear. A marker carries its transaction's number, which counts from 1 for each producer.

use std::collections::BTreeMap;

use serde::Serialize;
use thalweg_coordinator::shell::backup::Registries;
use thalweg_coordinator::shell::restore::bucket::Merged;
use thalweg_model::Offset;
use thalweg_model::collect::CollectTree;
use thalweg_proto::v1::ObjectFooter;
use thalweg_proto::v1::transactional_id_record::Phase;
use thalweg_storage::ProducerReplay;

use super::PartitionKey;

/// A producer's transactions from `first_transaction` to `last_transaction` may be in some partitions and not in others.
#[derive(Debug, PartialEq, Serialize)]
pub struct Torn {
    /// `None` if the backup does not know the producer.
    pub transactional_id: Option<String>,
    pub producer_id: i64,
    pub first_transaction: i32,
    pub last_transaction: i32,
    /// Those whose objects show this producer.
    pub partitions: Vec<TornPartition>,
}

#[derive(Debug, PartialEq, Serialize)]
pub struct TornPartition {
    pub topic: String,
    pub partition: i32,
    /// The last one with a marker here; 0 for none. Later ones are lost in this partition.
    pub last_transaction: i32,
    /// A transaction has records from here on and no marker. It is aborted.
    pub unfinished_from_offset: Option<i64>,
}

/// A transactional producer at the restored end of one partition.
#[derive(Clone, Copy, Debug)]
pub struct Writer {
    producer_id: i64,
    last_transaction: i32,
    unfinished_from_offset: Option<i64>,
}

/// The transactional id and the number of the last decided transaction, by producer id.
pub type Decided = BTreeMap<i64, (String, i32)>;

/// Removes the producer state from the footer.
pub fn take_writers(footer: &mut ObjectFooter) -> Vec<Writer> {
    let end = Offset(footer.head.as_ref().map_or(0, |head| head.end_offset));
    let writers = ProducerReplay::transactional_producers(&std::mem::take(&mut footer.producers), end).into_iter();
    Vec::from_iter(writers.map(|(id, last_marker, open)| Writer {
        producer_id: id.0,
        last_transaction: last_marker.max(0),
        unfinished_from_offset: open.map(|first| first.0),
    }))
}

/// By partition and producer id.
pub fn last_markers(writers: &BTreeMap<PartitionKey, Vec<Writer>>) -> BTreeMap<(PartitionKey, i64), i32> {
    let all = writers.iter().flat_map(|(key, writers)| writers.iter().map(move |writer| (*key, writer)));
    all.map(|(key, writer)| ((key, writer.producer_id), writer.last_transaction)).collect_tree()
}

pub fn decided(backup: &Registries) -> Decided {
    let known = backup.state().transactions().all().filter_map(|record| {
        let latest = record.latest.as_ref()?;
        let number = latest.number.saturating_sub(i32::from(record.phase() == Phase::Ongoing));
        Some((latest.producer_id, (record.transactional_id.clone(), number)))
    });
    known.collect()
}

/// The transactions in `whole` are entirely in the bucket. `newest` is from the newest backup.
pub fn torn(
    merged: &Merged,
    writers: &BTreeMap<PartitionKey, Vec<Writer>>,
    whole: &Decided,
    newest: &Decided,
) -> Vec<Torn> {
    let mut found: BTreeMap<i64, Vec<TornPartition>> = newest.keys().map(|id| (*id, Vec::new())).collect_tree();
    for (key @ (id, partition), writers) in writers {
        let Some((head, topic)) = merged.heads.get(key).zip(merged.state.topic_name(*id)) else { continue };
        // An idle partition's footer keeps producers that the coordinators forgot long ago.
        let is_recent = head.newest.is_some_and(|newest| newest.uploaded_at_ms > merged.groups.complete_until_ms);
        for writer in writers.iter().filter(|writer| is_recent || newest.contains_key(&writer.producer_id)) {
            found.entry(writer.producer_id).or_default().push(TornPartition {
                topic: topic.to_owned(),
                partition: *partition,
                last_transaction: writer.last_transaction,
                unfinished_from_offset: writer.unfinished_from_offset,
            });
        }
    }
    let torn = found.into_iter().filter_map(|(producer_id, mut partitions)| {
        let number = |decided: &Decided| decided.get(&producer_id).map_or(0, |(_, number)| *number);
        let begun =
            |one: &TornPartition| one.last_transaction.saturating_add(one.unfinished_from_offset.is_some().into());
        let last_transaction = partitions.iter().map(begun).fold(number(newest), i32::max);
        partitions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        (last_transaction > number(whole)).then(|| Torn {
            transactional_id: newest.get(&producer_id).map(|(name, _)| name.clone()),
            producer_id,
            first_transaction: number(whole) + 1,
            last_transaction,
            partitions,
        })
    });
    torn.collect()
}
