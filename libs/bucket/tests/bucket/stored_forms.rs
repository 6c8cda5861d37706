//! Keys, footers, owner objects and the names of backups.

use proptest::prelude::*;
use thalweg_bucket::backups::{self, BackupId};
use thalweg_bucket::layout::{PartitionFolder, rank};
use thalweg_bucket::{Bucket, BucketError, footer, owner};
use thalweg_model::{PartitionIndex, TopicId};
use thalweg_proto::v1::{BucketHead, BucketOwner, ObjectEntry, ObjectFooter, ObjectId};

const ID: ObjectId = ObjectId { owner: 1, commit: 0x2a, leader_epoch: 3, attempt: 4, part: 5, random: 0xbeef };

fn folder(index: i32) -> PartitionFolder {
    PartitionFolder::new(TopicId(0xab_u128.to_be_bytes()), PartitionIndex(index))
}

fn any_id() -> impl Strategy<Value = ObjectId> {
    // Small values make ties in the leading fields likely.
    let number = || prop_oneof![0..2_u64, 15..17_u64, any::<u64>()];
    [number(), number(), number(), number(), number(), number()].prop_map(
        |[owner, commit, epoch, attempt, part, random]| ObjectId {
            owner,
            commit,
            leader_epoch: epoch as u32,
            attempt,
            part: part as u32,
            random: random as u32,
        },
    )
}

proptest! {
    #[test]
    fn keys_are_read_back_and_sort_by_rank(a in any_id(), b in any_id()) {
        prop_assert_eq!(folder(7).parse(&folder(7).key(a)), Some(a));
        prop_assert_eq!(folder(7).key(a).cmp(&folder(7).key(b)), (rank(a), a.random).cmp(&(rank(b), b.random)));
    }
}

#[test]
fn only_the_exact_key_of_an_object_is_recognized() {
    let key = folder(7).key(ID);
    let name = "0000000000000001-000000000000002a-00000003-0000000000000004-00000005-0000beef";
    assert_eq!(key, format!("topics/000000000000000000000000000000ab/7/{name}"));
    for other in
        [folder(70).key(ID), key.replace("beef", "BEEF"), format!("{key}-0"), format!("{key}#1"), name.to_owned()]
    {
        assert_eq!(folder(7).parse(&other), None, "{other}");
    }
}

fn sample_footer() -> ObjectFooter {
    let newest = ObjectEntry { id: Some(ID), data_bytes: 4, end_offset: 9, ..ObjectEntry::default() };
    let head = BucketHead { newest: Some(newest), ..BucketHead::default() };
    ObjectFooter { head: Some(head), topic: "orders".to_owned(), ..ObjectFooter::default() }
}

#[tokio::test]
async fn a_sealed_footer_is_read_back_with_its_own_entry() {
    let (tail, entry) = footer::seal(&sample_footer());
    let trailer = [&entry.footer_bytes.to_be_bytes()[..], &entry.footer_crc.to_be_bytes(), b"thalweg1"].concat();
    assert_eq!(tail[entry.footer_bytes as usize..], trailer);
    assert_eq!(trailer.len() as u64, footer::TRAILER_BYTES);
    let (bucket, key) = (Bucket::in_memory(), folder(0).key(ID));
    assert_eq!(footer::read(&bucket, folder(0), &entry).await, Err(BucketError::Missing { key: key.clone() }));
    bucket.put(&key, vec!["data".into(), tail.into()]).await.unwrap();
    let found = footer::read(&bucket, folder(0), &entry).await.unwrap();
    assert_eq!((found.topic.as_str(), found.head.unwrap().newest), ("orders", Some(entry)));
    for wrong in [
        ObjectEntry { footer_bytes: 0, ..entry },
        ObjectEntry { footer_bytes: 1000, ..entry },
        ObjectEntry { footer_bytes: u32::MAX, ..entry },
        ObjectEntry { data_bytes: u64::MAX, ..entry },
    ] {
        assert!(
            matches!(footer::read(&bucket, folder(0), &wrong).await, Err(BucketError::Corrupt { .. })),
            "{wrong:?}"
        );
    }
}

