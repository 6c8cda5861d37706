//! `thalweg rebalance`: what should lie elsewhere, shown first, then carried out by the coordinators.

use std::fs;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::json;
use thalweg_client::admin::placement::Order;

use crate::admin::failure::Failure;
use crate::admin::rebalance::plan::{self, DEFAULT_GOALS, PlanFile};
use crate::admin::rebalance::situation::Situation;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::{Output, Table, bytes, list, note, print_line, print_value};
use crate::cli::shared::watch_plan::{Show, progress_of, watch};
use crate::common::text::last_argument;
use crate::common::text_file;

#[derive(Debug, Subcommand)]
pub enum RebalanceCommand {
    /// Compute a plan and write it to a file; the cluster is not changed
    Plan(Plan),
    /// Apply a plan from a file
    Apply(Apply),
    /// Show the progress of the running plan
    Status(Status),
    /// Cancel the running plan and its moves
    Cancel(Cancel),
}

#[derive(Debug, Args)]
pub struct Plan {
    /// The goals to balance for
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = DEFAULT_GOALS)]
    goals: Vec<plan::Goal>,
    /// Raise the replica count of topics to this number, limited by the number of brokers
    #[arg(long, value_name = "REPLICAS", value_parser = clap::value_parser!(u16).range(1..=100))]
    grow_to: Option<u16>,
    /// Where to write the plan
    #[arg(long, value_name = "FILE", default_value = "thalweg-plan.json")]
    out: PathBuf,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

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

#[derive(Debug, Args)]
pub struct Cancel {
    #[command(flatten)]
    connection: Connection,
}

pub async fn run(command: RebalanceCommand) -> Result<(), Failure> {
    match command {
        RebalanceCommand::Plan(verb) => verb.run().await,
        RebalanceCommand::Apply(verb) => verb.run().await,
        RebalanceCommand::Status(verb) => verb.run().await,
        RebalanceCommand::Cancel(verb) => verb.run().await,
    }
}

impl Plan {
    async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let situation = Situation::look(&admin, self.goals.contains(&plan::Goal::Traffic)).await?;
        if let Some(plan) = &situation.report.plan {
            return Err(Failure::failed(format!(
                "plan {} is in progress; wait with `thalweg rebalance status --watch`, or run `thalweg rebalance cancel`",
                plan.id
            )));
        }
        let grow_to = self.grow_to.map_or(0, usize::from);
        let made = plan::made(&situation, plan::goals(&self.goals), grow_to);
        let file = PlanFile::new(&situation, made.steps.clone());
        let text = serde_json::to_string_pretty(&file)?;
        fs::write(&self.out, text + "\n")
            .map_err(|error| Failure::failed(format!("{}: {error}", self.out.display())))?;
        if self.output.format.is_data() {
            return print_value(self.output.format, &serde_json::to_value(&file)?);
        }
        for stuck in &made.stuck {
            note(stuck);
        }
        if made.steps.is_empty() {
            note("nothing to move: the cluster meets the goals");
            return Ok(());
        }
        plan::show(&situation, &made.steps)?;
        print_line("")?;
        print_line(&format!(
            "wrote {}; apply it with {}",
            self.out.display(),
            self.connection.commands().line(&format!("rebalance apply {}", last_argument(&self.out.to_string_lossy())))
        ))
    }
}

impl Apply {
    async fn run(self) -> Result<(), Failure> {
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

impl Status {
    async fn run(self) -> Result<(), Failure> {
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

impl Cancel {
    async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        admin.order(&Order::End { id: 0, cancel: true }).await?;
        let left = admin.reassignments().await?.len();
        note("cancelled the plan; completed moves are kept");
        if left > 0 {
            note(&format!("{left} move(s) continue: too few of their old replicas are in sync to revert them"));
        }
        Ok(())
    }
}

const PLAN_BYTES_MAX: u64 = 128 << 20;
