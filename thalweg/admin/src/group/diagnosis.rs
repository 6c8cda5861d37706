//! Puts the coordinator's diagnosis of a group into words, with a remedy.

mod remedy;

use std::time::Duration;

use serde::Serialize;
use thalweg_client::admin::Admin;
use thalweg_client::{ClientError, ErrorCode};
use thalweg_common::format::grouped;
use thalweg_common::text::printable;
use thalweg_common::time;
use thalweg_inspect::diagnosis::{Diagnoses, Diagnosis, EventMember, TimelineEvent};
use thalweg_inspect::pause::Pause;
use thalweg_inspect::typed;
use thalweg_model::group::Condition;

use self::remedy::Remedies;
use super::pause::pause_text;
use crate::commands::Commands;
use crate::failure::Failure;

#[derive(Clone, Debug, Serialize)]
pub struct DiagnosisView {
    /// The name of a [`Condition`].
    pub condition: String,
    pub is_problem: bool,
    pub summary: String,
    pub remedy: Option<String>,
    /// As the coordinator knows it; `None` if a leader has not reported.
    pub lag: Option<i64>,
    /// Records that were deleted before the group committed them.
    pub deleted_unread: i64,
    pub pause: Option<Pause>,
}

#[derive(Serialize)]
pub struct EventView {
    #[serde(flatten)]
    pub event: TimelineEvent,
    pub summary: String,
}

/// Of one group with its timeline, or of all groups. `None` if the broker or the coordinator has no diagnoses.
pub async fn fetch(admin: &Admin, group: Option<&str>) -> Result<Option<Diagnoses>, Failure> {
    read(tokio::time::timeout(TIMEOUT, thalweg_calls::diagnose_groups(admin, group)).await.ok())
}

/// As [`fetch`] for each group. The groups share their requests.
pub(super) async fn fetch_each(admin: &Admin, ids: &[String]) -> Vec<Result<Option<Diagnoses>, Failure>> {
    let mut results = admin.inspect_groups::<typed::Diagnoses>(ids, TIMEOUT).await.into_iter();
    ids.iter().map(|_| read(results.next())).collect()
}

/// `result` is `None` if it did not come in time.
fn read(result: Option<Result<Diagnoses, ClientError>>) -> Result<Option<Diagnoses>, Failure> {
    match result {
        Some(Err(ClientError::UnsupportedApi { .. } | ClientError::Broker { code: ErrorCode::InvalidRequest, .. })) => {
            Ok(None)
        }
        Some(result) => Ok(Some(result?)),
        None => Err(Failure::failed(format!("the groups were not diagnosed within {} s", TIMEOUT.as_secs()))),
    }
}

impl DiagnosisView {
    pub fn of(found: &Diagnosis, commands: &Commands) -> DiagnosisView {
        let name = || printable(&found.condition.replace('_', " "));
        let (summary, remedy) = match Condition::from_name(&found.condition) {
            Some(_) if found.is_hidden => (format!("{}, in a topic that you may not describe", name()), None),
            Some(condition) => (summary(condition, found), Remedies { found, commands }.of(condition)),
            None => (name(), None),
        };
        let summary = match &found.pause {
            Some(pause) if summary == Condition::Paused.name() => pause_text(pause),
            Some(pause) => format!("{summary}; {}", pause_text(pause)),
            None => summary,
        };
        let (condition, is_problem, pause) = (found.condition.clone(), found.is_problem, found.pause.clone());
        DiagnosisView {
            condition,
            is_problem,
            summary,
            remedy,
            lag: found.lag,
            deleted_unread: found.deleted_count,
            pause,
        }
    }

    /// Whether it leaves open that the group keeps up.
    pub fn allows_keeping_up(&self) -> bool {
        matches!(Condition::from_name(&self.condition), Some(Condition::KeepingUp | Condition::Unknown))
    }

    /// Whether the group, or one of its partitions, does not reach the end of the log while this holds.
    pub(super) fn prevents_draining(&self) -> bool {
        matches!(
            Condition::from_name(&self.condition),
            Some(
                Condition::WaitingForMember
                    | Condition::RebalancingRepeatedly
                    | Condition::NoMembers
                    | Condition::Dormant
                    | Condition::Paused
                    | Condition::Stuck
                    | Condition::NotCommitting
                    | Condition::HotPartition
                    | Condition::FallingBehind
                    | Condition::WaitingForTransaction
            )
        )
    }
}

