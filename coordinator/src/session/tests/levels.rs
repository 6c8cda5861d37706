//! Raising the level past brokers (REPLICATION R4).

use super::*;

const EARLIER: Levels = Levels { min: 1, max: 16 };

impl Leader {
    /// A cluster at an earlier level, as one that was founded by an earlier version.
    pub(super) fn at_level(level: u32) -> Leader {
        let mut leader = Leader::new();
        leader.machine = Machine::default();
        leader.apply(&command(features::founding_at([9; 16], level)));
        leader.fail_over();
        leader
    }

    /// The previous process run has ended.
    fn broker(&mut self, id: i32, incarnation: u64, levels: Option<Levels>) -> BrokerHeartbeatRequest {
        if let Some(broker_epoch) = self.machine.state().broker(thalweg_model::NodeId(id)).map(|known| known.epoch) {
            let ended = command::Kind::FenceBroker(FenceBroker { broker_id: id, broker_epoch });
            self.apply(&command(ended));
        }
        let request = RegisterBrokerRequest {
            broker_id: id,
            incarnation,
            log_dirs: vec![LogDir { dir_id: vec![id as u8; 16].into(), ..LogDir::default() }],
            endpoints: vec![Endpoint { host: "h".into(), port: 9092, ..Endpoint::default() }],
            version: "0".into(),
            levels,
            ..RegisterBrokerRequest::default()
        };
        let ticket = self.call(Call::RegisterBroker(request));
        let Reply::RegisterBroker(registered) = self.reply(ticket) else { panic!() };
        let beat = BrokerHeartbeatRequest {
            broker_id: registered.broker_id,
            broker_epoch: registered.broker_epoch,
            metadata_index: registered.index,
            levels,
            ..BrokerHeartbeatRequest::default()
        };
        let ticket = self.call(Call::BrokerHeartbeat(beat.clone()));
        self.reply(ticket);
        beat
    }

    fn raise(&mut self, level: u32, validate_only: bool) -> (i32, String) {
        let ticket = self.call(Call::RaiseLevel { level, validate_only, has_coordinator_min_isr_1: false });
        let Reply::RaiseLevel(answer) = self.reply(ticket) else { panic!() };
        let error = answer.error.unwrap();
        (error.code, error.message)
    }

    fn level(&self) -> u32 {
        self.machine.state().feature_level(features::VERSION)
    }
}

#[test]
fn a_level_waits_for_every_registered_broker_and_says_for_which() {
    let mut leader = Leader::at_level(16);
    leader.broker_with_file(1, 1, &[]);
    leader.broker(2, 1, Some(EARLIER));
    let (code, message) = leader.raise(17, false);
    assert!(code == 95 && message.contains("broker 2 (version 0) can do levels 1 to 16"), "{message}");
    assert!(message.contains("broker remove 2"), "{message}");
    leader.broker_with_file(2, 2, &[]);
    assert_eq!((leader.raise(17, true).0, leader.level()), (0, 16), "only looked at");
    assert_eq!((leader.raise(17, false).0, leader.level()), (0, 17));
    assert_eq!(leader.raise(17, false).0, 0, "again");
    assert!(leader.raise(16, false).1.contains("never lowered"));
}

/// Method: the old version comes back between the leader's check and the command.
#[test]
fn the_levels_of_another_broker_epoch_do_not_count() {
    let mut leader = Leader::at_level(16);
    leader.broker_with_file(1, 1, &[]);
    leader.hold = true;
    let ticket = leader.call(Call::RaiseLevel { level: 17, validate_only: false, has_coordinator_min_isr_1: false });
    let raise = std::mem::take(&mut leader.held);
    leader.hold = false;
    leader.broker(1, 2, Some(EARLIER));
    leader.held = raise;
    leader.release();
    let Reply::RaiseLevel(answer) = leader.reply(ticket) else { panic!() };
    assert_eq!((answer.error.unwrap().code, leader.level()), (95, 16));
}

