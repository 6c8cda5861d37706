//! The production registry, and the production session's choice of the groups that expire.

use thalweg_coordinator::CoordinatorSettings;
use thalweg_coordinator::registry::context::{Context, Seed};
use thalweg_coordinator::registry::outcome::Outcome;
use thalweg_coordinator::registry::state::State;
use thalweg_coordinator::registry::{Machine, features};
use thalweg_coordinator::session::Session;
use thalweg_coordinator::session::events::{Effect, Event};
use thalweg_model::{MonoTime, Timestamp};
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{self, Command};

pub(crate) struct Registry {
    machine: Machine,
    now: Timestamp,
}

impl Registry {
    /// With one broker.
    pub(crate) fn new() -> Registry {
        let mut registry = Registry { machine: Machine::default(), now: Timestamp(1_800_000_000_000) };
        registry.apply(features::founding_command([9; 16]));
        let request = Some(v1::RegisterBrokerRequest {
            broker_id: 1,
            incarnation: 1,
            log_dirs: vec![v1::LogDir { dir_id: vec![1; 16].into(), ..Default::default() }],
            endpoints: vec![v1::Endpoint { host: "h".into(), port: 1, ..Default::default() }],
            levels: Some(v1::Levels::ours()),
            ..Default::default()
        });
        let outcome = registry.apply(Kind::RegisterBroker(v1::RegisterBroker { request }));
        let Outcome::Registered(v1::RegisterBrokerResponse { broker_epoch, .. }) = outcome else {
            panic!("{outcome:?}")
        };
        registry.apply(Kind::UnfenceBroker(v1::UnfenceBroker { broker_id: 1, broker_epoch }));
        registry
    }

    pub(crate) fn state(&self) -> &State {
        self.machine.state()
    }

    /// # Panics
    /// The registry refuses the command.
    pub(crate) fn apply(&mut self, kind: Kind) -> Outcome {
        let outcome = self.attempt(kind);
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
        outcome
    }

    pub(crate) fn attempt(&mut self, kind: Kind) -> Outcome {
        self.execute(&features::command(kind))
    }

    /// Rebuilds the state from its records, as a snapshot and a backup do.
    pub(crate) fn restart(&mut self) {
        let mut state = State::default();
        for record in self.state().all_records() {
            state.replay_record(&record).expect("a well-formed record");
        }
        self.machine = Machine::restored(state, self.machine.progress());
    }

    /// Then a new leader runs one round of the expiry, with the default retention.
    pub(crate) fn pass_days(&mut self, count: i64) {
        self.now.0 += count * DAY_MS;
        let settings = CoordinatorSettings { offsets_retention_check_interval_ms: 1, ..CoordinatorSettings::default() };
        let (mut session, mut effects) = (Session::restore(settings, &self.machine, MonoTime::ZERO), Vec::new());
        session.step(MonoTime::ZERO.plus_ms(1), &self.machine, [Event::Tick], &mut effects);
        for effect in effects {
            if let Effect::Propose(_, command) = effect {
                self.execute(&command);
            }
        }
    }

    fn execute(&mut self, command: &Command) -> Outcome {
        self.now.0 += 1;
        let index = self.machine.progress().next_index.max(1);
        let context = Context { index, time: self.now, seed: Seed::new(index, 7), default_min_isr: 1 };
        let (outcome, _) = self.machine.execute(&context, command).expect("a command of this level");
        self.machine.end_entry(index);
        outcome
    }
}

const DAY_MS: i64 = 86_400_000;
