//! `thalweg rebalance plan`.

use std::fs;
use std::path::PathBuf;

use clap::Args;

use crate::admin::failure::Failure;
use crate::admin::rebalance::plan::{self, DEFAULT_GOALS, PlanFile};
use crate::admin::rebalance::situation::Situation;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::{Output, note, print_line, print_value};
use crate::common::text::last_argument;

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

impl Plan {
    pub async fn run(self) -> Result<(), Failure> {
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
