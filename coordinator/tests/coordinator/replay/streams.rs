//! Generates the changes of streams groups.

use thalweg_proto::v1::record::Kind as RecordKind;

use super::*;

/// Most of them follow the stored version; see [`aim`].
pub(super) fn commands() -> impl Strategy<Value = Kind> {
    let member = (Just("m".to_owned()), prop::option::of(1..4i32)).prop_map(|(member_id, epoch)| {
        let active = vec![StreamsTaskSet { subtopology: "0".into(), partitions: vec![0], epochs: vec![1] }];
        let assigned = Some(StreamsTasks { active, standby: Vec::new() });
        let member = epoch.map(|epoch| Box::new(StreamsMember { epoch, assigned, ..Default::default() }));
        StreamsMemberChange { member_id, member }
    });
    let topology = prop::option::weighted(0.8, name()).prop_map(|topic| {
        let subtopology = StreamsSubtopology { id: "0".into(), source_topics: vec![topic?], ..Default::default() };
        Some(StreamsTopology { epoch: 0, subtopologies: vec![subtopology] })
    });
    let id = prop::sample::select(vec!["g", "h"]).prop_map(str::to_owned);
    let parts = (id, 0..9u64, 1..5i32, topology, prop::collection::vec(member, 0..3));
    parts.prop_map(|(group_id, version, epoch, topology, members)| {
        let header = Some(StreamsHeader { version, assignment_epoch: epoch, ..Default::default() });
        let change = ChangeStreamsGroup { group_id, header, previous_epoch: 0, epoch, topology, members };
        Kind::ChangeStreamsGroup(change)
    })
}

/// Makes a change follow the stored group, unless its version is 0. Other kinds stay as they are.
pub(super) fn aim(state: &State, kind: Kind) -> Kind {
    let Kind::ChangeStreamsGroup(mut change) = kind else { return kind };
    if let Some(header) = change.header.as_mut().filter(|header| header.version > 0) {
        let stored = state.all_records().find_map(|record| match record.kind? {
            RecordKind::Streams(StreamsRecord { group_id, part: Some(streams_record::Part::Header(stored)) }) => {
                (group_id == change.group_id).then_some(stored.version)
            }
            _ => None,
        });
        header.version = stored.unwrap_or(0) + 1;
        change.previous_epoch = state.group(&change.group_id).map_or(0, |stored| stored.generation_id);
    }
    Kind::ChangeStreamsGroup(change)
}
