//! Delivers a share group's failed records again, or discards them.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use serde::Serialize;
use thalweg_client::admin::{GroupKind, QueueReport};
use thalweg_client::{Admin, ClientError};
use thalweg_common::format::grouped;
use thalweg_common::text::{last_argument, printable, shell_word};
use thalweg_inspect::queues::RetryOrder;
use thalweg_model::NodeId;
use thalweg_model::collect::CollectTree;

use crate::commands::Commands;
use crate::failure::Failure;
use crate::selection::{Selection, existing};

pub struct Retry {
    pub group: String,
    /// Empty for all of the group's topics.
    pub topics: Vec<Selection>,
    pub discards: bool,
}

/// The failed records of one partition.
#[derive(Debug, Serialize)]
pub struct Failed {
    pub topic: String,
    pub partition: i32,
    /// Those that the command retries or discards.
    pub count: u64,
    /// Those whose offsets are not stored, so that a retry leaves them out.
    pub unlisted: u64,
    pub first_unlisted_offset: Option<i64>,
    /// Why the change is not known to be made.
    pub error: Option<String>,
}

impl Retry {
    /// The selected partitions that have failed records.
    pub async fn plan(&self, admin: &Admin) -> Result<Vec<Failed>, Failure> {
        let details = admin.group_details(&self.group).await;
        if let Some(other) = details.ok().filter(|details| details.kind != GroupKind::Share) {
            let (name, kind) = (shell_word(&self.group), other.type_name());
            return Err(Failure::failed(format!(
                "group {name} is a {kind} group; only a share group has failed records"
            )));
        }
        let mut reports = admin.share_queues(&self.group).await?;
        if !self.topics.is_empty() {
            let selected = existing(admin, &self.topics).await?;
            let selected: BTreeSet<_> = selected.iter().map(|tp| (tp.topic.as_str(), tp.partition.0)).collect_tree();
            reports.retain(|one| selected.contains(&(one.topic.as_str(), one.partition)));
        }
        let failed = |one: QueueReport| {
            let unlisted = if self.discards { 0 } else { one.unlisted_failed_count };
            Failed {
                topic: one.topic,
                partition: one.partition,
                count: one.failed_count.saturating_sub(unlisted),
                unlisted,
                first_unlisted_offset: one.first_unlisted_offset.filter(|_| unlisted > 0),
                error: None,
            }
        };
        Ok(reports.into_iter().filter(|one| one.failed_count > 0).map(failed).collect())
    }

    /// An answer holds only for the records that the question counted.
    pub async fn check_no_more_failed(&self, admin: &Admin, shown: &[Failed]) -> Result<(), Failure> {
        let counts = BTreeMap::from_iter(shown.iter().map(|one| ((one.topic.as_str(), one.partition), one.count)));
        let has_grown =
            |one: &Failed| counts.get(&(one.topic.as_str(), one.partition)).is_some_and(|count| one.count > *count);
        if self.plan(admin).await?.iter().any(has_grown) {
            return Err(Failure::failed("more records have failed meanwhile; nothing was changed, so run this again"));
        }
        Ok(())
    }

    /// Replaces the counts of `plan` with those of the leaders. A partition's error does not stop the others.
    pub async fn apply(&self, admin: &Admin, plan: &mut [Failed]) -> Result<(), Failure> {
        let names: BTreeSet<String> = plan.iter().map(|row| row.topic.clone()).collect_tree();
        let topics = admin.client().fetch_topics(Vec::from_iter(names), false).await?;
        let mut led: BTreeMap<(String, NodeId), Vec<i32>> = BTreeMap::new();
        for row in plan.iter_mut() {
            let topic = topics[&row.topic].as_ref().map_err(ClientError::clone)?;
            (row.count, row.error) = (0, Some("the partition has no leader".to_owned()));
            if let Some(leader) = topic.partition(row.partition).and_then(|one| one.leader) {
                led.entry((row.topic.clone(), leader)).or_default().push(row.partition);
            }
        }

        let mut orders = BTreeMap::<NodeId, Vec<RetryOrder>>::new();
        for ((topic, leader), partitions) in led {
            for part in partitions.chunks(PARTITIONS_PER_ORDER_MAX) {
                let (group, topic) = (self.group.clone(), topic.clone());
                let order = RetryOrder { group, topic, partitions: part.to_vec(), discards: self.discards };
                orders.entry(leader).or_default().push(order);
            }
        }
        let calls = Vec::from_iter(orders.iter().map(|(leader, own)| thalweg_calls::retry_failed(admin, *leader, own)));
        let (results, mut outcomes) = (join_all(calls).await, BTreeMap::new());
        for (order, result) in orders.values().flatten().zip(results.into_iter().flatten()) {
            let key = |partition: i32| (order.topic.clone(), partition);
            match result {
                Ok(all) => outcomes.extend(all.into_iter().map(|one| (key(one.partition), (one.count, one.error)))),
                Err(error) => {
                    outcomes.extend(order.partitions.iter().map(|index| (key(*index), (0, Some(error.to_string())))));
                }
            }
        }
        for row in plan {
            if let Some(outcome) = outcomes.remove(&(row.topic.clone(), row.partition)) {
                (row.count, row.error) = outcome;
            }
        }
        Ok(())
    }

    /// What is left of the failed records, with the way out. `None` if nothing is.
    pub fn remainder(&self, rows: &[Failed], commands: &Commands) -> Option<String> {
        let place = |one: &Failed| format!("{}-{}", printable(&one.topic), one.partition);
        if let Some((first, error)) = rows.iter().find_map(|one| Some((one, one.error.as_deref()?))) {
            let count = rows.iter().filter(|one| one.error.is_some()).count();
            let cause = printable(error);
            return Some(format!(
                "{count} partition(s) did not confirm, such as {}: {cause}; run the command again",
                place(first)
            ));
        }
        let (first, offset) = rows.iter().find_map(|one| Some((one, one.first_unlisted_offset?)))?;
        let (count, group) = (grouped(rows.iter().map(|one| one.unlisted).sum()), last_argument(&self.group));
        let selection = format!("{}:{}", first.topic, first.partition);
        let seek = commands.line(&format!("group seek --topic={} --to {offset} {group}", shell_word(&selection)));
        Some(format!(
            "the offsets of {count} failed record(s) were not stored; once the retried ones are finished, repeat everything \
             from the first of them on, as with {seek}"
        ))
    }
}

/// Keeps an order within the limit of a string.
const PARTITIONS_PER_ORDER_MAX: usize = 1_000;
