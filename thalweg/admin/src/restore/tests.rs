use thalweg_bucket::backups::BackupId;
use thalweg_proto::v1::{ObjectEntry, ObjectId};

use super::*;

const KEY: PartitionKey = (TopicId([1; 16]), 0);

fn head(commit: u64, log_start_offset: i64, end_offset: i64) -> BucketHead {
    let newest = ObjectEntry { id: Some(ObjectId { owner: 1, commit, ..ObjectId::default() }), ..Default::default() };
    BucketHead { commit, log_start_offset, end_offset, newest: Some(newest), is_unverified: true, ..Default::default() }
}

#[test]
fn a_head_names_only_an_object_that_the_bucket_has() {
    let stale = || Some(head(5, 10, 50));
    // The backup's head and the bucket's; then the commit, the offsets, whether the footer is news, and whether objects are missing.
    for (stale, found, expected) in [
        (stale(), Some(head(7, 0, 70)), (Some(7), 10..70, true, false)),
        (stale(), Some(head(5, 0, 50)), (Some(5), 10..50, false, false)),
        (None, Some(head(1, 0, 10)), (Some(1), 0..10, true, false)),
        (stale(), Some(head(4, 0, 40)), (Some(4), 10..40, false, true)),
        (stale(), None, (None, 50..50, false, true)),
        (Some(BucketHead { newest: None, ..head(0, 9, 9) }), None, (None, 9..9, false, false)),
    ] {
        let footers = found.map(|head| (KEY, ObjectFooter { head: Some(head), ..ObjectFooter::default() }));
        let mut contents = Contents::default();
        let incomplete = roll_forward(
            stale.map(|head| (KEY, head)).into_iter().collect(),
            footers.into_iter().collect(),
            &mut contents,
        );
        let [head] = &contents.heads[..] else { panic!("{contents:?}") };
        let commit = head.newest.map(|newest| newest.id.unwrap().commit);
        let offsets = head.log_start_offset..head.end_offset;
        assert_eq!((commit, offsets, !contents.footers.is_empty(), !incomplete.is_empty()), expected);
        assert!(!head.is_unverified);
    }
}

#[tokio::test]
async fn a_damaged_backup_is_skipped_and_a_corrupt_footer_is_named() {
    const BACKUP: &[u8] = include_bytes!("../../../../coordinator/tests/golden/backup-0.2.0.bin");
    let bucket = Bucket::in_memory();
    let refusal = async || survey(&bucket, "").await.err().unwrap().message().to_owned();
    let put = async |key: String, bytes: &[u8]| bucket.put(&key, vec![bytes.to_vec().into()]).await.unwrap();
    assert!(refusal().await.contains("no cluster has used"));
    let cluster_id = Registries::from_backup(BACKUP).unwrap().state().cluster_id().unwrap().to_owned();
    owner::claim(&bucket, &BucketOwner { cluster_id, recovery_index: 0 }).await.unwrap();
    put(BackupId { owner: 2, index: 1 }.key(), &BACKUP[..100]).await;
    assert!(refusal().await.contains("no usable backup"));
    put(BackupId { owner: 1, index: 9 }.key(), BACKUP).await;

    let folder = PartitionFolder::new(KEY.0, PartitionIndex(3));
    let key = |commit| folder.key(ObjectId { owner: 1, commit, ..ObjectId::default() });
    for commit in [1, 2] {
        let footer = ObjectFooter { head: Some(head(commit, 0, 10)), ..ObjectFooter::default() };
        put(key(commit), &thalweg_bucket::footer::seal(&footer).0).await;
    }
    put(format!("{TOPICS}/notes/0/readme"), b"no object").await;
    let Survey { contents, warnings, .. } = survey(&bucket, "").await.unwrap();
    assert_eq!(Vec::from_iter(contents.heads.iter().map(|head| (head.partition, head.commit))), [(3, 2)]);
    assert_eq!((contents.backup_owner, warnings.len()), (1, 1));

    put(key(3), b"these bytes end in no trailer").await;
    assert!(refusal().await.contains(&key(3)));
}
