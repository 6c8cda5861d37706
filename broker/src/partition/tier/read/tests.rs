use std::fs;

use thalweg_model::{LeaderEpoch, PartitionIndex, Timestamp};
use thalweg_wire::batch::{Batches, without_records};

use super::testing::{Broker, Log, TOPIC_ID, deadline, header, mixed_batches, plain_batches};
use super::*;
use crate::machine::api::fetch_session::{PartitionKey, TopicKey, Wanted};
use crate::partition::fetch::reader::{PartitionRead, ReadBounds, Reader};
use crate::partition::fetch::unread::FirstUnread;
use crate::partition::tier::state::Activity;

fn wanted(partition: i32, offset: i64, max_bytes: i32) -> Wanted {
    Wanted {
        key: PartitionKey { topic: TopicKey::Id(TOPIC_ID), partition: PartitionIndex(partition) },
        topic_id: TOPIC_ID,
        current_leader_epoch: LeaderEpoch::NONE,
        fetch_offset: Offset(offset),
        last_fetched_epoch: LeaderEpoch::NONE,
        max_bytes,
    }
}

fn reader<'a>(broker: &'a Broker, wanted: &'a [Wanted]) -> Reader<'a> {
    let bounds = ReadBounds {
        bytes_max: 50 << 20,
        committed_only: true,
        may_follow: false,
        client_rack: None,
        wants_late: false,
    };
    Reader::new(&broker.manager, bounds, wanted)
}

/// Waits as a fetch does, until a partition has a result or none is pending.
async fn fetch(broker: &Broker, wanted: &[Wanted]) -> Vec<PartitionRead> {
    let reader = reader(broker, wanted);
    loop {
        let parked = DelayedFetch::new();
        (0..wanted.len()).for_each(|index| reader.park(index, &parked));
        let reads = reader.read_all().await;
        if !reader.waits_for_bucket() || reads.iter().any(|read| read.bytes() > 0) {
            reader.count_out(&reads);
            return reads;
        }
        tokio::time::timeout_at(deadline(), parked.signalled()).await.unwrap();
    }
}

async fn fetch_one(broker: &Broker, partition: i32, offset: i64, max_bytes: i32) -> PartitionRead {
    fetch(broker, &[wanted(partition, offset, max_bytes)]).await.remove(0)
}

fn bytes_of(read: &PartitionRead) -> Vec<u8> {
    let copy = |slice: &thalweg_world::send::FileSlice| {
        let mut bytes = vec![0; slice.length as usize];
        assert_eq!(slice.file.read_at(&mut bytes, slice.position).unwrap(), bytes.len());
        bytes
    };
    read.slices.iter().flat_map(copy).collect()
}

fn base_offsets(read: &PartitionRead) -> Vec<i64> {
    Batches::new(&bytes_of(read)).map(|batch| batch.unwrap().0.base_offset.0).collect()
}

fn problem(log: &Log) -> Option<String> {
    log.partition.tier.load().unwrap().status().problems.get(&Activity::Read).cloned()
}

/// An untiered partition 0, and partition 1 with the same records, uploaded up to offset 114 and evicted up to 101.
async fn twins(broker: &Broker) -> (Log, Log) {
    let batches = mixed_batches();
    let (twin, mut tiered) = (broker.log(0, &batches), broker.log(1, &batches));
    tiered.upload(broker, &batches[..60], 12, 5).await;
    tiered.evict(101);
    (twin, tiered)
}

#[tokio::test]
async fn every_offset_gives_the_records_and_aborted_transactions_of_an_untiered_twin() {
    for free_bytes in [1 << 40, 0] {
        let broker = Broker::new(&[]);
        let (_twin, tiered) = twins(&broker).await;
        broker.disk.set_free_bytes(free_bytes);
        for (offset, max_bytes) in (0..152).flat_map(|offset| [1, 3_000, 1 << 20].map(|bytes| (offset, bytes))) {
            let read = fetch_one(&broker, 1, offset, max_bytes).await;
            assert!(read.bytes() > 0 && (read.bytes() <= max_bytes as u64 || base_offsets(&read).len() == 1));
            let expected = fetch_one(&broker, 0, offset, read.bytes() as i32).await;
            assert!(bytes_of(&read) == bytes_of(&expected), "{offset} {max_bytes}");
            let firsts = |read: PartitionRead| Vec::from_iter(read.aborted.unwrap().iter().map(|one| one.first_offset));
            assert_eq!(firsts(read), firsts(expected), "{offset} {max_bytes}");
        }
        let Ok(Place::Cached(chunk, _)) = broker.tier_reader(&tiered.partition).place(Offset(0)) else { panic!() };
        assert_eq!(chunk.is_in_memory, free_bytes == 0);
        assert_eq!(base_offsets(&fetch_one(&broker, 1, 0, 1 << 20).await), [0, 2, 4, 6, 8]);
    }
}

