//! `thalweg topic list`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::topic::list::list;

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, print_report};

#[derive(Debug, Args)]
pub(crate) struct List {
    /// Only names that contain this
    filter: Option<String>,
    /// Include internal topics
    #[arg(short, long)]
    internal: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl List {
    pub(crate) async fn run(self) -> Result<(), Failure> {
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
}
