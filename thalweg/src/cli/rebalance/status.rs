//! `thalweg rebalance status`.

use clap::Args;
use serde_json::json;

use crate::admin::failure::Failure;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::{Output, Table, note, print_line, print_value};
use crate::cli::shared::watch_plan::{Show, progress_of, watch};
use crate::common::format::{bytes, list};

#[derive(Debug, Args)]
pub struct Status {
    /// Show progress until the plan ends
    #[arg(long)]
    watch: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Status {
    pub async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let report = admin.placement().await?;
        let Some(plan) = &report.plan else {
            if self.output.format.is_data() {
                return print_value(self.output.format, &json!({"plan": null}));
            }
            note("no plan is in progress");
            return Ok(());
        };
        if self.watch {
            return watch(&admin, &plan.steps).await;
        }
        let come = progress_of(&admin, &report, &plan.steps).await;
        if self.output.format.is_data() {
            let value = json!({
                "plan": plan.id, "age_ms": plan.age_ms, "moves": plan.steps.len(), "done": come.done, "moving": come.moving,
                "waiting": come.waiting, "left_out": come.left_out, "bytes": come.bytes, "copied_bytes": come.copied,
                "steps": plan.steps,
            });
            return print_value(self.output.format, &value);
        }
        print_line(&format!("plan {}: {}", plan.id, come.line(Show::default())))?;
        for broker in come.waits_for {
            note(&format!("broker {broker} is down; its moves resume when it returns"));
        }
        if self.output.format.is_wide() {
            let mut table = Table::new(&["PARTITION", "FROM", "TO", "BYTES", "PROGRESS", "WHY"]);
            for step in &plan.steps {
                table.row(vec![
                    format!("{}-{}", step.topic, step.partition),
                    list(&step.from),
                    list(&step.to),
                    bytes(step.bytes),
                    step.progress.map_or("-".to_owned(), |progress| format!("{progress:?}").to_lowercase()),
                    step.reason.clone(),
                ]);
            }
            table.print()?;
        }
        Ok(())
    }
}
