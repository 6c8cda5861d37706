//! A leader's changes of its partitions' heads (REPLICATION S1, S3, S10).

use std::collections::BTreeMap;

use bytes::Bytes;
use thalweg_model::{ErrorCode, NodeId, TopicId};
use thalweg_proto::v1::head_change::Kind;
use thalweg_proto::v1::{BucketHead, HeadChange, HeadChanges, HeadTrim, HeadUpload, KafkaError, ObjectId, Record};

use super::record;
use super::settings::{self, TopicSettings};
use super::table::{empty_head, head_record, holds_records};
use crate::registry::outcome::Outcome;
use crate::registry::state::{State, topic_id};
use crate::registry::{error, ok};

/// Decides each change by itself, in order, so a later change of one partition sees the earlier one.
pub(crate) fn commit(state: &State, request: &HeadChanges) -> (Outcome, Vec<Record>) {
    let sender = NodeId(request.broker_id);
    if state.broker(sender).is_none_or(|broker| broker.epoch != request.broker_epoch) {
        let message = format!("broker {sender} is not registered at epoch {}; register again", request.broker_epoch);
        return (Outcome::Refused(error(ErrorCode::StaleBrokerEpoch, message)), Vec::new());
    }
    let mut changed = Changed::new();
    let result = |change| decide(state, sender, change, &mut changed).err().unwrap_or_else(ok);
    let results = request.changes.iter().map(result).collect();
    let records = changed.into_iter().map(|((topic, _), head)| record(head_record(topic, head)));
    (Outcome::CommittedHeads(results), records.collect())
}

type Changed = BTreeMap<(TopicId, i32), BucketHead>;
type Next = Result<BucketHead, KafkaError>;

fn decide(state: &State, sender: NodeId, change: &HeadChange, changed: &mut Changed) -> Result<(), KafkaError> {
    let (topic, index) =
        (topic_id(&change.topic_id).map_err(|_| invalid("a topic id has 16 bytes"))?, change.partition);
    let Some(name) = state.topic_name(topic) else {
        return Err(error(ErrorCode::UnknownTopicId, format!("there is no topic with id {topic}")));
    };
    let Some(partition) = state.partition(topic, index) else {
        return Err(error(ErrorCode::UnknownTopicOrPartition, format!("topic {topic} has no partition {index}")));
    };
    let kind = change.kind.as_ref().ok_or_else(|| invalid("the change is of an unknown kind"))?;
    let stored = changed.get(&(topic, index)).or_else(|| state.tiering.head(topic, index));
    // Before the epochs: a leader that was deposed since its first try still learns the true outcome.
    if stored.is_some_and(|stored| is_applied(stored, kind)) {
        return Ok(());
    }
    if change.leader_epoch != partition.leader_epoch.0 {
        let message = format!("the leader epoch is {}, not {}", partition.leader_epoch.0, change.leader_epoch);
        return Err(error(ErrorCode::FencedLeaderEpoch, message));
    }
    if partition.leader != Some(sender) {
        return Err(error(ErrorCode::NotLeaderOrFollower, format!("broker {sender} does not lead this partition")));
    }
    if settings::url(state).is_none() {
        return Err(outdated("the cluster has no bucket"));
    }
    let settings = TopicSettings::of(state, name);
    let next = match kind {
        Kind::Verified(head) => verified(owner(state)?, stored, head)?,
        _ if stored.is_some_and(|stored| stored.is_unverified) => {
            return Err(outdated("the head is unverified since a recovery; the leader must read the bucket first"));
        }
        Kind::Upload(upload) => uploaded(owner(state)?, settings, stored, upload)?,
        Kind::Trim(trim) => trimmed(settings, stored, *trim)?,
    };
    let next = BucketHead { topic_id: Bytes::new(), partition: index, is_unverified: false, ..next };
    if stored != Some(&next) {
        changed.insert((topic, index), next);
    }
    Ok(())
}

/// Whether the head already shows this change.
fn is_applied(stored: &BucketHead, kind: &Kind) -> bool {
    !stored.is_unverified
        && match kind {
            Kind::Upload(upload) => upload.head.as_ref().and_then(newest).is_some_and(|id| newest(stored) == Some(id)),
            Kind::Trim(trim) => {
                trim.log_start_offset <= stored.log_start_offset && trim.trimmed_bytes <= stored.trimmed_bytes
            }
            Kind::Verified(head) => {
                let identity = |head: &BucketHead| (head.commit, newest(head));
                identity(head) == identity(stored) && head.log_start_offset <= stored.log_start_offset
            }
        }
}

