//! The coordinator's part of `thalweg cluster restore --from URL`. Internal to the `thalweg` binary.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use thalweg_model::{Timestamp, TopicId};
use thalweg_proto::LEVEL_OF_TIERING;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{BucketHead, BucketRecord, RecoveryRecord};

use crate::registry::recovery::RecoverySource;
pub use crate::registry::recovery::from_bucket::{Contents, Groups, Merged, Position};
use crate::registry::recovery::from_bucket::{deleted_topics, fed_kinds, isolate};
use crate::registry::{features, tokens};
use crate::shell::backup::Registries;
use crate::shell::membership::formation::CoordinatorPeer;
use crate::store::KvStore;

/// The registries of a restored cluster, ready to be written.
#[derive(Debug)]
pub struct Restoration {
    pub merged: Merged,
    source: RecoverySource,
}

impl Restoration {
    /// `broker_count`: how many brokers will start, if not all.
    ///
    /// # Errors
    /// The backup and the footers do not describe such a cluster.
    pub fn new(backup: &Registries, contents: &Contents, broker_count: Option<usize>) -> io::Result<Restoration> {
        check_level(backup)?;
        let merged = Merged::new(&backup.state, backup.source, contents, broker_count).map_err(io::Error::other)?;
        // New epochs lie above the term, and so above those of all objects.
        let source = RecoverySource { term: backup.source.term.max(merged.highest_epoch()), ..backup.source };
        Ok(Restoration { merged, source })
    }

    /// Moves consumer groups back to their offsets in the next older backup of the same owner, except those in `kept`.
    pub fn rewind(&mut self, older: &Registries, kept: &[String]) {
        self.merged.rewind(&older.state, older.source.time, kept);
    }

    /// The recovery index of a cluster that is restored at `now`. It is above `last_recovery_index`, that of the bucket's owner.
    ///
    /// # Errors
    /// `now` is evidently wrong.
    pub fn recovery_index(&self, last_recovery_index: u64, now: Timestamp) -> io::Result<u64> {
        let source = RecoverySource { index: self.source.index.max(last_recovery_index), ..self.source };
        Ok(super::plan(&self.merged.state, source, &[], now)?.index)
    }

    /// A broker id that the backup's cluster had not assigned, and that the restored one skips.
    pub fn spare_broker_id(&self) -> i32 {
        tokens::next_ids(&self.merged.state).next_broker_id
    }

    /// As [`super::restore`]. The cluster serves without waiting for any broker.
    ///
    /// # Errors
    /// The store failed, or `now` or the recovery index in `bucket` is evidently wrong.
    pub fn write(
        &self,
        store: &Arc<dyn KvStore>,
        node: CoordinatorPeer,
        bucket: BucketRecord,
        now: Timestamp,
    ) -> io::Result<()> {
        if bucket.recovery_index <= self.source.index {
            return Err(io::Error::other("a newer backup has reached the bucket meanwhile; run the command again"));
        }
        let state = &self.merged.state;
        let plan = RecoveryRecord { index: bucket.recovery_index, ..super::plan(state, self.source, &[], now)? };
        super::write(store, state, &plan, self.merged.records(&plan, bucket, now), node)
    }
}

/// The heads as of the backup.
pub fn heads(backup: &Registries) -> impl Iterator<Item = BucketHead> {
    fed_kinds(&backup.state).filter_map(|record| match record {
        Kind::BucketHead(head) => Some(head),
        _ => None,
    })
}

/// The cluster's claim on its bucket, as of the backup.
pub fn record(backup: &Registries) -> BucketRecord {
    let found = fed_kinds(&backup.state).find_map(|record| match record {
        Kind::Bucket(bucket) => Some(bucket),
        _ => None,
    });
    found.unwrap_or_default()
}

/// The topics that were deleted before the backup.
pub fn deleted(backup: &Registries) -> BTreeSet<TopicId> {
    deleted_topics(&backup.state)
}

/// Makes `backup` the source of a drill: a cluster that never changes the bucket, and calls no coordinator of the original.
///
/// # Errors
/// The backup is older than tiered storage.
pub fn make_read_only(backup: &mut Registries) -> io::Result<()> {
    check_level(backup)?;
    isolate(&mut backup.state);
    Ok(())
}

fn check_level(backup: &Registries) -> io::Result<()> {
    match backup.state.feature_level(features::VERSION) {
        LEVEL_OF_TIERING.. => Ok(()),
        level => Err(io::Error::other(format!(
            "the backup is of feature level {level}, and a bucket needs level {LEVEL_OF_TIERING}; use a newer backup"
        ))),
    }
}
