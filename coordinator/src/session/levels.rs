//! Tracks the levels of `thalweg.version` that brokers support, and raises the cluster's level (REPLICATION R4).

use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{BrokerLevels, NodeLevels, RaiseLevel, RaiseLevelResponse};

use super::events::{Effect, Reply};
use super::{Purpose, Session, Ticket};
use crate::registry::outcome::Outcome;
use crate::registry::{Machine, configs, features, ok, safe_defaults};

impl Session {
    /// The levels of each registered broker, from its registration or else from its heartbeats.
    pub(super) fn broker_levels(&self, machine: &Machine) -> Vec<NodeLevels> {
        let described = machine.state().brokers().map(|(id, broker)| {
            let levels = broker.levels.or_else(|| self.brokers.levels(id));
            let unknown = match levels {
                Some(_) => "",
                None if broker.fenced => "it does not run",
                None => "it has not said so, as earlier versions do not",
            };
            NodeLevels {
                coordinator: false,
                id: u64::from(id.0.unsigned_abs()),
                levels,
                unknown: unknown.to_owned(),
                version: broker.version.clone(),
                answers: !broker.fenced,
                file_min_isr: None,
            }
        });
        described.collect()
    }

    /// The caller has checked that every coordinator supports the level.
    pub(super) fn raise_level(
        &mut self,
        machine: &Machine,
        ticket: Ticket,
        level: u32,
        validate_only: bool,
        has_coordinator_min_isr_1: bool,
        out: &mut Vec<Effect>,
    ) {
        let heard = machine.state().brokers().filter_map(|(id, broker)| {
            let levels = Some(self.brokers.levels(id)?);
            Some(BrokerLevels { broker_id: id.0, broker_epoch: broker.epoch, levels })
        });
        let mut command = RaiseLevel { level, brokers: heard.collect(), files: None };
        let (state, context) = (machine.state(), self.context(machine));
        let (mut outcome, _) = features::raise_level(state, &context, &command);
        if matches!(outcome, Outcome::Done) && safe_defaults::begin_at(state, level) {
            match self.files.all(state, has_coordinator_min_isr_1) {
                Ok(files) => command.files = Some(files),
                Err(refused) => outcome = Outcome::Refused(refused),
            }
        }
        if validate_only || !matches!(outcome, Outcome::Done) {
            let changes = command.files.map(|files| safe_defaults::preview(state, &context, &files));
            let answer = response(machine, level, outcome, machine.feed_index());
            let answer = RaiseLevelResponse { changes: changes.unwrap_or_default(), ..answer };
            return out.push(Effect::Reply(ticket, Reply::RaiseLevel(answer)));
        }
        self.propose(Purpose::RaiseLevel { ticket, level }, Kind::RaiseLevel(command), out);
    }

    /// The new level may have introduced a setting on which all nodes must agree.
    pub(super) fn settle_common(&mut self, machine: &Machine, out: &mut Vec<Effect>) {
        let (min_isr, durability) = (self.settings.default_min_isr, self.settings.default_durability);
        if let Some(change) = configs::set_missing_common(machine.state(), min_isr, durability) {
            self.propose(Purpose::Unwatched, change, out);
        }
    }

    pub(super) fn level_raised(
        &mut self,
        machine: &Machine,
        ticket: Ticket,
        level: u32,
        outcome: Outcome,
        index: u64,
        out: &mut Vec<Effect>,
    ) {
        out.push(Effect::Reply(ticket, Reply::RaiseLevel(response(machine, level, outcome, index))));
    }
}

fn response(machine: &Machine, level: u32, outcome: Outcome, index: u64) -> RaiseLevelResponse {
    let (error, level) = match outcome {
        Outcome::Done => (ok(), level),
        other => (super::brokers::refusal(other), machine.state().feature_level(features::VERSION)),
    };
    RaiseLevelResponse { error: Some(error), level, index, ..RaiseLevelResponse::default() }
}
