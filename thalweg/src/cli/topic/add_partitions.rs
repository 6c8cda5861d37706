//! `thalweg topic add-partitions`.

use clap::Args;

use crate::admin::failure::Failure;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::note;

#[derive(Debug, Args)]
#[command(after_help = "A key may then map to another partition, which breaks its ordering with earlier records.\n\
                        Partitions cannot be removed.")]
#[group(id = "count", required = true, args = ["by", "to"])]
pub struct AddPartitions {
    topic: String,
    /// Number of partitions to add
    #[arg(short = 'n', long, visible_alias = "num", value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    by: Option<i32>,
    /// The new total number of partitions
    #[arg(long, visible_alias = "partitions", value_name = "N", value_parser = clap::value_parser!(i32).range(1..), conflicts_with = "by")]
    to: Option<i32>,
    #[command(flatten)]
    connection: Connection,
}

impl AddPartitions {
    pub async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let topic = &self.topic;
        let before = admin.topic(topic).await?.partition_count();
        let count = match (self.by, self.to) {
            (Some(by), _) => before.saturating_add(by),
            (None, to) => to.unwrap_or(before),
        };
        if count <= before {
            return Err(Failure::failed(format!(
                "topic {topic} has {before} partition(s) already; the count can only grow"
            )));
        }
        admin.add_partitions(topic, count).await?;
        note(&format!("topic {topic} grew from {before} to {count} partitions; keys may now map to other partitions"));
        Ok(())
    }
}
