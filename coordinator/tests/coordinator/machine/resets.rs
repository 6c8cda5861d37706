//! Which commands are resets of offsets, and what a group keeps of its last one.

use super::*;

impl Cluster {
    /// With topic `t`, and an empty group `g` that has had members and is at offset 5.
    fn with_former_members(level: u32) -> Cluster {
        let mut cluster = Cluster::at_level(level, 1);
        cluster.create_one(topic("t", 2, 1));
        let group = GroupRecord {
            group_id: "g".into(),
            protocol_type: "consumer".into(),
            generation_id: 1,
            ..Default::default()
        };
        cluster.apply(Kind::SaveGeneration(SaveGeneration { group: Some(group) }));
        cluster.commit("g", 5);
        cluster
    }

    /// Returns the former offsets that the commit reports as reset.
    fn reset(&mut self, commit: GroupCommit) -> Vec<i64> {
        let (Outcome::Committed(result), _) = self.apply(Kind::CommitOffsets(commit)) else { panic!() };
        result.reset.iter().flat_map(|topic| &topic.partitions).map(|one| one.former_offset).collect()
    }

    fn stored_resets(&self) -> Vec<GroupReset> {
        let records = self.state().all_records().filter_map(|record| record.kind);
        records.filter_map(|kind| if let Record::GroupReset(one) = kind { one.reset } else { None }).collect()
    }

    fn stored_offsets(&self) -> Vec<i64> {
        let topics = self.stored_resets().into_iter().flat_map(|reset| reset.topics);
        topics.flat_map(|topic| topic.partitions).map(|one| one.former_offset).collect()
    }
}

fn by_user(group_id: &str, offsets: &[i64]) -> GroupCommit {
    let offset = |(partition, offset): (i32, &i64)| CommitOffset {
        topic: "t".into(),
        partition,
        offset: *offset,
        ..Default::default()
    };
    let (offsets, user) = ((0..).zip(offsets).map(offset).collect(), Some("User:a".into()));
    GroupCommit { group_id: group_id.into(), generation_id: -1, offsets, user, ..Default::default() }
}

#[test]
fn in_a_group_that_never_had_members_only_a_seek_is_a_reset() {
    let mut cluster = Cluster::with_former_members(features::LEVEL);
    assert!(cluster.reset(by_user("own", &[1])).is_empty() && cluster.reset(by_user("own", &[2])).is_empty());
    assert_eq!(cluster.stored_resets(), []);
    assert_eq!(cluster.reset(GroupCommit { is_seek: true, ..by_user("own", &[9, 9]) }), [2, -1]);
    cluster.reset(by_user("own", &[10]));
    assert_eq!(cluster.stored_offsets(), [2, -1]);
}

#[test]
fn a_retry_keeps_the_former_offsets_and_another_reset_replaces_them() {
    let mut cluster = Cluster::with_former_members(features::LEVEL);
    assert_eq!([cluster.reset(by_user("g", &[9])), cluster.reset(by_user("g", &[9]))], [[5], [9]]);
    assert_eq!(cluster.stored_offsets(), [5]);
    // The group has read on since, so an undo must not go back to 5.
    cluster.commit("g", 20);
    cluster.reset(by_user("g", &[20]));
    assert_eq!(cluster.stored_offsets(), [20]);
}

#[test]
fn a_reset_goes_with_its_group_whether_that_is_deleted_or_expires() {
    let expiry = ExpireOffsets { group_ids: vec!["g".into()], retention_ms: 0 };
    for removal in [Kind::DeleteGroup(DeleteGroup { group_id: "g".into() }), Kind::ExpireOffsets(expiry)] {
        let mut cluster = Cluster::with_former_members(features::LEVEL);
        cluster.reset(by_user("g", &[9]));
        assert_eq!(cluster.stored_resets().len(), 1);
        cluster.apply(removal);
        assert_eq!(cluster.stored_resets(), []);
    }
}

#[test]
fn below_level_16_a_reset_is_reported_and_not_stored() {
    let mut cluster = Cluster::with_former_members(15);
    assert_eq!((cluster.reset(by_user("g", &[9])), cluster.stored_resets()), (vec![5], vec![]));
}

#[test]
fn large_metadata_is_left_out() {
    let mut cluster = Cluster::with_former_members(features::LEVEL);
    for (bytes, kept) in [(512, 512), (513, 0)] {
        let mut commit = by_user("g", &[7]);
        commit.offsets[0].metadata = "m".repeat(bytes);
        cluster.reset(commit);
        cluster.reset(by_user("g", &[8]));
        let reset = cluster.stored_resets().remove(0);
        assert_eq!((reset.topics[0].partitions[0].former_metadata.len(), reset.lacks_metadata), (kept, kept == 0));
    }
}
