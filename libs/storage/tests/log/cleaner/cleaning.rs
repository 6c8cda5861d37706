//! What the cleaner keeps, and when it runs.

use thalweg_model::clock::TimeBounds;
use thalweg_model::topic_config::TimestampType;
use thalweg_model::{LeaderEpoch, MonoTime, Offset, ProducerEpoch, ProducerId, Timestamp};
use thalweg_storage::cleaner::{CleanLimit, Due, Tombstones};
use thalweg_storage::{AppendOrigin, LogConfig};
use thalweg_wire::compression::Compression;
use thalweg_wire::records::RecordBatchBuilder;

use super::harness::{Replica, compacted, file, in_txn, keyed};
use crate::support::{append, dir_path, flush, marker, stamped};

#[test]
fn the_last_record_of_each_key_stays_and_small_segments_are_merged() {
    let mut replica = Replica::with(&["ab c -", "a d", "cb"]);
    replica.write("d");
    let passes = replica.clean().unwrap();
    assert_eq!(replica.text(), "a4 d5 c6 b7 d8");
    assert_eq!((passes.len(), passes[0].key_count, passes[0].removed_record_count), (1, 4, 4));
    assert_eq!(replica.files(".log"), [file(0, ".log"), file(8, ".log")]);
    assert_eq!(replica.log.take_retired(), replica.files(".deleted"));
    assert_eq!(replica.disk.contents(&dir_path().join("cleaner-offset-checkpoint")).unwrap(), b"0\n1\ntopic 0 8\n");
}

#[test]
fn kept_records_are_unchanged_in_every_codec_and_timestamp_type() {
    for codec in Compression::ALL {
        for timestamp_type in [TimestampType::CreateTime, TimestampType::LogAppendTime] {
            let mut replica = Replica::new();
            replica.log.set_config(LogConfig { timestamp_type, ..compacted() });
            replica.input.config.delete_retention_ms = i64::MAX;
            replica.append(keyed(RecordBatchBuilder::new(codec), "abCad", Timestamp(-2)));
            replica.write("d");
            replica.roll();
            let before = replica.committed();
            replica.clean().unwrap();
            assert_eq!(replica.committed(), [1, 2, 3, 5].map(|at| before[at].clone()));
            let header = replica.headers()[0];
            assert_eq!((header.compression(), header.last_offset()), (Some(codec), Offset(4)));
            assert_eq!(header.max_timestamp, before[3].timestamp);
        }
    }
}

#[test]
fn a_tombstone_waits_for_its_horizon_and_the_replicas_also_in_an_idle_log() {
    let mut replica = Replica::with(&["a b A c"]);
    (replica.input.is_forced, replica.input.removal_offset) = (false, Offset(2));
    replica.clean().unwrap();
    let header = replica.headers()[2];
    assert_eq!((header.attributes.has_delete_horizon(), header.base_timestamp), (true, Timestamp(5100)));
    assert_eq!(replica.status().tombstones, Tombstones::Retained { until: Timestamp(5100) });
    let mut restarted = Replica::open(replica.disk.fork());

    replica.input.now = Timestamp(5100);
    replica.write("c c c c c");
    replica.roll();
    replica.clean().unwrap();
    assert_eq!(replica.text(), "b1 A2 c8");
    assert_eq!(replica.status().tombstones, Tombstones::AwaitReplicas { offset: Offset(3) });
    replica.input.removal_offset = Offset(3);
    let job = replica.job();
    assert_eq!(replica.run(job).unwrap().removed_below(), Some(Offset(3)));
    replica.clean().unwrap();
    assert_eq!((replica.text().as_str(), replica.status().tombstones), ("b1 c8", Tombstones::None));

    restarted.input.is_forced = false;
    assert_eq!(restarted.status().due, None);
    restarted.input.now = Timestamp(5100);
    restarted.clean().unwrap();
    assert_eq!(restarted.text(), "b1 c3");
}

