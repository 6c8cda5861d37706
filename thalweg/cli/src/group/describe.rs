//! `thalweg group describe`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::gaps::{Gaps, NOT_COUNTED};
use thalweg_admin::group::describe::GroupStatus;
use thalweg_admin::group::diagnosis::UNSUPPORTED;
use thalweg_admin::group::lag::Lag;
use thalweg_admin::group::pause::{holders_text, selection_text};
use thalweg_admin::group::queues::{CountsView, Queues, behind_transactions};
use thalweg_client::admin::{GroupKind, GroupMember};
use thalweg_common::format::{bytes, grouped, list};
use thalweg_common::text::printable;
use thalweg_common::time;
use thalweg_model::TopicPartition;
use thalweg_model::collect::CollectTree;

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_line, print_reports};

#[derive(Debug, Args)]
#[command(after_help = "LAG counts unread records. TIME-LAG is the age of the first unread record.\n\
                        LOAD is the bytes per second that producers write to a member's partitions.")]
pub(crate) struct Describe {
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Describe {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let mut gaps = Gaps::patient();
        let fetched = GroupStatus::fetch_each(&client, &self.groups, &self.connection.commands(), &mut gaps).await?;
        if !self.output.format.is_data() {
            for (i, described) in fetched.iter().flatten().enumerate() {
                if i > 0 {
                    print_line("")?;
                }
                print(described, self.output.format.is_wide())?;
            }
        } else if fetched.iter().any(Result::is_ok) {
            print_reports(self.output.format, fetched.iter().flatten().map(GroupStatus::view))?;
        }
        gaps.undated_note().iter().for_each(|line| note(&format!("warning: {line}")));
        Failure::all(fetched)?;
        gaps.check(NOT_COUNTED)
    }
}

fn total_lag_text(status: &GroupStatus) -> String {
    let scope = if status.is_incomplete() { " in the available partitions" } else { "" };
    let total = format!("{} record(s){scope}", grouped(status.total_lag().unsigned_abs()));
    if status.lacks_offsets() {
        format!("up to {total}, counted from the log's start where there is no offset")
    } else if status.lags.values().all(|lag| lag.records.is_none() && !lag.is_unavailable) {
        "- (no offsets)".to_owned()
    } else {
        total
    }
}

fn without_position_text(status: &GroupStatus) -> Option<String> {
    let all = status.lags.keys().filter(|tp| status.kind != GroupKind::Share && !status.has_position(tp));
    let named = Vec::from_iter(all.clone().take(NAMED_MAX).map(|tp| format!("{}-{}", tp.topic, tp.partition)));
    let more = match all.count() - named.len() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    (!named.is_empty())
        .then(|| format!("{}{more}; the next member starts there by its auto.offset.reset", named.join(", ")))
}

fn drain_text(status: &GroupStatus) -> String {
    match (status.drain_ms(), status.read_rate()) {
        _ if status.lags.values().all(|lag| lag.records.is_none()) || status.is_incomplete() => "-".to_owned(),
        (Some(0), _) => "now".to_owned(),
        (_, Some(rate)) if status.is_keeping_up() => {
            format!("keeping up, consuming {rate:.0}/s, producing {:.0}/s", status.write_rate())
        }
        (Some(ms), Some(rate)) => {
            format!("in about {}, consuming {rate:.0}/s, producing {:.0}/s", time::span(ms), status.write_rate())
        }
        (_, Some(rate)) if status.is_stalled() && rate > status.write_rate() => {
            format!("not while the diagnosis holds, consuming {rate:.0}/s, producing {:.0}/s", status.write_rate())
        }
        (_, Some(rate)) => format!("never, consuming {rate:.0}/s, producing {:.0}/s", status.write_rate()),
        (_, None) if status.is_keeping_up() => "keeping up".to_owned(),
        (_, None) => "- (no recent commits)".to_owned(),
    }
}

