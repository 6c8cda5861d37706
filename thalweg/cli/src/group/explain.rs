//! `thalweg group explain`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::group::explain::{DEFAULT_COUNT, Rebalances, rebalances};
use thalweg_client::admin::report::{CauseReport, GroupReport, MemberReport, RebalanceReport};
use thalweg_common::format::list;
use thalweg_common::text::{printable, shell_word};
use thalweg_common::time;

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_line, print_report};

#[derive(Debug, Args)]
#[command(after_help = "The leading coordinator keeps a group's last 20 rebalances in memory. A failover clears\n\
                        them, but not the timeline of its last 100 events.")]
pub(crate) struct Explain {
    group: String,
    /// Number of rebalances to show, newest first
    #[arg(short = 'n', long, default_value_t = DEFAULT_COUNT, value_name = "N")]
    count: usize,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Explain {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let found = rebalances(&admin, &self.group, self.count).await?;
        if self.output.format.is_data() {
            return print_report(self.output.format, &found);
        }
        let Rebalances { is_share, report, timeline } = found;
        if is_share {
            note(&format!(
                "group {} is a share group: its members do not own partitions, so it has no rebalances",
                shell_word(&self.group)
            ));
        } else if report.rebalances.is_empty() {
            let since = time::span(report.journal_age_ms);
            note(&format!(
                "group {} had no rebalance since the coordinator took over, {since} ago",
                shell_word(&self.group)
            ));
        }
        print(&report, self.output.format.is_wide())?;
        if timeline.is_empty() {
            return Ok(());
        }

        let mut table = Table::new(&["AGO", "EVENT"]);
        let shown_count = if self.output.format.is_wide() { timeline.len() } else { EVENTS_SHOWN };
        let hidden_count = timeline.len().saturating_sub(shown_count);
        for one in timeline.into_iter().take(shown_count) {
            table.row(vec![time::span(one.event.age_ms), one.summary]);
        }
        print_line("")?;
        table.print()?;
        if hidden_count > 0 {
            note(&format!("{hidden_count} more event(s); --format wide shows all"));
        }
        Ok(())
    }
}

fn print(report: &GroupReport, is_wide: bool) -> Result<(), Failure> {
    for (i, rebalance) in report.rebalances.iter().enumerate() {
        if i > 0 {
            print_line("")?;
        }
        summary(rebalance).print()?;
        for (j, cause) in rebalance.causes.iter().enumerate() {
            print_line(&format!("{}{}", if j == 0 { "because     " } else { "            " }, caused(cause)))?;
        }
        if rebalance.causes_left_out > 0 {
            print_line(&format!("            and {} more", rebalance.causes_left_out))?;
        }
        if is_wide {
            print_line("")?;
            print_details(rebalance)?;
        }
    }
    Ok(())
}

fn summary(rebalance: &RebalanceReport) -> Table {
    let span = |ms: Option<i64>| ms.map_or("unfinished".to_owned(), time::span);
    let assignor = ["consumer/", "streams/"].into_iter().find_map(|prefix| rebalance.protocol.strip_prefix(prefix));
    let (version, phases, assignor) = match assignor {
        Some(assignor) => ("epoch", ["assigning", "reconciling"], assignor),
        None => ("generation", ["joining", "assigning"], rebalance.protocol.as_str()),
    };
    let generation = match rebalance.generation_id {
        ..0 => "under way".to_owned(),
        generation => format!("{version} {generation}"),
    };
    let mut table = Table::new(&["REBALANCE", &generation]);
    table.row(vec!["began".into(), format!("{} ago", time::span(rebalance.age_ms))]);
    let total = rebalance.barrier_ms.zip(rebalance.assignment_ms).map(|(barrier, assignment)| barrier + assignment);
    let parts =
        format!("{} {}, {} {}", phases[0], span(rebalance.barrier_ms), phases[1], span(rebalance.assignment_ms));
    table.row(vec!["took".into(), format!("{} ({parts})", span(total))]);
    if rebalance.restart_count > 0 {
        table.row(vec!["restarted".into(), format!("{} time(s)", rebalance.restart_count)]);
    }
    table.row(vec!["assignor".into(), list(Some(assignor).filter(|name| !name.is_empty()))]);
    table.row(vec!["members".into(), rebalance.members.len().to_string()]);
    table.row(vec!["moved".into(), format!("{} partition(s)", rebalance.moved_count)]);
    table
}

/// `session expired: worker-3 from 10.0.0.7 (member-id), 12.0 s ago`.
fn caused(cause: &CauseReport) -> String {
    if cause.member == MemberReport::default() {
        let separator = if cause.reason.is_empty() { "" } else { ": " };
        return format!("{}{separator}{}, {} ago", cause.kind, printable(&cause.reason), time::span(cause.age_ms));
    }
    let reason =
        if cause.reason.is_empty() { String::new() } else { format!(", saying \"{}\"", printable(&cause.reason)) };
    format!("{}: {}{reason}, {} ago", cause.kind, named(&cause.member), time::span(cause.age_ms))
}

fn named(member: &MemberReport) -> String {
    let instance = member.instance_id.as_ref().map(|id| format!(" as {id}")).unwrap_or_default();
    let host = member.client_host.trim_start_matches('/');
    printable(&format!("{}{instance} from {host} ({})", member.client_id, member.member_id))
}

fn print_details(rebalance: &RebalanceReport) -> Result<(), Failure> {
    let mut members = Table::new(&["MEMBER", "CLIENT", "HOST", "INSTANCE", "PARTITIONS"]);
    for member in &rebalance.members {
        members.row(vec![
            printable(&member.member_id),
            printable(&member.client_id),
            member.client_host.clone(),
            list(&member.instance_id),
            member.partition_count.to_string(),
        ]);
    }
    members.print()?;
    print_line("")?;
    let mut moved = Table::new(&["TOPIC", "PARTITION", "FROM", "TO"]);
    let owner = |id: &str| if id.is_empty() { "nobody".to_owned() } else { printable(id) };
    for step in &rebalance.moved {
        moved.row(vec![step.topic.clone(), step.partition.to_string(), owner(&step.from), owner(&step.to)]);
    }
    moved.print()
}

/// Without `--format wide`.
const EVENTS_SHOWN: usize = 20;