#[test]
fn more_keys_than_fit_take_more_passes_also_inside_one_batch() {
    let mut replica = Replica::new();
    replica.log.set_config(LogConfig { segment_bytes: 1 << 24, ..compacted() });
    // Larger than the cleaner's buffers, and with more offsets than its bitmap has.
    for keys in [(0..1000).collect(), vec![7; 3000], (0..1000).step_by(2).collect::<Vec<u32>>()] {
        let mut builder = RecordBatchBuilder::new(Compression::None);
        keys.iter().for_each(|key| builder.append(Timestamp(1), Some(&key.to_be_bytes()), Some(&[0; 300]), &[]));
        replica.append(builder.build().unwrap().to_vec());
    }
    replica.roll();
    (replica.memory_bytes, replica.input.is_forced) = (4096, false);
    let passes = replica.clean().unwrap();
    assert_eq!(passes.len(), 8);
    assert!(passes.iter().enumerate().all(|(at, pass)| pass.map_bytes <= 4096 && pass.is_complete == (at == 7)));
    let expected: Vec<i64> = (1..1000).step_by(2).filter(|key| *key != 7).chain(3999..4500).collect();
    assert_eq!(replica.committed().iter().map(|record| record.offset.0).collect::<Vec<_>>(), expected);
}

#[test]
fn a_segment_without_a_change_is_not_rewritten() {
    let mut replica = Replica::with(&["a b", "c d d"]).unmerged();
    replica.clean().unwrap();
    assert_eq!(replica.log.take_retired(), [file(2, ".log.deleted")]);
    assert_eq!(replica.text(), "a0 b1 c2 d4");
}

#[test]
fn the_status_names_what_limits_cleaning() {
    let mut replica = Replica::with(&["a a", "a"]);
    let limit = |replica: &mut Replica| (replica.status().limit, replica.status().cleanable_offset.0);
    assert_eq!(limit(&mut replica), (CleanLimit::ActiveSegment, 3));
    replica.append(in_txn(1, 0, "a"));
    replica.log.roll_for_cleaning(&replica.input).unwrap();
    assert_eq!(limit(&mut replica), (CleanLimit::OpenTransaction, 3));
    replica.append(marker(1, 0, true));
    assert_eq!(limit(&mut replica), (CleanLimit::Unflushed, 3));
    replica.input.high_watermark = Offset(2);
    assert_eq!(limit(&mut replica), (CleanLimit::HighWatermark, 2));
    (replica.input.high_watermark, replica.input.config.min_lag_ms) = (Offset::MAX, 3999);
    assert_eq!(limit(&mut replica), (CleanLimit::MinLag, 2));
    replica.clean().unwrap();
    assert_eq!(replica.text(), "a1 a2 a3");
}

#[test]
fn the_maximum_lag_rolls_and_cleans_below_the_dirty_ratio() {
    let mut replica = Replica::with(&["a b c"]);
    replica.input.is_forced = false;
    assert_eq!(replica.status().due, Some(Due::DirtyRatio));
    replica.clean().unwrap();
    replica.write("a");
    replica.input.config.max_lag_ms = 4000;
    assert!(!replica.log.roll_for_cleaning(&replica.input).unwrap());
    replica.input.now = Timestamp(5010);
    assert!(replica.log.roll_for_cleaning(&replica.input).unwrap());
    flush(&mut replica.log);
    assert_eq!((replica.status().due, replica.status().overdue_ms), (Some(Due::MaxLag), 7));
    replica.input.config.max_lag_ms = i64::MAX;
    assert_eq!((replica.status().due, replica.status().dirty_ratio()), (None, 0.25));
}

#[test]
fn aborted_data_goes_at_once_and_markers_after_their_horizon() {
    let mut replica = Replica::with(&["a"]);
    for batch in [in_txn(1, 0, "a"), marker(1, 0, false), in_txn(1, 1, "b"), marker(1, 0, true)] {
        replica.append(batch);
    }
    replica.roll();
    let counts = |replica: &Replica| {
        let aborted = replica.log.view().aborted_transactions(Offset::ZERO, Offset::MAX).unwrap();
        (replica.headers().iter().map(|header| header.record_count).collect::<Vec<_>>(), aborted.len())
    };
    replica.clean().unwrap();
    assert_eq!(counts(&replica), (vec![1, 0, 1, 1, 1], 1));
    replica.input.now = Timestamp(6000);
    replica.clean().unwrap();
    assert_eq!(counts(&replica), (vec![1, 0, 1, 1], 0), "the producer's last marker stays");
    assert_eq!(replica.text(), "a0 b3");
}

