//! Decides which snapshots expire: the oldest ones, including those of other engines, so that the ancestry of `main`
//! has no gap.
//!
//! A gap loses rows: 1. a compaction adds a file; 2. its snapshot stays while a later one expires; 3. `expireSnapshots`
//! of Iceberg Java before 1.10 does not reach it from `main`, and takes it for rolled back; 4. it deletes the live file.

use std::collections::BTreeSet;

use crate::history::{POSITION, number};
use crate::metadata::{Metadata, Snapshot};
use crate::{Table, published};

/// What the next commit does with a table's snapshots, by their ids. A snapshot is *detached* if it lies before a gap.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Expiry {
    /// Oldest first.
    pub expired: Vec<i64>,
    /// Whether detached snapshots are among `expired`.
    pub mends_gap: bool,
    /// The detached snapshots that stay, oldest first.
    pub detached: Vec<i64>,
    /// The snapshot of a tag, another branch or a staged write that keeps later snapshots from expiring.
    pub held_by: Option<i64>,
}

impl Expiry {
    /// Reads manifests only if a detached snapshot seems to be a staged write.
    pub async fn of(table: &Table, with_upkeep: bool, now_ms: i64) -> Expiry {
        let plan = |published: &BTreeSet<i64>| Expiry::plan(&table.metadata, published, with_upkeep, now_ms);
        let expiry = plan(&BTreeSet::new());
        let mut doubtful = staged(&table.metadata);
        doubtful.retain(|one| with_upkeep && expiry.detached.contains(&one.snapshot_id));
        published::among(table, doubtful).await.as_ref().map_or(expiry, plan)
    }

    /// A count decides, so a wrong clock cannot expire all snapshots. No default keeps a detached one, which endangers rows.
    fn plan(table: &Metadata, published: &BTreeSet<i64>, with_upkeep: bool, now_ms: i64) -> Expiry {
        let Some(root) = table.main().last() else { return Expiry::default() };
        // A root without a parent replaced the table's content, so no earlier snapshot is its ancestor.
        let is_detached =
            |snapshot: &Snapshot| root.parent_snapshot_id.is_some() && snapshot.sequence_number < root.sequence_number;
        let mut snapshots = Vec::from_iter(&table.snapshots);
        snapshots.sort_by_key(|snapshot| snapshot.sequence_number);
        let (detached, attached) = snapshots.split_at(snapshots.partition_point(|snapshot| is_detached(snapshot)));
        if !with_upkeep || table.properties.get("gc.enabled").is_some_and(|value| value.eq_ignore_ascii_case("false")) {
            return Expiry { detached: ids(detached), ..Expiry::default() };
        }

        let retention = Retention::of(table, now_ms);
        let recent = retention.kept(attached.iter().rev().copied());
        let mut kept_from = recent.map(|snapshot| snapshot.sequence_number).min().unwrap_or(0);
        let (mut needed, mut held_by) = (BTreeSet::new(), None);
        for (head, retention) in heads(table, published, retention) {
            for snapshot in retention.kept(table.ancestry(Some(head))) {
                needed.insert(snapshot.snapshot_id);
                if !is_detached(snapshot) && snapshot.sequence_number < kept_from {
                    kept_from = snapshot.sequence_number;
                    held_by = (Some(head) != table.current_snapshot_id).then_some(head);
                }
            }
        }

        let (staying, mended): (Vec<&Snapshot>, Vec<&Snapshot>) = detached
            .iter()
            .copied()
            .partition(|one| needed.contains(&one.snapshot_id) || retention.is_younger(one, retention.age_ms));
        // The snapshots of format version 1 all have the number 0, so they expire together.
        let last = attached.get(EXPIRED_MAX - 1).map_or(i64::MAX, |snapshot| snapshot.sequence_number);
        let old_count = attached.partition_point(|one| one.sequence_number < kept_from && one.sequence_number <= last);
        let expired = [ids(&mended), ids(&attached[..old_count])].concat();
        Expiry { expired, mends_gap: !mended.is_empty(), detached: ids(&staying), held_by }
    }
}

/// The snapshots that stay with some of their ancestors. The current one comes first.
fn heads(table: &Metadata, published: &BTreeSet<i64>, default: Retention) -> Vec<(i64, Retention)> {
    // The nearest position stays, in case the table returns to the snapshot.
    let nearest = Retention { count: 1, ..default };
    let mut heads = Vec::from_iter(table.current_snapshot_id.map(|id| (id, default)));
    for reference in table.refs.values() {
        let count = reference.min_snapshots_to_keep.unwrap_or(default.count);
        let of_branch = Retention { count, age_ms: reference.max_snapshot_age_ms.or(default.age_ms), ..default };
        heads.push((reference.snapshot_id, if reference.kind == "tag" { nearest } else { of_branch }));
    }

    heads.extend(ids(&staged(table)).into_iter().filter(|id| !published.contains(id)).map(|id| (id, nearest)));
    heads
}

