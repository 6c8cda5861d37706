//! The link scenario alone, and scripted histories in its world. `THALWEG_SIM_SEEDS` sets the number of seeds.

use bytes::Bytes;
use proptest::prelude::*;
use thalweg_broker::machine::link::copy::{Mode, Retention};
use thalweg_model::late::LateRange;
use thalweg_model::{LeaderEpoch, NodeId, Offset, Timestamp, TopicId};
use thalweg_sim::links::run;
use thalweg_sim::links::world::{World, header};
use thalweg_wire::batch::{BATCH_HEADER_BYTES, BatchHeader};
use thalweg_wire::records::{UnpackedBatch, replace_header, rewrite_batch};

/// One partition with three copied batches of three records.
fn copied(tombstone_ms: Option<i64>) -> World {
    let mut world = World::new(1, 1);
    world.template.tombstone_ms = tombstone_ms;
    (0..3).for_each(|_| world.write(0, 3, 0));
    world.run(1000);
    world.assert_copied(0);
    world
}

fn without_record(batch: &Bytes, index: usize) -> Bytes {
    let (unpacked, mut out) = (UnpackedBatch::open(batch).unwrap(), Vec::new());
    let kept = unpacked.records().flatten().enumerate().filter(|(at, _)| *at != index);
    rewrite_batch(header(batch), None, kept.map(|(_, record)| record), &mut out).unwrap();
    out.into()
}

#[test]
fn a_copy_is_exact_or_fails_because_its_source_lost_records() {
    let seed_count = crate::seed_count(100);
    // The seed modulo 5 selects the kind of loss. The first two fail no copy.
    let mut failed_counts = [0; 5];
    for seed in 0..seed_count {
        let failed_count = run(seed, None).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        failed_counts[seed as usize % 5] += failed_count as u64;
    }
    let expected = seed_count / 25..seed_count * 19 / 25;
    assert!(failed_counts[2..].iter().all(|count| expected.contains(count)), "{failed_counts:?}");
}

#[test]
fn a_source_that_ends_one_record_earlier_fails_and_one_that_has_not_committed_it_does_not() {
    let mut world = copied(None);
    world.write(0, 1, 0);
    world.run(500);
    world.elect(0);
    world.sources[0].high_watermark = Some(Offset(9));
    world.run(30_000);
    world.sources[0].high_watermark = None;
    world.run(3000);
    world.assert_copied(0);
    world.truncate(0, 1);
    world.run(5000);
    world.assert_failed(0, "the source ends at offset 9, but records up to 10");
}

#[test]
fn a_copy_waits_while_another_topic_has_the_name_of_its_source() {
    let mut world = copied(None);
    let source_id = std::mem::replace(&mut world.source_id, TopicId([3; 16]));
    world.write(0, 1, 0);
    world.run(5000);
    assert!(world.status()[0].error.is_some());
    assert_eq!(world.locals[0].end(), Offset(9));

    world.source_id = source_id;
    world.run(5000);
    world.assert_copied(0);
}

#[test]
fn a_new_copy_starts_where_its_source_does() {
    for start in [1000, 1 << 36] {
        for record_count in [0_i64, 3] {
            let mut world = World::new(1, 1);
            world.sources[0].end = Offset(start);
            (0..record_count.min(1)).for_each(|_| world.write(0, record_count, 0));
            // Inside the batch, if there is one.
            world.sources[0].start = Offset(start + record_count / 2);
            world.run(300);
            world.fail_over();
            world.run(3000);
            world.assert_copied(0);
            assert!((Offset(start)..=world.sources[0].start).contains(&world.locals[0].start));
        }
    }
}

#[test]
fn an_overtaken_copy_counts_the_offsets_and_keeps_its_records_unless_they_have_expired() {
    let by_time = |zero_ms| Retention { expired_at_zero_ms: Some(zero_ms), has_size_limit: false };
    let (old, young, unlimited) = (by_time(0), by_time(-60_000), Retention::default());
    let by_size = Retention { has_size_limit: true, ..unlimited };
    // The last column has the local start, unless the copy fails.
    for (retention, is_compacted, start) in [
        (old, false, Some(13)),
        (old, true, Some(13)),
        (by_size, false, Some(0)),
        (by_size, true, Some(13)),
        (young, false, None),
        (young, true, None),
        (unlimited, false, None),
    ] {
        let mut world = copied(is_compacted.then_some(60_000));
        world.template.retention = retention;
        world.pause(100);
        (0..2).for_each(|_| world.write(0, 3, 0));
        world.sources[0].start = Offset(13);
        world.run(3000);
        world.fail_over();
        world.run(500);
        assert_eq!(world.locals[0].start.0, start.unwrap_or(0), "{retention:?} {is_compacted}");
        match start {
            Some(_) => assert_eq!((world.locals[0].end(), world.status()[0].expired_count), (Offset(15), 3)),
            None => world.assert_failed(0, "deleted offsets 9 to 11 before"),
        }
    }
}