fn summary(condition: Condition, found: &Diagnosis) -> String {
    let Diagnosis { offset, other_count, .. } = found;
    let (count, duration) = (grouped(found.count.unsigned_abs()), time::span(found.duration_ms));
    let (topic, partition) = (printable(&found.topic), format!("{}-{}", printable(&found.topic), found.partition));
    let member = found.member.as_ref().map(named).unwrap_or_default();
    let reader = if member.is_empty() { String::new() } else { format!(", read by {member}") };
    let others = |noun| if *other_count > 0 { format!(", and {other_count} more {noun}(s)") } else { String::new() };
    let more = others("partition");
    let overtaken = found.overtaken_in_ms.map(|ms| match ms {
        ..1_000 => "; retention can overtake it at any time".to_owned(),
        _ => format!("; retention overtakes it in about {}", time::span(ms)),
    });
    let overtaken = overtaken.unwrap_or_default();
    let silent = found.silent_ms.map(|ms| format!("; no heartbeat for {}", time::span(ms))).unwrap_or_default();

    match condition {
        Condition::Dormant if found.deleted_count > 0 => {
            let lost = grouped(found.deleted_count.unsigned_abs());
            format!("dormant: idle for {duration}; {lost} record(s) were deleted before the group read them")
        }
        Condition::Dormant => format!("dormant: idle for {duration}"),
        Condition::WaitingForMember => {
            format!("waiting for {member} to rebalance, for {duration}{}{silent}", others("member"))
        }
        Condition::RebalancingRepeatedly => {
            let cause = printable(&found.cause);
            let place = match offset {
                // Release 0.5.0 names no partition.
                _ if topic.is_empty() => String::new(),
                ..0 => format!(" without an offset in {partition}"),
                _ => format!(" at offset {offset} of {partition}"),
            };
            format!(
                "rebalancing repeatedly{place}: members have left and joined {count} times in {duration}; last: {member}, {cause}"
            )
        }
        Condition::BeyondEnd => format!("beyond the end: offset {offset} is {count} past the end of {partition}{more}"),
        Condition::LostRecords if found.duration_ms == 0 => {
            format!("lost records: {count} of {topic} were deleted before the group committed them")
        }
        Condition::LostRecords => format!("lost records: skipped {count} deleted record(s) of {topic}, {duration} ago"),
        Condition::NoMembers if found.is_problem => {
            format!("no members for {duration}, and {count} record(s) wait in {partition}, from offset {offset}{more}")
        }
        Condition::NoMembers => "no members".to_owned(),
        Condition::Stuck => {
            format!(
                "stuck for at least {duration} at offset {offset} of {partition}{reader}, with {count} record(s) waiting{more}{silent}"
            )
        }
        Condition::NotCommitting => {
            let state = if *offset < 0 { "has no offset".to_owned() } else { format!("is still at offset {offset}") };
            format!("not committing: {member} {state} in {partition} after records waited {duration}{more}{silent}")
        }
        Condition::Rewound => {
            let by = if member.is_empty() { String::new() } else { format!(" by {member}") };
            format!("rewound {duration} ago{by}: {count} record(s) of {partition} are left to read again")
        }
        Condition::HotPartition => {
            format!("behind on hot partition {partition}{reader}, by {count} record(s){overtaken}")
        }
        Condition::FallingBehind => format!("falling behind: {count} record(s) in {partition}{more}{overtaken}"),
        Condition::Unknown => format!("unknown: no leader has reported on {partition}"),
        Condition::Paused if found.is_problem => {
            format!("{count} paused record(s) in {partition}{more} are close to the topic's retention limit{overtaken}")
        }
        Condition::Paused => Condition::Paused.name().to_owned(),
        Condition::Rebalancing => "rebalancing".to_owned(),
        Condition::WaitingForTransaction => {
            format!("waiting for a transaction at offset {offset} of {partition}, for {duration}{more}")
        }
        Condition::CatchingUp => format!("catching up: {count} record(s) behind in {partition}{more}"),
        Condition::NoOffset => format!("no offset yet in {partition}{more}; lag counts from the log's start"),
        Condition::NeverCommits => "never commits, so it has no positions and no lag".to_owned(),
        Condition::KeepingUp => "keeping up".to_owned(),
    }
}

impl EventView {
    pub fn of(event: TimelineEvent) -> EventView {
        let mut parts = Vec::from_iter(event.member.as_ref().map(named));
        if let Some(change) = &event.offsets {
            parts.push(format!("{}-{} from offset {} to {}", change.topic, change.partition, change.from, change.to));
            parts.extend(
                (change.deleted_count > 0).then(|| format!("{} lost", grouped(change.deleted_count.unsigned_abs()))),
            );
        }
        if matches!(event.kind.as_str(), "paused" | "resumed") {
            return EventView { summary: printable(&format!("{} by {}", event.kind, event.reason)), event };
        }
        parts.extend((!event.reason.is_empty()).then(|| format!("saying \"{}\"", event.reason)));
        let separator = if parts.is_empty() { "" } else { ": " };
        EventView { summary: printable(&format!("{}{separator}{}", event.kind, parts.join(", "))), event }
    }
}

pub(super) fn named(member: &EventMember) -> String {
    let instance = member.instance_id.as_ref().map(|id| format!(" as {id}")).unwrap_or_default();
    // A backtick would let a client's name pass for a command.
    let name = format!("{}{instance} from {}", member.client_id, member.client_host.trim_start_matches('/'));
    printable(&name.replace('`', "'"))
}

/// Why a diagnosis is missing.
pub const UNSUPPORTED: &str = "the brokers and the coordinators must be Thalweg, newer than 0.4.0";
const TIMEOUT: Duration = Duration::from_secs(10);
