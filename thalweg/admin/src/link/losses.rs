//! What a forced promotion loses.

use serde::Serialize;
use thalweg_common::time::span;

use super::status::{LinkStatus, TopicStatus};

#[derive(Debug, Default, Serialize)]
pub struct Losses {
    pub records: Vec<LostRecords>,
    pub open_transactions: Vec<OpenTransactions>,
    pub groups: Vec<BehindGroup>,
    /// Why the list of groups may be incomplete.
    pub groups_doubt: Option<String>,
    /// What the link could not copy.
    pub missing: Vec<String>,
    /// The lists may lack what the source took in this much time before the promotion.
    pub unreported_ms: i64,
}

#[derive(Debug, Serialize)]
pub struct LostRecords {
    pub topic: String,
    pub partition: i32,
    /// `None` if no leader has reported.
    pub from_offset: Option<i64>,
    /// The source's end, exclusive; `None` if it is unknown.
    pub to_offset: Option<i64>,
    /// Since the source reported that end.
    pub source_age_ms: Option<i64>,
}

#[derive(Debug, Serialize)]
pub struct OpenTransactions {
    pub topic: String,
    pub partition: i32,
    pub count: u64,
}

#[derive(Debug, Serialize)]
pub struct BehindGroup {
    pub group: String,
    pub behind_count: i64,
}

impl Losses {
    /// `topics` are those of `status` that are to be promoted.
    pub fn of(status: &LinkStatus, topics: &[&TopicStatus]) -> Losses {
        let mut losses = Losses { unreported_ms: CURRENT_MS, ..Losses::default() };
        for topic in topics {
            for partition in 0..topic.stored.partition_count {
                let (name, known) = (&topic.stored.name, topic.partitions.get(&partition));
                let lost = LostRecords {
                    topic: name.clone(),
                    partition,
                    from_offset: known.map(|known| known.high_watermark),
                    to_offset: known.and_then(|known| known.source_end_offset),
                    source_age_ms: known.and_then(|known| known.source_age_ms),
                };
                losses.records.extend(Some(lost).filter(LostRecords::may_be_any));
                let open = known.map(|known| known.open_transaction_count).filter(|count| *count > 0);
                losses.open_transactions.extend(open.map(|count| OpenTransactions {
                    topic: name.clone(),
                    partition,
                    count,
                }));
            }
        }
        let is_promoted = |name: &String| topics.iter().any(|topic| topic.stored.name == *name);
        for group in
            status.supervisor.groups.iter().filter(|group| !group.is_local && group.topics.iter().any(is_promoted))
        {
            losses.groups.push(BehindGroup { group: group.group.clone(), behind_count: group.behind_count });
        }
        let missing = status.missing(&|name| topics.iter().any(|topic| topic.stored.name == name));
        losses.missing = missing.into_iter().map(super::warning_line).collect();
        losses.groups_doubt = match status.supervisor.poll_age_ms {
            None => Some("groups may have committed later offsets at the source, which has not answered".to_owned()),
            Some(ms) if ms > CURRENT_MS => Some(format!("offsets that groups committed in the last {}", span(ms))),
            Some(_) => None,
        };
        losses
    }

    /// The link copied on until the promotion, so it may have lost less.
    pub fn settle(&mut self, promoted: &LinkStatus) {
        for lost in &mut self.records {
            let topic = promoted.topics.binary_search_by(|topic| topic.stored.name.cmp(&lost.topic)).ok();
            let end = topic.and_then(|at| promoted.topics[at].stored.cleared_ends.get(&lost.partition));
            lost.from_offset = end.copied().or(lost.from_offset);
        }
        self.records.retain(LostRecords::may_be_any);
    }

    pub fn lines(&self) -> Vec<String> {
        let transactions = self.open_transactions.iter().map(|open| {
            format!("{}-{}: {} open transaction(s), which are aborted here", open.topic, open.partition, open.count)
        });
        let groups = self.groups.iter().map(|behind| {
            format!("group {}: its offsets differ from the source's by {}", behind.group, behind.behind_count)
        });
        self.records
            .iter()
            .map(LostRecords::line)
            .chain(transactions)
            .chain(groups)
            .chain(self.missing.iter().cloned())
            .chain(self.groups_doubt.clone())
            .collect()
    }
}

impl LostRecords {
    fn stale_ms(&self) -> Option<i64> {
        self.source_age_ms.filter(|ms| *ms > CURRENT_MS)
    }

    fn may_be_any(&self) -> bool {
        self.stale_ms().is_some() || self.from_offset.zip(self.to_offset).is_none_or(|(from, to)| from < to)
    }

    fn line(&self) -> String {
        let later = self.stale_ms().map(|ms| format!("whatever the source took in the last {}", span(ms)));
        let lost = match (self.from_offset, self.to_offset) {
            (None, _) => "an unknown number of records, because no leader reports the partition".to_owned(),
            (Some(from), None) => format!("all records from offset {from} on; the source's end is unknown"),
            (Some(from), Some(to)) if from >= to => format!("{}, from offset {from} on", later.unwrap_or_default()),
            (Some(from), Some(to)) => {
                let later = later.map_or_else(String::new, |later| format!(", and {later}"));
                format!("{} record(s), offsets {from} to {}{later}", to.saturating_sub(from), to - 1)
            }
        };
        format!("{}-{}: {lost}", self.topic, self.partition)
    }
}

/// A link that reaches its source hears from it more often.
const CURRENT_MS: i64 = 3_000;
