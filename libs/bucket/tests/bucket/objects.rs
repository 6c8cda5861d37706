//! Objects as a leader writes them: their chunks and manifests, the discovery of their head, and their garbage.

mod losses;
mod second_faults;

use std::collections::BTreeSet;

use bytes::Bytes;
use thalweg_bucket::garbage::{self, Standing};
use thalweg_bucket::layout::PartitionFolder;
use thalweg_bucket::object::{Attempt, CHUNK_BYTES, Object, ObjectData, PAGE_ENTRIES};
use thalweg_bucket::{Bucket, BucketError, discovery, footer, manifest};
use thalweg_model::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use thalweg_proto::v1::{BucketHead, EpochStart, ObjectFooter, ObjectId};
use thalweg_wire::compression::Compression;
use thalweg_wire::records::RecordBatchBuilder;

const NOW: Timestamp = Timestamp(1_000_000);

fn folder() -> PartitionFolder {
    PartitionFolder::new(TopicId([1; 16]), PartitionIndex(0))
}

/// Two records.
fn batch(base: i64, epoch: i32, timestamp: i64, value_bytes: usize) -> Bytes {
    let mut batch = RecordBatchBuilder::new(Compression::None).at(Offset(base), LeaderEpoch(epoch));
    (0..2).for_each(|_| batch.append(Timestamp(timestamp), None, Some(&vec![7; value_bytes]), &[]));
    batch.build().unwrap()
}

/// A leader whose objects hold one batch each, with its base offset as its timestamp.
struct Leader {
    bucket: Bucket,
    head: BucketHead,
    id: ObjectId,
}

impl Leader {
    fn new() -> Leader {
        let id = ObjectId { owner: 1, ..ObjectId::default() };
        Leader { bucket: Bucket::in_memory(), head: BucketHead::default(), id }
    }

    async fn footer(&self) -> Option<ObjectFooter> {
        Some(footer::read(&self.bucket, folder(), &self.head.newest?).await.unwrap())
    }

    async fn append(&mut self) -> Attempt {
        self.id.attempt += 1;
        Attempt::append(&self.head, self.footer().await, self.id).unwrap()
    }

    async fn write(&self, attempt: &mut Attempt, has_records: bool, is_partial: bool) -> ObjectId {
        let base = attempt.end_offset();
        let mut data = ObjectData::new(base);
        if has_records {
            data.push(batch(base.0, self.id.leader_epoch as i32, base.0, 1), false, |_| None).unwrap();
        }
        let Object { entry, buffers } = attempt.seal(data, ObjectFooter { is_partial, ..Default::default() }, NOW);
        self.bucket.put(&folder().key(entry.id.unwrap()), buffers).await.unwrap();
        entry.id.unwrap()
    }

    /// Without `count`, one object without records.
    async fn commit(&mut self, count: usize) -> Vec<ObjectId> {
        let (mut attempt, mut ids) = (self.append().await, Vec::new());
        for _ in 0..count.max(1) {
            ids.push(self.write(&mut attempt, count > 0, false).await);
        }
        self.head = attempt.into_proposal().head.unwrap();
        ids
    }

    async fn listed(&self) -> Vec<ObjectId> {
        let listed = self.bucket.list(&folder().path(), None).await.unwrap();
        listed.iter().map(|object| folder().parse(&object.key).unwrap()).collect()
    }

    async fn garbage(&self) -> Vec<ObjectId> {
        let footer = self.footer().await.unwrap();
        let start = Offset(footer.head.as_ref().unwrap().log_start_offset);
        let needed = manifest::load(&self.bucket, folder(), &footer, start).await.unwrap();
        garbage::find(&self.listed().await, &footer, &needed).unwrap()
    }

    async fn delete(&self, ids: &[ObjectId]) {
        self.bucket.delete(ids.iter().map(|id| folder().key(*id)).collect()).await.unwrap();
    }

    async fn discovered(&self) -> BucketHead {
        discovery::newest(&self.bucket, folder()).await.unwrap().unwrap().head.unwrap()
    }
}

