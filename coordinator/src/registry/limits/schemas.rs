//! The limits on changes of the schema registry.

use thalweg_model::ErrorCode;
use thalweg_proto::v1::SchemaChange;
use thalweg_proto::v1::schema_entry::Kind;
use thalweg_proto::{LEVEL_OF_SCHEMAS, SCHEMAS_NEED_LEVEL};

use super::{Checked, State, check_bytes, check_count};
use crate::registry::{error, features, schemas};

pub(crate) fn check(change: &SchemaChange) -> Checked {
    check_count(change.entries.len(), CHANGE_ENTRIES_MAX, "entries of the schema registry")?;
    for kind in change.entries.iter().filter_map(|entry| entry.kind.as_ref()) {
        match kind {
            Kind::Schema(schema) => {
                check_length("a schema", schema.text.len(), TEXT_BYTES_MAX)?;
                check_length("a digest", schema.digest.len(), WORD_BYTES_MAX)?;
                check_length("a GUID", schema.guid.len(), WORD_BYTES_MAX)?;
                for reference in &schema.references {
                    check_length("a reference's name", reference.name.len(), NAME_BYTES_MAX)?;
                    check_length("a subject", reference.subject.len(), NAME_BYTES_MAX)?;
                }
            }
            Kind::Version(version) => check_length("a subject", version.subject.len(), NAME_BYTES_MAX)?,
            Kind::Settings(settings) => {
                check_length("a subject", settings.subject.len(), NAME_BYTES_MAX)?;
                check_length("a setting", settings.compatibility.len().max(settings.mode.len()), WORD_BYTES_MAX)?;
            }
        }
    }
    check_bytes(change, CHANGE_BYTES_MAX)
}

/// Every refusal that depends on the state. The totals are exact, because the change applies only to this state.
pub(crate) fn check_room(state: &State, change: &SchemaChange) -> Checked {
    if state.feature_level(features::VERSION) < LEVEL_OF_SCHEMAS {
        return Err(error(ErrorCode::UnsupportedVersion, SCHEMAS_NEED_LEVEL));
    }
    check_totals(state, change, ENTRIES_MAX, BYTES_MAX)
}

/// Only a new key is refused, so deletions pass, and so do soft deletions and changes of stored settings.
pub(in crate::registry) fn check_totals(
    state: &State,
    change: &SchemaChange,
    count_max: usize,
    bytes_max: usize,
) -> Checked {
    let (after, entries) = schemas::changed(state, change)?;
    let mut stored = entries.iter().filter(|entry| !entry.is_removed).filter_map(|entry| entry.kind.as_ref());
    if (after.entry_count() <= count_max && after.bytes() <= bytes_max)
        || stored.all(|kind| state.schemas.contains(kind))
    {
        return Ok(());
    }
    let message = format!(
        "the schema registry holds at most {count_max} schemas, versions and settings, and {} MiB; delete some permanently",
        bytes_max >> 20
    );
    Err(error(ErrorCode::PolicyViolation, message))
}

fn check_length(name: &str, bytes: usize, max: usize) -> Checked {
    if bytes <= max {
        return Ok(());
    }
    Err(error(ErrorCode::InvalidRequest, format!("{name} has {bytes} bytes, and the limit is {max}")))
}

const CHANGE_ENTRIES_MAX: usize = 10_000;
const CHANGE_BYTES_MAX: usize = 2 << 20;
const TEXT_BYTES_MAX: usize = 1 << 20;
const NAME_BYTES_MAX: usize = 1_024;
const WORD_BYTES_MAX: usize = 64;
/// A schema with one version is two entries.
const ENTRIES_MAX: usize = 1_000_000;
/// A quarter of the largest backup that a bucket takes.
const BYTES_MAX: usize = 512 << 20;
