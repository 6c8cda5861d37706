//! `thalweg rebalance apply`.

use std::path::PathBuf;

use clap::Args;

use crate::admin::failure::Failure;
use crate::admin::rebalance::plan::PlanFile;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::note;
use crate::cli::shared::watch_plan::watch;
use crate::common::text_file;

#[derive(Debug, Args)]
pub struct Apply {
    /// A file from `thalweg rebalance plan`
    #[arg(value_name = "FILE", default_value = "thalweg-plan.json")]
    file: PathBuf,
    /// Return as soon as the moves have started
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Apply {
    pub async fn run(self) -> Result<(), Failure> {
        let text = text_file::read_at_most(&self.file, PLAN_BYTES_MAX).map_err(|error| {
            Failure::usage(format!(
                "{}: {error}; create a plan with {}",
                self.file.display(),
                self.connection.commands().line("rebalance plan")
            ))
        })?;
        let file: PlanFile = serde_json::from_str(&text)
            .map_err(|error| Failure::usage(format!("{} is not a valid plan: {error}", self.file.display())))?;
        let admin = self.connection.open().await?.admin();
        file.start(&admin).await?;
        let steps = file.steps;
        if steps.is_empty() {
            note("the plan moves nothing");
            return Ok(());
        }
        note(&format!("started {} move(s); they continue if this command is interrupted", steps.len()));
        if self.no_wait { Ok(()) } else { watch(&admin, &steps).await }
    }
}

const PLAN_BYTES_MAX: u64 = 128 << 20;
