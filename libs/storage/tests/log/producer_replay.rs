//! The producer state and the sizes that uploads take from a log.

use thalweg_model::{MonoTime, Offset};
use thalweg_storage::{LogConfig, PartitionLog};

use crate::support::{append, idempotent, marker, new_log, small_config, transactional};

fn snapshot_at(log: &PartitionLog, offset: Offset, previous: Option<&[u8]>) -> Vec<u8> {
    log.producer_source(offset).start(previous).unwrap().snapshot()
}

#[test]
fn a_chain_of_snapshots_equals_the_state_from_the_files_at_every_batch() {
    let (_disk, _dir, mut log) = new_log(small_config());
    for round in 0..20 {
        append(&mut log, idempotent(1, 0, 2 * round, 2)).unwrap();
        append(&mut log, transactional(2, 0, 3 * round, 3)).unwrap();
        if round % 3 == 2 {
            append(&mut log, marker(2, 0, round % 2 == 0)).unwrap();
        }
    }
    let view = log.view();
    assert!(view.segment_count() > 3);
    let (mut offset, mut snapshot, mut bytes) = (Offset::ZERO, snapshot_at(&log, Offset::ZERO, None), 0);
    while offset < log.log_end_offset() {
        let slice = view.read(offset, Offset::MAX, 1, true).unwrap();
        let mut replay = log.producer_source(offset).start(Some(&snapshot)).unwrap();
        replay.apply(&slice.read().unwrap());
        assert_ne!(std::mem::replace(&mut snapshot, replay.snapshot()), snapshot);
        (offset, bytes) = (slice.next_offset, bytes + slice.len as u64);
        assert_eq!(snapshot, snapshot_at(&log, offset, None), "at {offset}");
        assert_eq!(view.bytes_between(Offset::ZERO, offset).unwrap(), bytes);
        assert_eq!(view.bytes_between(offset, Offset::MAX).unwrap(), view.size_bytes() - bytes);
    }
}

#[test]
fn producers_that_the_log_has_forgotten_are_dropped_unless_their_transaction_is_open() {
    let (_disk, _dir, mut log) = new_log(LogConfig { producer_id_expiration_ms: 10, ..small_config() });
    append(&mut log, idempotent(1, 0, 0, 1)).unwrap();
    append(&mut log, transactional(2, 0, 0, 1)).unwrap();
    append(&mut log, marker(2, 0, true)).unwrap();
    let ids = |snapshot: &[u8]| (snapshot[9], snapshot[17]);
    let before = snapshot_at(&log, Offset(2), None);
    assert_eq!(ids(&before), (2, 1), "the count and the first id");
    [0, 100].into_iter().for_each(|ms| log.expire_producers(MonoTime::ZERO.plus_ms(ms)));
    assert_eq!(ids(&snapshot_at(&log, Offset(2), Some(&before))), (1, 2));
}
