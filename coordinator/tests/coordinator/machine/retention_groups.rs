//! Which topics may have `retention.groups`, and which offsets their leaders get.

use thalweg_coordinator::registry::retention_groups::read_offsets;

use super::*;

fn create(level: u32, configs: &[(&str, &str)]) -> bool {
    Cluster::at_level(level, 1).create_one(configured("t", 1, configs)).0 == 0
}

#[test]
fn the_key_needs_level_13_even_without_a_group() {
    for value in ["", "billing, audit"] {
        assert_eq!([12, 13].map(|level| create(level, &[("retention.groups", value)])), [false, true]);
    }
}

#[test]
fn the_key_needs_a_bounded_list_and_a_topic_that_deletes() {
    assert_eq!([32, 33].map(|count| create(13, &[("retention.groups", &"g,".repeat(count))])), [true, false]);
    assert_eq!([255, 256].map(|count| create(13, &[("retention.groups", &"g".repeat(count))])), [true, false]);
    let with_policy = |policy| create(13, &[("retention.groups", "g"), ("cleanup.policy", policy)]);
    assert_eq!(["compact,delete", "compact"].map(with_policy), [true, false]);
}

#[test]
fn a_leader_gets_the_epoch_of_a_committed_offset_only_if_a_loss_followed_it() {
    let mut cluster = Cluster::new(1);
    cluster.create_one(configured("t", 1, &[("retention.groups", "g")]));
    let mut state = cluster.state().clone();
    let topic_id = read_offsets(&state, NodeId(1)).next().unwrap().topic_id;
    let commit = |leader_epoch: i32| {
        let (group_id, topic, topic_id) = ("g".to_owned(), "t".to_owned(), topic_id.clone());
        Record::Offset(OffsetRecord { group_id, topic, topic_id, offset: 20, leader_epoch, ..Default::default() })
    };
    let loss = Record::AcceptedLoss(AcceptedLossRecord { topic_id: topic_id.clone(), partition: 0, leader_epoch: 4 });
    for (record, epoch) in [(commit(3), -1), (loss, 3), (commit(4), -1)] {
        state.replay_record(&thalweg_proto::v1::Record { kind: Some(record) }).unwrap();
        let row = read_offsets(&state, NodeId(1)).next().unwrap();
        assert_eq!((row.offsets, row.leader_epochs), (vec![20], vec![epoch]));
    }
}
