//! Expiry and listings visit a large registry in several steps.

use thalweg_proto::v1::command::Kind;

use super::*;
use crate::session::LiveGroups;

impl Leader {
    /// Fires timers until `ms` have passed. Returns the commands of each step, which are not applied.
    fn proposed_steps(&mut self, ms: u64) -> Vec<Vec<Kind>> {
        let (end, mut steps) = (self.now.plus_ms(ms), Vec::new());
        self.hold = true;
        while self.session.next_deadline() <= end {
            self.now = self.session.next_deadline();
            self.event(Event::Tick);
            let kinds = self.held.drain(..).filter_map(|effect| match effect {
                Effect::Propose(_, command) => command.kind,
                Effect::Reply(..) | Effect::Probe(..) => None,
            });
            steps.push(kinds.collect());
        }
        steps
    }
}

fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{number:05}")).collect()
}

#[test]
fn each_round_of_the_expiry_visits_every_group_once_and_a_step_at_most_a_thousand() {
    let mut leader = Leader::new();
    let group = |group_id| record::Kind::Group(GroupRecord { group_id, ..Default::default() });
    let share =
        |group_id| record::Kind::ShareGroup(ShareGroupRecord { group_id, empty_since_ms: 1, ..Default::default() });
    leader.plant(names(2_500).into_iter().map(group).chain(names(3_500).into_iter().map(share)));
    for _ in 0..2 {
        let (mut groups, mut shares) = (Vec::new(), Vec::new());
        for step in leader.proposed_steps(601_000) {
            let before = (groups.len(), shares.len());
            for kind in step {
                match kind {
                    Kind::ExpireOffsets(command) => groups.extend(command.group_ids),
                    Kind::ExpireShareGroups(command) => shares.extend(command.group_ids),
                    other => panic!("{other:?}"),
                }
            }
            assert!(groups.len() - before.0 <= 1_000 && shares.len() - before.1 <= 1_000);
        }
        assert_eq!((groups, shares), (names(2_500), names(3_500)));
    }
}

#[test]
fn groups_with_many_offsets_expire_in_different_steps() {
    let mut leader = Leader::new();
    for group_id in names(2) {
        let offset = |partition| OffsetRecord { group_id: group_id.clone(), partition, ..Default::default() };
        leader.plant([record::Kind::Group(GroupRecord { group_id: group_id.clone(), ..Default::default() })]);
        leader.plant((0..10_000).map(offset).map(record::Kind::Offset));
    }
    assert_eq!(leader.proposed_steps(601_000).iter().filter(|step| !step.is_empty()).count(), 2);
}

/// Method: the last ids of the table are the longest idle.
#[test]
fn transactional_ids_are_read_in_slices_and_the_longest_idle_expire_first() {
    let mut leader = Leader::new();
    leader.plant((0..).zip(names(12_000)).map(|(producer_id, transactional_id)| {
        let updated_at_ms = -producer_id;
        record::Kind::TransactionalId(TransactionalIdRecord {
            transactional_id,
            producer_id,
            updated_at_ms,
            ..Default::default()
        })
    }));
    leader.fail_over();
    let mut left = Vec::new();
    for ms in [0, 10, 10, 10] {
        leader.pass_ms(ms);
        let ids = leader.machine.state().transactions();
        left.push((ids.id_count(), ids.all().map(|record| record.producer_id).max()));
    }
    assert_eq!(left, [(12_000, Some(11_999)), (7_000, Some(6_999)), (2_000, Some(1_999)), (0, None)]);
}

#[test]
fn live_groups_are_read_in_slices() {
    let mut leader = Leader::new();
    for group_id in names(1_200) {
        leader.join(JoinRequest { group_id, api_version: 3, ..joining("", "c") });
    }
    let mut live = LiveGroups::default();
    assert_eq!([(); 3].map(|()| live.read_slice(&leader.session)), [false, false, true]);
    let listed = live.list(leader.machine.state(), &ListRequest::default()).groups;
    assert!(listed.iter().map(|group| &group.group_id).eq(&names(1_200)));
    assert!(listed.iter().all(|group| group.state == "CompletingRebalance"));
}
