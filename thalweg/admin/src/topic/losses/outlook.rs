//! The deletions that could not be undone, or not for the cluster's whole grace.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_client::{Client, TopicInfo};
use thalweg_common::format::list;
use thalweg_common::time;
use thalweg_inspect::undeletion::DeletionOutlook;
use thalweg_model::NodeId;
use thalweg_proto::undeletion::GRACE_KEY;

use crate::Notes;
use crate::figures::from_each;
use crate::topic::erase::batches;

/// A sentence by topic. A broker that does not answer is taken to keep its logs.
pub(super) async fn warnings(client: &Client, topics: &[TopicInfo]) -> BTreeMap<String, String> {
    let (admin, cluster, mut warnings) = (client.admin(), client.metadata(), BTreeMap::new());
    let by_name = BTreeMap::from_iter(topics.iter().map(|topic| (topic.name.clone(), topic)));
    let parts = Vec::from_iter(batches(&Vec::from_iter(by_name.keys().cloned())));
    for names in parts {
        let ask = |node| thalweg_calls::deletion_outlook(&admin, node, &names);
        let answers = from_each(&cluster, &mut Notes::new(), ask).await.unwrap_or_default();
        let outlooks = BTreeMap::from_iter(answers.into_iter().filter_map(|(node, outlook)| Some((node, outlook?))));
        warnings.extend(names.iter().filter_map(|name| Some((name.clone(), warning(by_name.get(name)?, &outlooks)?))));
    }
    warnings
}

fn warning(topic: &TopicInfo, outlooks: &BTreeMap<NodeId, DeletionOutlook>) -> Option<String> {
    let any = outlooks.values().next()?;
    if any.grace_ms == 0 {
        return Some(format!("It cannot be restored: {GRACE_KEY} is 0, or the upgrade is not finalized."));
    }

    let dropped = |node: &NodeId| outlooks.get(node)?.dropped.get(&topic.name);
    let lost = Vec::from_iter(topic.partitions.iter().filter(|one| {
        !one.isr.is_empty() && one.isr.iter().all(|node| dropped(node).is_some_and(|all| all.contains(&one.index)))
    }));
    if !lost.is_empty() {
        let (count, brokers) = (lost.len(), list(BTreeSet::from_iter(lost.iter().flat_map(|one| &one.isr))));
        return Some(format!(
            "It cannot be restored whole: broker {brokers} is low on disk space, so the logs of {count} partition(s) go at once."
        ));
    }

    let span = time::span(*any.retention_ms.get(&topic.name)?);
    Some(format!("It can be restored for only {span}, which is its retention.ms."))
}
