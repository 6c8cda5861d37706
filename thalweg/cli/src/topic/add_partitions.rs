//! `thalweg topic add-partitions`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::topic::{change, losses};

use crate::shared::confirm::Confirm;
use crate::shared::connection::Connection;
use crate::shared::output::note;

#[derive(Debug, Args)]
#[command(after_help = "A key may then map to another partition, which breaks its ordering with earlier records.\n\
                        In a compacted topic, its old value can then no longer be replaced or deleted.\n\
                        Partitions cannot be removed.")]
#[group(id = "count", required = true, args = ["by", "to"])]
pub(crate) struct AddPartitions {
    topic: String,
    /// Number of partitions to add
    #[arg(short = 'n', long, visible_alias = "num", value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    by: Option<i32>,
    /// The new total number of partitions
    #[arg(long, visible_alias = "partitions", value_name = "N", value_parser = clap::value_parser!(i32).range(1..), conflicts_with = "by")]
    to: Option<i32>,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
}

impl AddPartitions {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let count = |before: i32| self.to.unwrap_or(before.saturating_add(self.by.unwrap_or(0)));
        let mut shown_count = None;
        if self.confirm.will_ask() {
            let shown = client.admin().topic(&self.topic).await?;
            let to = *shown_count.insert(count(shown.partition_count()));
            self.confirm.ask_if_typed(&change::preview_added_partitions(&client, &self.topic, |_| to).await?)?;
            losses::check_not_replaced(&client.admin(), &[shown]).await?;
        }
        let count = |before| shown_count.unwrap_or_else(|| count(before));
        change::add_partitions(&client.admin(), &self.topic, count).await?.iter().for_each(|line| note(line));
        Ok(())
    }
}
