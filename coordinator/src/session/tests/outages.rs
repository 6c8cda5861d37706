//! Group members while a broker is silent. The lease is 9 s.

use super::*;

/// Brokers 1 and 2 have just been heard.
struct Scene {
    leader: Leader,
    beats: [BrokerHeartbeatRequest; 2],
}

impl Scene {
    fn new() -> Scene {
        let mut leader = Leader::new();
        let beats = [leader.live(1), leader.live(2)];
        leader.create(2, 2);
        leader.create_u(2);
        Scene { leader, beats }
    }

    /// The first `heard_count` brokers send a heartbeat each second.
    fn pass(&mut self, seconds: u32, heard_count: usize) {
        for _ in 0..seconds {
            self.leader.pass_ms(1_000);
            for beat in &self.beats[..heard_count] {
                let metadata_index = self.leader.machine.feed_index();
                self.leader.call(Call::BrokerHeartbeat(BrokerHeartbeatRequest { metadata_index, ..beat.clone() }));
            }
        }
    }

    /// With a session of 10 s.
    fn with_a_member_of_each_type() -> Scene {
        let mut scene = Scene::new();
        scene.leader.stable_one();
        scene.leader.call(Call::ConsumerHeartbeats(vec![ConsumerHeartbeat {
            group_id: "c".into(),
            ..consumers::beat("a", 0)
        }]));
        scene
            .leader
            .call(Call::StreamsHeartbeat(Box::new(StreamsHeartbeat { group_id: "s".into(), ..streams::beat("a", 0) })));

        let (group_id, member_id, topics) = ("q".into(), "a".into(), vec!["t".into()]);
        let member =
            Some(ShareMemberRecord { group_id, member_id, topics, session_timeout_ms: 10_000, ..Default::default() });
        scene.leader.call(Call::ShareHeartbeat(ShareHeartbeatRequest {
            member,
            member_epoch: 0,
            has_topics: true,
            member_count_max: 1,
        }));
        scene
    }

    fn have_members(&self) -> [bool; 4] {
        let state = self.leader.machine.state();
        [
            state.group(GROUP).is_some_and(|group| !group.members.is_empty()),
            state.consumers.has_members("c"),
            state.streams.has_members("s"),
            state.shares.group("q").is_some_and(|group| !group.members.is_empty()),
        ]
    }
}

/// Goal: also a session that would end before the fencing lasts, and under a new leader too.
#[test]
fn sessions_of_every_type_restart_when_a_silent_broker_is_fenced() {
    for has_new_leader in [false, true] {
        let mut scene = Scene::with_a_member_of_each_type();
        scene.pass(6, 2);
        if has_new_leader {
            scene.leader.fail_over();
        }
        scene.pass(9 + 9, 1);
        assert_eq!(scene.have_members(), [true; 4]);
        scene.pass(2, 1);
        assert_eq!(scene.have_members(), [false; 4]);
    }
}

#[test]
fn a_broker_that_fails_again_and_again_keeps_no_dead_member() {
    for (silent_seconds, round_count) in [(4, 4), (9, 2)] {
        let mut scene = Scene::with_a_member_of_each_type();
        for _ in 0..round_count {
            scene.pass(silent_seconds, 1);
            scene.pass(1, 2);
        }
        assert_eq!(scene.have_members(), [false; 4]);
    }
}

#[test]
fn a_broker_that_stops_extends_no_session() {
    let mut scene = Scene::with_a_member_of_each_type();
    scene.beats[1].want_fence = true;
    scene.pass(5, 2);
    scene.pass(6, 1);
    assert_eq!(scene.have_members(), [false; 4]);
}

#[test]
fn a_barrier_waits_for_the_members_of_a_silent_broker() {
    let mut scene = Scene::new();
    let one = scene.leader.stable_one();
    let two = scene.leader.enter("two");
    for _ in 0..11 {
        scene.pass(5, 2);
        assert_eq!(scene.leader.heartbeat(&one), 27);
    }

    scene.pass(9 + 9, 1);
    assert!(scene.leader.is_waiting(two));
    assert_eq!(scene.leader.heartbeat(&one), 27);
    scene.pass(2, 1);
    assert!(!scene.leader.is_waiting(two));
}

#[test]
fn a_revocation_waits_for_the_members_of_a_silent_broker() {
    let mut scene = Scene::new();
    let epoch = scene.leader.send_heartbeat(consumers::beat("a", 0)).member_epoch;
    scene.leader.send_heartbeat(consumers::beat("b", 0));
    scene.pass(1, 2);
    scene.leader.send_heartbeat(consumers::beat("a", epoch));

    for (seconds, error) in [(9 + 9, 0), (2, 25)] {
        scene.pass(seconds, 1);
        assert_eq!(code(&scene.leader.send_heartbeat(consumers::beat("a", epoch)).error), error);
    }
}
