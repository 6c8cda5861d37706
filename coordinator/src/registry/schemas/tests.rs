use prost::Message;
use thalweg_model::Timestamp;
use thalweg_proto::v1::{FeatureRecord, SchemaRecord, SchemaSettingsRecord, SchemaVersionRecord};

use super::*;
use crate::registry::limits;
use crate::registry::recovery::{self, RecoverySource};

fn at_level(level: u32) -> State {
    let feature = record::Kind::Feature(FeatureRecord { name: features::VERSION.into(), level });
    replayed([Record { kind: Some(feature) }])
}

fn replayed(records: impl IntoIterator<Item = Record>) -> State {
    let mut state = State::default();
    records.into_iter().for_each(|record| state.replay_record(&record).unwrap());
    state
}

fn schema(id: i32, digest: u8, text: &str) -> SchemaEntry {
    let schema =
        SchemaRecord { id, digest: vec![digest; 32].into(), text: text.to_owned().into(), ..Default::default() };
    SchemaEntry { kind: Some(Kind::Schema(schema)), is_removed: false }
}

fn version(subject: &str, is_soft_deleted: bool) -> SchemaEntry {
    let version = SchemaVersionRecord { subject: subject.into(), version: 1, id: 1, is_soft_deleted };
    SchemaEntry { kind: Some(Kind::Version(version)), is_removed: false }
}

fn next(state: &State, entries: Vec<SchemaEntry>) -> SchemaChange {
    SchemaChange { expected: Some(position(state)), nonce: 7, entries, last_id: None }
}

fn submit(state: &mut State, change: &SchemaChange) -> Result<(), KafkaError> {
    let (outcome, records) = decide(state, change);
    records.iter().for_each(|record| state.replay_record(record).unwrap());
    if let Outcome::Refused(refused) = outcome { Err(refused) } else { Ok(()) }
}

fn apply(state: &mut State, entries: Vec<SchemaEntry>) -> Result<(), KafkaError> {
    submit(state, &next(state, entries))
}

fn restored(source: &State, seconds: i64) -> State {
    let now = Timestamp(1_900_000_000_000 + seconds * 1_000);
    let plan = recovery::plan(source, RecoverySource::default(), now, &[]).unwrap();
    replayed(recovery::records(source, &plan, now))
}

#[test]
fn of_two_changes_of_one_position_only_the_first_applies() {
    let mut state = at_level(12);
    let [first, second] = [1, 2].map(|id| next(&state, vec![schema(id, 1, "a")]));
    submit(&mut state, &first).unwrap();
    for late in [first, second] {
        assert_eq!(submit(&mut state, &late).unwrap_err().code, i32::from(CONFLICT.code()));
    }
    assert_eq!(Vec::from_iter(state.schemas.entries()), [schema(1, 1, "a")]);
}

#[test]
fn an_id_takes_no_other_text_even_after_its_deletion() {
    let mut state = at_level(12);
    apply(&mut state, vec![schema(5, 1, "a")]).unwrap();
    apply(&mut state, vec![schema(5, 1, "a, spelled differently")]).unwrap();
    assert_eq!(Vec::from_iter(state.schemas.entries()), [schema(5, 1, "a")]);
    let before = state.clone();
    for entries in [vec![version("s", false), schema(5, 2, "b")], vec![removal(5, &[]), schema(5, 2, "b")]] {
        assert!(apply(&mut state, entries).unwrap_err().message.contains("id 5"));
        assert_eq!(state, before);
    }
    apply(&mut state, vec![removal(5, &[9; 32]), removal(5, &[]), removal(6, &[])]).unwrap();
    let mut state = replayed(state.all_records());
    assert_eq!((state.schemas.entry_count(), state.schemas.bytes(), head(&state).last_id), (0, 0, 5));
    assert_eq!([0, 1].map(|count_max| state.schemas.excess_deletion(count_max)), [Some(5), None]);
    assert!(apply(&mut state, vec![schema(5, 2, "b")]).unwrap_err().message.contains("belonged"));
    apply(&mut state, vec![schema(5, 1, "a"), schema(2, 2, "b")]).unwrap();
    assert_eq!((state.schemas.entry_count(), head(&state).last_id), (2, 5));
}

