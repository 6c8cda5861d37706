//! The record counts of a share group.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use thalweg_client::admin::QueueReport;
use thalweg_model::TopicPartition;

use super::lag::Lag;
use crate::admin::failure::Failure;
use crate::cli::shared::output::{Table, note};
use crate::common::format::{grouped, list};
use crate::common::time;

pub type Queues = BTreeMap<TopicPartition, QueueReport>;

struct Count {
    label: &'static str,
    heading: &'static str,
    field: &'static str,
    of: fn(&QueueReport) -> Option<u64>,
}

impl Count {
    fn total(&self, queues: &Queues) -> u64 {
        queues.values().filter_map(self.of).sum()
    }
}

pub fn add_totals(summary: &mut Table, queues: &Queues) {
    for count in &COUNTS {
        summary.row(vec![count.label.to_owned(), grouped(count.total(queues))]);
    }
}

pub fn print(queues: &Queues, lags: &BTreeMap<TopicPartition, Lag>) -> Result<(), Failure> {
    let mut headings = vec!["TOPIC", "PARTITION", "START", "END", "TIME-LAG"];
    headings.extend(COUNTS.iter().map(|count| count.heading));
    let mut table = Table::new(&headings);
    for (tp, queue) in queues {
        let lag = lags.get(tp).copied().unwrap_or_default();
        let mut row = vec![tp.topic.to_string(), tp.partition.to_string(), list(queue.start_offset), list(lag.end)];
        row.push(list(lag.ms.map(time::span)));
        row.extend(COUNTS.iter().map(|count| list((count.of)(queue))));
        table.row(row);
    }
    table.print()?;
    for (tp, queue) in queues {
        if let Some(error) = &queue.error {
            note(&format!("warning: {tp}{}: {error}", if queue.is_stopped { " has stopped" } else { "" }));
        }
    }
    Ok(())
}

pub fn with_totals(mut group: Value, queues: &Queues) -> Value {
    for count in COUNTS.iter().filter(|_| !queues.is_empty()) {
        group[count.field] = json!(count.total(queues));
    }
    group
}

pub fn with_counts(mut partition: Value, queue: Option<&QueueReport>) -> Value {
    let Some(queue) = queue else { return partition };
    for count in &COUNTS {
        partition[count.field] = json!((count.of)(queue));
    }
    partition["is_stopped"] = json!(queue.is_stopped);
    partition["error"] = json!(queue.error);
    partition
}

const COUNTS: [Count; 6] = [
    Count { label: "waiting", heading: "WAITING", field: "waiting", of: |queue| queue.waiting_count },
    Count { label: "in flight", heading: "IN-FLIGHT", field: "in_flight", of: |queue| Some(queue.in_flight_count) },
    Count {
        label: "dead letters pending",
        heading: "DEAD-PENDING",
        field: "dead_letters_pending",
        of: |queue| Some(queue.dead_letter_pending_count),
    },
    Count {
        label: "dead-lettered",
        heading: "DEAD-LETTERED",
        field: "dead_lettered",
        of: |queue| Some(queue.dead_lettered_count),
    },
    Count { label: "discarded", heading: "DISCARDED", field: "discarded", of: |queue| Some(queue.discarded_count) },
    Count { label: "deleted unprocessed", heading: "DELETED", field: "deleted", of: |queue| Some(queue.deleted_count) },
];
