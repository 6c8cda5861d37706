//! `thalweg partition verify`: reads every replica and compares their checksums, log starts and producer states.

mod attempts;
mod compacted;
mod state;

use std::collections::BTreeMap;
use std::ops::Range;

use clap::Args;
use futures_util::future::join_all;
use serde_json::json;
use thalweg_admin::broker::obstacles::first_names;
use thalweg_admin::failure::Failure;
use thalweg_admin::selection::{Selection, existing};
use thalweg_client::ClientError;
use thalweg_client::admin::Admin;
use thalweg_common::format::{bytes, list};
use thalweg_model::{NodeId, Offset, TopicPartition};

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, print_value};
use crate::shared::suggest;

#[derive(Debug, Args)]
#[command(after_help = "A replica that is down or out of sync gets --timeout to return.")]
pub(crate) struct Verify {
    /// `topic` or `topic:0,3`; by default every partition
    #[arg(value_name = "TOPIC[:PARTITIONS]")]
    selections: Vec<Selection>,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

/// The result for one partition.
#[derive(Default)]
struct Comparison {
    /// The committed offsets that all compared replicas hold.
    offsets: Range<Offset>,
    bytes: u64,
    replicas: Vec<NodeId>,
    log_starts: Vec<(NodeId, Offset)>,
    problems: Vec<Problem>,
}

enum Problem {
    /// Another attempt would not change it, or would hide it after a repair.
    Lasting(String),
    /// A replica could not be compared just then.
    Passing(String),
}

impl Verify {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let admin = client.admin();
        let selected = if self.selections.is_empty() { None } else { Some(existing(&admin, &self.selections).await?) };
        let results = attempts::compare_all(&admin, selected.as_ref(), client.config().request_timeout).await?;
        self.show(&results)?;

        let failed = results.iter().filter(|(_, comparison)| !comparison.problems.is_empty());
        let failed = Vec::from_iter(failed.map(|(tp, _)| tp.to_string()));
        if failed.is_empty() {
            return Ok(());
        }
        Err(Failure::failed(format!(
            "{} of {} partitions failed the check: {}; a damaged replica is copied from a good one automatically: \
             see `thalweg cluster health`",
            failed.len(),
            results.len(),
            first_names(&failed)
        )))
    }

    fn show(&self, results: &[(TopicPartition, Comparison)]) -> Result<(), Failure> {
        if self.output.format.is_data() {
            let entries = results.iter().map(|(tp, result)| {
                json!({
                    "topic": tp.topic.as_str(),
                    "partition": tp.partition.0,
                    "from": result.offsets.start.0,
                    "to": result.offsets.end.0,
                    "bytes": result.bytes,
                    "compared": result.replicas.iter().map(|node| node.0).collect::<Vec<_>>(),
                    "problems": result.problem_texts(),
                })
            });
            return print_value(self.output.format, &entries.collect());
        }
        let mut table = Table::new(&["TOPIC", "PARTITION", "OFFSETS", "SIZE", "COMPARED", "RESULT"]);
        for (tp, result) in results {
            table.row(vec![
                tp.topic.to_string(),
                tp.partition.to_string(),
                super::offset_range(result.offsets.start.0, result.offsets.end.0),
                bytes(result.bytes),
                list(&result.replicas),
                if result.problems.is_empty() {
                    "ok".to_owned()
                } else {
                    suggest::complete(&result.problem_texts().join("; "))
                },
            ]);
        }
        table.print()
    }
}

impl Comparison {
    fn problem_texts(&self) -> Vec<&str> {
        self.problems.iter().map(|(Problem::Lasting(text) | Problem::Passing(text))| text.as_str()).collect()
    }

    async fn include(&mut self, admin: &Admin, tp: &TopicPartition, node: NodeId, is_in_sync: bool) {
        let extent = match admin.replica_extent(node, tp, false).await {
            Ok(extent) => extent,
            Err(error) => return self.problems.push(error.into()),
        };
        let (start, end) = (Offset(extent.log_start_offset), Offset(extent.high_watermark));
        self.offsets = match extent.damage {
            Some(damage) => return self.problems.push(Problem::damage(node, &damage)),
            None if !is_in_sync => {
                return self.problems.push(Problem::Passing(format!("broker {node} is not in sync")));
            }
            None if self.replicas.is_empty() => start..end,
            None => start.max(self.offsets.start)..end.min(self.offsets.end),
        };
        self.replicas.push(node);
        self.log_starts.push((node, start));
    }

    /// A damaged replica drops out, and the others are compared to the end. Stops at the first difference.
    async fn compare(&mut self, admin: &Admin, tp: &TopicPartition) {
        let (mut from, to) = (self.offsets.start, self.offsets.end);
        while from < to {
            let steps = join_all(self.replicas.iter().map(|node| admin.verify_replica(*node, tp, from..to))).await;
            let mut groups: BTreeMap<_, Vec<NodeId>> = BTreeMap::new();
            for (node, step) in std::mem::take(&mut self.replicas).into_iter().zip(steps) {
                match step.map(|step| (step.damage, (step.from, step.next_offset, step.bytes, step.checksum))) {
                    Err(error) => self.problems.push(error.into()),
                    Ok((Some(damage), _)) => self.problems.push(Problem::damage(node, &damage)),
                    Ok((None, key)) => {
                        groups.entry(key).or_default().push(node);
                        self.replicas.push(node);
                    }
                }
            }
            let Some(&(start, next, size, _)) = groups.keys().next_back() else { return };
            if start > from.0 {
                // Retention has moved a log start, or a replica has these records only in the bucket.
                from = Offset(start);
                if self.bytes == 0 {
                    self.offsets.start = from.min(to);
                }
            } else if groups.len() > 1 && self.is_compacted(admin, tp).await {
                return self.compare_compacted(admin, tp, from).await;
            } else if groups.len() > 1 {
                let sides: Vec<String> = groups.values().map(list).collect();
                return self.problems.push(Problem::Lasting(format!(
                    "brokers {} differ within offsets {}; replace a copy with `thalweg partition rebuild {}:{} --broker ID`",
                    sides.join(" and "),
                    super::offset_range(start, next),
                    tp.topic,
                    tp.partition
                )));
            } else if next <= from.0 {
                let text = format!("the log was truncated to offset {from} during the check");
                return self.problems.push(Problem::Passing(text));
            } else {
                (from, self.bytes) = (Offset(next), self.bytes + size);
            }
        }
    }
}

impl Problem {
    fn damage(node: NodeId, damage: &str) -> Problem {
        Problem::Lasting(format!("broker {node}: {damage}"))
    }
}

impl From<ClientError> for Problem {
    fn from(error: ClientError) -> Problem {
        if error.is_retriable() { Problem::Passing(error.to_string()) } else { Problem::Lasting(error.to_string()) }
    }
}
