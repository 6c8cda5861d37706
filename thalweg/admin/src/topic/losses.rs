//! What a change of topics deletes or stops. Prompts, dry runs, plans and the console's dialogs all show these reports.

mod deletion;
mod grace;
pub mod growth;
mod outlook;
mod retention;
mod settings;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use serde::Serialize;
use thalweg_client::consumer::topic_partition;
use thalweg_client::{Client, Isolation, TopicInfo};
use thalweg_common::format::grouped;
use thalweg_model::{Offset, TopicPartition};
use tokio::time::timeout;

pub(crate) use self::deletion::DEAD_LETTER_KEY;
pub use self::deletion::{check_not_replaced, of_deletions, of_purges};
pub use self::settings::{concerns_defaults, of_alterations, of_defaults};
pub use self::writes::of_limits;
use crate::Notes;
use crate::position::{LogOffsets, Position};

#[derive(Debug, Default, Serialize)]
pub struct LossView {
    pub topics: Vec<String>,
    /// The setting that causes the loss, and its effective values. `None` for another cause.
    pub key: Option<String>,
    pub before: Option<String>,
    pub after: Option<String>,
    /// Stored records go, now or later. Other losses are writes that stop, and the order of keys.
    pub deletes_records: bool,
    /// The most records that would go now; markers and compacted records have offsets too. `None` if that is unknown.
    pub record_count: Option<u64>,
    pub description: String,
}

pub fn descriptions(losses: &[LossView]) -> Notes {
    losses.iter().map(|loss| loss.description.clone()).collect()
}

/// Such as `a, b and 7 more`.
pub(crate) fn some_of(names: &[String]) -> String {
    let first = names[..names.len().min(NAMED_MAX)].join(", ");
    match names.len().saturating_sub(NAMED_MAX) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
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

/// By topic and partition, a number of records.
type Counts = BTreeMap<String, BTreeMap<i32, u64>>;

fn total(partitions: &BTreeMap<i32, u64>) -> u64 {
    partitions.values().copied().fold(0, u64::saturating_add)
}

/// A topic without leaders can be changed too, so it may be missing.
async fn counts_before(client: &Client, topics: &[&TopicInfo], position: Position, kept: &Kept) -> Counts {
    let led = Vec::from_iter(topics.iter().filter(|topic| topic.partitions.iter().all(|one| one.leader.is_some())));
    let partitions = BTreeSet::from_iter(led.iter().flat_map(|topic| partitions_of(topic)));
    let asked = LogOffsets::ask(client, &partitions, position, Isolation::ReadUncommitted);
    let Ok(Ok(logs)) = timeout(COUNT_TIMEOUT, asked).await else { return BTreeMap::new() };
    let counts = led.iter().filter_map(|topic| {
        let counts = partitions_of(topic).into_iter().map(|tp| {
            let kept_from = kept.get(&topic.name).and_then(|topic| topic.get(&tp.partition.0));
            let end = logs.resolve(&tp, None)?.min(kept_from.map_or(Offset::MAX, |offset| Offset(*offset)));
            Some((tp.partition.0, u64::try_from(end.0.saturating_sub(logs.start(&tp)?.0)).unwrap_or(0)))
        });
        Some((topic.name.clone(), counts.collect::<Option<_>>()?))
    });
    counts.collect()
}

fn partitions_of(topic: &TopicInfo) -> Vec<TopicPartition> {
    topic.partitions.iter().filter_map(|one| topic_partition(&topic.name, one.index).ok()).collect()
}

fn records(count: Option<u64>) -> String {
    match count {
        None => "an unknown number of records".to_owned(),
        Some(0) => "no records".to_owned(),
        Some(count) => format!("up to {} record(s)", grouped(count)),
    }
}

const COUNT_TIMEOUT: Duration = Duration::from_secs(5);
const NAMED_MAX: usize = 5;
