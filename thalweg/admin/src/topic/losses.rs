//! What a change of topics deletes. Prompts, dry runs and the console's dialogs all show these reports.

mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use serde::Serialize;
use thalweg_client::admin::Admin;
use thalweg_client::consumer::topic_partition;
use thalweg_client::{Client, Isolation, TopicInfo};
use thalweg_common::format::grouped;
use thalweg_model::Offset;
use tokio::time::timeout;

pub use self::settings::{concerns_defaults, of_alteration, of_defaults};
use super::protection;
use crate::Notes;
use crate::failure::Failure;
use crate::position::{LogOffsets, Position};

#[derive(Debug, Default, Serialize)]
pub struct LossView {
    pub topics: Vec<String>,
    /// The setting that causes the loss, and its effective values. `None` for a deletion.
    pub key: Option<String>,
    pub before: Option<String>,
    pub after: Option<String>,
    /// The most records that would go now; markers and compacted records have offsets too. `None` if that is unknown.
    pub record_count: Option<u64>,
    pub description: String,
}

pub fn descriptions(losses: &[LossView]) -> Notes {
    losses.iter().map(|loss| loss.description.clone()).collect()
}

/// # Errors
/// The topic is protected.
pub async fn of_deletion(client: &Client, topic: &TopicInfo) -> Result<LossView, Failure> {
    let (name, count) = (&topic.name, topic.partition_count());
    protection::check_deletion(&client.admin(), &[name.as_str()]).await?;
    let record_count = count_before(client, &[topic], Position::Latest, &Kept::new()).await;
    let description = format!(
        "This deletes topic {name}: {} in {count} partition(s), its settings, and all groups' offsets in it.",
        records(record_count)
    );
    Ok(LossView { topics: vec![name.clone()], record_count, description, ..LossView::default() })
}

/// An answer holds only for the topics that the question described.
pub async fn check_not_replaced(admin: &Admin, topics: &[TopicInfo]) -> Result<(), Failure> {
    for topic in topics {
        if admin.topic(&topic.name).await?.id != topic.id {
            let message = format!("topic {} was deleted and created again meanwhile; nothing was changed", topic.name);
            return Err(Failure::failed(message));
        }
    }
    Ok(())
}

/// By topic and partition, an offset from which the records stay.
type Kept = BTreeMap<String, BTreeMap<i32, i64>>;

/// The records that their arrival keeps under this `retention.ms`. Without a leader's answer, a count by timestamps is still an upper bound.
async fn kept_by_arrival(client: &Client, topics: &[&TopicInfo], retention_ms: i64) -> Kept {
    let (admin, mut kept) = (client.admin(), Kept::new());
    let leaders = BTreeSet::from_iter(topics.iter().flat_map(|topic| &topic.partitions).filter_map(|one| one.leader));
    let calls = leaders
        .into_iter()
        .map(|node| timeout(COUNT_TIMEOUT, thalweg_calls::recent_arrivals(&admin, node, retention_ms)));
    for (topic, partitions) in join_all(calls).await.into_iter().flatten().flatten().flatten() {
        kept.entry(topic).or_default().extend(partitions);
    }
    kept
}

/// A topic without leaders can be changed too, so the count is optional.
async fn count_before(client: &Client, topics: &[&TopicInfo], position: Position, kept: &Kept) -> Option<u64> {
    let mut partitions = BTreeSet::new();
    for topic in topics {
        partitions.extend(topic.partitions.iter().filter_map(|one| topic_partition(&topic.name, one.index).ok()));
    }
    let asked = LogOffsets::ask(client, &partitions, position, Isolation::ReadUncommitted);
    let logs = timeout(COUNT_TIMEOUT, asked).await.ok()?.ok()?;
    partitions.iter().try_fold(0, |sum: u64, tp| {
        let kept_from = kept.get(tp.topic.as_str()).and_then(|topic| topic.get(&tp.partition.0));
        let end = logs.resolve(tp, None)?.min(kept_from.map_or(Offset::MAX, |offset| Offset(*offset)));
        Some(sum.saturating_add(u64::try_from(end.0.saturating_sub(logs.start(tp)?.0)).unwrap_or(0)))
    })
}

fn records(count: Option<u64>) -> String {
    match count {
        None => "an unknown number of records".to_owned(),
        Some(0) => "no records".to_owned(),
        Some(count) => format!("up to {} record(s)", grouped(count)),
    }
}

const COUNT_TIMEOUT: Duration = Duration::from_secs(5);
