//! `thalweg topic compact`.

mod run;

use clap::Args;
use serde_json::json;
use thalweg_admin::failure::Failure;
use thalweg_admin::selection::{Selection, existing};
use thalweg_common::format::bytes;

use self::run::{Run, Target};
use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, print_value};
use crate::shared::suggest;

#[derive(Debug, Args)]
#[command(after_help = "Closes the active segment of every replica, compacts the log whatever its dirty ratio, and\n\
                        waits for the result. min.compaction.lag.ms and delete.retention.ms still apply. An open\n\
                        transaction, or a replica that is down or behind, gets --timeout to pass. Passes that have\n\
                        begun continue if this command is interrupted.")]
pub(crate) struct Compact {
    /// Topics, or topic:partition,partition
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<Selection>,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Compact {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let selected = existing(&client.admin(), &self.topics).await?;
        let mut targets = Run::plan(&client, &selected).await?.finish().await;
        targets.sort_by_key(|target| (target.tp.clone(), target.node));
        if targets.iter().any(|target| target.status.is_ok()) {
            self.show(&targets)?;
        }
        let problems = Vec::from_iter(targets.iter().filter_map(Target::named_problem));
        let Some(first) = problems.first() else { return Ok(()) };
        Err(Failure::failed(format!(
            "{} of {} replicas are not fully compacted: {first}",
            problems.len(),
            targets.len()
        )))
    }

    fn show(&self, targets: &[Target]) -> Result<(), Failure> {
        let mut table = Table::new(&["TOPIC", "PARTITION", "BROKER", "COMPACTED-TO", "BEFORE", "AFTER", "RESULT"]);
        let mut entries = Vec::new();
        for target in targets {
            let status = target.status.as_ref().ok();
            let (cleaned_offset, bytes_after) = status.map(|status| (status.cleaned_offset, status.size_bytes)).unzip();
            let tombstones = status.and_then(|status| status.tombstones.as_deref());
            entries.push(json!({
                "topic": target.tp.topic.as_str(),
                "partition": target.tp.partition.0,
                "broker": target.node.0,
                "cleaned_offset": cleaned_offset,
                "bytes_before": target.bytes_before,
                "bytes_after": bytes_after,
                "problem": target.problem(),
                "tombstones": tombstones,
            }));
            let result: Vec<&str> = [target.problem().unwrap_or("ok")].into_iter().chain(tombstones).collect();
            table.row(vec![
                target.tp.topic.to_string(),
                target.tp.partition.to_string(),
                target.node.to_string(),
                cleaned_offset.map_or("-".to_owned(), |offset| offset.to_string()),
                target.bytes_before.map_or("-".to_owned(), bytes),
                bytes_after.map_or("-".to_owned(), bytes),
                suggest::complete(&result.join("; ")),
            ]);
        }
        if self.output.format.is_data() { print_value(self.output.format, &entries.into()) } else { table.print() }
    }
}
