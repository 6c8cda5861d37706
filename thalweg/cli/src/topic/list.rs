//! `thalweg topic list`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::topic::deleted::Deleted;
use thalweg_admin::topic::list::list;
use thalweg_common::format::bytes;
use thalweg_common::time;
use thalweg_model::Timestamp;

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_report, with_notes};

#[derive(Debug, Args)]
pub(crate) struct List {
    /// Only names that contain this
    filter: Option<String>,
    /// Include internal topics
    #[arg(short, long)]
    internal: bool,
    /// List the deleted topics that `topic undelete` can restore
    #[arg(long, conflicts_with = "internal")]
    deleted: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl List {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        if self.deleted {
            return self.list_deleted().await;
        }
        let mut topics = list(&self.connection.open().await?.admin(), self.internal).await?;
        if let Some(filter) = &self.filter {
            topics.retain(|topic| topic.topic.contains(filter.as_str()));
        }
        if self.output.format.is_data() {
            return print_report(self.output.format, &topics);
        }
        let headings = ["TOPIC", "PARTITIONS", "REPLICAS", "INTERNAL", "LEADERLESS", "UNDER-REPLICATED", "ID"];
        let column_count = if self.output.format.is_wide() { headings.len() } else { 3 };
        let mut table = Table::new(&headings[..column_count]);
        for topic in topics {
            let row = [
                topic.topic,
                topic.partitions.to_string(),
                topic.replicas.to_string(),
                topic.internal.to_string(),
                topic.leaderless_partitions.to_string(),
                topic.under_replicated_partitions.to_string(),
                topic.id,
            ];
            table.row(row.into_iter().take(column_count).collect());
        }
        table.print()
    }

    async fn list_deleted(&self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let mut topics = with_notes(async |notes| Deleted::fetch(&client, notes).await).await?.views();
        topics.retain(|topic| self.filter.as_ref().is_none_or(|filter| topic.topic.contains(filter.as_str())));
        if self.output.format.is_data() {
            return print_report(self.output.format, &topics);
        }

        if topics.iter().any(|topic| topic.kept_partitions < topic.partitions as usize) {
            note(
                "1/3 means that one of three partitions has a log; the others were dropped for space, or their brokers are down",
            );
        }
        let headings = ["TOPIC", "PARTITIONS", "SIZE", "DELETED", "BY", "UNTIL", "ID", "FROM", "IN-BUCKET"];
        let column_count = if self.output.format.is_wide() { headings.len() } else { 7 };
        let mut table = Table::new(&headings[..column_count]);
        for topic in topics {
            let partitions = match topic.kept_partitions {
                kept if kept < topic.partitions as usize => format!("{kept}/{}", topic.partitions),
                _ => topic.partitions.to_string(),
            };
            let row = [
                topic.topic,
                partitions,
                bytes(topic.size_bytes),
                time::format(Timestamp(topic.deleted_at_ms)),
                topic.deleted_by,
                time::format(Timestamp(topic.expires_at_ms)),
                topic.id,
                topic.deleted_from,
                bytes(topic.bucket_bytes),
            ];
            let cells = row.into_iter().map(|cell| if cell.is_empty() { "-".to_owned() } else { cell });
            table.row(cells.take(column_count).collect());
        }
        table.print()
    }
}
