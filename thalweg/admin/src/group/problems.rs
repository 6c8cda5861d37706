//! Finds share groups that cannot finish their records.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use thalweg_client::ErrorCode;
use thalweg_client::admin::{Admin, GroupKind, GroupListing, QueueReport};
use thalweg_common::format::grouped;
use thalweg_common::text::{last_argument, printable, shell_word};
use thalweg_common::time;
use thalweg_inspect::pause::Pause;
use thalweg_inspect::typed;
use thalweg_model::group::Condition;
use tokio::time::timeout;

use super::diagnosis;
use crate::commands::Commands;
use crate::gaps::{Gaps, NOT_READ};

#[derive(Debug, Serialize)]
pub struct QueueProblem {
    /// Empty if the groups cannot be listed.
    pub group: String,
    /// A partition delivers no new records until an operator acts. Any other problem is a warning.
    pub is_stopped: bool,
    pub problem: String,
    pub remedy: String,
}

/// Examines the share groups that the user may describe, or only the one named. Dormant ones have no problems.
pub async fn queue_problems(admin: &Admin, only: Option<&str>, commands: &Commands) -> Vec<QueueProblem> {
    let unknown = |group: &str, problem: String| QueueProblem {
        group: group.to_owned(),
        is_stopped: false,
        problem: printable(&problem),
        remedy: format!("run {}", commands.line("cluster health")),
    };
    let mut gaps = Gaps::default();
    let mut groups = match timeout(CALL_TIMEOUT, gaps.groups(admin)).await.map_or_else(|_| Err(silence()), or_empty) {
        Ok(groups) => groups,
        Err(cause) => return vec![unknown("", format!("share groups cannot be listed: {cause}"))],
    };
    groups.retain(|group| group.kind == GroupKind::Share.name() && only.is_none_or(|id| id == group.group_id));
    let mut problems = Vec::from_iter(gaps.notes(NOT_READ).into_iter().map(|gap| unknown("", gap)));
    let mut diagnoses = Vec::new();
    if groups.iter().any(|group| group.state == "Empty") {
        match diagnosis::fetch(admin, only).await {
            Ok(found) => diagnoses = found.unwrap_or_default().groups,
            Err(failure) => {
                let cause = failure.message();
                problems.push(unknown("", format!("it is unknown which share groups are paused or dormant: {cause}")));
            }
        }
    }
    let diagnoses = BTreeMap::from_iter(diagnoses.iter().map(|one| (&one.group, one)));
    groups.retain(|group| diagnoses.get(&group.group_id).is_none_or(|one| one.condition != Condition::Dormant.name()));

    let ids = Vec::from_iter(groups.iter().map(|group| group.group_id.clone()));
    let mut results = admin.inspect_groups::<typed::Queues>(&ids, CALL_TIMEOUT).await.into_iter();
    for (group, id) in groups.iter().zip(&ids) {
        let pause = diagnoses.get(id).and_then(|one| one.pause.as_ref());
        match results.next().map_or_else(|| Err(silence()), or_empty) {
            Ok(reports) => problems.extend(of_group(group, &reports, pause, commands)),
            // Further groups would only repeat the cause.
            Err(cause) => {
                problems.push(unknown(id, format!("share groups from {} on cannot be read: {cause}", shell_word(id))));
                break;
            }
        }
    }
    problems
}

/// Apache Kafka, and a group that was deleted meanwhile or is hidden, give an empty list.
fn or_empty<T>(result: thalweg_client::Result<Vec<T>>) -> Result<Vec<T>, String> {
    match result {
        Err(thalweg_client::ClientError::UnsupportedApi { .. }) => Ok(Vec::new()),
        Err(error)
            if matches!(error.code(), Some(ErrorCode::GroupIdNotFound | ErrorCode::GroupAuthorizationFailed)) =>
        {
            Ok(Vec::new())
        }
        result => result.map_err(|error| error.to_string()),
    }
}

fn silence() -> String {
    format!("no response within {} s", CALL_TIMEOUT.as_secs())
}

