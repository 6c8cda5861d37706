//! Says what a refused reset has changed. A broker stores the offsets of the partitions that it does not refuse.

use std::collections::BTreeMap;

use thalweg_client::ClientError;
use thalweg_client::admin::{Admin, GroupKind};
use thalweg_common::text::shell_word;
use thalweg_model::{ErrorCode, Offset};

use super::progress::Progress;
use super::seek::Moves;
use super::undo;
use crate::Notes;
use crate::failure::Failure;

/// A reset whose commit has failed.
pub(super) struct RefusedReset<'a> {
    pub group: &'a str,
    pub kind: GroupKind,
    pub moves: &'a Moves,
    pub error: ClientError,
}

/// A failure for each reset, in their order. The groups' offsets are read again, in shared requests.
pub(super) async fn failures(admin: &Admin, resets: Vec<RefusedReset<'_>>, notes: &mut Notes) -> Vec<Failure> {
    let groups = Vec::from_iter(resets.iter().filter(|one| one.may_be_partial()).map(|one| (one.group, one.kind)));
    let stored = if groups.is_empty() { Vec::new() } else { Progress::stored_with_queues(admin, &groups).await };
    let (mut stored, mut failures, mut moved_groups) = (stored.into_iter(), Vec::new(), Vec::new());
    for reset in resets {
        let (failure, name) = (Failure::from(reset.error.clone()), shell_word(reset.group));
        if !reset.may_be_partial() {
            failures.push(failure);
            continue;
        }
        let outcome = match stored.next().expect("each group has a result").map(|now| reset.moved(&now)) {
            Ok(moved) if moved.is_empty() => format!("no offset of group {name} has changed"),
            Ok(moved) => {
                moved_groups.push(reset.group.to_owned());
                format!("group {name} was moved only in {}", moved.join(" "))
            }
            Err(unread) => format!("other offsets of group {name} may have changed: {}", unread.message()),
        };
        failures.push(failure.and(&outcome));
    }
    notes.extend(undo::notes(admin, &moved_groups).await);
    failures
}

impl RefusedReset<'_> {
    /// Whether a broker has given its final answer, which may concern only some of the partitions.
    fn may_be_partial(&self) -> bool {
        self.moves.len() > 1
            && match self.error.code() {
                None | Some(ErrorCode::GroupAuthorizationFailed | ErrorCode::GroupIdNotFound) => false,
                Some(code) => code == ErrorCode::UnknownTopicOrPartition || !self.error.is_retriable(),
            }
    }

    /// The partitions that have gone to their new offsets, as `TOPIC:PARTITION,PARTITION`.
    fn moved(&self, now: &Progress) -> Vec<String> {
        let mut by_topic = BTreeMap::<&str, Vec<String>>::new();
        for (tp, step) in self.moves {
            let stored = now.committed.get(tp).map_or(Offset::NONE, |committed| committed.offset);
            if stored == step.to && stored != step.from.unwrap_or(Offset::NONE) {
                by_topic.entry(tp.topic.as_str()).or_default().push(tp.partition.to_string());
            }
        }
        by_topic.into_iter().map(|(topic, partitions)| format!("{topic}:{}", partitions.join(","))).collect()
    }
}
