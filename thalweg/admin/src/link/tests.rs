use serde_json::{Value, json};

use super::losses::Losses;
use super::problems::problems;
use super::status::{Lag, LinkStatus};
use crate::commands::Commands;

fn combined(reports: Value) -> LinkStatus {
    LinkStatus::combine(serde_json::from_value(reports).unwrap()).remove(0)
}

fn partition(index: i32, end: i64, source_end: Option<i64>, age_ms: i64) -> Value {
    json!({
        "topic": "t", "partition": index, "high_watermark": end, "source_end_offset": source_end, "source_age_ms": age_ms,
        "lag_count": source_end.map(|source_end| source_end - end), "lag_ms": age_ms,
    })
}

#[test]
fn the_newest_metadata_counts_and_lag_is_unknown_until_every_leader_has_reported() {
    let report = |index: i32, state| {
        let topics = json!([{"name": "t", "partition_count": 2, "state": state}]);
        json!({"metadata_index": index, "topics": topics, "partitions": [partition(index, 5, Some(7), index.into())]})
    };
    assert_eq!(combined(json!([report(0, "copying")])).lag(), None);
    let status = combined(json!([report(0, "copying"), report(1, "promoting")]));
    assert_eq!((status.state(), status.lag()), ("promoting", Some(Lag { count: 4, ms: 1 })));
}

#[test]
fn a_problem_is_serious_if_records_are_not_copied_or_were_left_behind_unasked() {
    let (silent, late) = (json!({"source_error": "refused"}), json!({"late_writes": [{"topic": "t", "to_offset": 3}]}));
    let (copying, promoted) = (json!({"name": "t"}), json!({"name": "t", "state": "promoted"}));
    for (topic, supervisor, lag_ms, expected) in [
        (&copying, &json!({}), 0, None),
        (&copying, &json!({}), 60_000, Some(false)),
        (&promoted, &json!({"missing": [{"kind": "offsets", "topic": "t"}]}), 0, Some(false)),
        (&copying, &json!({"warnings": [{"kind": "topic", "subject": "t"}]}), 0, None),
        (&copying, &silent, 0, Some(true)),
        (&promoted, &silent, 0, Some(false)),
        (&promoted, &late, 0, Some(true)),
        (&json!({"name": "t", "state": "promoted", "is_forced": true}), &late, 0, Some(false)),
        (&json!({"name": "t", "failed_partitions": [{"failure": "diverged"}]}), &json!({}), 0, Some(true)),
    ] {
        let status = combined(
            json!([{"topics": [topic], "supervisor": supervisor, "partitions": [partition(0, 0, None, lag_ms)]}]),
        );
        let found: Vec<bool> =
            problems(&status, &Commands::default()).iter().map(|problem| problem.is_serious).collect();
        assert_eq!(found, Vec::from_iter(expected), "{topic} {supervisor}");
    }
}

#[test]
fn a_missing_item_is_serious_once_it_is_stored_unless_it_is_unread_or_its_topic_is_promoted() {
    let topics = json!([{"name": "moved", "state": "promoted"}, {"name": "t"}]);
    for (missing, is_stored, is_serious) in [
        (json!([{"kind": "schema"}]), false, false),
        (json!([{"kind": "schema"}]), true, true),
        (json!([{"kind": "unread"}, {"kind": "offsets", "topic": "moved"}]), true, false),
        (json!([{"kind": "unread"}, {"kind": "topic", "topic": "taken"}]), true, true),
    ] {
        let stored = if is_stored { missing.clone() } else { json!([]) };
        let status = combined(json!([{"topics": topics, "missing": stored, "supervisor": {"missing": missing}}]));
        assert_eq!(problems(&status, &Commands::default())[0].is_serious, is_serious, "{missing} {is_stored}");
    }
}

#[test]
fn a_failing_fetch_is_serious_if_it_lasts_or_the_leader_has_never_reached_the_source() {
    for (lag_ms, is_serious) in [(Some(10), false), (Some(60_000), true), (None, true)] {
        let partitions = json!([{"topic": "t", "error": "refused", "lag_ms": lag_ms}]);
        let status = combined(json!([{"topics": [{"name": "t"}], "partitions": partitions}]));
        assert_eq!(problems(&status, &Commands::default())[0].is_serious, is_serious, "{lag_ms:?}");
    }
}

#[test]
fn the_losses_name_each_range_and_each_doubt() {
    let mut partitions = [(0, Some(5), 0), (1, Some(9), 0), (2, Some(5), 60_000), (3, None, 0)]
        .map(|(index, source_end, age_ms)| partition(index, 5, source_end, age_ms));
    partitions[0]["open_transaction_count"] = json!(1);
    let groups = json!([{"group": "g", "topics": ["t"], "behind_count": 2}, {"group": "other", "topics": ["u"]}]);
    let supervisor = json!({"poll_age_ms": 0, "groups": groups});
    let status = combined(
        json!([{"topics": [{"name": "t", "partition_count": 5}], "partitions": partitions, "supervisor": supervisor}]),
    );
    let mut losses = Losses::of(&status, &[&status.topics[0]]);
    let starts = [
        "t-1: 4 record(s), offsets 5 to 8",
        "t-2: whatever the source took in the last",
        "t-3: all records from offset 5 on",
        "t-4: an unknown number",
        "t-0: 1 open transaction(s)",
        "group g:",
    ];
    let lines = losses.lines();
    assert!(
        lines.len() == starts.len() && lines.iter().zip(starts).all(|(line, start)| line.starts_with(start)),
        "{lines:?}"
    );
    losses.settle(&combined(json!([{"topics": [{"name": "t", "cleared_ends": {"1": 8}}]}])));
    assert_eq!(losses.lines()[0], "t-1: 1 record(s), offsets 8 to 8");
}
