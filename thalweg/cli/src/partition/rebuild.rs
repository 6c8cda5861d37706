//! `thalweg partition rebuild`: replaces one replica by a copy of the leader's log.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::selection::{Selection, existing};
use thalweg_model::NodeId;

use crate::shared::confirm::Confirm;
use crate::shared::connection::Connection;
use crate::shared::output::{note, print_line};

#[derive(Debug, Args)]
pub(crate) struct Rebuild {
    /// `topic` or `topic:0,3`
    #[arg(required = true, value_name = "TOPIC[:PARTITIONS]")]
    selections: Vec<Selection>,
    /// The broker whose replica is replaced
    #[arg(long, value_name = "ID")]
    broker: i32,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
}

impl Rebuild {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let (admin, node) = (self.connection.open().await?.admin(), NodeId(self.broker));
        let selected = existing(&admin, &self.selections).await?;
        let replicas = Vec::from_iter(selected.iter().map(|tp| (node, tp)));
        let extents = Failure::all(admin.extents_of_replicas(&replicas, false).await)?;
        for (tp, extent) in selected.iter().zip(extents) {
            let offsets = super::offset_range(extent.log_start_offset, extent.log_end_offset);
            print_line(&format!(
                "{tp} on broker {node} (offsets {offsets}) is replaced by a copy of the leader's log."
            ))?;
        }
        print_line("Records that only this broker has leave the topic. Its files are kept as stray data.")?;
        self.confirm.ask()?;
        let results = admin.rebuild_replicas(&replicas).await;
        for (tp, _) in selected.iter().zip(&results).filter(|(_, result)| result.is_ok()) {
            note(&format!("broker {node} is copying {tp}"));
        }
        Failure::all(results).map(drop)
    }
}
