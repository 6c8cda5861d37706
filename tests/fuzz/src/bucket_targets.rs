//! Targets over the bucket crate: whatever an object ends with, reading it never panics and takes bounded memory.

use prost::Message;
use thalweg_bucket::layout::PartitionFolder;
use thalweg_bucket::{Bucket, discovery, footer, garbage, manifest};
use thalweg_model::{Offset, PartitionIndex, TopicId};
use thalweg_proto::v1::{BucketHead, ObjectFooter, ObjectId};

use super::counting_allocator::peak_bytes;

/// Reads the bytes as a whole object, and then as a footer that gets a right name and trailer.
pub fn object_footer(data: &[u8]) {
    read(ObjectId::default(), data.to_vec());
    let Ok(mut decoded) = ObjectFooter::decode(data) else { return };
    let own = decoded.head.get_or_insert_default().newest.get_or_insert_default();
    let id = ObjectId { part: 0, ..own.id.unwrap_or_default() };
    (own.id, own.data_bytes, decoded.is_partial) = (Some(id), own.data_bytes.min(1), false);
    let (trailing, entry) = footer::seal(&decoded);
    let found = read(id, [vec![0; entry.data_bytes as usize], trailing].concat());
    assert_eq!(found.and_then(|head| head.newest), Some(entry), "a sealed footer is found");
}

/// Does what a restore and a new leader do with a partition's only object.
fn read(id: ObjectId, object: Vec<u8>) -> Option<BucketHead> {
    let (bucket, folder) = (Bucket::in_memory(), PartitionFolder::new(TopicId([1; 16]), PartitionIndex(0)));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    // An empty entry of a manifest takes two bytes.
    let bound = 512 * object.len() + (1 << 20);
    let work = async {
        bucket.put(&folder.key(id), vec![object.into()]).await.expect("memory stores it");
        let found = discovery::newest(&bucket, folder).await.ok()??;
        let head = discovery::roll_forward(&BucketHead::default(), found.head.as_ref());
        let start = Offset(head.log_start_offset);
        manifest::page_of(&found, start);
        if let Ok(entries) = manifest::load(&bucket, folder, &found, start).await {
            garbage::find(&[id], &found, &entries);
        }
        garbage::standing(&[id], &head, id.owner, id.leader_epoch);
        found.head
    };
    let (head, peak) = peak_bytes(|| runtime.block_on(work));
    assert!(peak <= bound, "reading took {peak} bytes, and the bound is {bound}");
    head
}
