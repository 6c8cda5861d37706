//! Tracks the levels of `thalweg.version` that brokers support, and raises the cluster's level (REPLICATION R4).

use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{NodeLevels, RaiseLevel, RaiseLevelResponse};

use super::events::{Effect, Reply};
use super::{Purpose, Session, Ticket};
use crate::registry::outcome::Outcome;
use crate::registry::{Machine, features, ok, safe_defaults};

impl Session {
    /// The levels of each registered broker.
    pub(super) fn broker_levels(&self, machine: &Machine) -> Vec<NodeLevels> {
        let described = machine.state().brokers().map(|(id, broker)| {
            // A recovery forgets them.
            let (levels, unknown) = (broker.levels, if broker.levels.is_some() { "" } else { "it does not run" });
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
        let mut command = RaiseLevel { level, ..RaiseLevel::default() };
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
