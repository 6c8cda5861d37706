//! `thalweg topic compact`.

mod run;

use std::collections::BTreeSet;

use clap::Args;
use serde_json::json;
use thalweg_admin::failure::Failure;
use thalweg_admin::selection::{Selection, existing};
use thalweg_admin::topic::erase::{Erasure, has_backup};
use thalweg_client::Client;
use thalweg_common::format::bytes;
use thalweg_model::TopicPartition;

use self::run::{Run, Target};
use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_value};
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
    /// Also erase the old values from replaced files, the journal and the bucket, and verify that
    #[arg(long)]
    purge: bool,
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
        let Some(first) = problems.first() else { return self.erase(&client, &selected).await };
        Err(Failure::failed(format!(
            "{} of {} replicas are not fully compacted: {first}",
            problems.len(),
            targets.len()
        )))
    }

    /// Without `--purge`, only says where old values remain.
    async fn erase(&self, client: &Client, selected: &BTreeSet<TopicPartition>) -> Result<(), Failure> {
        let names = Vec::from_iter(BTreeSet::from_iter(selected.iter().map(|tp| tp.topic.to_string())));
        if !self.purge {
            let bucket = if has_backup(client, &names).await { ", and in the bucket's backup" } else { "" };
            note(&format!(
                "old values remain for a while in replaced files and the journal{bucket}; to erase them now, repeat this with --purge"
            ));
            return Ok(());
        }
        let mut erasure = Erasure::begin(client, &names).await;
        erasure.purge_compacted(client, &names, rand::random()).await?;
        erasure.check()?;
        note("no broker or bucket has the values that compaction has removed");
        Ok(())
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
