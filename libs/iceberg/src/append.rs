//! One commit: its manifests, its manifest list and its request to the catalog.

use futures_util::future::try_join_all;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::history::{POSITION, SEQUENCE_NUMBER, SNAPSHOT_ID};
use crate::manifest::{self, DataFile, Manifest, ManifestWriter};
use crate::metadata::{MAIN, Metadata};
use crate::properties::Properties;
use crate::{Error, Expiry, Files, Table};

#[derive(Debug)]
pub struct Append {
    /// Random and positive. All attempts share it.
    pub snapshot_id: i64,
    pub files: Vec<DataFile>,
    /// What [`crate::history::stored`] returns afterwards.
    pub position: String,
    pub next_schema: Option<NextSchema>,
    pub properties: Properties,
    /// Whether the commit also merges manifests and expires snapshots.
    pub with_upkeep: bool,
}

#[derive(Debug)]
pub struct NextSchema {
    /// A JSON object.
    pub schema: Value,
    pub last_column_id: i32,
}

impl Append {
    /// Writes the snapshot's metadata files. Returns a request that the catalog accepts only on this state of the table.
    pub(crate) async fn prepare(&self, table: &Table, now_ms: i64) -> Result<Value, Error> {
        let expiry = Expiry::of(table, self.with_upkeep, now_ms).await;
        let (files, table) = (&Files::open(table)?, &table.metadata);
        let mut manifests = inherited(table, files).await?;
        let schema = self.schema(table);
        let new_manifest = || ManifestWriter::new(table, &schema, self.snapshot_id).map_err(Error::Unusable);
        let mut writers = Vec::new();
        let small = if self.with_upkeep { take_small(&mut manifests, table) } else { Vec::new() };
        if !small.is_empty() {
            let mut merged = new_manifest()?;
            for some in small.chunks(READS_AT_ONCE) {
                let contents = try_join_all(some.iter().map(|manifest| files.read(&manifest.manifest_path))).await?;
                for (manifest, content) in some.iter().zip(contents) {
                    merged.merge(manifest, &content).map_err(|why| unreadable(&manifest.manifest_path, &why))?;
                }
            }
            writers.push(merged);
        }
        if !self.files.is_empty() {
            let mut added = new_manifest()?;
            self.files.iter().try_for_each(|file| added.add(file)).map_err(Error::Unusable)?;
            writers.push(added);
        }
        for writer in writers {
            let name = format!("{OWN_PREFIX}{}-m0.avro", &Uuid::new_v4().to_string()[OWN_PREFIX.len()..]);
            let (manifest, content) = writer.finish(files.metadata_path(&name));
            files.write(&manifest.manifest_path, content).await?;
            manifests.insert(0, manifest);
        }
        let header = [
            ("snapshot-id", self.snapshot_id.to_string()),
            ("parent-snapshot-id", json!(table.current_snapshot_id).to_string()),
            ("sequence-number", table.last_sequence_number.saturating_add(1).to_string()),
            ("format-version", "2".to_owned()),
        ];
        let list = files.metadata_path(&format!("snap-{}-1-{}.avro", self.snapshot_id, Uuid::new_v4()));
        files.write(&list, manifest::write_list(&manifests, &header).map_err(Error::Unusable)?).await?;

        let mut updates = self.updates(table, &schema, &list, now_ms);
        // Older catalogs take one id in each update.
        updates.extend(expiry.expired.iter().map(|id| json!({ "action": "remove-snapshots", "snapshot-ids": [id] })));
        Ok(json!({ "requirements": requirements(table), "updates": updates }))
    }

    /// The table's schema after the commit, with the id that the catalog will give it.
    fn schema(&self, table: &Metadata) -> Value {
        let Some(next) = &self.next_schema else { return table.schema().clone() };
        let id = |schema: &Value| schema["schema-id"].as_i64();
        let same = table.schemas.iter().find(|schema| schema["fields"] == next.schema["fields"]).and_then(id);
        let unused = table.schemas.iter().filter_map(id).max().unwrap_or(0).saturating_add(1);
        let mut schema = next.schema.clone();
        schema["schema-id"] = same.unwrap_or(unused).into();
        schema
    }