/// The staged writes (write-audit-publish) that the metadata does not show as published. No other snapshot may have their rows.
fn staged(table: &Metadata) -> Vec<&Snapshot> {
    let source = |snapshot: &Snapshot| snapshot.summary.get("source-snapshot-id")?.parse::<i64>().ok();
    let mut published = BTreeSet::from_iter(table.snapshots.iter().filter_map(source));
    published.extend(table.main().map(|snapshot| snapshot.snapshot_id));
    // The export commits only to `main`.
    let own = table.snapshots.iter().filter(|snapshot| snapshot.summary.contains_key(POSITION));
    published.extend(own.filter_map(|snapshot| snapshot.parent_snapshot_id));
    let is_staged = |one: &&Snapshot| one.summary.contains_key("wap.id") && !published.contains(&one.snapshot_id);
    table.snapshots.iter().filter(is_staged).collect()
}

#[derive(Clone, Copy)]
struct Retention {
    /// Of the export's own snapshots.
    count: i64,
    age_ms: Option<i64>,
    now_ms: i64,
}

impl Retention {
    fn of(table: &Metadata, now_ms: i64) -> Retention {
        let count = number(table, "history.expire.min-snapshots-to-keep").unwrap_or(KEPT_COUNT);
        Retention { count, age_ms: number(table, "history.expire.max-snapshot-age-ms"), now_ms }
    }

    /// The snapshots up to the oldest that must stay, since sparing only that one would leave a gap.
    fn kept<'a>(self, newest_first: impl Iterator<Item = &'a Snapshot>) -> impl Iterator<Item = &'a Snapshot> {
        let mut snapshots = Vec::from_iter(newest_first);
        let (mut own_count, mut kept_count) = (0, 0);
        for (position, snapshot) in snapshots.iter().enumerate() {
            let is_own = snapshot.summary.contains_key(POSITION);
            let age_ms = self.age_ms.or((!is_own).then_some(OTHERS_AGE_MS));
            if own_count < self.count.max(1) || self.is_younger(snapshot, age_ms) {
                kept_count = position + 1;
            }
            own_count += i64::from(is_own);
        }
        snapshots.truncate(kept_count);
        snapshots.into_iter()
    }

    fn is_younger(self, snapshot: &Snapshot, age_ms: Option<i64>) -> bool {
        age_ms.is_some_and(|age_ms| self.now_ms.saturating_sub(snapshot.timestamp_ms) < age_ms)
    }
}

fn ids(snapshots: &[&Snapshot]) -> Vec<i64> {
    snapshots.iter().map(|snapshot| snapshot.snapshot_id).collect()
}