#[tokio::test]
async fn a_pending_partition_delays_no_local_one_and_counts_for_min_bytes_once_it_has_arrived() {
    let broker = Broker::new(&[]);
    let (_twin, tiered) = twins(&broker).await;
    let held = broker.manager.tier_cache.footer_requests.acquire_many(32).await.unwrap();
    let wanted = [wanted(1, 0, 1 << 20), wanted(0, 0, 1 << 20)];
    let reads = fetch(&broker, &wanted).await;
    assert_eq!((reads[0].error, reads[0].bytes(), reads[1].bytes() > 0), (ErrorCode::None, 0, true));
    assert_eq!(reader(&broker, &wanted).available(0), Some(0));
    drop(held);
    broker.load(&tiered.partition, Offset(0)).await.unwrap();
    assert_eq!(reader(&broker, &wanted).available(0), Some(1 << 20));
}

#[tokio::test]
async fn only_offsets_below_the_log_start_are_out_of_range() {
    let (broker, batches) = (Broker::new(&[]), plain_batches(0..20, 10));
    let mut log = broker.log(0, &batches);
    log.upload(&broker, &batches[..5], 5, 5).await;
    let late = log.footer.head.clone().unwrap();
    log.upload(&broker, &batches[5..], 5, 5).await;
    log.evict(10);
    log.publish(late);
    assert!(matches!(broker.tier_reader(&log.partition).place(Offset(7)), Err(Miss::Pending)));
    let (read, ()) = tokio::join!(biased; fetch_one(&broker, 0, 7, 1), async { log.trim(0) });
    assert_eq!(base_offsets(&read), [7]);
    for log_start in [3, 12] {
        log.trim(log_start);
        assert_eq!(fetch_one(&broker, 0, log_start - 1, 1).await.error, ErrorCode::OffsetOutOfRange);
        assert_eq!(base_offsets(&fetch_one(&broker, 0, log_start, 1).await), [log_start]);
    }
}

#[tokio::test]
async fn a_lost_object_does_not_hide_the_objects_that_it_lists() {
    let (broker, batches) = (Broker::new(&[]), plain_batches(0..25, 10));
    let mut log = broker.log(0, &batches);
    log.upload(&broker, &batches, 5, 5).await;
    log.evict(25);
    // The last of a page, and the newest.
    for lost in [1, 4] {
        fs::remove_file(broker.bucket_dir.path().join(&log.keys[lost])).unwrap();
    }
    for (offset, is_lost) in [(0, false), (5, true), (10, false), (15, false), (20, true)] {
        assert_eq!(broker.load(&log.partition, Offset(offset)).await.is_err(), is_lost, "{offset}");
    }
}

#[tokio::test]
async fn a_leader_whose_head_has_no_records_begins_at_its_local_start() {
    let broker = Broker::new(&[]);
    let mut log = broker.log(0, &plain_batches(0..20, 10));
    log.evict(10);
    log.publish(log.footer.head.clone().unwrap());
    assert_eq!(log.partition.log_start_offset(), Offset(10));
    assert!(matches!(broker.tier_reader(&log.partition).place(Offset(7)), Ok(Place::Deleted)));
    log.partition.publish_leader(None, false, false);
    assert!(matches!(broker.tier_reader(&log.partition).place(Offset(7)), Err(Miss::Pending)));
}

#[tokio::test]
async fn a_damaged_object_is_error_56_and_is_named_until_it_is_repaired_or_trimmed() {
    let damages: [fn(&mut Vec<u8>); 3] =
        [|bytes| bytes[70] ^= 1, |bytes| *bytes.iter_mut().nth_back(20).unwrap() ^= 1, Vec::clear];
    for (number, damage) in damages.into_iter().enumerate() {
        let broker = Broker::new(&[]);
        let (_twin, mut tiered) = twins(&broker).await;
        let path = broker.bucket_dir.path().join(&tiered.keys[0]);
        let (whole, mut damaged) = (fs::read(&path).unwrap(), fs::read(&path).unwrap());
        damage(&mut damaged);
        if damaged.is_empty() { fs::remove_file(&path) } else { fs::write(&path, damaged) }.unwrap();
        assert_eq!(fetch_one(&broker, 1, 0, 1).await.error, ErrorCode::KafkaStorageError);
        assert!(fetch_one(&broker, 1, 50, 1).await.bytes() > 0);
        assert!(problem(&tiered).unwrap().contains(&tiered.keys[0]));
        if number == 0 {
            tiered.trim(30);
            broker.manager.tier_cache.tick();
        } else {
            fs::write(&path, whole).unwrap();
            broker.clock.advance_ms(5_000);
            let tier_reader = broker.tier_reader(&tiered.partition);
            tier_reader
                .wait(deadline(), || tier_reader.place(Offset(0)).map(drop).map_err(|_| Miss::Pending))
                .await
                .unwrap();
        }
        assert_eq!(problem(&tiered), None);
    }
}