    fn updates(&self, table: &Metadata, schema: &Value, list: &str, now_ms: i64) -> Vec<Value> {
        let mut updates = Vec::new();
        if let Some(next) = &self.next_schema {
            let mut id = schema["schema-id"].clone();
            if table.schemas.iter().all(|known| known["schema-id"] != id) {
                updates
                    .push(json!({ "action": "add-schema", "schema": schema, "last-column-id": next.last_column_id }));
                id = LAST_ADDED.into();
            }
            updates.push(json!({ "action": "set-current-schema", "schema-id": id }));
        }
        let sequence_number = table.last_sequence_number.saturating_add(1);
        let snapshot = without_nulls(json!({
            "snapshot-id": self.snapshot_id,
            "parent-snapshot-id": table.current_snapshot_id,
            "sequence-number": sequence_number,
            // Readers refuse a history whose times fall.
            "timestamp-ms": now_ms.max(table.last_updated_ms),
            "manifest-list": list,
            "schema-id": schema["schema-id"],
            "summary": self.summary(table),
        }));
        updates.push(json!({ "action": "add-snapshot", "snapshot": snapshot }));
        let main = table.refs.get(MAIN).cloned().unwrap_or_default();
        updates.push(without_nulls(json!({
            "action": "set-snapshot-ref",
            "ref-name": MAIN,
            "type": "branch",
            "snapshot-id": self.snapshot_id,
            "min-snapshots-to-keep": main.min_snapshots_to_keep,
            "max-snapshot-age-ms": main.max_snapshot_age_ms,
            "max-ref-age-ms": main.max_ref_age_ms,
        })));
        let mut properties = self.properties.clone();
        properties.insert(POSITION.to_owned(), self.position.clone());
        properties.insert(SEQUENCE_NUMBER.to_owned(), sequence_number.to_string());
        properties.insert(SNAPSHOT_ID.to_owned(), self.snapshot_id.to_string());
        updates.push(json!({ "action": "set-properties", "updates": properties }));
        updates
    }

    /// Engines plan queries with the totals.
    fn summary(&self, table: &Metadata) -> Value {
        let mut summary = json!({ "operation": "append", POSITION: self.position });
        let parent = table.main().next();
        for (what, added) in [
            ("data-files", self.files.len() as u64),
            ("records", self.files.iter().map(|file| file.record_count.unsigned_abs()).sum()),
            ("files-size", self.files.iter().map(|file| file.bytes).sum()),
            ("delete-files", 0),
            ("position-deletes", 0),
            ("equality-deletes", 0),
        ] {
            let total = format!("total-{what}");
            if let Some(before) = parent.map_or(Some(0u64), |parent| parent.summary.get(&total)?.parse::<u64>().ok()) {
                summary[total] = added.saturating_add(before).to_string().into();
            }
            if added > 0 {
                summary[format!("added-{what}")] = added.to_string().into();
            }
        }
        summary
    }
}

/// The manifests of the current snapshot that still hold files.
async fn inherited(table: &Metadata, files: &Files) -> Result<Vec<Manifest>, Error> {
    let Some(path) = table.main().next().map(|parent| &parent.manifest_list) else { return Ok(Vec::new()) };
    let mut manifests = manifest::read_list(&files.read(path).await?).map_err(|why| unreadable(path, &why))?;
    manifests.retain(|manifest| manifest.file_count() != 0);
    Ok(manifests)
}

/// Removes the manifests that this commit merges. Those of other writers have fields that a merge would lose.
fn take_small(manifests: &mut Vec<Manifest>, table: &Metadata) -> Vec<Manifest> {
    let is_small = |manifest: &Manifest| {
        manifest.manifest_path.rsplit('/').next().is_some_and(|name| name.starts_with(OWN_PREFIX))
            && manifest.partition_spec_id == table.default_spec_id
            && manifest.file_count() < SMALL_FILE_COUNT
    };
    let setting = table.properties.get("commit.manifest.min-count-to-merge").and_then(|text| text.parse().ok());
    if manifests.iter().filter(|manifest| is_small(manifest)).count() < setting.unwrap_or(MERGED_COUNT_MIN).max(2) {
        return Vec::new();
    }
    let mut file_count = 0i64;
    let is_merged = |manifest: &mut Manifest| {
        let fits = is_small(manifest) && file_count < 2 * SMALL_FILE_COUNT;
        file_count += if fits { manifest.file_count() } else { 0 };
        fits
    };
    manifests.extract_if(.., is_merged).collect()
}

/// The requirement on `main` fences every other export, and any late copy of this request.
fn requirements(table: &Metadata) -> Value {
    json!([
        { "type": "assert-table-uuid", "uuid": table.table_uuid },
        { "type": "assert-ref-snapshot-id", "ref": MAIN, "snapshot-id": table.current_snapshot_id },
        { "type": "assert-current-schema-id", "current-schema-id": table.current_schema_id },
        { "type": "assert-last-assigned-field-id", "last-assigned-field-id": table.last_column_id },
    ])
}

fn without_nulls(mut object: Value) -> Value {
    if let Some(members) = object.as_object_mut() {
        members.retain(|_, value| !value.is_null());
    }
    object
}

fn unreadable(path: &str, why: &str) -> Error {
    Error::Unusable(format!("cannot read {path}: {why}; roll the table back to a snapshot without this file"))
}

/// "thalwe" in hexadecimal. It begins the UUID in the names of our manifests, because some stores allow no other mark.
const OWN_PREFIX: &str = "7468616c-7765";
const MERGED_COUNT_MIN: usize = 100;
/// A manifest with this many files is never rewritten, which bounds the work of a merge.
const SMALL_FILE_COUNT: i64 = 2_000;
const READS_AT_ONCE: usize = 16;
/// Stands for the id of the schema that the same request adds.
const LAST_ADDED: i64 = -1;