fn print(status: &GroupStatus, is_wide: bool) -> Result<(), Failure> {
    let group = &status.group;
    let mut summary = Table::new(&["GROUP", &group.group_id]);
    summary.row(vec!["type".into(), status.type_name.into()]);
    summary.row(vec!["state".into(), group.state.clone()]);
    if let Some(diagnosis) = &status.diagnosis {
        summary.row(vec!["diagnosis".into(), diagnosis.summary.clone()]);
        if let Some(remedy) = &diagnosis.remedy {
            summary.row(vec!["remedy".into(), remedy.clone()]);
        }
    } else if status.kind != GroupKind::Share {
        summary.row(vec!["diagnosis".into(), format!("- ({UNSUPPORTED})")]);
    }
    if let Some(pause) = &status.pause_status {
        if !pause.holders.is_empty() {
            summary.row(vec!["not released by".into(), holders_text(&pause.holders)]);
        }
        if !pause.without_offset.is_empty() {
            summary.row(vec!["paused without offset".into(), selection_text(&pause.without_offset)]);
        }
    }
    if let Some(text) = without_position_text(status) {
        summary.row(vec!["no position".into(), text]);
    }
    if let Some(problem) = status.streams.as_ref().and_then(|streams| streams.problem.clone()) {
        summary.row(vec!["problem".into(), problem]);
    }
    summary.row(vec!["assignor".into(), list(Some(&group.protocol).filter(|name| !name.is_empty()))]);
    if let (assigned_by, Some(reason)) = status.assigned_by() {
        summary.row(vec!["assigned by".into(), format!("the {assigned_by}, because {reason}")]);
    }
    summary.row(vec!["coordinator".into(), format!("broker {}", group.coordinator)]);
    summary.row(vec!["members".into(), group.members.len().to_string()]);
    summary.row(vec!["total lag".into(), total_lag_text(status)]);
    if status.kind != GroupKind::Share && status.deleted_count() > 0 {
        summary.row(vec![
            "deleted unread".into(),
            format!("{} record(s)", grouped(status.deleted_count().unsigned_abs())),
        ]);
    }
    summary.row(vec!["time lag".into(), status.time_lag_ms().map_or("-".to_owned(), time::span)]);
    if status.kind != GroupKind::Share {
        summary.row(vec!["drained".into(), drain_text(status)]);
    } else if !status.queues.is_empty() {
        add_totals(&mut summary, &status.queues);
    }
    summary.print()?;
    if !status.queues.is_empty() {
        print_line("")?;
        print_queues(&status.queues, &status.lags)?;
    } else if !status.lags.is_empty() {
        print_line("")?;
        print_partitions(status, is_wide)?;
    }
    if !group.members.is_empty() {
        print_line("")?;
        if status.streams.is_some() { print_threads(status, is_wide) } else { print_members(status, is_wide) }?;
    }
    Ok(())
}