#[test]
fn chunks_hold_whole_batches_and_cover_every_offset() {
    let mut data = ObjectData::new(Offset(1));
    let batches = [(0, 1, 50, 700_000), (2, 1, 90, 700_000), (10, 3, 70, 700_000), (12, 3, 60, CHUNK_BYTES)];
    for (base, epoch, timestamp, bytes) in batches {
        data.push(batch(base, epoch, timestamp, bytes), true, |_| None).unwrap();
    }
    let mut attempt = Attempt::replace(&BucketHead::default(), Offset(1), ObjectId::default());
    let Object { entry, buffers } = attempt.seal(data, ObjectFooter::default(), NOW);
    let bytes = buffers.concat();
    let footer = &bytes[entry.data_bytes as usize..][..entry.footer_bytes as usize];
    let footer = footer::decode("key", &entry, footer).unwrap();
    let mut position = 0;
    for chunk in &footer.chunks {
        assert_eq!(chunk.position, position);
        assert_eq!(crc32c::crc32c(&bytes[position as usize..][..chunk.bytes as usize]), chunk.crc);
        position += u64::from(chunk.bytes);
    }
    let chunks: Vec<_> = footer.chunks.iter().map(|chunk| (chunk.base_offset, chunk.max_timestamp)).collect();
    assert_eq!((chunks, position), (vec![(1, 90), (4, 70), (12, 60)], entry.data_bytes));
    assert_eq!(footer.epochs, [EpochStart { epoch: 1, start_offset: 1 }, EpochStart { epoch: 3, start_offset: 4 }]);
    let head = footer.head.unwrap();
    assert_eq!((head.end_offset, head.last_epoch, head.max_timestamp), (14, 3, 90));
    assert_eq!(&head, attempt.head());
}

#[test]
fn every_changed_byte_of_a_batch_is_refused() {
    let good = [batch(0, 2, 5, 1), batch(2, 2, 5, 1)].concat();
    let push = |bytes: Vec<u8>| ObjectData::new(Offset(0)).push(bytes.into(), false, |_| Some(LeaderEpoch(2)));
    assert_eq!(push(good.clone()), Ok(()));
    for position in 0..good.len() {
        for bit in [1, 0x80] {
            let mut changed = good.clone();
            changed[position] ^= bit;
            assert!(push(changed).is_err(), "byte {position}");
        }
    }
}

#[test]
fn an_object_with_future_or_missing_timestamps_expires_from_its_upload() {
    let expiry = |timestamp| {
        let mut data = ObjectData::new(Offset(0));
        data.push(batch(0, 0, timestamp, 1), false, |_| None).unwrap();
        let mut attempt = Attempt::append(&BucketHead::default(), None, ObjectId::default()).unwrap();
        attempt.seal(data, ObjectFooter::default(), NOW).entry.expiry_time_ms
    };
    assert_eq!([5, -1, 2 * NOW.0].map(expiry), [5, NOW.0, NOW.0]);
}

#[test]
fn an_object_expires_from_a_later_arrival_but_not_from_after_its_upload() {
    let expiry = |arrived_at_ms| {
        let mut data = ObjectData::new(Offset(0));
        data.push(batch(0, 0, 5, 1), false, |_| None).unwrap();
        let mut attempt = Attempt::append(&BucketHead::default(), None, ObjectId::default()).unwrap();
        let late = vec![thalweg_proto::v1::LateRecords { base_offset: 0, next_offset: 1, arrived_at_ms }];
        let entry = attempt.seal(data, ObjectFooter { late, ..ObjectFooter::default() }, NOW).entry;
        assert_eq!((attempt.head().expiry_time_ms, entry.max_timestamp), (entry.expiry_time_ms, 5));
        entry.expiry_time_ms
    };
    assert_eq!([2, 9, 2 * NOW.0].map(expiry), [5, 9, NOW.0]);
}

#[tokio::test]
async fn the_manifest_lists_every_object_across_pages_and_trims() {
    let (mut leader, mut ids) = (Leader::new(), Vec::new());
    for count in [PAGE_ENTRIES - 1, 1, 0, 0, PAGE_ENTRIES, 0, 5] {
        leader.id.leader_epoch += 1;
        ids.extend(leader.commit(count).await.into_iter().take(count));
    }
    let object_bytes = leader.head.newest.unwrap().data_bytes;
    for start in [0, 3, 511, 512, 1_025, 1_034] {
        leader.head.log_start_offset = start;
        let newest = leader.commit(0).await;
        leader.delete(&leader.garbage().await).await;
        let (footer, kept) = (leader.footer().await.unwrap(), &ids[start as usize / 2..]);
        let loaded = manifest::load(&leader.bucket, folder(), &footer, Offset(start)).await.unwrap();
        assert_eq!(loaded.iter().map(|entry| entry.id.unwrap()).collect::<Vec<_>>(), kept);
        assert_eq!(leader.listed().await, [kept, &newest].concat());
        assert!(footer.recent.len() < PAGE_ENTRIES);
        assert!(leader.head.uploaded_bytes - leader.head.trimmed_bytes >= kept.len() as u64 * object_bytes);
        assert_eq!(footer.epochs.first().map(|first| first.start_offset), (!kept.is_empty()).then_some(start));
        for offset in (start..1_034).step_by(73) {
            let listing = match manifest::page_of(&footer, Offset(offset)) {
                Some(page) => footer::read(&leader.bucket, folder(), &page.last.unwrap()).await.unwrap(),
                None => footer.clone(),
            };
            assert!(manifest::entries(&listing).any(|entry| entry.id == Some(ids[offset as usize / 2])));
        }
    }
    assert_eq!((leader.head.trimmed_bytes, leader.head.max_timestamp), (leader.head.uploaded_bytes, -1));
}

