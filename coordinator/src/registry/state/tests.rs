//! The indexes agree with a walk over the tables, and a clone never changes.

use proptest::prelude::*;
use thalweg_proto::v1::{OffsetRecord, OffsetRemoved, TopicRemoved};

use super::*;

const NAMES: [&str; 4] = ["a.b_c", "a_b.c", "a_b_c", "d"];

fn kinds() -> impl Strategy<Value = Kind> {
    let ids = prop::sample::subsequence(vec![0, 1, 2], 0..=3).prop_shuffle();
    (0..8_u8, 0..4_u8, 0..3_i32, ids, -1..3_i32, any::<bool>()).prop_map(
        |(choice, topic, partition, replicas, leader, flag)| {
            let (name, topic_id) = (NAMES[usize::from(topic)].to_owned(), id_bytes(TopicId([topic * 85; 16])));
            let group_id = leader.to_string();
            match choice {
                0 => {
                    let flushed_index = partition as u64;
                    Kind::Topic(TopicRecord { name, topic_id, grows: flag, flushed_index, ..Default::default() })
                }
                1 => Kind::TopicRemoved(TopicRemoved { name, topic_id }),
                2 => Kind::Offset(OffsetRecord { group_id, topic: name, partition, ..Default::default() }),
                3 => Kind::OffsetRemoved(OffsetRemoved { group_id, topic: name, partition }),
                _ => {
                    let adding = replicas.iter().copied().take(flag.into()).collect();
                    Kind::Partition(PartitionRecord {
                        topic_id,
                        partition,
                        replicas,
                        leader,
                        adding,
                        ..Default::default()
                    })
                }
            }
        },
    )
}

fn check_indexes(state: &State) {
    let all = || state.partitions();
    assert_eq!(state.partition_count(), all().count());
    assert_eq!(state.leaderless_count(), all().filter(|one| one.2.leader.is_none()).count());
    let is_preferred = |one: &Partition| one.leader.is_some() && one.leader == one.replicas.first().copied();
    assert!(state.unpreferred_partitions().eq(all().filter(|one| !is_preferred(one.2))));
    for broker in (0..3).map(NodeId) {
        assert!(state.partitions_on(broker).eq(all().filter(|one| one.2.replicas.contains(&broker))));
        assert_eq!(state.replica_count(broker), state.partitions_on(broker).count());
    }
    for factor in 0..5 {
        let mut growing = state.topics().filter(|(_, topic)| topic.grows).flat_map(|one| state.partitions_of(one.1.id));
        let can_grow = growing.any(|(_, one)| !one.is_moving() && (1..factor).contains(&one.replicas.len()));
        assert_eq!(state.can_grow_to(factor), can_grow);
    }
    for index in 0..3 {
        let later = state.topics().map(|(_, topic)| topic.flushed_index).filter(|flushed| *flushed > index);
        assert_eq!(state.next_flushed_index(index), later.min());
    }
    for name in NAMES {
        let first = state.topics().map(|one| one.0).find(|other| other.replace('.', "_") == name.replace('.', "_"));
        assert_eq!(state.colliding_topic(name), first);
        assert!(state.offsets_in(name).eq(state.offsets().filter_map(|(group, all)| Some((group, all.get(name)?)))));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn indexes_match_the_tables_and_clones_keep_their_records(kinds in prop::collection::vec(kinds(), 0..60)) {
        let mut state = State::default();
        for kind in kinds {
            let (clone, records) = (state.clone(), state.all_records().collect::<Vec<_>>());
            state.replay_record(&Record { kind: Some(kind) }).unwrap();
            assert!(clone.all_records().eq(records));
            check_indexes(&state);
        }
        assert!(state.fed_records().eq(state.all_records().filter(is_for_brokers)));
        let mut replayed = State::default();
        state.all_records().for_each(|record| replayed.replay_record(&record).unwrap());
        assert_eq!(replayed, state);
    }
}

#[test]
fn a_clone_shares_the_entries_that_do_not_change() {
    let (mut state, topic) = (State::default(), TopicId([1; 16]));
    let offset = |group: &str| {
        let offset = OffsetRecord { group_id: group.to_owned(), topic: "t".to_owned(), ..Default::default() };
        Record { kind: Some(Kind::Offset(offset)) }
    };
    let partition = |index| record_of_partition(topic, index, &Partition::new(vec![NodeId(1)]));
    for record in [partition(0), partition(1), offset("a"), offset("b")] {
        state.replay_record(&record).unwrap();
    }
    let clone = state.clone();
    state.replay_record(&partition(0)).unwrap();
    state.replay_record(&offset("a")).unwrap();
    assert!(std::ptr::eq(state.partition(topic, 1).unwrap(), clone.partition(topic, 1).unwrap()));
    assert!(std::ptr::eq(state.offsets_of("b").unwrap(), clone.offsets_of("b").unwrap()));
}
