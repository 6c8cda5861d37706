//! `thalweg group rebalance`.

use clap::Args;
use serde_json::json;
use thalweg_admin::failure::Failure;
use thalweg_admin::group::pause;
use thalweg_client::admin::GroupKind;
use thalweg_client::admin::group_rebalance::GroupPlan;
use thalweg_common::format::{bytes, list};
use thalweg_common::text::{last_argument, printable, shell_word};

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_line, print_value};

#[derive(Debug, Args)]
#[command(after_help = "Load is the bytes per second that producers write to a member's partitions. Only the\n\
                        partitions that move are interrupted. A classic group needs\n\
                        classic.assignment=coordinator.")]
pub(crate) struct Rebalance {
    /// The group id
    group: String,
    /// Show the moves and change nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Rebalance {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let (admin, group) = (self.connection.open().await?.admin(), &self.group);
        let refuse = |reason: &str| Err(Failure::failed(format!("group {} is {reason}", shell_word(group))));
        let (details, status) = (admin.group_details(group).await?, pause::status(&admin, group).await?);
        let plan = match details.kind {
            _ if details.streams.is_some() => return refuse("a streams group, whose tasks are balanced by count"),
            GroupKind::Classic if !status.as_ref().is_some_and(|status| status.is_assigned_by_coordinator) => {
                let alter = format!("group alter --set classic.assignment=coordinator {}", last_argument(group));
                let remedy = match status {
                    Some(status) if status.obstacle.is_empty() => {
                        format!(
                            "; run {}, or set group.protocol=consumer in them",
                            self.connection.commands().line(&alter)
                        )
                    }
                    Some(status) => format!(", because {}", printable(&status.obstacle)),
                    None => "; set group.protocol=consumer in them".to_owned(),
                };
                return refuse(&format!("a classic group, whose members assign its partitions{remedy}"));
            }
            GroupKind::Share => return refuse("a share group, whose members do not own partitions"),
            GroupKind::Classic | GroupKind::Consumer if self.dry_run => admin.plan_group_rebalance(group).await?,
            GroupKind::Classic | GroupKind::Consumer => admin.rebalance_group(group).await?,
        };
        if self.output.format.is_data() {
            print_value(self.output.format, &json!(plan))?;
        } else {
            print(&plan)?;
        }
        self.print_outcome(&plan);
        Ok(())
    }

    fn print_outcome(&self, plan: &GroupPlan) {
        if plan.moves.is_empty() {
            let is_idle = plan.members.iter().all(|member| member.load_before == 0);
            return note(if is_idle {
                "no moves: no traffic was measured"
            } else {
                "no move would improve the balance"
            });
        }
        if self.dry_run {
            return note("nothing was changed: --dry-run");
        }
        note(&format!("started {} move(s); the members make them with their next heartbeats", plan.moves.len()));
        if plan.assignor != "load" {
            let alter = format!("group alter --set consumer.assignor=load {}", last_argument(&self.group));
            let (assignor, alter) = (&plan.assignor, self.connection.commands().line(&alter));
            note(&format!(
                "the {assignor} assignor may undo them when the group changes; to keep the load even, run {alter}"
            ));
        }
    }
}

fn print(plan: &GroupPlan) -> Result<(), Failure> {
    let rate = |load: u64| format!("{}/s", bytes(load));
    let mut members = Table::new(&["MEMBER", "CLIENT", "PARTITIONS", "LOAD", "NEW-PARTITIONS", "NEW-LOAD"]);
    for member in &plan.members {
        members.row(vec![
            member.member_id.clone(),
            member.client_id.clone(),
            member.partition_count_before.to_string(),
            rate(member.load_before),
            member.partition_count_after.to_string(),
            rate(member.load_after),
        ]);
    }
    members.print()?;
    if plan.moves.is_empty() {
        return Ok(());
    }
    print_line("")?;
    let mut moves = Table::new(&["TOPIC", "PARTITION", "LOAD", "FROM", "TO"]);
    for step in &plan.moves {
        let from = list(Some(&step.from).filter(|id| !id.is_empty()));
        moves.row(vec![step.topic.clone(), step.partition.to_string(), rate(step.load), from, step.to.clone()]);
    }
    moves.print()
}