#[tokio::test]
async fn an_append_needs_the_footer_of_its_head() {
    let mut leader = Leader::new();
    leader.commit(1).await;
    let earlier = leader.footer().await;
    leader.commit(1).await;
    assert!(Attempt::append(&leader.head, earlier, leader.id).is_none());
    assert!(Attempt::append(&leader.head, None, leader.id).is_none());
}

#[tokio::test]
async fn garbage_waits_for_a_committed_footer_that_outranks_it_and_records_the_trim() {
    let mut leader = Leader::new();
    let first = leader.commit(2).await;
    let mut attempt = leader.append().await;
    let failed = leader.write(&mut attempt, true, false).await;
    leader.head.log_start_offset = 2;
    assert_eq!(leader.garbage().await, []);
    leader.commit(1).await;
    assert_eq!(leader.garbage().await, [first[0], failed]);

    let mut replacement = Attempt::replace(&leader.head, Offset(2), leader.id);
    let before = leader.listed().await;
    leader.write(&mut replacement, true, false).await;
    leader.head = replacement.into_proposal().head.unwrap();
    assert_eq!(leader.garbage().await, before);
}

#[tokio::test]
async fn a_manifest_with_a_hole_decides_nothing() {
    let mut leader = Leader::new();
    leader.commit(3).await;
    let (footer, listed) = (leader.footer().await.unwrap(), leader.listed().await);
    for missing in 0..3 {
        let mut entries: Vec<_> = manifest::entries(&footer).copied().collect();
        entries.remove(missing);
        assert_eq!(garbage::find(&listed, &footer, &entries), None);
    }
}

#[tokio::test]
async fn the_bucket_is_ahead_if_it_has_a_later_commit_or_the_next_attempt_would_not_outrank_it() {
    let mut leader = Leader::new();
    leader.commit(1).await;
    let standing = |owner, commit, leader_epoch| {
        let id = ObjectId { owner, commit, leader_epoch, ..ObjectId::default() };
        garbage::standing(&[id], &leader.head, 2, 5)
    };
    assert_eq!([standing(1, 1, 0), standing(0, 9, 9)], [Standing::Level; 2]);
    assert_eq!([standing(2, 2, 5), standing(1, 2, 9)], [Standing::Uncommitted; 2]);
    assert_eq!([standing(1, 3, 0), standing(2, 2, 6), standing(3, 1, 0)], [Standing::Ahead; 3]);
}

#[tokio::test]
async fn discovery_passes_over_attempts_that_lack_a_part_or_their_last_one() {
    let mut leader = Leader::new();
    assert_eq!(discovery::newest(&leader.bucket, folder()).await, Ok(None));
    leader.commit(2).await;
    assert_eq!(leader.discovered().await, leader.head);

    let mut attempt = leader.append().await;
    leader.write(&mut attempt, true, false).await;
    let usable = attempt.head().clone();
    let lost = leader.write(&mut attempt, true, false).await;
    leader.write(&mut attempt, true, false).await;
    leader.delete(&[lost]).await;
    assert_eq!(leader.discovered().await, usable);

    let mut replacement = Attempt::replace(&leader.head, Offset(0), ObjectId { attempt: 99, ..leader.id });
    leader.write(&mut replacement, true, true).await;
    assert_eq!(leader.discovered().await, usable);
    let last = leader.write(&mut replacement, true, false).await;
    assert_eq!(&leader.discovered().await, replacement.head());

    leader.bucket.put(&folder().key(last), vec![Bytes::from(vec![0; 100])]).await.unwrap();
    assert!(matches!(discovery::newest(&leader.bucket, folder()).await, Err(BucketError::Corrupt { .. })));
}