fn of_group(
    group: &GroupListing,
    reports: &[QueueReport],
    pause: Option<&Pause>,
    commands: &Commands,
) -> Vec<QueueProblem> {
    let (id, mut problems) = (&group.group_id, Vec::new());
    let mut add = |is_stopped, problem: String, remedy| {
        let problem = format!("share group {} {problem}", shell_word(id));
        problems.push(QueueProblem { group: id.clone(), is_stopped, problem, remedy });
    };
    let command = |words: &str| commands.line(&format!("group {words} {}", last_argument(id)));
    let select = |is_affected: fn(&QueueReport) -> bool| Vec::from_iter(reports.iter().filter(|one| is_affected(one)));

    // Without a waiting count, the error is that the leader did not respond.
    let failing = select(|one| one.dead_letter_pending_count > 0 && one.waiting_count.is_some() && one.error.is_some());
    let stopped = select(|one| one.is_stopped);
    if let Some(cause) = stopped.iter().chain(&failing).find_map(|one| one.error.as_deref()) {
        let count = grouped(failing.iter().map(|one| one.dead_letter_pending_count).sum());
        let effect = match stopped.is_empty() {
            true => format!("will stop in {}", places(&failing)),
            false => format!("has stopped in {}", places(&stopped)),
        };
        let discard = command("alter --unset errors.deadletterqueue.topic.name");
        add(
            !stopped.is_empty(),
            format!("{effect} with {count} dead letter(s) pending: {}", printable(cause)),
            format!("fix the dead-letter topic, or discard the pending letters with {discard}"),
        );
    }

    let full = select(|one| one.is_delay_limit_reached);
    if !full.is_empty() {
        let count = grouped(full.iter().map(|one| one.delayed_count).sum());
        let retry = command("alter --set share.retry.delay.ms=0");
        add(
            false,
            format!("gets no new records from {} while {count} wait for a retry", places(&full)),
            format!("fix the cause of the failures, then wait, or retry at once with {retry}"),
        );
    }

    let failed = select(|one| one.failed_count > 0);
    if !failed.is_empty() {
        let count = grouped(failed.iter().map(|one| one.failed_count).sum());
        let (retry, discard) = (command("retry"), command("retry --discard"));
        add(
            false,
            format!("has {count} failed record(s) in {}, which used up their attempts", places(&failed)),
            format!("fix the cause and deliver them again with {retry}, or give them up with {discard}"),
        );
    }

    let blocked = select(|one| one.blocking_offset.is_some());
    if let Some((first, offset)) = blocked.iter().find_map(|one| Some((one, one.blocking_offset?))) {
        let count = grouped(blocked.iter().map(|one| one.blocked_count).sum());
        let (places, place) = (places(&blocked), places(&[first]));
        let topic = last_argument(&first.topic);
        let show = commands.line(&format!(
            "topic consume -p {} -o {offset} --to {} --json {topic}",
            first.partition,
            offset.saturating_add(1)
        ));
        add(
            false,
            format!(
                "runs at the pace of its busiest keys in {places}: {count} record(s) wait for their key, \
                 and offset {offset} of {place} blocks the most"
            ),
            format!("see that record with {show}; fix its failure, or spread its key over several keys"),
        );
    }

    let awaited = select(|one| one.handover_wait_ms.is_some_and(|wait_ms| wait_ms >= HANDOVER_WAIT_SHOWN_MS));
    if let Some(wait_ms) = awaited.iter().filter_map(|one| one.handover_wait_ms).max() {
        let count = grouped(awaited.iter().map(|one| one.in_flight_count).sum());
        let (places, wait) = (places(&awaited), time::span(wait_ms));
        add(
            false,
            format!(
                "gets no new records from {places}: a change of leader has waited {wait} for its {count} record(s) in flight"
            ),
            format!("let those jobs finish, or look for a stuck worker with {}", command("describe")),
        );
    }

    let expiring = select(|one| one.expired_lock_age_ms.is_some());
    if let Some(age_ms) = expiring.iter().filter_map(|one| one.expired_lock_age_ms).min() {
        let count = grouped(expiring.iter().map(|one| one.expired_lock_count).sum());
        let (places, age) = (places(&expiring), time::span(age_ms));
        add(
            false,
            format!("let {count} lock(s) expire in {places}, the last {age} ago; each costs its job an attempt"),
            format!(
                "look for a stuck worker, lower the workers' max.poll.records, renew the locks of long jobs, or lengthen all locks with {}",
                command("alter --set share.record.lock.duration.ms=MS")
            ),
        );
    }

    let deleted = select(|one| one.deleted_age_ms.is_some_and(|age_ms| age_ms < DELETION_SHOWN_MS));
    if let Some(age_ms) = deleted.iter().filter_map(|one| one.deleted_age_ms).min() {
        let count = grouped(deleted.iter().map(|one| one.deleted_count).sum());
        let (places, age) = (places(&deleted), time::span(age_ms));
        add(
            false,
            format!("lost {count} record(s) of {places} unprocessed to retention or a trim, last noticed {age} ago"),
            format!("raise the topic's retention.ms and retention.bytes, or add workers; see {}", command("describe")),
        );
    }

    let mut waiting = select(|one| one.waiting_count.is_some_and(|count| count > 0));
    waiting.retain(|one| !pause.is_some_and(|pause| pause.covers(&one.topic, one.partition)));
    if group.state == "Empty" && !waiting.is_empty() {
        let count = grouped(waiting.iter().filter_map(|one| one.waiting_count).sum());
        add(
            false,
            format!("has no worker, and {count} record(s) wait in {}", places(&waiting)),
            format!("start a worker, or remove an unused group with {}", command("delete")),
        );
    }
    problems
}

