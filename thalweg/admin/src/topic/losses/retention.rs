//! Counts the records that other limits of retention would delete now.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use thalweg_client::admin::report::{PartitionReport, TopicReport};
use thalweg_client::{Client, TopicInfo};
use thalweg_common::time;
use thalweg_inspect::Question;
use thalweg_model::NodeId;
use tokio::time::timeout;

use super::{COUNT_TIMEOUT, Counts, Kept, counts_before, kept_by_arrival, records, total};
use crate::position::Position;

/// `None` is no limit.
#[derive(Clone, Copy, Default)]
pub(super) struct Limits {
    pub age: Option<Age>,
    pub bytes: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Age {
    pub least_ms: i64,
    pub counts_from_arrival: bool,
}

impl Limits {
    /// From the values of `retention.ms` and `retention.bytes`.
    pub(super) fn new(ms: Option<i64>, bytes: Option<i64>) -> Limits {
        Limits {
            age: ms.filter(|ms| *ms >= 0).map(|least_ms| Age { least_ms, counts_from_arrival: true }),
            bytes: bytes.and_then(|bytes| bytes.try_into().ok()),
        }
    }
}

/// What the leaders know of some topics.
pub(super) struct Survey {
    by_age: BTreeMap<Age, Counts>,
    /// Only of the topics with a limit on their size, and only whole lists of segments.
    segments: BTreeMap<String, Vec<PartitionReport>>,
}

#[derive(Default)]
pub(super) struct Deleted {
    pub record_count: u64,
    /// The time of the newest record that a limit on the size deletes.
    newest_ms: Option<i64>,
}

impl Survey {
    /// The topics that get the same age share their requests, and so do all that get a size.
    pub(super) async fn take(client: &Client, limited: &[(&TopicInfo, Limits)]) -> Survey {
        let mut topics_by_age = BTreeMap::<Age, Vec<&TopicInfo>>::new();
        for (topic, age) in limited.iter().filter_map(|(topic, limits)| Some((*topic, limits.age?))) {
            topics_by_age.entry(age).or_default().push(topic);
        }
        let mut by_age = BTreeMap::new();
        for (age, topics) in topics_by_age {
            let kept = match age.counts_from_arrival {
                true => kept_by_arrival(client, &topics, age.least_ms).await,
                false => Kept::new(),
            };
            by_age.insert(age, counts_before(client, &topics, Position::Ago(age.least_ms), &kept).await);
        }

        let sized =
            Vec::from_iter(limited.iter().filter(|(_, limits)| limits.bytes.is_some()).map(|(topic, _)| *topic));
        Survey { by_age, segments: segments(client, &sized).await }
    }

    /// `None` if a leader has not answered.
    pub(super) fn deleted(&self, limited: &[(&TopicInfo, Limits)]) -> Option<Deleted> {
        let mut all = Deleted::default();
        for (topic, limits) in limited {
            let mut counts = match limits.age {
                Some(age) => self.by_age.get(&age)?.get(&topic.name)?.clone(),
                None => BTreeMap::new(),
            };
            if let Some(bytes) = limits.bytes {
                let reports = self.segments.get(&topic.name).filter(|found| found.len() == topic.partitions.len())?;
                for report in reports {
                    let (by_size, count) = (beyond(report, bytes), counts.entry(report.partition).or_default());
                    if by_size.record_count > *count {
                        (*count, all.newest_ms) = (by_size.record_count, all.newest_ms.max(by_size.newest_ms));
                    }
                }
            }
            all.record_count = all.record_count.saturating_add(total(&counts));
        }
        Some(all)
    }
}

/// The end of a loss's description.
pub(super) fn description(deleted: Option<&Deleted>) -> String {
    let age_ms = deleted.and_then(|one| one.newest_ms).map(|ms| time::now().0.saturating_sub(ms).max(0));
    let age = age_ms.map(|ms| format!(", the newest of them {} old", time::span(ms))).unwrap_or_default();
    format!(": {} now{age}", records(deleted.map(|one| one.record_count)))
}

async fn segments(client: &Client, topics: &[&TopicInfo]) -> BTreeMap<String, Vec<PartitionReport>> {
    let mut led = BTreeMap::<NodeId, BTreeSet<String>>::new();
    for topic in topics {
        for leader in topic.partitions.iter().filter_map(|one| one.leader) {
            led.entry(leader).or_default().insert(topic.name.clone());
        }
    }
    let admin = &client.admin();
    let calls = led.into_iter().map(|(node, names)| async move {
        let names = Vec::from_iter(names);
        let asked = admin.inspect_each::<TopicReport>(node, Question::Topic, &names, "segments");
        let reports = timeout(COUNT_TIMEOUT, asked).await.unwrap_or_default();
        names.into_iter().zip(reports)
    });

    let mut found = BTreeMap::<String, Vec<PartitionReport>>::new();
    for (name, report) in join_all(calls).await.into_iter().flatten() {
        if let Some(report) = report.ok().filter(|report| report.left_out_count == 0) {
            found.entry(name).or_default().extend(report.partitions);
        }
    }
    found
}

/// Retention deletes the oldest segment while the later ones have `bytes`. The records that are only in the bucket all count.
fn beyond(log: &PartitionReport, bytes: u64) -> Deleted {
    let mut later_bytes = log.segments.iter().map(|one| one.size_bytes).fold(0, u64::saturating_add);
    let mut kept_from = log.segments.first().map_or(log.log_start_offset, |one| one.base_offset);
    let mut newest_ms = None;
    for segment in &log.segments {
        later_bytes = later_bytes.saturating_sub(segment.size_bytes);
        if later_bytes < bytes {
            break;
        }
        (kept_from, newest_ms) = (segment.next_offset, newest_ms.max(segment.newest_ms));
    }
    Deleted { record_count: kept_from.saturating_sub(log.log_start_offset).try_into().unwrap_or(0), newest_ms }
}