#[tokio::test]
async fn only_a_head_on_which_no_attempt_was_built_can_be_superseded() {
    let mut leader = Leader::new();
    let mut attempt = leader.append().await;
    leader.write(&mut attempt, true, false).await;
    let adopted = attempt.head().clone();
    (leader.head, leader.id.owner) = (adopted.clone(), 2);
    leader.commit(2).await;
    for _ in 0..2 {
        let found = discovery::newest_unless(&leader.bucket, folder(), |_| true).await.unwrap();
        assert_eq!(found.unwrap().head.as_ref(), Some(&adopted));
        // The first owner's next part arrives late.
        leader.write(&mut attempt, true, false).await;
    }
}

#[tokio::test]
async fn an_attempt_that_is_taken_over_is_outranked_and_keeps_its_objects() {
    let mut leader = Leader::new();
    leader.commit(2).await;
    let mut failed = leader.append().await;
    leader.write(&mut failed, true, false).await;
    let found = discovery::newest(&leader.bucket, folder()).await.unwrap().unwrap();
    (leader.head.log_start_offset, leader.id.leader_epoch) = (2, 1);
    let mut attempt = Attempt::take_over(&leader.head, found, leader.id).unwrap();
    leader.write(&mut attempt, false, false).await;
    let late = leader.write(&mut failed, true, false).await;
    let proposal = attempt.into_proposal();
    leader.head = proposal.head.unwrap();
    assert_eq!((proposal.base_offset, leader.head.commit, leader.head.end_offset), (4, 2, 6));
    assert_eq!(leader.discovered().await, leader.head);
    assert_eq!(leader.garbage().await, [leader.listed().await[0], late]);
}

#[tokio::test]
async fn rolling_forward_keeps_the_trims_of_both_heads() {
    let mut leader = Leader::new();
    leader.commit(1).await;
    let stale = BucketHead { is_unverified: true, log_start_offset: 1, ..leader.head.clone() };
    leader.commit(2).await;
    let rolled = |stale: &BucketHead, found| {
        let head = discovery::roll_forward(stale, found);
        assert!(!head.is_unverified);
        (head.commit, head.log_start_offset, head.end_offset, head.last_epoch)
    };
    assert_eq!(rolled(&stale, None), (1, 1, 2, 0));
    assert_eq!(rolled(&stale, Some(&leader.head)), (2, 1, 6, 0));
    assert_eq!(rolled(&leader.head, Some(&stale)), (2, 0, 6, 0));
    let carried = BucketHead { log_start_offset: 9, end_offset: 9, ..stale.clone() };
    assert_eq!(rolled(&carried, Some(&leader.head)), (2, 9, 9, -1));
    let mut late_attempt = BucketHead { end_offset: 3, ..leader.head.clone() };
    late_attempt.newest.as_mut().unwrap().id.as_mut().unwrap().attempt += 1;
    assert_eq!(rolled(&leader.head, Some(&late_attempt)), (2, 0, 6, 0));
}

/// Random commits, failed attempts, elections and trims, with a deletion by a footer of any age after each.
#[tokio::test]
async fn no_order_of_events_deletes_an_object_that_the_head_or_a_discovered_head_needs() {
    for mut seed in 1..40_u64 {
        let mut random = |bound: u64| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (seed >> 33) % bound
        };
        let (mut leader, mut decisions) = (Leader::new(), Vec::new());
        leader.commit(1).await;
        for _ in 0..30 {
            match random(5) {
                0 => leader.id.leader_epoch += 1,
                1 => {
                    let head = &mut leader.head;
                    head.log_start_offset = head.end_offset.min(head.log_start_offset + random(6) as i64);
                }
                2 => {
                    let mut attempt = leader.append().await;
                    leader.write(&mut attempt, true, false).await;
                }
                _ => drop(leader.commit(random(3) as usize).await),
            }
            let footer = leader.footer().await.unwrap();
            decisions.push((manifest::entries(&footer).copied().collect::<Vec<_>>(), footer));
            let (needed, footer) = &decisions[random(decisions.len() as u64) as usize];
            leader.delete(&garbage::find(&leader.listed().await, footer, needed).unwrap()).await;
            let present: BTreeSet<_> = leader.listed().await.into_iter().map(|id| folder().key(id)).collect();
            let discovered = discovery::newest(&leader.bucket, folder()).await.unwrap();
            for footer in [leader.footer().await.unwrap(), discovered.unwrap()] {
                assert!(manifest::entries(&footer).all(|entry| present.contains(&folder().key(entry.id.unwrap()))));
            }
        }
    }
}
