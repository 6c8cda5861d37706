//! A log that copies another cluster's batches, and the marker that ends that.

use thalweg_model::{LeaderEpoch, Offset, Timestamp};
use thalweg_storage::{AppendError, CLEARING_PRODUCER_ID, LogConfig};
use thalweg_wire::compression::Compression;
use thalweg_wire::records::RecordBatchBuilder;
use thalweg_world::disk::{SimDisk, Survival};

use super::harness::{Replica, in_txn, keyed};
use crate::support::{append, batch, contents, flush, idempotent, marker, small_config, stamped};

const SOURCE_EPOCH: LeaderEpoch = LeaderEpoch(90);
const EPOCH: LeaderEpoch = LeaderEpoch(2);

fn copy(replica: &mut Replica, batches: &[(i64, Vec<u8>)]) -> Vec<Result<Offset, AppendError>> {
    let sent: Vec<_> = batches.iter().map(|(offset, batch)| stamped(batch, Offset(*offset), SOURCE_EPOCH)).collect();
    let sent: Vec<&[u8]> = sent.iter().map(Vec::as_slice).collect();
    let results = replica.log.append_linked(&sent, Timestamp(7000), EPOCH, thalweg_storage::BatchArrivals::default());
    replica.log.advance_high_watermark(Offset::MAX);
    flush(&mut replica.log);
    results.into_iter().map(|result| result.map(|info| info.base_offset)).collect()
}

#[test]
fn a_copy_differs_from_its_source_only_in_the_leader_epoch() {
    let mut replica = Replica::open_uncompacted(SimDisk::new());
    let timestamp_type = thalweg_model::topic_config::TimestampType::LogAppendTime;
    replica.log.set_config(LogConfig { timestamp_type, ..small_config() });
    let zipped = keyed(RecordBatchBuilder::new(Compression::Gzip), "xy", Timestamp(5));
    // A gap, a sequence that repeats, and a batch above `segment.bytes`.
    let batches =
        [(0, in_txn(1, 0, "a")), (5, in_txn(1, 0, "b")), (6, marker(1, 0, false)), (7, zipped), (9, batch(3, 100))];
    assert!(copy(&mut replica, &batches).iter().all(Result::is_ok));
    let expected: Vec<u8> = batches.iter().flat_map(|(offset, batch)| stamped(batch, Offset(*offset), EPOCH)).collect();
    let replica = Replica::open_uncompacted(replica.disk.crash(&mut |_| Survival::Lost));
    assert_eq!(contents(&replica.log.view()), expected);
    assert_eq!(replica.committed()[0].offset, Offset(7));
    assert_eq!(replica.log.latest_epoch(), Some(EPOCH));
    replica.scrub();
}

#[test]
fn nothing_follows_a_batch_that_overlaps_the_log() {
    let mut replica = Replica::new();
    let results = copy(&mut replica, &[(0, batch(1, 2)), (1, batch(2, 1)), (2, batch(3, 1))]);
    assert_eq!(results.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, false, false]);
    assert_eq!(replica.log.log_end_offset(), Offset(2));
}

#[test]
fn every_replica_forgets_the_producers_before_the_clearing_marker() {
    let mut leader = Replica::new();
    copy(&mut leader, &[(0, idempotent(1, 4, 0, 1)), (1, in_txn(2, 0, "a")), (2, marker(2, 0, true))]);
    leader.append(marker(CLEARING_PRODUCER_ID.0, 0, false));
    // Until the markers have expired.
    for key in ["x", "y", "z"] {
        leader.write(key);
        leader.roll();
        leader.clean().unwrap();
        leader.input.now.0 += 1000;
    }
    let mut follower = Replica::new();
    while follower.fetch(&leader.log.view(), 1) {}
    let restarted = Replica::open(leader.disk.crash(&mut |_| Survival::Lost));
    for mut replica in [leader, follower, restarted] {
        assert!(replica.log.producers().is_empty());
        assert!(!append(&mut replica.log, idempotent(1, 0, 0, 1)).unwrap().duplicate);
    }
}

#[test]
fn the_clearing_marker_keeps_open_transactions_and_is_undone_by_truncation() {
    let mut replica = Replica::new();
    let clearing = marker(CLEARING_PRODUCER_ID.0, 0, false);
    copy(&mut replica, &[(0, idempotent(1, 0, 0, 1)), (1, in_txn(2, 0, "a")), (2, clearing)]);
    assert_eq!((replica.log.producer_state().len(), replica.log.last_stable_offset()), (1, Offset(1)));
    replica.log.truncate_to(Offset(2)).unwrap();
    assert_eq!(replica.log.producer_state().len(), 2);
}
