//! The parts of a table's metadata that an append needs.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use crate::Error;
use crate::properties::Properties;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Metadata {
    pub table_uuid: String,
    pub location: String,
    pub last_sequence_number: i64,
    pub last_updated_ms: i64,
    pub last_column_id: i32,
    pub current_schema_id: i64,
    pub default_spec_id: i64,
    pub(crate) schemas: Vec<Value>,
    pub(crate) partition_specs: Vec<Value>,
    pub(crate) current_snapshot_id: Option<i64>,
    #[serde(default)]
    pub properties: Properties,
    #[serde(default)]
    pub(crate) snapshots: Vec<Snapshot>,
    #[serde(default)]
    pub(crate) refs: BTreeMap<String, Reference>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Snapshot {
    pub snapshot_id: i64,
    pub parent_snapshot_id: Option<i64>,
    #[serde(default)]
    pub sequence_number: i64,
    pub timestamp_ms: i64,
    pub manifest_list: String,
    #[serde(default)]
    pub summary: Properties,
}

/// A branch or a tag.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Reference {
    pub snapshot_id: i64,
    #[serde(rename = "type")]
    pub kind: String,
    pub min_snapshots_to_keep: Option<i64>,
    pub max_snapshot_age_ms: Option<i64>,
    pub max_ref_age_ms: Option<i64>,
}

impl Metadata {
    pub fn parse(mut json: Value) -> Result<Metadata, Error> {
        if let Some(version) = json["format-version"].as_i64().filter(|version| *version != 2) {
            return Err(Error::Unusable(format!(
                "it has format version {version}, and the export writes only version 2; give another --table"
            )));
        }
        if let Some(members) = json.as_object_mut() {
            members.retain(|_, value| !value.is_null());
        }
        let invalid = |why: &str| Error::Unusable(format!("the catalog sent invalid metadata: {why:.300}"));
        let mut table: Metadata = serde_json::from_value(json).map_err(|error| invalid(&error.to_string()))?;
        let current = table.current_snapshot_id.filter(|id| *id != -1);
        table.current_snapshot_id = table.refs.get(MAIN).map(|main| main.snapshot_id).or(current);
        // An append without its parent's manifests would empty the table.
        if table.current_snapshot_id.is_some() && table.main().next().is_none() {
            return Err(invalid("the current snapshot is missing"));
        }
        if !table.schema().is_object() || !table.partition_fields().is_array() {
            return Err(invalid("the current schema or partition spec is missing"));
        }
        Ok(table)
    }

    pub fn schema(&self) -> &Value {
        self.schemas.iter().find(|schema| schema["schema-id"] == self.current_schema_id).unwrap_or(&Value::Null)
    }

    /// Whether the table is partitioned by the day of this column. If not, it has no partitions.
    ///
    /// # Errors
    /// It is partitioned in another way.
    pub fn is_partitioned_by_day(&self, column_id: i32) -> Result<bool, Error> {
        match self.partition_fields().as_array().map(Vec::as_slice) {
            Some([]) => Ok(false),
            Some([field]) if field["source-id"] == column_id && field["transform"] == "day" => Ok(true),
            _ => Err(Error::Unusable(
                "the export writes only tables that are partitioned by day(timestamp) or not at all; change the \
                 partitioning, or give another --table"
                    .to_owned(),
            )),
        }
    }

    pub fn has_snapshot(&self, id: i64) -> bool {
        self.snapshots.iter().any(|snapshot| snapshot.snapshot_id == id)
    }

    pub(crate) fn partition_fields(&self) -> &Value {
        let spec = self.partition_specs.iter().find(|spec| spec["spec-id"] == self.default_spec_id);
        spec.map_or(&Value::Null, |spec| &spec["fields"])
    }

    /// The current snapshot and its ancestors.
    pub(crate) fn main(&self) -> impl Iterator<Item = &Snapshot> {
        self.ancestry(self.current_snapshot_id)
    }

    /// From the snapshot itself back to the first parent that has expired. It ends even if the parents form a cycle.
    pub(crate) fn ancestry(&self, mut id: Option<i64>) -> impl Iterator<Item = &Snapshot> {
        let mut by_id = BTreeMap::from_iter(self.snapshots.iter().map(|snapshot| (snapshot.snapshot_id, snapshot)));
        std::iter::from_fn(move || {
            let snapshot = by_id.remove(&id?)?;
            id = snapshot.parent_snapshot_id;
            Some(snapshot)
        })
    }
}

pub(crate) const MAIN: &str = "main";
