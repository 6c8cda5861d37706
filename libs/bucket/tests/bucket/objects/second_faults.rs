//! Losses that meet a recovery, a restore or retention by size. The simulator has found each of them.

use thalweg_bucket::copies;
use thalweg_bucket::folder::Folder;
use thalweg_bucket::object::bytes_through;
use thalweg_bucket::survey::Survey;

use super::*;

async fn survey(leader: &Leader, loss_epoch: i32) -> Survey {
    Survey::take(&Folder::new(leader.bucket.clone(), folder()), &leader.head, LeaderEpoch(loss_epoch)).await.unwrap()
}

/// Of one batch.
async fn put_copy(leader: &Leader, base: i64) {
    let mut data = ObjectData::new(Offset(base));
    data.push(batch(base, 0, base, 1), false, |_| None).unwrap();
    let object = copies::seal(&leader.head, data, ObjectFooter::default(), 0, NOW);
    leader.bucket.put(&folder().key(object.entry.id.unwrap()), object.buffers).await.unwrap();
}

#[tokio::test]
async fn a_later_part_gives_the_head_if_the_commit_before_it_is_lost() {
    let mut leader = Leader::new();
    let ids = [leader.commit(1).await, leader.commit(1).await, leader.commit(2).await].concat();
    leader.delete(&ids[1..3]).await;
    assert_eq!(leader.discovered().await, leader.head);
}

#[tokio::test]
async fn a_later_unclean_election_does_not_hide_the_one_that_voided_an_attempt() {
    let mut leader = Leader::new();
    let mut failed = leader.append().await;
    leader.write(&mut failed, true, false).await;
    leader.id.leader_epoch = 2;
    let ids = leader.commit(3).await;
    leader.delete(&ids).await;
    assert_eq!(survey(&leader, 5).await.held_end(Offset(0)..Offset(6)), Offset(0));
}

#[tokio::test]
async fn a_copy_of_records_that_a_restore_has_missed_fills_no_hole() {
    let mut leader = Leader::new();
    let ids = leader.commit(1).await;
    leader.delete(&ids).await;
    put_copy(&leader, 0).await;
    (leader.head, leader.id.owner, leader.id.leader_epoch) = (BucketHead::default(), 2, 7);
    let ids = leader.commit(3).await;
    leader.delete(&ids).await;
    assert_eq!(survey(&leader, 7).await.held_end(Offset(0)..Offset(6)), Offset(0));
}

#[tokio::test]
async fn a_part_that_arrives_after_a_restore_fills_no_hole() {
    let mut leader = Leader::new();
    let mut interrupted = leader.append().await;
    leader.write(&mut interrupted, true, false).await;
    leader.head = leader.discovered().await;
    leader.write(&mut interrupted, true, false).await;
    (leader.id.owner, leader.id.leader_epoch) = (2, 7);
    leader.commit(0).await;
    let ids = leader.commit(3).await;
    leader.delete(&ids).await;
    assert_eq!(survey(&leader, 7).await.held_end(Offset(0)..Offset(8)), Offset(2));
}

/// Goal: `retention.bytes` expires no offset sooner than before. Method: an entry is followed by no more bytes than it was.
#[tokio::test]
async fn the_bytes_of_lost_objects_never_move_to_later_offsets() {
    for is_newest_corrupt in [false, true] {
        let mut leader = Leader::new();
        let ids = leader.commit(6).await;
        let before = survey(&leader, -1).await;
        leader.delete(&ids).await;
        put_copy(&leader, 4).await;
        if is_newest_corrupt {
            leader.bucket.put(&folder().key(ids[5]), vec![Bytes::from(vec![0; 4096])]).await.unwrap();
        }
        for entry in survey(&leader, -1).await.entries() {
            let original = &before.entries()[entry.end_offset as usize / 2 - 1];
            assert!(bytes_through(entry) >= bytes_through(original), "{entry:?} for {original:?}");
        }
    }
}
