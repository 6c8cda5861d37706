//! Workloads that become a problem, and its cause.

use super::*;

impl Scene {
    /// The members commit up to offset 20 of the first partition, and all of the others. Each fails after `seconds`,
    /// and the next starts under a new name as much later.
    fn crash(&mut self, count: usize, seconds: usize) {
        for _ in 0..count {
            let id = format!("app-{}", self.found.len());
            self.join(&id);
            self.work(seconds, seconds, |scene, index| if index == 0 { 20 } else { scene.end(index) });
            self.leave(&id);
            self.pass(seconds);
        }
    }
}

#[test]
fn a_crash_loop_is_a_problem_after_a_minute_with_and_without_a_member() {
    for rates in [&[10][..], &[10, 10]] {
        let mut scene = Scene::new(rates);
        scene.crash(200, 5);
        scene.assert_problem_throughout(2_000 - 80, "rebalancing_repeatedly");
        let found = scene.diagnose();
        assert_eq!((found.topic.as_str(), found.partition, found.offset), ("u", 0, 20));

        scene.pass(180);
        scene.assert_problem_throughout(60, "no_members");
    }
}

#[test]
fn a_crash_loop_is_a_problem_again_ten_minutes_after_a_failover() {
    let mut scene = Scene::new(&[10]);
    scene.crash(10, 5);
    scene.leader.fail_over();
    scene.crash(90, 5);
    scene.assert_problem_throughout(280, "rebalancing_repeatedly");
}

#[test]
fn a_hang_is_a_problem_after_30_s_even_if_other_members_join_and_leave() {
    let mut scene = Scene::running(&[10]);
    scene.pass(25);
    scene.assert_never_a_problem();
    scene.pass(15);
    assert_eq!(scene.assert_is("stuck", true).offset, 1_200);

    scene.pass(40);
    for _ in 0..10 {
        scene.join("b");
        scene.pass(10);
        scene.leave("b");
        scene.pass(10);
    }
    assert!(scene.found[200..].iter().all(|one| one.is_problem && one.offset == 1_200));
    assert_eq!(scene.assert_is("stuck", true).member.unwrap().member_id, "a");
}

#[test]
fn a_backlog_in_another_partition_excuses_a_hang_for_ten_minutes() {
    for (delay, seconds) in [(1, 40), (60, 760)] {
        let mut scene = Scene::new(&[10, 10]);
        scene.join("a");
        scene.trail(200, delay);
        scene.work(seconds, 5, |scene, index| if index == 0 { -1 } else { scene.end(1) - 10 * delay as i64 });
        assert_eq!(scene.assert_is("stuck", true).partition, 0);
    }
}

#[test]
fn one_long_hang_does_not_hide_the_next() {
    let mut scene = Scene::running(&[10]);
    for _ in 0..2 {
        scene.pass(40);
        scene.assert_is("stuck", true);
        scene.pass(500);
        scene.keep_up(90, 5);
    }
    // Twice is the group's rhythm.
    scene.pass(540);
    assert!(!scene.diagnose().is_problem);
}

#[test]
fn a_sink_that_stops_committing_is_a_problem_after_half_a_cycle_more() {
    let mut scene = Scene::new(&[10]);
    scene.join("a");
    scene.keep_up(360, 180);
    scene.pass(250);
    scene.assert_never_a_problem();
    scene.pass(100);
    scene.assert_is("stuck", true);
}

#[test]
fn members_get_ten_minutes_while_the_cycle_is_unknown() {
    let mut scene = Scene::new(&[10]);
    scene.commit_from_outside(0);
    scene.join("a");
    scene.pass(590);
    scene.assert_never_a_problem();
    scene.assert_is("not_committing", false);
    scene.pass(170);
    scene.assert_is("stuck", true);
}

#[test]
fn a_deleted_group_leaves_no_cycle_to_its_successor() {
    let mut scene = Scene::running(&[10]);
    scene.leave("a");
    scene.leader.call(Call::Delete(DeleteRequest { group_ids: vec![GROUP.into()] }));
    scene.commit_from_outside(1_200);
    scene.join("a");
    scene.keep_up(360, 180);
    scene.assert_never_a_problem();
}

#[test]
fn a_dead_job_is_a_problem_after_a_minute_and_a_seek_does_not_revive_it() {
    let mut scene = Scene::running(&[10]);
    scene.leave("a");
    scene.pass(80);
    scene.assert_is("no_members", true);
    scene.commit_from_outside(1_201);
    scene.pass(5);
    assert_eq!(scene.diagnose().condition, "no_members");
    scene.pass(900);
    scene.assert_problem_throughout(840, "no_members");
}

#[test]
fn a_job_that_assigns_its_own_partitions_is_a_problem_once_it_misses_its_cycle() {
    let mut scene = Scene::new(&[10]);
    for _ in 0..6 {
        scene.pass(120);
        scene.commit_from_outside(scene.end(0));
    }
    scene.pass(110);
    scene.assert_is("keeping_up", false);
    scene.assert_never_a_problem();
    scene.pass(170);
    scene.assert_is("no_members", true);
}

#[test]
fn a_scheduled_job_is_a_problem_in_its_first_absence_and_in_a_much_longer_one() {
    let mut scene = Scene::running(&[10]);
    for is_first in [true, false, false] {
        scene.found.clear();
        scene.leave("a");
        scene.pass(1_000);
        scene.join("a");
        scene.keep_up(20, 5);
        assert_eq!(scene.found.iter().any(|one| one.is_problem), is_first);
    }
    scene.leave("a");
    scene.pass(2_000);
    scene.assert_is("no_members", true);
}