fn uploaded(owner: u64, settings: TopicSettings<'_>, stored: Option<&BucketHead>, upload: &HeadUpload) -> Next {
    let head = upload.head.as_ref().ok_or_else(|| invalid("the upload has no head"))?;
    check_shape(head)?;
    let id = newest(head).ok_or_else(|| invalid("the upload names no object"))?;
    if id.owner != owner {
        return Err(outdated(format!("the owner number is {owner}, not {}", id.owner)));
    }
    let commit = stored.map_or(0, |stored| stored.commit);
    if commit.checked_add(1) != Some(head.commit) {
        return Err(outdated(format!("commit {} does not follow commit {commit}", head.commit)));
    }
    if upload.replaces && !holds_records(head) && settings.deletes_objects() {
        return Ok(head.clone());
    }
    // A first upload may begin anywhere, because nothing below its log start is needed.
    let end_offset = stored.map_or(head.log_start_offset, |stored| stored.end_offset);
    if head.end_offset < end_offset || (!upload.replaces && upload.base_offset != end_offset) {
        let (base, end) = (upload.base_offset, head.end_offset);
        return Err(outdated(format!("offsets {base} to {end} do not continue the uploaded end {end_offset}")));
    }
    // The first records fix the kind of head, so a change of `cleanup.policy` that overtook them must refuse them.
    let kept = stored.filter(|stored| holds_records(stored));
    let is_backup = kept.map(|kept| kept.is_backup).or(settings.own_compaction().filter(|_| holds_records(head)));
    if is_backup.is_some_and(|is_backup| is_backup != head.is_backup) {
        return Err(outdated("a head cannot mix the backup of a compacted log with other objects"));
    }
    if upload.replaces && kept.is_some_and(|kept| !kept.is_backup) {
        return Err(outdated("the bucket may hold the only copy of these records, and the topic does not delete them"));
    }
    let mut next = head.clone();
    if let Some(stored) = stored {
        next.log_start_offset = next.log_start_offset.max(stored.log_start_offset);
        next.trimmed_bytes = next.trimmed_bytes.max(stored.trimmed_bytes).min(next.uploaded_bytes);
    }
    Ok(next)
}

/// Needs no owner: retention and DeleteRecords work while the bucket is out of reach.
fn trimmed(settings: TopicSettings<'_>, stored: Option<&BucketHead>, trim: HeadTrim) -> Next {
    if trim.log_start_offset < 0 {
        return Err(invalid("the log start is negative"));
    }
    // Brokers would not take their log start from such a head.
    if !settings.is_enabled() && !stored.is_some_and(holds_records) {
        return Err(outdated("the partition is not tiered"));
    }
    let mut next = stored.cloned().unwrap_or_else(|| empty_head(0, settings.is_compacted()));
    next.log_start_offset = next.log_start_offset.max(trim.log_start_offset);
    if next.log_start_offset > next.end_offset {
        (next.end_offset, next.last_epoch) = (next.log_start_offset, -1);
    }
    let trimmed_bytes = if holds_records(&next) { trim.trimmed_bytes } else { next.uploaded_bytes };
    next.trimmed_bytes = next.trimmed_bytes.max(trimmed_bytes).min(next.uploaded_bytes);
    Ok(next)
}

fn verified(owner: u64, stored: Option<&BucketHead>, head: &BucketHead) -> Next {
    check_shape(head)?;
    if stored.is_some_and(|stored| !stored.is_unverified) {
        return Err(outdated("the head is verified already"));
    }
    // No later object of this cluster could outrank it (S2).
    if let Some(id) = newest(head).filter(|id| id.owner > owner) {
        return Err(outdated(format!("the newest object is of owner {}, who took over from owner {owner}", id.owner)));
    }
    Ok(head.clone())
}

fn check_shape(head: &BucketHead) -> Result<(), KafkaError> {
    if !(0..=head.end_offset).contains(&head.log_start_offset) {
        return Err(invalid("the log start must lie between 0 and the uploaded end"));
    }
    if head.trimmed_bytes > head.uploaded_bytes {
        return Err(invalid("more bytes are trimmed than were uploaded"));
    }
    if newest(head).map_or(holds_records(head) || head.commit > 0, |id| id.commit != head.commit) {
        return Err(invalid("the newest object must be of the head's commit"));
    }
    Ok(())
}

fn owner(state: &State) -> Result<u64, KafkaError> {
    match state.tiering.bucket {
        bucket if bucket.is_read_only => Err(outdated("the cluster only reads its bucket")),
        bucket if bucket.owner == 0 => Err(outdated("the cluster has not claimed its bucket yet")),
        bucket => Ok(bucket.owner),
    }
}

fn newest(head: &BucketHead) -> Option<ObjectId> {
    head.newest?.id
}

fn invalid(message: &str) -> KafkaError {
    error(ErrorCode::InvalidRequest, message)
}

/// The change does not fit the present registries. The leader decides again when it has the feed up to the response's index.
fn outdated(message: impl Into<String>) -> KafkaError {
    error(ErrorCode::InvalidUpdateVersion, message)
}
