//! A paused group is no problem until retention threatens its records.

use super::*;

impl Scene {
    /// `partitions` is empty for the whole group.
    fn change_pause(&mut self, is_resume: bool, partitions: &[i32]) {
        let topics =
            (!partitions.is_empty()).then(|| SelectedTopic { name: "u".into(), partitions: partitions.to_vec() });
        let change = ChangePause {
            group_id: GROUP.into(),
            is_resume,
            topics: Vec::from_iter(topics),
            user: "User:alice".into(),
            ..ChangePause::default()
        };
        let request = ChangePauseRequest { change: Some(change), ..ChangePauseRequest::default() };
        let ticket = self.leader.call(Call::ChangePause(request));
        let Reply::ChangePause(response) = self.leader.reply(ticket) else { panic!() };
        assert_eq!((code(&response.error), response.without_offset), (0, Vec::new()));
        self.pass(5);
    }
}

#[test]
fn a_pause_is_no_problem_and_neither_is_the_backlog_after_it() {
    for (partitions, has_members) in [(&[][..], true), (&[1], true), (&[], false)] {
        let mut scene = Scene::running(&[10, 10]);
        scene.change_pause(false, partitions);
        if !has_members {
            scene.leave("a");
        }
        scene.keep_up(900, 5);
        let found = scene.assert_is("paused", false);
        let paused_count = if partitions.is_empty() { 2 } else { 1 };
        assert_eq!((found.topics[0].paused_count, found.pause.unwrap().user.as_str()), (paused_count, "User:alice"));
        assert_eq!(found.topics[0].lag, Some(9_050 * i64::from(paused_count)));

        if !has_members {
            scene.join("a");
        }
        scene.change_pause(true, &[]);
        scene.read(600, 30);
        scene.assert_is("keeping_up", false);
        scene.assert_never_a_problem();
    }
}

#[test]
fn a_group_that_was_behind_before_its_pause_may_catch_up_after_it() {
    let mut scene = Scene::running(&[10]);
    scene.read(60, 5);
    scene.change_pause(false, &[]);
    scene.pass(300);
    scene.change_pause(true, &[]);
    scene.read(200, 12);
    scene.assert_never_a_problem();
}

#[test]
fn a_pause_hides_no_problem_of_the_other_partitions_or_after_its_end() {
    let mut scene = Scene::running(&[10, 10]);
    scene.change_pause(false, &[0]);
    scene.keep_up(60, 5);
    scene.pass(120);
    let found = scene.assert_is("stuck", true);
    assert_eq!((found.partition, found.other_count, found.can_pause, found.can_assign), (1, 0, true, false));

    scene.change_pause(true, &[]);
    scene.pass(120);
    assert_eq!(scene.assert_is("stuck", true).other_count, 1);
}

#[test]
fn retention_makes_a_pause_a_problem_before_it_deletes_a_record_also_after_a_failover() {
    for has_failover in [false, true] {
        let mut scene = Scene::running(&[1]);
        scene.change_pause(false, &[]);
        scene.pass(2_000);
        if has_failover {
            scene.leader.fail_over();
        }
        scene.pass(600);
        scene.assert_never_a_problem();
        scene.pass(800);
        assert!(scene.assert_is("paused", true).overtaken_in_ms.is_some_and(|ms| (1..900_000).contains(&ms)));

        scene.log_start_offset = scene.offset(0) + 7;
        scene.pass(1);
        assert_eq!(scene.assert_is("lost_records", true).count, 7);
    }
}

#[test]
fn a_pause_hides_no_problem_of_a_consumer_that_it_cannot_reach() {
    let mut scene = Scene::new(&[10]);
    for _ in 0..10 {
        scene.pass(5);
        scene.commit_from_outside(scene.end(0));
    }
    scene.change_pause(false, &[]);
    scene.pass(200);
    scene.assert_is("no_members", true);
}

#[test]
fn retention_by_age_does_not_threaten_a_group_that_it_waits_for() {
    let hold = ConfigEntry { key: "retention.groups".into(), value: Some(GROUP.into()) };
    let mut scene = Scene::with_configs(&[1], vec![hold]);
    scene.join("a");
    scene.keep_up(20, 5);
    scene.change_pause(false, &[]);
    scene.pass(4_000);
    scene.assert_never_a_problem();
}