#[test]
fn a_broker_that_lacks_the_level_is_refused_with_advice_to_upgrade() {
    let mut leader = Leader::at_level(17);
    for (incarnation, levels) in [(1, None), (2, Some(EARLIER)), (3, Some(Levels { min: 18, max: 19 }))] {
        let request = RegisterBrokerRequest {
            broker_id: 1,
            incarnation,
            log_dirs: vec![LogDir { dir_id: vec![1; 16].into(), ..LogDir::default() }],
            endpoints: vec![Endpoint { host: "h".into(), port: 9092, ..Endpoint::default() }],
            levels,
            ..RegisterBrokerRequest::default()
        };
        let ticket = leader.call(Call::RegisterBroker(request));
        let Reply::RegisterBroker(answer) = leader.reply(ticket) else { panic!() };
        let error = answer.error.unwrap();
        let way_out =
            if levels.is_some_and(|levels| levels.min > 17) { "a version in between" } else { "newer version" };
        assert!(error.code == 119 && error.message.contains(way_out), "{}", error.message);
    }
    assert_eq!(leader.machine.state().brokers().count(), 0);
}

impl Leader {
    /// Registers a broker whose heartbeat reports these defaults.
    fn broker_with_file(&mut self, id: i32, incarnation: u64, defaults: &[(&str, &str)]) {
        let defaults = defaults.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let beat = self.broker(id, incarnation, Some(Levels::ours()));
        let file = Some(BrokerFile { defaults, min_isr: None });
        self.call(Call::BrokerHeartbeat(BrokerHeartbeatRequest { file, ..beat }));
    }

    fn fence_broker_now(&mut self, broker_id: i32) {
        let broker_epoch = self.machine.state().broker(thalweg_model::NodeId(broker_id)).unwrap().epoch;
        self.apply(&command(command::Kind::FenceBroker(FenceBroker { broker_id, broker_epoch })));
    }
}

#[test]
fn level_17_needs_every_brokers_file_and_one_cleanup_policy() {
    let mut leader = Leader::at_level(16);
    leader.broker_with_file(1, 1, &[("cleanup.policy", "compact")]);
    leader.broker(2, 1, Some(Levels::ours()));
    assert_eq!(leader.raise(17, false).0, 14, "its next heartbeat may have it");
    leader.fence_broker_now(2);
    assert!(leader.raise(17, false).1.contains("broker 2 does not run"));
    leader.broker_with_file(2, 2, &[]);
    assert!(leader.raise(17, false).1.contains("compact on broker 1, delete on broker 2"));
    leader.broker_with_file(2, 3, &[("cleanup.policy", "compact")]);
    assert_eq!((leader.level(), leader.raise(17, false).0, leader.level()), (16, 0, 17));
}

#[test]
fn the_preview_of_level_17_names_the_partitions_that_would_stop_and_the_overruled_files() {
    let mut leader = Leader::at_level(16);
    (1..=3).for_each(|id| leader.broker_with_file(id, 1, &[("retention.ms", if id == 2 { "-1" } else { "5" })]));
    let own = vec![ConfigEntry { key: "min.insync.replicas".into(), value: Some("1".into()) }];
    let topics = [("three", 3, Vec::new()), ("two", 2, Vec::new()), ("own", 3, own)].map(|(name, factor, configs)| {
        NewTopic { name: name.into(), partitions: 1, replication_factor: factor, configs, ..NewTopic::default() }
    });
    leader.apply(&command(command::Kind::CreateTopics(CreateTopics { topics: topics.into(), partitions_max: 1 })));
    (2..=3).for_each(|id| leader.fence_broker_now(id));

    let ticket = leader.call(Call::RaiseLevel { level: 17, validate_only: true, has_coordinator_min_isr_1: false });
    let Reply::RaiseLevel(answer) = leader.reply(ticket) else { panic!() };
    let said = answer.changes.join("\n");
    for expected in ["caught up: three-0.", "arrival", "log.retention.ms becomes -1", "5 on broker 1, 5 on broker 3."] {
        assert!(said.contains(expected), "{expected}: {said}");
    }
    assert_eq!(leader.level(), 16);
}
