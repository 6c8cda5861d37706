//! The distinct subscriptions of a consumer group, each kept once.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use thalweg_model::collect::CollectTree;
use thalweg_proto::v1::{ConsumerSubscription, ConsumerSubscriptionRecord};

use crate::registry::consumers::StoredGroup;

#[derive(Default)]
pub(super) struct Subscriptions {
    /// With the number of members that have it.
    by_id: BTreeMap<u32, (ConsumerSubscription, usize)>,
    changed: BTreeSet<u32>,
    bytes: usize,
}

impl Subscriptions {
    pub(super) fn restore(stored: &StoredGroup) -> Subscriptions {
        let mut by_id = BTreeMap::new();
        for id in stored.members.values().map(|member| member.subscription) {
            by_id.entry(id).or_insert_with(|| (stored.subscriptions.get(&id).cloned().unwrap_or_default(), 0)).1 += 1;
        }
        let bytes = by_id.values().map(|(subscription, _)| subscription.encoded_len()).sum();
        Subscriptions { by_id, changed: BTreeSet::new(), bytes }
    }

    pub(super) fn get(&self, id: u32) -> Option<&ConsumerSubscription> {
        self.by_id.get(&id).map(|(subscription, _)| subscription)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, &ConsumerSubscription)> {
        self.by_id.iter().map(|(id, (subscription, _))| (*id, subscription))
    }

    /// The encoded size of all subscriptions after adding one.
    pub(super) fn bytes_with(&self, added: Option<&ConsumerSubscription>) -> usize {
        self.bytes + added.filter(|added| self.find(added).is_none()).map_or(0, Message::encoded_len)
    }

    pub(super) fn topics(&self) -> BTreeSet<&str> {
        self.iter().flat_map(|(_, subscription)| topics_of(subscription)).collect_tree()
    }

    /// Counts one more member with this subscription. Ids start at 1.
    pub(super) fn acquire(&mut self, subscription: ConsumerSubscription) -> u32 {
        let id = self.find(&subscription).unwrap_or_else(|| {
            let free = (1..).zip(self.by_id.keys()).take_while(|(expected, id)| expected == *id).count() as u32 + 1;
            self.bytes += subscription.encoded_len();
            self.changed.insert(free);
            free
        });
        self.by_id.entry(id).or_insert((subscription, 0)).1 += 1;
        id
    }

    pub(super) fn release(&mut self, id: u32) {
        let Some((subscription, count)) = self.by_id.get_mut(&id) else { return };
        *count -= 1;
        if *count == 0 {
            self.bytes -= subscription.encoded_len();
            self.by_id.remove(&id);
            self.changed.insert(id);
        }
    }

    pub(super) fn take_changes(&mut self) -> Vec<ConsumerSubscriptionRecord> {
        let changed = std::mem::take(&mut self.changed).into_iter();
        changed
            .map(|id| ConsumerSubscriptionRecord { group_id: String::new(), id, subscription: self.get(id).cloned() })
            .collect()
    }

    fn find(&self, wanted: &ConsumerSubscription) -> Option<u32> {
        self.iter().find(|(_, subscription)| *subscription == wanted).map(|(id, _)| id)
    }
}

/// A topic that is both named and matched comes twice.
pub(super) fn topics_of(subscription: &ConsumerSubscription) -> impl Iterator<Item = &str> {
    subscription.topics.iter().chain(&subscription.matches).map(String::as_str)
}
