//! The record counts of a share group.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use thalweg_client::admin::QueueReport;
use thalweg_model::TopicPartition;

pub type Queues = BTreeMap<TopicPartition, QueueReport>;

pub struct Count {
    pub label: &'static str,
    pub heading: &'static str,
    pub field: &'static str,
    pub of: fn(&QueueReport) -> Option<u64>,
}

impl Count {
    pub fn total(&self, queues: &Queues) -> u64 {
        queues.values().filter_map(self.of).sum()
    }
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

pub const COUNTS: [Count; 6] = [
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