#[test]
fn a_marker_stays_until_the_next_one_of_its_producer_is_committed() {
    let mut replica = Replica::new();
    replica.input.config.delete_retention_ms = 0;
    let keeps_marker = |replica: &mut Replica| {
        // After a restart the cleaner looks at the whole log again.
        *replica = Replica { input: replica.input, ..Replica::open(replica.disk.fork()) };
        replica.clean().unwrap();
        replica.headers()[1].is_control()
    };
    replica.append(in_txn(1, 0, "a"));
    replica.append(marker(1, 0, true));
    replica.roll();
    replica.append(in_txn(1, 1, "b"));
    assert!(keeps_marker(&mut replica));
    replica.append(marker(1, 0, true));
    replica.input.high_watermark = Offset(3);
    assert!(keeps_marker(&mut replica));
    replica.input.high_watermark = Offset(4);
    assert!(!keeps_marker(&mut replica));
}

#[test]
fn a_replay_opens_no_trimmed_transaction_whose_marker_has_expired() {
    let mut replica = Replica::new();
    replica.append(in_txn(1, 0, "a"));
    replica.roll();
    replica.append(marker(1, 0, true));
    replica.write("b");
    replica.roll();
    replica.log.mark_log_start().unwrap();
    replica.log.advance_log_start(Offset(1)).unwrap();
    for ms in [0, 1 << 40] {
        replica.log.expire_producers(MonoTime::ZERO.plus_ms(ms));
    }
    for now in [5000, 6000] {
        replica.input.now = Timestamp(now);
        replica.clean().unwrap();
    }
    assert!(replica.headers().iter().all(|header| !header.is_control()));
    // No recovery point was written, so the replay cannot use the snapshot at the log's end.
    let replica = Replica::open(replica.disk.fork());
    assert_eq!((replica.log.view().last_stable_offset(), replica.text()), (Offset(3), "b2".to_owned()));
}

#[test]
fn a_new_replica_recognizes_retries_of_removed_batches() {
    let batch = |sequence| {
        keyed(
            RecordBatchBuilder::new(Compression::Gzip).producer(ProducerId(1), ProducerEpoch(0), sequence),
            "a",
            Timestamp(1),
        )
    };
    let (mut leader, mut follower) = (Replica::new(), Replica::new());
    (0..8).for_each(|sequence| leader.append(batch(sequence)));
    leader.write("a");
    leader.roll();
    leader.clean().unwrap();
    while follower.fetch(&leader.log.view(), 1) {}
    assert_eq!(follower.text(), "a8");
    for sequence in 3..8 {
        let info = append(&mut follower.log, batch(sequence)).unwrap();
        assert_eq!((info.duplicate, info.base_offset), (true, Offset(sequence.into())));
    }
}

#[test]
fn cleaning_does_not_postpone_retention() {
    let mut replica = Replica::new();
    replica.log.set_config(LogConfig { delete: true, retention_ms: 2000, ..compacted() });
    for (keys, now) in [("aa", 1000), ("bb", 4000)] {
        replica.disk.set_now(Timestamp(now));
        replica.append(keyed(RecordBatchBuilder::new(Compression::None), keys, Timestamp(1 << 50)));
        replica.log.note_arrivals(TimeBounds::exact(Timestamp(now)), MonoTime::ZERO, Offset::MAX);
        replica.roll();
    }
    replica.clean().unwrap();
    replica.log.apply_retention(Timestamp(5000), Offset::MAX, Offset::MAX..).unwrap();
    assert_eq!(replica.text(), "b3");
}

/// One segment for each word, 100 ms apart from 1000 on, in a topic with both policies and `segment.ms=10`.
fn timed_segments(text: &str, retention_ms: i64) -> Replica {
    let mut replica = Replica::new();
    let config = LogConfig { delete: true, retention_ms, segment_ms: 10, segment_bytes: 1 << 20, ..compacted() };
    replica.log.set_config(config);
    for (keys, time) in text.split(' ').zip((1000..).step_by(100).map(Timestamp)) {
        replica.disk.set_now(time);
        replica.append(keyed(RecordBatchBuilder::new(Compression::None), keys, time));
        replica.roll();
    }
    replica
}

