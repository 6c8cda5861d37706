//! `thalweg rebalance plan`.

use std::fs;
use std::path::PathBuf;
use std::sync::LazyLock;

use clap::builder::PossibleValue;
use clap::{Args, ValueEnum};
use thalweg_admin::failure::Failure;
use thalweg_admin::rebalance::plan::{self, Goal, Moves, PlanFile, risk, seconds};
use thalweg_admin::rebalance::shares::{Share, ShareChange};
use thalweg_admin::rebalance::situation::Situation;
use thalweg_common::file_argument;
use thalweg_common::format::{bytes, list};
use thalweg_common::text::last_argument;
use thalweg_inspect::log_dirs::DirMove;

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_line, print_report, with_notes};
use crate::shared::watch_plan::duration;

#[derive(Debug, Args)]
pub(crate) struct Plan {
    /// The goals to balance for
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = Goal::ALL.map(GoalValue))]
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
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let goals: Vec<Goal> = self.goals.iter().map(|goal| goal.0).collect();
        let with_traffic = goals.contains(&Goal::Traffic);
        let mut situation = with_notes(async |notes| Situation::fetch(&admin, with_traffic, notes).await).await?;
        if let Some(plan) = &situation.report.plan {
            return Err(Failure::failed(format!(
                "plan {} is in progress; wait with `thalweg rebalance status --watch`, or run `thalweg rebalance cancel`",
                plan.id
            )));
        }
        let grow_to = self.grow_to.map_or(0, usize::from);
        // First, because a disk that another of its broker can relieve needs no move between brokers.
        let mut log_dir_limits = Vec::new();
        let log_dir_moves = match goals.contains(&Goal::Bytes) {
            true => situation.even_out_log_dirs(&mut log_dir_limits),
            false => Vec::new(),
        };
        let mut made = plan::plan_moves(&situation, plan::goals(&goals), grow_to);
        made.limits.append(&mut log_dir_limits);
        let mut file = PlanFile::new(&situation, made.steps.clone());
        file.add_log_dir_moves(log_dir_moves);
        let text = serde_json::to_string_pretty(&file)? + "\n";
        let is_piped = file_argument::is_dash(&self.out);
        let saved = if is_piped { Ok(()) } else { fs::write(&self.out, &text) };
        let saved = saved.map_err(|error| {
            let commands = self.connection.commands();
            Failure::failed(format!(
                "cannot write {}: {error}; name a writable file with --out, or pipe {} into {}",
                self.out.display(),
                commands.line("rebalance plan --out -"),
                commands.line("rebalance apply -")
            ))
        });
        made.stuck.iter().chain(&made.limits).for_each(|limit| note(limit));
        if self.output.format.is_data() {
            saved?;
            return print_report(self.output.format, &file);
        }
        if is_piped {
            file_argument::write_to_stdout(text.as_bytes())?;
        }
        let shares = share_table(&made.brokers).render();
        if made.steps.is_empty() && file.log_dir_moves.is_empty() {
            let is_even = made.stuck.is_empty() && made.limits.is_empty();
            note(if is_even { "nothing to move: the cluster meets the goals" } else { "nothing to move" });
            if !is_piped {
                print_line(shares.trim_end())?;
            }
            return saved;
        }
        let between_brokers = (!made.steps.is_empty()).then(|| summary(&situation, &made, &shares));
        let summary =
            Vec::from_iter(between_brokers.into_iter().chain(log_dir_summary(&file.log_dir_moves))).join("\n\n");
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
fn summary(situation: &Situation, Moves { steps, .. }: &Moves, shares: &str) -> String {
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

fn log_dir_summary(moves: &[DirMove]) -> Option<String> {
    let mut table = Table::new(&["PARTITION", "BROKER", "FROM", "TO", "BYTES"]);
    for DirMove { broker, topic, partition, from, to, bytes: size } in moves.iter().take(SHOWN_MAX) {
        table.row(vec![format!("{topic}-{partition}"), broker.to_string(), from.clone(), to.clone(), bytes(*size)]);
    }
    let more = if moves.len() > SHOWN_MAX { "... and more, all of them in the file\n" } else { "" };
    let (count, copied) = (moves.len(), bytes(moves.iter().map(|one| one.bytes).sum()));
    (count > 0).then(|| {
        format!("{}{more}\n{count} replicas move to another disk of their broker, {copied} in all", table.render())
    })
}

fn share_table(brokers: &[ShareChange]) -> Table {
    let cells = |share: &Share| {
        let rate = |rate: Option<u64>| rate.map_or_else(|| "unknown".to_owned(), |rate| bytes(rate) + "/s");
        let (incoming, outgoing) = (rate(share.bytes_in_per_second), rate(share.bytes_out_per_second));
        [share.replicas.to_string(), share.leaders.to_string(), bytes(share.bytes), incoming, outgoing]
    };
    let mut table = Table::new(&["BROKER", "REPLICAS", "LEADERS", "BYTES", "IN", "OUT"]);
    for ShareChange { broker, before, after } in brokers {
        let change = |(from, to): (String, String)| if from == to { from } else { format!("{from} -> {to}") };
        let changes = cells(before).into_iter().zip(cells(after)).map(change);
        table.row(std::iter::once(broker.to_string()).chain(changes).collect());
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
            Goal::Replicas => "Equal replica counts, of each topic and in all",
            Goal::Bytes => "Equal disk usage, also within a broker, and relief of full disks",
            Goal::Traffic => "Equal traffic in and out",
            Goal::Leaders => "Equal leader counts, of each topic and in all",
        }))
    }
}

const SHOWN_MAX: usize = 40;
