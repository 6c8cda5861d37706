//! The coordinator's part in keeping a subscribing group's positions inside the logs (REPLICATION Q14).
//!
//! An offset before the log stays stored, and shows the loss until the group commits. Responses are corrected only while the
//! group has members, so readers that assign partitions themselves get the stored offsets.

use std::collections::BTreeMap;

use thalweg_model::LeaderEpoch;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{ConfirmCuts, FetchPosition, FetchedGroup, FetchedOffset, LogCut};

use super::events::Effect;
use super::{Purpose, Session};
use crate::registry::state::State;
use crate::registry::{groups, losses, starts};

/// Adds to the group's rows what a broker needs to correct them.
pub(crate) fn describe(state: &State, group: &mut FetchedGroup) {
    let id = &group.group_id;
    if !starts::keeps_place(state, id) {
        return;
    }
    let has_members = groups::member_count(state, id) > 0;
    for rows in group.offsets.chunk_by_mut(|a, b| a.topic == b.topic) {
        let is_subscribed = has_members && starts::subscribes(state, id, &rows[0].topic);
        let stored = state.offsets_of(id).and_then(|topics| topics.get(&rows[0].topic));
        for row in rows.iter_mut() {
            let committed = stored.and_then(|all| all.get(&row.partition)).filter(|_| row.offset >= 0);
            (row.is_subscribed, row.loss_epoch) = (is_subscribed, committed.map_or(0, |one| one.loss_epoch));
        }
    }
}

/// The subscribing groups whose members may have sent these fetches, each with its rows of their partitions.
///
/// A member reads at or beyond its group's offset, unless it has sought back or was moved back to where the log was cut.
pub(crate) fn overtaken_groups(state: &State, fetches: &[FetchPosition]) -> Vec<FetchedGroup> {
    let mut found = BTreeMap::<&str, Vec<FetchedOffset>>::new();
    for of_topic in fetches.chunk_by(|a, b| a.topic == b.topic) {
        let running = state.subscribers_of(&of_topic[0].topic).filter(|id| groups::member_count(state, id) > 0);
        for id in running.filter(|id| starts::keeps_place(state, id)) {
            for FetchPosition { topic, partition, offset } in of_topic {
                if let Some(stored) = starts::position(state, id, topic, *partition)
                    && ((0..=*offset).contains(&stored.offset) || stored.loss_epoch > 0)
                {
                    let (topic, partition, offset) = (topic.clone(), *partition, stored.offset);
                    let row = FetchedOffset { topic, partition, offset, is_subscribed: true, ..Default::default() };
                    found.entry(id).or_default().push(row);
                }
            }
        }
    }
    found
        .into_iter()
        .map(|(id, offsets)| FetchedGroup { group_id: id.to_owned(), offsets, ..Default::default() })
        .collect()
}

/// At most the offsets that [`overtaken_groups`] reads. Counting stops above `max`.
pub(crate) fn row_count(state: &State, fetches: &[FetchPosition], max: usize) -> usize {
    fetches.iter().flat_map(|fetch| state.subscribers_of(&fetch.topic)).take(max + 1).count()
}

impl Session {
    pub(super) fn confirm_cuts(&mut self, state: &State, mut cuts: Vec<LogCut>, out: &mut Vec<Effect>) {
        cuts.retain(|cut| losses::is_open(state, cut));
        if !cuts.is_empty() {
            self.propose(Purpose::Unwatched, Kind::ConfirmCuts(ConfirmCuts { cuts }), out);
        }
    }

    /// Moves the subscribed positions that lie before their log to its start. No leader is asked, so none can delay this.
    ///
    /// A start only rises within a leader epoch, so even an old report skips nothing. If it has risen since, the leader
    /// corrects the member's fetch.
    pub(crate) fn raise_to_log_starts(&self, state: &State, groups: &mut [FetchedGroup]) {
        let start_of = |row: &FetchedOffset| {
            let topic = state.topic(&row.topic)?.id;
            let bounds = &self.logs.last(topic, row.partition)?.bounds;
            let partition = state.partition(topic, row.partition)?;
            (bounds.leader_epoch == partition.leader_epoch.0).then_some(bounds.log_start_offset)
        };
        let rows = groups.iter_mut().flat_map(|group| &mut group.offsets);
        for row in rows.filter(|row| row.is_subscribed && row.offset >= 0) {
            if let Some(start) = start_of(row).filter(|start| *start > row.offset) {
                (row.offset, row.leader_epoch) = (start, LeaderEpoch::NONE.0);
            }
        }
    }
}