#[test]
fn an_overtaken_copy_keeps_old_timestamps_that_arrived_recently() {
    for (arrived_at_ms, fails_over, start) in [(600_000, false, 0), (600_000, true, 0), (1, false, 13), (1, true, 13)] {
        let mut world = World::new(1, 1);
        world.template.retention = Retention { expired_at_zero_ms: Some(0), has_size_limit: false };
        world.late = vec![LateRange::new(Offset(0)..Offset(9), Timestamp(arrived_at_ms))];
        (0..3).for_each(|_| world.write(0, 3, 0));
        world.run(1000);
        if fails_over {
            world.fail_over();
            world.run(1000);
        }
        (0..2).for_each(|_| world.write(0, 3, 0));
        world.sources[0].start = Offset(13);
        world.run(3000);
        assert_eq!((world.locals[0].start.0, world.locals[0].end().0), (start, 15), "{arrived_at_ms} {fails_over}");
    }
}

#[test]
fn records_are_live_only_while_the_copy_keeps_up() {
    let mut world = copied(None);
    world.write(0, 3, 0);
    world.run(1000);
    world.sources[0].slow_until_ms = world.now_ms + 70_000;
    world.write(0, 3, 0);
    world.run(90_000);
    world.write(0, 3, 0);
    world.run(1000);
    world.assert_copied(0);
    assert_eq!(world.locals[0].live_offsets, [9, 15]);
}

#[test]
fn a_start_inside_the_next_batch_skips_nothing() {
    let mut world = copied(None);
    world.write(0, 3, 0);
    world.sources[0].start = Offset(10);
    world.run(2000);
    world.assert_copied(0);
    assert_eq!((world.locals[0].start, world.locals[0].expired.count), (Offset::ZERO, 0));
}

#[test]
fn an_overtaken_first_copy_starts_again() {
    let mut world = World::new(1, 1);
    world.response_bytes = 0;
    (0..100).for_each(|_| world.write(0, 1, 0));
    world.run(500);
    let copied_count = world.locals[0].end().0;
    world.sources[0].start = Offset(90);
    world.run(3000);
    let local = &world.locals[0];
    assert_eq!((local.start, local.expired.count), (Offset(90), 90 - copied_count));
    assert!(local.readable() == world.sources[0].batches[90..]);
}

#[test]
fn the_source_may_compact_the_last_batch_away_before_its_policy_is_known_here() {
    let mut world = copied(None);
    world.pause(100);
    world.write(0, 1, 0);
    world.sources[0].batches.remove(2);
    world.run(2000);
    assert_eq!((&world.locals[0].failure, world.locals[0].end()), (&None, Offset(10)));
}

#[test]
fn a_trim_is_followed_only_on_request() {
    let mut world = copied(None);
    world.sources[0].start = Offset(4);
    world.run(2000);
    assert_eq!(world.locals[0].start, Offset::ZERO);
    world.template.follows_trims = true;
    world.run(2000);
    assert_eq!(world.locals[0].start, Offset(4));
}

#[test]
fn gaps_above_2_31_are_filled_and_one_at_the_end_waits_for_the_next_record() {
    let mut world = copied(Some(60_000));
    world.sources[0].end = Offset(1 << 35);
    world.write(0, 1, 0);
    world.sources[0].end.0 += 7;
    world.run(20_000);
    assert_eq!(world.locals[0].end(), Offset((1 << 35) + 1), "a slow read looks like a gap");
    world.write(0, 1, 0);
    world.run(500);
    world.assert_copied(0);
    world.sources[0].end = Offset(1 << 50);
    world.write(0, 1, 0);
    world.run(500);
    world.assert_failed(0, "more than 2^44");
}

#[test]
fn a_silent_source_is_reported_and_leaves_no_gap() {
    for tombstone_ms in [None, Some(60_000)] {
        let mut world = copied(tombstone_ms);
        world.sources[0].slow_until_ms = 42_000;
        world.write(0, 7, 0);
        world.run(40_000);
        let status = &world.status()[0];
        assert_eq!(status.lag_count, Some(7));
        assert!(
            status.error.as_ref().unwrap().contains("sends no records from offset") && status.lag_ms > Some(39_000)
        );
        world.run(3000);
        world.assert_copied(0);
    }
}

#[test]
fn a_copy_that_may_have_missed_tombstones_fails() {
    for (paused_ms, is_compacted, is_new_leader) in
        [(9000, true, false), (9000, true, true), (9000, false, true), (1000, true, false), (1000, true, true)]
    {
        let mut world = copied(Some(5000));
        world.pause(paused_ms);
        (0..2).for_each(|_| world.write(0, 3, 0));
        if is_compacted {
            world.sources[0].batches[3] = without_record(&world.sources[0].batches[3], 1);
        }
        if is_new_leader {
            world.fail_over();
        }
        world.run(2000);
        if paused_ms > 5000 && is_compacted {
            world.assert_failed(0, "longer than delete.retention.ms=5000");
            assert_eq!(world.locals[0].end(), Offset(9));
        } else {
            world.assert_copied(0);
        }
    }
}

