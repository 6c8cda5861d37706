//! Decides from a table's snapshots where the export stands.

use crate::metadata::{Metadata, Snapshot};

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

pub(crate) fn number(table: &Metadata, property: &str) -> Option<i64> {
    table.properties.get(property)?.parse().ok()
}

/// The key in a snapshot's summary and in the table's properties.
pub(crate) const POSITION: &str = "thalweg.position";
/// The property with the sequence number of the commit that set [`POSITION`].
pub(crate) const SEQUENCE_NUMBER: &str = "thalweg.sequence-number";
/// The property with that commit's snapshot.
pub(crate) const SNAPSHOT_ID: &str = "thalweg.snapshot-id";

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A letter for each snapshot, numbered from 1: `e` is the export's and `o` another writer's. Capitals have expired.
    pub(crate) fn table(history: &str, current: i64) -> Metadata {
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
}