/// A day at the default interval. Every commit and every query reads the whole list.
const KEPT_COUNT: i64 = 300;
/// Iceberg's default of `history.expire.max-snapshot-age-ms`, on which the users of other engines rely to undo a change.
const OTHERS_AGE_MS: i64 = 5 * 24 * 60 * 60 * 1000;
/// In one commit, not counting detached snapshots.
const EXPIRED_MAX: usize = 100;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::tests::table;
    use crate::metadata::Reference;

    fn keeping_two(history: &str) -> Metadata {
        with(table(history, history.len() as i64), "history.expire.min-snapshots-to-keep", "2")
    }

    fn with(mut table: Metadata, key: &str, value: &str) -> Metadata {
        table.properties.insert(key.to_owned(), value.to_owned());
        table
    }

    fn referring(mut table: Metadata, kind: &str, snapshot_id: i64) -> Metadata {
        table.refs.insert("r".to_owned(), Reference { snapshot_id, kind: kind.to_owned(), ..Reference::default() });
        table
    }

    fn plan(table: &Metadata) -> Expiry {
        Expiry::plan(table, &BTreeSet::new(), true, OTHERS_AGE_MS + 8)
    }

    #[test]
    fn the_oldest_snapshots_expire_that_no_setting_or_reference_needs() {
        assert_eq!(Expiry::plan(&table(&"e".repeat(302), 302), &BTreeSet::new(), true, i64::MAX).expired, [1, 2]);
        assert_eq!(plan(&keeping_two(&"e".repeat(302))).expired, Vec::from_iter(1..=100));
        let table = || keeping_two("eeoeeee");
        for (table, expired, held_by) in [
            (table(), vec![1, 2, 3, 4, 5], None),
            (keeping_two("oooe"), vec![], None),
            (Metadata { current_snapshot_id: Some(4), ..table() }, vec![1], None),
            (referring(table(), "tag", 3), vec![1], Some(3)),
            (referring(table(), "branch", 5), vec![1, 2, 3], Some(5)),
            (
                with(table(), "history.expire.max-snapshot-age-ms", &(OTHERS_AGE_MS + 4).to_string()),
                vec![1, 2, 3, 4],
                None,
            ),
            (with(table(), "gc.enabled", "false"), vec![], None),
        ] {
            assert_eq!(plan(&table), Expiry { expired, held_by, ..Expiry::default() });
        }
    }

    #[test]
    fn a_snapshot_of_another_engine_stays_for_five_days_or_the_tables_age() {
        let table = keeping_two("eeoeeee");
        let expired = |table: &Metadata, now_ms| Expiry::plan(table, &BTreeSet::new(), true, now_ms).expired;
        assert_eq!(expired(&table, 432_000_002), [1, 2]);
        assert_eq!(expired(&table, 432_000_003), [1, 2, 3, 4, 5]);
        assert_eq!(expired(&with(table, "history.expire.max-snapshot-age-ms", "1"), 8), [1, 2, 3, 4, 5]);
        assert_eq!(expired(&keeping_two("oEee"), 8), [1], "a gap is still mended");
    }

    /// Goal: an ancestor that stays remains an ancestor. Method: every history of 7 commits, with a reference at each.
    #[test]
    fn expiry_leaves_no_gap() {
        for writers in 0..128u32 {
            let history = format!("{writers:07b}").replace('0', "e").replace('1', "o");
            for (kind, id) in (1..=7).flat_map(|id| [("tag", id), ("branch", id)]) {
                let mut table = referring(keeping_two(&history), kind, id);
                let expired = plan(&table).expired;
                table.snapshots.retain(|snapshot| !expired.contains(&snapshot.snapshot_id));
                assert!(table.has_snapshot(id));
                assert_eq!(table.main().count(), table.snapshots.len(), "{history} with a {kind} at {id}");
            }
        }
    }

    #[test]
    fn detached_snapshots_expire_at_once_or_are_reported() {
        let table = keeping_two("oEoEeee");
        assert_eq!(plan(&table), Expiry { expired: vec![1, 3, 5], mends_gap: true, ..Expiry::default() });
        assert_eq!(
            Expiry::plan(&table, &BTreeSet::new(), false, 8),
            Expiry { detached: vec![1, 3], ..Expiry::default() }
        );
        let tagged = plan(&referring(table, "tag", 3));
        assert_eq!(tagged, Expiry { expired: vec![1, 5], mends_gap: true, detached: vec![3], held_by: None });
        assert_eq!(plan(&keeping_two(&("oE".repeat(150) + "e"))).expired.len(), 150);
    }

    /// Goal: a staged write is not lost. Nor does it outlive the commit that published it, which protects its files.
    #[test]
    fn a_staged_write_stays_until_it_is_published() {
        let mut table = keeping_two("eeoeoee");
        table.snapshots[2].summary.insert("wap.id".to_owned(), "audit".to_owned());
        table.snapshots[3].parent_snapshot_id = Some(2);
        assert_eq!(plan(&table), Expiry { expired: vec![1], held_by: Some(3), ..Expiry::default() });
        table.snapshots[4].summary.insert("source-snapshot-id".to_owned(), "3".to_owned());
        assert_eq!(plan(&table).expired, [1, 2, 3, 4, 5]);
    }

    #[test]
    fn a_detached_write_expires_only_if_a_child_or_a_manifest_shows_that_it_was_published() {
        for (history, published, detached) in
            [("oEee", None, vec![1]), ("oEee", Some(1), vec![]), ("oeEe", None, vec![])]
        {
            let mut table = keeping_two(history);
            table.snapshots[0].summary.insert("wap.id".to_owned(), "audit".to_owned());
            assert_eq!(Expiry::plan(&table, &BTreeSet::from_iter(published), true, 8).detached, detached, "{history}");
        }
    }

    /// Goal: the owner can still undo a replacement of the table.
    #[test]
    fn snapshots_before_a_replacement_expire_by_count() {
        for (history, expired) in [("eeoe", vec![1]), ("eeoeee", vec![1, 2, 3, 4])] {
            let mut table = keeping_two(history);
            table.snapshots[2].parent_snapshot_id = None;
            assert_eq!(plan(&table), Expiry { expired, ..Expiry::default() });
        }
    }
}