#[test]
fn a_copy_that_failed_by_a_wrong_clock_continues_once_the_clock_is_right() {
    let mut world = copied(Some(100_000));
    world.clock_error_ms = 30 * 86_400_000;
    world.fail_over();
    world.sources[0].end.0 += 5;
    world.write(0, 1, 0);
    world.run(2000);
    world.assert_failed(0, "longer than delete.retention.ms");
    world.run(100);
    (world.clock_error_ms, world.locals[0].failure) = (0, None);
    world.run(3000);
    world.assert_copied(0);
}

#[test]
fn the_time_lag_grows_while_the_source_is_silent() {
    let mut world = copied(None);
    let lag_ms = |world: &World| world.status()[0].lag_ms;
    assert_eq!(lag_ms(&world), Some(0));
    world.frozen_broker = Some(world.sources[0].leader);
    world.run(10_000);
    assert!(lag_ms(&world) > Some(9000));
}

#[test]
fn an_idle_copy_tells_its_successor_that_it_is_complete() {
    let mut world = copied(Some(100_000));
    world.run(200_000);
    world.fail_over();
    world.sources[0].end.0 += 5;
    world.write(0, 1, 0);
    world.run(2000);
    world.assert_copied(0);
}

#[test]
fn the_last_batch_may_differ_by_compaction_on_either_side() {
    let mut world = copied(Some(60_000));
    world.locals[0].batches[2] = without_record(&world.locals[0].batches[2], 0);
    world.sources[0].batches[2] = without_record(&world.sources[0].batches[2], 2);
    world.fail_over();
    world.write(0, 1, 0);
    world.run(2000);
    assert_eq!((&world.locals[0].failure, world.locals[0].end()), (&None, Offset(10)));
    // Other records in the same offsets.
    world.truncate(0, 1);
    (0..2).for_each(|_| world.write(0, 1, 0));
    world.run(2000);
    world.assert_failed(0, "other records at offset 9");
}

#[test]
fn old_formats_and_lasting_damage_are_named_after_the_batches_before_them() {
    for (position, byte, text) in [(16, 1, "offset 12 has message format 1"), (70, 99, "offset 12 is damaged")] {
        let mut world = copied(None);
        (0..2).for_each(|_| world.write(0, 3, 0));
        let mut batch = world.sources[0].batches[4].to_vec();
        batch[position] = byte;
        world.run_with_bytes(0, 4, batch.into());
        world.assert_failed(0, text);
        assert_eq!(world.locals[0].end(), Offset(12));
    }
}

#[test]
fn a_frozen_broker_and_a_stuck_log_hold_up_no_other_partition() {
    let mut world = World::new(1, 4);
    (world.frozen_broker, world.stuck, world.response_bytes) = (Some(NodeId(1)), vec![0], 0);
    for _ in 0..6 {
        world.write(0, 1, 9 << 20);
        (1..4).for_each(|index| world.write(index, 1, 0));
    }
    world.run(3000);
    world.assert_copied(2);
    assert_eq!(world.locals[0].batches.len(), 4, "the limit of pending appends");
}

#[test]
fn the_tail_costs_one_fetch_per_broker_and_tick_and_a_backlog_waits_for_no_tick() {
    let mut world = World::new(1, 100);
    (world.response_bytes, world.delay_ms_max) = (1 << 20, 0);
    world.run(1000);
    world.fetch_count = 0;
    for round in 0..100 {
        (0..10).for_each(|step| world.write((round + 10 * step) % 100, 10, 0));
        world.run(10);
    }
    assert_eq!(world.fetch_count, 20);
    world.run(200);
    (0..100).for_each(|index| world.assert_copied(index));
    world.response_bytes = 0;
    (0..50).for_each(|_| world.write(0, 1, 0));
    world.run(700);
    world.assert_copied(0);
}

#[test]
fn the_clearing_is_repeated_until_it_is_reported() {
    let mut world = copied(None);
    (world.template.mode, world.template.epoch, world.fault_percent) = (Mode::Clear, LeaderEpoch(1), 50);
    world.write(0, 1, 0);
    world.run(120_000);
    assert_eq!((world.template.mode, world.locals[0].end()), (Mode::Hold, Offset(9)));
}

proptest! {
    /// The CRC is mended, so that the other checks see the changed header.
    #[test]
    fn no_header_or_end_of_the_source_breaks_the_log(
        changes in prop::collection::vec((0..BATCH_HEADER_BYTES, any::<u8>()), 1..4),
        end in prop_oneof![0..20_i64, any::<i64>().prop_map(i64::saturating_abs), Just(i64::MAX)],
    ) {
        let mut world = copied(Some(60_000));
        world.write(0, 3, 0);
        let mut batch = world.sources[0].batches[3].to_vec();
        changes.into_iter().for_each(|(position, byte)| batch[position] = byte);
        if let Ok(header) = BatchHeader::read(&batch) {
            replace_header(&mut batch[..header.size_bytes()], &header);
        }
        world.sources[0].end = Offset(end);
        world.run_with_bytes(0, 3, batch.into());
        prop_assert!(world.locals[0].end() <= Offset(end.max(9)));
    }
}
