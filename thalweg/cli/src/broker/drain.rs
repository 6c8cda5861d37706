//! `thalweg broker drain`.

use std::time::{Duration, Instant};

use clap::Args;
use thalweg_admin::broker::drain;
use thalweg_admin::broker::removal::continue_drain;
use thalweg_admin::failure::Failure;
use thalweg_admin::rebalance::log_dirs;
use thalweg_client::admin::Admin;

use crate::shared::connection::Connection;
use crate::shared::outage::read_with_retries;
use crate::shared::output::{note, with_notes};
use crate::shared::watch_log_dirs;
use crate::shared::watch_plan::{LineOptions, follow, line};

#[derive(Debug, Args)]
pub(crate) struct Drain {
    #[arg(value_name = "BROKER")]
    id: i32,
    /// Empty only this log directory, into the broker's other ones
    #[arg(long, value_name = "PATH")]
    log_dir: Option<String>,
    /// Return as soon as the moves have started
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Drain {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        if let Some(path) = &self.log_dir {
            return self.drain_log_dir(&admin, path).await;
        }
        let moves = with_notes(async |notes| drain::start(&admin, self.id, notes).await).await?;
        if !moves.steps.is_empty() {
            if self.no_wait {
                return Ok(());
            }
            // The loop below makes up for moves that were not made, as long as the broker is draining.
            follow(&admin, &moves.steps).await?;
        }

        let (mut progressed_at, mut printed_at) = (Instant::now(), Instant::now());
        while !self.is_empty(&admin).await? && !self.no_wait {
            let started = Instant::now();
            match continue_drain(&admin, &[self.id]).await {
                Ok(progress) => {
                    progressed_at = Instant::now();
                    if let Some(progress) = progress.filter(|_| printed_at.elapsed() >= PROGRESS_INTERVAL) {
                        note(&line(&progress, LineOptions::default()));
                        printed_at = Instant::now();
                    }
                }
                Err(_) if progressed_at.elapsed() < STALL_PATIENCE => {}
                Err(failure) => return Err(drain::not_empty(self.id, failure.message())),
            }
            // Each step reads the placement of the whole cluster.
            tokio::time::sleep((started.elapsed() * 4).clamp(PAUSE, PROGRESS_INTERVAL)).await;
        }
        Ok(())
    }

    async fn drain_log_dir(&self, admin: &Admin, path: &str) -> Result<(), Failure> {
        log_dirs::set_draining(admin, self.id, path, true).await?;
        note(&format!(
            "{path} is draining and gets no new replicas; its moves continue if this command is interrupted"
        ));
        if !self.no_wait {
            note(&log_dirs::drained(self.id, path, &watch_log_dirs::follow(admin, self.id).await?)?);
        }
        Ok(())
    }

    async fn is_empty(&self, admin: &Admin) -> Result<bool, Failure> {
        let read = || drain::read_placement(admin, self.id);
        let report = if self.no_wait { read().await? } else { read_with_retries(read).await? };
        with_notes(async |notes| drain::is_empty_in(&report, self.id, notes)).await
    }
}

const STALL_PATIENCE: Duration = Duration::from_secs(30);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(500);