#[tokio::test]
async fn a_chunk_that_the_local_disk_has_damaged_is_downloaded_again() {
    let broker = Broker::new(&[]);
    let _logs = twins(&broker).await;
    // A base offset, a leader epoch and a record.
    for position in [7, 15, 70] {
        let read = fetch_one(&broker, 1, 0, 1 << 20).await;
        let intact = bytes_of(&read);
        read.slices[0].file.write_at(&[intact[position] ^ 1], position as u64).unwrap();
        assert_eq!(fetch_one(&broker, 1, 0, 1 << 20).await.error, ErrorCode::KafkaStorageError);
        assert!(bytes_of(&fetch_one(&broker, 1, 0, 1 << 20).await) == intact);
    }
}

#[tokio::test]
async fn an_unavailable_bucket_is_reported_and_retried_without_an_error_for_the_consumer() {
    let broker = Broker::new(&[]);
    let (_twin, tiered) = twins(&broker).await;
    let image = Arc::clone(&broker.manager.next_image());
    broker.manager.set_next_image(Arc::default());
    let tier_reader = broker.tier_reader(&tiered.partition);
    let is_reported = || {
        assert!(matches!(tier_reader.place(Offset(0)), Err(Miss::Pending)));
        problem(&tiered).ok_or(Miss::Pending)
    };
    tier_reader.wait(deadline(), is_reported).await.unwrap();
    assert_eq!(
        tier_reader.search(Goal::AtLeast(Timestamp(0)), Offset::MAX, Instant::now()).await,
        Err(ErrorCode::KafkaStorageError)
    );
    broker.manager.set_next_image(image);
    broker.clock.advance_ms(1_000);
    assert_eq!(base_offsets(&fetch_one(&broker, 1, 0, 1).await), [0]);
    assert_eq!(problem(&tiered), None);
}

#[tokio::test]
async fn gaps_and_empty_batches_are_skipped() {
    let broker = Broker::new(&[]);
    let mut log = broker.log(0, &plain_batches(0..30, 10));
    let mut kept = plain_batches([2, 3, 8, 9, 15, 16, 20], 10);
    kept[2] = without_records(Offset(8), 0, LeaderEpoch(0), Timestamp(8)).to_vec().into();
    log.upload(&broker, &kept, 4, 2).await;
    log.evict(21);
    for (offset, next) in [(0, 2), (4, 9), (10, 15), (17, 20), (21, 21)] {
        assert_eq!(base_offsets(&fetch_one(&broker, 0, offset, 1).await), [next]);
    }
}

#[tokio::test]
async fn timestamps_and_epochs_are_found_as_in_an_untiered_twin() {
    let broker = Broker::new(&[]);
    let (mut twin, mut tiered) = twins(&broker).await;
    for log_start in [0, 11, 47, 100, 101] {
        twin.evict(log_start);
        tiered.trim(log_start);
        let (tier_reader, view) = (broker.tier_reader(&tiered.partition), twin.partition.view());
        for bound in [Offset(104), Offset(152)] {
            assert_eq!(
                tier_reader.search(Goal::Largest, bound, deadline()).await,
                Ok(view.max_timestamp(bound).unwrap())
            );
            for time in (0..260).step_by(7).chain([5_000]).map(Timestamp) {
                let expected = view.offset_for_timestamp(time, bound).unwrap();
                assert_eq!(tier_reader.search(Goal::AtLeast(time), bound, deadline()).await, Ok(expected), "{time:?}");
            }
        }
        // An epoch that ends at the log start or before it has no records, so only its end matters.
        for asked in (0..9).map(LeaderEpoch) {
            let found = tier_reader.wait(deadline(), || tier_reader.epoch_end(asked)).await.unwrap().unwrap();
            let expected = view.epoch_end_offset(asked).unwrap();
            assert!(found == expected || (found.1, expected.1) == (Offset(log_start), Offset(log_start)), "{found:?}");
        }
    }
}

