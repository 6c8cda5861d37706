//! The schema registry's state (docs/internals/decisions/0014). A change applies only to the position that it was decided on, and an id
//! never takes another text. Nothing here parses a schema.

pub(crate) mod table;
#[cfg(test)]
mod tests;

use thalweg_model::ErrorCode;
use thalweg_proto::v1::schema_entry::Kind;
use thalweg_proto::v1::{
    KafkaError, Record, RecoveryRecord, SchemaChange, SchemaEntry, SchemaHead, SchemaPosition, record,
};
use thalweg_proto::{LEVEL_OF_LINKED_SCHEMAS, LEVEL_OF_SCHEMAS};

use self::table::{Digest, SchemaTable, removal};
use super::outcome::Outcome;
use super::state::State;
use super::{error, features};

/// The code of the refusal of a change that was decided on another position.
pub(crate) const CONFLICT: ErrorCode = ErrorCode::InvalidUpdateVersion;

/// A recovery below [`LEVEL_OF_SCHEMAS`] cannot store a head, but the lost state may have reached that level and assigned ids.
pub(crate) fn head(state: &State) -> SchemaHead {
    state.schemas.head.unwrap_or_else(|| SchemaHead {
        position: Some(SchemaPosition { revision: state.recovery_index(), nonce: 0 }),
        last_id: state.recovery().map_or(0, |recovery| skipped_ids(0, recovery)),
    })
}

pub(crate) fn position(state: &State) -> SchemaPosition {
    head(state).position.unwrap_or_default()
}

/// The position once `change` is applied.
pub(crate) fn position_after(change: &SchemaChange) -> SchemaPosition {
    SchemaPosition { revision: change.expected.unwrap_or_default().revision.saturating_add(1), nonce: change.nonce }
}

pub(super) fn decide(state: &State, change: &SchemaChange) -> (Outcome, Vec<Record>) {
    let entries = match changed(state, change) {
        Ok((_, entries)) => entries,
        Err(refused) => return (Outcome::Refused(refused), Vec::new()),
    };
    let ids = entries.iter().filter_map(|entry| match &entry.kind {
        Some(Kind::Schema(schema)) => Some(schema.id),
        Some(_) | None => None,
    });
    let last_id = change.last_id.or(ids.max()).unwrap_or(0).max(head(state).last_id);
    let head = SchemaHead { position: Some(position_after(change)), last_id };
    let records = entries.into_iter().map(record::Kind::SchemaEntry).chain([record::Kind::SchemaHead(head)]);
    (Outcome::Done, records.map(|kind| Record { kind: Some(kind) }).collect())
}

/// The table after the change, and the entries that have an effect.
pub(super) fn changed(state: &State, change: &SchemaChange) -> Result<(SchemaTable, Vec<SchemaEntry>), KafkaError> {
    if change.expected.unwrap_or_default() != position(state) {
        return Err(error(CONFLICT, "another change of the schemas came first"));
    }
    let (mut table, mut entries) = (state.schemas.clone(), Vec::new());
    let mut take = |table: &mut SchemaTable, entry: SchemaEntry| {
        table.replay(&entry).expect("an effective entry has a kind");
        entries.push(entry);
    };
    for entry in &change.entries {
        if let Some(entry) = effect(&table, entry)? {
            take(&mut table, entry);
        }
        if let Some(id) = table.excess_deletion(DELETED_IDS_MAX) {
            take(&mut table, removal(id, &[]));
        }
    }
    Ok((table, entries))
}

/// The entry as it is stored, or `None` if it changes nothing.
fn effect(table: &SchemaTable, entry: &SchemaEntry) -> Result<Option<SchemaEntry>, KafkaError> {
    let invalid = |message: &str| error(ErrorCode::InvalidRequest, message);
    let kind = entry.kind.as_ref().ok_or_else(|| invalid("an entry of the schema registry has no kind"))?;
    let is_stored = table.contains(kind);
    let Kind::Schema(schema) = kind else { return Ok((is_stored || !entry.is_removed).then(|| entry.clone())) };
    let known = table.digest(schema.id);
    if entry.is_removed {
        return Ok(known.filter(|_| is_stored).map(|digest| removal(schema.id, &digest)));
    }
    let digest = Digest::try_from(&schema.digest[..]).ok().filter(|_| schema.id > 0);
    let digest = digest.ok_or_else(|| invalid("a schema needs an id above 0 and a digest of 32 bytes"))?;
    if known.is_some_and(|known| known != digest) {
        let verb = if is_stored { "belongs" } else { "belonged" };
        let message = format!("id {} {verb} to another schema, and records may carry it; use another id", schema.id);
        return Err(error(ErrorCode::PolicyViolation, message));
    }
    Ok((!is_stored || !schema.guid.is_empty()).then(|| entry.clone()))
}

/// Moves the ids of new schemas far from those that copied records carry, even if the source's registry is never read.
///
/// Other registries count from 1 or 100,001. The link's random id separates clusters that have all made this move.
pub(super) fn enter_own_range(state: &State, link_id: [u8; 16]) -> Option<record::Kind> {
    if state.feature_level(features::VERSION) < LEVEL_OF_LINKED_SCHEMAS || head(state).last_id >= OWN_RANGES_START {
        return None;
    }
    let random = u128::from_be_bytes(link_id);
    let position = SchemaPosition { revision: position(state).revision.saturating_add(1), nonce: random as u64 };
    let last_id = OWN_RANGES_START + (random % OWN_RANGES_WIDTH) as i32;
    Some(record::Kind::SchemaHead(SchemaHead { position: Some(position), last_id }))
}

pub(super) fn recovered_head(source: &State, recovery: &RecoveryRecord) -> Option<record::Kind> {
    let skipped = skipped_ids(source.recovery().map_or(0, |last| last.epoch_floor), recovery);
    let position = Some(SchemaPosition { revision: recovery.index, nonce: 0 });
    let head = SchemaHead { position, last_id: head(source).last_id.saturating_add(skipped) };
    (source.feature_level(features::VERSION) >= LEVEL_OF_SCHEMAS).then_some(record::Kind::SchemaHead(head))
}

/// Epochs follow the clock by one a second, but producers register many schemas right after a restore. The scatter puts two
/// restores of one backup far apart.
fn skipped_ids(last_epoch_floor: i32, recovery: &RecoveryRecord) -> i32 {
    let scatter = (i64::from(recovery.epoch_floor) * SCATTER_STEP).rem_euclid(SCATTER_RANGE) as i32;
    recovery.epoch_floor.saturating_sub(last_epoch_floor).saturating_add(ID_MARGIN + scatter)
}

const OWN_RANGES_START: i32 = 1_000_000_000;
const OWN_RANGES_WIDTH: u128 = 500_000_000;
/// Twice the schemas that a registry holds.
const ID_MARGIN: i32 = 1_000_000;
const SCATTER_RANGE: i64 = 10_000_000;
/// The golden section of the range, whose consecutive multiples stay furthest apart.
const SCATTER_STEP: i64 = 6_180_339;
/// Beyond it the lowest are forgotten. Only an import can name them again.
const DELETED_IDS_MAX: usize = 1_000_000;
