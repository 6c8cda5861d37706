//! `thalweg rebalance plan`.

use std::fs;
use std::path::PathBuf;
use std::sync::LazyLock;

use clap::builder::PossibleValue;
use clap::{Args, ValueEnum};
use thalweg_admin::failure::Failure;
use thalweg_admin::rebalance::plan::{self, DEFAULT_GOALS, Goal, PlanFile, ShareChange, risk, seconds, shares};
use thalweg_admin::rebalance::situation::Situation;
use thalweg_client::admin::placement::PlanStep;
use thalweg_common::file_argument;
use thalweg_common::format::{bytes, list};
use thalweg_common::text::last_argument;

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_line, print_report, with_notes};
use crate::shared::watch_plan::duration;

#[derive(Debug, Args)]
pub struct Plan {
    /// The goals to balance for
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = DEFAULT_GOALS.map(GoalValue))]
    goals: Vec<GoalValue>,
    /// Raise the replica count of topics to this number, limited by the number of brokers
    #[arg(long, value_name = "REPLICAS", value_parser = clap::value_parser!(u16).range(1..=100))]
    grow_to: Option<u16>,
    /// Where to write the plan; with -, the plan goes to standard output and its summary to standard error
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
        let goals: Vec<Goal> = self.goals.iter().map(|goal| goal.0).collect();
        let with_traffic = goals.contains(&Goal::Traffic);
        let situation = with_notes(async |notes| Situation::fetch(&admin, with_traffic, notes).await).await?;
        if let Some(plan) = &situation.report.plan {
            return Err(Failure::failed(format!(
                "plan {} is in progress; wait with `thalweg rebalance status --watch`, or run `thalweg rebalance cancel`",
                plan.id
            )));
        }
        let grow_to = self.grow_to.map_or(0, usize::from);
        let made = plan::plan_moves(&situation, plan::goals(&goals), grow_to);
        let file = PlanFile::new(&situation, made.steps.clone());
        let text = serde_json::to_string_pretty(&file)? + "\n";
        let is_piped = file_argument::is_dash(&self.out);
        let saved = if is_piped { Ok(()) } else { fs::write(&self.out, &text) };
        let saved = saved.map_err(|error| {
            Failure::failed(format!("{}: {error}; write the plan to standard output with --out -", self.out.display()))
        });
        if self.output.format.is_data() {
            saved?;
            return print_report(self.output.format, &file);
        }
        if is_piped {
            file_argument::write_to_stdout(text.as_bytes())?;
        }
        for stuck in &made.stuck {
            note(stuck);
        }
        if made.steps.is_empty() {
            note("nothing to move: the cluster meets the goals");
            return saved;
        }
        let summary = summary(&situation, &made.steps);
        if is_piped {
            note(&summary);
            return Ok(());
        }
        print_line(&summary)?;
        saved?;
        print_line("")?;
        print_line(&format!(
            "wrote {}; apply it with {}",
            self.out.display(),
            self.connection.commands().line(&format!("rebalance apply {}", last_argument(&self.out.to_string_lossy())))
        ))
    }
}

/// The moves, their cost, and each broker's share before and after.
fn summary(situation: &Situation, steps: &[PlanStep]) -> String {
    let mut table = Table::new(&["PARTITION", "FROM", "TO", "BYTES", "WHY"]);
    for step in steps.iter().take(SHOWN_MAX) {
        table.row(vec![
            format!("{}-{}", step.topic, step.partition),
            list(&step.from),
            list(&step.to),
            bytes(step.bytes),
            step.reason.clone(),
        ]);
    }
    let mut moves = table.render();
    if steps.len() > SHOWN_MAX {
        moves = format!("{moves}... and {} more, all of them in the file\n", steps.len() - SHOWN_MAX);
    }
    let shares = share_table(situation, steps).render();
    let copied: u64 = steps.iter().map(|step| step.bytes).sum();
    let count = steps.iter().map(|step| step.newcomers().count()).sum::<usize>();
    format!(
        "{moves}\n{shares}\n{} partitions change, {count} replicas are copied, {} in all, {} at {}/s for each broker\n{}",
        steps.len(),
        bytes(copied),
        duration(seconds(steps, situation.report.move_rate)),
        bytes(situation.report.move_rate),
        risk(situation, steps)
    )
}

fn share_table(situation: &Situation, steps: &[PlanStep]) -> Table {
    let mut table = Table::new(&["BROKER", "REPLICAS", "LEADERS", "BYTES"]);
    for ShareChange { broker, before, after } in shares(situation, steps) {
        let change = |from: u64, to: u64, text: &dyn Fn(u64) -> String| match from == to {
            true => text(from),
            false => format!("{} -> {}", text(from), text(to)),
        };
        let number = |count: u64| count.to_string();
        table.row(vec![
            broker.to_string(),
            change(before.replicas, after.replicas, &number),
            change(before.leaders, after.leaders, &number),
            change(before.bytes, after.bytes, &bytes),
        ]);
    }
    table
}

/// A goal as the value of a flag.
#[derive(Clone, Copy, Debug)]
struct GoalValue(Goal);

impl ValueEnum for GoalValue {
    fn value_variants<'a>() -> &'a [GoalValue] {
        static ALL: LazyLock<Vec<GoalValue>> = LazyLock::new(|| Goal::ALL.map(GoalValue).to_vec());
        &ALL
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        Some(PossibleValue::new(self.0.name()).help(match self.0 {
            Goal::Racks => "Replicas of one partition in different racks",
            Goal::Replicas => "Equal replica counts",
            Goal::Bytes => "Equal disk usage",
            Goal::Traffic => "Equal traffic",
            Goal::Leaders => "Equal leader counts",
        }))
    }
}

const SHOWN_MAX: usize = 40;
