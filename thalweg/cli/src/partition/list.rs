//! `thalweg partition list`.

use clap::Args;
use serde_json::json;
use thalweg_admin::failure::Failure;
use thalweg_admin::selection::{Selection, existing};
use thalweg_admin::traffic::Traffic;
use thalweg_client::PartitionInfo;
use thalweg_client::admin::Reassignment;
use thalweg_common::format::list;
use thalweg_model::NodeId;

use super::partitions;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_value};

#[derive(Debug, Args)]
pub(crate) struct List {
    /// `topic` or `topic:0,3`; by default every partition
    #[arg(value_name = "TOPIC[:PARTITIONS]")]
    selections: Vec<Selection>,
    /// Only partitions that are being moved
    #[arg(long)]
    moving: bool,
    /// Only partitions that are under-replicated or have no leader
    #[arg(long)]
    unhealthy: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl List {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let selected = if self.selections.is_empty() { None } else { Some(existing(&admin, &self.selections).await?) };

        // This may wait for a failover, so the leaders are read after it.
        let is_wide = self.output.format.is_wide();
        let ask = || async {
            let (brokers, mut notes) = (admin.cluster().await?.brokers, Vec::new());
            Ok((Traffic::ask(&admin, brokers.into_keys(), &mut notes).await?, notes))
        };
        let (traffic, notes) = if is_wide { admin.retrying(ask).await? } else { Default::default() };
        notes.iter().for_each(|line| note(line));

        let moves = admin.reassignments().await?;
        let cluster = admin.cluster().await?;
        let mut rows = Vec::new();
        for (tp, partition) in partitions(&cluster)? {
            let found = moves.get(&tp);
            let is_well = partition.leader.is_some() && partition.isr.len() >= replica_count(partition, found);
            let is_shown = selected.as_ref().is_none_or(|selected| selected.contains(&tp))
                && (found.is_some() || !self.moving)
                && (!is_well || !self.unhealthy);
            if is_shown {
                rows.push((tp, partition, found));
            }
        }
        if self.output.format.is_data() {
            let value = rows.iter().map(|(tp, partition, found)| {
                let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
                json!({
                    "topic": tp.topic.as_str(),
                    "partition": tp.partition.0,
                    "leader": partition.leader.map(|node| node.0),
                    "replicas": ids(&partition.replicas),
                    "isr": ids(&partition.isr),
                    "adding": found.map_or(Vec::new(), |found| ids(&found.adding)),
                    "removing": found.map_or(Vec::new(), |found| ids(&found.removing)),
                })
            });
            return print_value(self.output.format, &value.collect());
        }
        let mut headings = vec!["TOPIC", "PARTITION", "LEADER", "REPLICAS", "ISR", "ADDING", "REMOVING"];
        if is_wide {
            headings.extend(["IN", "OUT"]);
        }
        let mut table = Table::new(&headings);
        for (tp, partition, found) in rows {
            let mut row = vec![
                tp.topic.to_string(),
                tp.partition.to_string(),
                partition.leader.map_or("none".to_owned(), |node| node.to_string()),
                list(&partition.replicas),
                list(&partition.isr),
                found.map_or("-".to_owned(), |found| list(&found.adding)),
                found.map_or("-".to_owned(), |found| list(&found.removing)),
            ];
            if is_wide {
                row.extend(traffic.of(tp.topic.as_str(), tp.partition.0).cells());
            }
            table.row(row);
        }
        table.print()
    }
}

/// How many replicas it should have without those that are still coming.
fn replica_count(partition: &PartitionInfo, found: Option<&Reassignment>) -> usize {
    partition.replicas.len() - found.map_or(0, |found| found.adding.len().min(partition.replicas.len()))
}
