//! `thalweg topic trim`.

use std::collections::BTreeMap;

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::position::Position;
use thalweg_admin::selection::Selection;
use thalweg_admin::topic::losses::check_not_replaced;
use thalweg_admin::topic::trim::Trim as Plan;
use thalweg_client::Client;
use thalweg_common::format::grouped;
use thalweg_model::{Offset, TopicPartition};

use crate::shared::confirm::Confirm;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_reports};

#[derive(Debug, Args)]
#[command(after_help = "Permanently deletes every record before a position. Disk space is freed in whole segments.\n\
                        If the position is beyond the end of any selected partition, nothing is deleted.")]
pub(crate) struct Trim {
    /// Topics, or topic:partition,partition
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<Selection>,
    /// The first record to keep: latest (none), an offset, +10 (delete the first ten), a time (2026-01-31T12:00 in UTC,
    /// or @1767225600000) or an age (90s, 7d)
    #[arg(
        short = 'o',
        long,
        visible_alias = "before",
        alias = "offset",
        value_name = "POSITION",
        allow_hyphen_values = true
    )]
    to: Position,
    /// Show the result and delete nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Trim {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let plan = Plan::plan(&client, &self.topics, self.to).await?;
        if self.dry_run || self.confirm.will_ask() {
            plan.check(&client.admin()).await?;
            plan.live_clients(&client).await.iter().for_each(|clients| note(clients));
        }
        if !self.dry_run {
            if self.confirm.will_ask() {
                self.ask(&client, &plan.cuts).await?;
            }
            plan.apply(&client.admin()).await?;
        }
        self.show(&plan)?;
        if self.dry_run {
            note("nothing was deleted: --dry-run");
        }
        Ok(())
    }

    async fn ask(&self, client: &Client, cuts: &BTreeMap<TopicPartition, (Offset, Offset)>) -> Result<(), Failure> {
        let mut counts: BTreeMap<&str, (u64, usize)> = BTreeMap::new();
        for (tp, (start, to)) in cuts.iter().filter(|(_, (start, to))| to > start) {
            let (record_count, partition_count) = counts.entry(tp.topic.as_str()).or_default();
            *record_count = record_count.saturating_add(to.0.abs_diff(start.0));
            *partition_count += 1;
        }
        let (mut topics, mut losses) = (Vec::new(), Vec::new());
        for (name, (record_count, partition_count)) in counts {
            topics.push(client.topic(name, false).await?);
            let count = grouped(record_count);
            losses.push(format!("This deletes up to {count} record(s) in {partition_count} partition(s) of {name}."));
        }
        self.confirm.ask_if_typed(&losses)?;
        check_not_replaced(&client.admin(), &topics).await
    }

    fn show(&self, plan: &Plan) -> Result<(), Failure> {
        if self.output.format.is_data() {
            return print_reports(self.output.format, plan.views());
        }
        let mut table = Table::new(&["TOPIC", "PARTITION", "START", "NEW-START", "DELETED"]);
        for (tp, (start, to)) in &plan.cuts {
            let numbers = [tp.partition.to_string(), start.to_string(), to.to_string(), to.since(*start).to_string()];
            table.row([tp.topic.to_string()].into_iter().chain(numbers).collect());
        }
        table.print()
    }
}
