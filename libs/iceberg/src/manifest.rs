//! Manifests and manifest lists. Names and field ids are those of the Iceberg table specification.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::container::{self, Writer};
use crate::metadata::Metadata;

/// A Parquet file in the table's store.
#[derive(Clone, Debug)]
pub struct DataFile {
    pub path: String,
    /// Since 1970. `None` for rows without a time, and in a table without partitions.
    pub day: Option<i32>,
    pub record_count: i64,
    pub bytes: u64,
    /// At most [`SUMMARIES_MAX`], and none within a list or map.
    pub columns: Vec<ColumnSummary>,
}

/// Lets readers skip a file.
#[derive(Clone, Debug)]
pub struct ColumnSummary {
    pub id: i32,
    pub null_count: i64,
    /// No value is below the first or above the second. They are in Iceberg's binary single-value serialization.
    pub bounds: Option<[Vec<u8>; 2]>,
}

/// An entry of a manifest list. The aliases are the names that older writers use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    pub(crate) manifest_path: String,
    manifest_length: i64,
    pub(crate) partition_spec_id: i64,
    #[serde(default)]
    content: i32,
    #[serde(default)]
    pub(crate) sequence_number: i64,
    #[serde(default)]
    pub(crate) min_sequence_number: i64,
    pub(crate) added_snapshot_id: i64,
    #[serde(alias = "added_data_files_count")]
    added_files_count: i32,
    #[serde(alias = "existing_data_files_count")]
    existing_files_count: i32,
    #[serde(alias = "deleted_data_files_count")]
    deleted_files_count: i32,
    added_rows_count: i64,
    existing_rows_count: i64,
    deleted_rows_count: i64,
    partitions: Option<Vec<PartitionSummary>>,
    key_metadata: Option<String>,
}

/// The bounds are in base64.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct PartitionSummary {
    contains_null: bool,
    contains_nan: Option<bool>,
    lower_bound: Option<String>,
    upper_bound: Option<String>,
}

/// An entry of a manifest. A missing sequence number is that of the manifest.
#[derive(Serialize, Deserialize)]
struct Entry {
    status: i32,
    snapshot_id: i64,
    sequence_number: Option<i64>,
    file_sequence_number: Option<i64>,
    data_file: Value,
}

/// A manifest of the table's next snapshot.
pub(crate) struct ManifestWriter {
    writer: Writer,
    listed: Manifest,
    is_partitioned: bool,
    days: Vec<Option<i32>>,
}

impl Manifest {
    /// Without the files that it marks as deleted.
    pub fn file_count(&self) -> i64 {
        i64::from(self.added_files_count) + i64::from(self.existing_files_count)
    }
}

impl ManifestWriter {
    pub(crate) fn new(table: &Metadata, schema: &Value, snapshot_id: i64) -> Result<ManifestWriter, String> {
        let header = [
            ("schema", schema.to_string()),
            ("schema-id", schema["schema-id"].to_string()),
            ("partition-spec", table.partition_fields().to_string()),
            ("partition-spec-id", table.default_spec_id.to_string()),
            ("format-version", "2".to_owned()),
            ("content", "data".to_owned()),
        ];
        let sequence_number = table.last_sequence_number.saturating_add(1);
        let listed = Manifest {
            partition_spec_id: table.default_spec_id,
            sequence_number,
            min_sequence_number: sequence_number,
            added_snapshot_id: snapshot_id,
            ..Manifest::default()
        };
        let day_id = table.partition_fields()[0]["field-id"].as_i64();
        let writer = Writer::new(&entry_schema(day_id), &header)?;
        Ok(ManifestWriter { writer, listed, is_partitioned: day_id.is_some(), days: Vec::new() })
    }

    pub(crate) fn add(&mut self, file: &DataFile) -> Result<(), String> {
        let by_column = |value: &dyn Fn(&ColumnSummary) -> Option<Value>| -> Value {
            let values = file.columns.iter().filter_map(|column| Some((column.id, value(column)?)));
            values.map(|(id, value)| json!({ "key": id, "value": value })).collect()
        };
        let bounds =
            |end: usize| by_column(&|column| Some(BASE64_STANDARD.encode(&column.bounds.as_ref()?[end]).into()));
        let data_file = json!({
            "content": 0,
            "file_path": file.path,
            "file_format": "PARQUET",
            "partition": if self.is_partitioned { json!({ DAY: file.day }) } else { json!({}) },
            "record_count": file.record_count,
            "file_size_in_bytes": file.bytes,
            "value_counts": by_column(&|_| Some(file.record_count.into())),
            "null_value_counts": by_column(&|column| Some(column.null_count.into())),
            "lower_bounds": bounds(0),
            "upper_bounds": bounds(1),
        });
        self.days.push(file.day);
        self.listed.added_files_count += 1;
        self.listed.added_rows_count += file.record_count;
        let snapshot_id = self.listed.added_snapshot_id;
        let entry = Entry { status: ADDED, snapshot_id, sequence_number: None, file_sequence_number: None, data_file };
        self.writer.push(&json!(entry))
    }