#[tokio::test]
async fn more_partitions_than_the_cache_holds_download_each_byte_once() {
    let (broker, batches) = (Broker::new(&[("remote.cache.bytes", "1048576")]), plain_batches(0..8, 30_000));
    let mut logs = Vec::from_iter((0..30).map(|index| broker.log(index, &batches)));
    for log in &mut logs {
        log.upload(&broker, &batches, 8, 4).await;
        log.evict(8);
    }
    let (mut session, mut served_bytes) = (Vec::from_iter((0..30).map(|index| wanted(index, 0, 40_000))), 0);
    while !session.is_empty() {
        let reads = fetch(&broker, &session).await;
        for (wanted, read) in session.iter_mut().zip(reads).filter(|(_, read)| read.bytes() > 0) {
            wanted.fetch_offset = header(&bytes_of(&read)).next_offset();
            served_bytes += read.bytes();
        }
        session.retain(|wanted| wanted.fetch_offset < Offset(8));
    }
    assert_eq!((broker.downloaded_bytes(), served_bytes), (served_bytes, 30 * batches.concat().len() as u64));
    broker.clock.advance_ms(600_000);
    assert!(!broker.manager.tier_cache.tick(), "an idle cache is empty, and has no timer");
}

/// Reads the only chunk, of 20 kB, of each tiered partition in one session with idle ones. Returns the most bytes that were downloaded
/// and not yet served.
async fn replay(broker: &Broker, tiered_count: i32, idle_count: i32) -> u64 {
    let (batches, mut logs) = (plain_batches(0..2, 10_000), Vec::new());
    for index in 0..tiered_count {
        let mut log = broker.log(index, &plain_batches(0..2, 1));
        log.upload(broker, &batches, 2, 2).await;
        log.evict(2);
        logs.push(log);
    }
    logs.extend((0..idle_count).map(|number| broker.log(tiered_count + number, &[])));
    let mut session = Vec::from_iter((0..tiered_count + idle_count).map(|index| wanted(index, 0, 1 << 20)));
    let (mut served_bytes, mut held_bytes_max) = (0, 0);
    while session.len() > idle_count as usize {
        let mut reads = fetch(broker, &session).await.into_iter();
        held_bytes_max = held_bytes_max.max(broker.downloaded_bytes() - served_bytes);
        session.retain(|_| {
            let read = reads.next().unwrap();
            assert_eq!(read.error, ErrorCode::None);
            served_bytes += read.bytes();
            read.bytes() == 0
        });
    }
    let bytes = (tiered_count as usize * batches.concat().len()) as u64;
    assert_eq!((broker.downloaded_bytes(), served_bytes), (bytes, bytes));
    held_bytes_max
}

#[tokio::test]
async fn a_replay_of_1200_partitions_through_a_small_cache_downloads_each_byte_once() {
    let broker = Broker::new(&[("remote.cache.bytes", "1048576")]);
    assert!(replay(&broker, 1_200, 0).await <= 1 << 20);
}

/// The disk is full, so the chunks stay in memory.
#[tokio::test]
async fn tier_reads_among_idle_partitions_take_bounded_memory() {
    let broker = Broker::new(&[("queued.max.request.bytes", "1048576")]);
    broker.disk.set_free_bytes(50 << 20);
    assert!(replay(&broker, 100, 100).await <= 512 << 10);
}

#[tokio::test]
async fn a_sequential_reader_gets_read_ahead_up_to_the_local_start() {
    let (broker, batches) = (Broker::new(&[]), plain_batches(0..20, 10));
    let mut log = broker.log(0, &batches);
    log.upload(&broker, &batches, 20, 1).await;
    log.evict(9);
    let (tier_reader, chunk_bytes) = (broker.tier_reader(&log.partition), batches[0].len() as u64);
    for (offset, chunk_count) in [(0, 1), (1, 6), (2, 9)] {
        fetch_one(&broker, 0, offset, 1).await;
        let is_loaded = || (broker.downloaded_bytes() >= chunk_count * chunk_bytes).then_some(()).ok_or(Miss::Pending);
        tier_reader.wait(deadline(), is_loaded).await.unwrap();
        assert_eq!(broker.downloaded_bytes(), chunk_count * chunk_bytes);
    }
}

#[tokio::test]
async fn lag_needs_no_chunk_unless_only_markers_may_be_left() {
    let (broker, batches) = (Broker::new(&[]), mixed_batches());
    let mut log = broker.log(0, &batches[..20]);
    log.upload(&broker, &batches[..20], 5, 5).await;
    log.evict(38);
    let first_unread = |offset| broker.tier_reader(&log.partition).first_unread(Offset(offset), Offset(38), deadline());
    let newest = batches[..5].iter().map(|batch| header(batch).max_timestamp).max();
    assert!(matches!(first_unread(3).await, Ok(FirstUnread::WrittenAt(time)) if Some(time) == newest));
    assert_eq!(broker.downloaded_bytes(), 0);
    assert!(matches!(first_unread(37).await, Err(Offset(38))));
    assert!(matches!(first_unread(36).await, Ok(FirstUnread::WrittenAt(_))));
}
