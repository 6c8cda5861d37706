//! `thalweg partition move`.

use std::collections::BTreeMap;

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::selection::{Selection, existing};
use thalweg_client::admin::Admin;
use thalweg_model::{NodeId, TopicPartition};

use super::POLL_INTERVAL;
use crate::shared::connection::Connection;
use crate::shared::output::note;

#[derive(Debug, Args)]
pub struct Move {
    /// `topic` or `topic:0,3`
    #[arg(required = true, value_name = "TOPIC[:PARTITIONS]")]
    selections: Vec<Selection>,
    /// The new replicas; the first is the preferred leader
    #[arg(long, value_delimiter = ',', value_name = "BROKERS", required_unless_present = "cancel")]
    to: Vec<i32>,
    /// Cancel the moves in progress and restore the original replicas
    #[arg(long, conflicts_with = "to")]
    cancel: bool,
    /// Return as soon as the moves have started
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Move {
    pub async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let target = (!self.cancel).then(|| self.to.iter().copied().map(NodeId).collect::<Vec<_>>());
        let mut wanted = BTreeMap::new();
        let moving = admin.reassignments().await?;
        for tp in existing(&admin, &self.selections).await? {
            if target.is_some() || moving.contains_key(&tp) {
                wanted.insert(tp, target.clone());
            }
        }
        if wanted.is_empty() {
            return Err(Failure::failed("none of these partitions is being moved"));
        }
        let mut refused = None;
        let mut begun = Vec::new();
        for (tp, result) in admin.reassign(&wanted).await? {
            match result {
                Ok(()) => begun.push(tp),
                // The last one is told as what the verb ends with.
                Err(error) => refused.replace(error).iter().for_each(|earlier| note(&earlier.to_string())),
            }
        }
        if !self.no_wait {
            until_settled(&admin, &begun).await?;
        }
        match refused {
            Some(error) => Err(error.into()),
            None => Ok(()),
        }
    }
}

/// Returns once none of these is being moved. Stopped, it changes nothing: moves go on by themselves.
async fn until_settled(admin: &Admin, begun: &[TopicPartition]) -> Result<(), Failure> {
    let mut left: Vec<&TopicPartition> = begun.iter().collect();
    while !left.is_empty() {
        let moving = admin.reassignments().await?;
        let (still, done): (Vec<_>, Vec<_>) = left.into_iter().partition(|tp| moving.contains_key(*tp));
        for tp in done {
            note(&format!("{tp} has finished moving"));
        }
        left = still;
        if !left.is_empty() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}
