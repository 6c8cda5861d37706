//! The age of a group's first unread record in the bucket, from the manifest.

use thalweg_model::{Offset, Timestamp};
use thalweg_proto::v1::BucketHead;
use tokio::time::Instant;

use super::{Miss, TierReader, history};
use crate::partition::fetch::unread::FirstUnread;

impl TierReader<'_> {
    /// The time of the newest record in the object of `offset`, so the lag is a lower bound. If the bucket has not answered by
    /// `deadline`, it is the time of the last upload.
    ///
    /// `Err`: the bucket has no such record, and the local log is to be searched from this offset.
    pub(crate) async fn first_unread(
        self,
        offset: Offset,
        bound: Offset,
        deadline: Instant,
    ) -> Result<FirstUnread, Offset> {
        let Some(head) = history(self.partition) else { return Err(offset) };
        let offset = offset.max(Offset(head.log_start_offset));
        let found = self.wait(deadline, || self.try_first_unread(&head, offset, bound)).await;
        found.unwrap_or_else(|_| {
            let uploaded_at = head.newest.map(|newest| FirstUnread::WrittenAt(Timestamp(newest.uploaded_at_ms)));
            uploaded_at.ok_or(offset)
        })
    }

    fn try_first_unread(
        self,
        head: &BucketHead,
        mut offset: Offset,
        bound: Offset,
    ) -> Result<Result<FirstUnread, Offset>, Miss> {
        while offset < self.local_start() {
            let entry = self.entry(head, offset)?;
            let time = if entry.max_timestamp < 0 { entry.uploaded_at_ms } else { entry.max_timestamp };
            let unread = Ok(Ok(FirstUnread::WrittenAt(Timestamp(time))));
            if bound.since(offset) > MARKERS_MAX {
                return unread;
            }
            // Only markers may be left, which are no lag. That takes one download, which the footer then remembers.
            let object = self.object(head, offset)?;
            let Some(index) = object.chunk_at(offset) else {
                offset = Offset(entry.end_offset);
                continue;
            };
            let extent = match object.extents[index].get() {
                Some(extent) => *extent,
                None => self.chunk(&object, index).inspect(|chunk| self.release(chunk))?.extent,
            };
            if offset < extent.records_end {
                return unread;
            }
            offset = offset.max(extent.end);
        }
        Ok(Err(offset))
    }
}

const MARKERS_MAX: i64 = 8;