    /// Copies the entries of a manifest that this type wrote. They keep their sequence numbers, so that later
    /// deletes still apply to them.
    pub(crate) fn merge(&mut self, manifest: &Manifest, file: &[u8]) -> Result<(), String> {
        let mut entry_count = 0;
        container::read_each(file, |mut entry: Entry| {
            entry_count += 1;
            entry.status = EXISTING;
            entry.file_sequence_number.get_or_insert(manifest.sequence_number);
            let sequence_number = *entry.sequence_number.get_or_insert(manifest.sequence_number);
            let row_count = entry.data_file["record_count"].as_i64().unwrap_or(0);
            self.listed.min_sequence_number = self.listed.min_sequence_number.min(sequence_number);
            self.listed.existing_files_count += 1;
            self.listed.existing_rows_count = self.listed.existing_rows_count.saturating_add(row_count);
            self.writer.push(&json!(entry))
        })?;
        if entry_count != manifest.file_count() || manifest.deleted_files_count != 0 {
            return Err("its entries differ from the counts in the manifest list".to_owned());
        }
        if self.is_partitioned {
            let summary = manifest.partitions.iter().flatten().next().ok_or("its days are not listed")?;
            self.days.extend(summary.contains_null.then_some(None));
            for bound in summary.lower_bound.iter().chain(&summary.upper_bound) {
                let bytes = BASE64_STANDARD.decode(bound).ok().and_then(|bytes| <[u8; 4]>::try_from(bytes).ok());
                self.days.push(Some(i32::from_le_bytes(bytes.ok_or("its listed days are invalid")?)));
            }
        }
        Ok(())
    }

    pub(crate) fn finish(self, manifest_path: String) -> (Manifest, Vec<u8>) {
        let bound = |day: &i32| BASE64_STANDARD.encode(day.to_le_bytes());
        let summary = self.is_partitioned.then(|| PartitionSummary {
            contains_null: self.days.contains(&None),
            contains_nan: Some(false),
            lower_bound: self.days.iter().flatten().min().map(bound),
            upper_bound: self.days.iter().flatten().max().map(bound),
        });
        let (file, partitions) = (self.writer.finish(), Some(Vec::from_iter(summary)));
        (Manifest { manifest_path, manifest_length: file.len() as i64, partitions, ..self.listed }, file)
    }
}

/// Reads the manifest list of any writer.
pub fn read_list(file: &[u8]) -> Result<Vec<Manifest>, String> {
    container::read(file)
}

pub fn write_list(manifests: &[Manifest], header: &[(&str, String)]) -> Result<Vec<u8>, String> {
    let mut writer = Writer::new(&list_schema(), header)?;
    manifests.iter().try_for_each(|manifest| writer.push(&json!(manifest)))?;
    Ok(writer.finish())
}

fn list_schema() -> Value {
    let summary = [
        required(509, "contains_null", "boolean"),
        optional(518, "contains_nan", "boolean"),
        optional(510, "lower_bound", "bytes"),
        optional(511, "upper_bound", "bytes"),
    ];
    let fields = [
        required(500, "manifest_path", "string"),
        required(501, "manifest_length", "long"),
        required(502, "partition_spec_id", "int"),
        required(517, "content", "int"),
        required(515, "sequence_number", "long"),
        required(516, "min_sequence_number", "long"),
        required(503, "added_snapshot_id", "long"),
        required(504, "added_files_count", "int"),
        required(505, "existing_files_count", "int"),
        required(506, "deleted_files_count", "int"),
        required(512, "added_rows_count", "long"),
        required(513, "existing_rows_count", "long"),
        required(514, "deleted_rows_count", "long"),
        optional(507, "partitions", json!({ "type": "array", "element-id": 508, "items": record("r508", &summary) })),
        optional(519, "key_metadata", "bytes"),
    ];
    record("manifest_file", &fields)
}

fn entry_schema(day_id: Option<i64>) -> Value {
    let day = day_id.map(|id| optional(id, DAY, json!({ "type": "int", "logicalType": "date" })));
    let map = |key_id: i64, kind: &str| {
        let pair = [required(key_id, "key", "int"), required(key_id + 1, "value", kind)];
        json!({ "type": "array", "logicalType": "map", "items": record(&format!("k{key_id}_v{}", key_id + 1), &pair) })
    };
    let data_file = [
        required(134, "content", "int"),
        required(100, "file_path", "string"),
        required(101, "file_format", "string"),
        required(102, "partition", record("r102", day.as_slice())),
        required(103, "record_count", "long"),
        required(104, "file_size_in_bytes", "long"),
        optional(109, "value_counts", map(119, "long")),
        optional(110, "null_value_counts", map(121, "long")),
        optional(125, "lower_bounds", map(126, "bytes")),
        optional(128, "upper_bounds", map(129, "bytes")),
    ];
    let fields = [
        required(0, "status", "int"),
        optional(1, "snapshot_id", "long"),
        optional(3, "sequence_number", "long"),
        optional(4, "file_sequence_number", "long"),
        required(2, "data_file", record("r2", &data_file)),
    ];
    record("manifest_entry", &fields)
}

fn record(name: &str, fields: &[Value]) -> Value {
    json!({ "type": "record", "name": name, "fields": fields })
}

fn required(id: i64, name: &str, kind: impl Serialize) -> Value {
    json!({ "field-id": id, "name": name, "type": kind })
}

fn optional(id: i64, name: &str, kind: impl Serialize) -> Value {
    json!({ "field-id": id, "name": name, "type": ["null", kind], "default": null })
}

/// With these two limits, a manifest that is small enough for a merge stays below [`container::UNPACKED_BYTES_MAX`].
pub const SUMMARIES_MAX: usize = 100;
pub const BOUND_BYTES_MAX: usize = 48;
/// The name of the partition field. Readers find it by its id.
pub(crate) const DAY: &str = "timestamp_day";
const EXISTING: i32 = 0;
const ADDED: i32 = 1;