#[test]
fn a_slow_group_is_a_problem_until_it_speeds_up_and_learns_when_retention_overtakes_it() {
    let mut scene = Scene::running(&[10]);
    scene.read(60, 5);
    scene.assert_is("falling_behind", false);
    scene.read(940, 5);
    scene.assert_problem_throughout(830, "falling_behind");
    // Retention keeps 36,000 records. The lag is 5,000, and grows by 5 a second.
    let slow = scene.diagnose();
    assert_eq!((slow.count, slow.overtaken_in_ms.map(|ms| (ms + 500) / 1_000)), (5_000, Some(6_200)));
    scene.read(70, 15);
    scene.assert_is("catching_up", false);
}

/// Method: the log's end is reported in steps of five seconds, so that the lag falls at most commits of a slow member.
#[test]
fn a_group_whose_lag_only_grows_is_not_catching_up() {
    for read_rate in [0, 2, 20, 80] {
        let mut scene = Scene::new(&[0]);
        scene.join("a");
        scene.pass(5);
        for second in 0..50 {
            scene.rates = vec![if second % 5 == 0 { 500 } else { 0 }];
            scene.work(1, 1, |scene, index| scene.offset(index) + if second == 0 { 1 } else { read_rate });
            assert!(second < 20 || scene.diagnose().condition != "catching_up", "{read_rate}/s, at {second} s");
        }
        scene.assert_is(if read_rate == 0 { "stuck" } else { "falling_behind" }, read_rate == 0);
    }
}

#[test]
fn a_member_that_keeps_going_back_is_a_problem() {
    let mut scene = Scene::running(&[10]);
    for _ in 0..12 {
        scene.read(20, 10);
        scene.commit(|_, _| 1_200);
    }
    scene.assert_problem_throughout(40, "rewound");
}

#[test]
fn a_member_that_blocks_a_rebalance_is_named_at_once_and_a_problem_when_records_wait() {
    let mut scene = Scene::running(&[10, 10]);
    (scene.rates, scene.is_blocked) = (vec![0, 0], true);
    scene.join("b");
    scene.pass(100);
    scene.assert_is("waiting_for_member", false);
    scene.rates = vec![10, 10];
    scene.pass(80);
    assert_eq!(scene.assert_is("waiting_for_member", true).member.unwrap().member_id, "a");
}

#[test]
fn a_partition_without_an_offset_is_a_problem_after_ten_minutes_if_the_group_commits_in_others() {
    let mut scene = Scene::new(&[10, 10]);
    scene.join("a");
    scene.work(760, 5, |scene, index| if index == 0 { scene.end(0) } else { -1 });
    assert_eq!(scene.assert_is("not_committing", true).partition, 1);
}

#[test]
fn a_partition_without_a_leader_does_not_excuse_a_member_in_the_others() {
    let held = ConfigEntry { key: "retention.groups".into(), value: Some(GROUP.into()) };
    for configs in [vec![], vec![held]] {
        let mut scene = Scene::with_configs(&[10, 10], configs);
        scene.reported_count = 1;
        scene.leader.fail_over();
        scene.join("a");
        scene.keep_up(20, 5);
        scene.pass(80);
        scene.assert_is("stuck", true);
    }
}

#[test]
fn lost_records_and_an_offset_beyond_the_end_are_problems_at_once() {
    let mut scene = Scene::running(&[10]);
    scene.pass(2);
    scene.log_start_offset = 1_210;
    scene.pass(1);
    assert_eq!(scene.assert_is("lost_records", true).count, 10);
    scene.keep_up(5, 5);
    scene.assert_is("lost_records", true);
    scene.commit(|_, _| 50_000);
    scene.pass(6);
    scene.assert_is("beyond_end", true);
}

#[test]
fn a_loop_of_commits_is_a_problem_on_a_quiet_topic() {
    let mut scene = Scene::running(&[10]);
    scene.pass(10);
    scene.rates = vec![0];
    for offset in [1_215, 1_220, 1_210].repeat(12) {
        scene.work(5, 5, |_, _| offset);
    }
    assert!(scene.found.iter().rev().take(80).all(|one| one.is_problem));
    scene.assert_is("rewound", true);

    scene.keep_up(10, 5);
    scene.assert_is("keeping_up", false);
}

#[test]
fn a_wait_for_the_first_record_does_not_hide_a_later_hang() {
    let mut scene = Scene::new(&[0]);
    scene.join("a");
    scene.pass(130);
    scene.rates = vec![10];
    scene.keep_up(30, 5);
    scene.pass(40);
    scene.assert_is("stuck", true);
}

#[test]
fn a_slow_group_stays_a_problem_between_batch_writes() {
    let mut scene = Scene::running(&[1]);
    for _ in 0..10 {
        scene.rates = vec![60];
        scene.read(5, 1);
        scene.rates = vec![0];
        scene.read(95, 1);
    }
    scene.assert_problem_throughout(500, "falling_behind");
}

#[test]
fn offsets_at_the_ends_of_their_range_overflow_nothing() {
    let mut scene = Scene::running(&[10]);
    for offset in [-1, i64::MAX, i64::MIN, 0, i64::MAX] {
        scene.send_commit("a", scene.members["a"].0, vec![(0, offset)]);
        scene.pass(7);
        scene.leader.call(Call::Explain(ExplainRequest { group_id: GROUP.into() }));
    }
    scene.assert_is("beyond_end", true);
}
