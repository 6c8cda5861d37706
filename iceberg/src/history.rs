//! Decides from a table's snapshots where the export stands, and which of its snapshots expire.

use std::collections::BTreeSet;

use crate::metadata::{MAIN, Metadata, Snapshot};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stored<'a> {
    /// The table has no current snapshot.
    Nothing,
    Position(&'a str),
    /// Others wrote the current snapshot, and nothing shows which records it holds.
    Unknown,
}

/// The nearest snapshot with a position decides, so a rollback takes the position back with the rows.
pub fn stored(table: &Metadata) -> Stored<'_> {
    if let Some(position) = table.main().find_map(|snapshot| snapshot.summary.get(POSITION)) {
        return Stored::Position(position);
    }
    let Some(oldest) = table.main().last() else { return Stored::Nothing };
    // Properties survive an expiry, but also a rollback. They count only if their commit can be an ancestor.
    let has_other_parent = oldest.parent_snapshot_id.is_some_and(|id| Some(id) != number(table, SNAPSHOT_ID));
    let can_be_ancestor = |number: i64| {
        let is_kept = table.snapshots.iter().any(|snapshot| snapshot.sequence_number == number);
        let is_bypassed = has_other_parent && number.saturating_add(1) == oldest.sequence_number;
        number < oldest.sequence_number && !is_bypassed && (oldest.parent_snapshot_id.is_some() || !is_kept)
    };
    match table.properties.get(POSITION) {
        Some(position) if number(table, SEQUENCE_NUMBER).is_some_and(can_be_ancestor) => Stored::Position(position),
        _ => Stored::Unknown,
    }
}

/// Whether snapshots after the position's commit have expired, so that a rollback among them would have left no trace.
pub fn is_unproven(table: &Metadata) -> bool {
    let last_id = number(table, SNAPSHOT_ID);
    let proves =
        |snapshot: &Snapshot| snapshot.summary.contains_key(POSITION) || snapshot.parent_snapshot_id == last_id;
    matches!(stored(table), Stored::Position(_)) && !table.main().any(proves)
}

/// The ids of the export's snapshots that nothing needs. A count decides, so a wrong clock cannot expire them all.
pub fn expired(table: &Metadata, now_ms: i64) -> Vec<i64> {
    if table.properties.get("gc.enabled").is_some_and(|value| value.eq_ignore_ascii_case("false")) {
        return Vec::new();
    }
    let is_own = |snapshot: &&Snapshot| snapshot.summary.contains_key(POSITION);
    let mut kept = BTreeSet::new();
    let mut keep = |newest_first: &[&Snapshot], count: Option<i64>, age_ms: Option<i64>| {
        let count = count.or(number(table, "history.expire.min-snapshots-to-keep")).unwrap_or(KEPT_COUNT).max(1);
        let age_ms = age_ms.or(number(table, "history.expire.max-snapshot-age-ms"));
        for (rank, snapshot) in (0..).zip(newest_first) {
            if rank < count || age_ms.is_some_and(|age_ms| now_ms.saturating_sub(snapshot.timestamp_ms) < age_ms) {
                kept.insert(snapshot.snapshot_id);
            }
        }
    };
    let mut own = Vec::from_iter(table.snapshots.iter().filter(is_own));
    own.sort_by_key(|snapshot| std::cmp::Reverse(snapshot.sequence_number));
    keep(&own, None, None);
    if !table.refs.contains_key(MAIN) {
        keep(&Vec::from_iter(table.main().filter(is_own)), None, None);
    }
    for reference in table.refs.values() {
        // A tag needs the nearest position, in case the table returns to it.
        let count = if reference.kind == "tag" { Some(1) } else { reference.min_snapshots_to_keep };
        let ancestors = Vec::from_iter(table.ancestry(Some(reference.snapshot_id)).filter(is_own));
        keep(&ancestors, count, reference.max_snapshot_age_ms);
    }
    own.iter().rev().map(|snapshot| snapshot.snapshot_id).filter(|id| !kept.contains(id)).take(EXPIRED_MAX).collect()
}

fn number(table: &Metadata, property: &str) -> Option<i64> {
    table.properties.get(property)?.parse().ok()
}

/// The key in a snapshot's summary and in the table's properties.
pub(crate) const POSITION: &str = "thalweg.position";
/// The property with the sequence number of the commit that set [`POSITION`].
pub(crate) const SEQUENCE_NUMBER: &str = "thalweg.sequence-number";
/// The property with that commit's snapshot.
pub(crate) const SNAPSHOT_ID: &str = "thalweg.snapshot-id";
/// A day at the default interval. Every commit and every query reads the whole list.
const KEPT_COUNT: i64 = 300;
/// In one commit.
const EXPIRED_MAX: usize = 100;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::Reference;

    /// A letter for each snapshot, numbered from 1: `e` is the export's and `o` another writer's. Capitals have expired.
    fn table(history: &str, current: i64) -> Metadata {
        let mut table = Metadata { current_snapshot_id: Some(current), ..Metadata::default() };
        for (id, letter) in (1..).zip(history.chars()) {
            let mut snapshot =
                Snapshot { snapshot_id: id, sequence_number: id, timestamp_ms: id, ..Snapshot::default() };
            snapshot.parent_snapshot_id = (id > 1).then_some(id - 1);
            if letter.eq_ignore_ascii_case(&'e') {
                snapshot.summary.insert(POSITION.to_owned(), id.to_string());
                table
                    .properties
                    .extend([POSITION, SEQUENCE_NUMBER, SNAPSHOT_ID].map(|key| (key.to_owned(), id.to_string())));
            }
            table.snapshots.extend(letter.is_lowercase().then_some(snapshot));
        }
        table
    }

    #[test]
    fn the_position_is_that_of_the_current_rows_or_unknown() {
        for (history, current, expected) in [
            ("", 0, Stored::Nothing),
            ("eeo", 3, Stored::Position("2")),
            ("eoe", 2, Stored::Position("1")),
            ("EEo", 3, Stored::Position("2")),
            ("eOo", 3, Stored::Position("1")),
            ("Eoe", 2, Stored::Unknown),
            ("EoE", 2, Stored::Unknown),
            ("o", 1, Stored::Unknown),
        ] {
            assert_eq!(stored(&table(history, current)), expected, "{history} at {current}");
        }
        let mut replaced = table("eo", 2);
        replaced.snapshots[1].parent_snapshot_id = None;
        assert_eq!(stored(&replaced), Stored::Unknown);
    }

    #[test]
    fn only_own_snapshots_expire_that_no_setting_or_reference_needs() {
        assert_eq!(expired(&table(&"e".repeat(302), 302), i64::MAX), [1, 2]);
        let mut table = table("eeoeeee", 7);
        table.properties.insert("history.expire.min-snapshots-to-keep".to_owned(), "2".to_owned());
        assert_eq!(expired(&table, 8), [1, 2, 4, 5]);
        assert_eq!(expired(&Metadata { current_snapshot_id: Some(4), ..table.clone() }, 8), [1, 5]);
        table.refs.insert("t".to_owned(), Reference { snapshot_id: 3, kind: "tag".to_owned(), ..Reference::default() });
        assert_eq!(expired(&table, 8), [1, 4, 5]);
        table.properties.insert("history.expire.max-snapshot-age-ms".to_owned(), "4".to_owned());
        assert_eq!(expired(&table, 8), [1, 4]);
        table.properties.insert("gc.enabled".to_owned(), "false".to_owned());
        assert!(expired(&table, 8).is_empty());
    }
}
