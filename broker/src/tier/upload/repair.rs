//! Continues a head whose newest object is missing or corrupt (REPLICATION S14).

use thalweg_bucket::object::Attempt;
use thalweg_bucket::{Bucket, BucketError, discovery};
use thalweg_proto::v1::{BucketHead, ObjectEntry, ObjectId};
use tracing::warn;

use super::term::{Failure, Term};
use crate::partition::remote::{Remote, client_id};

/// What an attempt repairs.
pub(super) struct Repair {
    cause: BucketError,
    /// The lost object, with the offsets that the disk lacks too.
    unrepaired: Option<ObjectEntry>,
}

/// `cause`: the error from reading the newest footer.
pub(super) async fn begin(
    term: &Term,
    bucket: &Bucket,
    head: &BucketHead,
    id: ObjectId,
    cause: BucketError,
) -> Result<(Attempt, Repair), Failure> {
    let before = discovery::manifest_before(bucket, term.partition.bucket_folder(), head.newest.unwrap_or_default());
    let manifest = match before.await {
        Err(BucketError::Missing { .. } | BucketError::Corrupt { .. }) => None,
        read => read?,
    };
    let local_start = term.partition.view().log_start_offset();
    match Attempt::repair(head, manifest, local_start, id) {
        Some((attempt, unrepaired)) => Ok((attempt, Repair { cause, unrepaired })),
        None => Err(Failure::FooterLost(cause, local_start.0.min(head.end_offset))),
    }
}

impl Repair {
    /// After the commit.
    pub fn report(self, term: &Term) {
        let (tp, cause) = (term.partition.tp(), self.cause);
        let Some(entry) = self.unrepaired else {
            return warn!(%tp, %cause, "the newest object was lost and has been replaced; no record is missing");
        };
        warn!(%tp, %cause, from = entry.base_offset, to = entry.end_offset, "uploads go on, but these offsets cannot be read until the object is put back");
        Remote::new(&term.manager, &term.partition, client_id(())).probe(&entry);
    }
}
