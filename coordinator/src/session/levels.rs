//! Tracks the levels of `thalweg.version` that brokers support, and raises the cluster's level (REPLICATION R4).

use thalweg_proto::metadata::command::Kind;
use thalweg_proto::v1::{BrokerLevels, NodeLevels, RaiseLevel, RaiseLevelResponse};

use super::events::{Effect, Reply};
use super::{Purpose, Session, Ticket};
use crate::registry::outcome::Outcome;
use crate::registry::{Machine, configs, features, ok};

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
        out: &mut Vec<Effect>,
    ) {
        let heard = machine.state().brokers().filter_map(|(id, broker)| {
            let levels = Some(self.brokers.levels(id)?);
            Some(BrokerLevels { broker_id: id.0, broker_epoch: broker.epoch, levels })
        });
        let command = RaiseLevel { level, brokers: heard.collect() };
        if validate_only {
            let (outcome, _) = features::raise_level(machine.state(), &command);
            return self.level_raised(machine, ticket, level, outcome, machine.feed_index(), out);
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
        let answer = match outcome {
            Outcome::Done => RaiseLevelResponse { error: Some(ok()), level, index },
            other => RaiseLevelResponse {
                error: Some(super::brokers::refusal(other)),
                level: machine.state().feature_level(features::VERSION),
                index,
            },
        };
        out.push(Effect::Reply(ticket, Reply::RaiseLevel(answer)));
    }
}
