//! Summarizes the last committed value of each key, to compare replicas that were compacted independently.

use std::collections::BTreeMap;
use std::error::Error;
use std::hash::Hasher;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use siphasher::sip128::SipHasher13;
use thalweg_inspect::compaction::KeyDigest;
use thalweg_model::Offset;
use thalweg_storage::{AbortedTxn, ReadView, without_tail_buffer};
use thalweg_wire::batch::Batches;
use thalweg_wire::records::{Record, Records};
use tokio_util::sync::CancellationToken;

use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;

type Scan = Result<(), Box<dyn Error>>;

/// The result of request `id`; `None` until it is ready. Starts it if the replica has no other one running.
pub(crate) fn poll(
    manager: Arc<ReplicaManager>,
    partition: &Arc<Partition>,
    id: u64,
    offsets: Range<Offset>,
) -> Option<Result<KeyDigest, String>> {
    let mut activity = partition.compaction.activity();
    if let Some(index) = activity.digests.iter().position(|(finished, _)| *finished == id) {
        return Some(activity.digests.remove(index).1);
    }
    if !std::mem::replace(&mut activity.is_paused, true) {
        // Ends with the cleaner's stop token.
        tokio::spawn(run(manager, Arc::clone(partition), id, offsets));
    }
    None
}

async fn run(manager: Arc<ReplicaManager>, partition: Arc<Partition>, id: u64, offsets: Range<Offset>) {
    let _slot = manager.cleaner.digest_slot.lock().await;
    let stop = manager.cleaner.stop.clone();
    // Asking the writer also waits for a swap that began before the pause.
    let result = match manager.workers().ask(&partition, |writer| writer.log().view()).await {
        Err(_) => Err("the replica is not in service".to_owned()),
        Ok(view) => {
            let compute = move || digest(KEYS_MAX, |visit| scan(&view, offsets.clone(), &stop, visit));
            tokio::task::spawn_blocking(compute).await.unwrap_or_else(|error| Err(error.to_string()))
        }
    };
    let mut activity = partition.compaction.activity();
    activity.is_paused = false;
    activity.digests.insert(0, (id, result));
    activity.digests.truncate(RESULTS_MAX);
    if activity.requested.is_some() {
        manager.cleaner.wake.notify_one();
    }
}

/// Each scan covers the `keys_max` lowest key hashes that earlier scans left out.
fn digest(keys_max: usize, scan: impl Fn(&mut dyn FnMut(&Record)) -> Scan) -> Result<KeyDigest, String> {
    let (mut digest, mut next) = (KeyDigest::default(), Some(0));
    while let Some(lowest) = next.take() {
        let mut last_values = BTreeMap::new();
        let scanned = scan(&mut |record| {
            let Some(key) = record.key.as_ref().map(|key| SipHasher13::new().hash(key).as_u128()) else { return };
            if key >= lowest && next.is_none_or(|left_out| key < left_out) {
                last_values.insert(key, record.value.is_some().then(|| checksum(record)));
                if last_values.len() > keys_max {
                    next = last_values.pop_last().map(|(key, _)| key);
                }
            }
        });
        scanned.map_err(|error| error.to_string())?;
        for checksum in last_values.into_values().flatten() {
            digest.key_count += 1;
            digest.checksum = digest.checksum.wrapping_add(checksum);
        }
    }
    Ok(digest)
}

fn checksum(record: &Record) -> u64 {
    let mut hasher = SipHasher13::new();
    hasher.write(&record.offset.0.to_be_bytes());
    hasher.write(&record.timestamp.0.to_be_bytes());
    let headers = record.headers.iter().flat_map(|header| [Some(header.key), header.value]);
    for field in [record.key.clone(), record.value.clone()].into_iter().chain(headers) {
        hasher.write(&field.as_ref().map_or(u64::MAX, |bytes| bytes.len() as u64).to_be_bytes());
        hasher.write(&field.unwrap_or_default());
    }
    hasher.finish()
}

/// Visits the records of `offsets` that a `read_committed` consumer gets.
pub(crate) fn scan(
    view: &ReadView,
    offsets: Range<Offset>,
    stop: &CancellationToken,
    visit: &mut dyn FnMut(&Record),
) -> Scan {
    let mut from = offsets.start;
    while from < offsets.end {
        if stop.is_cancelled() {
            return Err("the broker is shutting down".into());
        }
        let slice = without_tail_buffer(|| view.read(from, offsets.end, READ_BYTES, true))?;
        if slice.is_empty() {
            break;
        }
        let bytes = without_tail_buffer(|| slice.read())?;
        let (bytes, aborted) = (Bytes::from(bytes), view.aborted_transactions(from, slice.next_offset)?);
        for batch in Batches::new(&bytes) {
            let (header, batch) = batch?;
            let covers = |txn: &AbortedTxn| {
                txn.producer_id == header.producer_id
                    && (txn.first_offset..txn.last_offset).contains(&header.last_offset())
            };
            if header.is_control() || (header.is_transactional() && aborted.iter().any(covers)) {
                continue;
            }
            for record in Records::open(&bytes.slice_ref(batch), UNPACKED_BYTES_MAX)? {
                let record = record?;
                if offsets.contains(&record.offset) {
                    visit(&record);
                }
            }
        }
        from = slice.next_offset;
    }
    Ok(())
}

/// About 100 MiB.
const KEYS_MAX: usize = 2_000_000;
const RESULTS_MAX: usize = 8;
const READ_BYTES: usize = 1 << 20;
const UNPACKED_BYTES_MAX: usize = 256 << 20;

#[cfg(test)]
mod tests {
    use thalweg_model::Timestamp;
    use thalweg_wire::records::RecordHeaders;

    use super::*;

    fn of(keys_max: usize, log: &[(i64, &'static str, Option<&'static str>)]) -> KeyDigest {
        let computed = digest(keys_max, |visit| {
            for &(offset, key, value) in log {
                let (key, value, headers) = (Some(key.into()), value.map(Bytes::from), RecordHeaders::default());
                visit(&Record { offset: Offset(offset), timestamp: Timestamp(0), key, value, headers });
            }
            Ok(())
        });
        computed.unwrap()
    }

    #[test]
    fn only_the_last_values_count_whatever_the_memory() {
        let log = [(0, "a", Some("1")), (1, "b", Some("2")), (2, "a", None), (3, "b", Some("3")), (4, "c", Some("4"))];
        let whole = of(10, &log);
        assert_eq!(whole.key_count, 2);
        for keys_max in 1..4 {
            assert_eq!(of(keys_max, &log), whole);
            assert_eq!(of(keys_max, &log[3..]), whole);
            assert_ne!(of(keys_max, &[log[0], log[3], log[4]]), whole, "a deleted key has returned");
            assert_ne!(of(keys_max, &[log[3], (4, "c", Some("5"))]), whole, "a value differs");
        }
    }
}
