//! Proposes the expiry of empty groups' offsets, of live groups' offsets of other topics, and of empty share groups (REPLICATION Q4).

use std::collections::BTreeMap;

use thalweg_model::MonoTime;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{ExpireOffsets, ExpireUnsubscribed, GroupRecord};

use super::events::Effect;
use super::walk::{PAUSE_MS, Walk};
use super::{Purpose, Session};
use crate::registry::consumers::PROTOCOL_TYPE;
use crate::registry::state::State;
use crate::settings::CoordinatorSettings;

/// The present or next round of the expiry.
pub(super) struct GroupExpiry {
    pub next_slice: MonoTime,
    groups: Walk,
    pub share_groups: Walk,
}

impl GroupExpiry {
    pub(super) fn after_interval(settings: &CoordinatorSettings, now: MonoTime) -> GroupExpiry {
        let next_slice = now.plus_ms(settings.offsets_retention_check_interval_ms.into());
        GroupExpiry { next_slice, groups: Walk::Start, share_groups: Walk::Start }
    }
}

impl Session {
    pub(super) fn tick_expiry(&mut self, now: MonoTime, state: &State, out: &mut Vec<Effect>) {
        if now < self.expiry.next_slice {
            return;
        }
        self.expire_share_groups(state, out);
        self.expire_offsets(now, state, out);
        self.expiry.next_slice = now.plus_ms(PAUSE_MS);
        if self.expiry.groups == Walk::Done && self.expiry.share_groups == Walk::Done {
            self.expiry = GroupExpiry::after_interval(&self.settings, now);
        }
    }

    fn expire_offsets(&mut self, now: MonoTime, state: &State, out: &mut Vec<Effect>) {
        // Applying the command reads every offset of its groups.
        let row_count = |id: &str, stored: &&GroupRecord| {
            let offset_count: usize =
                state.offsets_of(id).into_iter().flat_map(|topics| topics.values()).map(BTreeMap::len).sum();
            GROUP_ROWS + stored.members.len() + offset_count
        };
        let groups = self.expiry.groups.slice(|from| state.groups_from(from), row_count);
        for (id, _) in &groups {
            self.refresh_consumers(now, state, id);
            self.streams.refresh(now, state, id);
            if let Some(command) = self.unsubscribed(state, id) {
                self.propose(Purpose::Unwatched, Kind::ExpireUnsubscribed(command), out);
            }
        }
        let empty = groups.iter().filter(|(id, stored)| stored.members.is_empty() && self.groups.get(id).is_none());
        let empty = empty.filter(|(id, _)| self.consumers.state_name(id).or(self.streams.state_name(id)).is_none());
        let group_ids: Vec<String> = empty.map(|(id, _)| (*id).to_owned()).collect();
        if !group_ids.is_empty() {
            let command = ExpireOffsets { group_ids, retention_ms: self.offsets_retention_ms(state) };
            self.propose(Purpose::Unwatched, Kind::ExpireOffsets(command), out);
        }
    }

    /// The topics with offsets that no member of a live group subscribes to, if there are any and the subscriptions are settled.
    fn unsubscribed(&self, state: &State, id: &str) -> Option<ExpireUnsubscribed> {
        let classic =
            self.groups.get(id).filter(|group| group.is_stable() && group.protocol_type() == Some(PROTOCOL_TYPE));
        let (generation_id, subscribed) = match classic {
            Some(group) => (group.generation(), group.subscribed_topics()?),
            None => self
                .consumers
                .epoch_with_members(id)
                .zip(self.consumers.subscribed_topics(id))
                .or_else(|| self.streams.subscription(id))?,
        };
        let topics: Vec<_> =
            state.offsets_of(id)?.keys().filter(|topic| !subscribed.contains(topic.as_str())).cloned().collect();
        let retention_ms = self.offsets_retention_ms(state);
        (!topics.is_empty()).then(|| ExpireUnsubscribed {
            group_id: id.to_owned(),
            generation_id,
            topics,
            retention_ms,
        })
    }
}

/// A group counts as this many rows, so a slice has at most 1,000 groups.
pub(super) const GROUP_ROWS: usize = 10;
