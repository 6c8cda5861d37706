//! Keeps recovered registries from trusting their heads, which may be older than the bucket (REPLICATION S10).

use thalweg_model::TopicId;
use thalweg_proto::v1::{BucketHead, Record};

use super::ownership::enter_last_recovery;
use super::record;
use super::settings::{self, TopicSettings};
use super::table::{empty_head, head_record};
use crate::registry::state::State;

/// The records that recovered registries need if they have a bucket: a new claim, and an unverified head for each tiered partition
/// that has none and for which `may_have_objects` holds. The caller checks the level.
pub(crate) fn distrust(state: &State, may_have_objects: impl Fn(TopicId, i32) -> bool) -> Vec<Record> {
    // A read-only cluster verifies no head, so its leaders would wait for ever.
    if state.recovery().is_none() || settings::url(state).is_none() || state.tiering.bucket.is_read_only {
        return Vec::new();
    }
    let mut records = Vec::from_iter(enter_last_recovery(state));
    for (name, topic) in state.topics() {
        let (settings, id) = (TopicSettings::of(state, name), topic.id);
        if !settings.is_enabled() && !state.tiering.has_heads(id) {
            continue;
        }
        let is_backup = settings.is_compacted();
        for (index, _) in state.partitions_of(id) {
            if state.tiering.head(id, index).is_none() && may_have_objects(id, index) {
                records
                    .push(record(head_record(id, BucketHead { is_unverified: true, ..empty_head(index, is_backup) })));
            }
        }
    }
    records
}

/// What the operator must know before a recovery from these registries, if they name a bucket.
pub(crate) fn takeover_warning(source: &State) -> Option<String> {
    let url = settings::url(source).filter(|_| !source.tiering.bucket.is_read_only)?;
    Some(format!(
        "This cluster takes over the bucket {url}. If the original cluster still runs, it is fenced: it stops uploading, and \
         its disks fill. For a drill, use `thalweg cluster restore --read-only`."
    ))
}