fn print_partitions(status: &GroupStatus, is_wide: bool) -> Result<(), Failure> {
    let mut headings = vec!["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "TIME-LAG", "CLIENT", "HOST"];
    let clients: BTreeSet<_> = status.group.members.iter().map(|one| (&one.client_id, &one.client_host)).collect_tree();
    let shows_member = is_wide || clients.len() < status.group.members.len();
    headings.extend(shows_member.then_some("MEMBER"));
    headings.extend(is_wide.then_some("METADATA"));
    let mut table = Table::new(&headings);
    for (tp, lag) in &status.lags {
        let text = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
        let reader = status.readers.get(tp).and_then(|i| status.group.members.get(*i));
        let committed = status.committed.get(tp);
        let mut row = vec![
            tp.topic.to_string(),
            tp.partition.to_string(),
            text(committed.map(|committed| committed.offset.to_string())),
            text(lag.end.map(|end| end.to_string())),
            text(lag.records.map(|records| records.to_string())),
            text(lag.ms.map(time::span)),
            text(
                reader
                    .map(|member| member.client_id.clone())
                    .or_else(|| status.is_paused(tp).then(|| "(paused)".into())),
            ),
            text(reader.map(|member| member.client_host.clone())),
        ];
        if shows_member {
            row.push(text(reader.map(|member| member.member_id.clone())));
        }
        if is_wide {
            row.push(text(committed.map(|c| c.metadata.clone()).filter(|metadata| !metadata.is_empty())));
        }
        table.row(row);
    }
    table.print()
}

fn print_members(status: &GroupStatus, is_wide: bool) -> Result<(), Failure> {
    let mut headings = vec!["MEMBER", "CLIENT", "HOST", "PARTITIONS"];
    if status.kind == GroupKind::Consumer {
        headings.extend(["TARGET", "EPOCH", "PROTOCOL"]);
    }
    let has_load = status.kind != GroupKind::Share;
    headings.extend(has_load.then_some("LOAD"));
    if is_wide {
        headings.extend(["INSTANCE", "ASSIGNMENT", "SUBSCRIPTION"]);
    }
    let mut table = Table::new(&headings);
    for member in &status.group.members {
        let count: usize = member.assignment.iter().flatten().map(|(_, partitions)| partitions.len()).sum();
        let mut row =
            vec![member.member_id.clone(), member.client_id.clone(), member.client_host.clone(), count.to_string()];
        let details = status.details.get(&member.member_id);
        if let Some(details) = details {
            let target_count: usize = details.target_assignment.values().map(Vec::len).sum();
            row.extend([
                target_count.to_string(),
                details.member_epoch.to_string(),
                status.protocol(member).to_owned(),
            ]);
        }
        row.extend(has_load.then(|| load_text(status, member)));
        if is_wide {
            let assigned = member.assignment.iter().flatten();
            let assigned = assigned.map(|(topic, partitions)| format!("{topic}:{}", list(partitions)));
            row.push(list(&member.group_instance_id));
            row.push(assigned.collect::<Vec<_>>().join(" "));
            let pattern = details.and_then(|details| details.pattern.as_ref());
            row.push(list(member.subscription.iter().flatten().chain(pattern)));
        }
        table.row(row);
    }
    table.print()
}

/// The members of a streams group.
fn print_threads(status: &GroupStatus, is_wide: bool) -> Result<(), Failure> {
    let mut headings = vec!["MEMBER", "CLIENT", "HOST", "EPOCH", "ACTIVE", "STANDBY", "LOAD"];
    if is_wide {
        headings.extend(["INSTANCE", "PROCESS", "ENDPOINT"]);
    }
    let mut table = Table::new(&headings);
    for member in &status.group.members {
        let Some(thread) = status.stream_thread(member) else { continue };
        let mut row = vec![member.member_id.clone(), member.client_id.clone(), member.client_host.clone()];
        row.push(list(status.details.get(&member.member_id).map(|details| details.member_epoch)));
        row.extend([list(&thread.active_tasks), list(&thread.standby_tasks), load_text(status, member)]);
        if is_wide {
            row.extend([list(&member.group_instance_id), thread.process_id.clone(), list(&thread.endpoint)]);
        }
        table.row(row);
    }
    table.print()
}

fn load_text(status: &GroupStatus, member: &GroupMember) -> String {
    list(status.load(member).map(|load| format!("{}/s", bytes(load))))
}

fn add_totals(summary: &mut Table, queues: &Queues) {
    let total = CountsView::total(queues);
    for count in &COUNTS {
        summary.row(vec![count.label.to_owned(), grouped((count.of)(&total).unwrap_or(0))]);
    }
}

fn print_queues(queues: &Queues, lags: &BTreeMap<TopicPartition, Lag>) -> Result<(), Failure> {
    let mut headings = vec!["TOPIC", "PARTITION", "START", "END", "TIME-LAG"];
    headings.extend(COUNTS.iter().map(|count| count.heading));
    let mut table = Table::new(&headings);
    for (tp, queue) in queues {
        let lag = lags.get(tp).copied().unwrap_or_default();
        let mut row = vec![tp.topic.to_string(), tp.partition.to_string(), list(queue.start_offset), list(lag.end)];
        row.push(list(lag.ms.map(time::span)));
        row.extend(COUNTS.iter().map(|count| list((count.of)(&CountsView::of(queue)))));
        table.row(row);
    }
    table.print()?;
    behind_transactions(queues.values()).iter().for_each(|text| note(text));
    for (tp, queue) in queues {
        if let Some(offset) = queue.blocking_offset {
            note(&format!(
                "warning: {tp} runs at the pace of its busiest keys; offset {offset} blocks the most records"
            ));
        }
        if let Some(error) = queue.error.as_deref().map(printable) {
            note(&format!("warning: {tp}{}: {error}", if queue.is_stopped { " has stopped" } else { "" }));
        }
    }
    Ok(())
}

/// A record count of a share group: a row of the summary, and a column of the partitions.
struct Count {
    label: &'static str,
    heading: &'static str,
    of: fn(&CountsView) -> Option<u64>,
}

const COUNTS: [Count; 9] = [
    Count { label: "waiting", heading: "WAITING", of: |counts| counts.waiting },
    Count { label: "in flight", heading: "IN-FLIGHT", of: |counts| Some(counts.in_flight) },
    Count { label: "dead letters pending", heading: "DEAD-PENDING", of: |counts| Some(counts.dead_letters_pending) },
    Count { label: "dead-lettered", heading: "DEAD-LETTERED", of: |counts| Some(counts.dead_lettered) },
    Count { label: "discarded", heading: "DISCARDED", of: |counts| Some(counts.discarded) },
    Count { label: "deleted unprocessed", heading: "DELETED", of: |counts| Some(counts.deleted) },
    Count { label: "delayed for a retry", heading: "DELAYED", of: |counts| Some(counts.delayed) },
    Count { label: "blocked by key", heading: "BLOCKED", of: |counts| Some(counts.blocked) },
    Count { label: "failed", heading: "FAILED", of: |counts| Some(counts.failed) },
];

/// The table of partitions shows the others.
const NAMED_MAX: usize = 10;
