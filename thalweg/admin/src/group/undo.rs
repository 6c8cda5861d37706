//! The offsets that a group had before its last reset.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_client::ClientError;
use thalweg_client::admin::Admin;
use thalweg_client::consumer::topic_partition;
use thalweg_common::text::{last_argument, printable, shell_word};
use thalweg_common::time;
use thalweg_inspect::typed;
use thalweg_model::{ErrorCode, Offset, Timestamp, TopicPartition};

use crate::Notes;
use crate::failure::Failure;

pub(super) struct Former {
    /// `None` if the group had no offset.
    pub offset: Option<Offset>,
    /// `None` if it was not kept.
    pub metadata: Option<String>,
}

/// Also returns the time of the reset. Refuses to restore only a part, because that is a reset too and would replace the stored one.
pub(super) async fn former_offsets(
    admin: &Admin,
    group: &str,
    notes: &mut Notes,
) -> Result<(BTreeMap<TopicPartition, Former>, Timestamp), Failure> {
    let name = shell_word(group);
    let reset = match thalweg_calls::last_group_reset(admin, group).await {
        Err(ClientError::UnsupportedApi { .. } | ClientError::Broker { code: ErrorCode::InvalidRequest, .. }) => {
            return Err(Failure::failed("this cluster stores no resets, because it is Kafka or an older Thalweg"));
        }
        reset => reset?.ok_or_else(|| Failure::not_found(format!("group {name} has no reset to undo")))?,
    };
    let (user, time) = (printable(&reset.user), time::format(Timestamp(reset.reset_at_ms)));
    let last = format!("the last reset of group {name}, by {user} at {time},");
    if reset.is_too_large {
        return Err(Failure::failed(format!(
            "{last} had too many partitions to store; the audit log has their offsets"
        )));
    }
    if reset.hidden_count > 0 {
        return Err(Failure::failed(format!("{last} moved {} topic(s) that you may not describe", reset.hidden_count)));
    }
    if reset.partitions.is_empty() {
        return Err(Failure::not_found(format!("{last} moved only topics that were deleted since")));
    }

    notes.push(format!("{last} moved {} partition(s)", reset.partitions.len()));
    if reset.lacks_metadata {
        let warning = "warning: the metadata of the former offsets was too large to store, and is not restored; a share group \
                       repeats the finished records above them";
        notes.push(warning.to_owned());
    }
    let former = reset.partitions.into_iter().map(|one| {
        let offset = (one.former_offset >= 0).then_some(Offset(one.former_offset));
        let metadata = (!reset.lacks_metadata).then_some(one.former_metadata);
        Ok((topic_partition(&one.topic, one.partition)?, Former { offset, metadata }))
    });
    Ok((former.collect::<Result<_, Failure>>()?, Timestamp(reset.reset_at_ms)))
}

/// After their resets, for each group whose reset the cluster has stored.
pub(super) async fn notes(admin: &Admin, ids: &[String]) -> Notes {
    let resets = admin.inspect_groups::<typed::LastReset>(ids, Duration::MAX).await;
    let stored = ids.iter().zip(resets).filter(|(_, reset)| matches!(reset, Ok(Some(reset)) if !reset.is_too_large));
    stored.filter_map(|(id, _)| crate::revert::note([format!("group seek --undo {}", last_argument(id))])).collect()
}
