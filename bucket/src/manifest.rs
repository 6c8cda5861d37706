//! The list of a partition's objects, which each footer holds: the recent ones directly, and older ones in pages.

use thalweg_model::Offset;
use thalweg_proto::v1::{ManifestPage, ObjectEntry, ObjectFooter};

use crate::layout::PartitionFolder;
use crate::{Bucket, BucketError, footer};

/// The objects with records that `footer` lists directly, oldest first. Some may lie below the log start.
pub fn entries(footer: &ObjectFooter) -> impl Iterator<Item = &ObjectEntry> {
    let own = footer.head.as_ref().and_then(|head| head.newest.as_ref());
    footer.recent.iter().chain(own).filter(|entry| entry.data_bytes > 0)
}

/// The page of the first object that ends above `offset`; `None` if that is among [`entries`]. The footer of the page's last object
/// lists it directly.
pub fn page_of(footer: &ObjectFooter, offset: Offset) -> Option<&ManifestPage> {
    footer.pages.get(footer.pages.partition_point(|page| page.last.is_some_and(|last| last.end_offset <= offset.0)))
}

/// Every object that ends above `from`, oldest first. Costs one GET for each page.
pub async fn load(
    bucket: &Bucket,
    folder: PartitionFolder,
    newest: &ObjectFooter,
    from: Offset,
) -> Result<Vec<ObjectEntry>, BucketError> {
    let mut all = Vec::new();
    for last in newest.pages.iter().filter_map(|page| page.last).filter(|last| last.end_offset > from.0) {
        all.extend(entries(&footer::read(bucket, folder, &last).await?));
    }
    all.extend(entries(newest));
    all.retain(|entry: &ObjectEntry| entry.end_offset > from.0);
    Ok(all)
}