#[test]
fn emptied_segments_are_merged_in_the_same_pass_and_each_record_expires_on_time() {
    let mut replica = timed_segments("a a a x a a a y a a a", 10_000);
    assert_eq!(replica.clean().unwrap()[0].removed_record_count, 8);
    assert_eq!(replica.files(".log"), [0, 3, 4, 7, 8, 10, 11].map(|offset| file(offset, ".log")));
    replica.scrub();
    let expected =
        [(11_299, "x3 y7 a10"), (11_301, "y7 a10"), (11_699, "y7 a10"), (11_701, "a10"), (11_999, "a10"), (12_001, "")];
    for (now, text) in expected {
        replica.log.apply_retention(Timestamp(now), Offset::MAX, Offset::MAX..).unwrap();
        assert_eq!(replica.text(), text, "at {now}");
    }
}

#[test]
fn segments_that_a_later_pass_empties_are_merged_and_tombstones_keep_theirs() {
    let mut replica = timed_segments("a b c D e", 10_000);
    replica.clean().unwrap();
    assert_eq!(replica.files(".log").len(), 6);
    replica.write("abce");
    replica.roll();
    replica.clean().unwrap();
    assert_eq!(replica.text(), "D3 a5 b6 c7 e8");
    assert!(!replica.files(".log").contains(&file(2, ".log")) && replica.files(".log").contains(&file(3, ".log")));
}

#[test]
fn the_log_start_advances_through_emptied_segments() {
    let mut replica = timed_segments("a a a a a a a a a a", 500);
    replica.clean().unwrap();
    replica.log.apply_retention(Timestamp(2000), Offset::MAX, Offset::MAX..).unwrap();
    assert_eq!((replica.log.log_start_offset(), replica.text().as_str()), (Offset(5), "a9"));
}

#[test]
fn segments_are_not_merged_beyond_the_range_of_an_index() {
    let mut replica = Replica::new();
    let mut copy = |offset, keys| {
        let batch = keyed(RecordBatchBuilder::new(Compression::None), keys, Timestamp(1));
        replica.log.append(
            &stamped(&batch, Offset(offset), LeaderEpoch(0)),
            Timestamp(1),
            LeaderEpoch::NONE,
            AppendOrigin::Replica,
        )
    };
    for (number, keys) in (0..).zip(["ab", "ac", "a", "ad"]) {
        copy(number * 2_000_000_000, keys).unwrap();
    }
    copy(9_000_000_000, "e").unwrap_err();
    replica.roll();
    replica.clean().unwrap();
    let restarted = Replica::open(replica.disk.fork());
    assert_eq!(restarted.text(), "b1 c2000000001 a6000000000 d6000000001");
    assert_eq!(restarted.log.view().segment_count(), 4);
}

#[test]
fn cleaning_does_not_postpone_the_retention_of_a_backfill() {
    let mut replica = Replica::new();
    replica.log.set_config(LogConfig { delete: true, retention_ms: 2000, ..compacted() });
    replica.log.enable_late_ranges();
    for (keys, now) in [("aa", 10_000), ("bb", 14_000)] {
        let batch = keyed(RecordBatchBuilder::new(Compression::None), keys, Timestamp(1));
        replica.log.append(&batch, Timestamp(now), LeaderEpoch(0), thalweg_storage::AppendOrigin::Client).unwrap();
        replica.roll();
    }
    replica.clean().unwrap();
    replica.log.apply_retention(Timestamp(15_000), Offset::MAX, Offset::MAX..).unwrap();
    assert_eq!(replica.text(), "b3");
}

#[test]
fn an_old_timestamp_does_not_expire_when_the_recent_record_of_its_batch_is_removed() {
    let (mut replica, now) = (Replica::new(), Timestamp(10_000));
    replica.log.set_config(LogConfig { delete: true, retention_ms: 2000, ..compacted() });
    replica.log.enable_late_ranges();
    let mut mixed = RecordBatchBuilder::new(Compression::None);
    mixed.append(now, Some(b"a"), Some(b"recent"), &[]);
    let later = Timestamp(14_000);
    let batches = [
        (keyed(mixed, "b", Timestamp(1)), now),
        (keyed(RecordBatchBuilder::new(Compression::None), "a", later), later),
    ];
    for (batch, now) in batches {
        replica.log.append(&batch, now, LeaderEpoch(0), AppendOrigin::Client).unwrap();
        replica.roll();
    }
    replica.clean().unwrap();
    let kept = [11_000, 15_000].map(|now| {
        replica.log.apply_retention(Timestamp(now), Offset::MAX, Offset::MAX..).unwrap();
        replica.text()
    });
    assert_eq!(kept, ["b1 a2", "a2"]);
}
