//! Generates the changes of the schema registry.

use thalweg_proto::v1::record::Kind as RecordKind;
use thalweg_proto::v1::schema_entry::Kind as Entry;

use super::*;

/// Most of them expect the stored position; see [`aim`].
pub(super) fn commands() -> impl Strategy<Value = Kind> {
    let kind = prop_oneof![
        (0..6i32, prop::bool::weighted(0.2), name()).prop_map(|(id, is_other, text)| {
            let digest = vec![u8::from(is_other); 32].into();
            Entry::Schema(SchemaRecord { id, digest, text: text.into(), ..Default::default() })
        }),
        (name(), 1..3i32, 1..6i32, any::<bool>()).prop_map(|(subject, version, id, is_soft_deleted)| {
            Entry::Version(SchemaVersionRecord { subject, version, id, is_soft_deleted })
        }),
        (name(), any::<Option<bool>>()).prop_map(|(subject, normalize)| {
            Entry::Settings(SchemaSettingsRecord { subject, normalize, ..Default::default() })
        }),
    ];
    let entry =
        (kind, prop::bool::weighted(0.3)).prop_map(|(kind, is_removed)| SchemaEntry { kind: Some(kind), is_removed });
    (0..9u64, prop::collection::vec(entry, 0..4)).prop_map(|(nonce, entries)| {
        Kind::ChangeSchemas(SchemaChange { expected: None, nonce, entries, last_id: None })
    })
}

/// Makes a change expect the stored position, unless its nonce is 0. Other kinds stay as they are.
pub(super) fn aim(state: &State, kind: Kind) -> Kind {
    let Kind::ChangeSchemas(mut change) = kind else { return kind };
    let stored = state.all_records().find_map(|record| match record.kind? {
        RecordKind::SchemaHead(head) => head.position,
        _ => None,
    });
    change.expected = stored.filter(|_| change.nonce > 0);
    Kind::ChangeSchemas(change)
}
