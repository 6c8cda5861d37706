//! The list of a partition's objects, which each footer holds: the recent ones directly, and older ones in pages.

use std::ops::Range;

use thalweg_model::Offset;
use thalweg_proto::v1::{ManifestPage, ObjectEntry, ObjectFooter};

use crate::folder::{Folder, Objects};
use crate::layout::PartitionFolder;
use crate::{Bucket, BucketError};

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
    covering(&Folder::new(bucket.clone(), folder), newest, from.0..i64::MAX).await
}

/// The objects from the start of `offsets` to the end of the page in which they end, oldest first.
pub async fn covering(
    objects: &impl Objects,
    newest: &ObjectFooter,
    offsets: Range<i64>,
) -> Result<Vec<ObjectEntry>, BucketError> {
    let (mut all, is_wanted) = (Vec::new(), |entry: &ObjectEntry| entry.end_offset > offsets.start);
    for page in &newest.pages {
        let Some(last) = page.last.filter(is_wanted) else { continue };
        let page = objects.footer(&last).await?;
        all.extend(entries(&page).copied().filter(is_wanted));
        if last.end_offset >= offsets.end {
            return Ok(all);
        }
    }
    all.extend(entries(newest).copied().filter(is_wanted));
    Ok(all)
}
