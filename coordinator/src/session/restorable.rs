//! The leader's part of restorable topics: it proposes their expiry, and follows an undeletion.

use bytes::Bytes;
use thalweg_model::{MonoTime, Timestamp, TopicId};
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{
    DeliveredMarker, ExpireRestorable, RestorableChange, TopicRef, TransactionMarker, restorable_change,
};

use super::events::Effect;
use super::progress::ms_between;
use super::{Purpose, Session};
use crate::registry::outcome::Outcome;
use crate::registry::restorable;
use crate::registry::state::{State, id_bytes, topic_id};

#[derive(Default)]
pub(super) struct Graces {
    next_check: MonoTime,
    /// The earliest possible time of the last expiry. It only schedules the next one, which the registries decide by its own time.
    clock: Option<(MonoTime, Timestamp)>,
    is_proposed: bool,
}

impl Session {
    pub(super) fn tick_restorable(&mut self, now: MonoTime, state: &State, out: &mut Vec<Effect>) {
        if now < self.graces.next_check {
            return;
        }
        self.graces.next_check = now.plus_ms(CHECK_INTERVAL_MS);
        for (topic, marker) in state.restorable.markers() {
            self.transactions.markers.start_kept(now, state, topic, marker);
        }

        let is_due = |expires_at_ms: i64| {
            self.graces.clock.is_none_or(|(read_at, time)| {
                // A time that stands still, as while the nodes' clocks disagree, must not cause an entry at each check.
                let wait_ms = expires_at_ms.saturating_sub(time.0).clamp(0, WAIT_MS_MAX);
                ms_between(read_at, now) >= wait_ms
            })
        };
        if !self.graces.is_proposed && restorable::next_expiry_ms(state).is_some_and(is_due) {
            self.graces.is_proposed = true;
            self.propose(Purpose::GraceExpiry, change(restorable_change::Kind::Expire(ExpireRestorable {})), out);
        }
    }

    pub(super) fn graces_expired(&mut self, now: MonoTime, outcome: &Outcome) {
        self.graces.is_proposed = false;
        if let Outcome::CheckedExpiry(time) = outcome {
            self.graces.clock = Some((now, *time));
        }
    }

    pub(super) fn kept_marker_reported(&mut self, marker: &TransactionMarker, out: &mut Vec<Effect>) {
        for topic in self.transactions.markers.kept_written(marker) {
            let TransactionMarker { producer_id, transaction_number, .. } = *marker;
            let delivered = DeliveredMarker { topic_id: id_bytes(topic), producer_id, transaction_number };
            self.propose(Purpose::Unwatched, change(restorable_change::Kind::Delivered(delivered)), out);
        }
    }

    /// Drops the members that an undeletion has removed. Without this call, each learns of it at its next commit.
    pub(super) fn follow_undeletion(&mut self, now: MonoTime, state: &State, ids: &[String], out: &mut Vec<Effect>) {
        for id in ids {
            let stored = state.last_generation(id);
            if self.groups.get(id).is_some_and(|group| !group.is_storing() && group.generation() < stored) {
                self.groups.dissolve(id, out);
                self.groups.load(now, state, id);
            }
            self.refresh_consumers(now, state, id);
            self.streams.refresh(now, state, id);
        }
        self.graces.next_check = now;
    }

    /// The ids of those whose leaders have last reported no records.
    pub(super) fn empty_topics(&self, state: &State, topics: &[TopicRef]) -> Vec<Bytes> {
        let ids = topics
            .iter()
            .filter_map(|one| state.topic(&one.name).map(|topic| topic.id).or(topic_id(&one.topic_id).ok()));
        let is_empty = |id: &TopicId| {
            let mut logs = state.partitions_of(*id).map(|(index, _)| self.logs.last(*id, index));
            logs.all(|log| log.is_some_and(|log| log.bounds.high_watermark <= log.bounds.log_start_offset))
        };
        let distinct = std::collections::BTreeSet::from_iter(ids.filter(|id| state.topic_name(*id).is_some()));
        distinct.into_iter().filter(is_empty).map(id_bytes).collect()
    }
}

fn change(kind: restorable_change::Kind) -> Kind {
    Kind::ChangeRestorable(RestorableChange { kind: Some(kind) })
}

const CHECK_INTERVAL_MS: u64 = 1_000;
/// The estimate of the time may jump ahead meanwhile.
const WAIT_MS_MAX: i64 = 600_000;
