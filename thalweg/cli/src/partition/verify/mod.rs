//! `thalweg partition verify`: reads every replica and compares their checksums, log starts and producer states.

mod attempts;
mod batches;
mod compacted;
mod state;

use std::ops::Range;

use clap::Args;
use serde_json::json;
use thalweg_admin::broker::obstacles::first_names;
use thalweg_admin::failure::Failure;
use thalweg_admin::selection::{Selection, existing};
use thalweg_client::ClientError;
use thalweg_common::format::{bytes, list};
use thalweg_inspect::replicas::ReplicaExtent;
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
            "{} of {} partitions failed the check: {}; see their problems above, and `thalweg cluster health` for repairs",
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

    fn include(&mut self, node: NodeId, extent: Result<ReplicaExtent, ClientError>, is_in_sync: bool) {
        let extent = match extent {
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
