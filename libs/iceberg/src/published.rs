//! Finds the staged writes whose files the table uses.
//!
//! Publishing a write by fast-forward only makes it an ancestor of `main`. After a gap, only the manifests still show that.

use std::collections::BTreeSet;

use serde::Deserialize;

use crate::manifest::{Manifest, read_list};
use crate::metadata::Snapshot;
use crate::{Files, Table, container};

#[derive(Deserialize)]
struct Entry {
    /// `None` stands for the snapshot that added the manifest.
    snapshot_id: Option<i64>,
}

/// Those of `staged` that the current manifests name. A file that cannot be read proves nothing.
pub(crate) async fn among(table: &Table, mut staged: Vec<&Snapshot>) -> Option<BTreeSet<i64>> {
    let current = table.metadata.main().next().filter(|_| !staged.is_empty())?;
    let files = Files::open(table).ok()?;
    let mut published = BTreeSet::new();
    for manifest in read_list(&files.read(&current.manifest_list).await.ok()?).ok()? {
        let numbers = manifest.min_sequence_number..=manifest.sequence_number;
        if staged.iter().any(|one| numbers.contains(&one.sequence_number)) {
            let named = writers(&manifest, &files).await.unwrap_or_default();
            published.extend(staged.extract_if(.., |one| named.contains(&one.snapshot_id)).map(|one| one.snapshot_id));
        }
    }
    Some(published)
}

async fn writers(manifest: &Manifest, files: &Files) -> Option<BTreeSet<i64>> {
    let entries: Vec<Entry> = container::read(&files.read(&manifest.manifest_path).await.ok()?).ok()?;
    Some(entries.iter().filter_map(|entry| entry.snapshot_id).chain([manifest.added_snapshot_id]).collect())
}
