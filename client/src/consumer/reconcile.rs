//! Applies the coordinator's assignment to a consumer (KIP-848).

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{TopicId, TopicPartition};

use super::membership::Generation;
use super::positions::Start;
use super::{Consumer, Rebalance};
use crate::error::Result;
use crate::member::Member;

impl Consumer {
    /// Partitions that stay assigned keep their positions and their fetches.
    pub(super) async fn reconcile(&mut self, member: &Member) -> Result<()> {
        member.on_poll(|| self.lose_all())?;
        let (epoch, change) = {
            let inner = member.lock();
            let (owned, target) = (&inner.state.owned, &inner.state.target);
            (inner.state.epoch, (owned != target).then(|| (inner.named(owned), inner.named(target))))
        };
        if let Some((owned, mut target)) = change.filter(|(owned, target)| owned != target) {
            self.give_up(owned.into_iter().filter(|(id, _)| !target.contains_key(id)).collect()).await;
            {
                // The coordinator may have withdrawn a new partition meanwhile, and given it to another member.
                let mut inner = member.lock();
                let state = &inner.state;
                target.retain(|id, _| state.owned.contains(id) || (!state.is_lost && state.target.contains(id)));
                inner.set_owned(target.clone());
            }
            let added: BTreeSet<TopicPartition> =
                target.values().filter(|tp| !self.positions.contains(tp)).cloned().collect();
            self.positions.assign(target.values().map(|tp| (tp.clone(), Start::Committed)));
            member.due.notify_one();
            self.tell(Rebalance::Assigned(added));
        }
        if let Some(group) = self.group.as_mut().filter(|_| epoch > 0) {
            group.assigned_in = Some(Generation { member_id: member.id.clone(), generation_id: epoch });
        }
        Ok(())
    }

    /// Partitions of a deleted topic count as lost: a commit would fail, or apply to a new topic of the same name.
    async fn give_up(&mut self, partitions: BTreeMap<(TopicId, i32), TopicPartition>) {
        if partitions.is_empty() {
            return;
        }
        let names: BTreeSet<String> = partitions.values().map(|tp| tp.topic.to_string()).collect();
        let metadata = self.client.ask_topics(names.into_iter().collect()).await.unwrap_or_default();
        let (mut revoked, mut deleted) = (BTreeSet::new(), BTreeSet::new());
        for ((topic_id, _), tp) in partitions {
            if metadata.topic(tp.topic.as_str()).is_some_and(|topic| topic.id != topic_id) {
                deleted.insert(tp);
            } else {
                revoked.insert(tp);
            }
        }
        self.revoke(revoked).await;
        if !deleted.is_empty() {
            self.drop_partitions(&deleted);
            self.tell(Rebalance::Lost(deleted));
        }
    }
}
