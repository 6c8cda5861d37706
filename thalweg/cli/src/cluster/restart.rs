//! `thalweg cluster restart --rolling`: every node of a development cluster, one at a time, while clients go on.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use thalweg_admin::broker::safe_to_restart::{SmallQuorum, judge};
use thalweg_admin::failure::Failure;
use thalweg_client::admin::Admin;
use thalweg_model::NodeId;

use crate::shared::accepted_outage::AcceptedOutage;
use crate::shared::connection::Connection;
use crate::shared::dev_control;
use crate::shared::output::note;

#[derive(Debug, Args)]
#[command(after_help = "Only for a cluster of `thalweg dev`. Restart other nodes with their service manager; see\n\
                        `thalweg broker safe-to-restart --help`.")]
pub(crate) struct Restart {
    /// Restart each node only when that causes no outage
    #[arg(long, required = true)]
    rolling: bool,
    /// The cluster's data directory
    #[arg(long, env = "THALWEG_DATA_DIR", default_value = "./thalweg-data")]
    data_dir: PathBuf,
    /// How long to wait until a broker is safe to restart, in seconds or as 5m
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = thalweg_common::values::seconds)]
    patience: u64,
    #[command(flatten)]
    accepted: AcceptedOutage,
    #[command(flatten)]
    connection: Connection,
}

impl Restart {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let nodes = dev_control::nodes(&self.data_dir);
        if nodes.is_empty() {
            let place = self.data_dir.display();
            return Err(Failure::not_found(format!(
                "{place} is not the data directory of a development cluster; set --data-dir"
            )));
        }
        for node in nodes {
            self.until_spared(&admin, NodeId(i32::from(node))).await?;
            let directory = self.data_dir.clone();
            // It waits for another process: not on a thread of the runtime.
            let restarted = tokio::task::spawn_blocking(move || dev_control::restart(&directory, node)).await;
            let took = restarted
                .map_err(|error| Failure::failed(error.to_string()))?
                .map_err(|error| Failure::failed(format!("{error:#}")))?;
            note(&format!("node {node} was restarted, down for {:.1} s", took.as_secs_f64()));
        }
        Ok(())
    }

    /// The one that was restarted before must have caught up.
    async fn until_spared(&self, admin: &Admin, node: NodeId) -> Result<(), Failure> {
        let deadline = Instant::now() + Duration::from_secs(self.patience);
        loop {
            let why = match judge(admin, node, SmallQuorum::Allow, &self.accepted.topics).await {
                Ok(verdict) if verdict.reasons.is_empty() => return Ok(()),
                Ok(verdict) if verdict.is_never() => return Err(verdict.refusal(node)),
                Ok(verdict) => verdict.reasons.join("; "),
                // The broker that was asked may be the one that has just stopped.
                Err(failure) => failure.message().to_owned(),
            };
            if Instant::now() >= deadline {
                return Err(Failure::failed(format!(
                    "broker {node} did not become safe to restart within {} s: {why}",
                    self.patience
                )));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

const PAUSE: Duration = Duration::from_millis(200);