#[test]
fn the_table_returns_and_counts_the_last_entry_of_each_key() {
    let entry = |kind| SchemaEntry { kind: Some(kind), is_removed: false };
    let numbered = |subject: &str, version, is_soft_deleted| {
        entry(Kind::Version(SchemaVersionRecord { subject: subject.into(), version, id: version + 1, is_soft_deleted }))
    };
    let removed = |entry| SchemaEntry { is_removed: true, ..entry };
    let settings = entry(Kind::Settings(SchemaSettingsRecord { subject: "a".into(), ..Default::default() }));
    let mut entries = vec![settings.clone(), numbered("gone", 1, false), schema(1, 1, "a")];
    entries.extend([300, 1, 2, 3].map(|version| numbered("s", version, false)));
    entries.extend([numbered("s", 3, true), removed(numbered("s", 2, false)), removed(numbered("gone", 1, false))]);
    let mut state = at_level(12);
    apply(&mut state, entries).unwrap();

    let kept =
        [schema(1, 1, "a"), numbered("s", 1, false), numbered("s", 3, true), numbered("s", 300, false), settings];
    assert_eq!(Vec::from_iter(state.schemas.entries()), kept);
    assert_eq!(state.schemas.entry_count(), kept.len());
    assert_eq!(state.schemas.bytes(), kept.iter().map(Message::encoded_len).sum::<usize>());
    assert_eq!(replayed(state.all_records()).schemas, state.schemas);
}

/// Method: each backup is restored once a second for a minute.
#[test]
fn a_recovery_repeats_no_id_and_no_position() {
    let mut used = at_level(12);
    apply(&mut used, vec![schema(100_000_000, 1, "a")]).unwrap();
    let recovered_before = [restored(&used, 0), restored(&at_level(11), 0)];
    for backup in [at_level(11), at_level(12), used].into_iter().chain(recovered_before) {
        let restores = Vec::from_iter((2_000..=2_060).map(|seconds| restored(&backup, seconds)));
        assert!(restores.iter().all(|one| one.schemas.entries().eq(backup.schemas.entries())));
        let revisions = std::iter::once(&backup).chain(&restores).map(|one| position(one).revision);
        assert!(revisions.is_sorted_by(|earlier, later| earlier + 50 < *later));
        let mut ids = Vec::from_iter(restores.iter().map(|one| head(one).last_id));
        ids.sort_unstable();
        assert!(ids.is_sorted_by(|lower, higher| lower + 50_000 < *higher), "{ids:?}");
        // Below the level, no head is stored and the backup has assigned no id.
        assert!(ids[0] >= backup.schemas.head.map_or(0, |head| head.last_id) + ID_MARGIN);
    }
    assert_eq!(restored(&at_level(11), 0).schemas.records().count(), 0, "an earlier release must read the store");
}

#[test]
fn a_full_registry_refuses_additions_and_takes_deletions() {
    let mut state = at_level(12);
    apply(&mut state, vec![schema(1, 1, "a"), version("s", false)]).unwrap();
    for (count_max, bytes_max) in [(2, usize::MAX), (usize::MAX, state.schemas.bytes())] {
        let fits =
            |entries| limits::schemas::check_totals(&state, &next(&state, entries), count_max, bytes_max).is_ok();
        assert!(!fits(vec![version("t", false)]));
        assert!(fits(vec![version("s", true)]));
        assert!(fits(vec![removal(1, &[])]));
    }
}

#[test]
fn oversized_changes_are_refused_before_raft() {
    let state = at_level(12);
    let passes = |entries| limits::schemas::check(&next(&state, entries)).is_ok();
    let text = "x".repeat(1 << 20);
    assert!(passes(vec![schema(1, 1, &text), version(&text[..1_024], false)]));
    assert!(passes(vec![removal(1, &[]); 10_000]));
    assert!(!passes(vec![removal(1, &[]); 10_001]));
    assert!(!passes(vec![schema(1, 1, &format!("{text}x"))]));
    assert!(!passes(vec![schema(1, 1, &text); 2]));
    assert!(!passes(vec![version(&text[..1_025], false)]));
    let refused = limits::schemas::check_room(&at_level(11), &next(&state, Vec::new())).unwrap_err();
    assert!(refused.message.contains("finalize"), "{refused:?}");
}

#[test]
fn a_registry_enters_its_own_range_once_and_copied_ids_do_not_move_it() {
    assert_eq!(enter_own_range(&at_level(12), [1; 16]), None);
    let mut state = at_level(13);
    let decided_before = next(&state, vec![schema(1, 1, "a")]);
    state.replay_record(&Record { kind: enter_own_range(&state, [1; 16]) }).unwrap();
    assert!(submit(&mut state, &decided_before).is_err());
    assert_eq!(enter_own_range(&state, [2; 16]), None);
    let last_id = head(&state).last_id;
    let copy = SchemaChange { last_id: Some(0), ..next(&state, vec![schema(i32::MAX, 1, "a")]) };
    submit(&mut state, &copy).unwrap();
    assert_eq!(head(&state).last_id, last_id);
}