#[test]
fn a_damaged_footer_or_that_of_another_object_is_corrupt() {
    let (tail, entry) = footer::seal(&sample_footer());
    let bytes = &tail[..entry.footer_bytes as usize];
    for position in 0..bytes.len() {
        let mut damaged = bytes.to_vec();
        damaged[position] ^= 1;
        assert!(footer::decode("key", &entry, &damaged).is_err(), "{position}");
    }
    for other in
        [ObjectEntry { id: Some(ObjectId { random: 0, ..ID }), ..entry }, ObjectEntry { data_bytes: 5, ..entry }]
    {
        assert!(footer::decode("key", &other, bytes).unwrap_err().to_string().contains("another object"));
    }
}

fn cluster(id: &str, recovery_index: u64) -> BucketOwner {
    BucketOwner { cluster_id: id.to_owned(), recovery_index }
}

#[tokio::test]
async fn a_recovered_cluster_fences_the_earlier_owner_and_another_cluster_is_refused() {
    let bucket = Bucket::in_memory();
    let (first, restored) = (cluster("a", 0), cluster("a", 70));
    assert!(matches!(owner::confirm(&bucket, 1, &first).await, Err(BucketError::Missing { .. })));
    for _ in 0..2 {
        assert_eq!(owner::claim(&bucket, &first).await, Ok(1));
    }
    assert_eq!(owner::confirm(&bucket, 1, &first).await, Ok(()));
    assert!(owner::claim(&bucket, &cluster("b", 99)).await.unwrap_err().to_string().contains("belongs to cluster a"));
    assert_eq!(owner::claim(&bucket, &restored).await, Ok(2));
    assert!(matches!(owner::confirm(&bucket, 1, &first).await, Err(BucketError::NotOwner(_))));
    assert!(matches!(owner::confirm(&bucket, 1, &restored).await, Err(BucketError::NotOwner(_))));
    assert!(matches!(owner::claim(&bucket, &first).await, Err(BucketError::NotOwner(_))));
    assert_eq!(owner::current(&bucket).await, Ok(Some((2, restored))));
}

#[tokio::test]
async fn one_of_several_clusters_that_claim_at_once_succeeds() {
    let dir = tempfile::tempdir().unwrap();
    let bucket = Bucket::open_with(&format!("file://{}", dir.path().display()), []).unwrap();
    let clusters = ["a", "b", "c", "d"].map(|id| cluster(id, 0));
    let results = futures_util::future::join_all(clusters.iter().map(|own| owner::claim(&bucket, own))).await;
    assert_eq!(results.iter().flatten().collect::<Vec<_>>(), [&1], "{results:?}");
}

#[tokio::test]
async fn a_damaged_owner_object_stops_claims_and_other_files_do_not() {
    let bucket = Bucket::in_memory();
    for key in ["owner/7", "owner/old/00000000000000000009", "owner/notes"] {
        bucket.put(key, vec!["x".into()]).await.unwrap();
    }
    assert_eq!(owner::claim(&bucket, &cluster("a", 0)).await, Ok(1));
    bucket.put("owner/00000000000000000002", vec![vec![0xff; 3].into()]).await.unwrap();
    assert!(matches!(owner::claim(&bucket, &cluster("a", 1)).await, Err(BucketError::Corrupt { .. })));
}

#[tokio::test]
async fn backups_are_ordered_by_owner_and_then_by_index() {
    let bucket = Bucket::in_memory();
    let ids = [(1, 9), (1, 100), (2, 5)].map(|(owner, index)| BackupId { owner, index });
    assert_eq!(ids[0].key(), "metadata/00000000000000000001-00000000000000000009");
    for key in ids.map(BackupId::key).into_iter().chain(["metadata/3-4".to_owned(), "metadata/notes".to_owned()]) {
        bucket.put(&key, vec!["x".into()]).await.unwrap();
    }
    assert_eq!(backups::list(&bucket).await.unwrap(), ids);
    assert!(ids.is_sorted());
}
