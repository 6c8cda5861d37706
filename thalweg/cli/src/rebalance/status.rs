//! `thalweg rebalance status`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::rebalance::progress::{progress_of, status_view};
use thalweg_common::format::{bytes, list};

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_line, print_report};
use crate::shared::watch_plan::{self, LineOptions, watch};

#[derive(Debug, Args)]
pub(crate) struct Status {
    /// Show progress until the plan ends
    #[arg(long)]
    watch: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Status {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let report = admin.placement().await?;
        if self.output.format.is_data() && !(self.watch && report.plan.is_some()) {
            return print_report(self.output.format, &status_view(&admin, &report).await);
        }
        let Some(plan) = &report.plan else {
            note("no plan is in progress");
            return Ok(());
        };
        if self.watch {
            return watch(&admin, &plan.steps).await;
        }
        let progress = progress_of(&admin, &report, &plan.steps).await;
        print_line(&format!("plan {}: {}", plan.id, watch_plan::line(&progress, LineOptions::default())))?;
        if self.output.format.is_wide() {
            let mut table = Table::new(&["PARTITION", "FROM", "TO", "BYTES", "PROGRESS", "WHY"]);
            for step in &plan.steps {
                table.row(vec![
                    format!("{}-{}", step.topic, step.partition),
                    list(&step.from),
                    list(&step.to),
                    bytes(step.bytes),
                    serde_json::json!(step.progress).as_str().unwrap_or("-").to_owned(),
                    step.reason.clone(),
                ]);
            }
            table.print()?;
        }
        Ok(())
    }
}