fn places(reports: &[&QueueReport]) -> String {
    let shown = reports.iter().take(PLACES_MAX).map(|one| format!("{}-{}", printable(&one.topic), one.partition));
    let more = (reports.len() > PLACES_MAX).then(|| format!("and {} more", reports.len() - PLACES_MAX));
    Vec::from_iter(shown.chain(more)).join(", ")
}

const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const DELETION_SHOWN_MS: i64 = 24 * 3_600_000;
const HANDOVER_WAIT_SHOWN_MS: i64 = 3_000;
const PLACES_MAX: usize = 3;

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use thalweg_model::NodeId;

    use super::*;

    fn problems(state: &str, report: Value) -> Vec<(bool, String)> {
        let (group_id, protocol_type, state, kind) = ("g".into(), String::new(), state.into(), String::new());
        let group = GroupListing { group_id, protocol_type, state, kind, coordinator: NodeId(1) };
        let found = of_group(&group, &[serde_json::from_value(report).unwrap()], None, &Commands::default());
        found.into_iter().map(|one| (one.is_stopped, one.problem)).collect()
    }

    #[test]
    fn a_backlog_letters_in_transit_and_an_old_deletion_are_no_problem() {
        for report in [
            json!({"waiting_count": 9, "dead_letter_pending_count": 5}),
            json!({"dead_letter_pending_count": 5, "error": "the partition has no leader"}),
            json!({"in_flight_count": 5, "handover_wait_ms": HANDOVER_WAIT_SHOWN_MS - 1}),
            json!({"deleted_count": 5, "deleted_age_ms": DELETION_SHOWN_MS}),
        ] {
            assert_eq!(problems("Stable", report), []);
        }
        assert_eq!(problems("Empty", json!({"waiting_count": 0})), []);
    }

    #[test]
    fn failed_records_warn_and_rejected_ones_do_not() {
        let report = json!({"topic": "t", "waiting_count": 0, "failed_count": 2, "discarded_count": 5});
        let expected = "share group g has 2 failed record(s) in t-0, which used up their attempts";
        assert_eq!(problems("Stable", report), [(false, expected.to_owned())]);
    }

    #[test]
    fn failing_dead_letters_warn_before_the_partition_stops() {
        let report = json!({"topic": "t", "waiting_count": 0, "dead_letter_pending_count": 5, "error": "x\n"});
        let expected = r"share group g will stop in t-0 with 5 dead letter(s) pending: x\n";
        assert_eq!(problems("Stable", report), [(false, expected.to_owned())]);
    }
}
