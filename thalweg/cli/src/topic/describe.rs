//! `thalweg topic describe`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::gaps::{Gaps, NOT_READ};
use thalweg_admin::topic::describe::TopicDetails;
use thalweg_common::format::list;
use thalweg_model::Offset;

use super::tiers::print_tiers;
use crate::shared::configs::print_configs;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, print_line, print_reports, with_notes};

#[derive(Debug, Args)]
pub(crate) struct Describe {
    #[arg(required = true, value_name = "TOPIC")]
    pub(super) topics: Vec<String>,
    /// Show every setting, not only those that differ from the default (as --format wide does)
    #[arg(short = 'a', long)]
    all_configs: bool,
    #[command(flatten)]
    pub(super) connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Describe {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let mut gaps = Gaps::patient();
        let all = with_notes(async |notes| TopicDetails::fetch(&client, &self.topics, &mut gaps, notes).await).await?;
        if self.output.format.is_data() {
            print_reports(self.output.format, all.iter().map(TopicDetails::view))?;
        } else {
            for (i, described) in all.iter().enumerate() {
                if i > 0 {
                    print_line("")?;
                }
                print(described, self.output.format.is_wide(), self.all_configs)?;
            }
        }
        gaps.check(NOT_READ)
    }
}

fn print(details: &TopicDetails, is_wide: bool, all_configs: bool) -> Result<(), Failure> {
    let replicas = details.topic.partitions.first().map_or(0, |partition| partition.replicas.len());
    let mut summary = Table::new(&["TOPIC", &details.topic.name]);
    summary.row(vec!["id".into(), details.topic.id.to_string()]);
    summary.row(vec!["partitions".into(), details.topic.partition_count().to_string()]);
    summary.row(vec!["replicas".into(), replicas.to_string()]);
    if let Some(min_isr) = details.config("min.insync.replicas") {
        let is_capped = min_isr.parse().is_ok_and(|count: usize| count > replicas);
        let text = if is_capped { format!("{min_isr}, which counts as {replicas}") } else { min_isr.to_owned() };
        summary.row(vec!["min in-sync".into(), text]);
    }
    if let Some((level, meaning)) = details.durability() {
        summary.row(vec!["durability".into(), format!("{level}: {meaning}")]);
    }
    if let Some(link) = &details.link {
        summary.row(vec![
            "link".into(),
            format!("{}: {}; it refuses writes until it is promoted", link.link, link.state.name()),
        ]);
    }
    summary.print()?;
    print_line("")?;
    print_partitions(details, is_wide)?;
    print_tiers(&details.tiers)?;
    print_line("")?;
    print_configs(&details.configs, is_wide || all_configs)
}

fn print_partitions(details: &TopicDetails, is_wide: bool) -> Result<(), Failure> {
    let mut headings = vec!["PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR", "START", "END", "RECORDS"];
    if is_wide {
        headings.push("OFFLINE");
    }
    let mut table = Table::new(&headings);
    for partition in &details.topic.partitions {
        let ends = details.ends.get(&partition.index);
        let end_text = |offset: Option<Offset>| offset.map_or("-".to_owned(), |offset| offset.to_string());
        let count = ends.map_or("-".to_owned(), |range| range.end.since(range.start).to_string());
        let mut row = vec![
            partition.index.to_string(),
            partition.leader.map_or("none".to_owned(), |node| node.to_string()),
            partition.leader_epoch.to_string(),
            list(&partition.replicas),
            list(&partition.isr),
            end_text(ends.map(|range| range.start)),
            end_text(ends.map(|range| range.end)),
            count,
        ];
        if is_wide {
            row.push(list(&partition.offline));
        }
        table.row(row);
    }
    table.print()
}
