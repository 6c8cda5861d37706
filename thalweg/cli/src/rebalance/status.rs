//! `thalweg rebalance status`.

use std::collections::BTreeMap;

use clap::Args;
use serde::Serialize;
use thalweg_admin::failure::Failure;
use thalweg_admin::rebalance::log_dirs;
use thalweg_admin::rebalance::progress::{StatusView, progress_of, status_view};
use thalweg_common::format::{bytes, list};
use thalweg_inspect::log_dirs::DirReport;

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_line, print_report, with_notes};
use crate::shared::watch_log_dirs;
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

#[derive(Serialize)]
struct View<'a> {
    #[serde(flatten)]
    plan: StatusView<'a>,
    /// Of the brokers that are moving replicas between them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    log_dirs: BTreeMap<i32, Vec<DirReport>>,
}

impl Status {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let report = admin.placement().await?;
        let log_dirs = with_notes(async |notes| log_dirs::moving(&admin, &report, notes).await).await;
        let is_idle = report.plan.is_none() && log_dirs.is_empty();
        if self.watch && !is_idle {
            if let Some(plan) = &report.plan {
                watch(&admin, &plan.steps).await?;
            }
            for id in log_dirs.keys() {
                let dirs = watch_log_dirs::follow(&admin, *id).await?;
                for one in dirs.iter().flat_map(|dir| &dir.stuck) {
                    note(&format!("{}-{} on broker {id} did not move: {}", one.topic, one.partition, one.cause));
                }
            }
            return Ok(());
        }
        if self.output.format.is_data() {
            return print_report(self.output.format, &View { plan: status_view(&admin, &report).await, log_dirs });
        }
        log_dirs.iter().try_for_each(|(id, dirs)| print_line(&log_dirs::progress(*id, dirs)))?;
        let Some(plan) = &report.plan else {
            if is_idle {
                note("no plan is in progress");
            }
            return Ok(());
        };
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
